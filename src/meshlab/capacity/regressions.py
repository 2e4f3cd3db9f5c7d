"""Decide which answers a change to a design makes worse.

The base is the design `before` the change. Each question has a `_describe_` function, which summarises one design, and
a `_check_` function, which yields the problems. Subjects such as disks and services are compared one by one, so that
neither an old problem nor an improvement hides a new problem.

A chain that lacks a past hard fork cannot get worse, so a change is also evaluated with upgraded clients.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import date

from meshlab.base.messages.sanitize import format_count
from meshlab.capacity.evaluated_design import EvaluatedDesign
from meshlab.capacity.explore.measures import TOLERANCE, is_worse
from meshlab.capacity.forecast.exhaustion import describe_unknown_sizes, find_unknown_storage
from meshlab.capacity.forecast.headroom import Headroom, PoolHeadroom
from meshlab.capacity.forecast.overloads import REQUEST_LOAD
from meshlab.capacity.forecast.projection import SINGLE_NODE
from meshlab.capacity.service_changes import (
    ServiceChange,
    list_downtime_changes,
    list_predecessors,
    list_request_changes,
    pair_chains,
)
from meshlab.model import Topology
from meshlab.model.states import State
from meshlab.review import Finding
from meshlab.review.facts import FACTS_EXPIRED
from meshlab.review.plugins import PLUGIN_FAILED
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.headlines import describe_finding, describe_row
from meshlab.simulate.verdict.losses import Level
from meshlab.simulate.verdict.row import Status

_RULES_FOR_SERVING_CHAINS = ("chain-load-margin", "chain-proxy-limit", "single-uplink")
"""These ask what else stops a chain, so they may report nothing for one that fails already."""


@dataclass(frozen=True)
class Answer:
    """One question's answer before and after a change, and the reasons why it fails the check."""

    question: str
    before: str
    after: str
    problems: tuple[str, ...]


def answer_questions(
    before: EvaluatedDesign | None, after: EvaluatedDesign, budget: float | None
) -> tuple[Answer, ...]:
    """Answer each question. Without `before`, the problems are review errors and what is lacking today."""

    def answer(question: str, describe: Callable[[EvaluatedDesign], str], problems: Iterable[str]) -> Answer:
        previous = describe(before) if before else ""
        return Answer(question, previous, describe(after), tuple(dict.fromkeys(problems)))

    return (
        answer("review", _describe_review, _check_review(before, after)),
        answer("quorum", _describe_quorum, _check_quorum(before, after)),
        _answer_n_plus_one(before, after),
        answer("capacity", _describe_capacity, _check_capacity(before, after)),
        _answer_downtime(before, after),
        *([_answer_requests(before, after)] if after.requests else []),
        answer("cost", _describe_cost, _check_budget(after, budget)),
    )


def _describe_review(design: EvaluatedDesign) -> str:
    counts = Counter(finding.severity for finding in design.review_findings)
    return f"{format_count(counts['error'], 'error')}, {format_count(counts['warning'], 'warning')}"


def _check_review(before: EvaluatedDesign | None, after: EvaluatedDesign) -> Iterator[str]:
    for finding in after.review_findings:
        if finding.rule == PLUGIN_FAILED:
            yield f"not checked: {finding.message}"
            continue
        if finding.rule == FACTS_EXPIRED:
            continue  # Time makes built-in facts expire, even if the change is the first to use them.
        is_problem = _is_new(finding, before, after) if before else finding.severity == "error"
        if is_problem:
            yield f"{finding.severity} `{finding.rule}`: {finding.message}"


