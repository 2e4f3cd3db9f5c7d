"""Outages as clients experience them, by request type.

A Raft group may elect a new leader in 1.3 s while a request in flight to the old one waits for 7 s. The rules:

- An etcd member forwards writes to its known leader. A write sent to a dead leader waits for etcd's 7 s timeout.
  Once the member has detected the loss, writes wait for the next leader. A write in flight counts as lost even if a
  quorum had persisted it.
- Over its quota, etcd rejects writes immediately and still serves reads, including linearizable ones.
- A leader change aborts a pending linearizable read (ReadIndex), which is retried immediately
  (contributing/validation.md). Serializable reads need no leader and see no outage.
- A connection to an unresponsive machine closes at KubePrism's TCP user timeout (30 s) or client-go's ping timeout
  (30 + 15 s after the last frame), whichever comes first.
- An API server that exits closes its connections, so clients fail over immediately. If it hangs on a running
  machine, TCP still acknowledges data and only the ping closes the connection. If its local etcd is down, it returns
  errors until the kubelet restarts it (the /livez probe checks etcd).
- KubePrism sends one in n new connections to an unresponsive server until it removes it (15-35 s).
- An API server detects an unresponsive remote etcd endpoint after 30-40 s.
- Vault standbys forward to the active pod. A request in flight to an unresponsive pod waits for the client timeout.
  All requests wait until the standbys learn the new address, which the group's state already reflects.

Each client keeps one request in flight through a surviving member, chosen at random in each replicate.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from meshlab.model.components import Service
from meshlab.model.health.serving import kubernetes_api
from meshlab.model.states import State
from meshlab.model.timeline import Interval, Series, Timeline
from meshlab.simulate.layers.faults import draw
from meshlab.simulate.layers.processes import is_listening_but_failing, is_process_down
from meshlab.simulate.scenario.scenario import FOREVER

if TYPE_CHECKING:
    import numpy as np

    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.control_plane import ControlPlaneHistory
    from meshlab.simulate.layers.faults import FaultTracks
    from meshlab.simulate.layers.quorums import RaftHistory
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.streams import RandomStreams

REQUEST_TYPES: Mapping[str, tuple[str, ...]] = {
    "etcd": ("write", "linearizable read", "serializable read"),
    "kubernetes-api": ("write", "open connection", "new connection"),
    "vault": ("request", "request under way"),
}
"""The simulated request types of each service."""
_SERIES_PREFIX = "no answer to: "


@dataclass(frozen=True)
class ClientOutage:
    """A period in which one type of request gets no response, in seconds from the start of the scenario."""

    service: str
    kind: str
    start: float
    end: float
    cause: str


def simulate_clients(
    topology: Topology,
    parameters: Parameters,
    faults: FaultTracks,
    control_plane: ControlPlaneHistory,
    groups: Iterable[RaftHistory],
    streams: RandomStreams,
    horizon: float,
) -> list[ClientOutage]:
    """Return the client outages of one replicate (random run), up to `horizon` seconds."""
    outages: list[ClientOutage] = []
    api = kubernetes_api(topology)
    for group in groups:
        if group.spec.engine != "etcd":
            outages += _simulate_vault_client(group, parameters, faults)
            continue
        rng = streams.get(f"{group.spec.name}/client")
        outages += _simulate_etcd_client(group, None, parameters, faults, rng)
        if api is not None:
            rng = streams.get(f"{api.name}/client")
            outages += _simulate_etcd_client(group, api, parameters, faults, rng)
    if api is not None:
        rng = streams.get(f"{api.name}/connections")
        etcd = next((group.spec.name for group in groups if group.spec.engine == "etcd"), "")
        outages += _simulate_connections(api.name, etcd, control_plane, parameters, faults, rng, horizon)
    clipped = (replace(outage, end=min(outage.end, horizon)) for outage in outages)
    return [outage for outage in clipped if outage.start < outage.end]


def _iter_group_outages(group: RaftHistory) -> Iterator[tuple[float, float, str]]:
    """Yield (start, end, cause) for each outage of a Raft group that starts after time 0."""
    outage: Interval | None = None
    for interval in group.intervals:
        if not interval.state.serving:
            outage = outage or interval
        elif outage is not None:
            if outage.start > 0:
                yield outage.start, interval.start, outage.cause
            outage = None
    if outage is not None and outage.start > 0:
        yield outage.start, FOREVER, outage.cause


def _simulate_etcd_client(
    group: RaftHistory,
    api: Service | None,
    parameters: Parameters,
    faults: FaultTracks,
    rng: np.random.Generator,
) -> Iterator[ClientOutage]:
    """Yield the outages of an etcd client, or of a Kubernetes client if `api` is given."""
    service, entry_points = (api.name, api.members) if api else (group.spec.name, ())
    timeout_s = parameters.value("etcd.request-timeout")
    for lost_at, restored_at, cause in _iter_group_outages(group):
        survivors = [
            machine
            for machine in (entry_points or group.spec.voters)
            if not _is_unresponsive(faults, machine, lost_at)
            and not any(
                is_process_down(component, machine, faults, lost_at)
                for component in (group.spec.name, service)
            )
        ]
        if not survivors or group.over_quota.at(lost_at):
            yield ClientOutage(service, "write", lost_at, restored_at, cause)
            continue
        entry_point = survivors[int(rng.integers(len(survivors)))]
        # Empty if the API server has no local etcd member and uses a remote one.
        member = entry_point if entry_point in group.spec.voters else ""
        next_leadership = group.leader_at(restored_at)
        # A leader that resumes serves the requests that it has queued.
        if next_leadership is not None and next_leadership.serving < lost_at:
            end = restored_at
        else:
            noticed_at = _find_detection_time(group, member, lost_at, restored_at)
            end = _find_next_write_time(lost_at, restored_at, noticed_at, timeout_s)
        reason = cause
        if end > restored_at + 1e-9:
            reason = f"requests to the lost leader time out after {timeout_s:g} s ({cause})"
        if not member:
            endpoint = group.spec.voters[int(rng.integers(len(group.spec.voters)))]
            detected_at = lost_at + draw(parameters, "apiserver.etcd-dead-connection", rng)
            if _is_unresponsive(faults, endpoint, lost_at) and detected_at > end:
                end = detected_at
                reason = f"{entry_point} still uses the unresponsive etcd on {endpoint} ({cause})"
        yield ClientOutage(service, "write", lost_at, end, reason)
        if api is None:
            yield ClientOutage(service, "linearizable read", lost_at, restored_at, cause)


def _find_next_write_time(lost_at: float, restored_at: float, detected_at: float, timeout_s: float) -> float:
    """Return when a client that always has one write in flight next succeeds.

    Writes sent before the member detects the leader's loss time out. Later writes wait for the new leader, up
    to the same timeout.
    """
    if restored_at == FOREVER:
        return FOREVER
    start = lost_at
    while start < restored_at:
        if start >= detected_at and restored_at <= start + timeout_s:
            return restored_at
        start += timeout_s
    return start


def _find_detection_time(group: RaftHistory, member: str, lost_at: float, restored_at: float) -> float:
    """Return when a member stops forwarding to a lost leader: at its own pre-vote or a peer's vote request."""
    pre_votes = (
        event.time
        for event in group.log
        if event.member == member and lost_at < event.time <= restored_at and event.kind == "pre-candidate"
    )
    vote_requests = (
        event.time
        for event in group.log
        if event.member != member and lost_at < event.time <= restored_at and event.kind == "candidate"
    )
    return min([*pre_votes, *vote_requests], default=restored_at)


