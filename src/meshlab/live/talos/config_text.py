"""Edit a machine configuration without changing how Talos reads the rest of it.

Loading and dumping would change handwritten values, because Talos decodes a scalar by the type of its field: the file
mode ``0644`` is octal, and the label ``1.10`` is a string.
"""

from collections.abc import Mapping
from typing import Any

import yaml

from meshlab.base.errors import LiveError
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos.config_layout.folding import find_document_key

# Go accepts tabs between tokens, as libyaml does and the pure Python parser does not.
_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class CannotEdit(LiveError):
    """A machine configuration cannot be edited safely. The message quotes none of its content."""


def with_scalar(config: Secret[str], path: str, value: str) -> Secret[str]:
    """Replace the text of the scalar at a dotted v1alpha1 path, or in the Talos 1.14 document that replaces it.

    `value` must be valid YAML without quotes.
    """
    text = config.reveal().removeprefix("\ufeff")  # libyaml does not count a byte order mark
    documents = _compose(text)
    kind, key = find_document_key(path) or ("", "")
    replacement = _select(documents, kind)
    node = _find(replacement, key) if replacement else _find(documents, path)
    if not isinstance(node, yaml.ScalarNode):
        raise CannotEdit(f"{path} in the machine config is not a string")
    old_value = node.value.strip()
    start = text.rfind(old_value, node.start_mark.index, node.end_mark.index)
    if start < 0 or not old_value:
        raise CannotEdit(f"{path} in the machine config is empty, escaped or folded: write it on one line")
    if _is_aliased(text, node):
        raise CannotEdit(
            f"{path} in the machine config is shared through a YAML alias: write it out in each place"
        )
    return Secret(text[:start] + value + text[start + len(old_value) :], name="machine configuration")


def with_entries(
    config: Secret[str], path: str, entries: Mapping[str, Any], *, kind: str = ""
) -> Secret[str]:
    """Set entries of the mapping at a dotted path; None removes one. Scalars keep their text, but comments are lost.

    With `kind`, the path is in the document of that kind, and an empty path means the document itself.
    """
    documents = _compose(config.reveal())
    mapping = _find(_select(documents, kind) if kind else documents, path)
    entries_to_set = {key: value for key, value in entries.items() if value is not None}
    (new_mapping,) = _compose(yaml_text.dump(entries_to_set))
    mapping.value = [
        (key, value) for key, value in mapping.value if key.value not in entries
    ] + new_mapping.value
    return Secret(yaml.serialize_all(documents, allow_unicode=True), name="machine configuration")


def _compose(text: str) -> list[Any]:
    try:
        documents = yaml.compose_all(text, _LOADER)
        return [document for document in documents if isinstance(document, yaml.MappingNode)]
    except yaml.YAMLError:
        raise CannotEdit("the machine config cannot be parsed as YAML") from None


def _select(documents: list[Any], kind: str) -> list[Any]:
    """Return the documents of a kind."""
    return [
        document
        for document in documents
        if any((name.value, value.value) == ("kind", kind) for name, value in document.value)
    ]


def _find(documents: list[Any], path: str) -> Any:
    for node in documents:
        for key in filter(None, path.split(".")):
            entries = node.value if isinstance(node, yaml.MappingNode) else ()
            node = next((value for name, value in entries if name.value == key), None)
        if node is not None:
            return node
    raise CannotEdit(f"the machine config does not set {path} directly: set it without a YAML merge key")


def _is_aliased(text: str, node: Any) -> bool:
    events = list(yaml.parse(text, _LOADER))
    aliases = {event.anchor for event in events if isinstance(event, yaml.AliasEvent)}
    scalars: list[Any] = [event for event in events if isinstance(event, yaml.ScalarEvent)]
    return any(
        scalar.start_mark.index == node.start_mark.index and scalar.anchor in aliases for scalar in scalars
    )
