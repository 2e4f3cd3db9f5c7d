"""Monte Carlo sampling of prices and traffic. Each row is sampled once and shared by all bill lines.

A row is a range (low, mid, high) with its source. Only the user's rows have an `origin`, which is their file and line.
The key of a price is its item, followed by a space and its region unless that is the default one.
"""

import re
from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from meshlab.base.parsing.table import normalize_column_name
from meshlab.model import Topology
from meshlab.model.hardware.instances import instance_type
from meshlab.model.tables.loading import (
    DEFAULT_PRICE_REGION,
    RangeRow,
    load_prices,
    load_traffic_table,
    make_price_key,
)
from meshlab.simulate.input_samples import draw_samples, triangular_quantile

_PROPORTIONAL_TYPE = re.compile(r"[cimrt]\d[a-z-]*\.[\w-]+")
"""The EC2 types whose list price, within a family, is proportional to their memory."""


class PriceSampler:
    """Samples rows of ``data/prices.csv`` and ``data/traffic.csv``, reproducibly for a given seed.

    Parameters
    ----------
    overrides
        Price rows that replace those of the table (live prices).
    topology
        The design whose own prices apply; they take precedence over `overrides`.
    traffic_days
        The days of growth to apply to the traffic of blockchain nodes.
    """

    def __init__(
        self,
        count: int,
        seed: int,
        overrides: dict[str, RangeRow] | None = None,
        *,
        topology: Topology | None = None,
        traffic_days: float = 0.0,
    ) -> None:
        self._tables = {"price": load_prices(topology, overrides), "traffic": load_traffic_table()}
        self.count = count
        self.seed = seed
        self.traffic_days = traffic_days
        self._listed_prices = dict(self._tables["price"])
        self._derived_items: set[str] = set()
        self._row_samples: dict[tuple[str, str], NDArray[np.float64]] = {}

    def has_price(self, item: str, region: str = "") -> bool:
        """Return whether there is a price for the region, or a fallback from `DEFAULT_PRICE_REGION`."""
        return self._resolve_price_key(item, region) in self._tables["price"]

    def has_user_price(self, item: str, region: str = "") -> bool:
        return self.has_price(item, region) and bool(
            self._tables["price"][self._resolve_price_key(item, region)].origin
        )

    def has_regional_price(self, item: str, region: str) -> bool:
        """Return whether a region has a price of its own."""
        return self._resolve_price_key(item, region) != self._resolve_price_key(item, "")

    def get_used_origins(self) -> set[str]:
        """Return ``file:line`` of the user's price rows that have been sampled so far."""
        return {row.origin for row in self.get_used_prices().values()}

    def get_used_prices(self) -> dict[str, RangeRow]:
        """Return the price rows that have been sampled so far, by `make_price_key`."""
        return {name: self._tables[table][name] for table, name in self._row_samples if table == "price"}

    def sample_price(self, item: str, region: str = "") -> NDArray[np.float64]:
        return self._draw("price", self._resolve_price_key(item, region))

    def format_price_source(self, item: str, region: str = "") -> str:
        """Return the source of a price, with a note if it is a fallback from the default region."""
        source = self.format_sources("price", self._resolve_price_key(item, region))
        if self.is_fallback_price(item, region):
            source += f"; {DEFAULT_PRICE_REGION} price used for {region}"
        return source

    def is_fallback_price(self, item: str, region: str) -> bool:
        """Return whether an item has only the bundled price of `DEFAULT_PRICE_REGION`, and `region` is another."""
        return (
            self.has_price(item, region)
            and self._resolve_price_key(item, region) != make_price_key(item, region)
            and not self.has_user_price(item, region)
        )

    def list_items(self) -> set[str]:
        """Return the items that have a price in any region."""
        return {key.split()[0] for key in self._listed_prices}

    def get_median_price(self, item: str, region: str = "") -> float:
        """Return the exact median of a price, which does not depend on the seed."""
        row = self._tables["price"][self._resolve_price_key(item, region)]
        return float(triangular_quantile(np.array(0.5), row.low, row.mid, row.high))

    def is_derived_price(self, item: str, region: str = "") -> bool:
        """Return whether the price of an instance type is scaled from another size of its family."""
        return (
            self.has_price(item, region) and self._resolve_price_key(item, region) not in self._listed_prices
        )

    def _derive_prices(self, item: str) -> None:
        """Price an EC2 type in each region that prices its family, at the highest listed rate per byte of memory."""
        self._derived_items.add(item)
        if not _PROPORTIONAL_TYPE.fullmatch(item) or (target := instance_type(item)) is None:
            return
        prices = self._tables["price"]
        family = item.partition(".")[0] + "."
        for key, row in self._listed_prices.items():
            name, _, region = key.partition(" ")
            new_key = make_price_key(item, region)
            if (
                name.startswith(family)
                and new_key not in self._listed_prices
                and (base := instance_type(name))
            ):
                low, mid, high = (usd * target.memory / base.memory for usd in (row.low, row.mid, row.high))
                if new_key not in prices or mid > prices[new_key].mid:
                    source = f"derived from {name} by size [D]; {row.source}"
                    prices[new_key] = replace(row, low=low, mid=mid, high=high, source=source)

    def _resolve_price_key(self, item: str, region: str) -> str:
        item = normalize_column_name(item)
        if item not in self._listed_prices and item not in self._derived_items:
            self._derive_prices(item)
        regional_key = make_price_key(item, normalize_column_name(region))
        return regional_key if regional_key in self._tables["price"] else item

    def sample_traffic(self, quantity: str) -> NDArray[np.float64]:
        return self._draw("traffic", quantity)

    def format_sources(self, table: str, *names: str) -> str:
        """Return the distinct sources of these rows, with their dates where known."""
        return "; ".join(dict.fromkeys(self._tables[table][name].source for name in names))

    def zeros(self) -> NDArray[np.float64]:
        return np.zeros(self.count)

    def _draw(self, table: str, name: str) -> NDArray[np.float64]:
        key = (table, name)
        if key not in self._row_samples:
            row = self._tables[table][name]
            self._row_samples[key] = draw_samples(row, f"{table}/{name}", self.count, self.seed)
        return self._row_samples[key]

    def sample_row(self, name: str, row: RangeRow) -> NDArray[np.float64]:
        """Sample a row from another table. `name` identifies its random stream."""
        self._tables.setdefault("other", {})[name] = row
        return self._draw("other", name)
