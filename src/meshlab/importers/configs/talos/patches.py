"""Apply the Talos config patches of a template, whether inline or in adjacent files."""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import YAML_LIMITS, YamlList, YamlMap, parse_yaml, read_text
from meshlab.importers.configs.document import Document, parse_documents
from meshlab.importers.configs.talos.documents import TalosSettings

_ENABLES_KUBESPAN = re.compile(r"^(?!.*(?:disabl|\boff\b|\bno[-_])).*kubespan", re.IGNORECASE)
"""File names which suggest that an unreadable patch enables KubeSpan."""
_RELEVANT_NOTE_PATTERN = re.compile(
    r" (?:is (?:filled in|encrypted|not a list)|has an unsupported format)"
    r"|\.extraArgs\.|\.extraKernelArgs|machine\.(?:pods|time)|cluster\.proxy\.mode"
)
"""Notes that matter although the patch is kept: unusable values, and settings that the upgrade review looks for."""


class TalosPatchLoader:
    """Loads and caches the patches of one template.

    `missing` becomes true once a patch is unreadable, because omitted settings may then be in that patch.
    With `retained`, the spec keeps the patches, so most settings that it has no field for are not listed.
    """

    def __init__(self, file: str, *, retained: bool = False) -> None:
        self._retained = retained
        self.folder = Path(file).parent
        self.file = Path(file).name
        self.missing = False
        self._documents_by_file: dict[str, list[Document]] = {}
        self._documents_by_text: dict[tuple[str, int, str], list[Document]] = {}
        self._files_by_folder: dict[Path, list[Path]] = {}
        # A short file can apply many patches to many machines.
        self._clock = YAML_LIMITS.with_env_overrides().start_timer(file)

    def apply_inline(self, config: TalosSettings, value: Any, line: int) -> TalosSettings:
        """Apply an inline patch: a mapping, a list of mappings or YAML text."""
        if isinstance(value, str):
            return self.apply_text(config, value, self.file, line)
        self._clock.check()
        documents = []
        for i, patch in enumerate(value if isinstance(value, YamlList) else [value]):
            patch_line = value.places[i][0] if isinstance(value, YamlList) else line
            if not isinstance(patch, YamlMap):
                return self.record_unreadable(
                    config, f"{self.file}:{patch_line}", "a patch in an unsupported format"
                )
            documents.append(Document(_as_map(patch), self.file))
        return self._apply(config, documents)

    def apply_file(self, config: TalosSettings, name: str, where: str) -> TalosSettings:
        """Apply a patch file, named relative to the template's folder."""
        if name not in self._documents_by_file:
            try:
                text = read_text(self.resolve_path(name), YAML_LIMITS)
            except InputError, OSError:  # the name may exceed the file system's limit
                config = self.record_unreadable(config, where, f"the patch {name}, which cannot be read")
                if config.kubespan is None and _ENABLES_KUBESPAN.search(name):
                    config.kubespan = True
                    config.places["overlay"] = where
                    config.left_out[-1] += "; its name suggests that it enables KubeSpan"
                return config
            return self.apply_text(config, text, name, 0)
        return self._apply(config, self._documents_by_file[name])

    def resolve_path(self, name: str) -> Path:
        """Find a patch file, dropping leading folders in case the path was written for another machine."""
        parts = Path(name).parts
        paths = [self.folder / name, *(self.folder.joinpath(*parts[i:]) for i in range(1, len(parts)))]
        return next((path for path in paths if path.is_file()), paths[0])

    def find_files(self, folder: Path, pattern: re.Pattern[str]) -> list[Path]:
        """Return the sorted files under a folder whose names match a pattern."""
        if folder not in self._files_by_folder:
            paths = []
            for parent, _, files in os.walk(folder):
                self._clock.check()
                paths += [Path(parent, file) for file in files if pattern.fullmatch(file)]
            self._files_by_folder[folder] = sorted(paths)
        return self._files_by_folder[folder]

    def apply_text(self, config: TalosSettings, text: str, file: str, line_offset: int) -> TalosSettings:
        """Apply a patch given as YAML text that starts after `line_offset` lines of its file."""
        self._clock.check()
        documents = self._documents_by_text.get((file, line_offset, text), [])
        try:
            documents = documents or list(_parse_patch(text, file, line_offset))
        except InputError:
            return self.record_unreadable(
                config, f"{Path(file).name}:{line_offset + 1}", "a patch that is not valid YAML"
            )
        self._documents_by_text[file, line_offset, text] = documents
        if not line_offset:  # The text is a whole file, not an inline patch.
            self._documents_by_file[file] = documents
        return self._apply(config, documents)

    def _apply(self, config: TalosSettings, documents: list[Document]) -> TalosSettings:
        patched = config.with_documents(documents)
        if self._retained:
            notes = patched.left_out[len(config.left_out) :]
            patched.left_out = [*config.left_out, *filter(_RELEVANT_NOTE_PATTERN.search, notes)]
        return patched

    def record_unreadable(self, config: TalosSettings, where: str, description: str) -> TalosSettings:
        """Return a copy of the config that lists a patch as skipped."""
        self.missing = True
        config = config.copy()
        config.left_out.append(f"{where}: {description}")
        return config


def _parse_patch(text: str, file: str, line_offset: int) -> Iterator[Document]:
    """Yield the documents of a patch, converting RFC 6902 operations to mappings."""
    if text.lstrip().startswith(("- op:", "- path:", "[")):
        for operation in parse_yaml(text, file) or ():
            yield Document(_as_map(operation), Path(file).name, line_offset)
    else:
        yield from parse_documents(text, file, line_offset)


def _as_map(patch: Any) -> Any:
    """Convert an RFC 6902 add or replace to a nested mapping. Other operations become a key reported as unread."""
    if not (isinstance(patch, YamlMap) and isinstance(patch.get("path"), str)):
        return patch
    if patch.get("op") not in ("add", "replace"):
        marker = YamlMap()
        operation_text = f"{patch.get('op')} {patch['path']}"
        marker[operation_text], marker.places[operation_text] = True, patch.places["path"]
        return marker
    place = patch.places.get("value", (1, 1))
    value = patch.get("value")
    for key in reversed([key for key in patch["path"].split("/") if key]):
        container: YamlMap | YamlList = YamlList() if key == "-" or key.isdecimal() else YamlMap()
        if isinstance(container, YamlMap):
            name = key.replace("~1", "/").replace("~0", "~")
            container[name] = value
            container.places[name] = place
        else:
            container.append(value)
            container.places[0] = place
        value = container
    return value