def _is_new(finding: Finding, before: EvaluatedDesign, after: EvaluatedDesign) -> bool:
    """Return whether a finding is one that the base does not have. The first case that applies decides.

    ======================================================  ===  ==========================================
    Case                                                    New  Reason
    ======================================================  ===  ==========================================
    It is only information, or the base has it unchanged    no
    It lacks an input of servers that are newly ordered     no   An offer does not have every detail
    It is a warning that a chain's failure has hidden       no   Else it would block the repair
    The base has no finding of its rule that is as severe   yes
    It names a component that none of those names           yes  Except an added machine, in a warning
    It is a warning that names an added machine             no   Else it would block every new worker
    Its rule has more findings than in the base             yes
    ======================================================  ===  ==========================================

    A spare worker that gets its first replica counts as added, so that using it is no worse than buying another.
    Likewise, a warning in the base that names a chain counts as naming the workloads that are added to its Service.
    """
    old, new = _list_as_severe(finding, before), _list_as_severe(finding, after)
    if finding.severity == "info" or finding in old:
        return False
    known = {name for other in old for name in other.components}
    machines = [m for m in after.topology.machines if m.name in finding.components and m.name not in known]
    are_ordered = bool(machines) and all(m.offer and m.name not in before.topology for m in machines)
    if finding.severity == "warning" and finding.lacks_input and are_ordered:
        return False
    if finding.rule in _RULES_FOR_SERVING_CHAINS and _names_repaired_chain(finding, before, after):
        return False
    if not old:
        return True
    exempt = set()
    if finding.severity == "warning":
        exempt = _find_added_machines(before.topology, after.topology).intersection(finding.components)
        members = {member for name in known for member in after.topology.platform.list_service_members(name)}
        known.update(member for member in members if member not in before.topology)
    if set(finding.components).difference(exempt, known):
        return True
    if exempt:
        return False
    return len(new) > len(old)


def _names_repaired_chain(finding: Finding, before: EvaluatedDesign, after: EvaluatedDesign) -> bool:
    """Return whether a finding names a chain that fails fewer requests than in the base while nothing is down."""
    shares = {row.service: row.failed_fraction for row in after.usual_failures}
    rows = (row for row in before.usual_failures if row.service in finding.components)
    return any(row.failed_fraction > shares.get(row.service, 0.0) for row in rows)


def _find_added_machines(before: Topology, after: Topology) -> set[str]:
    """Return the new machines, and the unchanged spare workers that get a replica of a chain."""
    used = {name for w in before.all_workloads if w.controller != "daemonset" for name in w.machines}
    chain_machines = {name for w in after.workloads if w.is_blockchain for name in w.machines}
    spares = {m.name for m in before.workers if m.name in chain_machines - used and m == after[m.name]}
    return spares | {m.name for m in after.machines if m.name not in before}


def _list_as_severe(finding: Finding, design: EvaluatedDesign) -> list[Finding]:
    severities = (finding.severity, "error")
    return [
        other
        for other in design.review_findings
        if other.rule == finding.rule and other.severity in severities
    ]


def _describe_quorum(design: EvaluatedDesign) -> str:
    counts = design.tolerated_failures
    if not counts:
        return "unknown"
    fewest = min(counts.values())
    text = f"survives {format_count(fewest, 'node failure')}"
    text += "".join(f" ({group}: {count})" for group, count in counts.items() if count > fewest)
    fatal_domains = sorted({loss.domain for loss in design.demand.get_losses() if not loss.quorum} - {"node"})
    return text + (f", but no {'/'.join(fatal_domains)} failure" if fatal_domains else "")


def _check_quorum(before: EvaluatedDesign | None, after: EvaluatedDesign) -> Iterator[str]:
    if before is None:
        return
    for group, count in after.tolerated_failures.items():
        if count < (old_count := before.tolerated_failures.get(group, 0)):
            yield f"{group} survives {format_count(count, 'node failure')}, previously {old_count}"
    fatal_domains = {loss.domain for loss in before.demand.get_pod_losses() if not loss.quorum}
    for loss in after.demand.get_losses():
        if not loss.quorum and loss.domain not in fatal_domains:
            yield f"etcd loses quorum if {loss.domain} {loss.name} fails"


def _answer_n_plus_one(before: EvaluatedDesign | None, after: EvaluatedDesign) -> Answer:
    """Answer for the chains and for all pods. The cells also have the first chain whose level changes."""
    problems = tuple(dict.fromkeys((*_check_chains(before, after), *_check_pools(before, after))))
    if before is None:
        return Answer("N+1", "", _describe_headroom(after), problems)
    old_text, new_text = _describe_headroom(before), _describe_headroom(after)
    for old, new in pair_chains(before, after):
        old_level, new_level = _describe_level(before, old.main.name), _describe_level(after, new.main.name)
        if old_level != new_level:
            old_text += f"; {old.main.name} {old_level}"
            new_text += f"; {new.main.name} {new_level}"
            break
    return Answer("N+1", old_text, new_text, problems)


