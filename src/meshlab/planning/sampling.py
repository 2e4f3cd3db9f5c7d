"""Monte Carlo sampling of workload sizes and growth rates.

Each uncertain quantity is drawn once per sample and shared by every resource that depends on it.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date
from typing import TYPE_CHECKING

from meshlab.planning.clients import Kind
from meshlab.planning.reference_date import today
from meshlab.planning.table_validation import RELATIVE
from meshlab.planning.tables import SCALE, Key, Row

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

WORLDS = 20_000
"""Shared by the bill, the plan, the what-if panel and the explorer, so that their figures for a design agree."""


class Worlds:
    """Samples the quantities of ``data/growth.csv`` from triangular distributions, with one random stream per row.

    If a workload has parts (``solana/ledger``), their values are summed. Sizes are projected from the date of
    their row to `day`, at each sample's growth rate.

    Parameters
    ----------
    table
        Growth table rows by key.
    count, seed
        Sample count and seed. A row's samples depend neither on the order of calls nor on other rows.
    day
        Reference date (default: today).
    """

    def __init__(self, table: Mapping[Key, Row], count: int, seed: int, day: date | None = None) -> None:
        self.table = table
        self.count = count
        self.seed = seed
        self.day = day or today()
        self._rows: dict[tuple[Kind, str], tuple[tuple[Key, Row], ...]] = {}
        self._drawn: dict[Key, NDArray[np.float64]] = {}
        self._summed: dict[tuple[tuple[Key, ...], str], NDArray[np.float64]] = {}

    def rows(self, kind: Kind, quantity: str) -> tuple[tuple[Key, Row], ...]:
        """Return the rows that a quantity is sampled from, if any."""
        cache_key = (kind, quantity)
        if cache_key not in self._rows:
            self._rows[cache_key] = kind.rows(self.table, quantity)
        return self._rows[cache_key]

    def knows(self, kind: Kind, quantity: str) -> bool:
        return bool(self.rows(kind, quantity))

    def sources(self, kind: Kind, quantity: str) -> tuple[str, ...]:
        """Return the source of each row that the quantity is sampled from."""
        return tuple(row.source for _, row in self.rows(kind, quantity))

    def source(self, kind: Kind, quantity: str) -> str:
        return "; ".join(self.sources(kind, quantity))

    def __call__(self, kind: Kind, quantity: str) -> NDArray[np.float64]:
        """Return one value per sample, in bytes, bytes per day, bits per second or relative growth per day."""
        rows = self.rows(kind, quantity)
        related = (
            (*self.rows(kind, "size"), *self.rows(kind, "growth")) if quantity in ("size", "growth") else rows
        )
        cache_key = (tuple(key for key, _ in related), quantity)
        if cache_key not in self._summed:
            first, *rest = (self._today(kind, key, row) for key, row in rows)
            self._summed[cache_key] = sum(rest, start=first)
        return self._summed[cache_key]

    def daily(self, kind: Kind, quantity: str, base: float) -> NDArray[np.float64]:
        """Return samples of the absolute growth per day; relative rates apply to `base`."""
        import numpy as np

        rates = (
            self._draw(k) * (base if row.unit == RELATIVE else 1) for k, row in self.rows(kind, quantity)
        )
        return sum(rates, start=np.zeros(self.count))

    def _today(self, kind: Kind, key: Key, row: Row) -> NDArray[np.float64]:
        """Sample a row, projecting a size to the reference date and making relative size growth absolute."""
        days = (self.day - row.day).days if row.day else 0
        values = self._draw(key)
        if key.quantity == "growth" and row.unit == RELATIVE:
            sizes = (other for other, _ in self.rows(kind, "size") if _part(key) in ("", _part(other)))
            return values * sum(self._draw(other) for other in sizes)
        if key.quantity != "size" or not days:
            return values
        for other, rate in self.rows(kind, "growth"):
            if _part(key) in ("", _part(other)):
                values = values + days * self._today(kind, other, rate)
        return values.clip(min=0.0)

    def _draw(self, key: Key) -> NDArray[np.float64]:
        import numpy as np

        if key not in self._drawn:
            row = self.table[key]
            rng = np.random.default_rng([self.seed, *"/".join(filter(None, key)).encode()])
            values = triangle(rng.random(self.count), row.low, row.mid, row.high)
            self._drawn[key] = values * SCALE[row.unit]
        return self._drawn[key]


def _part(key: Key) -> str:
    return key.workload.partition("/")[2]


def triangle(p: NDArray[np.float64], low: float, mode: float, high: float) -> NDArray[np.float64]:
    """Return the inverse CDF of a triangular distribution at `p`."""
    import numpy as np

    width = high - low
    if width == 0:
        return np.full_like(p, low)
    left = p < (mode - low) / width
    root = np.sqrt(np.where(left, p * (width * (mode - low)), (1 - p) * (width * (high - mode))))
    return np.where(left, low + root, high - root)
