"""The part of a watch that is the incident, so that the answer does not hang on how long was watched around it."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from meshlab.incident.collect.observe.timeline_builder import UNRESPONSIVE_SYMPTOM_S
from meshlab.incident.detect.bursts import group_overlapping
from meshlab.incident.rank.simulation.observation_model import SERVICES
from meshlab.model import InputError, Interval, Machine, State, Timeline, Topology
from meshlab.simulate.run.parts import ClusterPart, PartKind

BLIP_S = 3.0
"""A deviation no longer than this may be a question or two that went unanswered."""
STALL_S = 8.0
"""An observer stands still for no longer."""
AROUND_S = 5.0
"""Seconds within which other nodes count as unresponsive together with a control-plane node."""
MISSES_S = 30.0
"""An observer that misses a question as often as once in so many seconds misses two in a row now and then."""
ALL_SILENT_S = 10.0
"""Shorter than this, all machines are silent to a busy observer that is still making its connections."""
BEFORE_S, AFTER_S = 320.0, 60.0
"""Seconds before and after the trouble that are looked at too: that others were well is evidence."""
APART_S = 600.0
"""Trouble that came so long after all other was over is an incident of its own."""

_ASKED: tuple[PartKind, ...] = ("etcd", "vault")


@dataclass(frozen=True)
class Window:
    """One incident within a watch: from `start` to `end` (seconds), and its own deviations, by the time they began."""

    start: float
    end: float
    deviations: tuple[Interval, ...]

    @property
    def lasting(self) -> tuple[Interval, ...]:
        """The deviations that are no mere blips; the longest of all where there is no other."""
        found = tuple(i for i in self.deviations if i.length > BLIP_S)
        return found or (max(self.deviations, key=lambda i: (i.length, -i.start)),)


def check(observed: Timeline, topology: Topology) -> None:
    """Refuses what is no watch of this cluster.

    Raises
    ------
    InputError
        Nothing was watched, or what was watched is not in the design.
    """
    known = observed.components
    where = f"the timeline of {topology.name}"
    if observed.horizon <= 0 or not known:
        raise InputError.single(
            where, "is empty: no component was probed", "record it again: meshlab observe"
        )
    foreign = [name for name in known if name not in topology and name not in SERVICES]
    if foreign:
        machines = [name for name in known if name in topology and isinstance(topology[name], Machine)]
        whose = "was it recorded on another cluster?" if not machines else "has the spec changed since?"
        raise InputError.single(
            where, f"contains components that are not in the spec: {', '.join(foreign)}", whose
        )


def by_state(observed: Timeline) -> Timeline:
    """Gives the timeline with one interval for each stretch of one state, whatever its reasons were."""
    kept: list[Interval] = []
    for one in observed.intervals:
        if kept and (kept[-1].component, kept[-1].state, kept[-1].end) == (
            one.component,
            one.state,
            one.start,
        ):
            kept[-1] = replace(kept[-1], end=one.end, end_uncertainty=one.end_uncertainty)
        else:
            kept.append(one)
    return replace(observed, intervals=tuple(kept))


def with_parts(observed: Timeline) -> Timeline:
    """Gives the timeline with the lanes of single parts among its own, each by its states."""
    own = {one.component for one in observed.parts}
    lanes = (*(one for one in observed.intervals if one.component not in own), *observed.parts)
    return by_state(replace(observed, intervals=lanes, parts=()))


def without_stalls(observed: Timeline, topology: Topology) -> Timeline:
    """Gives the lanes without the brief troubles of moments in which several machines, or pods on them, were silent.

    Machines do not fail together and come back within seconds: so it looks when the observer or its way stands still.
    Where it misses single questions all the time, a silence of two is doubted as well; and so is what
    came and went with a time in which the masters were `unheard`.
    """
    names = (one.name for one in topology.machines)
    of = {
        lane: name
        for name in names
        for lane in (name, *(ClusterPart.create(one, name).name for one in _ASKED))
    }
    of |= {one.name: one.machines[0] for one in topology.workloads if one.is_blockchain and one.machines}
    brief = [one for one in observed.intervals if one.state is not State.UP and one.length <= STALL_S]
    silent = sorted(
        (one for one in brief if one.state is State.UNREACHABLE and one.component in of),
        key=lambda one: one.start,
    )
    stalls = [
        (one.start, max(one.end, other.end))
        for one, other in pairwise(silent)
        if other.start < one.end and of[one.component] != of[other.component]
    ]
    if _blips(brief) * MISSES_S >= max(observed.horizon, 3 * MISSES_S):
        twice = (one for one in brief if one.state is State.UNREACHABLE and one.length <= 2 * BLIP_S)
        stalls += [(one.start, one.end) for one in twice if one.length > BLIP_S]
    doubted = {
        one for one in brief if any(one.start < end + 1.0 and start < one.end for start, end in stalls)
    }
    for start, end in unheard(observed, topology):
        within = (
            one for one in observed.intervals if start - AROUND_S < one.start and one.end < end + AROUND_S
        )
        doubted |= {
            one for one in within if one.state is not State.UP and one.start < end and start < one.end
        }
    return replace(observed, intervals=tuple(one for one in observed.intervals if one not in doubted))


def unheard(observed: Timeline, topology: Topology) -> list[tuple[float, float]]:
    """Gives the short stretches in which most masters were silent, and the API took writes: so they lived.

    It was the way to their Talos API that failed, or they were too busy for it.
    """
    masters = [one.name for one in topology.control_plane]
    silent = [
        one for name in masters for one in observed.get_intervals(name) if one.state is State.UNREACHABLE
    ]
    serving = [one for one in observed.get_intervals("kubernetes-api") if one.state.serving]
    found: list[tuple[float, float]] = []
    for start, end in pairwise(
        sorted({time for one in (*silent, *serving) for time in (one.start, one.end)})
    ):
        away, served = (sum(one.start <= start < one.end for one in some) for some in (silent, serving))
        if served and 2 * away > len(masters):
            found.append((found.pop()[0] if found and start - found[-1][1] <= BLIP_S else start, end))
    return [(start, end) for start, end in found if BLIP_S < end - start <= UNRESPONSIVE_SYMPTOM_S]


def _blips(brief: Sequence[Interval]) -> int:
    """Counts the moments of silence; those that overlap are one."""
    spans = sorted((i.start, i.end) for i in brief if i.state is State.UNREACHABLE and i.length <= BLIP_S)
    return sum(start > end for (_, end), (start, _) in pairwise([(0.0, -math.inf), *spans]))


def deviating(observed: Timeline, topology: Topology) -> tuple[Interval, ...]:
    """Gives the stretches in which a component did not look well, by the time they began.

    A boot id stays another for ever, and is trouble only when it has just become one.
    """
    boots = {ClusterPart.create("boot", machine.name).name for machine in topology.machines}
    odd = (
        replace(i, end=min(i.end, i.start + 2 * BLIP_S)) if i.component in boots else i
        for i in observed.intervals
        if i.state is not State.UP
    )
    return tuple(sorted(odd, key=lambda i: (i.start, i.component)))


def all_silent(deviations: Sequence[Interval], topology: Topology) -> bool:
    """Says whether for a while not one machine answered: so it looks to an observer who is cut off, too."""
    common = [(-math.inf, math.inf)]
    for machine in topology.machines:
        silent = [i for i in deviations if i.component == machine.name and i.state is State.UNREACHABLE]
        both = ((max(start, i.start), min(end, i.end)) for start, end in common for i in silent)
        common = [(start, end) for start, end in both if start < end]
    return bool(topology.machines) and sum(end - start for start, end in common) > ALL_SILENT_S


def unasked(observed: Timeline, deviations: Sequence[Interval], topology: Topology) -> float:
    """Gives the seconds of Omni's troubles in which nothing is known of one machine or more; 0 for a mere blip."""
    troubles = [one for one in deviations if one.component == "management"]

    def unknown(name: str) -> float:
        both = (
            min(a.end, b.end) - max(a.start, b.start) for a in troubles for b in observed.get_intervals(name)
        )
        return sum(one.length for one in troubles) - sum(max(0.0, seconds) for seconds in both)

    longest = max((unknown(one.name) for one in topology.machines), default=0.0)
    return longest if longest > BLIP_S else 0.0


def incident_in(deviations: Sequence[Interval], horizon: float) -> Window:
    """Gives the weightiest incident of a watch: of the trouble that hangs together, that which took longest in all."""
    groups = group_overlapping(
        Window(0.0, horizon, tuple(deviations)).lasting, lambda i: (i.start, i.end + APART_S)
    )
    chosen = max(groups, key=lambda group: sum(i.length for i in group))
    start = max(0.0, chosen[0].start - BEFORE_S)
    end = min(horizon, max(i.end for i in chosen) + AFTER_S)
    return Window(start, end, tuple(i for i in deviations if i.start < end and i.end > start))


def leaders(observed: Timeline, topology: Topology, time: float) -> dict[str, str]:
    """Gives who led each raft group at an instant, by group; none where nobody knew."""
    voters = {group.name: group.voters for group in topology.raft_groups}
    found: dict[str, str] = {}
    for event in observed.events:
        name = event.text.split()[0] if event.kind in ("leader", "election") and event.text else ""
        if event.time <= time and name in voters.get(event.component, ()):
            found[event.component] = name
    return found
