"""Format a spec as block-style YAML, with a comment above each assumed value.

A component's `gaps` are ``field: reason`` notes on the values that an import had to assume.

libyaml formats the scalars but cannot write comments. A library that can takes 7 ms per machine.
"""

from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any

from meshlab.model.spec.plain_yaml import dump_portable_yaml

NOT_READY_HINT = (
    "A machine with `not-ready: true` counts as failed. Delete the key when the node is Ready again."
)


def iter_block_lines(data: Mapping[str, Any], comments: Mapping[str, str]) -> Iterator[str]:
    """Yield the lines of a mapping. Each of `comments` precedes the key it is stored under."""
    for key, value in data.items():
        if key in comments:
            yield from format_yaml_comment(comments[key])
        if isinstance(value, dict | list) and value:
            yield f"{format_yaml_scalar(key)}:"
            yield from (f"  {line}" for line in _format_block(value))
        else:
            yield f"{format_yaml_scalar(key)}: {format_yaml_scalar(value)}"


def format_yaml_comment(text: str) -> Iterator[str]:
    """Yield a text as YAML comment lines."""
    return (f"# {_escape_unprintable(line)}".rstrip() for line in text.split("\n"))


def _format_block(value: dict[str, Any] | list[Any]) -> Iterator[str]:
    if isinstance(value, dict):
        yield from iter_block_lines(value, _build_gap_comments(value))
        return
    for item in value:
        if isinstance(item, dict | list) and item:
            first_line, *other_lines = _format_block(item)
            yield f"- {first_line}"
            yield from (f"  {line}" for line in other_lines)
        else:
            yield from format_list_item(item)


def is_literal_block(value: Any) -> bool:
    """Return whether a value is text, such as an inline patch, that a ``|`` block represents exactly."""
    if not isinstance(value, str) or not value.endswith("\n") or value[0].isspace():
        return False
    lines = value[:-1].split("\n")
    return bool(lines[-1].strip()) and all(line.isprintable() for line in lines)


def format_list_item(item: Any) -> Iterator[str]:
    """Yield the lines of a list item that is a scalar or is empty."""
    if is_literal_block(item):
        yield "- |"
        yield from (f"  {line}" for line in item.splitlines())
    else:
        yield f"- {format_yaml_scalar(item)}"


def _build_gap_comments(component: Mapping[str, Any]) -> dict[str, str]:
    """Return comments by field. Gaps about the name or an omitted field are attached to the `gaps` key."""
    comments: dict[str, list[str]] = {}
    if component.get("not-ready") is True:
        comments["not-ready"] = [NOT_READY_HINT]
    gaps = component.get("gaps")
    for gap in gaps if isinstance(gaps, list | tuple) else ():
        field, _, reason = gap.partition(": ")
        if field in component and field != "name":
            comments.setdefault(field, []).append(f"gap: {reason or 'assumed'}")
        else:
            comments.setdefault("gaps", []).append(f"gap: {gap}")
    return {key: "\n".join(texts) for key, texts in comments.items()}


def format_yaml_scalar(value: Any) -> str:
    """Format a scalar, an empty mapping or an empty list on one line."""
    return str(value) if isinstance(value, dict | list) else _format_single_line(value)


@lru_cache(maxsize=1024, typed=True)
def _format_single_line(value: Any) -> str:
    if isinstance(value, str):
        return dump_portable_yaml(str(value), style=None if value.isprintable() else '"').rstrip("\n")
    return dump_portable_yaml(float(value) if isinstance(value, float) else value).rstrip("\n")


def _escape_unprintable(text: str) -> str:
    """Escape line breaks and invisible characters. Python's escape sequences are also valid in YAML."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode() for char in text)
