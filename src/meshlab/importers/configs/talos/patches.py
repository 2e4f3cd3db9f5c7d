"""Apply the Talos config patches of a template, whether inline or in adjacent files."""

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
"""File names which suggest that an unreadable patch enables KubeSpan."""


class Patches:
    """Loads and caches the patches of one template.

    `missing` becomes true once a patch is unreadable, because omitted settings may then be in that patch.
    """

    def __init__(self, file: str) -> None:
        self.folder = Path(file).parent
        self.file = Path(file).name
        self.missing = False
        self._known: dict[str, list[Document]] = {}
        self._read: dict[tuple[str, int, str], list[Document]] = {}
        self._below: dict[Path, list[Path]] = {}
        self._clock = YAML.raised().clock(file)  # a short file can apply many patches to many machines

    def written(self, config: Config, value: Any, line: int) -> Config:
        """Apply an inline patch: a mapping, a list of mappings or YAML text."""
        if isinstance(value, str):
            return self.text(config, value, self.file, line)
        self._clock.check()
        parsed = []
        for i, patch in enumerate(value if isinstance(value, List) else [value]):
            at = value.places[i][0] if isinstance(value, List) else line
            if not isinstance(patch, Map):
                return self.unread(config, f"{self.file}:{at}", "a patch in an unsupported format")
            parsed.append(Document(_as_map(patch), self.file))
        return config.with_documents(parsed)

    def of_file(self, config: Config, name: str, where: str) -> Config:
        """Apply a patch file, named relative to the template's folder."""
        if name not in self._known:
            try:
                text = read_text(self._path(name), YAML)
            except (InputError, OSError):  # the name may exceed the file system's limit
                config = self.unread(config, where, f"the patch {name}, which cannot be read")
                if config.kubespan is None and _TURNS_ON.search(name):
                    config.kubespan = True
                    config.places["overlay"] = where
                    config.left_out[-1] += "; its name suggests that it enables KubeSpan"
                return config
            return self.text(config, text, name, 0)
        return config.with_documents(self._known[name])

    def _path(self, name: str) -> Path:
        """Find a patch file, dropping leading folders in case the path was written for another machine."""
        parts = Path(name).parts
        paths = [self.folder / name, *(self.folder.joinpath(*parts[i:]) for i in range(1, len(parts)))]
        return next((path for path in paths if path.is_file()), paths[0])

    def below(self, folder: Path, named: re.Pattern[str]) -> list[Path]:
        """Return the sorted files under a folder whose names match a pattern."""
        if folder not in self._below:
            paths = []
            for parent, _, files in os.walk(folder):
                self._clock.check()
                paths += [Path(parent, file) for file in files if named.fullmatch(file)]
            self._below[folder] = sorted(paths)
        return self._below[folder]

    def text(self, config: Config, text: str, file: str, before: int) -> Config:
        """Apply a patch given as YAML text that starts after `line_offset` lines of its file."""
        self._clock.check()
        parsed = self._read.get((file, before, text), [])
        try:
            parsed = parsed or list(_documents(text, file, before))
        except InputError:
            return self.unread(config, f"{Path(file).name}:{before + 1}", "a patch that is not valid YAML")
        self._read[file, before, text] = parsed
        if not before:
            self._known[file] = parsed
        return config.with_documents(parsed)

    def unread(self, config: Config, where: str, what: str) -> Config:
        """Return a copy of the config that lists a patch as skipped."""
        self.missing = True
        config = config.copy()
        config.left_out.append(f"{where}: {what}")
        return config


def _documents(text: str, file: str, before: int) -> Iterator[Document]:
    """Yield the documents of a patch, converting RFC 6902 operations to mappings."""
    if text.lstrip().startswith(("- op:", "- path:", "[")):
        from meshlab.model.parsing import parse_yaml

        for operation in parse_yaml(text, file) or ():
            yield Document(_as_map(operation), Path(file).name, before)
    else:
        yield from documents(text, file, before)


def _as_map(one: Any) -> Any:
    """Convert an RFC 6902 add or replace to a nested mapping. Other operations become a key reported as unread."""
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
