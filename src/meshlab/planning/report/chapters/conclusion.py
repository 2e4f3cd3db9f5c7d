"""What to do, in order, with what it gives and what it costs: what a reader takes away who reads nothing else."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from meshlab.availability.exact.services import MINUTES_PER_YEAR
from meshlab.planning.capacity import Fit
from meshlab.planning.capacity.summary import find_shortfalls
from meshlab.planning.explore import Exploration
from meshlab.planning.explore.phrases import describe_design
from meshlab.planning.report import formatting
from meshlab.planning.report.answers import Answers
from meshlab.planning.report.chapters import demand, money, redundancy
from meshlab.planning.report.chapters.searched import searched_basis
from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.document import Line, Number, Section, Sentence, Table, numbered, to_plain_text

MOST = 8
NOT_PRICED = "not priced"


@dataclass(frozen=True)
class Proposal:
    """One thing to do: what, what it gives or prevents, and what it costs a month."""

    what: Line
    gain: Line
    price: Line


def proposals(a: Answers, s: Sources, found: Exploration | None) -> tuple[Proposal, ...]:
    """Gives what to do: what does not work first, then what was searched or held beside, then what runs out, then
    the review's warnings."""
    return (
        *_reviewed(a, s, "error"),
        *_n_plus_one(a, s),
        *_short(a, s),
        *(_of_search(found, s) if found else ()),
        *_beside(a, s),
        *_running_out(a, s),
        *_reviewed(a, s, "warning"),
    )


def decision(made: tuple[Proposal, ...]) -> Sentence:
    """Gives the first things to do in one sentence, for the head of the answer."""
    if not made:
        return Sentence(("Recommended: keep the current design.",), lead=True)
    first = made[0]
    priced = next((one for one in made[1:] if to_plain_text(one.price) != NOT_PRICED), None)
    line: Line = ("Recommended: ", *first.what, *_at(first))
    if priced is not None:
        line = (*line, ". Then ", *_lowered(priced.what), *_at(priced), ": ", *priced.gain)
    return Sentence((*line, "."), lead=True)


def conclusion(made: tuple[Proposal, ...], s: Sources) -> Section:
    """Gives the list."""
    if not made:
        return Section("Recommended changes", (Sentence(("No changes are needed.",)),))
    counted = s.basis("asked", s.stated("proposals", str(len(made))))
    rows = tuple(
        ((Number(str(n), counted),), one.what, one.gain, one.price) for n, one in enumerate(made[:MOST], 1)
    )
    caption: Line = ("Highest priority first",)
    if len(made) > MOST:
        caption = (*caption, "; ", Number(str(len(made) - MOST), counted), " more are in the sections below")
    return Section(
        "Recommended changes", (Table(caption, ("no.", "action", "reason", "USD per month"), rows),)
    )


def _at(one: Proposal) -> Line:
    """The price in brackets, where there is one."""
    return () if to_plain_text(one.price) == NOT_PRICED else (" (", *one.price, " USD per month)")


def _lowered(line: Line) -> Line:
    first, *rest = line
    return (first[:1].lower() + first[1:], *rest) if isinstance(first, str) else line


def _reviewed(a: Answers, s: Sources, severity: str) -> Iterator[Proposal]:
    for finding in a.findings:
        if finding.severity == severity:
            basis = s.basis("review", s.evidence(finding))
            what = finding.fix.split(". ")[0].rstrip(".")
            told = finding.message[:1].upper() + finding.message[1:]
            yield Proposal(numbered(what, basis), numbered(told, basis), (NOT_PRICED,))


def _short(a: Answers, s: Sources) -> Iterator[Proposal]:
    for one in find_shortfalls(a.fits, (out.resource for out in a.runouts)):
        where = one.machine if isinstance(one, Fit) else one.subject
        basis = demand.short_basis(one, s)
        what = f"Add {one.resource} to {where}, or move a workload"
        if isinstance(one, Fit) and one.used <= one.available:
            what = f"Raise the {one.resource} requests on {where} to the required minimum"
        yield Proposal((what,), numbered(one.reason, basis), (NOT_PRICED,))


