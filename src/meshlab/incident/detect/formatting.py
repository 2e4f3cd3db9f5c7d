"""How findings speak: names in a list, moments of a day, how often something was."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from meshlab.incident.store.rows import Row
from meshlab.model.units import duration

EXACT_S = 30.0
"""A moment that is known less well than this is not named to the second."""


def joined(names: Iterable[str]) -> str:
    """Gives names as a sentence has them: ``a, b and c``."""
    *most, last = list(names) or [""]
    return f"{', '.join(most)} and {last}" if most else last


def times(count: int) -> str:
    return {1: "once", 2: "twice"}.get(count, f"{count} times")


def counted(count: int, what: str) -> str:
    """Gives ``1 voter``, ``3 voters``."""
    return f"{count} {what}{'' if count == 1 else 's'}"


def clock(seconds: float) -> str:
    """Gives the time of day in UTC, to the second."""
    return f"{datetime.fromtimestamp(math.floor(seconds), UTC):%H:%M:%S}"


def at(row: Row, word: str = "at") -> str:
    """Gives when something was, as a sentence goes on with it: `` at 03:04:05Z``; nothing where that is not known."""
    return f" {word} {clock(row.time)}Z" if row.dated and row.uncertainty <= EXACT_S else ""


def day(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d}"


def between(low: float, high: float) -> str:
    """Gives how long something was, as exactly as it is known."""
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
    """Gives the first of many names, and how many there are more."""
    return joined(names) if len(names) <= most else f"{', '.join(names[:most])} and {len(names) - most} more"


def first_clause(text: str) -> str:
    """Return a finding's text without the details after a colon or semicolon."""
    return re.split("[;:] ", text, maxsplit=1)[0]
