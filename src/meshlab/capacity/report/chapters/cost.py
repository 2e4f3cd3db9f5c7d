"""The section on the monthly bill."""

from __future__ import annotations

from meshlab.capacity.cost import CostItem
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import Row, to_row
from meshlab.capacity.report.document import Basis, Figure, Number, Section, Table, numbered


def rank_items(results: Answers) -> list[CostItem]:
    """Return the items of the bill, largest first."""
    return sorted(results.bill, key=lambda item: (-item.monthly.mid, item.item))


def build_section(results: Answers, sources: Sources) -> Section:
    """Return the bill, largest item first."""
    total = results.total
    basis = get_total_basis(results, sources)
    amount = ("at least " if total.missing else "", Number(formatting.money(total.monthly.mid), basis))
    table = Table(
        ("Monthly cost in USD, cloud and on-premises, largest item first",),
        ("item", "quantity", "USD per month", "p05 to p95", "share"),
        (
            *(_format_item(item, total, sources) for item in rank_items(results)),
            to_row("total", "", amount, Number(_format_interval(total), basis), ""),
        ),
    )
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