def _n_plus_one(a: Answers, s: Sources) -> Iterator[Proposal]:
    if a.sizing and (fix := a.sizing.fix):
        basis = redundancy.basis(a, s)
        price = NOT_PRICED if fix.monthly is None else Number(dollars(fix.monthly), basis)
        what = fix.description[0].upper() + fix.description[1:]
        yield Proposal(numbered(what, basis), numbered(a.sizing.goal, basis), (price,))


def _of_search(found: Exploration, s: Sources) -> Iterator[Proposal]:
    advice = found.recommendation
    if advice.design is None or advice.buys is None or advice.design == found.today.design.name:
        return
    basis = searched_basis(found, s)
    text = f"Use {describe_design(found, found[advice.design])}"
    price = Number(dollars(advice.buys.costs.mid), basis) if advice.buys.fully_priced else NOT_PRICED
    missed = found.today.rejected
    kept = numbered(f"; current design: {missed.reason}", basis) if missed else ()
    yield Proposal(numbered(text, basis), (*less_downtime(found, s), *kept), (price,))


def less_downtime(found: Exploration, s: Sources) -> Line:
    """Gives what the recommended design saves, of which services."""
    buys = found.recommendation.buys
    basis = searched_basis(found, s)
    if buys is None or abs(buys.saved_in_all.mid) < 0.01:
        return ("no change in downtime",)
    saved = buys.saved_in_all
    low, high = sorted((abs(saved.low), abs(saved.high)))
    amount = (
        f"{formatting.minutes(abs(saved.mid))} min ({formatting.minutes(low)} to {formatting.minutes(high)})"
    )
    names = [formatting.service(name) for name, one in buys.saved.items() if abs(one.mid) >= 0.05]
    whose = f", summed over {', '.join(names)}" if len(names) > 1 else f" for {names[0]}" if names else ""
    return (Number(amount, basis), f" {'less' if saved.mid > 0 else 'more'} downtime per year{whose}")


def _beside(a: Answers, s: Sources) -> Iterator[Proposal]:
    """Designs that were named and are down less, the most minutes for the money first."""
    basis = money.total_basis(a, s)
    for name, other in a.changed.items():
        both = [service for service in a.services if service in other.services]
        saved = MINUTES_PER_YEAR * sum(
            a.services[x].unavailability - other.services[x].unavailability for x in both
        )
        beside = money.with_source(basis, s.asked(f"design {name}", "included for comparison"))
        more = other.total.monthly.mid - a.total.monthly.mid
        gain = (
            f"{formatting.minutes(abs(saved))} min {'less' if saved > 0 else 'more'} downtime per year, summed over "
            "services"
        )
        if abs(saved) < 0.01:
            gain = "no change in downtime; see the design comparison for other differences"
        yield Proposal((f"Consider {name}",), numbered(gain, beside), (Number(dollars(more), beside),))


def _running_out(a: Answers, s: Sources) -> Iterator[Proposal]:
    for out in a.runouts:
        one = out.resource
        if one.within_horizon > demand.LIKELY and one.fits:
            basis = demand.resource_basis(one, s)
            yield Proposal(
                (
                    f"Increase {one.subject}'s {one.resource} within ",
                    Number(formatting.years(out.p10), basis),
                ),
                (
                    f"If it runs out, {one.consequence}. The probability within ",
                    Number(formatting.span(a.horizon), basis),
                    " is ",
                    Number(formatting.share(one.within_horizon), basis),
                ),
                (NOT_PRICED,),
            )


def dollars(value: float) -> str:
    """Gives a difference of the monthly bill, with its sign."""
    return "+0" if abs(value) < 0.5 else f"{value:+,.0f}".replace("-", "−")
