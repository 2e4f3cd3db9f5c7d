"""Read the fields of rows defensively: in a corrupt log, a numeric field can hold anything."""

import math
from collections.abc import Iterable

from meshlab.incident.store.rows import EvidenceRow


def get_float(row: EvidenceRow, name: str) -> float:
    """Return a numeric field, or 0 if it is missing or not a finite number."""
    value = row.keys.get(name)
    if not isinstance(value, (int, float)) or isinstance(value, bool) or not math.isfinite(value):
        return 0.0
    return float(value)


def get_int(row: EvidenceRow, name: str) -> int:
    """Return an integer field such as a block height, or 0 if it is missing, invalid or negative."""
    return max(int(get_float(row, name)), 0)


def collect_values(rows: Iterable[EvidenceRow], *names: str) -> list[str]:
    """Return the distinct non-empty values of some fields, sorted."""
    return sorted({str(row.keys[name]) for row in rows for name in names if row.keys.get(name)})
