"""Open logs, a recording or an evidence store as an incident, without modifying the input."""

import filecmp
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from meshlab.base.folders import hold_folder, recover_folder, stage_folder
from meshlab.base.folders.generated import INDEX_FILE as FILES_INDEX
from meshlab.incident.collect.files.masking.copies import copy_masked
from meshlab.incident.collect.files.store import INDEX_FILE, SOURCES, STATEMENT_FILE, is_incident_folder
from meshlab.incident.edits.model import Edits
from meshlab.incident.edits.statement import is_statement, read_statement
from meshlab.incident.edits.storage import (
    EDITS_FILE,
    EditsRead,
    load_edits,
    log_backups,
    save_edits,
    stage_edits,
)
from meshlab.incident.episodes.selection import select
from meshlab.incident.impact.assessment import require_clear_series
from meshlab.incident.pipeline import analyse_files, has_outdated_zones, load_summary, read_incident
from meshlab.incident.record import (
    HEADER_FILE,
    SAMPLES_FILE,
    TOPOLOGY_FILE,
    Incident,
    get_applied_zones,
    get_metadata,
    is_masked_by_this_release,
    read_incident_header,
)
from meshlab.incident.remasking import DERIVED_FILES, get_stored_options, mask_again
from meshlab.incident.store.folder import (
    commit_analysis,
    describe_consent,
    list_regular_files,
    read_source_digests,
)
from meshlab.incident.store.ingest import Progress
from meshlab.incident.summary.records import Summary
from meshlab.model import InputError


def open_incident(
    paths: Sequence[Path],
    folder: Path,
    *,
    reuse: bool = True,
    progress: Progress | None = None,
    at: float | None = None,
    **options: Any,
) -> tuple[Incident, Summary]:
    """Return an incident and the summary of its evidence (`PipelineResult.to_dict`), writing only to `folder`.

    Parameters
    ----------
    reuse
        Whether a single incident folder may be used as it is. With `options` it is always parsed again.
    at
        Select the episode at this time, in Unix seconds.
    **options
        Arguments of `analyse_files`. They override those that an incident folder was created with.
    """
    statements = list(filter(is_statement, paths))
    paths = [path for path in paths if path not in statements]
    name = paths[0].resolve().name if paths else "incident"
    for path in paths:
        recover_folder(path)
    if len(paths) > 1:
        name += f" and {len(paths) - 1} more"
    elif paths and ((first_path := paths[0]) / HEADER_FILE).is_file() and is_incident_folder(first_path):
        if not statements and has_outdated_zones(first_path):
            options.setdefault("file_zones", read_statement(first_path / STATEMENT_FILE).file_zones)
        if reuse and not options and not statements:
            incident, summary = _open_stored(first_path, folder)
            return incident, summary if at is None else select(summary, at=at)
        if not (first_path / SAMPLES_FILE).is_file():
            stored_incident = Incident.load(first_path)
            name = stored_incident.name
            options = get_stored_options(stored_incident) | options
    analysis = analyse_files([*paths, *statements], folder, name=name, progress=progress, at=at, **options)
    # A stored incident must open. Its results ask the same question in a note.
    if statements or not any(map(is_incident_folder, paths)):
        require_clear_series(analysis.incident, analysis.summary)
    return analysis.incident, analysis.summary


def save_incident(
    stored: Path, folder: Path, edits: Edits, read: EditsRead, *, overwrite: bool = False
) -> None:
    """Copy a stored incident with these edits. If `folder` already has the same evidence, only write the edits.

    Raises
    ------
    InputError
        The folder contains anything else, has edits that would be lost without `overwrite`, or cannot be written.
    """
    if folder.is_file():
        raise InputError.single(folder, "exists and does not contain this incident", "choose a new folder")
    with hold_folder(folder):
        has_same_evidence = _has_same_evidence(stored, folder)
        if not (has_same_evidence or _is_original(folder, read)):
            _copy_incident(stored, folder, edits)
            read.add_folder(folder)
            return
        if has_same_evidence and _read_zones(stored) != _read_zones(folder):
            _replace_analysis(stored, folder, edits, read, overwrite=overwrite)
        else:
            save_edits(folder, edits, read, overwrite=overwrite)


