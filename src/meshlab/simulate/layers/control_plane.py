"""Layer 5, control plane: the Kubernetes API as its clients see it, its controllers, the nodes it hears of.

The rules (parameters.md D, T.5): an API server answers while it runs, its own etcd member follows a
leader, and that leader has its quorum. A silent one stays in KubePrism's list for 15-35 s, so some new
connections fail: `degraded`. Requests in flight to a lost etcd leader wait for etcd's 7 s time-out. What becomes
of nodes that are not heard of is in `nodes`.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.model.states import State
from meshlab.model.timeline import Event, Interval, Lane
from meshlab.model.units import duration
from meshlab.simulate.layers.faults import Faults
from meshlab.simulate.layers.nodes import Spell, give_up_nodes, orphaned, unregistered
from meshlab.simulate.layers.overlay import Overlay
from meshlab.simulate.layers.processes import api_server_away, listens_in_vain
from meshlab.simulate.layers.quorums import Group
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, either, moments, unless

if TYPE_CHECKING:
    from meshlab.model.components import Service
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters
    from meshlab.simulate.streams import Streams


@dataclass
class ControlPlane:
    """What the control plane does: the API's intervals, when it answers at all, which pods are told to go.

    ``servers`` says when each API server answers, ``runs`` when nobody has ended or stopped its process, ``listed``
    when KubePrism offers it, ``no_pods`` when it makes no new pods, ``no_node`` when a machine has no Node object to
    which they could go. ``controller`` is true while a controller-manager leads, ``spells`` are the periods in which
    nodes are unreachable, and ``orphaned`` lists when the pods of a deleted Node are garbage-collected.
    """

    intervals: list[Interval] = field(default_factory=list)
    answers: Track[bool] = field(default_factory=lambda: Track(True))
    evictions: dict[str, list[tuple[float, float]]] = field(default_factory=dict)
    contact: dict[str, Track[bool]] = field(default_factory=dict)
    events: list[Event] = field(default_factory=list)
    servers: dict[str, Track[bool]] = field(default_factory=dict)
    runs: dict[str, Track[bool]] = field(default_factory=dict)
    listed: dict[str, Track[bool]] = field(default_factory=dict)
    no_pods: Track[bool] = field(default_factory=lambda: Track(False))
    no_node: dict[str, Track[bool]] = field(default_factory=dict)
    controller: Track[bool] = field(default_factory=lambda: Track(True))
    spells: list[Spell] = field(default_factory=list)
    orphaned: list[tuple[float, str]] = field(default_factory=list)

    def without_pod(self, machine: str, deleted: float) -> tuple[float, str]:
        """Gives for how many seconds (maybe infinite) no pod takes the place of one that was deleted, and why."""
        never = either(self.no_pods, self.no_node.get(machine, self.no_pods))
        if deleted == FOREVER or not never.at(deleted):
            return 0.0, ""
        return never.next_at(deleted, False) - deleted, never.cause_at(deleted)

    def pods_known(self, machine: str, time: float) -> float:
        """Gives when a kubelet that starts at `time` has learnt of its pods from the API; maybe never.

        A kubelet keeps no pods over a reboot: without the API it starts none but static ones.
        """
        contact = self.contact.get(machine)
        while time < FOREVER:
            heard = contact.next_at(time, True) if contact else time
            answered = self.answers.next_at(heard, True)
            if answered == heard:
                return heard
            time = answered
        return FOREVER


def run_control_plane(
    topology: Topology,
    parameters: Parameters,
    faults: Faults,
    overlay: Overlay,
    etcd: Group | None,
    streams: Streams,
    horizon: float,
) -> ControlPlane:
    """Gives the control plane's history over the etcd group's."""
    found = ControlPlane()
    api = next((s for s in topology.services if s.role == "api"), None)
    if api is None:
        if topology.applications:
            _watch_nodes(found, (), topology, parameters, faults, overlay, streams, horizon)
        return found
    away = {m: api_server_away(api.name, m, faults, parameters, streams) for m in api.members}
    servers = {m: _server(m, api, away[m], parameters, faults, etcd, streams, horizon) for m in api.members}
    found.runs = {m: unless(Track(True), either(away[m], faults.broken_of(api.name))) for m in api.members}
    own = etcd.spec.name if etcd else ""
    listed = {m: _listed(m, api.name, own, servers[m], faults, parameters, streams) for m in api.members}
    found.servers = servers
    found.listed = listed
    _states(api, found, servers, listed, parameters, faults, etcd, horizon)
    full = faults.full_of(own)
    writers = {m: unless(server, full) for m, server in servers.items()}
    found.controller = _controller(topology, parameters, writers, found, streams, horizon)
    _watch_nodes(found, api.members, topology, parameters, faults, overlay, streams, horizon)
    return found


def _watch_nodes(
    found: ControlPlane,
    servers: tuple[str, ...],
    topology: Topology,
    parameters: Parameters,
    faults: Faults,
    overlay: Overlay,
    streams: Streams,
    horizon: float,
) -> None:
    """Record lost nodes and evictions. Without `servers`, the control plane is external and reaches every node."""
    controller = found.controller
    for machine in topology.machines:
        contact = reached(machine.name, servers, faults, overlay)
        contact = unless(contact, faults.kubelet_away(machine.name))
        if not all(contact.values):
            found.contact[machine.name] = contact
    given_up = give_up_nodes(topology, parameters, found.contact, controller, found.answers, streams, horizon)
    found.evictions, found.spells = given_up.evictions, given_up.spells
    found.events += given_up.events
    found.no_pods, found.no_node = faults.no_pods, {m: unregistered(m, faults) for m in faults.no_node}
    for name, gone in found.no_node.items():
        for told in orphaned(name, gone, controller, found.answers, parameters, streams):
            found.orphaned.append((told, name))
            found.evictions.setdefault(name, []).append((told, found.pods_known(name, told)))
            found.events.append(
                Event(told, name, f"pods on {name} are deleted: their Node is gone", "eviction")
            )


def secondary_api_lane(
    api: Service,
    parameters: Parameters,
    faults: Faults,
    store: Group | None,
    streams: Streams,
    horizon: float,
) -> list[Interval]:
    """Return the states of an API service other than the Kubernetes API, assuming the same start-up times."""
    servers = []
    for member in api.members:
        stopped = api_server_away(api.name, member, faults, parameters, streams)
        servers.append(_server(member, api, stopped, parameters, faults, store, streams, horizon))
    lane = Lane(api.name)
    for start, _, serving, cause in either(*servers, Track(False)).spans(horizon):
        lane.at(start, State.UP if serving else State.DOWN, cause)
    return lane.until(horizon)


def _controller(
    topology: Topology,
    parameters: Parameters,
    servers: dict[str, Track[bool]],
    found: ControlPlane,
    streams: Streams,
    horizon: float,
) -> Track[bool]:
    """Gives when a controller-manager leads: its lease of 15 s outlives short gaps of the API (parameters.md D).

    ``servers`` says when each API server takes writes, which is what a lease is renewed by.
    Who leads at first is drawn; one whose machine's API server stays silent is replaced after 15-20 s.
    """
    service = next((s for s in topology.services if s.role == "controller"), None)
    members = [m for m in service.members if m in servers] if service else []
    leads: Track[bool] = Track(True)
    if service is None or not members:
        return leads
    rng = streams.of(f"{service.name}/leader")
    leader = members[int(rng.integers(len(members)))]
    failover = parameters.distribution("controller.failover")
    now = 0.0
    while now < horizon:
        lost = servers[leader].next_at(now, False)
        back = servers[leader].next_at(lost, True) if lost < FOREVER else FOREVER
        if lost >= horizon:
            break
        expired = lost + float(failover.sample(rng))
        now = back
        if back > expired:
            leads.set(lost, False, f"the {service.name} leader on {leader} is lost")
            able = {m: servers[m].next_at(expired, True) for m in members}
            leader = min(able, key=lambda m: able[m])
            now = able[leader]
            if now < horizon:
                leads.set(now, True, f"the {service.name} on {leader} is leader")
                text = f"the {service.name} on {leader} is leader after {duration(now - lost)}"
                found.events.append(Event(now, service.name, text, "controller"))
    return leads


def _server(
    machine: str,
    api: Service,
    away: Track[bool],
    parameters: Parameters,
    faults: Faults,
    etcd: Group | None,
    streams: Streams,
    horizon: float,
) -> Track[bool]:
    """Gives when one API server answers."""
    stream = f"{machine}/apiserver"
    start = parameters.distribution("apiserver.start")
    resume = parameters.distribution("apiserver.etcd-return")
    power = faults.power_of(machine)
    broken = faults.broken_of(api.name)
    frozen = either(faults.frozen_of(machine), away)
    track: Track[bool] = Track(True)
    times = {*moments([power]), *moments([frozen, broken]), *(etcd.times() if etcd else ())}
    transfers = {one.time for one in etcd.log if one.kind == "transfer"} if etcd else set()
    able_from = 0.0
    before = True
    handed_over = False
    for now in sorted(t for t in times if t < horizon):
        if power.at(now) is not State.UP or broken.at(now):
            cause = power.cause_at(now) if power.at(now) is not State.UP else broken.cause_at(now)
            able_from = -1.0
            track.set(now, False, cause)
            before = handed_over = False
            continue
        if able_from < 0:
            able_from = faults.with_kubelet(machine, now) + float(start.sample(streams.of(stream)))
        follows, why = follows_leader(etcd, machine, now)
        works = follows and not frozen.at(now)
        if works and not before:
            later = float(resume.sample(streams.of(stream)))
            back = now if handed_over else now + later
            track.set(max(able_from, back), True, f"the API server on {machine} is serving")
        elif not works:
            # In a hand-over no call fails, so that no client backs off: writes wait, and go on with the new leader.
            handed_over = (now in transfers if before else handed_over) and not frozen.at(now)
            track.set(now, False, frozen.cause_at(now) if frozen.at(now) else why)
        before = works
    return track


def follows_leader(etcd: Group | None, machine: str, now: float) -> tuple[bool, str]:
    """Whether the etcd member that a machine's API server uses follows a leader that can commit."""
    if etcd is None:
        return True, ""
    reign = etcd.leader_at(now)
    if reign is None:
        return False, "etcd has no leader that can commit"
    if machine in etcd.world.members and machine not in etcd.world.around(reign.leader, now):
        return False, f"the etcd member on {machine} does not follow {reign.leader}"
    return True, ""


