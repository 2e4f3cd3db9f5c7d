"""Patches of Talos configurations as templates hold them: written in place, or in files beside the template."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from meshlab.importers.configs.document import Document, documents
from meshlab.importers.configs.talos.documents import Config
from meshlab.model.errors import InputError
from meshlab.model.parsing import YAML, List, Map, read_text

_TURNS_ON = re.compile(r"^(?!.*(?:disabl|\boff\b|\bno[-_])).*kubespan", re.IGNORECASE)
"""The name of a patch that is not there and still tells what is in it."""


class Patches:
    """Reads the patches of one template; a file that several machines share is read once.

    `missing` is true once a patch could not be read: what the template does not say may stand there.
    """

    def __init__(self, file: str) -> None:
        self.folder = Path(file).parent
        self.file = Path(file).name
        self.missing = False
        self._known: dict[str, list[Document]] = {}
        self._read: dict[tuple[str, int, str], list[Document]] = {}
        self._below: dict[Path, list[Path]] = {}
        self._clock = YAML.raised().clock(file)  # a few lines may put many patches over many machines

    def written(self, config: Config, value: Any, line: int) -> Config:
        """Gives a configuration with a patch over it that stands in the template: a map, a list of them, or a text."""
        if isinstance(value, str):
            return self.text(config, value, self.file, line)
        self._clock.check()
        found = []
        for i, one in enumerate(value if isinstance(value, List) else [value]):
            at = value.places[i][0] if isinstance(value, List) else line
            if not isinstance(one, Map):
                return self.unread(config, f"{self.file}:{at}", "a patch in an unsupported format")
            found.append(Document(_as_map(one), self.file))
        return config.with_documents(found)

    def of_file(self, config: Config, name: str, where: str) -> Config:
        """Gives a configuration with the patches of a file over it; the name is relative to the template's folder."""
        if name not in self._known:
            try:
                text = read_text(self._path(name), YAML)
            except (InputError, OSError):  # the name may be longer than a disk takes
                config = self.unread(config, where, f"the patch {name}, which cannot be read")
                if config.kubespan is None and _TURNS_ON.search(name):
                    config.kubespan = True
                    config.places["overlay"] = where
                    config.left_out[-1] += "; its name suggests that it enables KubeSpan"
                return config
            return self.text(config, text, name, 0)
        return config.with_documents(self._known[name])

    def _path(self, name: str) -> Path:
        """Where a patch is: as it is named, else below the template's folder, if it was named on another machine."""
        parts = Path(name).parts
        paths = [self.folder / name, *(self.folder.joinpath(*parts[i:]) for i in range(1, len(parts)))]
        return next((path for path in paths if path.is_file()), paths[0])

    def below(self, folder: Path, named: re.Pattern[str]) -> list[Path]:
        """Gives the files below a folder with such names, sorted."""
        if folder not in self._below:
            found = []
            for place, _, files in os.walk(folder):
                self._clock.check()
                found += [Path(place, file) for file in files if named.fullmatch(file)]
            self._below[folder] = sorted(found)
        return self._below[folder]

    def text(self, config: Config, text: str, file: str, before: int) -> Config:
        """Gives a configuration with a patch over it that is a text; `before` lines stand above it in its file."""
        self._clock.check()
        found = self._read.get((file, before, text), [])
        try:
            found = found or list(_documents(text, file, before))
        except InputError:
            return self.unread(config, f"{Path(file).name}:{before + 1}", "a patch that is not valid YAML")
        self._read[file, before, text] = found
        if not before:
            self._known[file] = found
        return config.with_documents(found)

    def unread(self, config: Config, where: str, what: str) -> Config:
        """Gives the configuration with a patch named that could not be read."""
        self.missing = True
        config = config.copy()
        config.left_out.append(f"{where}: {what}")
        return config


def _documents(text: str, file: str, before: int) -> Iterator[Document]:
    """The documents of a patch; one in the form of RFC 6902, a list of operations, as the map that it makes."""
    if text.lstrip().startswith(("- op:", "- path:", "[")):
        from meshlab.model.parsing import parse_yaml

        for operation in parse_yaml(text, file) or ():
            yield Document(_as_map(operation), Path(file).name, before)
    else:
        yield from documents(text, file, before)


def _as_map(one: Any) -> Any:
    """An operation of RFC 6902 that adds or replaces as the map that it makes, another by its words."""
    if not (isinstance(one, Map) and isinstance(one.get("path"), str)):
        return one
    if one.get("op") not in ("add", "replace"):
        other = Map()
        words = f"{one.get('op')} {one['path']}"
        other[words], other.places[words] = True, one.places["path"]
        return other
    place = one.places.get("value", (1, 1))
    value = one.get("value")
    for key in reversed([key for key in one["path"].split("/") if key]):
        holder: Map | List = List() if key == "-" or key.isdecimal() else Map()
        if isinstance(holder, Map):
            name = key.replace("~1", "/").replace("~0", "~")
            holder[name] = value
            holder.places[name] = place
        else:
            holder.append(value)
            holder.places[0] = place
        value = holder
    return value
