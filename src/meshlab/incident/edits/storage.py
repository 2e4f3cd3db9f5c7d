"""Read and write ``edits.json`` and ``statement.yaml``. No analysis changes them, so the edits outlast a reanalysis."""

import json
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from typing import Any

from meshlab.base.errors import Problem
from meshlab.base.folders import Stage, stage_folder
from meshlab.base.folders.access import have_same_bytes
from meshlab.base.folders.generated import INDEX_FILE, digest_file, read_index
from meshlab.base.formats import check_document, make_format_marker
from meshlab.base.masking.text import mask_text
from meshlab.base.parsing import read_json, read_text
from meshlab.base.parsing.coercion import as_mapping, dig
from meshlab.incident.collect.files.store import SOURCES, STATEMENT_FILE
from meshlab.incident.edits.citations import (
    mask_cited_line,
    mask_conversation,
    mask_like_evidence,
    relocate_lines,
)
from meshlab.incident.edits.matching import digest_evidence
from meshlab.incident.edits.model import CitedLine, Edits, EpisodeEdits, StatedCause
from meshlab.incident.edits.statement import dump_statement, is_statement, merge_statement, read_statement
from meshlab.incident.serialization import from_json
from meshlab.incident.store.folder import EDITS_FILE as EDITS_FILE
from meshlab.incident.summary.records import Summary
from meshlab.model import InputError

_LOG = logging.getLogger(__name__)
_DIGEST_KEY, _STATEMENT_DIGEST_KEY = "digest", "statement_digest"
"""The keys in ``edits.json`` that identify its episodes as meshlab wrote them, and the statement written with them."""
_UNMASKED_KEYS = ("evidence", "components")
"""Cited lines are masked with their files, and components must keep their names."""
_CONFLICT_HINT = (
    "load the incident from this folder again, or pass overwrite=True to replace the file and keep a backup"
)
_REPAIR_HINT = "correct the file, or delete it to discard the edits"


@dataclass
class EditsRead:
    """The files of edits that an incident has read or written. Saving it can replace those without a loss.

    `folders` are the incident folders that it was loaded from or saved to, and `digests` identify the files.
    """

    folders: set[Path] = field(default_factory=set)
    digests: set[str] = field(default_factory=set)

    def add_folder(self, folder: Path) -> None:
        """Note an incident's folder. Call this before reading it, so that no change in between is missed."""
        self.folders.add(folder.resolve())
        self.add_files(folder)

    def add_files(self, path: Path) -> None:
        """Note a statement, or the edits and the statement in a folder."""
        with suppress(OSError):  # The reader reports it.
            files = (
                [path / EDITS_FILE, path / STATEMENT_FILE] if path.is_dir() else filter(is_statement, [path])
            )
            self.digests.update(digest_file(file) for file in files if file.is_file())


def load_edits(folder: Path) -> Edits:
    """Return the edits saved in an incident folder, with each cited line at its current location.

    Raises
    ------
    InputError
        The file is invalid or has a newer format.
    """
    path, statement = folder / EDITS_FILE, folder / STATEMENT_FILE
    edits = _parse_edits(path) if path.exists() else ()
    if statement.exists():
        edits = merge_statement(edits, read_statement(statement))
    else:
        edits = tuple(edit for edit in edits if not edit.is_stated)

    def relocate(cause: StatedCause) -> StatedCause:
        return replace(cause, evidence=relocate_lines(folder, cause.evidence))

    return tuple(
        replace(
            edit, confirmed=tuple(map(relocate, edit.confirmed)), rejected=tuple(map(relocate, edit.rejected))
        )
        for edit in edits
    )


def save_edits(folder: Path, edits: Edits, read: EditsRead, *, overwrite: bool = False) -> None:
    """Replace the edits of an incident folder. See `stage_edits`."""
    with stage_folder(folder) as stage:
        backups = stage_edits(stage, edits, read, overwrite=overwrite)
        stage.commit()
        read.add_folder(folder)
    log_backups(folder, backups)


