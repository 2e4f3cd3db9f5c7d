"""Monte Carlo sampling of prices and traffic. Each row is sampled once and shared by all bill lines."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.model import Topology
from meshlab.model.parsing.table import normalised
from meshlab.planning.sampling import triangle
from meshlab.planning.tables import PRICED_REGION, Row, priced_in, prices, traffic

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray


class Draws:
    """Samples rows of ``data/prices.csv`` and ``data/traffic.csv``, reproducibly for a given seed.

    Parameters
    ----------
    overrides
        Price rows that replace those of the table (live prices).
    topology
        The design whose own prices apply; they take precedence over `overrides`.
    """

    def __init__(
        self,
        count: int,
        seed: int,
        overrides: dict[str, Row] | None = None,
        *,
        topology: Topology | None = None,
    ) -> None:
        self._tables = {"price": prices(topology, overrides), "traffic": traffic()}
        self.count = count
        self.seed = seed
        self._drawn: dict[tuple[str, str], NDArray[np.float64]] = {}

    def priced(self, item: str, region: str = "") -> bool:
        """Return whether there is a price for the region, or a fallback from `DEFAULT_PRICE_REGION`."""
        return self._of(item, region) in self._tables["price"]

    def stated(self, item: str, region: str = "") -> bool:
        return self.priced(item, region) and bool(self._tables["price"][self._of(item, region)].origin)

    def used_origins(self) -> set[str]:
        """Return ``file:line`` of the user's price rows that have been drawn so far."""
        return {self._tables[table][name].origin for table, name in self._drawn if table == "price"}

    def price(self, item: str, region: str = "") -> NDArray[np.float64]:
        return self._draw("price", self._of(item, region))

    def price_source(self, item: str, region: str = "") -> str:
        """Return the source of a price, with a note if it is a fallback from the default region."""
        key = self._of(item, region)
        is_fallback = key != priced_in(item, region) and not self.stated(item, region)
        return self.sources("price", key) + (
            f"; {PRICED_REGION} price used for {region}" if is_fallback else ""
        )

    def _of(self, item: str, region: str) -> str:
        item = normalised(item)
        regional_key = priced_in(item, normalised(region))
        return regional_key if regional_key in self._tables["price"] else item

    def traffic(self, quantity: str) -> NDArray[np.float64]:
        return self._draw("traffic", quantity)

    def sources(self, table: str, *names: str) -> str:
        """Return the distinct sources of these rows, with their dates where known."""
        return "; ".join(dict.fromkeys(self._tables[table][name].source for name in names))

    def zeros(self) -> NDArray[np.float64]:
        import numpy as np

        return np.zeros(self.count)

    def _draw(self, table: str, name: str) -> NDArray[np.float64]:
        key = (table, name)
        if key not in self._drawn:
            import numpy as np

            row = self._tables[table][name]
            # A stream per row, named by the row, so that a new row does not change the others' draws.
            rng = np.random.default_rng([self.seed, *f"{table}/{name}".encode()])
            self._drawn[key] = triangle(rng.random(self.count), row.low, row.mid, row.high)
        return self._drawn[key]

    def triangle(self, name: str, row: Row) -> NDArray[np.float64]:
        """Sample a row from another table. `name` identifies its random stream."""
        self._tables.setdefault("other", {})[name] = row
        return self._draw("other", name)
