"""Monte Carlo sampling of workload sizes and growth rates.

Each uncertain quantity is drawn once per sample and shared by every resource that depends on it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from meshlab.model.reference_date import today
from meshlab.model.tables.clients import RowSelector
from meshlab.model.tables.loading import UNIT_SCALE, RangeRow, WorkloadRowKey
from meshlab.model.tables.validation import RELATIVE_GROWTH_UNIT

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

DEFAULT_SAMPLE_COUNT = 20_000
"""Shared by the bill, the plan, the what-if panel and the explorer, so that their figures for a design agree."""
CONFIDENCE = 0.9
"""The required probability that no resource runs out within the horizon."""


class GrowthSampler:
    """Samples the quantities of ``data/growth.csv`` from triangular distributions, with one random stream per row.

    A row gives the low, middle and high value of one quantity, such as ``size`` or ``growth``, on some date. It is
    about a whole workload (``solana``) or about one part (``solana/ledger``), and the parts are summed. Sizes are
    projected from the date of their row to `day`, at each sample's growth rate. The `selector` of each method
    picks the rows that apply to one workload.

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
        related_rows = rows
        if quantity in ("size", "growth"):  # each of these is computed from the rows of both
            related_rows = (*self.select_rows(selector, "size"), *self.select_rows(selector, "growth"))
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

        total = np.zeros(self.count)
        for key, row in self.select_rows(selector, quantity):
            scale = base if row.unit == RELATIVE_GROWTH_UNIT else 1
            total += self._draw(key) * scale
        return total

    def _sample_at_reference_date(
        self, selector: RowSelector, key: WorkloadRowKey, row: RangeRow
    ) -> NDArray[np.float64]:
        """Sample a row, projecting a size to the reference date and making relative size growth absolute."""
        values = self._draw(key)
        if key.quantity == "growth" and row.unit == RELATIVE_GROWTH_UNIT:
            size_rows = self._select_rows_within(selector, "size", key)
            return values * sum(self._draw(size_key) for size_key, _ in size_rows)
        age_days = (self.day - row.day).days if row.day else 0
        if key.quantity == "size" and age_days:
            for growth_key, growth_row in self._select_rows_within(selector, "growth", key):
                daily_growth = self._sample_at_reference_date(selector, growth_key, growth_row)
                values = values + age_days * daily_growth
            return values.clip(min=0.0)
        return values

    def _select_rows_within(
        self, selector: RowSelector, quantity: str, scope: WorkloadRowKey
    ) -> Sequence[tuple[WorkloadRowKey, RangeRow]]:
        """Return a quantity's rows for the same part as the row `scope`, or all if that is about the whole workload."""
        rows = self.select_rows(selector, quantity)
        if part := _get_part_name(scope):
            return [(key, row) for key, row in rows if _get_part_name(key) == part]
        return rows

    def _draw(self, key: WorkloadRowKey) -> NDArray[np.float64]:
        if key not in self._row_samples:
            row = self.table[key]
            stream = "/".join(field for field in key if field)
            values = draw_samples(row, stream, self.count, self.seed)
            self._row_samples[key] = values * UNIT_SCALE[row.unit]
        return self._row_samples[key]


def _get_part_name(key: WorkloadRowKey) -> str:
    """Return ``ledger`` for ``solana/ledger``, or an empty string for a row about the whole workload."""
    return key.workload.partition("/")[2]


def draw_samples(row: RangeRow, stream: str, count: int, seed: int) -> NDArray[np.float64]:
    """Sample a row's triangular distribution. Each row has a named stream, so a new row changes no other's samples.

    A search evaluates hundreds of designs with the same rows, so samples of the usual size are cached.
    """
    uncached = _draw_triangular.__wrapped__
    draw = _draw_triangular if count <= DEFAULT_SAMPLE_COUNT else uncached
    return draw(row.low, row.mid, row.high, stream, count, seed).copy()


@lru_cache(maxsize=128)
def _draw_triangular(
    low: float, mode: float, high: float, stream: str, count: int, seed: int
) -> NDArray[np.float64]:
    import numpy as np

    rng = np.random.default_rng([seed, *stream.encode()])
    return triangular_quantile(rng.random(count), low, mode, high)


def compute_median(values: NDArray[Any]) -> float:
    """Return the median. It selects one element where `np.median` selects three, which is several times slower."""
    ordered = values.copy()
    ordered.partition(len(values) // 2)
    return float(ordered[: (len(values) + 1) // 2].max() + ordered[len(values) // 2]) / 2


def triangular_quantile(p: NDArray[np.float64], low: float, mode: float, high: float) -> NDArray[np.float64]:
    """Return the inverse CDF of a triangular distribution at `p`."""
    import numpy as np

    width = high - low
    if width == 0:
        return np.full_like(p, low)
    is_below_mode = p < (mode - low) / width
    squared_from_low = p * (width * (mode - low))
    squared_from_high = (1 - p) * (width * (high - mode))
    root = np.sqrt(np.where(is_below_mode, squared_from_low, squared_from_high))
    return np.where(is_below_mode, low + root, high - root)