def _is_unresponsive(faults: FaultTracks, machine: str, time: float) -> bool:
    return faults.get_power(machine).at(time) is not State.UP or faults.get_frozen(machine).at(time)


def _simulate_connections(
    service: str,
    etcd: str,
    control_plane: ControlPlaneHistory,
    parameters: Parameters,
    faults: FaultTracks,
    rng: np.random.Generator,
    horizon: float,
) -> Iterator[ClientOutage]:
    """Yield the outages of connections to unresponsive API servers."""
    server_count = len(control_plane.servers)
    for machine, server in control_plane.servers.items():
        for start, end, serving, cause in server.spans(horizon):
            if serving or start <= 0:
                continue
            if not _is_unresponsive(faults, machine, start):
                if is_listening_but_failing(service, etcd, machine, faults, start):
                    if faults.get_paused(service, machine).at(start):
                        hang_s = parameters.value("client-go.dead-connection") - float(rng.uniform(0, 10))
                    else:
                        hang_s = draw(parameters, "apiserver.liveness", rng)
                    closed_at = start + hang_s
                    reason = f"the API server on {machine} accepts connections but does not respond ({cause})"
                    yield ClientOutage(service, "open connection", start, min(closed_at, end), reason)
                continue
            until_next_send = float(rng.uniform(0, 10))
            since_last_frame = float(rng.uniform(0, 10))
            tcp_deadline = start + parameters.value("kubeprism.user-timeout") + until_next_send
            ping_deadline = start - since_last_frame + parameters.value("client-go.dead-connection")
            booted_at = faults.get_power(machine).next_at(start, State.UP)
            recovered_at = max(booted_at, faults.get_frozen(machine).next_at(start, False))
            closed_at = min(tcp_deadline, ping_deadline, max(recovered_at, start))
            reason = f"dead connections to {machine} have not timed out yet ({cause})"
            yield ClientOutage(service, "open connection", start, closed_at, reason)
            delisted_at = control_plane.listed[machine].next_at(start, False)
            outage_end = min(delisted_at, end)
            reason = f"KubePrism still sends one in {server_count} new connections to {machine} ({cause})"
            yield ClientOutage(service, "new connection", start, outage_end, reason)


