"""The schedule of a plan, estimated from its steps' durations, and the timeline of a run, read from its journal."""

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


def schedule(plan: Plan, completed_steps: Collection[str] = ()) -> dict[str, tuple[float, float]]:
    """Return each step's earliest start and end, in seconds, from the median durations of the unfinished steps."""
    changes = {step.id for step in plan.changes}
    times: dict[str, tuple[float, float]] = {}
    for step in plan:
        prerequisites = (times[need] for need in step.needs)
        start = max((end for _, end in prerequisites), default=0.0)
        idle = step.id in completed_steps or (step.id not in changes and step.intent != "check")
        times[step.id] = (start, start + (0.0 if idle else step.duration.quantile(0.5)))
    return times


def estimate_remaining_s(plan: Plan, completed: Collection[str]) -> float:
    """Estimate a run's remaining time from the median durations on its critical path."""
    return max((end for _, end in schedule(plan, completed_steps=completed).values()), default=0.0)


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
    intervals = tuple(build_state_intervals(plan, topology, _split_rolling_spans(spans, downtime), horizon))
    return Timeline("executed", horizon, intervals, tuple(events), epoch=epoch)


def _split_rolling_spans(
    spans: Iterable[Span], downtime: Mapping[str, tuple[float, float]]
) -> Iterator[Span]:
    """Split each rolling step into one span for each component that has an observed `downtime`.

    A rolling step starts a rollout that takes its components in turn. `step.until` names the step that awaits the end.
    """
    for span in spans:
        if not span.step.until:
            yield span
            continue
        for substep in span.step.substeps:
            if observed := downtime.get(substep.effects[0].component):
                yield Span(substep, *observed)


def build_state_intervals(
    plan: Plan, topology: Topology, spans: Iterable[Span], horizon: float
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
