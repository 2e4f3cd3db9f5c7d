"""Decide what an analysis may replace in an incident folder.

An analysis runs in a stage, and is committed whole. The stored evidence only grows. The notes, the edits and the
statement belong to the user. Every other file is derived, and is replaced unless the user has changed it.
"""

import logging
import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from meshlab.base.errors import Problem
from meshlab.base.folders import Stage, commit_generated
from meshlab.base.folders.access import have_same_bytes
from meshlab.base.folders.generated import INDEX_FILE as FILES_INDEX
from meshlab.base.folders.generated import read_index
from meshlab.base.folders.staging import WORK_PREFIX, find_blocking_parent, is_inside
from meshlab.base.masking.text import mask_text
from meshlab.base.parsing import STDIN, read_text, suggest_path
from meshlab.incident.collect.files.earlier import read_index as read_evidence_index
from meshlab.incident.collect.files.masking.copies import mask_bytes
from meshlab.incident.collect.files.store import (
    INDEX_FILE,
    LOGS_FOLDER,
    MARKER_FILES,
    SAMPLES_FILE,
    SOURCES,
    STATEMENT_FILE,
    check_formats,
    hash_file,
    is_incident_folder,
)
from meshlab.model import InputError
from meshlab.model.spec import dump, load

_LOG = logging.getLogger(__name__)
EDITS_FILE = "edits.json"
NOTES_FILE = "notes.md"
TOPOLOGY_FILE = "topology.yaml"
_OVERWRITE_HINT = "move it away, or run `meshlab incident ingest` with --overwrite, which keeps a backup"


def check_destination(folder: Path, inputs: Iterable[Path]) -> None:
    """Raise `InputError` unless evidence can be added to a folder: it is empty or an incident, and holds no input."""
    if (folder / SAMPLES_FILE).exists():
        message = "contains a recorded incident, which would be overwritten"
        hint = f"copy the files into {folder / LOGS_FOLDER}, or pass it as an input and write elsewhere: -o FOLDER"
        raise InputError.single(folder, message, hint)
    for path in (path for path in inputs if str(path) != STDIN):
        if is_incident_folder(folder) and not os.path.lexists(path):
            raise InputError.single(path, f"does not exist: {suggest_path(path)}")
        if Path(os.path.realpath(path)).is_relative_to(os.path.realpath(folder)):
            raise InputError.single(
                path, f"is inside the output folder {folder}", "choose another output folder"
            )
    existing = {entry.name for entry in folder.iterdir() if not entry.name.startswith(WORK_PREFIX)}
    if existing and (not is_incident_folder(folder) or (SOURCES in existing and INDEX_FILE not in existing)):
        raise InputError.single(
            folder, "contains files that meshlab did not write", "choose a new or empty folder"
        )
    if (folder / SOURCES).is_symlink():
        raise InputError.single(folder / SOURCES, "is a symbolic link", "put the folder itself in its place")
    check_formats(folder)


def inherit_notes(stage: Stage, origins: Iterable[Path]) -> None:
    """Stage the first notes of other incident folders, unless this one has its own. Name those left behind."""
    notes = _read_notes(stage.folder)
    for origin in origins:
        other = _read_notes(origin)
        if other and not notes:
            notes = other
            stage.write(NOTES_FILE, notes)
        elif other and other != notes:
            _LOG.warning("%s was not copied, because %s has other notes.", origin / NOTES_FILE, stage.folder)


def _read_notes(folder: Path) -> bytes:
    path = folder / NOTES_FILE
    return mask_bytes(path.read_bytes()) if path.is_file() else b""


