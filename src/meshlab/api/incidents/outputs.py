"""Validation and writing of the files that the incident API produces."""

from __future__ import annotations

from pathlib import Path

from meshlab.api.incidents.inputs import PathArgument
from meshlab.api.result import render_fold
from meshlab.base.folders import hold_folder, replace_file
from meshlab.model import InputError
from meshlab.views.links import render_link


class _LinkedPath(Path):
    """A path that a notebook displays as a link, followed by the folded HTML of its `preview`."""

    preview = ""

    def __repr__(self) -> str:
        return repr(Path(self))

    def _repr_html_(self) -> str:
        return render_link(self) + (render_fold("Show it here", self.preview) if self.preview else "")


def check_output_file(path: PathArgument, *suffixes: str) -> Path:
    """Return the path of an output file, which must have one of the suffixes."""
    file = Path(path).expanduser()
    if file.suffix.lower() not in suffixes:
        raise InputError.single(
            file, "unsupported file type", f"use a name ending in {' or '.join(suffixes)}"
        )
    return file


def write_output_file(file: Path, content: str | bytes) -> Path:
    """Write a file, creating missing folders, and return a path that a notebook shows as a link."""
    with hold_folder(file.parent):
        replace_file(file, content)
    return link_path(file)


def link_path(file: Path, preview: str = "") -> Path:
    """Return a path that a notebook shows as a link."""
    path = _LinkedPath(file)
    path.preview = preview
    return path
