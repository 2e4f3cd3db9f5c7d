"""List the files under an input path without following symlinks inside folders."""

import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from meshlab.base.parsing import STDIN, suggest_path
from meshlab.base.parsing.archives.members import LINK_SKIP_REASON
from meshlab.incident.collect.files.layouts import find_node_prefix
from meshlab.incident.collect.files.store import (
    LOGS_FOLDER,
    MARKER_FILES,
    SAMPLES_FILE,
    SOURCES,
    STATEMENT_FILE,
    is_incident_folder,
)

_INCIDENT_FOLDER_MESSAGE = "is an incident folder: pass it separately to read its files"


class InputFile(NamedTuple):
    """A file's candidate names (best first), its path, and the reason to skip it, if any."""

    names: tuple[str, ...]
    path: Path
    skip_reason: str = ""


def walk_input(path: Path, output_folder: Path) -> Iterator[InputFile]:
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
        yield InputFile((str(path),), path, f"does not exist: {suggest_path(path)}")
    elif is_folder:
        prefix = "" if path.name == SOURCES else find_node_prefix(path.resolve(), by_name=False)
        for file in _walk_folder(path, output_folder):
            yield file._replace(names=(prefix + file.names[0],)) if prefix else file
    elif prefix := find_node_prefix(path.parent.resolve(), by_name=True):
        yield InputFile((prefix + path.name,), path)
    else:
        yield InputFile((path.name or "unnamed", f"{path.absolute().parent.name}/{path.name}"), path)


def _walk_folder(path: Path, output_folder: Path) -> Iterator[InputFile]:
    real_root = Path(os.path.realpath(path))
    output_folder = Path(os.path.realpath(output_folder))
    build_file = partial(_build_input_file, path, real_root)
    folders = [path]
    while folders:
        folder = folders.pop()
        may_be_output = folder != path and folder.name == output_folder.name
        if may_be_output and Path(os.path.realpath(folder)) == output_folder:
            continue
        try:
            entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
        except OSError as error:
            yield build_file(folder, f"cannot be read: {(error.strerror or str(error)).lower()}")
            continue
        is_incident = any(entry.name in MARKER_FILES for entry in entries) and is_incident_folder(folder)
        if not entries:
            yield build_file(folder, "is an empty folder")
        elif is_incident and folder != path:
            yield build_file(folder, _INCIDENT_FOLDER_MESSAGE)
        elif is_incident:
            has_samples = (path / SAMPLES_FILE).is_file()
            if has_samples:
                yield build_file(path / SAMPLES_FILE)
            subfolders = [path / LOGS_FOLDER] if has_samples else [path / SOURCES, path / LOGS_FOLDER]
            folders += [child for child in subfolders if child.is_dir() and any(child.iterdir())]
        elif folder.name == ".git":
            yield build_file(folder, "is Git metadata")
        else:
            subfolders = []
            for entry in entries:
                entry_path = Path(entry.path)
                if entry.is_dir(follow_symlinks=False):
                    subfolders.append(entry_path)
                elif entry_path != path / STATEMENT_FILE:
                    reason = _describe_symlink(entry_path, real_root) if entry.is_symlink() else ""
                    yield build_file(entry_path, reason)
            folders += reversed(subfolders)


def _build_input_file(path: Path, real_root: Path, entry_path: Path, reason: str = "") -> InputFile:
    """Name a file relative to the input folder. A fallback name with that folder's name resolves collisions."""
    is_stored = entry_path.parent.is_relative_to(path / SOURCES) and is_incident_folder(path)
    relative_name = entry_path.relative_to(path / SOURCES if is_stored else path).as_posix()
    root_name = real_root.name or "root"
    names = (root_name,) if relative_name == "." else (relative_name, f"{root_name}/{relative_name}")
    return InputFile(names, entry_path, reason)


def _describe_symlink(entry_path: Path, real_root: Path) -> str:
    try:
        inside = Path(os.path.realpath(entry_path, strict=True)).is_relative_to(real_root)
    except OSError:
        return "is a broken link"
    return LINK_SKIP_REASON if inside else "is a link out of the folder: pass its target instead"
