"""The first section: every question of the plan with its answer in one line, and a mark."""

from __future__ import annotations

from meshlab.model.scope import NODE_STATES, NODES, compute_scope
from meshlab.planning.capacity import summarise_capacity
from meshlab.planning.capacity.summary import find_shortfalls
from meshlab.planning.explore import Exploration
from meshlab.planning.explore.formatting import count_rejections
from meshlab.planning.explore.phrases import describe_design
from meshlab.planning.report import formatting
from meshlab.planning.report.answers import Answers
from meshlab.planning.report.chapters import demand, money, redundancy, standing
from meshlab.planning.report.chapters.conclusion import dollars, less_downtime
from meshlab.planning.report.chapters.searched import searched_basis
from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.document import Basis, Line, Number, Section, Sentence, Table, numbered
from meshlab.planning.tables import load_growth_table

GOOD = "● yes"
LOOK = "▲ look at it"
BAD = "✖ no"


def verdict(a: Answers, s: Sources, lead: Sentence, found: Exploration | None = None) -> Section:
    """Return the summary. Its questions and marks are stable values of ``report --json``."""
    scope = compute_scope(a.topology)
    rows = [
        _unless_unread(available(a, s), scope.missing),
        fast(a, s),
        big(a, s),
        _unless_unread(lasting(a, s), scope.missing),
        _unless_unread(priced(a, s), scope.reasons(NODES)),
        _unless_unread(safe(a, s), scope.reasons(NODES, NODE_STATES)),
        _unless_unread(which(a, found, s), scope.missing) if found else None,
        sound(a, s),
    ]
    table = Table(
        ("Key results; each number links to its method and its sources",),
        ("question", "verdict", "answer"),
        tuple(row for row in rows if row),
    )
    return Section("Summary", (*redundancy.lead(a, s), lead, table))


Row = tuple[Line, ...]


def _unless_unread(row: Row | None, missing: tuple[str, ...]) -> Row | None:
    """Mark an answer as unknown if the import lacks something that could change it. A failure is kept."""
    if row is None or not missing:
        return row
    question, (mark,), line = row
    if str(mark).startswith("✖") or str(line[0]).startswith("Unknown"):
        return row
    return question, (LOOK,), ("Unknown, because the import is incomplete. For the imported part: ", *line)


def available(a: Answers, s: Sources) -> Row | None:
    if not a.services:
        return None
    ranked = sorted(a.services.values(), key=lambda one: -one.unavailability)
    worst = ranked[0]
    if never := [formatting.service(one.service) for one in ranked if one.unavailability == 1]:
        said = f"Unavailable even with all components up: {', '.join(never)}; see the design review"
        return (("Is it available?",), (BAD,), (said,))
    if worst.unknown:
        return (
            ("Is it available?",),
            (LOOK,),
            ("Unknown: the spec has no failure rates (`fails`, `repair`)",),
        )
    line: Line = (
        f"{formatting.service(worst.service)} has the most downtime: ",
        Number(standing.downtime(worst), standing.basis_of(worst, s)),
        f" per year, mainly from failures of {standing.parts(worst.cut_sets[0].events)}"
        if worst.cut_sets
        else "",
    )
    api = next((a.services.get(one.name) for one in a.topology.services if one.role == "api"), None)
    if api is not None and api is not worst:
        line = (*line, "; the Kubernetes API has ", Number(standing.downtime(api), standing.basis_of(api, s)))
    alone = any(len(cut.events) == 1 for one in ranked for cut in one.cut_sets[:1])
    if alone:
        line = (*line, ". A single failure can take a service down; see Availability")
    return (("Is it available?",), (LOOK if alone or any(one.unrated for one in ranked) else GOOD,), line)


def fast(a: Answers, s: Sources) -> Row | None:
    if not a.requests:
        return None
    stuck = [one for one in a.requests if one.saturated]
    if stuck:
        basis = demand.request_basis(stuck[0], a, s)
        line: Line = (
            f"{stuck[0].request}: {stuck[0].saturated} saturates at ",
            Number(f"{stuck[0].most:,.0f} requests/s", basis),
        )
        return (("Is it fast enough?",), (BAD,), line)
    if lost := [one.request for one in a.requests if one.failing > 0]:
        said = f"Some requests have no network path even with all components up: {', '.join(lost)}; see the review"
        return (("Is it fast enough?",), (BAD,), (said,))
    inside = [one for one in a.requests if one.request != "kubectl-omni"] or list(a.requests)
    slow = max(inside, key=lambda one: one.p99.value)
    basis = demand.request_basis(slow, a, s)
    line = (
        f"The slowest in-cluster request is {slow.request}: p99 ",
        Number(formatting.milliseconds(slow.p99.value), basis),
        f", dominated by the hop “{slow.dominant}”",
    )
    mark = GOOD
    for group, found in a.commits.items():
        beat = s.topology.raft_group(group).heartbeat
        worst = max(one.p99 for one in found)
        if worst > beat:
            mark = LOOK
        if s.topology.raft_group(group).engine == "etcd" or worst > beat:
            commit = demand.commit_basis(group, s)
            line = (
                *line,
                f"; {group} commits in ",
                Number(formatting.milliseconds(worst), commit),
                " (p99), against a heartbeat interval of ",
                Number(formatting.milliseconds(beat), commit),
            )
    if any(link.gaps for link in a.topology.links):
        mark = LOOK
        line = (*line, ". The network links are assumed; set their measured latency in the spec")
    return (("Is it fast enough?",), (mark,), line)


