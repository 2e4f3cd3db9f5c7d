"""Talos config patches that are written in a spec, rather than in a file of their own."""

from collections.abc import Iterator
from typing import Any, Self

from meshlab.base.parsing import parse_yaml_documents
from meshlab.model.spec.plain_yaml import dump_portable_yaml

PRIVATE_HEADER = "# Imported by meshlab. This patch may contain secrets: do not commit it.\n"
"""Starts a patch that is saved in a file of its own, and never in the text of a spec."""


class InlinePatch(str):
    """An inline patch. Its string value is only a label, because `text` can contain secrets.

    Attributes
    ----------
    text
        The patch as YAML, with each scalar spelled as in the spec.
    file, line
        Where the patch starts, if it was read from a file.
    document
        For a patch that is written as a mapping, that mapping with the positions of its keys in `file`.
    """

    text: str
    file: str
    line: int
    document: Any

    def __new__(cls, text: str, file: str = "", line: int = 0, document: Any = None) -> Self:
        patch = super().__new__(cls, "inline patch")
        patch.text = text if text.endswith("\n") else f"{text}\n"
        patch.file, patch.line, patch.document = file, line, document
        return patch

    def __getnewargs__(self) -> tuple[str]:
        return (self.text,)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, InlinePatch) and self.text == other.text

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(self.text)


def capture_inline_patches(spec: dict[str, Any], text: str, file: str) -> None:
    """Replace each inline patch in the data of a spec with an `InlinePatch`.

    The spec's `text` is parsed a second time, because the first pass has read ``0644`` as 644 and ``1.10`` as 1.1.
    """
    if not any(_iter_patch_lists(spec)):
        return
    verbatim_spec = parse_yaml_documents(text, file, verbatim=True)[0]
    for patches, originals in zip(_iter_patch_lists(spec), _iter_patch_lists(verbatim_spec), strict=True):
        for index, original in enumerate(originals):
            line = originals.places[index][0]
            if isinstance(original, dict):
                patches[index] = InlinePatch(dump_portable_yaml(original), file, line, original)
            elif isinstance(original, str) and "\n" in original:
                patches[index] = InlinePatch(original, file, line + 1)  # The text starts below the `|`.


def iter_patch_owners(spec: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the mappings of a spec that have a list of patches: the spec itself, groups and machines."""
    sections = (spec.get("groups"), spec.get("machines"))
    entries = (entry for section in sections if isinstance(section, list) for entry in section)
    for entry in (spec, *entries):
        if isinstance(entry, dict) and isinstance(entry.get("patches"), list):
            yield entry


def _iter_patch_lists(spec: dict[str, Any]) -> Iterator[Any]:
    return (owner["patches"] for owner in iter_patch_owners(spec))
