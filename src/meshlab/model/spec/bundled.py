"""Choose between a user's file and the bundled example of the same name."""

import os
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.parsing.files import STDIN, reject_content, suggest_path
from meshlab.model.data_files import data_file

_SPECS = ("reference", "starter", "hardened")


def spec_file(name_or_file: str | Path) -> Path:
    """Return the path of a spec given as a file or as the name of a bundled example; see `file_or_bundled`."""
    return file_or_bundled(name_or_file, {name: data_file(f"{name}.yaml") for name in _SPECS}, "spec")


def file_or_bundled(name_or_file: str | Path, bundled: dict[str, Path], kind: str) -> Path:
    """Return the path to read. An existing file takes precedence over a bundled example of the same name.

    Raises
    ------
    InputError
        The file does not exist and a bundled example may have been meant. Other missing files are left to the reader.
    """
    reject_content(name_or_file, kind)
    name = str(name_or_file)
    path = Path(name_or_file)
    exists = os.path.lexists(path)
    if name in bundled and (not exists or path.is_dir()):
        return bundled[name]
    if exists or name == STDIN:
        return path
    if path.stem in bundled:
        hint = f"to use the bundled {kind}, pass its name: {path.stem}"
        raise InputError.single(name, "no such file", hint)
    if name == path.stem:
        suggestions = suggest_names(name, bundled)
        hint = (
            f"did you mean {suggestions[0]!r}?"
            if suggestions
            else f"{suggest_path(path)} (bundled: {', '.join(bundled)})"
        )
        raise InputError.single(name, f"no such file or bundled {kind}", hint)
    return path
