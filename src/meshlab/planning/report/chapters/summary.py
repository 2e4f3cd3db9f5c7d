"""The opening of a plan: one page with the orders, the total and the main risks, and then the key results."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING

from meshlab.planning.capacity.demand import RESOURCES
from meshlab.planning.chains import list_unknown_inputs
from meshlab.planning.explore import Exploration
from meshlab.planning.report import formatting
from meshlab.planning.report.answers import Answers
from meshlab.planning.report.chapters import capacity, chains, cost, redundancy, verdict
from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.chapters.tables import build_row
from meshlab.planning.report.document import (
    Basis,
    Block,
    Figure,
    Heading,
    ItemList,
    Line,
    Risk,
    Section,
    Sentence,
    Summary,
    Table,
    Verdict,
    numbered,
    to_plain_text,
)
from meshlab.planning.usage.sample import SAMPLE_USAGE_NOTE

if TYPE_CHECKING:
    from meshlab.planning.explore.sizing import Sizing
    from meshlab.planning.purchasing.schedule import Order, Schedule

MAX_MAIN_RISKS = 3
_MAX_PAGE_WORDS = 325
"""With its title and headings, the first page then has fewer than 400 words."""
_MAX_LINE_WORDS = 35
_WORDS_PER_ROW = 7
_MAX_POOLS = 4
_MAX_LISTED_ORDERS = 4


def summarise(
    results: Answers, sources: Sources, exploration: Exploration | None, risks: Sequence[Risk]
) -> Summary:
    """Return the plan's answer."""
    headline: list[Line] = []
    details: list[Line] = []
    verdicts: list[Verdict] = []
    fix: Line = ()
    if sizing := results.sizing:
        basis = redundancy.get_basis(results, sources)
        answer = numbered(formatting.to_sentence(sizing.headroom.answer), basis)
        fix_mark, fix_text = _describe_fix(sizing)
        fix = numbered(formatting.to_sentence(fix_text), basis)
        headline = [answer, fix] if fix_mark == verdict.NEEDED else [answer]
        if results.schedule and results.schedule.next_order and len(results.schedule.orders) > 1:
            headline = [answer, numbered(formatting.to_sentence(results.schedule.next_order), basis)]
        unknown_inputs = list_unknown_inputs(results.topology, results.chains)
        lines = dict.fromkeys((*_list_purchase_lines(results), *_list_details(sizing), *unknown_inputs))
        details = [numbered(formatting.to_sentence(line), basis) for line in lines]
        verdicts = [
            Verdict(
                "Is there N+1 capacity?",
                "",
                (verdict.assess_n_plus_one(sizing.headroom.first_limit.status),),
                answer,
            ),
            Verdict("What is the fix?", "", (fix_mark,), fix),
        ]
    headline += _describe_earlier_limit(results, sources)
    verdicts += [
        verdict.assess_priority(results, risks, fix, sources),
        *verdict.list_verdicts(results, sources, exploration),
    ]
    return Summary(
        tuple(headline),
        tuple(details),
        tuple(risks[:MAX_MAIN_RISKS]),
        tuple(verdicts),
        chains.build_table(results, sources),
    )


def _list_order_lines(schedule: Schedule) -> list[str]:
    """Return the first orders other than that in the headline, or the deadline of the only one."""
    if len(schedule.orders) == 1:
        return [f"Order by {schedule.orders[0].order_by}"] if schedule.next_order else []
    others = [order for order in schedule.orders if f": {order.description} (" not in schedule.next_order]
    lines = [str(order) for order in others[:_MAX_LISTED_ORDERS]]
    if more := len(others[_MAX_LISTED_ORDERS:]):
        lines.append(f"The purchase schedule has {formatting.counted(more, 'more order')}")
    return lines


def _list_purchase_lines(results: Answers) -> Iterator[str]:
    """Yield the deadlines, the total, how long the budget lasts, and the savings."""
    if schedule := results.schedule:
        yield from _list_order_lines(schedule)
        yield from schedule.notes
    if savings := results.savings:
        yield savings.summary + (
            f". This keeps N+1 capacity through {savings.end}; the schedule does not assume it"
            if savings.change
            else ""
        )
    if SAMPLE_USAGE_NOTE in results.topology.inputs.notes:
        yield SAMPLE_USAGE_NOTE


def _build_order_table(caption: str, orders: Sequence[Order], basis: Basis, headline: str = "") -> Table:
    """Return a row for each order. One that the `headline` describes is not described again."""
    rows = []
    for order in orders:
        bill = "unknown" if order.usd_per_month is None else f"{order.usd_per_month:,.0f}"
        change = ("as above" if f": {order.description} (" in headline else order.description) + (
            f" (about {order.change.purchase:,.0f} USD)" if order.change.purchase else ""
        )
        rows.append(build_row((str(order.order_by), str(order.needed_by), change, bill), basis))
    headings = ("order by", "needed by", "change", "bill afterwards (USD per month)")
    return Table(numbered(caption, basis), headings, tuple(rows))


def _shorten(line: Line, max_words: int) -> Line:
    """Cut a line after some words. The appendix has all of it."""
    for index, part in enumerate(line):
        room = max(max_words - len(to_plain_text(line[:index]).split()), 1)
        if isinstance(part, str) and len(part.split()) > room:
            return (*line[:index], " ".join(part.split(" ")[:room]).replace("`", "") + " …")
    return line


