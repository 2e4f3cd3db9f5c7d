"""What the cluster costs in a month, cloud and rack alike, item by item."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

from meshlab.model import Estimate, Topology
from meshlab.planning.cost.aws import aws_lines
from meshlab.planning.cost.clouds import cloud_lines
from meshlab.planning.cost.draws import Draws
from meshlab.planning.cost.line import Line, unpriced
from meshlab.planning.cost.rack import rack_lines
from meshlab.planning.worlds import WORLDS

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.planning.tables import Row


@dataclass(frozen=True)
class CostItem:
    """One cost item: quantity, unit, and USD per month with a 90 % interval.

    ``missing`` lists unknown prices and how to supply them. If it is set on the total, that is a lower bound.
    """

    item: str
    count: float
    unit: str
    monthly: Estimate
    source: str
    missing: tuple[str, ...] = ()

    def to_dict(self) -> dict[str, Any]:
        """Return JSON-compatible data; an unknown price becomes None."""
        unknown = self.missing and not self.monthly.high
        return {
            **asdict(self),
            "monthly": None if unknown else asdict(self.monthly),
            "missing": list(self.missing),
        }


def monthly_cost(
    topology: Topology, *, samples: int = WORLDS, seed: int = 0, live_prices: dict[str, Row] | None = None
) -> tuple[CostItem, ...]:
    """Return the monthly cost items in USD, followed by their total.

    Prices come from ``data/prices.csv`` and traffic volumes from ``data/traffic.csv``. Items without a price are
    listed too, and make the total a lower bound.

    Parameters
    ----------
    live_prices
        Overrides for rows of the price table, with the same keys (see `meshlab.live.aws.prices`).
    """
    draws = Draws(samples, seed, live_prices)
    method = f"{samples} samples, seed {seed}"
    lines = list(_lines(topology, draws))
    items = [
        CostItem(
            line.item,
            line.count,
            line.unit,
            Estimate.of(line.monthly, method=method),
            line.source,
            (line.missing,) if line.missing else (),
        )
        for line in lines
    ]
    return (*items, _total(lines, draws))


def monthly_total(topology: Topology, draws: Draws) -> CostItem:
    """Gives the last line of the bill alone, in worlds that are drawn already."""
    return _total(list(_lines(topology, draws)), draws)


def monthly_worlds(topology: Topology, draws: Draws) -> tuple[NDArray[np.float64], dict[str, float]]:
    """Gives the whole bill in USD a month, one value per world, and what has no price: how many of what.

    The same draws make two designs comparable; where both have as many without a price, their difference is whole.
    """
    lines = list(_lines(topology, draws))
    return _sum(lines, draws), {line.missing: line.count for line in lines if line.missing}


def _total(lines: list[Line], draws: Draws) -> CostItem:
    method = f"{draws.count} samples, seed {draws.seed}"
    missing = tuple(line.missing for line in lines if line.missing)
    return CostItem("total", 1, "", Estimate.of(_sum(lines, draws), method=method), "", missing)


def _sum(lines: list[Line], draws: Draws) -> NDArray[np.float64]:
    return sum((line.monthly for line in lines), start=draws.zeros())


def _lines(topology: Topology, draws: Draws) -> Iterator[Line]:
    yield from aws_lines(topology, draws)
    yield from cloud_lines(topology, draws)
    yield from rack_lines(topology, draws)
    if topology.orchestrator:
        price = topology.orchestrator.monthly_cost
        if price:
            yield Line("Omni subscription", 1, "month", draws.zeros() + price, "the spec")
        else:
            how = "set `orchestrator.monthly-cost` in the spec"
            yield unpriced("Omni subscription", 1, "month", how, draws)