def _listed(
    machine: str,
    api: str,
    etcd: str,
    server: Track[bool],
    faults: Faults,
    parameters: Parameters,
    streams: Streams,
) -> Track[bool]:
    """Gives whether KubePrism still offers an API server: a silent one leaves the list 15-35 s later."""
    removal = parameters.distribution("kubeprism.removal")
    track: Track[bool] = Track(True)
    spans = list(server.spans(FOREVER))
    for start, end, answers, cause in spans:
        if answers:
            track.set(start, True, cause)
        else:
            gone = start + float(removal.sample(streams.of(f"{machine}/kubeprism")))
            if gone < end and not listens_in_vain(api, etcd, machine, faults, start):
                track.set(gone, False, f"KubePrism dropped {machine}")
    return track


def _states(
    api: Service,
    found: ControlPlane,
    servers: dict[str, Track[bool]],
    listed: dict[str, Track[bool]],
    parameters: Parameters,
    faults: Faults,
    etcd: Group | None,
    horizon: float,
) -> None:
    waits = parameters.value("etcd.request-timeout")
    stuck = [r.end for r in (etcd.reigns if etcd else ()) if r.end < horizon]
    full = faults.full_of(etcd.spec.name if etcd else "")
    changes = {*moments(servers.values(), listed.values(), [full, faults.no_pods]), *stuck}
    changes |= {end + waits for end in stuck}
    lane: Lane | None = None
    for now in sorted(t for t in changes if t < horizon):
        working = [m for m, server in servers.items() if server.at(now)]
        silent = [m for m in servers if m not in working and listed[m].at(now)]
        if not working:
            state = State.DOWN
            why = next(iter(server.cause_at(now) for server in servers.values() if not server.at(now)), "")
            why = _because_of_etcd(etcd, now) or why
        elif full.at(now):
            state = State.DOWN
            why = f"reads succeed, writes are rejected: {full.cause_at(now)}"
        elif faults.no_pods.at(now):
            state = State.DEGRADED
            why = faults.no_pods.cause_at(now)
        elif silent:
            state = State.DEGRADED
            last = max(silent, key=lambda m: servers[m].next_at(now, True))
            why = f"KubePrism still lists unresponsive {last}: {servers[last].cause_at(now)}"
        elif any(end <= now < end + waits for end in stuck):
            state = State.DEGRADED
            why = "requests in flight to the lost etcd leader wait for their 7 s timeout"
        else:
            state = State.UP
            why = f"served by {', '.join(working)}"
        if lane is None:
            lane = Lane(api.name, state, why if state is not State.UP else "")
        else:
            lane.at(now, state, why)
        found.answers.set(now, bool(working), why)
    found.intervals = (lane or Lane(api.name)).until(horizon)


