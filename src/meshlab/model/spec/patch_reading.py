"""Read the Talos config patches that a spec names, with the files and environment variables that they refer to.

The `places` of a parsed YAML mapping or list hold the line and column of each of its keys or items.
"""

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import YAML_LIMITS, read_text, strip_positions
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.model.spec.patch_merge import Document, KeyPath, parse_documents
from meshlab.model.spec.validation.source_map import YamlSourceMap

VARIABLE_PATTERN = re.compile(r"\$\{env:(\w+)\}")
_INCLUDING_FIELDS = (
    "cluster.inlineManifests.contents",
    "machine.files.content",
    "KubeInlineManifestConfig.manifest",
)
"""Fields whose value may be ``@FILE``."""
_INCLUDE_PATTERN = re.compile(r"@(\S+)")
_NUMBER_OR_BOOLEAN_PATTERN = re.compile(r"\d+|true|false")
_SOPS_PREFIX = "ENC[AES256_GCM,"


@dataclass(frozen=True, repr=False)
class Patch:
    """A patch with the origin of its keys. `documents` can contain secrets.

    `originals` has each document as it was written, with positions that are `line_offset` lines above those in `file`.
    """

    file: str
    label: str
    documents: tuple[Document, ...]
    originals: tuple[Any, ...]
    line_offset: int = 0

    def locate(self, index: int, path: KeyPath = ()) -> int:
        """Return the line of a key in the document at `index`, or of its nearest existing ancestor."""
        original = self.originals[index]
        if not path or path[0] not in original.places:
            return int(min((line for line, _ in original.places.values()), default=1)) + self.line_offset
        line, _ = YamlSourceMap(self.file, original).locate(path)
        return line + self.line_offset

    def make_error(self, index: int, path: KeyPath, message: str, hint: str = "") -> InputError:
        """Return an error that cites the file and line of a key."""
        return InputError.single(self.file, message, hint, self.locate(index, path))


def read_patch(entry: str, origin: str, owner: str, number: int, kinds: Sequence[str] = ()) -> Patch:
    """Read the entry at position `number` in the `patches` of `owner`, in the spec file `origin`.

    With `kinds`, other documents are left out, so their variables and files need not exist.

    Raises
    ------
    InputError
        The patch or something that it refers to cannot be read, or it is not a strategic merge patch.
    """
    folder = Path(origin).parent
    if isinstance(entry, InlinePatch):
        label = f"patch {number} of {owner}"
        file = entry.file or label
        if entry.document is None:
            offset = max(entry.line - 1, 0)
            originals = parse_documents(entry.text, file, offset)
        else:
            offset = 0
            originals = [entry.document]
    else:
        path = folder / Path(entry.removeprefix("@")).expanduser()
        label = entry
        file = str(path)
        offset = 0
        folder = path.parent
        originals = parse_documents(read_text(path, YAML_LIMITS), file)
    for original in originals:
        if not isinstance(original, dict):
            places = getattr(original, "places", {})
            line, _ = next(iter(places.values()), (1, 1))
            problem = "RFC 6902 patches are not supported" if isinstance(original, list) else "not a patch"
            hint = "write a strategic merge patch: a mapping with `machine`, `cluster` or `kind`"
            raise InputError.single(file, problem, hint, line + offset)
    if kinds:
        originals = [original for original in originals if original.get("kind") in kinds]
    unexpanded = Patch(file, label, documents=(), originals=tuple(originals), line_offset=offset)
    documents = tuple(_expand(unexpanded, index, folder) for index in range(len(originals)))
    return replace(unexpanded, documents=documents)


def _expand(patch: Patch, index: int, folder: Path) -> Document:
    """Return a document with its variables and included files replaced by their content."""
    original = patch.originals[index]
    if original and "kind" not in original and original.keys().isdisjoint(("machine", "cluster", "debug")):
        hint = "a patch starts with `machine:` or `cluster:`, or has `apiVersion` and `kind`"
        raise patch.make_error(index, (), "not a Talos config patch", hint)
    if "kind" in original and not (isinstance(original["kind"], str) and "apiVersion" in original):
        raise patch.make_error(
            index, ("kind",), "a document needs `apiVersion` and `kind`", "add `apiVersion: v1alpha1`"
        )

    def expand(value: Any, path: KeyPath) -> Any:
        if isinstance(value, Mapping):
            return {key: expand(child, (*path, key)) for key, child in value.items()}
        if isinstance(value, list):
            return [expand(item, (*path, position)) for position, item in enumerate(value)]
        if not isinstance(value, str):
            return value
        if value.startswith(_SOPS_PREFIX):
            hint = "decrypt the file, or write the value as ${env:NAME} and use `sops exec-env`"
            raise patch.make_error(index, path, "this value is encrypted with SOPS", hint)
        field = ".".join(key for key in (original.get("kind"), *path) if isinstance(key, str))
        if field in _INCLUDING_FIELDS and (include := _INCLUDE_PATTERN.fullmatch(value)):
            try:
                return read_text(folder / Path(include[1]).expanduser(), YAML_LIMITS)
            except InputError as error:
                problem = error.problems[0]
                raise patch.make_error(
                    index, path, f"{include[1]}: {problem.message}", problem.hint
                ) from None
        names = VARIABLE_PATTERN.findall(value)
        if unset := [name for name in names if name not in os.environ]:
            raise patch.make_error(
                index, path, f"the environment variable {unset[0]} is not set", "export it"
            )
        if not names:
            return value
        text = VARIABLE_PATTERN.sub(lambda match: os.environ[match[1]], value)
        if _NUMBER_OR_BOOLEAN_PATTERN.fullmatch(text):
            return type(value)(text)  # An unquoted scalar stays unquoted, so that it is not read as a string.
        return text

    document: Document = expand(strip_positions(original), ())
    return document
