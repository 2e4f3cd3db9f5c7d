"""Read and write ``edits.json``. No analysis writes this file, so the edits outlast a reanalysis."""

from __future__ import annotations

import json
from dataclasses import asdict, replace
from pathlib import Path

from meshlab.incident.edits.citations import relocate_lines
from meshlab.incident.edits.model import Edits, StatedCause
from meshlab.incident.record import write_atomically
from meshlab.model import InputError
from meshlab.model.formats import check_document, make_format_marker
from meshlab.model.parsing import read_json

EDITS_FILE = "edits.json"
_REPAIR_HINT = "correct the file, or delete it to discard the edits"


def load_edits(folder: Path) -> Edits:
    """Return the edits saved in an incident folder, with each cited line at its current location.

    Raises
    ------
    InputError
        The file is invalid or has a newer format.
    """
    path = folder / EDITS_FILE
    if not path.exists():
        return ()

    def relocate(cause: StatedCause) -> StatedCause:
        return replace(cause, evidence=relocate_lines(folder, cause.evidence))

    return tuple(
        replace(
            edit, confirmed=tuple(map(relocate, edit.confirmed)), rejected=tuple(map(relocate, edit.rejected))
        )
        for edit in _parse_edits(path)
    )


def save_edits(folder: Path, edits: Edits) -> None:
    """Replace the edits of an incident folder. Without edits, the file is deleted.

    Raises
    ------
    InputError
        The folder is not writable.
    """
    path = folder / EDITS_FILE
    try:
        if edits:
            document = {"format": make_format_marker("edits"), "episodes": list(map(asdict, edits))}
            write_atomically(path, json.dumps(document, indent=2))
        else:
            path.unlink(missing_ok=True)
    except OSError as error:
        raise InputError.single(
            path, f"cannot be written: {error.strerror}", "check its permissions"
        ) from None


def _parse_edits(path: Path) -> Edits:
    from pydantic import TypeAdapter, ValidationError

    document = read_json(path, _REPAIR_HINT)
    if check_document("edits", document, path) is None:
        raise InputError.single(path, f"its format must be {make_format_marker('edits')!r}", _REPAIR_HINT)
    try:
        return TypeAdapter(Edits).validate_python(document.get("episodes"))
    except ValidationError as error:
        problem = error.errors()[0]
        key = ".".join(map(str, ("episodes", *problem["loc"])))
        raise InputError.single(
            path, f"{key}: {problem['msg'].removeprefix('Value error, ')}", _REPAIR_HINT
        ) from None
