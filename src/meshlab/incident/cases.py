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

from meshlab.incident.advise.recorded_causes import serialize_explanation
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.loading import get_stored_options
from meshlab.incident.pipeline import analyse_files, load_summary, read_incident
from meshlab.incident.rank.joined import explained
from meshlab.incident.rank.scenario import NotPlayedError, fact_of, staged
from meshlab.incident.rank.simulation.candidates import Candidate, candidates
from meshlab.incident.rank.watched import word_of
from meshlab.incident.record import Incident
from meshlab.model import InputError, Topology
from meshlab.model.formats import check_document
from meshlab.model.parsing import read_json
from meshlab.model.suggestions import suggest_names
from meshlab.parameters import Parameters
from meshlab.simulate.scenario.dump import dump_scenario
from meshlab.simulate.scenario.scenario import Scenario

CASE_FILE = "case.json"
SCENARIO_FILE = "scenario.yaml"
FORMAT = "meshlab-case-1"
NO_FAULT = "nothing"
"""The fault kind that marks a false alarm."""


@dataclass(frozen=True)
class KnownCause:
    """A confirmed fault: its catalogue id and the components that it affected."""

    kind: str
    components: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.kind}={'+'.join(self.components)}" if self.components else self.kind


@dataclass(frozen=True)
class CaseResult:
    """The position of the known cause in a ranking.

    `rank` starts at 1, and is None if no entry matches. An entry also matches if it is indistinguishable from
    the known cause. `first` is the name of the top entry.
    """

    rank: int | None
    probability: float
    first: str
    first_probability: float

    def is_worse(self, before: CaseResult) -> bool:
        return before.rank is not None and (self.rank is None or self.rank > before.rank)


def parse_known_cause(text: str) -> KnownCause:
    """Parse ``machine-lost=master-1``, ``mesh-pair-down=master-1+worker-2`` or ``nothing``.

    Raises
    ------
    InputError
        The fault is not in the catalogue.
    """
    kind, _, components = text.partition("=")
    if kind != NO_FAULT and kind not in FAULTS:
        suggestions = suggest_names(kind, [*FAULTS, NO_FAULT])
        hint = f"did you mean {suggestions[0]!r}?" if suggestions else "docs/faults.md lists the faults"
        raise InputError.single("--cause", f"there is no fault {kind[:60]!r}", hint)
    return KnownCause(kind, tuple(filter(None, components.split("+"))))


def save_case(folder: Path, causes: Sequence[KnownCause]) -> tuple[CaseResult, Path | None]:
    """Save the known causes and their current rank in an incident folder.

    Return the rank and the path of the scenario file, which is written only if the cause can be simulated.

    Raises
    ------
    InputError
        The folder is not an incident, or a cause names an unknown component.
    """
    incident = read_incident(folder)
    component_names = {component.name for component in incident.topology} | {
        row.component for row in incident.rows
    }
    # A finding about a pair of machines has the component "a--b".
    component_names |= {name for finding in incident.findings for name in finding.component.split("--")}
    for name in (name for cause in causes for name in cause.components if name not in component_names):
        hint = next(
            (f"did you mean {suggestion!r}?" for suggestion in suggest_names(name, component_names)),
            "`meshlab triage` lists the components",
        )
        raise InputError.single("--cause", f"this incident has no component called {name[:60]!r}", hint)
    result, scenario = _evaluate_case(incident, causes)
    _write_case(folder, causes, result)
    (folder / SCENARIO_FILE).unlink(missing_ok=True)
    if scenario is not None and scenario.faults:
        (folder / SCENARIO_FILE).write_text(dump_scenario(scenario), encoding="utf-8")
        return result, folder / SCENARIO_FILE
    return result, None


def save_unranked_case(folder: Path, causes: Sequence[KnownCause]) -> None:
    """Save the known causes of an incident, leaving the ranking to `recheck`."""
    _write_case(folder, causes, CaseResult(None, 0.0, "", 0.0))


def find_cases(paths: Iterable[Path]) -> list[Path]:
    """Return the folders of all saved cases in or below `paths`."""
    case_files = (
        file
        for path in paths
        for file in path.rglob(CASE_FILE)
        if SOURCES not in file.relative_to(path).parts
    )
    return sorted({file.parent for file in case_files if (file.parent / "incident.json").exists()})


def recheck(folder: Path, *, accept: bool = False) -> tuple[tuple[KnownCause, ...], CaseResult, CaseResult]:
    """Analyse a saved case again, and return its known causes, its saved result and its new result.

    The folder is modified only with `accept`, which saves the new result.

    Raises
    ------
    InputError
        The folder or its case file cannot be read.
    """
    causes, saved_result = load_case(folder)
    stored_incident = Incident.load(folder)
    with TemporaryDirectory(prefix="meshlab-") as scratch:
        analysis = analyse_files(
            [folder if "read" in stored_incident.about else folder / SOURCES],
            Path(scratch) / "incident",
            **get_stored_options(stored_incident),
        )
        new_result = _evaluate_case(analysis.incident, causes, stored_incident.about.get("profile"))[0]
    if accept:
        _write_case(folder, causes, new_result)
    return causes, saved_result, new_result


