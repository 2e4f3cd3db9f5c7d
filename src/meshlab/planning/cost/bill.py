"""The itemised monthly cost of a cluster, in the cloud and on premises."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

from meshlab.model import Estimate, Machine, Topology
from meshlab.model.components import Host
from meshlab.planning.cost.aws import aws_lines
from meshlab.planning.cost.clouds import cloud_lines
from meshlab.planning.cost.line import GIB, TABLE, Line, has_own_price, hourly, unpriced
from meshlab.planning.cost.price_sampling import Draws
from meshlab.planning.cost.rack import rack_lines
from meshlab.planning.sampling import WORLDS
from meshlab.review.interface import names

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

    Prices come from the spec, the user's tables and ``data/prices.csv``, in that order. Items without a price are
    listed too, and make the total a lower bound.

    Parameters
    ----------
    live_prices
        Overrides for rows of the price table, with the same keys (see `meshlab.live.aws.prices`).
    """
    sampler = Draws(samples, seed, live_prices, topology=topology)
    method = f"{samples} samples, seed {seed}"
    lines = list(_lines(topology, sampler))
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
    return (*items, _total(lines, sampler))


def monthly_total(topology: Topology, draws: Draws) -> CostItem:
    """Return only the bill's total, using an existing sampler."""
    return _total(list(_lines(topology, draws)), draws)


def monthly_worlds(topology: Topology, draws: Draws) -> tuple[NDArray[np.float64], dict[str, float]]:
    """Return samples of the total in USD per month, and the quantity of each unpriced item.

    Use one sampler to compare two designs. Their cost difference is complete if their unpriced items are equal.
    """
    lines = list(_lines(topology, draws))
    return _sum(lines, draws), {line.missing: line.count for line in lines if line.missing}


def _total(lines: list[Line], draws: Draws) -> CostItem:
    method = f"{draws.count} samples, seed {draws.seed}"
    missing = tuple(line.missing for line in lines if line.missing)
    return CostItem("total", 1, "", Estimate.of(_sum(lines, draws), method=method), "", missing)


def _sum(lines: list[Line], draws: Draws) -> NDArray[np.float64]:
    return sum((line.monthly for line in lines), start=draws.zeros())


def _own_prices(topology: Topology, draws: Draws) -> Iterator[Line]:
    """Yield hosts, and machines with their own price. That price includes disks; a host's includes its machines."""
    names_by_price: dict[tuple[str, float], list[str]] = {}
    components: tuple[Host | Machine, ...] = (*topology.hosts, *topology.machines)
    for component in components:
        if draws.stated(component.name):
            yield hourly(f"{component.kind} {component.name}", component.name, 1, draws)
        elif component.monthly_cost is not None:
            names_by_price.setdefault((component.kind, component.monthly_cost), []).append(component.name)
        elif isinstance(component, Host):
            guests = topology.machines_in(component.name)
            if not guests or not all(has_own_price(machine, draws) for machine in guests):
                yield unpriced(
                    f"host {component.name}", 1, "piece", "set its `monthly-cost` in the spec", draws
                )
    for (kind, price), members in names_by_price.items():
        listed = names(members if len(members) < 5 else [*members[:3], f"{len(members) - 3} more"])
        label = f"{kind}{'s' if len(members) > 1 else ''} {listed}"
        yield Line(label, len(members), "piece", draws.zeros() + price * len(members), "the spec")


def _claims(topology: Topology, draws: Draws) -> Iterator[Line]:
    """Yield the persistent volumes that are not on the machines' disks."""
    for kind in ("zonal", "network"):
        sizes = (
            volume.size * (1 if volume.shared else len(workload.bound))
            for workload in topology.all_workloads
            for volume in workload.claims
            if volume.type == kind
        )
        name = f"{kind} persistent volumes"
        item = f"{kind}-volume"
        size_gib = sum(sizes) / GIB
        if size_gib and draws.priced(item):
            yield Line(name, size_gib, "GiB", draws.price(item) * size_gib, draws.price_source(item))
        elif size_gib:
            yield unpriced(name, size_gib, "GiB", f"add {item} to {TABLE}, in USD/GB-month", draws)


def _lines(topology: Topology, draws: Draws) -> Iterator[Line]:
    yield from _own_prices(topology, draws)
    yield from _claims(topology, draws)
    yield from aws_lines(topology, draws)
    yield from cloud_lines(topology, draws)
    yield from rack_lines(topology, draws)
    if topology.orchestrator:
        price = topology.orchestrator.monthly_cost
        if price:
            yield Line("Omni subscription", 1, "month", draws.zeros() + price, "the spec")
        elif draws.stated("omni"):
            yield Line("Omni subscription", 1, "month", draws.price("omni"), draws.price_source("omni"))
        else:
            hint = "set `orchestrator.monthly-cost` in the spec"
            yield unpriced("Omni subscription", 1, "month", hint, draws)
