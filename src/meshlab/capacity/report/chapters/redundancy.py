"""The section on N+1 capacity: its end and fix per node pool, the exceptions, and the effect of each loss today."""

from collections.abc import Iterator

from meshlab.base.messages.sanitize import format_count
from meshlab.base.reporting.blocks import Basis, Section
from meshlab.capacity.explore.sizing import PoolSizing, Sizing
from meshlab.capacity.forecast.headroom import GROWTH, Headroom, PoolHeadroom
from meshlab.capacity.forecast.overloads import REQUEST_LOAD
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters import capacity
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import TextTable
from meshlab.model.tables.loading import load_prices
from meshlab.simulate.verdict.headlines import describe_effect
from meshlab.simulate.verdict.losses import NO_LOSS, Level
from meshlab.simulate.verdict.row import LossRow, Status
from meshlab.simulate.verdict.table import LossTable

_SURVIVAL_LABELS = {False: "✖ no", None: "▲ unknown", True: "● yes"}
_CHAIN_LABELS = {Status.FAILS: "✖ no", Status.UNKNOWN: "▲ unknown", Status.HOLDS: "● yes"}
_STATUS_LABELS = {
    "lost": "✖ none today",
    "holds": "● holds",
    "no-growth-data": "● holds today",
    "single-node": "▲ single node",
    "unknown": "▲ unknown",
}
_MAX_OPTIONS = 5


def get_basis(results: Answers, sources: Sources) -> Basis:
    """Cite the inputs of the N+1 answer."""
    workloads = format_count(len(results.topology.all_workloads), "workload")
    nodes = format_count(len(results.topology.machines), "node")
    growth = ", ".join(results.sizing.headroom.basis) or "none"
    return sources.basis(
        "n-plus-one",
        sources.cite_spec("requests and node sizes", f"{workloads} on {nodes}"),
        sources.cite_setting("growth data", growth),
        sources.cite_setting("horizon", formatting.span(results.horizon)),
        *sources.cite_examples(results.topology),
        *_cite_purchases(results, sources),
    )


def _cite_purchases(results: Answers, sources: Sources) -> Iterator[str]:
    """Cite the growth of whatever else runs out, and the prices of hardware."""
    sizing = results.sizing
    exhausted = {(item.subject, item.resource) for item in sizing.headroom.exhaustions}
    for runout in results.runouts:
        if (runout.resource.subject, runout.resource.resource) in exhausted:
            yield from capacity.get_resource_basis(runout.resource, sources).sources
    if sizing.fix and sizing.fix.purchase:
        prices = load_prices(results.topology)
        for item in ("server-core", "server-memory", "server-disk", "server-life"):
            yield from sources.cite_matching_rows("prices.csv", prices[item].source, item)


def describe_status(headroom: Headroom | PoolHeadroom) -> str:
    """Return the N+1 status in a few words, after a symbol."""
    if headroom.limited_by == GROWTH:
        return f"✖ {headroom.resource}: {'too small today' if headroom.status == 'lost' else headroom.date}"
    return f"✖ ends on {headroom.date}" if headroom.status == "ends" else _STATUS_LABELS[headroom.status]


def build_section(results: Answers, sources: Sources) -> Section:
    """Return the N+1 tables."""
    basis = get_basis(results, sources)
    tables = (_tabulate_chains(results.table), *_list_tables(results.sizing))
    blocks = (table.cite(basis, sources, "capacity") for table in tables if table.rows)
    return Section("Single losses", tuple(blocks))


def _tabulate_chains(table: LossTable) -> TextTable:
    """Return each chain without a loss, and after each loss that takes a replica or fails requests."""
    rows = []
    for service in table.services:
        every_row = table.list_rows(service)
        rows += [row for row in every_row if row.loss == NO_LOSS or _differs(row, every_row[0])]
    levels = [*Level, None]
    rows.sort(key=lambda row: (row.status is not Status.FAILS, levels.index(row.loss.level)))
    return TextTable(
        "The chains after each single loss today, at their peak; the smallest losses that they do not survive first",
        ("lost", "chain", "survives", "load", "what users see"),
        [_format_loss(row) for row in rows],
    )


def _differs(row: LossRow, usual: LossRow) -> bool:
    return (row.survivors, row.status, row.state) != (usual.survivors, usual.status, usual.state)


def _format_loss(row: LossRow) -> tuple[str, ...]:
    names = formatting.join_names([loss.name for loss in row.losses], 3)
    lost = "nothing" if row.loss == NO_LOSS else f"{row.loss.kind} {names}"
    load = "unknown" if row.load is None else f"{100 * row.load:,.0f} %"
    shown_load = load if row.is_available else ""
    return lost, row.service, _CHAIN_LABELS[row.status], shown_load, describe_effect(row)


def _list_tables(sizing: Sizing) -> Iterator[TextTable]:
    headroom = sizing.headroom.first_limit
    yield TextTable(
        "N+1 capacity by node pool, earliest end first",
        ("pool", "nodes", "N+1 capacity", "limit", "fix"),
        [_format_pool(pool, sizing) for pool in sizing.pools],
    )
    yield TextTable(
        f"Changes that give {sizing.goal}, other than the purchase schedule",
        ("change", "cost"),
        [(option.description, option.price) for option in sizing.options[1:_MAX_OPTIONS]],
    )
    yield TextTable(
        "Exceptions: pods that the N+1 answer does not cover",
        ("workload", "exception", "pods", "reason"),
        [
            (pods.workload, pods.kind.replace("-", " "), str(pods.pods), pods.reason)
            for pods in headroom.exceptions
        ],
    )
    autoscalers = headroom.maxima.workloads if headroom.maxima else ()
    yield TextTable(
        "Autoscalers; the N+1 date uses the current replicas",
        ("workload", "replicas", "maximum"),
        [tuple(map(str, autoscaler)) for autoscaler in autoscalers],
    )
    survival_order = [False, None, True]
    ranked = sorted(
        sizing.losses,
        key=lambda loss: (survival_order.index(loss.survives), not loss.unavailable, -loss.moved),
    )
    yield TextTable(
        "The pods and the quorum after each single loss today, failures first",
        ("lost", "quorum and capacity", "pods moved", "what does not recover"),
        [
            (f"{loss.domain} {loss.name}", _SURVIVAL_LABELS[loss.survives], str(loss.moved), loss.reason)
            for loss in ranked
        ],
    )


def _format_pool(pool: PoolSizing, sizing: Sizing) -> tuple[str, ...]:
    headroom = pool.headroom
    limit = f"{headroom.resource}, by {headroom.limited_by}" if headroom.resource else ""
    is_scheduled = (
        headroom.limited_by == GROWTH
        or (pool.fix and not pool.is_optional)
        or (headroom.limited_by == REQUEST_LOAD and sizing.request_changes)
    )
    fix = f"{pool.fix.description} ({pool.fix.price})" if pool.fix else pool.advice
    if is_scheduled:
        fix = "see the purchase schedule"
    return headroom.name, str(len(headroom.machines)), describe_status(headroom), limit, fix
