"""Set the owner's invoices against the bill that was predicted."""

from __future__ import annotations

from calendar import monthrange
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from statistics import fmean

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.messages.suggestions import suggest_names
from meshlab.capacity.cost.line import HOURS_PER_MONTH, USER_PRICES_LABEL, BillLine
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.model import Estimate, Topology
from meshlab.model.tables.invoices import Charges, load_invoices

_TOLERANCE = 0.02
_TOLERANCE_USD = 1.0
"""An invoice may leave its range by these margins, because a stated price has no range and is often rounded."""
_TRAFFIC_UNITS = ("GB", "TB", "Mbps")


@dataclass(frozen=True)
class InvoicedItem:
    """The mean of an item's monthly invoices, and what was `predicted` for it; None if that has no price.

    `line` names the item of the bill that it belongs to, or is empty if it covers none or several.
    `advice` names the input to correct, and is empty if the invoices are within the predicted range.
    """

    item: str
    usd_per_month: float
    predicted: Estimate | None
    line: str
    advice: str

    def describe(self) -> str:
        text = f"the invoices for {self.item} average {self.usd_per_month:,.0f} USD per month"
        if self.predicted is None:
            return f"{text}, which was not predicted: {self.advice}"
        low, high = (f"{usd:,.0f}" for usd in (self.predicted.low, self.predicted.high))
        side = "above" if self.usd_per_month > self.predicted.high else "below"
        return f"{text}, {side} the predicted {low if low == high else f'{low} to {high}'}: {self.advice}"


def check_invoices(topology: Topology, bill: Iterable[BillLine], sampler: PriceSampler) -> list[InvoicedItem]:
    """Return each invoiced item beside its part of the bill. No invoice has the depreciation of a purchase."""
    invoices = load_invoices(topology)
    if not invoices:
        return []
    lines = [line for line in bill if not line.is_depreciation]
    return [_check_item(item, charges, lines, topology, sampler) for item, charges in invoices.items()]


def _check_item(
    item: str, charges: Charges, lines: Sequence[BillLine], topology: Topology, sampler: PriceSampler
) -> InvoicedItem:
    usd = fmean(charges.values())
    parts = _match_lines(item.lower(), lines, topology)
    if not parts:
        names = suggest_names(item, [*(line.item for line in lines), *(m.name for m in topology.machines)])
        advice = (
            f"rename it, perhaps to {names[0]!r}"
            if names
            else "name a machine or an item of the bill, or count it in a site's `monthly-cost`"
        )
        return InvoicedItem(item, usd, None, "", advice)
    name = parts[0][0].item if len(parts) == 1 else ""
    hints = "; ".join(dict.fromkeys(line.source for line, _ in parts if line.missing))
    if all(line.missing for line, _ in parts):
        return InvoicedItem(item, usd, None, name, hints)
    hours = 24 * fmean(monthrange(month.year, month.month)[1] for month in charges)
    amounts = (
        line.monthly * share * (hours / HOURS_PER_MONTH if line.is_hourly else 1) for line, share in parts
    )
    predicted = Estimate.from_samples(sum(amounts, start=sampler.zeros()))
    margin = max(_TOLERANCE * predicted.mid, _TOLERANCE_USD)
    if predicted.low - margin <= usd <= predicted.high + margin:
        advice = ""
    elif hints and usd > predicted.high:
        advice = f"the prediction lacks prices; {hints}"
    elif name:
        advice = f"correct {_name_inputs(parts[0][0], sampler)}"
    else:
        advice = f"state its parts as items, such as {max(parts, key=lambda part: part[0].monthly.mean())[0].item!r}"
    return InvoicedItem(item, usd, predicted, name, advice)


def _match_lines(item: str, lines: Sequence[BillLine], topology: Topology) -> list[tuple[BillLine, float]]:
    """Return the lines that an item covers, each with the share of it: by its name, a machine, or some of its words."""
    if named := [(line, 1.0) for line in lines if item in (line.item.lower(), "total")]:
        return named
    machine = next((m.name for m in topology.machines if item.removeprefix("machine ") == m.name.lower()), "")
    if machine:
        charged = (line for line in lines if machine in line.shares)
        return [(line, line.shares[machine] / sum(line.shares.values())) for line in charged]
    return [(line, 1.0) for line in lines if f" {item} " in f" {line.item.lower().replace(',', '')} "]


def _name_inputs(line: BillLine, sampler: PriceSampler) -> str:
    """Name the rows of the price table that a line cites, or else the key of the spec."""
    rows = [key.split()[0] for key, row in sampler.get_used_prices().items() if row.source in line.source]
    if not rows:
        return f"its `monthly-cost` in {line.source}"
    # Rows can share a source, as instance types do.
    rows = [row for row in rows if row in line.item.lower()] or rows
    text = f"{join_truncated(rows)} in {USER_PRICES_LABEL}"
    return f"{text}, or measure the traffic" if line.unit in _TRAFFIC_UNITS else text
