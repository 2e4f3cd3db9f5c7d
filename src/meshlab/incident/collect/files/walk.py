"""List the files under an input path without following symlinks inside folders."""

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
    """A file's candidate names (best first), its path, and the reason to skip it, if any."""

    names: tuple[str, ...]
    path: Path
    why: str = ""


def named(path: Path, apart: Path) -> Iterator[InputFile]:
    """Yield the files under `path` in name order, skipping `output_folder`.

    Files in a folder are named relative to that folder.
    """
    if str(path) == STDIN:
        yield InputFile(("standard-input",), path)
        return
    try:
        is_folder = path.is_dir()
        exists = is_folder or os.path.lexists(path)
    except OSError as error:  # a parent folder is not accessible
        yield InputFile((str(path),), path, f"cannot be read: {(error.strerror or str(error)).lower()}")
        return
    if not exists:
        yield InputFile((str(path),), path, f"does not exist: {near_file(path)}")
    elif is_folder:
        prefix = "" if path.name == SOURCES else node_prefix(path.resolve(), by_name=False)
        for file in _inside(path, apart):
            yield file._replace(names=(prefix + file.names[0],)) if prefix else file
    elif prefix := node_prefix(path.parent.resolve(), by_name=True):
        yield InputFile((prefix + path.name,), path)
    else:
        yield InputFile((path.name or "unnamed", f"{path.absolute().parent.name}/{path.name}"), path)


def _inside(path: Path, apart: Path) -> Iterator[InputFile]:
    real_root = Path(os.path.realpath(path))
    apart = Path(os.path.realpath(apart))
    folders = [path]
    while folders:
        folder = folders.pop()
        if folder != path and folder.name == apart.name and Path(os.path.realpath(folder)) == apart:
            continue
        try:
            entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
        except OSError as error:
            yield _named(folder, path, real_root, f"cannot be read: {(error.strerror or str(error)).lower()}")
            continue
        if not entries:
            yield _named(folder, path, real_root, "is an empty folder")
        elif any(entry.name in OWN_FILES for entry in entries) and is_ours(folder):
            if folder == path:
                has_samples = (path / WATCH).is_file()
                if has_samples:
                    yield _named(path / WATCH, path, real_root)
                subfolders = [path / LOGS] if has_samples else [path / SOURCES, path / LOGS]
                folders += [
                    subfolder for subfolder in subfolders if subfolder.is_dir() and any(subfolder.iterdir())
                ]
            else:
                yield _named(folder, path, real_root, _OWN)
        elif folder.name == ".git":
            yield _named(folder, path, real_root, "is Git metadata")
        else:
            subfolders = []
            for entry in entries:
                entry_path = Path(entry.path)
                if entry.is_dir(follow_symlinks=False):
                    subfolders.append(entry_path)
                else:
                    yield _named(
                        entry_path,
                        path,
                        real_root,
                        _link(entry_path, real_root) if entry.is_symlink() else "",
                    )
            folders += reversed(subfolders)


def _named(place: Path, path: Path, top: Path, why: str = "") -> InputFile:
    """Name a file relative to the input folder. A fallback name with that folder's name resolves collisions."""
    relative_name = place.relative_to(path).as_posix()
    root_name = top.name or "root"
    return InputFile(
        (root_name,) if relative_name == "." else (relative_name, f"{root_name}/{relative_name}"), place, why
    )


def _link(place: Path, top: Path) -> str:
    try:
        inside = Path(os.path.realpath(place, strict=True)).is_relative_to(top)
    except OSError:
        return "is a broken link"
    return LINK if inside else "is a link out of the folder: pass its target instead"
