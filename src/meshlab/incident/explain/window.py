"""The part of a watch that is the incident, so that the answer does not hang on how long was watched around it."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace

from meshlab.incident.explain.likeness import SERVICES, cost, kind_of
from meshlab.model import InputError, Interval, Machine, State, Timeline, Topology

DEVIATES = 0.3
"""How unlike a healthy one a component looks that is taken to deviate."""
BLIP_S = 2.0
"""A deviation no longer than this may be a question or two that went unanswered."""
ALL_SILENT_S = 10.0
"""Shorter than this, all machines are silent to a busy observer that is still making its connections."""
AROUND_S = 60.0
"""Seconds before and after the trouble that are looked at too: that others were well is evidence."""
APART_S = 600.0
"""Trouble that came so long after all other was over is an incident of its own."""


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
            where, "it tells of nothing: no component was watched", "watch it again: meshlab observe"
        )
    foreign = [name for name in known if name not in topology and name not in SERVICES]
    if foreign:
        machines = [name for name in known if name in topology and isinstance(topology[name], Machine)]
        whose = "is it another cluster's?" if not machines else "was the design changed since?"
        raise InputError.single(
            where, f"it tells of {', '.join(foreign)}, which the design does not have", whose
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


def deviating(observed: Timeline, topology: Topology) -> tuple[Interval, ...]:
    """Gives the stretches in which a component did not look well, by the time they began."""
    odd = (i for i in observed.intervals if deviates(i.state, i.component, topology))
    return tuple(sorted(odd, key=lambda i: (i.start, i.component)))


def deviates(state: State, component: str, topology: Topology) -> bool:
    """Says whether a component that looks like this does not look well."""
    return cost(State.UP, state, kind_of(component, topology)) >= DEVIATES


def all_silent(deviations: Sequence[Interval], topology: Topology) -> bool:
    """Says whether for a while not one machine answered: so it looks to an observer who is cut off, too."""
    common = [(-math.inf, math.inf)]
    for machine in topology.machines:
        silent = [i for i in deviations if i.component == machine.name and i.state is State.UNREACHABLE]
        both = ((max(start, i.start), min(end, i.end)) for start, end in common for i in silent)
        common = [(start, end) for start, end in both if start < end]
    return bool(topology.machines) and sum(end - start for start, end in common) > ALL_SILENT_S


def incident_in(deviations: Sequence[Interval], horizon: float) -> Window:
    """Gives the weightiest incident of a watch: of the trouble that hangs together, that which took longest in all."""
    lasting = [i for i in deviations if i.length > BLIP_S]
    groups: list[list[Interval]] = []
    for one in lasting or [max(deviations, key=lambda i: (i.length, -i.start))]:
        if groups and one.start <= max(i.end for i in groups[-1]) + APART_S:
            groups[-1].append(one)
        else:
            groups.append([one])
    chosen = max(groups, key=lambda group: sum(i.length for i in group))
    start = max(0.0, chosen[0].start - AROUND_S)
    end = min(horizon, max(i.end for i in chosen) + AROUND_S)
    return Window(start, end, tuple(i for i in deviations if i.start < end and i.end > start))


def without_blips(observed: Timeline, window: Window, topology: Topology) -> Timeline:
    """Gives the timeline without the blips that are far from every change that lasted.

    In an hour some hundred questions go unanswered for no reason of the cluster's; they say nothing of the cause.
    """
    near = [time for i in window.lasting for time in (i.start, i.end)]
    kept: list[Interval] = []
    for one in observed.intervals:
        last = kept[-1] if kept and kept[-1].component == one.component else None
        blip = one.length <= BLIP_S and deviates(one.state, one.component, topology)
        if last is None or last.end < one.start:
            kept.append(one)
        elif (blip and all(abs(one.start - time) > AROUND_S for time in near)) or last.state is one.state:
            kept[-1] = replace(last, end=one.end)
        else:
            kept.append(one)
    return replace(observed, intervals=tuple(kept))