def _simulate_vault_client(
    group: RaftHistory, parameters: Parameters, faults: FaultTracks
) -> Iterator[ClientOutage]:
    """Yield the outages of a Vault client. Requests wait until the standbys know the active pod's address."""
    name = group.spec.name
    for lost_at, restored_at, cause in _iter_group_outages(group):
        yield ClientOutage(name, "request", lost_at, restored_at, cause)
        leader = _find_lost_leader(group, lost_at)
        if not leader:
            continue
        if _is_unresponsive(faults, leader, lost_at) or faults.get_paused(name, leader).at(lost_at):
            timeout_s = parameters.value("vault.client-timeout")
            reason = f"requests to unresponsive {leader} hit the {timeout_s:g} s client timeout ({cause})"
            end = max(lost_at + timeout_s, restored_at)
            yield ClientOutage(name, "request under way", lost_at, end, reason)


def _find_lost_leader(group: RaftHistory, lost_at: float) -> str:
    """Return the member that led when an outage began, or an empty string."""
    for leadership in reversed(group.leaderships):
        if leadership.serving <= lost_at <= leadership.end + 1e-6:
            return leadership.leader
    return ""


def outages_to_series(outages: Iterable[ClientOutage]) -> tuple[Series, ...]:
    """Return one series per service and request type, with the value 1 during outages and 0 otherwise."""
    by_kind: dict[tuple[str, str], list[ClientOutage]] = {}
    for outage in outages:
        by_kind.setdefault((outage.service, outage.kind), []).append(outage)
    series = []
    for (service, kind), kind_outages in sorted(by_kind.items()):
        times = [0.0]
        values = [0.0]
        until = 0.0
        for outage in sorted(kind_outages, key=lambda o: (o.start, o.end)):
            if outage.start > until or len(times) == 1:
                times += [outage.start, outage.end]
                values += [1.0, 0.0]
            elif outage.end > until:
                times[-1] = outage.end
            until = max(until, outage.end)
        series.append(Series(service, f"{_SERIES_PREFIX}{kind}", "", tuple(times), tuple(values)))
    return tuple(series)


def get_client_intervals(timeline: Timeline, service: str, kind: str) -> tuple[Interval, ...]:
    """Return the outages of one request type in a predicted timeline, as `down` intervals."""
    for series in timeline.series:
        if series.component == service and series.quantity == f"{_SERIES_PREFIX}{kind}":
            # After the initial 0, the times alternate between the start and the end of an outage.
            edges = series.times[1:]
            spans = zip(edges[::2], edges[1::2], strict=True)
            return tuple(Interval(service, State.DOWN, start, end, kind) for start, end in spans)
    return ()
