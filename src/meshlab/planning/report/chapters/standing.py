"""Sections on whether it holds: availability of each service, the quorums' margin, what the review found."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from meshlab.availability import availability_notes
from meshlab.availability.exact.services import MINUTES_PER_YEAR
from meshlab.planning.report import formatting
from meshlab.planning.report.answers import Answers
from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.document import (
    Basis,
    Block,
    Figure,
    Line,
    Number,
    Section,
    Sentence,
    Table,
    numbered,
)

if TYPE_CHECKING:
    from meshlab.availability import ServiceAvailability
    from meshlab.availability.diagrams.cut_sets import RankedCutSet

_SHOWN = 3


def parts(events: Iterable[str]) -> str:
    return " and ".join(events)


def basis_of(one: ServiceAvailability, s: Sources) -> Basis:
    """The rates of the parts in the sets of failures that limit a service most."""
    names = dict.fromkeys(name for cut in one.cut_sets[:_SHOWN] for name in cut.events)
    return s.basis("availability", *(s.rate(name) for name in names if name in s.topology))


def downtime(one: ServiceAvailability) -> str:
    if one.unknown:
        return "unknown"
    low, high = (bound * MINUTES_PER_YEAR for bound in one.interval)
    return ("at least " if one.unrated else "") + formatting.minutes_between(
        low, one.downtime_minutes_per_year, high
    )


def availability(a: Answers, s: Sources) -> Section:
    """How long each service is down in a year, and what limits it."""
    rows = []
    cuts = []
    for name, one in a.services.items():
        if not one.unavailability:
            continue  # the notes below explain why
        basis = basis_of(one, s)
        rows.append(
            (
                (formatting.service(name),),
                (Number(formatting.availability(one.unavailability), basis),),
                (Number(f"{one.nines:.1f}", basis),),
                (Number(downtime(one), basis),),
                (Number(formatting.a_year(one.outages_per_year), basis),),
                (parts(one.cut_sets[0].events) if one.cut_sets else "nothing",),
            )
        )
    alike: dict[tuple[RankedCutSet, ...], list[ServiceAvailability]] = {}
    for one in a.services.values():
        if one.unavailability:
            alike.setdefault(one.cut_sets, []).append(one)
    for same in alike.values():
        one = same[0]
        basis = basis_of(same[0], s)
        for rank, cut in enumerate(one.cut_sets[:_SHOWN]):
            cuts.append(
                (
                    (", ".join(formatting.service(each.service) for each in same) if rank == 0 else "",),
                    (parts(cut.events),),
                    (Number(formatting.share(cut.probability / one.unavailability), basis),),
                    (Number(formatting.minutes(cut.probability * MINUTES_PER_YEAR) + " min", basis),),
                    (Number(f"{one.cut_set_count:,}", basis) if rank == 0 else "",),
                )
            )
    blocks: list[Block] = [
        Figure("availability", ("Annual downtime of each service, by cause",)),
        Table(
            ("Expected downtime of each service per year, with p05 to p95 intervals",),
            ("service", "availability", "nines", "downtime per year", "outages per year", "main cause"),
            tuple(rows),
        ),
        Table(
            ("Minimal cut sets: the failures that take each service down, most likely first",),
            ("service", "failed components", "share of downtime", "downtime per year", "total cut sets"),
            tuple(cuts),
        ),
    ]
    notes = [
        Sentence(numbered(note, s.basis("availability", s.stated("failure rates", note))))
        for note in availability_notes(a.services)
    ]
    return Section("Availability", (*notes, *(blocks if rows else ())))


def margin(a: Answers, s: Sources) -> Section:
    """How near each raft group is to losing its quorum."""
    rows = []
    for advice in a.advice:
        now = advice.now
        basis = margin_basis(advice.group, [b.component for b in now.critical_components], s)
        enders = ", ".join(b.component for b in now.critical_components) or "none"
        rate = sum(b.reliability.rate for b in now.critical_components) * formatting.YEAR
        rows.append(
            (
                (advice.group,),
                (Number(f"{len(now.up)} of {len(now.group.voters)}", basis),),
                (Number(f"{now.group.quorum}", basis),),
                (Number(f"{now.margin}", basis),),
                (enders,),
                (Number(f"{rate:.2g} per year", basis),),
            )
        )
    table = Table(
        ("Raft groups with nothing down",),
        ("group", "voters up", "quorum", "spare voters", "single points of failure", "their failure rate"),
        tuple(rows),
    )
    return Section("Quorum margin", (table,))


def margin_basis(group: str, breakers: Iterable[str], s: Sources) -> Basis:
    voters = s.topology.raft_group(group).voters
    stated = s.stated(f"raft-groups, {group}", f"voters {', '.join(voters)}")
    return s.basis("margin", stated, *(s.rate(name) for name in breakers))


_MARKS = {"error": "✖ error", "warning": "▲ warning", "info": "● info"}


def review(a: Answers, s: Sources) -> Section:
    """What an expert would say of the design."""
    rows = []
    for finding in a.findings:
        basis = s.basis("review", s.evidence(finding))
        rows.append(
            (
                (_MARKS[finding.severity],),
                (Number(finding.rule, basis),),
                numbered(finding.message, basis),
                numbered(finding.fix, basis),
            )
        )
    if not rows:
        return Section("Design review", (Sentence(("The review has no findings.",)),))
    graver = [f for f in a.findings if f.severity != "info"]
    counted = s.basis("review", *(s.evidence(f) for f in graver[:1]))
    caption: Line = (
        *numbered(formatting.counted(len(a.findings), "finding"), counted),
        ", most severe first",
    )
    table = Table(caption, ("severity", "rule", "finding", "fix"), tuple(rows))
    return Section("Design review", (table,))