def _describe_level(design: EvaluatedDesign, chain: str) -> str:
    table = design.upgraded.table
    level = table.find_possible_level(chain)
    if not level and table.evaluate(chain, Level.MACHINE).status is Status.FAILS:
        return "survives no loss"
    level = max(level, Level.MACHINE)
    return f"{'survives' if table.evaluate(chain, level).holds else 'may survive'} any {level} loss"


def _describe_headroom(design: EvaluatedDesign) -> str:
    headroom = design.n_plus_one
    lacks_input = headroom.unproven_chains or describe_unknown_sizes(design.demand, design.horizon_days)
    if headroom.status in ("holds", "no-growth-data") and lacks_input:
        return "partly unknown"
    labels = {"ends": f"until {headroom.date}", "no-growth-data": "holds today"}
    return labels.get(headroom.status, headroom.status)


def _check_chains(before: EvaluatedDesign | None, after: EvaluatedDesign) -> Iterator[str]:
    """Yield each chain that lacks N+1, survives less than in the base, or outgrows its replicas earlier."""
    table = after.upgraded.table
    old_names = {new.main.name: old.main.name for old, new in pair_chains(before, after)} if before else {}
    for name in table.services:
        if before and name in old_names:
            yield from _check_kept_level(before, after, old_names[name], name)
        elif (finding := table.evaluate(name)).status is Status.FAILS:
            yield describe_finding(finding)
    if before is None:
        return
    old_ends = {overload.workload: overload.date for overload in before.n_plus_one.overloads}
    for overload in after.n_plus_one.overloads:
        old_end = old_ends.get(old_names.get(overload.workload, overload.workload))
        if overload.date and after.resolved.day < overload.date < (old_end or date.max):
            yield overload.summary


def _check_kept_level(
    before: EvaluatedDesign, after: EvaluatedDesign, old_name: str, name: str
) -> Iterator[str]:
    old_table, table = before.upgraded.table, after.upgraded.table
    required = table.get_required_level(name)
    finding = table.evaluate(name, max(required, old_table.find_kept_level(old_name)))
    if finding.status is not Status.FAILS or finding.deciding_row is None:
        return
    failed_level = finding.deciding_row.loss.level or Level.NONE
    old_level = min(failed_level, old_table.get_required_level(old_name))
    if old_table.evaluate(old_name, old_level).status is not Status.FAILS:
        rule = f". A change must keep its protection against the loss of a {failed_level}"
        yield describe_finding(finding) + (rule if failed_level > required else "")
        return
    # A flaw of the base must not block every change, such as the first step towards its fix. But it must not grow.
    worst = max(finding.rows, key=lambda row: row.failed_fraction)
    old_share = max(row.failed_fraction for row in old_table.list_rows(old_name, finding.level))
    if worst.state is not State.UP and is_worse(worst.failed_fraction, old_share):
        yield describe_row(worst)


def _is_shorter(before: Headroom | PoolHeadroom, after: Headroom | PoolHeadroom) -> bool:
    """Return whether the pods' N+1 capacity ends earlier, or was known to hold and no longer is."""
    if after.limited_by == REQUEST_LOAD:
        return False  # That is compared by chain.
    if after.status in ("unknown", SINGLE_NODE):
        return before.status not in ("unknown", SINGLE_NODE, "lost") and before.limited_by != REQUEST_LOAD
    return (after.date or date.max) < (before.date or date.max)


