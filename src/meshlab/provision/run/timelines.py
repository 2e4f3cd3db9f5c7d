"""Build timelines that show each component's state during a run.

A planned timeline is estimated from the steps' durations. An executed timeline is read from the run's journal.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from meshlab.model import Event, Interval, IntervalBuilder, State, Timeline, Topology
from meshlab.model.timeline import NOT_CREATED_YET
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.records import COMPLETION_KINDS, Record, RecordKind
from meshlab.provision.systems.effects import resolve_effects

DOWNTIME_KEY = "away"
"""The result key under which a step that monitors a rollout stores each component's downtime, in Unix time."""


class Span(NamedTuple):
    """A step, with the start and end time of its effects."""

    step: Step
    start: float
    end: float


class _Transition(NamedTuple):
    time: float
    state: State | None
    """None restores the previous state."""
    cause: str


def schedule(
    plan: Plan, quantile: float = 0.5, completed_steps: Collection[str] = ()
) -> dict[str, tuple[float, float]]:
    """Return each step's earliest start and end time, in seconds.

    Parameters
    ----------
    quantile
        The quantile of each step's duration to use. The planned timeline uses 0.5.
    completed_steps
        Completed steps, which take no time.
    """
    changes = {step.id for step in plan.changes}
    times: dict[str, tuple[float, float]] = {}
    for step in plan:
        prerequisites = (times[need] for need in step.needs)
        start = max((end for _, end in prerequisites), default=0.0)
        idle = step.id in completed_steps or (step.id not in changes and step.intent != "check")
        times[step.id] = (start, start + (0.0 if idle else step.duration.quantile(quantile)))
    return times


def estimate_remaining_s(plan: Plan, completed: Collection[str]) -> float:
    """Estimate a run's remaining time from the median durations on its critical path."""
    return max((end for _, end in schedule(plan, completed_steps=completed).values()), default=0.0)


def build_planned_timeline(plan: Plan, topology: Topology) -> Timeline:
    """Return the expected timeline of every component that a plan affects."""
    times = schedule(plan)
    horizon = max((end for _, end in times.values()), default=0.0)
    spans = list(_split_rolling_spans([Span(step, *times[step.id]) for step in plan]))
    events = tuple(Event(start, step.id, step.title, "step") for step, start, _ in spans)
    return Timeline("planned", horizon, tuple(_build_state_intervals(plan, topology, spans, horizon)), events)


def build_executed_timeline(plan: Plan, topology: Topology, records: Iterable[Record]) -> Timeline:
    """Return a run's actual timeline. Time zero is its first journal record."""
    rows = [record for record in records if record.run == plan.run]
    if not rows:
        return Timeline("executed", 0.0)
    epoch = rows[0].time
    horizon = rows[-1].time - rows[0].time
    starts: dict[str, float] = {}
    spans: list[Span] = []
    downtime: dict[str, tuple[float, float]] = {}
    events = []
    step_ids = {step.id for step in plan}
    for row in rows:
        time = row.time - epoch
        if row.step in step_ids:
            if row.kind is RecordKind.INTENT:
                starts.setdefault(row.step, time)
            if row.kind in COMPLETION_KINDS:
                spans.append(Span(plan[row.step], starts.get(row.step, time), time))
                observed = row.data.get(DOWNTIME_KEY, {})
                downtime |= {
                    name: (since - epoch, until - epoch) for name, (since, until) in observed.items()
                }
        events.append(
            Event(time, row.step, row.text or str(row.kind), str(row.kind), (f"journal:{row.seq}",))
        )
    intervals = tuple(
        _build_state_intervals(plan, topology, list(_split_rolling_spans(spans, downtime)), horizon)
    )
    return Timeline("executed", horizon, intervals, tuple(events), epoch=epoch)


def _split_rolling_spans(
    spans: Iterable[Span], downtime: Mapping[str, tuple[float, float]] | None = None
) -> Iterator[Span]:
    """Split each rolling step into one span per component.

    A rolling step starts a rollout that takes its components in turn. `step.until` names the step that awaits the end.

    Parameters
    ----------
    downtime
        Each component's observed downtime; components without one are omitted. With None, the step's time is
        divided equally.
    """
    span_list = list(spans)
    ends = {step.id: end for step, _, end in span_list}
    for step, start, end in span_list:
        if not step.until:
            yield Span(step, start, end)
            continue
        substep_duration_s = (ends.get(step.until, end) - start) / len(step.substeps)
        for number, substep in enumerate(step.substeps):
            name = substep.effects[0].component
            if downtime is None:
                yield Span(
                    substep, start + number * substep_duration_s, start + (number + 1) * substep_duration_s
                )
            elif name in downtime:
                yield Span(substep, *downtime[name])


def _build_state_intervals(
    plan: Plan, topology: Topology, spans: list[Span], horizon: float
) -> list[Interval]:
    initial = State.DOWN if plan.purpose == "bring-up" else State.UP
    cause = NOT_CREATED_YET if plan.purpose == "bring-up" else ""
    changes: dict[str, list[_Transition]] = {}
    for step, start, end in spans:
        for effect in resolve_effects(step, topology):
            # The step affects only a Raft member, so the machine itself stays up.
            if step.only:
                continue
            transitions = changes.setdefault(effect.component, [])
            if effect.during is not None:
                transitions.append(_Transition(start, effect.during, step.title))
                if effect.after is None:
                    transitions.append(_Transition(end, None, f"done: {step.title}"))
            if effect.after is not None:
                transitions.append(_Transition(end, effect.after, step.title))
    intervals: list[Interval] = []
    for component in sorted(changes):
        series = IntervalBuilder(component, initial, cause)
        previous = initial
        for time, state, text in sorted(changes[component], key=lambda change: change.time):
            current = series.state
            series.set_state(time, previous if state is None else state, text)
            previous = current
        intervals += series.build(horizon)
    return intervals