def stage_edits(stage: Stage, edits: Edits, read: EditsRead, *, overwrite: bool = False) -> dict[str, str]:
    """Stage the files of these edits, and remove one that would be empty. Return the backups, by file name.

    A statement that says the same keeps its comments. A replaced file gets a backup if it was not read, or if it is a
    statement that was written by hand.

    Raises
    ------
    InputError
        A file has edits that were not `read`, and `overwrite` is not set.
    """
    statement = next((dump_statement(edit) for edit in edits if edit.is_stated), "")
    stored, staged = stage.folder / STATEMENT_FILE, stage.path / STATEMENT_FILE
    present = staged if staged.exists() else stored
    is_changed = not present.exists() or not statement or dump_statement(read_statement(present)) != statement
    own_digest = _read_document(stage.folder).get(_STATEMENT_DIGEST_KEY)
    if is_changed:
        _write_or_remove(stage, STATEMENT_FILE, statement)
        own_digest = digest_file(staged) if statement else None
    episodes = list(map(_serialize, edits))
    document = {"format": make_format_marker("edits"), "episodes": episodes, _DIGEST_KEY: _digest(episodes)}
    document |= {_STATEMENT_DIGEST_KEY: own_digest} if own_digest else {}
    _write_or_remove(stage, EDITS_FILE, json.dumps(document, indent=2) if edits else "")

    names = (STATEMENT_FILE, EDITS_FILE) if is_changed else (EDITS_FILE,)
    replaced = [name for name in names if _loses_content(stage, name)]
    by_hand = [name for name in replaced if not _is_as_written(stage.folder, name)]
    unread = [name for name in replaced if digest_file(stage.folder / name) not in read.digests]
    if stage.folder.resolve() in read.folders:
        refused, message = unread, "has changed since the incident was loaded"
    elif _has_digests(stage.folder):
        refused, message = [name for name in unread if name in by_hand], "has edits that this incident lacks"
    else:
        refused, message = [], ""
    if refused and not overwrite:
        raise InputError(Problem(str(stage.folder / name), 0, 0, message, _CONFLICT_HINT) for name in refused)
    # Unlike a statement, edits.json has no comments, so nothing of it is lost once it has been read.
    unsaved = [*unread, *(name for name in by_hand if name == STATEMENT_FILE)]
    return {name: stage.back_up(name) for name in dict.fromkeys((*refused, *unsaved))}


def log_backups(folder: Path, backups: Mapping[str, str]) -> None:
    """Tell the user where the backups of `stage_edits` are."""
    for name, backup in backups.items():
        _LOG.warning("The previous %s is in %s.", folder / name, folder / backup)


def _loses_content(stage: Stage, name: str) -> bool:
    return (stage.folder / name).is_file() and not have_same_bytes(stage.folder / name, stage.path / name)


def _is_as_written(folder: Path, name: str) -> bool:
    """Return whether the statement or the edits of a folder are known to be as meshlab wrote them."""
    document = _read_document(folder)
    if name == EDITS_FILE:
        return document.get(_DIGEST_KEY) == _digest(document.get("episodes"))
    own_digests = (document.get(_STATEMENT_DIGEST_KEY), read_index(folder / INDEX_FILE).get(STATEMENT_FILE))
    return digest_file(folder / name) in own_digests


def _has_digests(folder: Path) -> bool:
    """Return whether a change by hand can be seen. Until 0.7.0, meshlab stored no digests of its files."""
    document = _read_document(folder)
    return _DIGEST_KEY in document if document else (folder / INDEX_FILE).exists()


def _digest(episodes: object) -> str:
    return sha256(json.dumps(episodes).encode()).hexdigest()[:16]


def carry_edits(stage: Stage, earlier_summaries: Sequence[Path], summary: Summary) -> None:
    """Stage the edits of the incidents that have these summaries, tied to the staged evidence so that they still apply.

    The edits of a later incident take precedence. The lines that they quote are masked as the evidence is now.
    """
    merged: dict[str, Any] = {"episodes": []}
    for path in earlier_summaries:
        if not path.with_name(EDITS_FILE).exists():
            continue
        document = read_json(path.with_name(EDITS_FILE))
        episodes = _mask_texts(document["episodes"])
        # If all the earlier evidence was deleted, the new one can be of another incident.
        has_evidence = any(file.is_file() for file in path.with_name(SOURCES).rglob("*"))
        with suppress(InputError, KeyError, TypeError, ValueError):  # There is no earlier analysis.
            earlier_digest = digest_evidence(from_json(Summary, read_json(path)))
            for edit in episodes:
                if has_evidence and edit.get("evidence_digest") == earlier_digest:
                    edit["evidence_digest"] = digest_evidence(summary)
        for cause in (
            cause for edit in episodes for key in ("confirmed", "rejected") for cause in edit.get(key, ())
        ):
            lines = (CitedLine(**line) for line in cause.get("evidence", ()))
            cause["evidence"] = [asdict(mask_cited_line(stage.path, line)) for line in lines]
        has_statement = any(edit.get("is_stated") for edit in episodes)
        kept = [
            edit
            for edit in merged["episodes"]
            if edit not in episodes and not (has_statement and edit.get("is_stated"))
        ]
        merged = document | {"episodes": [*kept, *episodes]}
        if _is_as_written(path.parent, EDITS_FILE):
            merged[_DIGEST_KEY] = _digest(merged["episodes"])
    if merged["episodes"]:
        stage.write(EDITS_FILE, json.dumps(merged, indent=2))