def _check_pools(before: EvaluatedDesign | None, after: EvaluatedDesign) -> Iterator[str]:
    headroom = after.n_plus_one
    if before is None:
        if headroom.status == "lost" and headroom.limited_by != REQUEST_LOAD:
            yield headroom.answer
        return
    if _is_shorter(before.n_plus_one, headroom):
        yield headroom.answer
        return
    # Pools are matched by their machines, because a resize can rename or split them.
    for pool in headroom.pools:
        machines = {old for name in pool.machines for old in list_predecessors(name, before, after)}
        previous = [old for old in before.n_plus_one.pools if machines.intersection(old.machines)]
        if previous:
            if all(_is_shorter(old, pool) for old in previous):
                yield pool.summary
        elif pool.date and pool.limited_by != REQUEST_LOAD:
            yield pool.summary
    if headroom.status == "lost":
        survived = {(loss.domain, loss.name) for loss in before.demand.get_pod_losses() if loss.has_capacity}
        for loss in after.demand.get_pod_losses():
            if not loss.has_capacity and (loss.domain, loss.name) in survived:
                yield f"the pods no longer fit if {loss.domain} {loss.name} fails"


def _describe_capacity(design: EvaluatedDesign) -> str:
    first_date = min((item.date for item in design.exhaustions if item.date), default=None)
    if first_date == design.resolved.day or not all(fit.fits for fit in design.fits):
        return "short today"
    has_unknown_storage = bool(find_unknown_storage(design.resolved.spec))
    if first_date:
        return f"until {first_date}{' or earlier' if has_unknown_storage else ''}"
    return "partly unknown" if has_unknown_storage or any(fit.unknown for fit in design.fits) else "holds"


def _check_capacity(before: EvaluatedDesign | None, after: EvaluatedDesign) -> Iterator[str]:
    """Yield one problem per resource: a shortage today, or else an earlier end, or else an unknown size."""
    short, earlier, unknown = {}, {}, {}
    old_fits = {(fit.resource, fit.machine): fit for fit in before.fits} if before else {}
    for fit in after.fits:
        key = (fit.resource, fit.machine)
        old = old_fits.get(key)
        if not fit.fits:
            if old is None or old.fits or fit.used - fit.available > old.used - old.available:
                short[key] = fit.reason
        elif fit.unknown and old and not old.unknown:
            unknown[key] = f"{fit.resource} of {fit.machine} can no longer be checked: {fit.unknown}"
    for item in after.exhaustions:
        old_end = _find_old_end(item.resource, item.subject, before, after) if before else None
        is_short_today = item.date == after.resolved.day
        if item.date and item.date < (old_end or date.max) and (before or is_short_today):
            outcome = "is short today" if is_short_today else f"runs out on {item.date}"
            previously = f", previously {old_end}" if old_end else ""
            earlier[item.resource, item.subject] = f"{item.name} {outcome}{previously}"
    for key in short | earlier | unknown:
        yield short.get(key) or earlier.get(key) or unknown[key]


def _find_old_end(
    resource: str, subject: str, before: EvaluatedDesign, after: EvaluatedDesign
) -> date | None:
    """Return when a resource runs out in the base. A further replica may fill its disk when the others do."""
    subjects = list_predecessors(subject, before, after)
    items = (item for item in before.exhaustions if item.resource == resource and item.subject in subjects)
    return min((item.date for item in items if item.date), default=None)


def _answer_downtime(before: EvaluatedDesign | None, after: EvaluatedDesign) -> Answer:
    if before is None:
        worst = after.worst_service
        return Answer("downtime", "", _describe_downtime(after, worst.service) if worst else "unknown", ())
    changes = _list_changes(list_downtime_changes, before, after)
    increases = (describe_downtime_change(change) for change in changes if change.is_regression)
    problems = (*increases, *_check_downtime_inputs(before, after))
    return Answer("downtime", *_describe_most_affected(changes, _describe_downtime, before, after), problems)


def _describe_downtime(design: EvaluatedDesign, name: str) -> str:
    service = design.services[name]
    if service.unknown:
        return "unknown"
    bound = "≥" if service.unrated else ""
    upgraded = f"; upgraded: {service.upgraded.downtime_minutes_per_year:,.0f}" if service.upgraded else ""
    return f"{name} {bound}{service.downtime_minutes_per_year:,.0f} min/year{upgraded}"


def describe_downtime_change(change: ServiceChange) -> str:
    old, new = (f"{share * MINUTES_PER_YEAR:,.0f}" for share in (change.before, change.after))
    return f"{change.name} is down {new} min/year, previously {old}"


