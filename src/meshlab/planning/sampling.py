"""The worlds of a forecast: one draw of each uncertain quantity per world, the same in every resource it enters."""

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
"""Worlds behind every number that is shown: the bill, the plan, the panel as it is and today's row are of the same."""


class Worlds:
    """Draws quantities of ``data/growth.csv`` from their triangles, each from a stream of its own.

    A workload may have parts (``solana/ledger``): what it needs of a quantity is their sum. A size is that of the
    `day`: what has grown since the figure is added, in each world at that world's rate.

    Parameters
    ----------
    table
        Rows by their keys.
    count, seed
        How many worlds; the same seed gives the same bits, whatever is asked for first and whatever else is known.
    day
        The day of the answer; today where none is given.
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
        """Gives the rows that a quantity is drawn from; none where the table has none."""
        asked = (kind, quantity)
        if asked not in self._rows:
            self._rows[asked] = kind.rows(self.table, quantity)
        return self._rows[asked]

    def knows(self, kind: Kind, quantity: str) -> bool:
        return bool(self.rows(kind, quantity))

    def sources(self, kind: Kind, quantity: str) -> tuple[str, ...]:
        """Gives the provenance of each row that the quantity is drawn from."""
        return tuple(row.source for _, row in self.rows(kind, quantity))

    def source(self, kind: Kind, quantity: str) -> str:
        return "; ".join(self.sources(kind, quantity))

    def __call__(self, kind: Kind, quantity: str) -> NDArray[np.float64]:
        """Gives one value per world, in bytes, bytes a day, bits a second, or the share by which it grows a day."""
        rows = self.rows(kind, quantity)
        related = (
            (*self.rows(kind, "size"), *self.rows(kind, "growth")) if quantity in ("size", "growth") else rows
        )
        asked = (tuple(key for key, _ in related), quantity)
        if asked not in self._summed:
            first, *more = (self._today(kind, key, row) for key, row in rows)
            self._summed[asked] = sum(more, start=first)
        return self._summed[asked]

    def daily(self, kind: Kind, quantity: str, base: float) -> NDArray[np.float64]:
        """Return samples of the absolute growth per day; relative rates apply to `base`."""
        import numpy as np

        rates = (
            self._draw(k) * (base if row.unit == RELATIVE else 1) for k, row in self.rows(kind, quantity)
        )
        return sum(rates, start=np.zeros(self.count))

    def _today(self, kind: Kind, key: Key, row: Row) -> NDArray[np.float64]:
        """A size with what its part has grown since; any other quantity as it is."""
        days = (self.day - row.day).days if row.day else 0
        drawn = self._draw(key)
        if key.quantity == "growth" and row.unit == RELATIVE:
            sizes = (other for other, _ in self.rows(kind, "size") if _part(key) in ("", _part(other)))
            return drawn * sum(self._draw(other) for other in sizes)
        if key.quantity != "size" or not days:
            return drawn
        for other, rate in self.rows(kind, "growth"):
            if _part(key) in ("", _part(other)):
                drawn = drawn + days * self._today(kind, other, rate)
        return drawn.clip(min=0.0)

    def _draw(self, key: Key) -> NDArray[np.float64]:
        import numpy as np

        if key not in self._drawn:
            row = self.table[key]
            rng = np.random.default_rng([self.seed, *"/".join(filter(None, key)).encode()])
            drawn = triangle(rng.random(self.count), row.low, row.mid, row.high)
            self._drawn[key] = drawn * SCALE[row.unit]
        return self._drawn[key]


def _part(key: Key) -> str:
    return key.workload.partition("/")[2]


def triangle(p: NDArray[np.float64], low: float, mode: float, high: float) -> NDArray[np.float64]:
    """Gives the quantiles of a triangular distribution (its inverse distribution function) at p."""
    import numpy as np

    width = high - low
    if width == 0:
        return np.full_like(p, low)
    left = p < (mode - low) / width
    root = np.sqrt(np.where(left, p * (width * (mode - low)), (1 - p) * (width * (high - mode))))
    return np.where(left, low + root, high - root)
