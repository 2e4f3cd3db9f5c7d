"""Regression cases: incidents with a known cause, ranked again when the rules, model or parameters change."""

from __future__ import annotations

import json
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from itertools import permutations, product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from meshlab.incident.advise.watched import document
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.loading import stored_options
from meshlab.incident.pipeline import gather, gathered_in, read_incident
from meshlab.incident.rank.joined import explained
from meshlab.incident.rank.scenario import NotPlayedError, fact_of, staged
from meshlab.incident.rank.simulation.candidates import Candidate, candidates
from meshlab.incident.rank.watched import word_of
from meshlab.incident.record import Incident
from meshlab.model import InputError, Topology
from meshlab.model.formats import check_document
from meshlab.model.parsing import read_json
from meshlab.model.suggestions import near_names
from meshlab.parameters import Parameters
from meshlab.simulate.scenario.scenario import Scenario
from meshlab.simulate.scenario.written import dump_scenario

CASE = "case.json"
SCENARIO = "scenario.yaml"
FORMAT = "meshlab-case-1"
NOTHING = "nothing"
"""The fault kind that marks a false alarm."""


@dataclass(frozen=True)
class Truth:
    """A confirmed fault: its catalogue id and the components that it affected."""

    kind: str
    components: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.kind}={'+'.join(self.components)}" if self.components else self.kind


@dataclass(frozen=True)
class Judged:
    """The position of the known cause in a ranking.

    `rank` starts at 1, and is None if no entry matches. An entry also matches if it is indistinguishable from
    the known cause. `first` is the name of the top entry.
    """

    rank: int | None
    probability: float
    first: str
    first_probability: float

    def is_worse(self, before: Judged) -> bool:
        return before.rank is not None and (self.rank is None or self.rank > before.rank)


def truth_of(text: str) -> Truth:
    """Parse ``machine-lost=master-1``, ``mesh-pair-down=master-1+worker-2`` or ``nothing``.

    Raises
    ------
    InputError
        The fault is not in the catalogue.
    """
    kind, _, components = text.partition("=")
    if kind != NOTHING and kind not in FAULTS:
        suggestions = near_names(kind, [*FAULTS, NOTHING])
        hint = f"did you mean {suggestions[0]!r}?" if suggestions else "docs/faults.md lists the faults"
        raise InputError.single("--cause", f"there is no fault {kind[:60]!r}", hint)
    return Truth(kind, tuple(filter(None, components.split("+"))))


def keep(folder: Path, truths: Sequence[Truth]) -> tuple[Judged, Path | None]:
    """Save the known causes and their current rank in an incident folder.

    Return the rank and the path of the scenario file, which is written only if the cause can be simulated.

    Raises
    ------
    InputError
        The folder is not an incident, or a cause names an unknown component.
    """
    incident = read_incident(folder)
    component_names = {part.name for part in incident.topology} | {row.component for row in incident.rows}
    component_names |= {name for finding in incident.findings for name in finding.component.split("--")}
    for name in (name for cause in truths for name in cause.components if name not in component_names):
        hint = next(
            (f"did you mean {suggestion!r}?" for suggestion in near_names(name, component_names)),
            "`meshlab triage` lists the components",
        )
        raise InputError.single("--cause", f"this incident has no component called {name[:60]!r}", hint)
    result, scenario = _judged(incident, truths)
    _write(folder, truths, result)
    (folder / SCENARIO).unlink(missing_ok=True)
    if scenario is not None and scenario.faults:
        (folder / SCENARIO).write_text(dump_scenario(scenario), encoding="utf-8")
        return result, folder / SCENARIO
    return result, None


def note(folder: Path, truths: Sequence[Truth]) -> None:
    """Save the known causes of an incident, leaving the ranking to `recheck`."""
    _write(folder, truths, Judged(None, 0.0, "", 0.0))


def cases_in(paths: Iterable[Path]) -> list[Path]:
    """Return the folders of all saved cases in or below `paths`."""
    case_files = (
        file for path in paths for file in path.rglob(CASE) if SOURCES not in file.relative_to(path).parts
    )
    return sorted({file.parent for file in case_files if (file.parent / "incident.json").exists()})


def recheck(folder: Path, *, accept: bool = False) -> tuple[tuple[Truth, ...], Judged, Judged]:
    """Analyse a saved case again, and return its known causes, its saved result and its new result.

    The folder is modified only with `accept`, which saves the new result.

    Raises
    ------
    InputError
        The folder or its case file cannot be read.
    """
    causes, before = noted(folder)
    stored = Incident.load(folder)
    with TemporaryDirectory(prefix="meshlab-") as scratch:
        analysis = gather(
            [folder if "read" in stored.about else folder / SOURCES],
            Path(scratch) / "incident",
            **stored_options(stored),
        )
        after = _judged(analysis.incident, causes, stored.about.get("profile"))[0]
    if accept:
        _write(folder, causes, after)
    return causes, before, after


