"""The monthly bill (`Cluster.cost`)."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Any, NamedTuple

from meshlab.api import arguments
from meshlab.api.result import (
    SHOWN,
    Columns,
    DisplayRows,
    Result,
    as_warnings,
    build_frame,
    build_text_frame,
    finish_plot,
    format_name_list,
    mark_scope_notes,
    reword_note,
    tabulate_items,
)
from meshlab.base.errors import LiveError
from meshlab.base.messages.sanitize import format_count
from meshlab.capacity.cost import CostItem, monthly_cost
from meshlab.capacity.cost.allocation import allocate_bill
from meshlab.capacity.cost.bill import iter_bill_lines
from meshlab.capacity.cost.invoices import check_invoices
from meshlab.capacity.cost.price_notes import split_bill_notes
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.report import formatting
from meshlab.model import InputError, Topology
from meshlab.model.resolved_design import resolve

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.live.aws.session import AwsSession
    from meshlab.model.tables.loading import RangeRow

_WITHOUT_CENTS_USD = 10
_SMALLEST_SHOWN_USD = 1
_MAX_SHOWN_ITEMS = 5
_MAX_SHOWN_SHARES = 10
_ALLOCATION_NOTE = (
    "pods pay for their requests or their use, whichever is higher, and chains also for their unused capacity and "
    "traffic; idle is the rest of the workers, including the N+1 reserve; shared is the control plane, node disks "
    "and the network"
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


class _Share(NamedTuple):
    """A part of the bill. `is_at_least` means that some of it has no price. An amount is None if none of it has one."""

    usd_per_month: float | None
    volumes_usd_per_month: float | None = 0.0
    is_at_least: bool = False


def _divide_bill(topology: Topology, by: str, sampler: PriceSampler) -> dict[str, _Share]:
    """Return the shares: largest first, then idle and shared."""
    allocation = allocate_bill(topology, sampler)

    def unless_unknown(usd: float, is_incomplete: bool) -> float | None:
        return None if is_incomplete and not usd else usd

    rest = {
        name: _Share(unless_unknown(usd, is_incomplete), 0.0, is_incomplete)
        for name, usd, is_incomplete in (
            ("idle", allocation.idle, allocation.is_idle_incomplete),
            ("shared", allocation.shared, allocation.is_shared_incomplete),
        )
    }
    members: dict[str, list[str]] = {}
    for workload in topology.all_workloads:
        name = workload.namespace if by == "namespace" else (workload.part_of or workload.name)
        if name in rest:  # such as a namespace that is called "shared"
            name = f"{name} ({by})"
        members.setdefault(name, []).append(workload.name)
    shares = {}
    for name, workloads in members.items():
        volumes_usd = sum(allocation.volumes[member] for member in workloads)
        is_incomplete = not allocation.incomplete.isdisjoint(workloads)
        shares[name] = _Share(
            unless_unknown(sum(map(allocation.get_total, workloads)), is_incomplete),
            unless_unknown(volumes_usd, not allocation.unpriced_volumes.isdisjoint(workloads)),
            is_incomplete,
        )
    return dict(_rank_shares(shares)) | rest


def _rank_shares(shares: dict[str, _Share]) -> list[tuple[str, _Share]]:
    names = sorted(shares, key=lambda name: -(shares[name].usd_per_month or 0.0))
    return [(name, shares[name]) for name in names]


def _format_usd(usd: float, largest_usd: float = 0.0) -> str:
    """Format an amount with the precision that suits it, or the largest amount of its range."""
    has_cents = 0 < max(usd, largest_usd) < _WITHOUT_CENTS_USD
    return f"{usd:.2f}" if has_cents else f"{usd:,.0f}"


def _format_price(item: CostItem) -> str:
    """Format the median, with its interval unless both ends look the same."""
    if item.missing:
        return "unknown"
    price = item.monthly
    low, mid, high = (_format_usd(usd, price.high) for usd in (price.low, price.mid, price.high))
    return mid if low == high else f"{mid} ({low} to {high})"


def _format_share(usd: float | None, is_at_least: bool = False) -> str:
    return "unknown" if usd is None else f"{'≥' if is_at_least else ''}{_format_usd(usd)}"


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
        topology = resolve(topology).topology
        samples, seed = arguments.check_sampling(samples, seed)
        live_prices, notes = _fetch_live_prices(topology, aws, required) if aws else ({}, ())
        *self._items, self._total = monthly_cost(
            topology, samples=samples, seed=seed, live_prices=live_prices
        )
        warnings, assumptions = split_bill_notes(topology, live_prices)
        sampler = PriceSampler(samples, seed, live_prices, topology=topology)
        bill = (
            replace(line, item=formatting.cost_item(line.item)) for line in iter_bill_lines(topology, sampler)
        )
        self._invoices = check_invoices(topology, bill, sampler)
        surprises = (invoice.describe() for invoice in self._invoices if invoice.advice)
        self._notes = (*as_warnings((*surprises, *notes, *warnings)), *assumptions)
        self._by = by
        self._shares: dict[str, _Share] = {}
        if by != "item":
            self._shares = _divide_bill(topology, by, sampler)
            if names := [name for name, share in self._shares.items() if share.is_at_least]:
                self._notes += (
                    f"unknown or too low, for lack of a price or size: {format_name_list(names)}",
                )
            self._notes += (_ALLOCATION_NOTE, *mark_scope_notes(resolve(topology).coverage))
        self._samples = samples
        self._seed = seed

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON document of ``meshlab cost``."""
        return {
            "answer": self.title,
            "by": self._by,
            "shares": [{"name": name, **share._asdict()} for name, share in self._shares.items()],
            "currency": "USD",
            "worlds": self._samples,
            "seed": self._seed,
            "items": [item.to_dict() for item in self._items],
            "total": asdict(self._total.monthly),
            "total_is_at_least": bool(self._total.missing),
            "not_in_it": list(self._total.missing),
            "invoices": [asdict(invoice) for invoice in self._invoices],
            "notes": list(self._notes),
        }

    @property
    def total_usd_per_month(self) -> float:
        """The median total of the items that have a price."""
        return self._total.monthly.mid

    @property
    def _answer(self) -> str:
        if all(item.missing for item in self._items):
            return "The cost is unknown: nothing in the spec has a price"
        total = self._total.monthly
        title = f"The cluster costs about {total.mid:,.0f} USD per month"
        if total.high - total.low > 0.05 * total.mid:
            title += f" ({total.low:,.0f} to {total.high:,.0f})"
        if count := len(self._total.missing):
            title += f", plus {format_count(count, 'item')} without a price"
        if self._invoices:
            count = sum(bool(invoice.advice) for invoice in self._invoices)
            title += (
                f". Its invoices differ from that in {count} of {format_count(len(self._invoices), 'item')}"
            )
        return title

    @property
    def notes(self) -> Sequence[str]:
        missing = (f"No price for {text}" for text in self._total.missing)
        notes = (*missing, *self._notes, *self._explain_total())
        return tuple(reword_note(note, formatting.to_sentence(note)) for note in notes)

    def _explain_total(self) -> list[str]:
        """Return a note if the items do not add up to the total."""
        items_usd = round(sum(item.monthly.mid for item in self._items))
        if self._shares or items_usd == round(self.total_usd_per_month):
            return []
        return [
            f"The rows add up to {items_usd:,} USD. Each row and the total is a median of uncertain prices, "
            "and medians do not add up exactly"
        ]

    def to_frame(self) -> pd.DataFrame:
        """Return the median and the 90 % interval of each item in USD per month; NaN without a price.

        By namespace or workload, return the cost of each and its part for volumes. These rows add up to the total.

        With invoices, each item has its ``invoiced_usd_per_month``, and an ``input_to_correct`` if that is outside its
        range. An invoiced item that covers several items of the bill, or none, gets a row of its own.
        """
        if self._shares:
            shares = ((name, usd, volumes_usd) for name, (usd, volumes_usd, _) in self._shares.items())
            return build_frame(
                shares, {self._by: str, "usd_per_month": float, "volumes_usd_per_month": float}
            )
        columns: Columns = {
            "item": (str, lambda item: formatting.cost_item(item.item)),
            "quantity": (float, lambda item: item.count),
            "unit": (str, lambda item: item.unit),
            "usd_per_month": (float, lambda item: item.monthly.mid),
            "p05_usd_per_month": (float, lambda item: item.monthly.low),
            "p95_usd_per_month": (float, lambda item: item.monthly.high),
        }
        frame = tabulate_items(self._items, columns)
        is_unpriced = [bool(item.missing) for item in self._items]
        frame.loc[is_unpriced, ["usd_per_month", "p05_usd_per_month", "p95_usd_per_month"]] = math.nan
        return self._add_invoices(frame) if self._invoices else frame

    def _add_invoices(self, frame: pd.DataFrame) -> pd.DataFrame:
        amounts: dict[str, float] = {}
        advice: dict[str, list[str]] = {}
        for invoice in self._invoices:
            label = invoice.line or invoice.item
            amounts[label] = amounts.get(label, 0.0) + invoice.usd_per_month
            if invoice.advice:
                advice.setdefault(label, []).append(invoice.advice)
        # A label of the bill can repeat, so the rows are added one by one instead of by `reindex`.
        for label in amounts:
            if label not in frame.index:
                frame.loc[label, "unit"] = ""
        frame["invoiced_usd_per_month"] = [amounts.get(label, math.nan) for label in frame.index]
        frame["input_to_correct"] = ["; ".join(dict.fromkeys(advice.get(label, ()))) for label in frame.index]
        return frame

    def _rank_items(self) -> list[CostItem]:
        return sorted(self._items, key=lambda item: (not item.missing, -item.monthly.mid))

    def _list_amounts(self) -> list[float | None]:
        """Return the USD per month of each displayed row; None without a price."""
        if self._shares:
            return [share.usd_per_month for _, share in _rank_shares(self._shares)]
        return [None if item.missing else item.monthly.mid for item in self._rank_items()]

    def _split_rows(self) -> DisplayRows:
        """Add the subtotal to the count of the folded rows."""
        rows = super()._split_rows()
        nouns = self._fold_rows(self._display_frame())
        folded_usd = sum(usd or 0.0 for usd, noun in zip(self._list_amounts(), nouns, strict=True) if noun)
        return replace(rows, counts=[f"{count} ({_format_usd(folded_usd)} USD)" for count in rows.counts])

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Show what has no price, and the largest amounts."""
        rows_left = _MAX_SHOWN_SHARES if self._shares else _MAX_SHOWN_ITEMS
        nouns = []
        for usd in self._list_amounts():
            if usd is None:
                nouns.append(SHOWN)
            elif rows_left and usd >= _SMALLEST_SHOWN_USD:
                nouns.append(SHOWN)
                rows_left -= 1
            else:
                nouns.append("smaller item")
        return nouns

    def _display_frame(self) -> pd.DataFrame:
        """Show the largest rows first, after the items without a price, which the total lacks."""
        if self._shares:
            rows = [
                [name, _format_share(usd, is_at_least), _format_share(volumes_usd)]
                for name, (usd, volumes_usd, is_at_least) in _rank_shares(self._shares)
            ]
            return build_text_frame([self._by, "USD per month", "of which volumes"], rows)
        rows = [
            [
                formatting.cost_item(item.item),
                f"{round(item.count, 1):,g} {item.unit}".removesuffix(" piece").removesuffix(" server"),
                _format_price(item),
            ]
            for item in self._rank_items()
        ]
        frame = build_text_frame(["item", "quantity", "USD per month (90 % range)"], rows)
        if self._invoices:
            invoiced = self.to_frame()["invoiced_usd_per_month"].dropna().to_dict()
            frame["invoiced"] = [_format_usd(invoiced[row[0]]) if row[0] in invoiced else "" for row in rows]
        return frame

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the items, largest first, on `ax` or on a new figure."""
        from meshlab.views.plots.plan_figures import plot_cost

        shares = [
            CostItem(name, 1, "", replace(self._total.monthly, low=usd, mid=usd, high=usd), "")
            for name, (usd, *_) in self._shares.items()
            if usd is not None
        ]
        return finish_plot(plot_cost(shares or self._items, self._total, ax), ax)
