"""Monte Carlo sampling of workload sizes and growth rates.

Each uncertain quantity is drawn once per sample and shared by every resource that depends on it.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date
from functools import lru_cache
from typing import TYPE_CHECKING

from meshlab.model.tables.clients import RowSelector
from meshlab.model.tables.loading import UNIT_SCALE, RangeRow, WorkloadRowKey
from meshlab.model.tables.validation import RELATIVE_GROWTH_UNIT
from meshlab.planning.reference_date import today

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

DEFAULT_SAMPLE_COUNT = 20_000
"""Shared by the bill, the plan, the what-if panel and the explorer, so that their figures for a design agree."""
CONFIDENCE = 0.9
"""The required probability that no resource runs out within the horizon."""


class GrowthSampler:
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

    def __init__(
        self, table: Mapping[WorkloadRowKey, RangeRow], count: int, seed: int, day: date | None = None
    ) -> None:
        self.table = table
        self.count = count
        self.seed = seed
        self.day = day or today()
        self._rows: dict[tuple[RowSelector, str], tuple[tuple[WorkloadRowKey, RangeRow], ...]] = {}
        self._row_samples: dict[WorkloadRowKey, NDArray[np.float64]] = {}
        # Summed samples by (contributing rows, quantity), shared by workloads that select the same rows.
        self._totals: dict[tuple[tuple[WorkloadRowKey, ...], str], NDArray[np.float64]] = {}

    def select_rows(
        self, selector: RowSelector, quantity: str
    ) -> tuple[tuple[WorkloadRowKey, RangeRow], ...]:
        """Return the rows that a quantity is sampled from, if any."""
        cache_key = (selector, quantity)
        if cache_key not in self._rows:
            self._rows[cache_key] = selector.select_rows(self.table, quantity)
        return self._rows[cache_key]

    def has_rows(self, selector: RowSelector, quantity: str) -> bool:
        return bool(self.select_rows(selector, quantity))

    def list_sources(self, selector: RowSelector, quantity: str) -> tuple[str, ...]:
        """Return the source of each row that the quantity is sampled from."""
        return tuple(row.source for _, row in self.select_rows(selector, quantity))

    def format_sources(self, selector: RowSelector, quantity: str) -> str:
        return "; ".join(self.list_sources(selector, quantity))

    def __call__(self, selector: RowSelector, quantity: str) -> NDArray[np.float64]:
        """Return one value per sample, in bytes, bytes per day, bits per second or relative growth per day."""
        rows = self.select_rows(selector, quantity)
        related_rows = (
            (*self.select_rows(selector, "size"), *self.select_rows(selector, "growth"))
            if quantity in ("size", "growth")
            else rows
        )
        cache_key = (tuple(key for key, _ in related_rows), quantity)
        if cache_key not in self._totals:
            first_samples, *other_samples = (
                self._sample_at_reference_date(selector, key, row) for key, row in rows
            )
            self._totals[cache_key] = sum(other_samples, start=first_samples)
        return self._totals[cache_key]

    def sample_daily_growth(self, selector: RowSelector, quantity: str, base: float) -> NDArray[np.float64]:
        """Return samples of the absolute growth per day; relative rates apply to `base`."""
        import numpy as np

        rates = (
            self._draw(key) * (base if row.unit == RELATIVE_GROWTH_UNIT else 1)
            for key, row in self.select_rows(selector, quantity)
        )
        return sum(rates, start=np.zeros(self.count))

    def _sample_at_reference_date(
        self, selector: RowSelector, key: WorkloadRowKey, row: RangeRow
    ) -> NDArray[np.float64]:
        """Sample a row, projecting a size to the reference date and making relative size growth absolute."""
        days = (self.day - row.day).days if row.day else 0
        values = self._draw(key)
        if key.quantity == "growth" and row.unit == RELATIVE_GROWTH_UNIT:
            size_keys = (
                related_key
                for related_key, _ in self.select_rows(selector, "size")
                if _get_part_name(key) in ("", _get_part_name(related_key))
            )
            return values * sum(self._draw(related_key) for related_key in size_keys)
        if key.quantity != "size" or not days:
            return values
        for related_key, growth_row in self.select_rows(selector, "growth"):
            if _get_part_name(key) in ("", _get_part_name(related_key)):
                values = values + days * self._sample_at_reference_date(selector, related_key, growth_row)
        return values.clip(min=0.0)

    def _draw(self, key: WorkloadRowKey) -> NDArray[np.float64]:
        if key not in self._row_samples:
            row = self.table[key]
            values = draw_samples(row, "/".join(filter(None, key)), self.count, self.seed)
            self._row_samples[key] = values * UNIT_SCALE[row.unit]
        return self._row_samples[key]


def _get_part_name(key: WorkloadRowKey) -> str:
    """Return ``ledger`` for ``solana/ledger``, or an empty string for a row about the whole workload."""
    return key.workload.partition("/")[2]


def draw_samples(row: RangeRow, stream: str, count: int, seed: int) -> NDArray[np.float64]:
    """Sample a row's triangular distribution. Each row has a named stream, so a new row changes no other's samples.

    A search evaluates hundreds of designs with the same rows, so samples of the usual size are cached.
    """
    draw = _draw_triangular if count <= DEFAULT_SAMPLE_COUNT else _draw_triangular.__wrapped__
    return draw(row.low, row.mid, row.high, stream, count, seed).copy()


@lru_cache(maxsize=128)
def _draw_triangular(
    low: float, mode: float, high: float, stream: str, count: int, seed: int
) -> NDArray[np.float64]:
    import numpy as np

    rng = np.random.default_rng([seed, *stream.encode()])
    return triangular_quantile(rng.random(count), low, mode, high)


def triangular_quantile(p: NDArray[np.float64], low: float, mode: float, high: float) -> NDArray[np.float64]:
    """Return the inverse CDF of a triangular distribution at `p`."""
    import numpy as np

    width = high - low
    if width == 0:
        return np.full_like(p, low)
    is_below_mode = p < (mode - low) / width
    root = np.sqrt(np.where(is_below_mode, p * (width * (mode - low)), (1 - p) * (width * (high - mode))))
    return np.where(is_below_mode, low + root, high - root)
