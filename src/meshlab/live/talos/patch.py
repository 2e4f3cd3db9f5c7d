"""Apply patches to the text of a machine config. `meshlab.model.spec.patch_merge` has the rules."""

from collections.abc import Iterable

from meshlab.base.errors import InputError
from meshlab.live import yaml_text
from meshlab.model.spec.patch_merge import (
    STRING_MAPS,
    Document,
    KeyPath,
    PatchError,
    apply_patch_document,
    get_document_name,
    get_typed_value,
    is_deletion,
    merge_values,
    parse_documents,
)

__all__ = [
    "STRING_MAPS",
    "Document",
    "KeyPath",
    "PatchError",
    "apply_patch_document",
    "apply_patches",
    "get_document_name",
    "get_typed_value",
    "is_deletion",
    "merge_values",
    "parse_documents",
]


def apply_patches(config: str, patches: Iterable[str]) -> str:
    """Merge each patch into a multi-document config, in order.

    Examples
    --------
    >>> print(apply_patches("machine: {certSANs: [a]}", ["machine: {certSANs: [b], nodeLabels: {v: 1.10}}"]))
    machine:
      certSANs:
      - a
      - b
      nodeLabels:
        v: 1.10
    <BLANKLINE>
    """
    try:
        documents = parse_documents(config)
        for patch in patches:
            for document in parse_documents(patch, "patch"):
                documents = apply_patch_document(documents, document)
    except InputError as error:
        raise PatchError(str(error)) from None
    return yaml_text.dump_all(documents)
