"""The history of a cluster: state intervals, events and time series for each component."""

from __future__ import annotations

import itertools
import json
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, get_args

from meshlab.model.states import State

if TYPE_CHECKING:
    import pandas as pd

Origin = Literal["predicted", "planned", "executed", "observed"]
Span = tuple[float, float]
"""The earliest and latest possible time of an instant, in seconds from the start of a timeline."""
MAX_UNIX_TIME = 253402300799.0
"""The last second of the year 9999, which is the upper limit of `datetime`."""


NOT_CREATED_YET = "not there yet"
"""The cause of an initial state in which a component does not exist yet. This is not a failure."""


@dataclass(frozen=True)
class Interval:
    """A period in one state, from `start` (inclusive) to `end` (exclusive), in seconds.

    `cause` explains why the state began, and `evidence` refers to log lines or journal rows. `uncertainty` and
    `end_uncertainty` are the error margins (± seconds) of the start and the end.
    """

    component: str
    state: State
    start: float
    end: float
    cause: str = ""
    evidence: tuple[str, ...] = ()
    uncertainty: float = 0.0
    end_uncertainty: float = 0.0

    def __post_init__(self) -> None:
        if self.end < self.start:
            raise ValueError(f"an interval cannot end before it starts: {self}")

    @property
    def length(self) -> float:
        return self.end - self.start

    @property
    def start_bounds(self) -> Span:
        return self.start - self.uncertainty, self.start + self.uncertainty

    @property
    def end_bounds(self) -> Span:
        return self.end - self.end_uncertainty, self.end + self.end_uncertainty


@dataclass(frozen=True)
class Event:
    """An instant, such as a fault or an election, between `time - earlier_s` and `time + later_s` seconds."""

    time: float
    component: str
    text: str
    kind: str = "event"
    evidence: tuple[str, ...] = ()
    earlier_s: float = 0.0
    later_s: float = 0.0

    @property
    def span(self) -> Span:
        return self.time - self.earlier_s, self.time + self.later_s


@dataclass(frozen=True)
class Series:
    """A quantity over time. `times` is in seconds; `evidence` cites each measured value and is otherwise empty."""

    component: str
    quantity: str
    unit: str
    times: tuple[float, ...]
    values: tuple[float, ...]
    evidence: tuple[str, ...] = ()