def _check_downtime_inputs(before: EvaluatedDesign, after: EvaluatedDesign) -> Iterator[str]:
    """Yield the edits that hide downtime from the analysis."""
    replicas = {workload.name: workload.replicas for workload in before.topology.all_workloads}
    for workload in after.topology.all_workloads:
        if workload.replicas < min(replicas.get(workload.name, 0), len(workload.bound)):
            yield (
                f"{workload.name} has fewer replicas, but each of its `machines` still counts as a pod:"
                f" list only {workload.replicas}"
            )
    known = (name for name, service in before.services.items() if not service.unknown)
    unrated = (part for name in known if name in after.services for part in after.services[name].unrated)
    for component in dict.fromkeys(unrated):
        if component in before.topology and before.topology[component].reliability:
            yield f"{component} no longer has a failure rate"


def _answer_requests(before: EvaluatedDesign | None, after: EvaluatedDesign) -> Answer:
    """Answer for the requests that fail with nothing down, whatever the base, and for those of a year."""
    usual = {row.service: describe_row(row) for row in after.usual_failures}
    changes = _list_changes(list_request_changes, before, after) if before else []
    if before is None or not changes:
        worst = max(after.requests, key=lambda name: after.requests[name].failed_fraction)
        return Answer("requests", "", _describe_requests(after, worst), tuple(usual.values()))
    problems = list(usual.values())
    for change in changes:
        if change.is_regression and change.name not in usual:
            old, new = map(format_failed_share, (change.before, change.after))
            problems.append(f"{new} of the requests to {change.name} fail over a year, previously {old}")
    cells = _describe_most_affected(changes, _describe_requests, before, after)
    return Answer("requests", *cells, tuple(problems))


def _describe_requests(design: EvaluatedDesign, name: str) -> str:
    year = design.requests[name]
    return "unknown" if math.isnan(year.outage) else f"{name} fails {year.describe()}"


def _list_changes(
    compare: Callable[[EvaluatedDesign, EvaluatedDesign], list[ServiceChange]],
    before: EvaluatedDesign,
    after: EvaluatedDesign,
) -> list[ServiceChange]:
    """Return one change per service, worst first: that with upgraded clients, unless a missed fork is a regression."""
    changes = {change.name: change for change in compare(before.upgraded, after.upgraded)}
    changes |= {change.name: change for change in compare(before, after) if change.is_regression}
    return sorted(changes.values(), key=lambda change: change.before - change.after)


def _describe_most_affected(
    changes: Sequence[ServiceChange],
    describe: Callable[[EvaluatedDesign, str], str],
    before: EvaluatedDesign,
    after: EvaluatedDesign,
) -> tuple[str, str]:
    """Describe one service before and after, and say why an increase passes."""
    if not changes:
        return "unknown", "unknown"
    edited = {new.main.name for old, new in pair_chains(before, after) if old.workloads != new.workloads}
    called = {*after.table.services} or {workload.name for workload in after.topology.applications}

    def rank(change: ServiceChange) -> tuple[float, ...]:
        is_large = change.is_worse or change.is_better
        fails_anyway = any(row.service == change.name for row in after.usual_failures)
        size = round(change.relative_size, 2)
        is_called, is_edited = change.name in called, change.name in edited
        return (fails_anyway, change.is_regression, is_large, is_called, is_edited, size, change.after)

    change = max(changes, key=rank)
    old_text, new_text = describe(before, change.old_name), describe(after, change.name)
    if change.after > change.before and old_text != new_text and not change.is_regression:
        is_within_share = change.after <= (1 + TOLERANCE) * change.before
        tolerance = f"within {100 * TOLERANCE:g} %" if is_within_share else "under 1 min/year more"
        new_text += f" ({change.exemption or tolerance})"
    return old_text, new_text


def _describe_cost(design: EvaluatedDesign) -> str:
    if design.usd_per_month is None:
        return "unknown"
    return f"{'≥' if design.cost.missing else ''}{design.usd_per_month:,.0f} USD/month"


def _check_budget(design: EvaluatedDesign, budget: float | None) -> Iterator[str]:
    if budget is None:
        return
    if design.cost.monthly.mid > budget:
        yield f"{_describe_cost(design)} exceeds the budget of {budget:,.0f}"
    else:
        for item in design.cost.missing:
            yield f"the budget cannot be checked without a price for {item}"
