"""The section on the monthly bill, and the bill's division into the chains' costs and the shared costs."""

from collections.abc import Mapping

import numpy as np

from meshlab.base.reporting.blocks import Basis, Figure, Number, Section, Table
from meshlab.capacity.cost import CostItem
from meshlab.capacity.cost.allocation import allocate_bill
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.rack import price_rent
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import Row, build_row, to_row
from meshlab.capacity.report.document import numbered
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT

_SHARED = "shared (control plane, network, other)"


def rank_items(results: Answers) -> list[CostItem]:
    """Return the items of the bill, largest first."""
    return sorted(results.bill, key=lambda item: (-item.monthly.mid, item.item))


def build_section(results: Answers, sources: Sources) -> Section:
    """Return the bill, largest item first."""
    total = results.total
    basis = get_total_basis(results, sources)
    amount = ("at least " if total.missing else "", Number(formatting.money(total.monthly.mid), basis))
    rows = [_format_item(item, total, sources) for item in rank_items(results)]
    rows.append(to_row("total", "", amount, Number(_format_interval(total), basis), ""))
    caption = ("Monthly cost in USD, cloud and on-premises, largest item first",)
    table = Table(caption, ("item", "quantity", "USD per month", "p05 to p95", "share"), tuple(rows))
    return Section("Cost", (Figure("cost", ("Monthly cost by item",)), table))


def _format_item(item: CostItem, total: CostItem, sources: Sources) -> Row:
    basis = get_item_basis(item, sources)
    name = numbered(formatting.cost_item(item.item), basis)
    count = f"{item.count:,.0f}" if item.count >= 1000 else f"{item.count:.4g}"
    quantity = Number(f"{count} {item.unit}".removesuffix("piece").strip(), basis)
    if item.missing:
        return to_row(name, quantity, "unknown", "", "")
    share = Number(formatting.share(item.monthly.mid / total.monthly.mid), basis) if total.monthly.mid else ""
    amount = Number(formatting.money(item.monthly.mid), basis)
    return to_row(name, quantity, amount, Number(_format_interval(item), basis), share)


def _format_interval(item: CostItem) -> str:
    low = formatting.money(item.monthly.low)
    high = formatting.money(item.monthly.high)
    return low if low == high else f"{low} to {high}"


def get_item_basis(item: CostItem, sources: Sources) -> Basis:
    """Cite the price, traffic and growth rows that an item's provenance names."""
    row_names = sources.get_row_names(workload.name for workload in sources.topology.workloads)
    rows = [
        *sources.cite_matching_rows("prices.csv", item.source, item.item),
        *sources.cite_matching_rows("traffic.csv", item.source, item.item),
        *sources.cite_matching_rows("growth.csv", item.source, item.item, row_names),
    ]
    return sources.basis("cost", *(rows or [sources.cite_spec(item.item, "", item.source)]))


def get_total_basis(results: Answers, sources: Sources) -> Basis:
    """Cite the sources of the three largest items."""
    keys = [key for item in rank_items(results)[:3] for key in get_item_basis(item, sources).sources]
    return sources.basis("cost", *(keys or sources.get_count_basis().sources))


def split_bill(results: Answers, total_usd: int) -> dict[str, int]:
    """Return the parts of the priced bill in whole USD per month, and then their ``total``; nothing without prices."""
    topology = results.topology
    # The table of chains is computed with the same samples.
    sampler = PriceSampler(DEFAULT_SAMPLE_COUNT, seed=0, topology=topology)
    allocation = allocate_bill(topology, sampler)
    chain_names = {member.name for chain in results.chains for member in chain.members}
    charges = (*allocation.nodes.items(), *allocation.volumes.items(), *allocation.network.items())
    chains_usd = sum(round(chain.usd_per_month or 0) for chain in results.chains if chain.is_main)
    rent_usd = round(sum(float(np.median(line.monthly)) for line in price_rent(topology, sampler)))
    workloads = "other workloads" if results.chains else "workloads"
    parts = {
        workloads: round(sum(usd for name, usd in charges if name not in chain_names)),
        "unused capacity": round(allocation.idle),
        _SHARED: max(round(allocation.shared - rent_usd), 0),
    }
    # Rounding errors go to the largest of the parts that the reader cannot compare with another table or the spec.
    largest = max(parts, key=lambda name: parts[name])
    parts[largest] += total_usd - chains_usd - rent_usd - sum(parts.values())
    amounts = {"chains": chains_usd, **parts, "site rent": rent_usd, "total": total_usd}
    return {name: usd for name, usd in amounts.items() if usd}


def build_parts_table(parts: Mapping[str, int], is_lower_bound: bool, basis: Basis) -> Table | None:
    """Return the parts as one row, or None if there are none."""
    if not parts:
        return None
    caption = f"Today's bill (USD/month{', priced items' if is_lower_bound else ''})"
    return Table((caption,), tuple(parts), (build_row((f"{usd:,}" for usd in parts.values()), basis),))