@dataclass(frozen=True)
class Timeline:
    """The predicted, planned, executed or observed history of a cluster.

    Intervals are sorted by component and start, and one component's never overlap. A component with no intervals was
    not observed; one that was always healthy has a single ``up`` interval.

    Parameters
    ----------
    origin
        The type of history.
    horizon
        Duration in seconds from 0. Log events from before a recording have negative times (see `begins`).
    epoch
        Unix time of second 0, for observed and executed histories.
    parts
        Intervals of individual members, servers and tunnels, if requested.
    chain_layers
        The simulator's `ChainLayers`, from which the requests to the chains are derived on demand. It is not saved.
    """

    origin: Origin
    horizon: float
    intervals: tuple[Interval, ...] = ()
    events: tuple[Event, ...] = ()
    series: tuple[Series, ...] = ()
    epoch: float | None = None
    notes: tuple[str, ...] = field(default=())
    parts: tuple[Interval, ...] = ()
    chain_layers: Any = field(default=None, compare=False, repr=False, kw_only=True)

    def __post_init__(self) -> None:
        ordered = tuple(
            sorted(self.intervals, key=lambda interval: (interval.component, interval.start, interval.end))
        )
        object.__setattr__(self, "intervals", ordered)
        events = sorted(self.events, key=lambda event: (event.time, event.component, event.text))
        object.__setattr__(self, "events", tuple(events))
        for before, after in itertools.pairwise(ordered):
            if before.component == after.component and before.end > after.start + 1e-9:
                raise ValueError(f"intervals of {before.component} overlap: {before} and {after}")

    @cached_property
    def _by_component(self) -> dict[str, tuple[Interval, ...]]:
        grouped: dict[str, list[Interval]] = {}
        for interval in self.intervals:
            grouped.setdefault(interval.component, []).append(interval)
        return {name: tuple(intervals) for name, intervals in grouped.items()}

    @property
    def components(self) -> tuple[str, ...]:
        return tuple(self._by_component)

    @property
    def begins(self) -> float:
        """The earliest time covered, in seconds: zero or negative."""
        starts = [interval.start for interval in self.intervals]
        if self.events:
            starts.append(self.events[0].time)
        return min([0.0, *starts])

    def get_intervals(self, component: str) -> tuple[Interval, ...]:
        """Return a component's intervals in time order; empty for an unknown component."""
        return self._by_component.get(component, ())

    def state_at(self, component: str, time: float) -> State | None:
        """Return a component's state at `time` seconds, or None if it is unknown."""
        for interval in self.get_intervals(component):
            if interval.start <= time < interval.end:
                return interval.state
        return None

    def downtime(self, component: str, start: float = 0.0, end: float | None = None) -> float:
        """Return the seconds within [start, end) in which a component was unavailable."""
        stop = self.horizon if end is None else end
        return sum(
            max(0.0, min(interval.end, stop) - max(interval.start, start))
            for interval in self.get_intervals(component)
            if not interval.state.serving
        )

    def availability(self, component: str) -> float:
        """Return the fraction of the horizon in which a component was available."""
        return 1.0 - self.downtime(component) / self.horizon if self.horizon > 0 else 1.0

    def only(self, components: Iterable[str]) -> Timeline:
        """Return a copy restricted to the named components."""
        wanted = set(components)
        return replace(
            self,
            intervals=tuple(interval for interval in self.intervals if interval.component in wanted),
            events=tuple(event for event in self.events if event.component in wanted),
            series=tuple(series for series in self.series if series.component in wanted),
        )

    def shifted(self, seconds: float) -> Timeline:
        """Return a copy with `seconds` added to all times, dropping anything before 0."""

        def shift_intervals(intervals: Iterable[Interval]) -> tuple[Interval, ...]:
            remaining = (interval for interval in intervals if interval.end + seconds > 0)
            return tuple(
                replace(interval, start=max(0.0, interval.start + seconds), end=interval.end + seconds)
                for interval in remaining
            )

        events = [replace(event, time=event.time + seconds) for event in self.events]
        shifted_series = []
        for series in self.series:
            shifted_series.append(replace(series, times=tuple(time + seconds for time in series.times)))
        return replace(
            self,
            horizon=max(0.0, self.horizon + seconds),
            intervals=shift_intervals(self.intervals),
            parts=shift_intervals(self.parts),
            events=tuple(event for event in events if event.time >= 0),
            series=tuple(shifted_series),
            epoch=None if self.epoch is None else self.epoch - seconds,
        )

    def clipped(self, end: float) -> Timeline:
        """Return a copy that stops at `end` seconds."""

        def clip_intervals(intervals: Iterable[Interval]) -> tuple[Interval, ...]:
            started = (interval for interval in intervals if interval.start < end)
            return tuple(replace(interval, end=min(interval.end, end)) for interval in started)

        return replace(
            self,
            horizon=min(self.horizon, end),
            intervals=clip_intervals(self.intervals),
            parts=clip_intervals(self.parts),
            events=tuple(event for event in self.events if event.time <= end),
        )

    def merged(self, other: Timeline) -> Timeline:
        """Combine two timelines that cover different components."""
        return replace(
            self,
            horizon=max(self.horizon, other.horizon),
            intervals=self.intervals + other.intervals,
            events=self.events + other.events,
            series=self.series + other.series,
            notes=self.notes + other.notes,
            parts=self.parts + other.parts,
        )

    def __sub__(self, other: Timeline) -> tuple[Difference, ...]:
        """Return the periods in which both timelines cover a component and its states differ."""
        shared = sorted(set(self.components) & set(other.components))
        return tuple(item for component in shared for item in _list_differences(self, other, component))

    def to_frame(self) -> pd.DataFrame:
        """Return the intervals as a DataFrame: component, state, start_s, end_s, length_s, cause."""
        import pandas as pd

        rows = [
            (item.component, str(item.state), item.start, item.end, item.length, item.cause)
            for item in self.intervals
        ]
        return pd.DataFrame(rows, columns=["component", "state", "start_s", "end_s", "length_s", "cause"])

    def to_dict(self) -> dict[str, Any]:
        events = [
            {
                "time_s": event.time,
                "component": event.component,
                "text": event.text,
                "kind": event.kind,
                "evidence": list(event.evidence),
                **_omit_empty(earlier_s=event.earlier_s, later_s=event.later_s),
            }
            for event in self.events
        ]
        all_series = [
            {
                "component": series.component,
                "quantity": series.quantity,
                "unit": series.unit,
                "times_s": list(series.times),
                "values": list(series.values),
                **_omit_empty(evidence=list(series.evidence)),
            }
            for series in self.series
        ]
        return {
            "origin": self.origin,
            "horizon_s": self.horizon,
            "epoch": self.epoch,
            "intervals": [_interval_to_dict(interval) for interval in self.intervals],
            "events": events,
            "series": all_series,
            "notes": list(self.notes),
            **_omit_empty(parts=[_interval_to_dict(interval) for interval in self.parts]),
        }

    def to_json(self) -> str:
        return json.dumps(self.to_dict(), indent=2)

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> Timeline:
        """Rebuild a timeline from the output of `to_dict`.

        Raises
        ------
        KeyError, TypeError, ValueError
            A value is missing, has the wrong type or is not finite.
        """
        if data["origin"] not in get_args(Origin):
            raise ValueError(
                f"the timeline's origin must be one of {', '.join(get_args(Origin))}: {data['origin']!r}"
            )
        horizon = _require_number(data["horizon_s"], "horizon_s")
        epoch = data.get("epoch")
        if horizon < 0:
            raise ValueError(f"the timeline's horizon is not a valid duration: {horizon:g}")
        if epoch is not None and not 0 <= _require_number(epoch, "epoch") <= MAX_UNIX_TIME:
            raise ValueError(f"the timeline's epoch is not a valid Unix time: {epoch:g}")
        return cls(
            origin=data["origin"],
            horizon=horizon,
            epoch=epoch,
            intervals=tuple(map(_interval_from_dict, data["intervals"])),
            parts=tuple(map(_interval_from_dict, data.get("parts", ()))),
            events=tuple(map(_event_from_dict, data.get("events", ()))),
            series=tuple(map(_series_from_dict, data.get("series", ()))),
            notes=_require_strings(data.get("notes", ()), "notes"),
        )


