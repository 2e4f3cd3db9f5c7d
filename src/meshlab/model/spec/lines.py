"""Format a spec as block-style YAML, with a comment above each assumed value (see `Component.gaps`).

libyaml formats the scalars but cannot write comments. A library that can takes 7 ms per machine.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any

from meshlab.model.spec.plain_yaml import written

NOT_READY_HINT = (
    "A machine with `not-ready: true` counts as failed. Delete the key when the node is Ready again."
)


def lines(data: Mapping[str, Any], comments: Mapping[str, str]) -> Iterator[str]:
    """Yield the lines of a mapping. Each of `comments` precedes the key it is stored under."""
    for key, value in data.items():
        if key in comments:
            yield from comment(comments[key])
        if isinstance(value, dict | list) and value:
            yield f"{scalar(key)}:"
            yield from (f"  {line}" for line in _block(value))
        else:
            yield f"{scalar(key)}: {scalar(value)}"


def comment(text: str) -> Iterator[str]:
    """Yield a text as YAML comment lines."""
    return (f"# {_printable(line)}".rstrip() for line in text.split("\n"))


def _block(value: dict[str, Any] | list[Any]) -> Iterator[str]:
    if isinstance(value, dict):
        yield from lines(value, _gaps(value))
        return
    for item in value:
        if isinstance(item, dict | list) and item:
            first, *others = _block(item)
            yield f"- {first}"
            yield from (f"  {line}" for line in others)
        else:
            yield f"- {scalar(item)}"


def _gaps(part: Mapping[str, Any]) -> dict[str, str]:
    """Return comments by field. Gaps about the name or an omitted field are attached to the `gaps` key."""
    comments: dict[str, list[str]] = {}
    if part.get("not-ready") is True:
        comments["not-ready"] = [NOT_READY_HINT]
    gaps = part.get("gaps")
    for gap in gaps if isinstance(gaps, list | tuple) else ():
        field, _, reason = gap.partition(": ")
        key, note = (field, reason or "assumed") if field in part and field != "name" else ("gaps", gap)
        comments.setdefault(key, []).append(f"gap: {note}")
    return {key: "\n".join(texts) for key, texts in comments.items()}


def scalar(value: Any) -> str:
    """Format a scalar, an empty mapping or an empty list on one line."""
    return str(value) if isinstance(value, dict | list) else _one_line(value)


@lru_cache(maxsize=1024, typed=True)
def _one_line(value: Any) -> str:
    if isinstance(value, str):
        return written(str(value), style=None if value.isprintable() else '"').rstrip("\n")
    return written(float(value) if isinstance(value, float) else value).rstrip("\n")


def _printable(text: str) -> str:
    """Escape line breaks and invisible characters. Python's escape sequences are also valid in YAML."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode() for char in text)
