"""Lay out a spec for hand editing: short values on one line, similar entries as YAML merges.

A merge writes a list item as ``<<: *anchor`` plus the keys in which it differs from an earlier item, its "base".
The `anchors` argument is the set of anchor names in use, to which new ones are added.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.model.spec.plain_yaml import dump_portable_yaml
from meshlab.model.spec.writing.block_layout import (
    format_list_item,
    format_yaml_comment,
    format_yaml_scalar,
    is_literal_block,
)

_WIDTH = 120
_MAX_INLINE_LINES = 3
_MIN_SAVING = 50
"""Characters that a merge must save to be worth the indirection."""
_LOOKBACK = 20
"""How many earlier entries are tried as the base of a merge."""


class _Alias(str):
    """A YAML alias, written without quotes."""


def compact_lines(data: Mapping[str, Any], comments: Mapping[str, str]) -> Iterator[str]:
    """Yield the lines of a spec; each of `comments` precedes the top-level key it is stored under."""
    anchors: set[str] = set()
    after_block = False
    for index, (key, value) in enumerate(data.items()):
        section = list(_format_entry(key, value, "", anchors))
        if index and (after_block or len(section) > 1 or key in comments):
            yield ""
        if key in comments:
            yield from format_yaml_comment(comments[key])
        yield from section
        after_block = len(section) > 1


def format_member(key: str | None, value: Any, indent: str | None, anchors: set[str]) -> str:
    """Format a key with its value or, without `key`, a list item. Without `indent`, it is in a flow collection."""
    if indent is None:
        [text] = _format_flow_items([value] if key is None else {key: value})
        return text
    if key is None:
        lines = _format_item("", value, indent, anchors)
    else:
        lines = _format_entry(key, value, indent, anchors)
    return "\n".join(lines).lstrip()


def merge_with_anchor(item: Any, anchored: Mapping[str, dict[str, Any]]) -> Any:
    """Return the shortest form of an item: itself, or how it differs from one of the items that have an anchor."""
    forms = [item]
    for anchor, base in anchored.items():
        if isinstance(item, dict) and (inherited := _find_inherited_values(base, item)):
            overrides = {key: value for key, value in item.items() if key not in inherited}
            forms.append({"<<": _Alias(f"*{anchor}"), **overrides})
    return min(forms, key=lambda form: len(_format_flow(form)))


def _format_entry(key: str, value: Any, indent: str, anchors: set[str]) -> Iterator[str]:
    prefix = f"{indent}{_format_key(key)}:"
    inline_lines = _format_inline(prefix, value, f"{indent}  ")
    is_list_of_mappings = isinstance(value, list) and any(isinstance(item, dict) for item in value)
    is_top_level = not indent
    needs_item_per_line = is_list_of_mappings and (len(inline_lines) > 1 or is_top_level)
    if inline_lines and not needs_item_per_line:
        yield from inline_lines
        return
    yield prefix
    if isinstance(value, dict):
        for name, child in value.items():
            yield from _format_entry(name, child, f"{indent}  ", anchors)
    else:
        for anchor, item in _factor_into_merges(value, anchors):
            yield from _format_item(anchor, item, f"{indent}  ", anchors)


def _format_inline(start: str, value: Any, indent: str) -> list[str]:
    """Return a value in flow style, wrapped between its parts; nothing if it needs block style to be readable."""
    if _has_literal_block(value):
        return []
    line = f"{start} {_format_flow(value)}"
    can_wrap = isinstance(value, dict | list) and bool(value)
    if len(line) <= _WIDTH or not can_wrap:
        return [line]
    opening, closing = "{}" if isinstance(value, dict) else "[]"
    first_item, *other_items = _format_flow_items(value)
    lines = [f"{start} {opening}{first_item}"]
    for item in other_items:
        if len(f"{lines[-1]}, {item},") <= _WIDTH:
            lines[-1] += f", {item}"
        else:
            lines[-1] += ","
            lines.append(indent + item)
    lines[-1] += closing
    return lines if len(lines) <= _MAX_INLINE_LINES and max(map(len, lines)) <= _WIDTH else []


def _has_literal_block(value: Any) -> bool:
    if isinstance(value, dict):
        return any(map(_has_literal_block, value.values()))
    if isinstance(value, list):
        return any(is_literal_block(item) or _has_literal_block(item) for item in value)
    return False


def _format_item(anchor: str, item: Any, indent: str, anchors: set[str]) -> Iterator[str]:
    if is_literal_block(item):
        yield from (indent + line for line in format_list_item(item))
        return
    start = f"{indent}- &{anchor}" if anchor else f"{indent}-"
    if inline := _format_inline(start, item, f"{indent}   "):
        yield from inline
        return
    first_line, *other_lines = (
        text for key, value in item.items() for text in _format_entry(key, value, f"{indent}  ", anchors)
    )
    if anchor:  # On the same line, the anchor would belong to the first key.
        yield start
        yield first_line
    else:
        yield f"{start} {first_line.lstrip()}"
    yield from other_lines


def _factor_into_merges(items: list[Any], anchors: set[str]) -> list[tuple[str, Any]]:
    """Return each item with its anchor, if it needs one, and reduced to how it differs from an earlier item."""
    anchor_by_index: dict[int, str] = {}
    bases: list[int] = []
    reduced_items = list(items)
    for index, item in enumerate(items):
        if not isinstance(item, dict):
            continue
        inherited_by_base = {base: _find_inherited_values(items[base], item) for base in bases[-_LOOKBACK:]}
        savings = [(len(_format_flow(values)), base) for base, values in inherited_by_base.items()]
        saving, best_base = max(savings, default=(0, 0))
        if saving < _MIN_SAVING:
            bases.append(index)
            continue
        if best_base not in anchor_by_index:
            anchor_by_index[best_base] = _new_anchor(items[best_base], anchors)
        overrides = {key: value for key, value in item.items() if key not in inherited_by_base[best_base]}
        reduced_items[index] = {"<<": _Alias(f"*{anchor_by_index[best_base]}"), **overrides}
    return [(anchor_by_index.get(index, ""), item) for index, item in enumerate(reduced_items)]


def _find_inherited_values(base: dict[str, Any], item: dict[str, Any]) -> dict[str, Any]:
    """Return what `item` would inherit from `base`. A merge cannot remove a key, and should join only like entries."""
    if base.get("not-ready"):  # clearing one node must not clear others
        return {}
    is_same_kind = all(base.get(key) == item.get(key) for key in ("role", "engine", "fails"))
    if not is_same_kind or base.keys() - item.keys():
        return {}
    return {key: value for key, value in base.items() if item[key] == value}


def _new_anchor(item: dict[str, Any], anchors: set[str]) -> str:
    stem = item.get("role") or item.get("name") or ("link" if "between" in item else "entry")
    stem = re.sub(r"[^A-Za-z0-9_-]", "-", stem)
    name = stem
    number = 1
    while name in anchors:
        number += 1
        name = f"{stem}-type{number}"
    anchors.add(name)
    return name


def _format_flow_items(value: dict[str, Any] | list[Any]) -> list[str]:
    if isinstance(value, dict):
        return [f"{_format_key(key)}: {_format_flow(part)}" for key, part in value.items()]
    return [_format_flow(part) for part in value]


def _format_key(key: str) -> str:
    return key if key == "<<" else _format_flow(key)


def _format_flow(value: Any) -> str:
    if isinstance(value, _Alias):
        return value
    if isinstance(value, dict):
        return "{" + ", ".join(_format_flow_items(value)) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(_format_flow_items(value)) + "]"
    if isinstance(value, str) and re.search(r"[\[\]{},:?]", value):
        return dump_portable_yaml(str(value), style='"').rstrip("\n")
    if isinstance(value, float) and repr(value).endswith(".0"):
        return str(int(value))
    return format_yaml_scalar(value)