def _judged(
    incident: Incident, truths: Sequence[Truth], profile: str | None = None
) -> tuple[Judged, Scenario | None]:
    scenarios: dict[str, Scenario] = {}
    if incident.watched is None:
        assert incident.folder is not None
        ranking = (gathered_in(incident.folder) or {})["ranking"]
    else:
        embedded = (profile or incident.about.get("profile")) == "embedded"
        explanation = explained(incident, parameters=Parameters.embedded() if embedded else None)
        ranking = document(explanation, incident.timeline, incident.topology)
        scenarios = {(cause.behind or cause).name: cause.scenario for cause in reversed(explanation.causes)}
    entries = entries_of(ranking)
    matching = (position for position, entry in enumerate(entries) if holds(entry, truths, incident.topology))
    index = next(matching, None)
    top = entries[0]["name"], entries[0]["probability"]
    if index is None:
        return Judged(None, 0.0, *top), None
    if incident.watched is None:
        return Judged(index + 1, entries[index]["probability"], *top), _of_lines(incident, entries[index])
    scenario = scenarios.get(entries[index]["name"])
    for candidate in _played(truths[0], incident.topology) if scenario and len(scenario.faults) == 1 else ():
        if (
            scenario and candidate.name in entries[index]["alike"]
        ):  # the entry is named after another candidate
            (fault,) = scenario.faults
            scenario = candidate.scenario(
                fault.at, fault.lasts or math.inf, scenario.horizon, scenario.initial
            )
    return Judged(index + 1, entries[index]["probability"], *top), scenario


def _of_lines(incident: Incident, entry: Mapping[str, Any]) -> Scenario | None:
    """Return the scenario of a cause found in logs, or None if the logs and the spec do not determine one."""
    finding = fact_of(incident, entry) if "chain" in entry else None
    try:
        return staged(incident, finding).scenario if finding else None
    except NotPlayedError:
        return None


def _played(truth: Truth, topology: Topology) -> list[Candidate]:
    """Return the candidates that match a known cause. A cause without components matches all of its kind."""
    same_kind = (
        candidate
        for candidate in candidates(topology)
        if candidate.fault and word_of(candidate, topology) == truth.kind
    )
    return [
        candidate
        for candidate in same_kind
        if not truth.components or {*truth.components} == {*candidate.components}
    ]


def entries_of(told: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the causes of a JSON ranking plus "nothing failed" and "unknown cause", most probable first."""
    entries = [
        *told["causes"],
        {"name": "nothing failed", "kind": NOTHING, "components": [], "probability": told["nothing_failed"]},
        {"name": "unknown cause", "kind": "", "components": [], "probability": told["none_of_these"]},
    ]
    return sorted(entries, key=lambda entry: -entry["probability"])


def holds(entry: Mapping[str, Any], truths: Sequence[Truth], topology: Topology) -> bool:
    """Return whether a ranking entry names exactly these causes, or is indistinguishable from one that does."""
    roots = [link for link in entry.get("chain", ()) if link["caused_by"] is None]
    kinds = entry.get("kinds", [entry["kind"]])
    components = set(entry["components"])
    if len(roots) <= len(truths) and all(
        cause.kind in kinds and components.issuperset(cause.components) for cause in truths
    ):
        return True
    names = ([candidate.name for candidate in _played(cause, topology)] for cause in truths)
    accepted_names = {
        " and ".join(order) for combination in product(*names) for order in permutations(combination)
    }
    return not accepted_names.isdisjoint(entry.get("alike", ()))


def _write(folder: Path, truths: Sequence[Truth], judged: Judged) -> None:
    case = {"format": FORMAT, "causes": list(map(str, truths)), **asdict(judged)}
    (folder / CASE).write_text(json.dumps(case, indent=2), encoding="utf-8")


def noted(folder: Path) -> tuple[tuple[Truth, ...], Judged]:
    """Return the saved causes and result of a case. Raise `InputError` if the case file is missing or invalid."""
    hint = "save it again: meshlab incident keep"
    case = read_json(folder / CASE, hint)
    check_document("case", case, folder / CASE)
    try:
        rank = None if case["rank"] is None else int(case["rank"])
        result = Judged(
            rank, float(case["probability"]), str(case["first"]), float(case["first_probability"])
        )
        return tuple(truth_of(str(cause)) for cause in case["causes"]), result
    except (KeyError, TypeError, ValueError) as error:
        raise InputError.single(folder / CASE, f"is not a valid saved case: {error!r}", hint) from None