def _write_or_remove(stage: Stage, name: str, text: str) -> None:
    if text:
        stage.write(name, text)
    else:
        (stage.path / name).unlink(missing_ok=True)
        stage.remove(name)


def _read_document(folder: Path) -> dict[str, Any]:
    """Return the content of ``edits.json``, or nothing if it is missing or damaged."""
    with suppress(InputError):
        return dict(as_mapping(read_json(folder / EDITS_FILE)))
    return {}


def _mask_events(events: list[Any]) -> list[Any]:
    texts = [dig(event, "text") for event in events]
    if not all(isinstance(text, str) for text in texts):
        return events  # The validation names the entry.
    return [event | {"text": text} for event, text in zip(events, mask_conversation(texts), strict=True)]


def _mask_texts(value: Any) -> Any:
    """Mask the operator's words in stored edits, which an earlier release may have masked less."""
    if isinstance(value, dict):
        if isinstance(events := value.get("added_events"), list):
            value = value | {"added_events": _mask_events(events)}
        return {key: item if key in _UNMASKED_KEYS else _mask_texts(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(_mask_texts, value))
    return mask_like_evidence(value) if isinstance(value, str) else value


def _serialize(edit: EpisodeEdits) -> dict[str, object]:
    """Return edits as JSON, without what the statement's own file holds."""
    omitted = {"faults", "leaders", "fault_lines", "requests", "request_lines", "file_zones", "timezone"}
    omitted |= {"actions", "details", "added_events", "write_up"} if edit.is_stated else {"is_stated"}
    return {key: value for key, value in asdict(edit).items() if key not in omitted}


def find_statement(paths: Sequence[Path]) -> Path | None:
    """Return the statement among some inputs, or else the one at the top of an input folder.

    Raises
    ------
    InputError
        There are several, or it is invalid.
    """
    found = list(filter(is_statement, paths)) or list(
        filter(is_statement, (path / STATEMENT_FILE for path in paths))
    )
    if len(found) > 1:
        raise InputError.single(found[1], f"is a second statement, after {found[0]}", "pass only one")
    for path in found:
        read_statement(path)
    return next(iter(found), None)


def stage_statement(stage: Stage, path: Path) -> None:
    """Stage a copy of a statement, with its comments and with secrets masked.

    If the same statement was stored before, the folder keeps its own, which may have been edited since.
    """
    stage.write(STATEMENT_FILE, mask_text(read_text(path)))
    stored_digest = read_index(stage.folder / INDEX_FILE).get(STATEMENT_FILE)
    if (stage.folder / STATEMENT_FILE).exists() and digest_file(stage.path / STATEMENT_FILE) == stored_digest:
        (stage.path / STATEMENT_FILE).unlink()


def _parse_edits(path: Path) -> Edits:
    from pydantic import TypeAdapter, ValidationError

    document = read_json(path, _REPAIR_HINT)
    if check_document("edits", document, path) is None:
        raise InputError.single(path, f"its format must be {make_format_marker('edits')!r}", _REPAIR_HINT)
    try:
        return TypeAdapter(Edits).validate_python(_mask_texts(document.get("episodes")))
    except ValidationError as error:
        problem = error.errors()[0]
        key = ".".join(map(str, ("episodes", *problem["loc"])))
        raise InputError.single(
            path, f"{key}: {problem['msg'].removeprefix('Value error, ')}", _REPAIR_HINT
        ) from None
