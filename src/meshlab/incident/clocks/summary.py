"""Describe each clock's offset, the evidence for it, and contradictions between log lines."""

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
"""With a smaller difference in penalty, the choice of reference clock is reported as ambiguous."""
LITTLE_S = 0.5


def told(stream: Stream, dial: TimeBase, own: Profile, proofs: Mapping[Key, Link]) -> ClockSummary:
    """Summarize the offset, steps and evidence of a stream's clock."""
    zone_s = stream.stretches[0].zone_s or 0.0
    zone_s -= round(zone_s / DAY_S) * DAY_S
    low, high = own.intervals[0]
    steps = tuple(
        Step(cut.after % FAR + (new_low + new_high) / 2, (old_low - new_high, old_high - new_low))
        for cut, (old_low, old_high), (new_low, new_high) in zip(
            own.cuts, own.intervals, own.intervals[1:], strict=False
        )
        if not (
            old_low <= new_low <= new_high <= old_high or new_low <= old_low <= old_high <= new_high
        )  # otherwise the step is only a possibility
    )
    method = dial.how
    reason = dial.why
    zone_evidence = proofs.get(dial.key)
    evidence = proofs.get((dial.clock, 0))
    if zone_evidence is not None and dial.apart:
        method = _how(zone_evidence)
        reason = _cited(zone_evidence)
    elif evidence is not None:
        method = method if dial.apart or method == "given" else _how(evidence)
        reason = f"{reason}; {_cited(evidence)}"
    return ClockSummary(stream.stretches[0].name, (low - zone_s, high - zone_s), steps, method, reason)


def _how(proof: Link) -> str:
    return "found" if proof.lag or proof.weight == 1 else "measured"


def proofs(seen: Sequence[Agreement]) -> dict[Key, Link]:
    """Return the strongest link for each clock: measurements first, then causal order, then heuristics."""
    best: dict[Key, Link] = {}
    for constraint in sorted(
        seen, key=lambda constraint: (constraint.proof.weight == 1, constraint.proof.lag)
    ):
        if constraint.one != constraint.other:
            best.setdefault(constraint.one, constraint.proof)
            best.setdefault(constraint.other, constraint.proof)
    return best


def contradictions(
    placed: Placed, seen: Sequence[Agreement], widened: Sequence[Widened[Era]]
) -> Iterator[str]:
    """Yield a message for each conflict, citing the lines and the resolution."""
    for key, cuts in sorted(placed.cuts.items()):
        spans = sorted(
            (*_span(constraint, key), _cited(constraint.proof), _cited(constraint.last))
            for constraint in seen
            if key in (constraint.one, constraint.other)
        )
        for cut in cuts:
            before = [last for _, end, _, last in spans if end <= cut.before]
            after = [first for start, _, first, _ in spans if start >= cut.after]
            if before and after and before[-1] != after[0]:
                yield f"{before[-1]} - contradicts {after[0]}: the clock of {key[0]} was stepped in between"
    for group in placed.groups:
        yield from _undecided(group)
    for constraint, cost in placed.broken:
        if constraint.one != constraint.other and cost >= constraint.proof.weight > 1:
            yield f"{_cited(constraint.proof)} - contradicts the other evidence and was ignored"
    cited = {ends(constraint, placed.cuts): _cited(constraint.proof) for constraint in seen}
    for cycle, excess_s in widened:
        lines = [cited[pair] for a, b in cycle for pair in ((a, b), (b, a)) if pair in cited]
        if excess_s > LITTLE_S and len(lines) > 1:
            yield f"{lines[0]} - contradicts {lines[1]} by {excess_s:.1f} s: either may be right"


def _undecided(group: Mapping[Era, float]) -> Iterator[str]:
    """Yield a warning if other clocks are about as likely to be correct as the chosen reference."""
    (penalty, reference), *others = true_times(group)
    for other_penalty, other in others:
        if other_penalty < penalty + EVEN_ODDS:
            trusted, alternatives = (
                ", ".join(
                    sorted(
                        {key[0] for (key, _), offset in group.items() if abs(offset - candidate) <= NEARLY_S}
                    )
                )
                for candidate in (reference, other)
            )
            difference_s = abs(reference - other)
            yield f"reference clock: {trusted}; {alternatives} differs by {difference_s:.0f} s and may be correct"


def _span(one: Agreement, key: Key) -> tuple[float, float]:
    return one.span if one.one == key else one.other_span


def _cited(link: Link) -> str:
    """Format a link's reason with its one or two locations."""
    places = dict.fromkeys((link.first.place, link.then.place))
    return f"{link.why} ({', '.join(places)})"