def _event_from_dict(event: Mapping[str, Any]) -> Event:
    return Event(
        time=_require_number(event["time_s"], "time_s"),
        component=_require_string(event["component"], "component"),
        text=_require_string(event["text"], "text"),
        kind=_require_string(event.get("kind", "event"), "kind"),
        evidence=_require_strings(event.get("evidence", ()), "evidence"),
        earlier_s=_require_number(event.get("earlier_s", 0.0), "earlier_s"),
        later_s=_require_number(event.get("later_s", 0.0), "later_s"),
    )


def _series_from_dict(series: Mapping[str, Any]) -> Series:
    return Series(
        component=_require_string(series["component"], "component"),
        quantity=_require_string(series["quantity"], "quantity"),
        unit=_require_string(series["unit"], "unit"),
        times=tuple(_require_number(time, "times_s") for time in series["times_s"]),
        values=tuple(_require_number(value, "values") for value in series["values"]),
        evidence=_require_strings(series.get("evidence", ()), "evidence"),
    )


def _interval_from_dict(data: Mapping[str, Any]) -> Interval:
    return Interval(
        component=_require_string(data["component"], "component"),
        state=State(data["state"]),
        start=_require_number(data["start_s"], "start_s"),
        end=_require_number(data["end_s"], "end_s"),
        cause=_require_string(data.get("cause", ""), "cause"),
        evidence=_require_strings(data.get("evidence", ()), "evidence"),
        uncertainty=_require_number(data.get("uncertainty_s", 0.0), "uncertainty_s"),
        end_uncertainty=_require_number(data.get("end_uncertainty_s", 0.0), "end_uncertainty_s"),
    )


