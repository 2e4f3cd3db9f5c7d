"""Versions of the formats that meshlab stores. Older versions are read; newer ones are refused."""

import re
from pathlib import Path

from meshlab.base.errors import InputError

VERSIONS = {
    "spec": 1,
    "scenario": 1,
    "target": 2,
    "plan": 2,
    "journal": 2,
    "strongbox": 1,
    "copy": 1,
    "incident": 1,
    "samples": 1,
    "gathered": 1,
    "sources": 1,
    "collection": 1,
    "case": 1,
    "edits": 1,
    "statement": 1,
    "evidence": 1,
    "calibration": 1,
    "snapshot": 1,
    "state": 1,
    "export": 1,
}
"""The version that this release writes, by the name in the format's marker. See docs/compatibility.md."""

_TITLES = {"strongbox": "secret store", "copy": "snapshot", "gathered": "evidence index"}
"""What error messages call the formats whose stored names are not descriptive."""


class NewerFormat(InputError):
    """A file was written by a newer release. It is not damaged and must not be repaired or overwritten."""


def make_format_marker(kind: str, version: int | None = None) -> str:
    """Return the value of the ``format`` key for a kind of file, by default in its current version.

    Examples
    --------
    >>> make_format_marker("plan", 1)
    'meshlab-plan-1'
    """
    return f"meshlab-{kind}-{version or VERSIONS[kind]}"


def check_format(kind: str, value: object, file: str | Path, line: int = 0) -> int | None:
    """Return the version that a format marker names, or None if it is not a marker of this kind.

    Parameters
    ----------
    kind
        A key of `VERSIONS`.
    value
        The marker: ``meshlab-plan-2`` (JSON), ``meshlab strongbox 1`` (binary header), ``v1`` (YAML) or a number.
    file, line
        Where the marker was read, for the error message.

    Raises
    ------
    NewerFormat
        The version is newer than this release can read.

    Examples
    --------
    >>> check_format("plan", "meshlab-plan-1", "plan.json")
    1
    """
    text = value.decode("ascii", "replace") if isinstance(value, bytes) else str(value)
    match = re.fullmatch(rf"(?:meshlab[- ]{kind}[- ]|v)?([1-9][0-9]{{0,8}})", text)
    if match is None:
        return None
    version = int(match[1])
    supported = VERSIONS[kind]
    if version > supported:
        raise NewerFormat.single(
            file,
            f"{_TITLES.get(kind, kind)} format {version} is newer than this meshlab supports (up to {supported})",
            "upgrade meshlab to read it",
            line,
        )
    return version


def check_document(kind: str, document: object, file: str | Path) -> int | None:
    """Apply `check_format` to the ``format`` key of a parsed JSON document of any shape."""
    return check_format(kind, document.get("format"), file) if isinstance(document, dict) else None
