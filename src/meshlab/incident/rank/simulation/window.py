"""Find the incident within a recording, so that the ranking does not depend on the recording's length."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from meshlab.incident.collect.observe.timeline_builder import UNRESPONSIVE_SYMPTOM_S
from meshlab.incident.detect.bursts import group_overlapping
from meshlab.incident.rank.simulation.observation_model import SERVICE_KINDS
from meshlab.model import InputError, Interval, Machine, State, Timeline, Topology
from meshlab.simulate.run.parts import ClusterPart, PartKind

BLIP_S = 3.0
"""A deviation up to this long may be one or two probe timeouts."""
STALL_S = 8.0
"""The longest stall of the observer."""
AROUND_S = 5.0
"""Seconds within which other nodes count as unresponsive together with a control-plane node."""
MISSED_PROBE_INTERVAL_S = 30.0
"""An observer that misses a probe once in this many seconds occasionally misses two in a row."""
ALL_SILENT_S = 10.0
"""A busy observer that is still connecting can find all machines unresponsive for this long."""
BEFORE_S, AFTER_S = 320.0, 60.0
"""Seconds before and after the symptoms that are scored too, because healthy periods are evidence."""
APART_S = 600.0
"""Symptoms that start this long after all others ended are a separate incident."""

_PROBED_PARTS: tuple[PartKind, ...] = ("etcd", "vault")


@dataclass(frozen=True)
class Window:
    """One incident in a recording: its `start` and `end` in seconds, and its deviations by start time."""

    start: float
    end: float
    deviations: tuple[Interval, ...]

    @property
    def lasting(self) -> tuple[Interval, ...]:
        """The deviations longer than `BLIP_S`, or else the longest one."""
        lasting = tuple(i for i in self.deviations if i.length > BLIP_S)
        return lasting or (max(self.deviations, key=lambda i: (i.length, -i.start)),)


def check_recording(observed: Timeline, topology: Topology) -> None:
    """Check that a timeline is a recording of this cluster.

    Raises
    ------
    InputError
        Nothing was probed, or a probed component is not in the topology.
    """
    probed = observed.components
    source = f"the timeline of {topology.name}"
    if observed.horizon <= 0 or not probed:
        raise InputError.single(
            source, "is empty: no component was probed", "record it again: meshlab observe"
        )
    foreign = [name for name in probed if name not in topology and name not in SERVICE_KINDS]
    if foreign:
        machines = [name for name in probed if name in topology and isinstance(topology[name], Machine)]
        hint = "was it recorded on another cluster?" if not machines else "has the spec changed since?"
        raise InputError.single(
            source, f"contains components that are not in the spec: {', '.join(foreign)}", hint
        )


def merge_equal_states(observed: Timeline) -> Timeline:
    """Return the timeline with adjacent intervals of one state merged, whatever their causes."""
    merged: list[Interval] = []
    for interval in observed.intervals:
        if merged and (merged[-1].component, merged[-1].state, merged[-1].end) == (
            interval.component,
            interval.state,
            interval.start,
        ):
            merged[-1] = replace(merged[-1], end=interval.end, end_uncertainty=interval.end_uncertainty)
        else:
            merged.append(interval)
    return replace(observed, intervals=tuple(merged))


def with_parts(observed: Timeline) -> Timeline:
    """Return the timeline with the series of machine parts, such as a kubelet, among its own."""
    part_names = {interval.component for interval in observed.parts}
    intervals = (
        *(interval for interval in observed.intervals if interval.component not in part_names),
        *observed.parts,
    )
    return merge_equal_states(replace(observed, intervals=intervals, parts=()))


def without_stalls(observed: Timeline, topology: Topology) -> Timeline:
    """Return the timeline without the brief symptoms that a stall of the observer explains.

    Several machines do not fail together and recover within seconds, but they appear to if the observer or its
    network stalls. Two missed probes in a row are also dropped if single misses are frequent, and so are symptoms
    that coincide with `find_probe_outages`.
    """
    names = (item.name for item in topology.machines)
    machine_by_series = {
        series: name
        for name in names
        for series in (name, *(ClusterPart.create(item, name).name for item in _PROBED_PARTS))
    }
    machine_by_series |= {
        item.name: item.machines[0] for item in topology.workloads if item.is_blockchain and item.machines
    }
    brief = [item for item in observed.intervals if item.state is not State.UP and item.length <= STALL_S]
    timeouts = sorted(
        (item for item in brief if item.state is State.UNREACHABLE and item.component in machine_by_series),
        key=lambda item: item.start,
    )
    stalls = [
        (item.start, max(item.end, other.end))
        for item, other in pairwise(timeouts)
        if other.start < item.end and machine_by_series[item.component] != machine_by_series[other.component]
    ]
    if _count_blips(brief) * MISSED_PROBE_INTERVAL_S >= max(observed.horizon, 3 * MISSED_PROBE_INTERVAL_S):
        double_misses = (
            item for item in brief if item.state is State.UNREACHABLE and item.length <= 2 * BLIP_S
        )
        stalls += [(item.start, item.end) for item in double_misses if item.length > BLIP_S]
    dropped = {
        item for item in brief if any(item.start < end + 1.0 and start < item.end for start, end in stalls)
    }
    for start, end in find_probe_outages(observed, topology):
        within = (
            item for item in observed.intervals if start - AROUND_S < item.start and item.end < end + AROUND_S
        )
        dropped |= {
            item for item in within if item.state is not State.UP and item.start < end and start < item.end
        }
    return replace(observed, intervals=tuple(item for item in observed.intervals if item not in dropped))


def find_probe_outages(observed: Timeline, topology: Topology) -> list[tuple[float, float]]:
    """Return the short periods in which most control-plane nodes were unresponsive, but writes succeeded.

    Those nodes were running. The path to their Talos API failed, or they were too busy to respond.
    """
    control_plane = [item.name for item in topology.control_plane]
    timeouts = [
        item
        for name in control_plane
        for item in observed.get_intervals(name)
        if item.state is State.UNREACHABLE
    ]
    serving = [item for item in observed.get_intervals("kubernetes-api") if item.state.serving]
    periods: list[tuple[float, float]] = []
    for start, end in pairwise(
        sorted({time for item in (*timeouts, *serving) for time in (item.start, item.end)})
    ):
        unresponsive, served = (
            sum(item.start <= start < item.end for item in intervals) for intervals in (timeouts, serving)
        )
        if served and 2 * unresponsive > len(control_plane):
            periods.append((periods.pop()[0] if periods and start - periods[-1][1] <= BLIP_S else start, end))
    return [(start, end) for start, end in periods if BLIP_S < end - start <= UNRESPONSIVE_SYMPTOM_S]


def _count_blips(brief: Sequence[Interval]) -> int:
    """Count the brief probe timeouts. Overlapping ones count once."""
    spans = sorted((i.start, i.end) for i in brief if i.state is State.UNREACHABLE and i.length <= BLIP_S)
    return sum(start > end for (_, end), (start, _) in pairwise([(0.0, -math.inf), *spans]))


def find_deviations(observed: Timeline, topology: Topology) -> tuple[Interval, ...]:
    """Return the intervals in which a component was unhealthy, by start time.

    A boot id stays changed for ever, so only the change itself is a deviation.
    """
    boots = {ClusterPart.create("boot", machine.name).name for machine in topology.machines}
    unhealthy = (
        replace(i, end=min(i.end, i.start + 2 * BLIP_S)) if i.component in boots else i
        for i in observed.intervals
        if i.state is not State.UP
    )
    return tuple(sorted(unhealthy, key=lambda i: (i.start, i.component)))


def is_all_unresponsive(deviations: Sequence[Interval], topology: Topology) -> bool:
    """Return whether no machine responded for some time, which also happens if the observer is disconnected."""
    common = [(-math.inf, math.inf)]
    for machine in topology.machines:
        timeouts = [i for i in deviations if i.component == machine.name and i.state is State.UNREACHABLE]
        both = ((max(start, i.start), min(end, i.end)) for start, end in common for i in timeouts)
        common = [(start, end) for start, end in both if start < end]
    return bool(topology.machines) and sum(end - start for start, end in common) > ALL_SILENT_S


def measure_unprobed_time(observed: Timeline, deviations: Sequence[Interval], topology: Topology) -> float:
    """Return the seconds for which a failure of Omni prevented probing a machine; 0 if that was brief."""
    omni_failures = [item for item in deviations if item.component == "management"]

    def measure(name: str) -> float:
        both = (
            min(a.end, b.end) - max(a.start, b.start)
            for a in omni_failures
            for b in observed.get_intervals(name)
        )
        return sum(item.length for item in omni_failures) - sum(max(0.0, seconds) for seconds in both)

    longest = max((measure(item.name) for item in topology.machines), default=0.0)
    return longest if longest > BLIP_S else 0.0


def find_incident_window(deviations: Sequence[Interval], horizon: float) -> Window:
    """Return the group of related deviations with the longest total duration, and a margin around it."""
    groups = group_overlapping(
        Window(0.0, horizon, tuple(deviations)).lasting, lambda i: (i.start, i.end + APART_S)
    )
    chosen = max(groups, key=lambda group: sum(i.length for i in group))
    start = max(0.0, chosen[0].start - BEFORE_S)
    end = min(horizon, max(i.end for i in chosen) + AFTER_S)
    return Window(start, end, tuple(i for i in deviations if i.start < end and i.end > start))


def find_leaders(observed: Timeline, topology: Topology, time: float) -> dict[str, str]:
    """Return the leader of each Raft group at a time, leaving out groups without a known one."""
    voters = {group.name: group.voters for group in topology.raft_groups}
    find_leaders: dict[str, str] = {}
    for event in observed.events:
        name = event.text.split()[0] if event.kind in ("leader", "election") and event.text else ""
        if event.time <= time and name in voters.get(event.component, ()):
            find_leaders[event.component] = name
    return find_leaders
