"""Timelines of plans and runs: the planned one by the steps' durations, the executed one by the journal."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from meshlab.model import Event, Interval, Lane, State, Timeline, Topology
from meshlab.model.timeline import NOT_THERE_YET
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.records import SETTLED, Kind, Record
from meshlab.provision.systems.effects import effects_on

Span = tuple[Step, float, float]
"""A step, and from when to when its effects last."""
AWAY = "away"
"""In the result of a step that follows what somebody else does: by component, from when to when (Unix time)."""


def schedule(plan: Plan, quantile: float = 0.5, done: Collection[str] = ()) -> dict[str, tuple[float, float]]:
    """Gives when each step starts and ends, in seconds, if every one starts as soon as it may.

    Parameters
    ----------
    quantile
        Of each step's duration: 0.5 gives the planned timeline.
    done
        The steps that take no more time.
    """
    changes = {step.id for step in plan.changes}
    times: dict[str, tuple[float, float]] = {}
    for step in plan:
        start = max((times[need][1] for need in step.needs), default=0.0)
        idle = step.id in done or (step.id not in changes and step.intent != "check")
        times[step.id] = (start, start + (0.0 if idle else step.duration.quantile(quantile)))
    return times


def left(plan: Plan, settled: Collection[str]) -> float:
    """Gives the seconds that the rest of a run takes, if every step starts as soon as it may (medians)."""
    return max((end for _, end in schedule(plan, done=settled).values()), default=0.0)


def planned(plan: Plan, topology: Topology) -> Timeline:
    """Gives the history that a plan intends: every component it touches, from its first second to its last."""
    times = schedule(plan)
    horizon = max((end for _, end in times.values()), default=0.0)
    spans = list(_in_turn([(step, *times[step.id]) for step in plan]))
    events = tuple(Event(start, step.id, step.title, "step") for step, start, _ in spans)
    return Timeline("planned", horizon, tuple(_lanes(plan, topology, spans, horizon)), events)


def executed(plan: Plan, topology: Topology, records: Iterable[Record]) -> Timeline:
    """Gives the history that a run's journal tells; its zero is the first row, its epoch that row's Unix time."""
    rows = [record for record in records if record.run == plan.run]
    if not rows:
        return Timeline("executed", 0.0)
    epoch = rows[0].time
    horizon = rows[-1].time - rows[0].time
    starts: dict[str, float] = {}
    spans: list[Span] = []
    away: dict[str, tuple[float, float]] = {}
    events = []
    known = {step.id for step in plan}
    for row in rows:
        time = row.time - epoch
        if row.step in known:
            if row.kind is Kind.INTENT:
                starts.setdefault(row.step, time)
            if row.kind in SETTLED:
                spans.append((plan[row.step], starts.get(row.step, time), time))
                seen = row.data.get(AWAY, {})
                away |= {name: (since - epoch, until - epoch) for name, (since, until) in seen.items()}
        events.append(
            Event(time, row.step, row.text or str(row.kind), str(row.kind), (f"journal:{row.seq}",))
        )
    lanes = tuple(_lanes(plan, topology, list(_in_turn(spans, away)), horizon))
    return Timeline("executed", horizon, lanes, tuple(events), epoch=epoch)


def _in_turn(spans: Iterable[Span], away: Mapping[str, tuple[float, float]] | None = None) -> Iterator[Span]:
    """Gives each effect its own time where a step's effects come one after the other.

    Parameters
    ----------
    away
        When each component was seen away; one that nobody saw has no time. None: in a plan each has an equal share.
    """
    known = list(spans)
    ends = {step.id: end for step, _, end in known}
    for step, start, end in known:
        if not step.until:
            yield step, start, end
            continue
        share = (ends.get(step.until, end) - start) / len(step.turns)
        for number, turn in enumerate(step.turns):
            name = turn.effects[0].component
            if away is None:
                yield turn, start + number * share, start + (number + 1) * share
            elif name in away:
                yield turn, *away[name]


def _lanes(plan: Plan, topology: Topology, spans: list[Span], horizon: float) -> list[Interval]:
    first = State.DOWN if plan.purpose == "bring-up" else State.UP
    cause = NOT_THERE_YET if plan.purpose == "bring-up" else ""
    changes: dict[str, list[tuple[float, State | None, str]]] = {}
    for step, start, end in spans:
        for effect in effects_on(step, topology):
            if step.only:
                continue
            told = changes.setdefault(effect.component, [])
            if effect.during is not None:
                told.append((start, effect.during, step.title))
                if effect.after is None:
                    told.append((end, None, f"done: {step.title}"))
            if effect.after is not None:
                told.append((end, effect.after, step.title))
    intervals: list[Interval] = []
    for component in sorted(changes):
        lane = Lane(component, first, cause)
        before = first
        for time, state, text in sorted(changes[component], key=lambda change: change[0]):
            now = lane.state
            lane.at(time, before if state is None else state, text)
            before = now
        intervals += lane.until(horizon)
    return intervals
