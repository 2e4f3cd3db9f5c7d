"""The opening of a plan: the N+1 date, the limiting resource, the fix and its price, then the main risks."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from meshlab.planning.explore import Exploration
from meshlab.planning.report import formatting
from meshlab.planning.report.answers import Answers
from meshlab.planning.report.chapters import capacity, redundancy, verdict
from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.chapters.tables import build_row
from meshlab.planning.report.document import (
    Block,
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
)
from meshlab.planning.usage.sample import SAMPLE_USAGE_NOTE

if TYPE_CHECKING:
    from meshlab.planning.explore.sizing import Sizing

MAX_MAIN_RISKS = 4
_MAX_POOLS = 4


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
        details = [
            numbered(formatting.to_sentence(line), basis)
            for line in (*_list_purchase_lines(results), *_list_details(sizing))
        ]
        verdicts = [
            Verdict(
                "Is there N+1 capacity?", "", (verdict.assess_n_plus_one(sizing.headroom.status),), answer
            ),
            Verdict("What is the fix?", "", (fix_mark,), fix),
        ]
    headline += _describe_earlier_limit(results, sources)
    verdicts += [
        verdict.assess_priority(results, risks, fix, sources),
        *verdict.list_verdicts(results, sources, exploration),
    ]
    return Summary(tuple(headline), tuple(details), tuple(risks[:MAX_MAIN_RISKS]), tuple(verdicts))


def _list_purchase_lines(results: Answers) -> Iterator[str]:
    """Yield the first deadline, how long the budget lasts, and the savings."""
    if schedule := results.schedule:
        if deadlines := [order.order_by for order in schedule.orders if not order.is_automatic]:
            yield schedule.next_order if len(schedule.orders) > 1 else f"Order by {deadlines[0]}"
        yield from schedule.notes
    if savings := results.savings:
        yield savings.summary + (
            f". This keeps N+1 capacity through {savings.end}; the schedule does not assume it"
            if savings.change
            else ""
        )
    if SAMPLE_USAGE_NOTE in results.topology.inputs.notes:
        yield SAMPLE_USAGE_NOTE


def build_schedule_tables(results: Answers, sources: Sources) -> list[Table]:
    """Return the table of orders, if there are any."""
    if not results.schedule or not results.schedule.orders:
        return []
    basis = redundancy.get_basis(results, sources)
    rows = []
    for order in results.schedule.orders:
        bill = "unknown" if order.usd_per_month is None else f"{order.usd_per_month:,.0f}"
        rows.append(build_row((str(order.order_by), str(order.needed_by), order.description, bill), basis))
    headings = ("order by", "needed by", "change", "bill afterwards (USD per month)")
    return [Table(("Purchase schedule, dated for fast growth",), headings, tuple(rows))]


def build_section(summary: Summary, schedule: Sequence[Table] = ()) -> Section:
    """Return the first section of a plan."""
    blocks: list[Block] = [Sentence(line, lead=True) for line in summary.headline]
    blocks += schedule
    if summary.details:
        blocks.append(ItemList(summary.details))
    if summary.risks:
        blocks += [
            Heading("Main risks"),
            ItemList(tuple(risk.line for risk in summary.risks), is_ordered=True),
        ]
    rows = tuple(((item.topic,), item.mark, item.answer) for item in summary.verdicts if item.topic)
    caption = ("Key results; each number links to its method and its sources",)
    return Section("Summary", (*blocks, Table(caption, ("question", "verdict", "answer"), rows)))


def _describe_fix(sizing: Sizing) -> tuple[str, str]:
    """Return a verdict, and the fix with its price or the reason that there is none."""
    status = sizing.headroom.status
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
    headroom = sizing.headroom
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
    """Yield a resource, such as a disk, that probably runs out before N+1 capacity ends."""
    n_plus_one_days = results.sizing.headroom.days if results.sizing else float("inf")
    for runout in results.runouts:
        resource = runout.resource
        if resource.within_horizon > 0.5 and runout.p50 < n_plus_one_days and not resource.generic:
            when = (
                f"runs out in {formatting.years(runout.p50)}" if resource.fits else "is already insufficient"
            )
            text = f"But {resource.subject}'s {resource.resource} {when}."
            yield numbered(text, capacity.get_resource_basis(resource, sources))
            return
