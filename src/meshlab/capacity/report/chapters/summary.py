"""The opening of a plan: one page with the decision, the bill and the main risks, and then the key results."""

from collections.abc import Iterator, Sequence

from meshlab.base.reporting.blocks import (
    Basis,
    Block,
    Figure,
    Heading,
    ItemList,
    Line,
    Section,
    Sentence,
    Table,
)
from meshlab.capacity.chains import HEADINGS, ChainSummary, list_unknown_inputs
from meshlab.capacity.examples import list_example_notes
from meshlab.capacity.explore.sizing import Sizing
from meshlab.capacity.forecast.demand import RESOURCES
from meshlab.capacity.purchasing.bill_steps import list_bill_steps
from meshlab.capacity.purchasing.schedule import summarize_purchases
from meshlab.capacity.report import formatting
from meshlab.capacity.report.answers import Answers
from meshlab.capacity.report.chapters import (
    availability,
    capacity,
    cost,
    decision,
    redundancy,
    users,
    verdict,
)
from meshlab.capacity.report.chapters.risks import select_main_risks
from meshlab.capacity.report.chapters.search import SearchText
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.tables import Row, to_row
from meshlab.capacity.report.document import Risk, Summary, Verdict, numbered
from meshlab.model import Workload
from meshlab.review.blockers import describe_blockers, describe_coming_fork
from meshlab.simulate.verdict.headlines import describe_first_failure
from meshlab.simulate.verdict.row import Status

_MAX_LISTED_ORDERS = 4


def summarise(
    results: Answers, sources: Sources, search: SearchText | None, risks: Sequence[Risk]
) -> Summary:
    """Return the plan's answer."""
    sizing, schedule = results.sizing, results.schedule
    basis = _get_order_basis(results, sources)

    def to_lines(*texts: str) -> tuple[Line, ...]:
        return tuple(numbered(formatting.to_sentence(text), basis) for text in dict.fromkeys(texts) if text)

    headline, notes = summarize_purchases(sizing, schedule)
    answer, *limits = sizing.headroom.sentences
    # The answer names that loss itself if N+1 fails for a chain, or holds for everything.
    if results.table.status is not Status.FAILS and verdict.assess_n_plus_one(results) != verdict.GOOD:
        limits.append(describe_first_failure(results.table))
    if sizing.headroom.first_limit.status == "ends":  # An unknown input may end capacity before that date.
        limits += sizing.headroom.warnings
    fix_mark, fix_text = _describe_fix(sizing)
    [answer_line], [fix] = to_lines(answer), to_lines(fix_text)
    caveats = (
        describe_blockers(results.topology, day=results.day),
        describe_coming_fork(results.topology, None, results.horizon, results.day),
    )
    unknown_inputs = list_unknown_inputs(results.topology, results.chains)
    verdicts = (
        Verdict("Is there N+1 capacity?", "", (verdict.assess_n_plus_one(results),), answer_line),
        Verdict("What is the fix?", "", (fix_mark,), fix),
        verdict.assess_priority(results, risks, fix, sources),
        *verdict.list_verdicts(results, sources, search),
    )
    ordered = sizing.fix.apply(sizing.demand.design) if sizing.fix else results.topology
    money = [*schedule.notes, *list_example_notes(ordered)]
    details = (note for note in (*notes, *_list_details(results)) if note not in (*limits, *money))
    bill_steps = list_bill_steps(schedule, _MAX_LISTED_ORDERS)
    parts = cost.split_bill(results, round(schedule.usd_today))
    return Summary(
        headline=to_lines(*caveats, *headline),
        context=(
            *to_lines(*limits),
            *_describe_earlier_limit(results, sources),
            *to_lines(decision.describe_bill(bill_steps)),
        ),
        details=to_lines(*unknown_inputs, *details),
        risks=select_main_risks(risks),
        verdicts=verdicts,
        chains=_build_chain_table(results, sources),
        promises=users.build_promise_table(results, sources),
        bill_steps=bill_steps,
        orders=decision.build_table(bill_steps, basis),
        money=to_lines(*money),
        bill_parts=parts,
        bill=cost.build_parts_table(
            parts, bill_steps[0].is_lower_bound, cost.get_total_basis(results, sources)
        ),
    )


def _get_order_basis(results: Answers, sources: Sources) -> Basis:
    basis = redundancy.get_basis(results, sources)
    return sources.basis(basis.method, *basis.sources, *cost.get_total_basis(results, sources).sources)