def _is_original(folder: Path, read: EditsRead) -> bool:
    """Return whether an incident was loaded from this folder of an earlier release, and may be its masked copy."""
    is_outdated = is_incident_folder(folder) and not is_masked_by_this_release(folder)
    return is_outdated and folder.resolve() in read.folders


def _read_zones(folder: Path) -> dict[str, str]:
    return get_applied_zones(get_metadata(read_incident_header(folder)))


def _replace_analysis(stored: Path, folder: Path, edits: Edits, read: EditsRead, *, overwrite: bool) -> None:
    """Give a folder these edits, and another analysis of the same evidence."""
    with stage_folder(folder) as stage:
        for name in list_regular_files(stored):
            if name.partition("/")[0] not in (SOURCES, EDITS_FILE, STATEMENT_FILE, FILES_INDEX):
                stage.write(name, stored / name)
        backups = stage_edits(stage, edits, read, overwrite=overwrite)
        hint = describe_consent(folder)
        commit_analysis(stage, overwrite=overwrite, hint=hint, checked=[STATEMENT_FILE, *backups.values()])
        read.add_folder(folder)
    log_backups(folder, backups)


def _copy_incident(stored: Path, folder: Path, edits: Edits) -> None:
    if any(folder.iterdir()):
        raise InputError.single(folder, "exists and does not contain this incident", "choose a new folder")
    if folder.resolve().is_relative_to(stored.resolve()):
        raise InputError.single(folder, "is inside the incident's folder", "choose another folder")
    with stage_folder(folder) as stage:
        for name in list_regular_files(stored):
            if _is_analysis_file(name):
                stage.write(name, stored / name)
            else:
                copy_masked(stored / name, stage.path / name)
        stage_edits(stage, edits, EditsRead())
        stage.commit()


def _is_analysis_file(name: str) -> bool:
    """Return whether an analysis wrote a file from masked evidence. Any other can have a secret."""
    return name.partition("/")[0] in (
        SOURCES,
        INDEX_FILE,
        FILES_INDEX,
        HEADER_FILE,
        TOPOLOGY_FILE,
        *DERIVED_FILES,
    )


def apply_changed_zones(folder: Path, *, overwrite: bool = False) -> None:
    """Analyse an incident folder again if the zones of files in its statement have changed."""
    if has_outdated_zones(folder):
        with TemporaryDirectory(prefix="meshlab-") as scratch:
            read = EditsRead()
            read.add_folder(folder)
            open_incident([folder], Path(scratch))
            save_incident(Path(scratch), folder, load_edits(folder), read, overwrite=overwrite)


def _has_same_evidence(first: Path, second: Path) -> bool:
    """Compare the samples of two recordings, or else the digests of their files."""
    name = SAMPLES_FILE if (first / SAMPLES_FILE).is_file() else INDEX_FILE
    if not (second / name).is_file():
        return False
    if filecmp.cmp(first / name, second / name, shallow=False):
        return True
    digests = read_source_digests(first)
    return bool(digests) and digests == read_source_digests(second)


def _open_stored(original: Path, scratch: Path) -> tuple[Incident, Summary]:
    folder = mask_again(original, scratch).absolute()
    is_copy = folder != original.absolute()
    # Reading and explaining a recording both update its folder, so they work on a copy.
    if not is_copy and ((original / SAMPLES_FILE).is_file() or Incident.load(original).samples):
        folder = scratch / original.resolve().name
        _copy_regular_files(original, folder)
    try:
        if (folder / SAMPLES_FILE).is_file():
            read_incident(folder, overwrite=True)  # The original is unchanged.
        summary = load_summary(folder)
    except InputError as error:
        raise InputError(
            replace(problem, file=problem.file.replace(str(folder), str(original), 1))
            for problem in error.problems
        ) from None
    if summary is None:
        raise InputError.single(original, "contains neither logs nor samples", "load the original logs")
    return Incident.load(folder), summary


def _copy_regular_files(original: Path, copy: Path) -> None:
    """Copy a folder to a scratch folder, without permissions."""
    for name in list_regular_files(original):
        try:
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(original / name, copy / name)
        except OSError as error:
            hint = "check its permissions and the free space on the destination disk"
            raise InputError.single(original / name, f"cannot be copied: {error.strerror}", hint) from None