def build_sections(summary: Summary, results: Answers, sources: Sources) -> tuple[Section, Section]:
    """Return the page for whoever signs the order, and the first section of the appendix."""
    basis = redundancy.get_basis(results, sources)
    page: list[Block] = [
        Sentence(_shorten(line, _MAX_LINE_WORDS + 10), lead=True) for line in summary.headline
    ]
    headline = " ".join(to_plain_text(block.line) for block in page if isinstance(block, Sentence))
    tabulated = (
        list(map(formatting.to_sentence, _list_order_lines(results.schedule))) if results.schedule else []
    )
    details = tuple(line for line in summary.details if to_plain_text(line) not in tabulated)
    appendix: list[Block] = [ItemList(details)] if details else []
    chain_cells = [cell for row in summary.chains.rows for cell in row] if summary.chains else []
    closing: list[Block] = []
    lines = results.schedule.notes if results.schedule else []
    if SAMPLE_USAGE_NOTE in results.topology.inputs.notes:
        lines.append(SAMPLE_USAGE_NOTE)
    total_basis = sources.basis(basis.method, *basis.sources, *cost.get_total_basis(results, sources).sources)
    money = [numbered(formatting.to_sentence(line), total_basis) for line in lines]
    closing += [Sentence(line, lead=not number) for number, line in enumerate(money)]
    closing.append(Figure("purchases", ("Use against each limit, and the monthly bill",)))
    risks = tuple(_shorten(risk.line, _MAX_LINE_WORDS) for risk in summary.risks)
    if risks:
        closing += [Heading("Main risks"), ItemList(risks, is_ordered=True)]
    if orders := results.schedule and results.schedule.orders:
        used = sum(
            len(to_plain_text(line).split()) for line in (*chain_cells, *summary.headline, *money, *risks)
        )
        totals = accumulate(len(order.description.split()) + _WORDS_PER_ROW for order in orders)
        count = sum(used + words <= _MAX_PAGE_WORDS for words in totals)
        caption_text = "Purchase schedule, dated for fast growth"
        if count < len(orders):
            rest = f"{caption_text}, continued" if count else caption_text
            appendix.append(_build_order_table(rest, orders[count:], basis))
            caption_text = f"The first {count} of {len(orders)} orders; the appendix has the rest"
        page += [_build_order_table(caption_text, orders[:count], basis, headline)] if count else []
    if summary.chains:
        page.insert(0, summary.chains)
    rows = tuple(((item.topic,), item.mark, item.answer) for item in summary.verdicts if item.topic)
    caption = ("Key results; each number links to its method and its sources",)
    key_results = Table(caption, ("question", "verdict", "answer"), rows)
    return Section("Summary", (*page, *closing)), Section("Appendix", (key_results, *appendix))


def _describe_fix(sizing: Sizing) -> tuple[str, str]:
    """Return a verdict, and the fix with its price or the reason that there is none."""
    status = sizing.headroom.first_limit.status
    if sizing.is_automatic:
        return "● none needed", sizing.fix_lines[0]
    if fix := sizing.fix:
        label = "Fix in case of fast growth" if status == "holds" else "Fix"
        return verdict.NEEDED, f"{label}: {fix.description} ({fix.price})"
    if status in ("lost", "ends"):
        return verdict.NEEDED, next(iter(sizing.fix_lines), "No change of the workers fixes this")
    if status == "unknown":
        return verdict.UNKNOWN, "Whether the workers need a change is unknown"
    return "● none needed", "The workers need no change"


def _list_details(sizing: Sizing) -> Iterator[str]:
    """Yield the qualifications of the answer. Problems that more workers do not solve are risks instead."""
    headroom = sizing.headroom.first_limit
    if sizing.fix:
        yield f"The fix gives {sizing.goal}"
    yield from sizing.fix_lines[1 if sizing.fix or headroom.date else 0 :]
    if headroom.nodes:
        yield headroom.nodes.answer
    yield from sizing.pool_lines[:_MAX_POOLS]
    if len(sizing.pool_lines) > _MAX_POOLS:
        yield f"The full plan lists {formatting.counted(len(sizing.pool_lines) - _MAX_POOLS, 'more node pool')}"
    yield from headroom.caveats
    if headroom.maxima and not headroom.autoscaling and headroom.maxima.fits is not False:
        yield headroom.maxima.summary
    if headroom.coverage:
        yield from (*headroom.coverage.not_ready_notes(), *headroom.coverage.notes)


def _describe_earlier_limit(results: Answers, sources: Sources) -> Iterator[Line]:
    """Yield the CPU or memory of one node, if it probably runs out before the date of the answer."""
    n_plus_one_days = results.sizing.headroom.first_limit.days if results.sizing else float("inf")
    for runout in results.runouts:
        resource = runout.resource
        if resource.within_horizon > 0.5 and runout.p50 < n_plus_one_days and resource.resource in RESOURCES:
            when = (
                f"runs out in {formatting.years(runout.p50)}" if resource.fits else "is already insufficient"
            )
            text = f"But {resource.subject}'s {resource.resource} {when}."
            yield numbered(text, capacity.get_resource_basis(resource, sources))
            return