def build_sections(summary: Summary, results: Answers, sources: Sources) -> tuple[Section, Section]:
    """Return the page for whoever signs the order, and the first section of the appendix."""
    context = summary.context[:-1] if summary.orders else summary.context  # The orders table has both bills.
    spaced_parts = tuple(part for line in context for part in (*line, " "))
    page: list[Block | None] = [
        *(Sentence(line, lead=True) for line in summary.headline),
        Sentence(spaced_parts[:-1]) if context else None,
        summary.orders,
        *map(Sentence, summary.money),
        Figure("bill", ("Monthly bill",)),
        summary.chains,
        summary.promises,
        summary.bill,
    ]
    if summary.risks:
        page += [Heading("Main risks"), ItemList(tuple(risk.line for risk in summary.risks), is_ordered=True)]
    rows = tuple(to_row(item.topic, item.mark, item.answer) for item in summary.verdicts if item.topic)
    caption = ("Key results; each number links to its method and its sources",)
    appendix: list[Block] = [Table(caption, ("question", "verdict", "answer"), rows)]
    if summary.details:
        appendix.append(ItemList(summary.details))
    if results.schedule.orders:
        appendix.append(decision.build_schedule_table(results.schedule, _get_order_basis(results, sources)))
    appendix.append(Figure("purchases", ("Use against each limit",)))
    return Section("Summary", tuple(filter(None, page))), Section("Appendix", tuple(appendix))


def _describe_fix(sizing: Sizing) -> tuple[str, str]:
    """Return a verdict, and the fix with its price or the reason that there is none."""
    limit = sizing.headroom.first_limit
    if sizing.is_automatic:
        return "● none needed", sizing.fix_lines[0]
    if fix := sizing.fix:
        label = "Fix in case of fast growth" if limit.earliest and not limit.date else "Fix"
        return verdict.NEEDED, f"{label}: {fix.description} ({fix.price})"
    if limit.date:
        return verdict.NEEDED, next(iter(sizing.fix_lines), "No change of the workers fixes this")
    if limit.status == "unknown":
        return verdict.UNKNOWN, "Whether the workers need a change is unknown"
    return "● none needed", "The workers need no change"


def _list_details(results: Answers) -> Iterator[str]:
    """Yield the qualifications of the answer. Problems that more workers do not solve are risks instead."""
    headroom = results.sizing.headroom.first_limit
    if headroom.nodes:
        yield headroom.nodes.answer
    yield from headroom.caveats
    if headroom.maxima and not headroom.autoscaling and headroom.maxima.fits is not False:
        yield headroom.maxima.summary
    if headroom.coverage:
        yield from headroom.coverage.not_ready_notes()
    savings = results.savings
    condition = f". This keeps N+1 capacity through {savings.end}; the schedule does not assume it"
    yield savings.summary + (condition if savings.change else "")
    if growth_usd := round(results.schedule.usd_traffic_growth):
        yield f"The total includes the growth of peer traffic, which adds up to {growth_usd:,} USD per month"


def _describe_earlier_limit(results: Answers, sources: Sources) -> Iterator[Line]:
    """Yield the CPU or memory of one node, if it probably runs out before the date of the answer."""
    n_plus_one_days = results.sizing.headroom.first_limit.days
    for runout in results.runouts:
        resource = runout.resource
        if resource.within_horizon > 0.5 and runout.p50 < n_plus_one_days and resource.resource in RESOURCES:
            when = (
                f"runs out in {formatting.years(runout.p50)}" if resource.fits else "is already insufficient"
            )
            text = f"Even without a loss, {resource.subject}'s {resource.resource} {when}."
            yield numbered(text, capacity.get_resource_basis(resource, sources))
            return


def _build_chain_table(results: Answers, sources: Sources) -> Table | None:
    """Return one row for each chain, or None without chains."""
    rows = tuple(_format_chain(chain, results, sources) for chain in results.chains)
    return Table(("Chains, at median growth",), ("chain", *HEADINGS), rows) if rows else None


def _format_chain(chain: ChainSummary, results: Answers, sources: Sources) -> Row:
    stated = sources.basis("chains", *(_cite_workload(member, sources) for member in chain.members))
    bases = (
        stated,  # replicas
        stated,  # survives loss of
        stated,  # load after a loss
        _get_limit_basis(chain, results, sources),
        availability.get_service_basis(chain.availability, sources) if chain.availability else stated,
        sources.basis("chains", *cost.get_total_basis(results, sources).sources),
    )
    *cells, usd = chain.format_cells()
    # The main workload's row has the cost of the whole Service, and the column must add up.
    cells.append(usd if chain.is_main else "")
    return to_row(chain.workload.name, *map(numbered, cells, bases, strict=True))


def _cite_workload(workload: Workload, sources: Sources) -> str:
    values = {
        "replicas": workload.replicas,
        "requests-per-second": workload.requests_per_second,
        "max-requests-per-second": workload.max_requests_per_second,
    }
    text = ", ".join(f"{key} {value:g}" for key, value in values.items() if value)
    return sources.cite_spec(f"workloads, {workload.name}", text)


def _get_limit_basis(chain: ChainSummary, results: Answers, sources: Sources) -> Basis:
    for runout in results.runouts:
        resource = runout.resource
        if chain.limit and (resource.subject, resource.resource) == (
            chain.limit.subject,
            chain.limit.resource,
        ):
            return capacity.get_resource_basis(resource, sources)
    return redundancy.get_basis(results, sources)
