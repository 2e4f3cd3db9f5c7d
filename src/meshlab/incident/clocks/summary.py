"""What a person is told of the clocks: how far off, how that is known, and which lines contradict each other."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from meshlab.incident.clocks.corrected_time import ClockSummary, Step
from meshlab.incident.clocks.dates import TimeBase
from meshlab.incident.clocks.observations import Link
from meshlab.incident.clocks.readings import FAR
from meshlab.incident.clocks.solver.agreements import Agreement
from meshlab.incident.clocks.solver.bounds import Widened
from meshlab.incident.clocks.solver.profiles import Profile
from meshlab.incident.clocks.solver.reference_clocks import NEARLY_S, Era, Key, true_times
from meshlab.incident.clocks.solver.steps import Placed, ends
from meshlab.incident.clocks.streams import Stream
from meshlab.incident.parse.timestamps import DAY_S

EVEN_ODDS = 0.5
"""It takes more than this to say which of two clocks is right."""
LITTLE_S = 0.5
"""Bounds that miss each other by less are of no note."""


def told(stream: Stream, dial: TimeBase, own: Profile, proofs: Mapping[Key, Link]) -> ClockSummary:
    """Gives what is known of the clock of a stream."""
    zone_s = stream.stretches[0].zone_s or 0.0
    zone_s -= round(zone_s / DAY_S) * DAY_S
    low, high = own.intervals[0]
    steps = tuple(
        Step(cut.after % FAR + (c + d) / 2, (a - d, b - c))
        for cut, (a, b), (c, d) in zip(own.cuts, own.intervals, own.intervals[1:], strict=False)
        if not (a <= c <= d <= b or c <= a <= b <= d)  # otherwise the step is only a possibility
    )
    how = dial.how
    why = dial.why
    own_proof = proofs.get(dial.key)
    proof = proofs.get((dial.clock, 0))
    if own_proof is not None and dial.apart:
        how = _how(own_proof)
        why = _cited(own_proof)
    elif proof is not None:
        how = how if dial.apart or how == "given" else _how(proof)
        why = f"{why}; {_cited(proof)}"
    return ClockSummary(stream.stretches[0].name, (low - zone_s, high - zone_s), steps, how, why)


def _how(proof: Link) -> str:
    return "found" if proof.lag or proof.weight == 1 else "measured"


def proofs(seen: Sequence[Agreement]) -> dict[Key, Link]:
    """Gives the best that is known of each clock: what was measured, before laws, before habits."""
    found: dict[Key, Link] = {}
    for one in sorted(seen, key=lambda one: (one.proof.weight == 1, one.proof.lag)):
        if one.one != one.other:
            found.setdefault(one.one, one.proof)
            found.setdefault(one.other, one.proof)
    return found


def contradictions(
    placed: Placed, seen: Sequence[Agreement], widened: Sequence[Widened[Era]]
) -> Iterator[str]:
    """Gives what cannot all be true, line by line, and what was made of it."""
    for key, cuts in sorted(placed.cuts.items()):
        spans = sorted(
            (*_span(one, key), _cited(one.proof), _cited(one.last))
            for one in seen
            if key in (one.one, one.other)
        )
        for cut in cuts:
            before = [last for _, end, _, last in spans if end <= cut.before]
            after = [first for start, _, first, _ in spans if start >= cut.after]
            if before and after and before[-1] != after[0]:
                yield f"{before[-1]} - contradicts {after[0]}: the clock of {key[0]} was stepped in between"
    for group in placed.groups:
        yield from _undecided(group)
    for one, cost in placed.broken:
        if one.one != one.other and cost >= one.proof.weight > 1:
            yield f"{_cited(one.proof)} - contradicts the other evidence and was ignored"
    cited = {ends(one, placed.cuts): _cited(one.proof) for one in seen}
    for around, by in widened:
        lines = [cited[pair] for a, b in around for pair in ((a, b), (b, a)) if pair in cited]
        if by > LITTLE_S and len(lines) > 1:
            yield f"{lines[0]} - contradicts {lines[1]} by {by:.1f} s: either may be right"


def _undecided(group: Mapping[Era, float]) -> Iterator[str]:
    """Says that clocks differ and that it is as likely that others are right than those that are taken to be."""
    (odd, place), *others = true_times(group)
    for other_odd, other in others:
        if other_odd < odd + EVEN_ODDS:
            right, instead = (
                ", ".join(sorted({key[0] for (key, _), at in group.items() if abs(at - where) <= NEARLY_S}))
                for where in (place, other)
            )
            yield f"reference clock: {right}; {instead} differs by {abs(place - other):.0f} s and may be correct"


def _span(one: Agreement, key: Key) -> tuple[float, float]:
    return one.span if one.one == key else one.other_span


def _cited(link: Link) -> str:
    """Gives a link with its two lines, or with the one that has both."""
    places = dict.fromkeys((link.first.place, link.then.place))
    return f"{link.why} ({', '.join(places)})"
