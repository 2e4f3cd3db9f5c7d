"""What lines say in numbers: files are spoiled in every way, and where a number should stand may be anything."""

from __future__ import annotations

import math
from collections.abc import Iterable

from meshlab.incident.store.rows import Row


def number(row: Row, name: str) -> float:
    """Gives a number that a line names; 0 where it names none."""
    value = row.keys.get(name)
    if not isinstance(value, (int, float)) or isinstance(value, bool) or not math.isfinite(value):
        return 0.0
    return float(value)


def whole(row: Row, name: str) -> int:
    """Gives a whole number that a line names, such as that of a block; 0 where it names none."""
    return max(int(number(row, name)), 0)


def values(rows: Iterable[Row], *names: str) -> list[str]:
    """Return the distinct non-empty values of some fields, sorted."""
    return sorted({str(row.keys[name]) for row in rows for name in names if row.keys.get(name)})
