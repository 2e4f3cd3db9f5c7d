"""Format names, counts and times for the text of findings."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from meshlab.incident.store.rows import Row
from meshlab.model.units import duration

EXACT_S = 30.0
"""A timestamp with a larger uncertainty is left out of the text."""


def joined(names: Iterable[str]) -> str:
    """Join names as ``a, b and c``."""
    *leading, last = list(names) or [""]
    return f"{', '.join(leading)} and {last}" if leading else last


def times(count: int) -> str:
    return {1: "once", 2: "twice"}.get(count, f"{count} times")


def counted(count: int, what: str) -> str:
    """Return a count with its noun, such as ``1 voter`` or ``3 voters``."""
    return f"{count} {what}{'' if count == 1 else 's'}"


def clock(seconds: float) -> str:
    """Format Unix seconds as ``HH:MM:SS`` in UTC."""
    return f"{datetime.fromtimestamp(math.floor(seconds), UTC):%H:%M:%S}"


def at(row: Row, word: str = "at") -> str:
    """Return a phrase such as `` at 03:04:05Z``, or "" if the time of the row is too uncertain."""
    return f" {word} {clock(row.time)}Z" if row.dated and row.uncertainty <= EXACT_S else ""


def day(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d}"


def between(low: float, high: float) -> str:
    """Format the bounds of a duration, as a single value if they are within 10 %."""
    low = max(low, 0.0)
    if high - low <= 0.1 * max(high, 0.1):
        return duration(round((low + high) / 2, 2))
    return f"{duration(round(low, 1))} to {duration(round(high, 1))}"


def short(text: str, most: int = 300) -> str:
    """Return a text on one printable line. A long one loses its middle, because errors end with their reason."""
    line = " ".join(text.split())
    line = line if len(line) <= most else f"{line[: most // 2]} … {line[-most // 2 :]}"
    return "".join(filter(str.isprintable, line))


def first(names: Sequence[str], most: int = 4) -> str:
    """Join up to `limit` names and count the rest."""
    return joined(names) if len(names) <= most else f"{', '.join(names[:most])} and {len(names) - most} more"


def first_clause(text: str) -> str:
    """Return a finding's text without the details after a colon or semicolon."""
    return re.split("[;:] ", text, maxsplit=1)[0]
