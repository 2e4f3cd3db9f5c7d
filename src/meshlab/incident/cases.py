"""Regression cases: incidents with a known cause, ranked again when the rules change."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from meshlab.base.folders import Stage, commit_generated, stage_folder
from meshlab.base.folders.generated import INDEX_FILE, digest_file, read_index
from meshlab.base.folders.staging import WORK_PREFIX
from meshlab.base.formats import check_document
from meshlab.base.parsing import read_json
from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.edits.applying import remove_edits
from meshlab.incident.edits.editing import EpisodeEditor
from meshlab.incident.edits.model import NO_FAULT, Edits, KnownCause, parse_known_cause
from meshlab.incident.edits.storage import EditsRead, load_edits, log_backups, stage_edits
from meshlab.incident.pipeline import analyse_files, load_summary, read_incident
from meshlab.incident.rank.scenario import NoScenarioError, build_finding_scenario, get_first_finding
from meshlab.incident.record import Incident
from meshlab.incident.remasking import get_stored_options, mask_again
from meshlab.incident.summary.causes import Cause, Ranking
from meshlab.model import InputError
from meshlab.simulate.scenario.dump import dump_scenario
from meshlab.simulate.scenario.scenario import Scenario

CASE_FILE = "case.json"
SCENARIO_FILE = "scenario.yaml"
FORMAT = "meshlab-case-1"


@dataclass(frozen=True)
class CaseResult:
    """The position of the known cause in a ranking.

    `rank` starts at 1, and is None if no entry matches. `first` is the name of the top entry.
    """

    rank: int | None
    probability: float
    first: str
    first_probability: float

    def is_worse(self, before: CaseResult) -> bool:
        return before.rank is not None and (self.rank is None or self.rank > before.rank)


def save_case(
    folder: Path, causes: Sequence[KnownCause], *, overwrite: bool = False
) -> tuple[CaseResult, Path | None]:
    """Save the known causes and their current rank in an incident folder.

    The causes also become the confirmed causes of the report. The rank is that of the analysis without edits.
    Return the rank and the path of the scenario file, which is written only if the cause can be simulated.

    Raises
    ------
    InputError
        The folder is not an incident, a cause names an unknown component, or an edited file would be replaced
        without `overwrite`.
    """
    read = EditsRead()
    read.add_folder(folder)
    with TemporaryDirectory(prefix="meshlab-") as scratch:
        incident = read_incident(mask_again(folder, Path(scratch)), overwrite=overwrite)
        if incident.folder == folder:  # An analysis may have rewritten the edits, which are read only now.
            read.add_folder(folder)
        edits = _confirm_causes(incident, causes)
        result, scenario = _evaluate_case(incident, causes)
    scenario_text = dump_scenario(scenario) if scenario is not None and scenario.faults else ""
    with stage_folder(folder) as stage:
        backups = stage_edits(stage, edits, read, overwrite=overwrite)
        stage.write(CASE_FILE, _format_case(causes, result))
        if scenario_text:
            stage.write(SCENARIO_FILE, scenario_text)
        _commit_case(stage, overwrite=overwrite)
    log_backups(folder, backups)
    return result, folder / SCENARIO_FILE if scenario_text else None


def _commit_case(stage: Stage, *, overwrite: bool) -> None:
    """Commit a case. Without a new scenario, the earlier one is removed unless the user has edited it."""
    folder = stage.folder
    index = read_index(folder / INDEX_FILE)
    own_names = {CASE_FILE, SCENARIO_FILE}
    is_from_earlier_release = (folder / CASE_FILE).is_file() and CASE_FILE not in index
    if not (stage.path / SCENARIO_FILE).exists() and (folder / SCENARIO_FILE).is_file():
        if is_from_earlier_release:
            log_backups(folder, {SCENARIO_FILE: stage.back_up(SCENARIO_FILE)})
        if is_from_earlier_release or digest_file(folder / SCENARIO_FILE) == index.get(SCENARIO_FILE):
            stage.remove(SCENARIO_FILE)
    written = commit_generated(
        stage,
        overwrite=overwrite,
        prune=False,
        shared=set(stage.list_files()) - own_names,
        unindexed=own_names if is_from_earlier_release else (),
    )
    written.log_backups(folder)


def _save_result(folder: Path, causes: Sequence[KnownCause], result: CaseResult) -> None:
    """Replace the result of a case whose causes were just read from it, or that is new."""
    with stage_folder(folder) as stage:
        stage.write(CASE_FILE, _format_case(causes, result))
        commit_generated(stage, prune=False, unedited=[CASE_FILE])


def _confirm_causes(incident: Incident, causes: Sequence[KnownCause]) -> Edits:
    """Return the incident's edits with these causes confirmed. Wording and evidence chosen for them are retained."""
    assert incident.folder is not None
    summary = load_summary(incident.folder)
    assert summary is not None
    editor = EpisodeEditor(incident, summary, summary.ranking.causes, load_edits(incident.folder))
    return editor.confirm(*(editor.describe_fault(cause, "--cause") for cause in causes))


def save_unranked_case(folder: Path, causes: Sequence[KnownCause]) -> None:
    """Save the known causes of an incident, leaving the ranking to `recheck`."""
    _save_result(folder, causes, CaseResult(None, 0.0, "", 0.0))


def find_cases(paths: Iterable[Path]) -> list[Path]:
    """Return the folders of all saved cases in or below `paths`."""
    case_files = (
        file
        for path in paths
        for file in path.rglob(CASE_FILE)
        if not any(part == SOURCES or part.startswith(WORK_PREFIX) for part in file.relative_to(path).parts)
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
        new_result = _evaluate_case(analysis.incident, causes)[0]
    if accept:
        _save_result(folder, load_case(folder)[0], new_result)  # The causes may have been edited meanwhile.
    return causes, saved_result, new_result


def _evaluate_case(incident: Incident, causes: Sequence[KnownCause]) -> tuple[CaseResult, Scenario | None]:
    """Return the rank of the known causes, and their scenario if they can be simulated."""
    assert incident.folder is not None
    summary = load_summary(incident.folder)
    assert summary is not None
    entries = list_ranking_entries(remove_edits(summary).ranking)
    top_entry = entries[0].name, entries[0].probability
    for rank, entry in enumerate(entries, 1):
        if all(_matches(entry, cause) for cause in causes):
            return CaseResult(rank, entry.probability, *top_entry), _build_scenario(incident, entry)
    return CaseResult(None, 0.0, *top_entry), None


def _build_scenario(incident: Incident, entry: Cause) -> Scenario | None:
    """Return the scenario of a ranked cause, or None if the evidence and the spec do not determine one."""
    finding = get_first_finding(incident, entry) if entry.chain else None
    try:
        return build_finding_scenario(incident, finding).scenario if finding else None
    except NoScenarioError:
        return None


def list_ranking_entries(ranking: Ranking) -> list[Cause]:
    """Return the causes of a ranking plus "nothing failed" and "unknown cause", most probable first."""
    entries = [
        *ranking.causes,
        Cause("nothing failed", NO_FAULT, ranking.nothing_failed),
        Cause("unknown cause", "", ranking.none_of_these),
    ]
    return sorted(entries, key=lambda entry: -entry.probability)


def _matches(entry: Cause, cause: KnownCause) -> bool:
    is_same_fault = cause.kind in (entry.kind, entry.fault)
    return is_same_fault and set(cause.components) <= set(entry.components)


def _format_case(causes: Sequence[KnownCause], result: CaseResult) -> str:
    case = {"format": FORMAT, "causes": list(map(str, causes)), **asdict(result)}
    return json.dumps(case, indent=2)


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
