"""Node leases, taints and evictions, following the Kubernetes node lifecycle controller.

A node that stops renewing its lease becomes Unknown after 40-55 s, provided that the controller and the API are
up. Unknown nodes get the `unreachable:NoExecute` taint at one node per zone every 10 s. Pods are evicted 300 s
later.

- A zone with no healthy node is tainted at the normal rate, so that its pods can move.
- A zone that has lost more than two nodes and at least 55 %, but not all, is in partial disruption. Tainting stops,
  or slows to one node every 100 s if the zone has more than 50 nodes.
- If all zones are down, the controller assumes that it is partitioned itself and removes all taints.

A partitioned node runs its pods until it learns of their eviction. Pods with a local volume then restart on the
same node. The pods of a dead node stay Terminating until it returns.

The pod garbage collector (pkg/controller/podgc) separately deletes pods whose Node object is missing.
"""

from __future__ import annotations

import heapq
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.model.states import State
from meshlab.model.timeline import Event
from meshlab.simulate.layers.faults import FaultTracks, list_windows, windows_to_track
from meshlab.simulate.scenario.kinds.interface import KUBELET
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.streams import RandomStreams


@dataclass
class NodeOutage:
    """A period in which a node is unreachable.

    ``unknown_at`` is when it is marked Unknown. ``tainted_at`` is infinite if the taint is never applied or is
    withdrawn.
    """

    machine: str
    zone: str
    start: float
    end: float
    unknown_at: float
    tainted_at: float = FOREVER
    suspension_reported: bool = False
    """Whether the event about suspended evictions has been recorded."""


@dataclass
class NodeLifecycle:
    """The controller's actions. ``evictions`` lists (eviction time, reconnection time) by machine."""

    evictions: dict[str, list[tuple[float, float]]]
    events: list[Event]
    node_outages: list[NodeOutage] = field(default_factory=list)


def simulate_node_lifecycle(
    topology: Topology,
    parameters: Parameters,
    contact: dict[str, Track[bool]],
    controller: Track[bool],
    api_up: Track[bool],
    streams: RandomStreams,
    horizon: float,
    known: dict[tuple[str, Track[bool]], list[tuple[NodeOutage, Event]]] | None = None,
) -> NodeLifecycle:
    """Determine when nodes become Unknown and when their pods are evicted.

    Parameters
    ----------
    contact
        Whether a machine reaches the control plane, for each machine that ever loses contact.
    controller, api_up
        Whether a controller-manager is leader, and whether any API server responds.
    known
        A cache of the untainted outages and their events by machine and contact track, for one control plane.
    """
    lifecycle = NodeLifecycle(evictions={}, events=[])
    outages = lifecycle.node_outages
    known = {} if known is None else known
    phase, monitor = (parameters.distribution(f"node.{name}") for name in ("lease-phase", "monitor"))
    grace_s = parameters.value("node.grace")

    def iter_outages(machine: str, zone: str) -> Iterator[tuple[NodeOutage, Event]]:
        """Yield the outages that last long enough for the node to become Unknown."""
        rng = streams.borrow(f"{machine}/lease")
        for start, end, _ in list_windows(contact[machine], False):
            if start >= horizon:
                break
            due = start + grace_s - float(phase.sample(rng)) + float(monitor.sample(rng))
            unknown_at = find_all_true_time(due, controller, api_up)
            if unknown_at < min(end, horizon):
                event = Event(unknown_at, machine, f"node {machine} is Unknown: lease expired", "node")
                yield NodeOutage(machine, zone, start, end, unknown_at), event

    for machine in topology.machines:
        if machine.name in contact:
            zone = machine.zone or machine.site
            key = (machine.name, contact[machine.name])
            if key not in known:
                known[key] = list(iter_outages(machine.name, zone))
            for outage, event in known[key]:
                outages.append(NodeOutage(machine.name, zone, outage.start, outage.end, outage.unknown_at))
                lifecycle.events.append(event)
    zone_sizes = Counter(machine.zone or machine.site for machine in topology.machines)
    _apply_taints(outages, zone_sizes, parameters, lifecycle.events)
    toleration_s = parameters.value("node.toleration")
    for outage in outages:
        if outage.tainted_at + toleration_s >= outage.end:
            continue
        deleted_at = find_all_true_time(outage.tainted_at + toleration_s, controller, api_up)
        if deleted_at < min(outage.end, horizon):
            text = f"pods on {outage.machine} are evicted unless they tolerate it; those with local volumes cannot move"
            lifecycle.events.append(Event(deleted_at, outage.machine, text, "eviction"))
            lifecycle.evictions.setdefault(outage.machine, []).append((deleted_at, outage.end))
    return lifecycle


