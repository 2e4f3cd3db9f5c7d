"""Set the owner's invoices against the bill that was predicted."""

import re
from calendar import monthrange
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from statistics import fmean

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.messages.suggestions import suggest_names
from meshlab.capacity.cost.line import HOURS_PER_MONTH, USER_PRICES_LABEL, BillLine
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.model import Estimate, Site, Topology
from meshlab.model.tables.invoices import Charges, load_invoices

_TOLERANCE = 0.02
_TOLERANCE_USD = 1.0
"""An invoice may leave its range by these margins, because a stated price has no range and is often rounded."""
_TRAFFIC_UNITS = ("GB", "TB", "Mbps")
_AWS_NAMES = ("AWS", "Amazon", "Amazon AWS", "Amazon Web Services")
_LEGAL_FORMS = frozenset({"inc", "llc", "ltd", "limited", "corp", "gmbh", "ag", "sarl", "sas", "bv"})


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
    parts = _match_lines(_to_words(item), lines, topology)
    if not parts:
        known = (
            *(line.item for line in lines),
            *(m.name for m in topology.machines),
            *_index_sites(topology),
        )
        names = suggest_names(item, known)
        advice = (
            f"rename it, perhaps to {names[0]!r}"
            if names
            else "name a provider, a site, a machine or an item of the bill, or count it in a site's `monthly-cost`"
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
        largest, _ = max(parts, key=lambda part: part[0].monthly.mean())
        advice = f"correct the parts that differ; each can be an item of its own, such as {largest.item!r}"
    return InvoicedItem(item, usd, predicted, name, advice)


def _match_lines(item: str, lines: Sequence[BillLine], topology: Topology) -> list[tuple[BillLine, float]]:
    """Return the lines that an item covers, each with its share: by name, by seller, or by some of their words."""
    if named := [(line, 1.0) for line in lines if item in (_to_words(line.item), "total")]:
        return named
    machine = next(
        (m.name for m in topology.machines if item.removeprefix("machine ") == _to_words(m.name)), ""
    )
    if machine:
        charged = (line for line in lines if machine in line.shares)
        return [(line, line.shares[machine] / sum(line.shares.values())) for line in charged]
    sites = _index_sites(topology)
    if seller := max((name for name in sites if f"{item} ".startswith(f"{name} ")), key=len, default=""):
        # The rest of "AWS EC2" selects lines, but that of "Acme Hosting Ltd" belongs to the name.
        rest = "" if item.split()[-1] in _LEGAL_FORMS else item.removeprefix(seller).strip()
        selected = (line for line in lines if not rest or _has_words(line, rest))
        shares = ((line, _compute_share(line, sites[seller], topology)) for line in selected)
        if parts := [(line, share) for line, share in shares if share]:
            return parts
    return [(line, 1.0) for line in lines if _has_words(line, item)]


def _to_words(text: str) -> str:
    """Return a name in lower case and without punctuation, so that ``DC 1`` equals ``dc-1``."""
    return " ".join(re.findall(r"[^\W_]+", text.lower().replace(".", "")))


def _has_words(line: BillLine, words: str) -> bool:
    return f" {words} " in f" {_to_words(line.item)} "


def _index_sites(topology: Topology) -> dict[str, set[str]]:
    """Return the sites that each name of a site or a provider stands for."""
    sites: dict[str, set[str]] = {}
    for site in topology.sites:
        for name in filter(None, (site.name, site.provider, *(_AWS_NAMES if _is_aws(site) else ()))):
            sites.setdefault(_to_words(name), set()).add(site.name)
    return sites


def _is_aws(site: Site) -> bool:
    return site.place == "aws-region" or site.provider == "aws"


def _compute_share(line: BillLine, sites: Collection[str], topology: Topology) -> float:
    """Return the part of a line that some sites are charged. A line that sites share is divided by their machines."""
    weights = [(m.site, line.shares[m.name]) for m in topology.machines if m.name in line.shares]
    if not weights and line.billed_by:
        is_payer = _is_aws if line.billed_by == "aws" else lambda site: site.place == "datacentre"
        weights = [(s.name, len(topology.machines_in(s.name))) for s in topology.sites if is_payer(s)]
    elif not weights:
        owners = (names for name, names in _index_sites(topology).items() if _has_words(line, name))
        weights = [(site, 1) for site in next(owners, ())]
    total = sum(weight for _, weight in weights)
    return sum(weight for site, weight in weights if site in sites) / total if total else 0.0


def _name_inputs(line: BillLine, sampler: PriceSampler) -> str:
    """Name the rows of the price table that a line cites, or else the key of the spec."""
    rows = [key.split()[0] for key, row in sampler.get_used_prices().items() if row.source in line.source]
    if not rows:
        return f"its `monthly-cost` in {line.source}"
    # Rows can share a source, as instance types do.
    rows = [row for row in rows if row in line.item.lower()] or rows
    text = f"{join_truncated(rows)} in {USER_PRICES_LABEL}"
    return f"{text}, or measure the traffic" if line.unit in _TRAFFIC_UNITS else text