def _require_number(value: object, field_name: str) -> float:
    if isinstance(value, (int, float)) and not isinstance(value, bool) and math.isfinite(value):
        return value
    raise ValueError(f"{field_name} is not a finite number: {str(value)[:40]!r}")


def _require_string(value: object, field_name: str) -> str:
    if isinstance(value, str):
        return value
    raise ValueError(f"{field_name} is not a string: {str(value)[:40]!r}")


def _require_strings(value: object, field_name: str) -> tuple[str, ...]:
    if isinstance(value, (list, tuple)):
        return tuple(_require_string(item, field_name) for item in value)
    raise ValueError(f"{field_name} is not a list of strings: {str(value)[:40]!r}")


@dataclass(frozen=True)
class Difference:
    """A period in which two timelines disagree about a component. In ``a - b``, `ours` is the state in ``a``."""

    component: str
    start: float
    end: float
    ours: State
    theirs: State


def _list_differences(a: Timeline, b: Timeline, component: str) -> list[Difference]:
    intervals = (*a.get_intervals(component), *b.get_intervals(component))
    edges = {time_s for interval in intervals for time_s in (interval.start, interval.end)}
    periods = itertools.pairwise(sorted(time_s for time_s in edges if time_s <= min(a.horizon, b.horizon)))

    def get_states(period: Span) -> tuple[State | None, State | None]:
        return a.state_at(component, period[0]), b.state_at(component, period[0])

    differences = []
    for (ours, theirs), group in itertools.groupby(periods, get_states):
        if ours is not None and theirs is not None and ours != theirs:
            starts, ends = zip(*group, strict=True)
            differences.append(Difference(component, starts[0], ends[-1], ours, theirs))
    return differences


def _interval_to_dict(interval: Interval) -> dict[str, Any]:
    return {
        "component": interval.component,
        "state": str(interval.state),
        "start_s": interval.start,
        "end_s": interval.end,
        "cause": interval.cause,
        **_omit_empty(
            evidence=list(interval.evidence),
            uncertainty_s=interval.uncertainty,
            end_uncertainty_s=interval.end_uncertainty,
        ),
    }


def _omit_empty(**values: object) -> dict[str, object]:
    return {name: value for name, value in values.items() if value}


class _StateChange(NamedTuple):
    time: float
    state: State
    cause: str


class IntervalBuilder:
    """Build one component's intervals from state changes, merging equal neighbours.

    Examples
    --------
    >>> builder = IntervalBuilder("etcd")
    >>> builder.set_state(60.0, State.NO_LEADER, "master-1 lost power")
    >>> builder.set_state(61.3, State.UP, "master-2 leads")
    >>> [(str(i.state), i.start, i.end) for i in builder.build(100.0)]
    [('up', 0.0, 60.0), ('no-leader', 60.0, 61.3), ('up', 61.3, 100.0)]
    """

    def __init__(self, component: str, state: State = State.UP, cause: str = "", start: float = 0.0) -> None:
        self.component = component
        self._changes = [_StateChange(start, state, cause)]

    @property
    def state(self) -> State:
        return self._changes[-1].state

    def set_state(self, time: float, state: State, cause: str = "") -> None:
        """Record a change to `state` at `time` seconds. Times must not decrease."""
        last_time, last_state, _ = self._changes[-1]
        if time < last_time - 1e-9:
            raise ValueError(f"{self.component}: state changes out of order: {time} s after {last_time} s")
        if state == last_state:
            return
        if time <= last_time:  # The last state had no duration, so this one replaces it.
            self._changes[-1] = _StateChange(last_time, state, cause)
            if len(self._changes) > 1 and self._changes[-2].state == state:
                self._changes.pop()
            return
        self._changes.append(_StateChange(time, state, cause))

    def build(self, end: float) -> list[Interval]:
        """Return the intervals up to `end` seconds."""
        ends = [change.time for change in self._changes[1:]] + [end]
        return [
            Interval(self.component, state, start, min(stop, end), cause)
            for (start, state, cause), stop in zip(self._changes, ends, strict=True)
            if start < end and stop > start
        ]
