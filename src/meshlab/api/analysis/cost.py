"""The monthly bill (`Cluster.cost`)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Any

from meshlab.api import arguments
from meshlab.api.result import Result, build_frame, finish_plot
from meshlab.model import InputError, Topology
from meshlab.model.errors import LiveError
from meshlab.model.scope import compute_scope
from meshlab.planning.capacity.dated_demand import without_planned
from meshlab.planning.cost import CostItem, monthly_cost
from meshlab.planning.cost.allocation import allocate_bill
from meshlab.planning.cost.price_notes import list_bill_notes
from meshlab.planning.cost.price_sampling import PriceSampler
from meshlab.planning.reference_date import today
from meshlab.planning.report import formatting

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.live.aws.session import AwsSession
    from meshlab.planning.tables import RangeRow

_ALLOCATION_NOTE = (
    "pods pay for their requests or their use, whichever is higher; idle is the rest of the workers, including the "
    "N+1 reserve; shared is the control plane, node disks and the network"
)


def _fetch_live_prices(
    topology: Topology, aws: AwsSession, required: bool
) -> tuple[dict[str, RangeRow], tuple[str, ...]]:
    from meshlab.live.aws.prices import fetch_topology_prices

    try:
        return fetch_topology_prices(aws, topology)
    except LiveError as error:
        if required:
            raise
        return {}, (f"bundled prices are used because the AWS Pricing API failed: {error}",)
    finally:
        aws.close()


def _divide_bill(topology: Topology, by: str, sampler: PriceSampler) -> dict[str, tuple[float, float]]:
    """Return the total and its part for volumes, in USD per month: largest first, then idle and shared."""
    allocation = allocate_bill(topology, sampler)
    rest = {"idle": (allocation.idle, 0.0), "shared": (allocation.shared, 0.0)}
    shares: dict[str, tuple[float, float]] = {}
    for workload in topology.all_workloads:
        name = workload.namespace if by == "namespace" else workload.part_of or workload.name
        name += f" ({by})" if name in rest else ""
        total_usd, volumes_usd = shares.get(name, (0.0, 0.0))
        volumes = allocation.volumes[workload.name]
        shares[name] = (total_usd + allocation.nodes[workload.name] + volumes, volumes_usd + volumes)
    return dict(sorted(shares.items(), key=lambda item: -item[1][0])) | rest


class Cost(Result):
    """The monthly bill, `by` item, namespace or workload. Returned by `Cluster.cost`.

    With `aws`, prices come from the Pricing API and the session is then closed. If the API fails, the error is
    raised when `required` is true; otherwise the bundled prices apply.
    """

    def __init__(
        self,
        topology: Topology,
        *,
        samples: int,
        seed: int,
        aws: AwsSession | None = None,
        required: bool = True,
        by: str = "item",
    ) -> None:
        if by not in ("item", "namespace", "workload"):
            raise InputError.single(
                "by", f"cannot divide the bill by {by!r}", "use item, namespace or workload"
            )
        topology = without_planned(topology, today())
        samples, seed = arguments.check_sampling(samples, seed)
        live_prices, notes = _fetch_live_prices(topology, aws, required) if aws else ({}, ())
        *self._items, self._total = monthly_cost(
            topology, samples=samples, seed=seed, live_prices=live_prices
        )
        self._notes = (*notes, *list_bill_notes(topology, live_prices))
        self._by = by
        self._shares: dict[str, tuple[float, float]] = {}
        if by != "item":
            self._shares = _divide_bill(
                topology, by, PriceSampler(samples, seed, live_prices, topology=topology)
            )
            self._notes += (_ALLOCATION_NOTE, *compute_scope(topology).notes)
        self._samples = samples
        self._seed = seed

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON document of ``meshlab cost``."""
        return {
            "answer": self.title,
            "by": self._by,
            "shares": [
                {"name": name, "usd_per_month": usd, "volumes_usd_per_month": volumes_usd}
                for name, (usd, volumes_usd) in self._shares.items()
            ],
            "currency": "USD",
            "worlds": self._samples,
            "seed": self._seed,
            "items": [item.to_dict() for item in self._items],
            "total": asdict(self._total.monthly),
            "total_is_at_least": bool(self._total.missing),
            "not_in_it": list(self._total.missing),
            "notes": list(self._notes),
        }

    @property
    def total_usd_per_month(self) -> float:
        """The median total of the items that have a price."""
        return self._total.monthly.mid

    @property
    def title(self) -> str:
        if all(item.missing for item in self._items):
            return "The cost is unknown: nothing in the spec has a price"
        total = self._total.monthly
        title = f"The cluster costs about {total.mid:,.0f} USD per month"
        if total.high - total.low > 0.05 * total.mid:
            title += f" ({total.low:,.0f} to {total.high:,.0f})"
        if count := len(self._total.missing):
            title += f", plus {formatting.counted(count, 'item')} without a price"
        if len(self._shares) > 2:
            name, (usd, _) = next(iter(self._shares.items()))
            idle_usd, _ = self._shares["idle"]
            return f"{title}. Of that, {idle_usd:,.0f} USD is idle; the largest {self._by} is {name} at {usd:,.0f} USD"
        largest = max(self._items, key=lambda item: item.monthly.mid)
        return f"{title}. The largest item is {formatting.cost_item(largest.item)} at {largest.monthly.mid:,.0f} USD"

    @property
    def notes(self) -> Sequence[str]:
        return (*(f"Excludes {text}" for text in self._total.missing), *self._notes)

    def to_frame(self) -> pd.DataFrame:
        """Return the median and the 90 % interval of each item in USD per month; NaN without a price.

        By namespace or workload, return the cost of each and its part for volumes. These rows add up to the total.
        """
        if self._shares:
            shares = ((name, *amounts) for name, amounts in self._shares.items())
            return build_frame(
                shares, {self._by: str, "usd_per_month": float, "volumes_usd_per_month": float}
            )
        rows = []
        for item in self._items:
            prices = (item.monthly.mid, item.monthly.low, item.monthly.high)
            rows.append(
                (
                    formatting.cost_item(item.item),
                    item.count,
                    item.unit,
                    *(None if item.missing else p for p in prices),
                )
            )
        numeric_columns = dict.fromkeys(("usd_per_month", "p05_usd_per_month", "p95_usd_per_month"), float)
        return build_frame(rows, {"item": str, "quantity": float, "unit": str, **numeric_columns})

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame()
        if not self._shares:
            frame = frame[["quantity", "unit", "usd_per_month"]].replace(
                {"unit": {"piece": "", "server": ""}}
            )
        return frame.sort_values("usd_per_month", ascending=False, kind="stable")

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the items, largest first, on `ax` or on a new figure."""
        from meshlab.views.plots.plan_figures import plot_cost

        shares = [
            CostItem(name, 1, "", replace(self._total.monthly, low=usd, mid=usd, high=usd), "")
            for name, (usd, _) in self._shares.items()
        ]
        return finish_plot(plot_cost(shares or self._items, self._total, ax), ax)
