"""Incidents that others published: the scenario of each, what happened, and what the model says of the same."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from math import inf
from typing import Any, Literal

from meshlab.model import State, Timeline, Topology
from meshlab.model.parsing import read_text
from meshlab.model.parsing.yaml_text import parse_yaml
from meshlab.model.spec import data_file
from meshlab.model.units import parse
from meshlab.simulate import load_scenario, simulate

HISTORY = "history.yaml"
NOT_SAID = "not said"
FOR_GOOD = "for good"
REPLICATES = 20

Counts = Literal["away", "not well"]


@dataclass(frozen=True)
class Lasted:
    """How long something was so: at least and at most, in seconds; None where the source does not say.

    Parameters
    ----------
    part, counts
        What of the reference cluster stands for it, and which seconds of that: those in which it did not serve, or in
        which it was not up.
    known
        To which precision the source knows it.
    because
        Why the model says otherwise; empty where it does not.
    """

    what: str
    part: str
    counts: Counts
    least: float | None
    most: float | None
    known: str = ""
    because: str = ""

    def seconds(self, timeline: Timeline) -> float:
        """Gives how long it is so in a history."""
        if self.counts == "away":
            return timeline.downtime(self.part)
        return sum(one.length for one in timeline.of(self.part) if one.state is not State.UP)

    def agrees(self, low: float, high: float) -> bool | None:
        """Says whether a prediction, from `low` to `high`, meets what is known; None where nothing is."""
        if self.least is None and self.most is None:
            return None
        return high >= (self.least or 0.0) and low <= (inf if self.most is None else self.most)


@dataclass(frozen=True)
class Published:
    """An incident that somebody published; its scenario has the same name."""

    name: str
    who: str
    date: str
    happened: str
    source: str
    held: tuple[Lasted, ...]


def published() -> tuple[Published, ...]:
    """Gives all incidents, by name."""
    file = data_file("published") / HISTORY
    known = parse_yaml(read_text(file), str(file))
    return tuple(_published(name, known[name]) for name in sorted(known))


def predicted(incident: Published, topology: Topology, seed: int = 0) -> tuple[tuple[float, float], ...]:
    """Gives the least and the most seconds that the model has for each of `held`, over its replicates."""
    scenario = load_scenario(data_file("published") / f"{incident.name}.yaml", topology)
    histories = simulate(topology, scenario, replicates=REPLICATES, seed=seed).timelines
    found = ([one.seconds(history) for history in histories] for one in incident.held)
    return tuple((min(seconds), max(seconds)) for seconds in found)


def _published(name: str, told: dict[str, Any]) -> Published:
    return Published(
        name,
        told["who"],
        str(told["date"]),
        told["happened"],
        told["source"],
        tuple(_held(told["held"])),
    )


def _held(items: list[dict[str, Any]]) -> Iterator[Lasted]:
    for one in items:
        lasted = one["lasted"]
        least, most = lasted if isinstance(lasted, list) else (lasted, lasted)
        yield Lasted(
            one["what"],
            one["part"],
            one["counts"],
            _known(least),
            _known(most),
            one.get("known", ""),
            one.get("because", ""),
        )


def _known(length: str) -> float | None:
    if length == NOT_SAID:
        return None
    return inf if length == FOR_GOOD else parse(length, "duration")
