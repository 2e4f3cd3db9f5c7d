"""Incidents whose cause people have established, kept to judge them again when rules, model or parameters change."""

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
"""In the place of a fault's kind: it was a false alarm."""


@dataclass(frozen=True)
class Truth:
    """One fault that was established: its kind in the vocabulary, and what it was on."""

    kind: str
    components: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.kind}={'+'.join(self.components)}" if self.components else self.kind


@dataclass(frozen=True)
class Judged:
    """Where the truth stands in a ranking, from 1 on; None where it is in no entry. `first` is what stands first.

    An entry holds the truth also where that is among the causes that cannot be told from it.
    """

    rank: int | None
    probability: float
    first: str
    first_probability: float

    def is_worse(self, before: Judged) -> bool:
        return before.rank is not None and (self.rank is None or self.rank > before.rank)


def truth_of(text: str) -> Truth:
    """Reads ``machine-lost=master-1``, ``mesh-pair-down=master-1+worker-2`` or ``nothing``.

    Raises
    ------
    InputError
        The vocabulary has no such fault.
    """
    kind, _, on = text.partition("=")
    if kind != NOTHING and kind not in FAULTS:
        near = near_names(kind, [*FAULTS, NOTHING])
        hint = f"did you mean {near[0]!r}?" if near else "docs/faults.md lists the faults"
        raise InputError.single("--cause", f"there is no fault {kind[:60]!r}", hint)
    return Truth(kind, tuple(filter(None, on.split("+"))))


def keep(folder: Path, truths: Sequence[Truth]) -> tuple[Judged, Path | None]:
    """Notes in an incident's folder what its cause was, and where that stands in the ranking now.

    Gives that, and the scenario that it has written where the simulator plays the cause.

    Raises
    ------
    InputError
        It is no incident's folder, or nothing of the incident has one of the names.
    """
    incident = read_incident(folder)
    known = {part.name for part in incident.topology} | {row.component for row in incident.rows}
    known |= {name for one in incident.findings for name in one.component.split("--")}
    for name in (name for truth in truths for name in truth.components if name not in known):
        hint = next(
            (f"did you mean {near!r}?" for near in near_names(name, known)),
            "`meshlab triage` lists the components",
        )
        raise InputError.single("--cause", f"this incident has no component called {name[:60]!r}", hint)
    judged, scenario = _judged(incident, truths)
    _write(folder, truths, judged)
    (folder / SCENARIO).unlink(missing_ok=True)
    if scenario is not None and scenario.faults:
        (folder / SCENARIO).write_text(dump_scenario(scenario), encoding="utf-8")
        return judged, folder / SCENARIO
    return judged, None


def note(folder: Path, truths: Sequence[Truth]) -> None:
    """Notes an incident's cause without a look at the ranking, which `recheck` takes."""
    _write(folder, truths, Judged(None, 0.0, "", 0.0))


def cases_in(paths: Iterable[Path]) -> list[Path]:
    """Gives the incidents that were kept in some folders, or below them."""
    found = (
        file for path in paths for file in path.rglob(CASE) if SOURCES not in file.relative_to(path).parts
    )
    return sorted({file.parent for file in found if (file.parent / "incident.json").exists()})


def recheck(folder: Path, *, accept: bool = False) -> tuple[tuple[Truth, ...], Judged, Judged]:
    """Reads a kept incident's evidence anew and judges it; gives its causes, the old and the new standing.

    Its folder stays as it is, unless the new standing is to be noted (`accept`).

    Raises
    ------
    InputError
        The folder, or what was noted in it, cannot be read.
    """
    truths, before = noted(folder)
    old = Incident.load(folder)
    with TemporaryDirectory(prefix="meshlab-") as scratch:
        again = gather(
            [folder if "read" in old.about else folder / SOURCES],
            Path(scratch) / "incident",
            **stored_options(old),
        )
        now = _judged(again.incident, truths, old.about.get("profile"))[0]
    if accept:
        _write(folder, truths, now)
    return truths, before, now