def big(a: Answers, s: Sources) -> Row:
    resources = [out.resource for out in a.runouts]
    short = [(one.reason, demand.short_basis(one, s)) for one in find_shortfalls(a.fits, resources)]
    if not short:
        said = summarise_capacity(a.fits, resources)
        if said.unknown:
            basis = s.basis("fit", s.stated("missing inputs", "; ".join(said.unknown)))
            told = numbered("; ".join(said.unknown), basis)
            return (("Is it big enough?",), (LOOK,), ("No shortfall found. Unknown: ", *told))
        tight = max(a.fits, key=lambda fit: fit.used / (fit.available or 1), default=None)
        line: Line = ("Everything fits",)
        if tight is not None:
            basis = demand.fit_basis(tight.machine, s)
            part = f"{tight.used / tight.available:.0%}".replace("%", " %")
            line = (
                *line,
                f"; the highest utilisation is {tight.machine}'s {tight.resource}, at ",
                Number(part, basis),
            )
        return (("Is it big enough?",), (GOOD,), line)
    pieces: list[str | Number] = []
    for reason, basis in short:
        pieces += [*("; " if pieces else "",), *numbered(reason, basis)]
    return (("Is it big enough?",), (BAD,), tuple(pieces))


def lasting(a: Answers, s: Sources) -> Row | None:
    if not a.runouts:
        return None
    out = a.runouts[0]
    basis = demand.resource_basis(out.resource, s)
    horizon = s.basis("asked", s.asked("horizon", formatting.span(a.horizon)))
    line: Line = (
        f"{out.resource.subject}'s {out.resource.resource} runs out first; time left: ",
        Number(
            f"{formatting.years(out.p50)} (p10 {formatting.years(out.p10)}, p90 {formatting.years(out.p90)})",
            basis,
        ),
        ". The risk of running out within ",
        Number(formatting.span(a.horizon), horizon),
        " is ",
        Number(formatting.share(out.resource.within_horizon), basis),
        f" (growth data: {out.resource.rests_on})",
    )
    if a.growth != 1:
        line = (
            *line,
            ", at ",
            Number(f"{a.growth:g} times", s.basis("asked", s.asked("growth", f"{a.growth:g} times"))),
            " the default growth rate",
        )
    likely = max(a.runouts, key=lambda one: one.resource.within_horizon)
    worst = likely.resource.within_horizon
    if worst > out.resource.within_horizon and worst > demand.LIKELY:
        line = (
            *line,
            f"; the highest risk is {likely.resource.subject}'s {likely.resource.resource}, ",
            Number(formatting.share(worst), demand.resource_basis(likely.resource, s)),
            f" (growth data: {likely.resource.rests_on})",
        )
    mark = GOOD if worst <= demand.LIKELY else LOOK if worst <= 0.5 else BAD
    if mark == GOOD and not a.topology.workloads and not (a.sizing and a.sizing.headroom.basis):
        mark = LOOK
        if not (
            any(m.trend.fitted for m in a.topology.inputs.measurements)
            or any(row.origin for row in load_growth_table(a.topology).values())
        ):
            line = (
                "Unknown: there is no growth data for this cluster; supply measurements or a growth table",
            )
        else:
            line = (*line, ". There is no CPU or memory growth data")
    if a.sizing and (end := a.sizing.headroom.date):
        mark = BAD
        line = ("No N+1 capacity from ", Number(str(end), redundancy.basis(a, s)), ". Other limits: ", *line)
    return (("Until when?",), (mark,), line)


