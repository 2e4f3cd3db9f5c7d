"""Load published incidents and simulate the duration of their reported effects."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from math import inf
from typing import Any, Literal

from meshlab.base.parsing import read_text
from meshlab.base.parsing.yaml_text import parse_yaml
from meshlab.base.units import parse_with_unit
from meshlab.model import State, Timeline, Topology
from meshlab.model.spec import data_file
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario

HISTORY = "history.yaml"
NOT_REPORTED = "not said"
PERMANENT = "for good"
REPLICATES = 20

DowntimeMetric = Literal["away", "not well"]


@dataclass(frozen=True)
class ReportedEffect:
    """An effect of an incident and its reported duration.

    Parameters
    ----------
    component, metric
        The matching component of the reference cluster, and which time to count: while it is not serving
        ("away"), or while it is not fully healthy ("not well").
    min_duration_s, max_duration_s
        The reported bounds, or None if not reported.
    precision_note
        How precisely the source reports the duration.
    mismatch_reason
        Why the model disagrees, if it does.
    """

    description: str
    component: str
    metric: DowntimeMetric
    min_duration_s: float | None
    max_duration_s: float | None
    precision_note: str = ""
    mismatch_reason: str = ""

    def measure_duration_s(self, timeline: Timeline) -> float:
        """Return the effect's duration in a simulated timeline."""
        if self.metric == "away":
            return timeline.downtime(self.component)
        return sum(
            interval.length
            for interval in timeline.get_intervals(self.component)
            if interval.state is not State.UP
        )

    def agrees(self, low: float, high: float) -> bool | None:
        """Return whether a predicted range overlaps the reported range, or None if none was reported."""
        if self.min_duration_s is None and self.max_duration_s is None:
            return None
        return high >= (self.min_duration_s or 0.0) and low <= (
            inf if self.max_duration_s is None else self.max_duration_s
        )


@dataclass(frozen=True)
class PublishedIncident:
    """An incident report. Its scenario file has the same name."""

    name: str
    reporter: str
    date: str
    summary: str
    source: str
    effects: tuple[ReportedEffect, ...]


def load_incidents() -> tuple[PublishedIncident, ...]:
    """Return all incidents, sorted by name."""
    file = data_file("published") / HISTORY
    entries = parse_yaml(read_text(file), str(file))
    return tuple(_parse_incident(name, entries[name]) for name in sorted(entries))


def predict_durations(
    incident: PublishedIncident, topology: Topology, seed: int = 0
) -> tuple[tuple[float, float], ...]:
    """Return each effect's minimum and maximum simulated duration in seconds."""
    scenario = load_scenario(data_file("published") / f"{incident.name}.yaml", topology)
    timelines = simulate(topology, scenario, replicates=REPLICATES, seed=seed).timelines
    durations = (
        [effect.measure_duration_s(timeline) for timeline in timelines] for effect in incident.effects
    )
    return tuple((min(seconds), max(seconds)) for seconds in durations)


def _parse_incident(name: str, entry: dict[str, Any]) -> PublishedIncident:
    return PublishedIncident(
        name,
        entry["who"],
        str(entry["date"]),
        entry["happened"],
        entry["source"],
        tuple(_parse_effects(entry["held"])),
    )


def _parse_effects(items: list[dict[str, Any]]) -> Iterator[ReportedEffect]:
    for item in items:
        duration = item["lasted"]
        min_duration, max_duration = duration if isinstance(duration, list) else (duration, duration)
        yield ReportedEffect(
            item["what"],
            item["part"],
            item["counts"],
            _parse_duration(min_duration),
            _parse_duration(max_duration),
            item.get("known", ""),
            item.get("because", ""),
        )


def _parse_duration(length: str) -> float | None:
    if length == NOT_REPORTED:
        return None
    return inf if length == PERMANENT else parse_with_unit(length, "duration")
