"""Prepare untrusted text, counts and lists of names for display."""

import re
from collections.abc import Iterable, Sequence
from os.path import commonprefix

_CONTROL_CHARACTERS = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")
"""C0 and C1 control characters, and Unicode bidirectional controls."""


def sanitize_text(text: str, *, single_line: bool = False) -> str:
    """Replace control characters with ``�``. With `single_line`, also join the lines.

    All printed text passes through here, so that input files and API responses cannot inject terminal escape
    sequences.
    """
    if single_line and any(c in text for c in "\n\r\t\v\f\x85\u2028\u2029"):
        text = " ".join(text.split())
    return _CONTROL_CHARACTERS.sub("\ufffd", text.replace("\r\n", "\n"))


def shorten(text: str, width: int) -> str:
    """Cut text to a width, marking the cut."""
    return text if len(text) <= width else text[: width - 1] + "…"


def cut_at_difference(values: Sequence[str], width: int) -> list[str]:
    """Cut long values to `width` characters around the place where they begin to differ, and mark each cut."""
    if all(len(value) <= width for value in values):
        return list(values)
    shared = len(commonprefix(values)) if len(set(values)) > 1 else 0  # noqa: RUF071 (not paths)
    start = max(shared - width // 3, 0)
    end = start + width
    prefix = "…" if start else ""
    return [prefix + value[start:end] + ("…" if end < len(value) else "") for value in values]


def join_truncated(names: Iterable[str], limit: int = 8) -> str:
    """Join the first `limit` names with commas, followed by "and N more" if there are others."""
    items = list(names)
    return ", ".join(items[:limit]) + (f" and {len(items) - limit} more" if len(items) > limit else "")


def join_names(names: Iterable[str], conjunction: str = "and") -> str:
    """Join names as ``a, b and c``."""
    *leading, last = list(names) or [""]
    return f"{', '.join(leading)} {conjunction} {last}" if leading else last


def format_count(count: int, noun: str) -> str:
    """Return a count with its noun, such as ``1 voter`` or ``1,200 pods``."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