def _judged(
    incident: Incident, truths: Sequence[Truth], profile: str | None = None
) -> tuple[Judged, Scenario | None]:
    scenarios: dict[str, Scenario] = {}
    if incident.watched is None:
        assert incident.folder is not None
        told = (gathered_in(incident.folder) or {})["ranking"]
    else:
        embedded = (profile or incident.about.get("profile")) == "embedded"
        found = explained(incident, parameters=Parameters.embedded() if embedded else None)
        told = document(found, incident.timeline, incident.topology)
        scenarios = {(one.behind or one).name: one.scenario for one in reversed(found.causes)}
    entries = entries_of(told)
    place = next((n for n, one in enumerate(entries) if holds(one, truths, incident.topology)), None)
    first = entries[0]["name"], entries[0]["probability"]
    if place is None:
        return Judged(None, 0.0, *first), None
    if incident.watched is None:
        return Judged(place + 1, entries[place]["probability"], *first), _of_lines(incident, entries[place])
    scenario = scenarios.get(entries[place]["name"])
    for one in _played(truths[0], incident.topology) if scenario and len(scenario.faults) == 1 else ():
        if scenario and one.name in entries[place]["alike"]:  # the entry goes by the name of another
            (fault,) = scenario.faults
            scenario = one.scenario(fault.at, fault.lasts or math.inf, scenario.horizon, scenario.initial)
    return Judged(place + 1, entries[place]["probability"], *first), scenario


def _of_lines(incident: Incident, entry: Mapping[str, Any]) -> Scenario | None:
    """Gives the scenario of a cause that lines name, where they and a design say enough for one."""
    fact = fact_of(incident, entry) if "chain" in entry else None
    try:
        return staged(incident, fact).scenario if fact else None
    except NotPlayedError:
        return None


def _played(truth: Truth, topology: Topology) -> list[Candidate]:
    """Gives the candidates that are a true cause; all of its kind, where it is not said on what it was."""
    known = (one for one in candidates(topology) if one.fault and word_of(one, topology) == truth.kind)
    return [one for one in known if not truth.components or {*truth.components} == {*one.components}]


def entries_of(told: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Gives the causes of a ranking's JSON with "nothing failed" and "unknown cause", the likeliest first."""
    entries = [
        *told["causes"],
        {"name": "nothing failed", "kind": NOTHING, "components": [], "probability": told["nothing_failed"]},
        {"name": "unknown cause", "kind": "", "components": [], "probability": told["none_of_these"]},
    ]
    return sorted(entries, key=lambda one: -one["probability"])


def holds(entry: Mapping[str, Any], truths: Sequence[Truth], topology: Topology) -> bool:
    """Says whether an entry of a ranking names these faults and no more, or cannot be told from one that does."""
    roots = [link for link in entry.get("chain", ()) if link["caused_by"] is None]
    kinds = entry.get("kinds", [entry["kind"]])
    parts = set(entry["components"])
    if len(roots) <= len(truths) and all(
        one.kind in kinds and parts.issuperset(one.components) for one in truths
    ):
        return True
    names = ([one.name for one in _played(truth, topology)] for truth in truths)
    called = {" and ".join(order) for some in product(*names) for order in permutations(some)}
    return not called.isdisjoint(entry.get("alike", ()))


def _write(folder: Path, truths: Sequence[Truth], judged: Judged) -> None:
    said = {"format": FORMAT, "causes": list(map(str, truths)), **asdict(judged)}
    (folder / CASE).write_text(json.dumps(said, indent=2), encoding="utf-8")


def noted(folder: Path) -> tuple[tuple[Truth, ...], Judged]:
    """Gives the causes that were noted of an incident, and where they stood then; raises `InputError` without any."""
    again = "save it again: meshlab incident keep"
    said = read_json(folder / CASE, again)
    check_document("case", said, folder / CASE)
    try:
        rank = None if said["rank"] is None else int(said["rank"])
        judged = Judged(
            rank, float(said["probability"]), str(said["first"]), float(said["first_probability"])
        )
        return tuple(truth_of(str(one)) for one in said["causes"]), judged
    except (KeyError, TypeError, ValueError) as error:
        raise InputError.single(folder / CASE, f"is not a valid saved case: {error!r}", again) from None
