"""Compare two versions of an object or pod template, field by field.

A snapshot replaces secrets with `MASK`. A record's `fingerprints` show whether two masked values are equal: one of type
`bytes` can be compared across snapshots, and an `int` only within its own.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from typing import Any, NamedTuple

from meshlab.base.masking.text import MASK
from meshlab.base.messages.sanitize import cut_at_difference
from meshlab.base.parsing.coercion import as_mapping, as_mappings, dig
from meshlab.importers.snapshot.records import Record
from meshlab.importers.snapshot.revisions import get_pod_template

RESTARTED_AT = "annotations[kubectl.kubernetes.io/restartedAt]"
MAX_DESCRIBED_FIELDS = 3
MAX_VALUE_LENGTH = 42
_GENERATED_LABELS = ("pod-template-hash", "controller-revision-hash", "pod-template-generation")
_MAP_FIELDS = ("labels", "annotations", "selector", "nodeSelector", "matchLabels", "hard")
_ITEM_KEYS = ("name", "mountPath", "key", "port", "containerPort", "type")
_ANY_MASK_PATTERN = re.compile(r"(?<!x)x{4,}|\*{8,}")
"""Stored evidence is masked with "x", and a snapshot with `MASK`."""
Fields = dict[str, str | tuple[str, ...]]


class Difference(NamedTuple):
    """A field with its two values. An absent value is empty, and equal values differ only in their masked parts."""

    field: str
    before: str
    after: str

    def describe(self, *, in_full: bool = False) -> str:
        """Return the field and its values on one line. Long values are cut to where they begin to differ."""
        if self.before == self.after:
            return f"{self.field} changed (values are masked)"
        values = [" ".join(value.split()) or "(none)" for value in (self.before, self.after)]
        if not in_full:
            values = cut_at_difference(values, MAX_VALUE_LENGTH)
        return f"{self.field}: {' -> '.join(values)}"


def describe_differences(differences: Sequence[Difference]) -> str:
    """Return the first few differences on one line."""
    rest = len(differences) - MAX_DESCRIBED_FIELDS
    text = "; ".join(difference.describe() for difference in differences[:MAX_DESCRIBED_FIELDS])
    return f"{text}; and {rest} more" if rest > 0 else text


def flatten(value: Any, path: str = "") -> Fields:
    """Return the values of a document by path. List items are addressed by name, so their order does not matter."""
    fields: Fields = {}
    name = path.rpartition(".")[2]
    if isinstance(value, dict):
        for key, child in value.items():
            if key not in _GENERATED_LABELS:
                is_entry = name in _MAP_FIELDS and not isinstance(child, dict | list)
                fields |= flatten(child, f"{path}[{key}]" if is_entry else f"{path}.{key}".lstrip("."))
    elif items := as_mappings(value):
        for label, item in _label_items(items):
            if name == "env" and item.get("value"):
                address = f" ({item['address']})" if item.get("address") else ""
                fields[f"{path}[{label}]"] = MASK + address
            else:
                fields |= flatten(item, f"{path}[{label}]") or {f"{path}[{label}]": "present"}
    elif isinstance(value, list):
        fields = {path: tuple(map(_format_scalar, value))} if value else {}
    elif value not in (None, ""):
        fields[path] = _format_scalar(value)
    return fields


def _label_items(items: list[dict[str, Any]]) -> list[tuple[object, dict[str, Any]]]:
    """Label each item with the first of `_ITEM_KEYS` that tells all of them apart, or else with its index."""
    for key in _ITEM_KEYS:
        if len({str(item[key]) for item in items if key in item}) == len(items):
            return [
                (item[key], {name: value for name, value in item.items() if name != key}) for item in items
            ]
    return list(enumerate(items))


def _format_scalar(value: Any) -> str:
    return _ANY_MASK_PATTERN.sub(MASK, value) if isinstance(value, str) else json.dumps(value, default=str)


def compare_fields(before: Fields, after: Fields) -> Iterator[Difference]:
    """Yield the fields that differ. Of a list such as a container's arguments, only the changed items are shown."""
    for field in {**after, **before}:
        old, new = before.get(field, ""), after.get(field, "")
        if old == new:
            continue
        if isinstance(old, tuple) and isinstance(new, tuple):
            opcodes = SequenceMatcher(None, old, new).get_opcodes()
            for operation, old_start, old_end, new_start, new_end in opcodes:
                if operation != "equal":
                    yield Difference(field, _join(old[old_start:old_end]), _join(new[new_start:new_end]))
            continue
        # Releases keep different addresses, so a missing one does not show that the value changed.
        are_both_masked = _join(old).startswith(MASK) and _join(new).startswith(MASK)
        lacks_address = MASK in (old, new)
        if not (are_both_masked and lacks_address):
            yield Difference(field, _join(old), _join(new))


def _join(value: str | tuple[str, ...]) -> str:
    return value if isinstance(value, str) else " ".join(value)


def flatten_template(record: Record) -> Fields:
    """Return the fields of the pod template of a workload or revision."""
    template = get_pod_template(record.kind, record.data)
    metadata = {key: dig(template, "metadata", key) for key in ("labels", "annotations")}
    return flatten({**as_mapping(template.get("spec")), **metadata})


def compare_templates(
    before: Record, after: Record, *, same_snapshot: bool
) -> tuple[list[Difference], list[str]]:
    """Return the differences of two pod templates, and the masked fields that cannot be compared."""
    old_fields, new_fields = flatten_template(before), flatten_template(after)
    differences = list(compare_fields(old_fields, new_fields))
    visible = {difference.field for difference in differences}
    hidden = [field for field, value in new_fields.items() if MASK in _join(value)]
    hidden += [field for field in after.fingerprints if field not in new_fields]
    unknown = []
    for field in hidden:
        if field in visible:
            continue
        if not _are_comparable(before.fingerprints, after.fingerprints, field, same_snapshot):
            unknown.append(field)
        elif before.fingerprints[field] != after.fingerprints[field]:
            differences.append(Difference(field, MASK, MASK))
    return differences, unknown


def _are_comparable(
    first: Mapping[str, object], second: Mapping[str, object], field: str, same_snapshot: bool
) -> bool:
    types = {type(first.get(field)), type(second.get(field))}
    return types == {bytes} or (same_snapshot and types == {int})