def _evaluate_case(
    incident: Incident, causes: Sequence[KnownCause], profile: str | None = None
) -> tuple[CaseResult, Scenario | None]:
    """Return the rank of the known causes, and their scenario if they can be simulated.

    `profile` overrides the incident's own. ``"embedded"`` selects the timing parameters of the emulated cluster.
    """
    scenarios: dict[str, Scenario] = {}
    if incident.recorded_timeline is None:
        assert incident.folder is not None
        ranking = (load_summary(incident.folder) or {})["ranking"]
    else:
        embedded = (profile or incident.about.get("profile")) == "embedded"
        explanation = explained(incident, parameters=Parameters.embedded() if embedded else None)
        ranking = serialize_explanation(explanation, incident.timeline, incident.topology)
        scenarios = {(cause.behind or cause).name: cause.scenario for cause in reversed(explanation.causes)}
    entries = list_ranking_entries(ranking)
    matching_positions = (
        position
        for position, entry in enumerate(entries)
        if matches_known_causes(entry, causes, incident.topology)
    )
    index = next(matching_positions, None)
    top_entry = entries[0]["name"], entries[0]["probability"]
    if index is None:
        return CaseResult(None, 0.0, *top_entry), None
    if incident.recorded_timeline is None:
        return CaseResult(index + 1, entries[index]["probability"], *top_entry), _build_scenario_from_logs(
            incident, entries[index]
        )
    scenario = scenarios.get(entries[index]["name"])
    for candidate in (
        _find_matching_candidates(causes[0], incident.topology)
        if scenario and len(scenario.faults) == 1
        else ()
    ):
        if (
            scenario and candidate.name in entries[index]["alike"]
        ):  # the entry is named after another candidate
            (fault,) = scenario.faults
            scenario = candidate.scenario(
                fault.at, fault.lasts or math.inf, scenario.horizon, scenario.initial
            )
    return CaseResult(index + 1, entries[index]["probability"], *top_entry), scenario


def _build_scenario_from_logs(incident: Incident, entry: Mapping[str, Any]) -> Scenario | None:
    """Return the scenario of a cause found in logs, or None if the logs and the spec do not determine one."""
    finding = fact_of(incident, entry) if "chain" in entry else None
    try:
        return staged(incident, finding).scenario if finding else None
    except NotPlayedError:
        return None


def _find_matching_candidates(cause: KnownCause, topology: Topology) -> list[Candidate]:
    """Return the candidates that match a known cause. A cause without components matches all of its kind."""
    same_kind = (
        candidate
        for candidate in candidates(topology)
        if candidate.fault and word_of(candidate, topology) == cause.kind
    )
    return [
        candidate
        for candidate in same_kind
        if not cause.components or {*cause.components} == {*candidate.components}
    ]


def list_ranking_entries(ranking: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the causes of a JSON ranking plus "nothing failed" and "unknown cause", most probable first."""
    entries = [
        *ranking["causes"],
        {
            "name": "nothing failed",
            "kind": NO_FAULT,
            "components": [],
            "probability": ranking["nothing_failed"],
        },
        {"name": "unknown cause", "kind": "", "components": [], "probability": ranking["none_of_these"]},
    ]
    return sorted(entries, key=lambda entry: -entry["probability"])


def matches_known_causes(entry: Mapping[str, Any], causes: Sequence[KnownCause], topology: Topology) -> bool:
    """Return whether a ranking entry names exactly these causes, or is indistinguishable from one that does."""
    roots = [link for link in entry.get("chain", ()) if link["caused_by"] is None]
    kinds = entry.get("kinds", [entry["kind"]])
    components = set(entry["components"])
    if len(roots) <= len(causes) and all(
        cause.kind in kinds and components.issuperset(cause.components) for cause in causes
    ):
        return True
    names = ([candidate.name for candidate in _find_matching_candidates(cause, topology)] for cause in causes)
    accepted_names = {
        " and ".join(order) for combination in product(*names) for order in permutations(combination)
    }
    return not accepted_names.isdisjoint(entry.get("alike", ()))


def _write_case(folder: Path, causes: Sequence[KnownCause], result: CaseResult) -> None:
    case = {"format": FORMAT, "causes": list(map(str, causes)), **asdict(result)}
    (folder / CASE_FILE).write_text(json.dumps(case, indent=2), encoding="utf-8")


def load_case(folder: Path) -> tuple[tuple[KnownCause, ...], CaseResult]:
    """Return the saved causes and result of a case. Raise `InputError` if the case file is missing or invalid."""
    hint = "save it again: meshlab incident keep"
    case = read_json(folder / CASE_FILE, hint)
    check_document("case", case, folder / CASE_FILE)
    try:
        rank = None if case["rank"] is None else int(case["rank"])
        result = CaseResult(
            rank, float(case["probability"]), str(case["first"]), float(case["first_probability"])
        )
        return tuple(parse_known_cause(str(cause)) for cause in case["causes"]), result
    except (KeyError, TypeError, ValueError) as error:
        raise InputError.single(folder / CASE_FILE, f"is not a valid saved case: {error!r}", hint) from None
