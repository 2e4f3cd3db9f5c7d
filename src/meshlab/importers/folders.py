"""Find the importable files of a folder, such as a GitOps tree or the output of `kubectl cluster-info dump`."""

import os
from collections.abc import Iterator
from pathlib import Path

from meshlab.base.errors import InputError

MAX_FILES = 20_000
_SUFFIXES = (".yaml", ".yml", ".json")


def manifest_files(folder: str) -> Iterator[str]:
    """Yield the YAML and JSON files below a folder, sorted. Hidden folders and folder links are skipped.

    Raises
    ------
    InputError
        The folder has more than `MAX_FILES` entries.
    """
    entry_count = 0
    for parent, folders, names in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        entry_count += len(names) + len(folders)
        if entry_count > MAX_FILES:
            raise InputError.single(folder, f"has more than {MAX_FILES:,} files", "name a subfolder")
        paths = (Path(parent, name) for name in sorted(names) if name.lower().endswith(_SUFFIXES))
        yield from (str(path) for path in paths if path.is_file() and not path.name.startswith("."))
