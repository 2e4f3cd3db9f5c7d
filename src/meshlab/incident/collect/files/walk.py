"""The files that a person names, those of folders included; links are not followed out of what was named."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from meshlab.incident.collect.files.places import node_prefix
from meshlab.incident.collect.files.store import LOGS, OWN_FILES, SOURCES, WATCH, is_ours
from meshlab.model.parsing import STDIN, near_file
from meshlab.model.parsing.archives.members import LINK

_OWN = "is an incident folder: pass it separately to read its files"


class InputFile(NamedTuple):
    """A file: the names that evidence may give it, the best one first, and where it is; or why it is not read."""

    names: tuple[str, ...]
    path: Path
    why: str = ""


def named(path: Path, apart: Path) -> Iterator[InputFile]:
    """Gives the files of a path, folder by folder in the order of their names.

    Inside a folder they are named from there on; `apart`, where the incident is written, is left out.
    """
    if str(path) == STDIN:
        yield InputFile(("standard-input",), path)
        return
    try:
        folder = path.is_dir()
        there = folder or os.path.lexists(path)
    except OSError as error:  # a folder above it is closed to us
        yield InputFile((str(path),), path, f"cannot be read: {(error.strerror or str(error)).lower()}")
        return
    if not there:
        yield InputFile((str(path),), path, f"does not exist: {near_file(path)}")
    elif folder:
        prefix = "" if path.name == SOURCES else node_prefix(path.resolve(), by_name=False)
        for file in _inside(path, apart):
            yield file._replace(names=(prefix + file.names[0],)) if prefix else file
    elif prefix := node_prefix(path.parent.resolve(), by_name=True):
        yield InputFile((prefix + path.name,), path)
    else:
        yield InputFile((path.name or "unnamed", f"{path.absolute().parent.name}/{path.name}"), path)


def _inside(path: Path, apart: Path) -> Iterator[InputFile]:
    top = Path(os.path.realpath(path))
    apart = Path(os.path.realpath(apart))
    folders = [path]
    while folders:
        folder = folders.pop()
        if folder != path and folder.name == apart.name and Path(os.path.realpath(folder)) == apart:
            continue
        try:
            entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
        except OSError as error:
            yield _named(folder, path, top, f"cannot be read: {(error.strerror or str(error)).lower()}")
            continue
        if not entries:
            yield _named(folder, path, top, "is an empty folder")
        elif any(entry.name in OWN_FILES for entry in entries) and is_ours(folder):
            if folder == path:
                watched = (path / WATCH).is_file()
                if watched:
                    yield _named(path / WATCH, path, top)
                inner = [path / LOGS] if watched else [path / SOURCES, path / LOGS]
                folders += [one for one in inner if one.is_dir() and any(one.iterdir())]
            else:
                yield _named(folder, path, top, _OWN)
        elif folder.name == ".git":
            yield _named(folder, path, top, "is Git metadata")
        else:
            inner = []
            for entry in entries:
                place = Path(entry.path)
                if entry.is_dir(follow_symlinks=False):
                    inner.append(place)
                else:
                    yield _named(place, path, top, _link(place, top) if entry.is_symlink() else "")
            folders += reversed(inner)


def _named(place: Path, path: Path, top: Path, why: str = "") -> InputFile:
    """Names a file from the folder on that was named; with that folder's name, where another has the same."""
    inner = place.relative_to(path).as_posix()
    whole = top.name or "root"
    return InputFile((whole,) if inner == "." else (inner, f"{whole}/{inner}"), place, why)


def _link(place: Path, top: Path) -> str:
    try:
        inside = Path(os.path.realpath(place, strict=True)).is_relative_to(top)
    except OSError:
        return "is a broken link"
    return LINK if inside else "is a link out of the folder: pass its target instead"
