"""A spec's plain data as lines of YAML, each gap as a comment at its field.

Values are libyaml's to write; it has no comments, and a library that has takes 7 ms for each machine.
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
    """Gives a map's lines; `comments` stand before the key that they are keyed by."""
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
    """What to say at each field; a gap of the name, or of a field that is not written, stands at `gaps`."""
    said: dict[str, list[str]] = {}
    if part.get("not-ready") is True:
        said["not-ready"] = [NOT_READY_HINT]
    gaps = part.get("gaps")
    for gap in gaps if isinstance(gaps, list | tuple) else ():
        field, _, why = gap.partition(": ")
        key, told = (field, why or "assumed") if field in part and field != "name" else ("gaps", gap)
        said.setdefault(key, []).append(f"gap: {told}")
    return {key: "\n".join(texts) for key, texts in said.items()}


def scalar(value: Any) -> str:
    """Gives a value without parts, an empty map or list among them, in one line."""
    return str(value) if isinstance(value, dict | list) else _one_line(value)


@lru_cache(maxsize=1024, typed=True)
def _one_line(value: Any) -> str:
    if isinstance(value, str):
        return written(str(value), style=None if value.isprintable() else '"').rstrip("\n")
    return written(float(value) if isinstance(value, float) else value).rstrip("\n")


def _printable(text: str) -> str:
    """The text with Python's escapes, which are YAML's too, for what would end a line or is not seen."""
    if text.isprintable():
        return text
    return "".join(one if one.isprintable() else one.encode("unicode_escape").decode() for one in text)