def replace_copies(stage: Stage, *, overwrite: bool) -> None:
    """Let the staged evidence take the place of the stored one, as it must for a recording.

    Raises
    ------
    InputError
        A copy that would be replaced was edited, and `overwrite` is not set.
    """
    digests = {f"{SOURCES}/{source.name}": source.digest for source in read_evidence_index(stage.folder)[0]}
    for name, digest in digests.items():
        is_reachable = is_inside(name) and not find_blocking_parent(stage.folder, name)
        if is_reachable and not (stage.path / name).exists() and hash_file(stage.folder / name) == digest:
            stage.remove(name)
    changed = (name for name in stage.list_changed_files() if name.startswith(f"{SOURCES}/"))
    # An interrupted analysis of an earlier release left its copies without digests.
    edited = [
        name
        for name in changed
        if digests.get(name) and hash_file(stage.folder / name) not in ("", digests[name])
    ]
    if edited and not overwrite:
        message = "was edited after meshlab wrote it"
        hint = describe_consent(stage.folder)
        raise InputError(Problem(str(stage.folder / name), 0, 0, message, hint) for name in edited)
    for name in edited:
        _LOG.warning("The previous %s is in %s.", stage.folder / name, stage.folder / stage.back_up(name))


def describe_consent(folder: Path) -> str:
    """Return what to do about an edited file that a new analysis of the same evidence would replace."""
    return f"move it away, or run `meshlab incident {folder} --overwrite`, which keeps a backup"


def commit_analysis(
    stage: Stage, *, overwrite: bool = False, hint: str = _OVERWRITE_HINT, checked: Collection[str] = ()
) -> None:
    """Commit a staged analysis. The caller has made sure that the `checked` files lose nothing.

    Raises
    ------
    InputError
        A derived file was edited, and `overwrite` is not set; or a file is read-only.
    """
    folder = stage.folder
    if (folder / NOTES_FILE).is_file() and (folder / NOTES_FILE).stat().st_size:
        (stage.path / NOTES_FILE).unlink(missing_ok=True)
    _keep_equal_spec(stage)
    is_statement_masked = STATEMENT_FILE not in checked and _mask_stored_statement(stage)
    names = stage.list_files()
    copies = (name for name in names if name.startswith(f"{SOURCES}/"))
    replaceable = {*copies, EDITS_FILE, NOTES_FILE, *checked}
    if is_statement_masked:
        replaceable.add(STATEMENT_FILE)
    user_edited: set[str] = set()
    unedited: set[str] = set()
    if is_incident_folder(folder) and read_index(folder / FILES_INDEX).keys().isdisjoint(MARKER_FILES):
        # Until 0.7.0, there was no index. Only the files that users edit are worth a backup.
        user_edited = {TOPOLOGY_FILE, STATEMENT_FILE}
        unedited = set(names) - user_edited
    written = commit_generated(
        stage,
        overwrite=overwrite,
        prune=False,
        shared=replaceable,
        unindexed=user_edited,
        unedited=unedited,
        hint=hint,
    )
    written.log_backups(folder)


def _keep_equal_spec(stage: Stage) -> None:
    """Leave the stored spec in place if the staged one says the same, so that it keeps the user's comments."""
    stored, staged = stage.folder / TOPOLOGY_FILE, stage.path / TOPOLOGY_FILE
    if stored.is_file() and staged.is_file() and not have_same_bytes(stored, staged):
        with suppress(InputError):
            if dump(load(stored)) == read_text(staged):
                staged.unlink()


def _mask_stored_statement(stage: Stage) -> bool:
    """Stage the stored statement if it has a secret and no other replaces it. Return whether it was staged."""
    stored = stage.folder / STATEMENT_FILE
    if (stage.path / STATEMENT_FILE).exists() or not stored.is_file(follow_symlinks=False):
        return False
    text = read_text(stored)
    masked = mask_text(text)
    if masked != text:
        stage.write(STATEMENT_FILE, masked)
    return masked != text


def list_regular_files(folder: Path) -> list[str]:
    """Return the names of a folder's files, without symbolic links and what an interrupted write has left."""
    files = (path for path in folder.rglob("*") if path.is_file(follow_symlinks=False))
    names = (path.relative_to(folder).as_posix() for path in files)
    return [name for name in names if not name.startswith(WORK_PREFIX)]


def read_source_digests(folder: Path) -> dict[str, str]:
    """Return the digest of each stored file. Unlike the rest of the index, they stay when evidence is read again."""
    return {source.name: source.digest for source in read_evidence_index(folder)[0]}