def build_missing_node_track(machine: str, faults: FaultTracks) -> Track[bool]:
    """Return when a machine has no Node object. A restarted kubelet registers again, even during the fault."""
    windows = []
    for at, until, cause in faults.effects.no_node.get(machine, ()):
        boot_times = (time for time, state, _ in faults.get_power(machine).changes() if state is State.UP)
        restart_times = (
            faults.find_kubelet_up_time(machine, time) for time, _, _ in faults.get_crashes(KUBELET, machine)
        )
        registrations = [time for time in (*boot_times, *restart_times) if time > at]
        windows.append((at, min([until, *registrations]), cause))
    return windows_to_track(windows)


def find_all_true_time(time: float, *tracks: Track[bool]) -> float:
    """Return the first time at or after `time` when all tracks are true."""
    while time < FOREVER:
        latest = time
        for track in tracks:
            latest = track.next_at(latest, True)
        if latest == time:
            return time
        time = latest
    return FOREVER


def _apply_taints(
    outages: list[NodeOutage], zone_sizes: dict[str, int], parameters: Parameters, events: list[Event]
) -> None:
    """Set each outage's taint time, subject to the rate limit of its zone."""
    large_zone_size = parameters.value("node.large-cluster")
    normal_rate = parameters.value("node.eviction-rate")
    secondary_rate = parameters.value("node.secondary-eviction-rate")
    threshold = parameters.value("node.unhealthy-zone")
    scheduled_times = {t for outage in outages for t in (outage.unknown_at, outage.end) if t < FOREVER}
    times = sorted(scheduled_times)  # a heap
    next_taint_at: dict[str, float] = {}  # when a zone may taint its next node
    upcoming = deque(sorted(outages, key=lambda outage: (outage.unknown_at, outage.machine)))
    unreachable: list[NodeOutage] = []
    while times:
        now = heapq.heappop(times)
        while upcoming and upcoming[0].unknown_at <= now:
            unreachable.append(upcoming.popleft())
        unreachable = [outage for outage in unreachable if now < outage.end]
        unhealthy_counts = Counter(outage.zone for outage in unreachable)
        if unhealthy_counts == zone_sizes:  # All zones are down.
            for outage in unreachable:
                outage.tainted_at = FOREVER
            continue
        for outage in unreachable:
            if outage.tainted_at < FOREVER:
                continue
            unhealthy = unhealthy_counts[outage.zone]
            size = zone_sizes[outage.zone]
            is_partial_disruption = 2 < unhealthy < size and unhealthy / size >= threshold
            rate = normal_rate
            if is_partial_disruption:
                rate = secondary_rate if size > large_zone_size else 0.0
            if rate <= 0:
                if not outage.suspension_reported:
                    text = (
                        f"evictions from {outage.machine} are suspended: "
                        f"{unhealthy} of {size} nodes in its zone are down"
                    )
                    events.append(Event(now, outage.machine, text, "eviction"))
                    outage.suspension_reported = True
                continue
            allowed_at = next_taint_at.get(outage.zone, 0.0)
            if allowed_at > now:
                if allowed_at not in scheduled_times:
                    scheduled_times.add(allowed_at)
                    heapq.heappush(times, allowed_at)
                continue
            outage.tainted_at = now
            next_taint_at[outage.zone] = now + 1 / rate