def _because_of_etcd(etcd: Group | None, now: float) -> str:
    if etcd is None:
        return ""
    at = next((i for i in etcd.intervals if i.start <= now < i.end), None)
    return "" if at is None or at.state.serving else f"etcd is {at.state}: {at.cause}"


def reached(machine: str, members: tuple[str, ...], faults: Faults, overlay: Overlay) -> Track[bool]:
    """Gives whether a node and some control-plane machine hear each other."""
    others = [m for m in members if m != machine]
    power = faults.power_of(machine)
    frozen = faults.frozen_of(machine)
    flows = [(overlay.flow(machine, m), overlay.flow(m, machine)) for m in others]
    if machine in members or not others:
        times = sorted({*moments([power]), *moments([frozen])})
        track: Track[bool] = Track(True)
        for now in times:
            well = power.at(now) is State.UP and not frozen.at(now)
            track.set(
                now, well, power.cause_at(now) if power.at(now) is not State.UP else frozen.cause_at(now)
            )
        return track
    track = Track(True)
    for now in sorted({*moments([power]), *moments([frozen], *flows)}):
        ways = [to.at(now) and back.at(now) for to, back in flows]
        well = power.at(now) is State.UP and not frozen.at(now) and any(ways)
        cause = power.cause_at(now) if power.at(now) is not State.UP else frozen.cause_at(now)
        if not cause or power.at(now) is State.UP:
            cause = next((f.cause_at(now) for pair in flows for f in pair if not f.at(now)), cause)
        track.set(now, well, cause)
    return track