def priced(a: Answers, s: Sources) -> Row:
    basis = money.total_basis(a, s)
    least = ("at least ",) if a.total.missing else ()
    line: Line = (*least, Number(f"{formatting.money_between(a.total.monthly)} USD", basis), " per month")
    if a.total.missing and not a.total.monthly.high:
        line = ("Unknown: no item has a price",)
    biggest = sorted(a.bill, key=lambda item: (-item.monthly.mid, item.item))[:2]
    named = [item for item in biggest if item.monthly.mid]
    for k, item in enumerate(named):
        own = money.item_basis(item, s)
        joint = "; the largest items are " if k == 0 else " and "
        line = (
            *line,
            joint,
            *numbered(item.item, own),
            " (",
            Number(formatting.money(item.monthly.mid), own),
            ")",
        )
    unknown = [item for item in a.bill if item.missing]
    if unknown:
        line = (*line, ". Excludes ")
        for k, item in enumerate(unknown):
            line = (*line, "; " if k else "", *numbered(item.missing[0], money.item_basis(item, s)))
    return (("At what price?",), (LOOK if unknown else "● known",), line)


def safe(a: Answers, s: Sources) -> Row | None:
    if not a.advice:
        return None
    pieces: list[str | Number] = []
    for one in a.advice:
        basis = standing.margin_basis(one.group, [b.component for b in one.now.critical_components], s)
        pieces += ["; " if pieces else "", f"{one.group} "]
        pieces += _kept(one.now.margin, len(one.now.group.voters), basis)
        if one.now.critical_components and one.now.margin > 0:
            rate = sum(b.reliability.rate for b in one.now.critical_components) * formatting.YEAR
            pieces += [
                f", but loses quorum if {' or '.join(b.component for b in one.now.critical_components)} fails (",
                Number(f"{rate:.2g} times per year", basis),
                ")",
            ]
    least = min(one.now.margin for one in a.advice)
    together = any(one.now.critical_components for one in a.advice)
    mark = BAD if least < 0 else LOOK if least == 0 or together else GOOD
    return (("Is a quorum safe?",), (mark,), tuple(pieces))


def _kept(margin: int, voters: int, basis: Basis) -> list[str | Number]:
    """How many voters a group may lose, as a sentence's end."""
    if margin < 0:
        return ["has no quorum now"]
    if margin == 0:
        return ["loses quorum if any voter fails"]
    return ["survives the loss of any ", Number(f"{margin} of its {voters} voters", basis)]


def which(a: Answers, found: Exploration, s: Sources) -> Row:
    """What the search says: the design to build, or why none of them does."""
    basis = searched_basis(found, s)
    advice = found.recommendation
    count = len(found.designs)
    if advice.design is None:
        out = " and ".join(f"{n} by {limit}" for limit, n in count_rejections(found).items())
        near = advice.nearest
        text = f"None of {count} designs meets all requirements (rejected: {out})"
        if near is not None:
            misses = f"misses {' and '.join(near.misses)}: {'; '.join(near.reasons)}"
            text += f". Closest: {describe_design(found, found[near.design])}, which {misses}"
        mark = "✖ none"
    elif advice.design == found.today.design.name:
        text = f"Of {count} designs, none is reliably better value than the current design"
        mark = "● as it is"
    else:
        text = f"{describe_design(found, found[advice.design])}, out of {count} designs"
        mark = "▲ another"
    line = numbered(text[:1].upper() + text[1:], basis)
    if mark == "▲ another" and advice.buys is not None:
        price = Number(dollars(advice.buys.costs.mid), basis)
        cost = (price, " USD per month") if advice.buys.fully_priced else ("an unknown price",)
        line = (*line, ": ", *less_downtime(found, s), ", for ", *cost, ", because ")
        line = (*line, *numbered(advice.why, basis))
    if found.today.design.topology != a.topology:
        own = f"{formatting.money(found.today.measures.cost_mid)} USD per month"
        line = (*line, ". The search started from a different design, which costs ", Number(own, basis))
    return (("Which design?",), (mark,), line)


def sound(a: Answers, s: Sources) -> Row | None:
    if not a.findings:
        return (("What to change first?",), ("● nothing",), ("The review has no findings.",))
    first = a.findings[0]
    basis = s.basis("review", s.evidence(first))
    grave = sum(f.severity == "error" for f in a.findings)
    warned = sum(f.severity == "warning" for f in a.findings)
    line: Line = (
        *numbered(first.message[:1].upper() + first.message[1:], basis),
        ". ",
        *numbered(first.fix.split(". ")[0].rstrip("."), basis),
        ". Total: ",
        Number(f"{formatting.counted(grave, 'error')} and {formatting.counted(warned, 'warning')}", basis),
    )
    mark = f"✖ {formatting.counted(grave, 'error')}" if grave else LOOK if warned else "● nothing"
    verdict = numbered(mark, basis)
    return (("What to change first?",), verdict, line)
