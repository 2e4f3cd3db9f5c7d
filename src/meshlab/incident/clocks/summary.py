"""Describe each clock's offset, the evidence for it, and contradictions between log lines.

A step is a sudden clock adjustment, a cut is the window that contains it, and an era is the period between two
steps. A link of weight 1 is a heuristic.
"""

from collections.abc import Iterator, Mapping, Sequence

from meshlab.base.units import humanize_duration
from meshlab.incident.clocks.corrected_time import ClockStep, ClockSummary
from meshlab.incident.clocks.dates import TimeBase
from meshlab.incident.clocks.observations import ReadingLink
from meshlab.incident.clocks.readings import BACKWARD_STEP_SPACING
from meshlab.incident.clocks.solver.agreements import ClockAgreement
from meshlab.incident.clocks.solver.bounds import WidenedCycle
from meshlab.incident.clocks.solver.profiles import OffsetProfile
from meshlab.incident.clocks.solver.reference_clocks import (
    SKEW_THRESHOLD_S,
    ClockKey,
    Era,
    rank_reference_offsets,
)
from meshlab.incident.clocks.solver.steps import ClockPlacement, find_linked_eras
from meshlab.incident.clocks.streams import TimestampStream
from meshlab.incident.parse.timestamps import DAY_S

MIN_PENALTY_MARGIN = 0.5
"""With a smaller difference in penalty, the choice of reference clock is reported as ambiguous."""
MIN_REPORTED_CONFLICT_S = 0.5


def summarize_clock(
    stream: TimestampStream,
    time_base: TimeBase,
    clock_profile: OffsetProfile,
    proofs: Mapping[ClockKey, ReadingLink],
) -> ClockSummary:
    """Summarize the offset, steps and evidence of a stream's clock."""
    zone_s = stream.stretches[0].zone_s or 0.0
    # Remove the whole days that `zone_s` includes for timestamps without a date.
    zone_s -= round(zone_s / DAY_S) * DAY_S
    low, high = clock_profile.intervals[0]
    steps = tuple(
        ClockStep(
            cut.after % BACKWARD_STEP_SPACING + (new_low + new_high) / 2,
            (old_low - new_high, old_high - new_low),
        )
        for cut, (old_low, old_high), (new_low, new_high) in zip(
            clock_profile.cuts, clock_profile.intervals, clock_profile.intervals[1:], strict=False
        )
        if not (
            old_low <= new_low <= new_high <= old_high or new_low <= old_low <= old_high <= new_high
        )  # otherwise the step is only a possibility
    )
    method = time_base.method
    reason = time_base.reason
    zone_evidence = proofs.get(time_base.key)
    evidence = proofs.get((time_base.clock, 0))
    if zone_evidence is not None and time_base.zone_group:
        method = _describe_method(zone_evidence)
        reason = _cite_link(zone_evidence)
    elif evidence is not None:
        method = method if time_base.zone_group or method == "given" else _describe_method(evidence)
        reason = f"{reason}; {_cite_link(evidence)}"
    return ClockSummary(stream.stretches[0].name, (low - zone_s, high - zone_s), steps, method, reason)


def _describe_method(evidence: ReadingLink) -> str:
    return "found" if evidence.lag or evidence.weight == 1 else "measured"


def select_best_evidence(constraints: Sequence[ClockAgreement]) -> dict[ClockKey, ReadingLink]:
    """Return the strongest link for each clock: measurements first, then causal order, then heuristics."""
    best: dict[ClockKey, ReadingLink] = {}
    for constraint in sorted(
        constraints, key=lambda constraint: (constraint.first_link.weight == 1, constraint.first_link.lag)
    ):
        if constraint.clock != constraint.other:
            best.setdefault(constraint.clock, constraint.first_link)
            best.setdefault(constraint.other, constraint.first_link)
    return best


def describe_contradictions(
    placement: ClockPlacement,
    constraints: Sequence[ClockAgreement],
    widened_cycles: Sequence[WidenedCycle[Era]],
) -> Iterator[str]:
    """Yield a message for each conflict, citing the lines and the resolution."""
    for key, cuts in sorted(placement.cuts.items()):
        spans = sorted(
            (*_get_span(constraint, key), _cite_link(constraint.first_link), _cite_link(constraint.last_link))
            for constraint in constraints
            if key in (constraint.clock, constraint.other)
        )
        for cut in cuts:
            citations_before = [last_citation for _, end, _, last_citation in spans if end <= cut.before]
            citations_after = [first_citation for start, _, first_citation, _ in spans if start >= cut.after]
            if citations_before and citations_after and citations_before[-1] != citations_after[0]:
                yield (
                    f"{citations_before[-1]} - contradicts {citations_after[0]}: "
                    f"the clock of {key[0]} was stepped in between"
                )
    for group in placement.groups:
        yield from _describe_ambiguous_reference(group)
    for constraint, cost in placement.violations:
        if constraint.clock != constraint.other and cost >= constraint.first_link.weight > 1:
            yield f"{_cite_link(constraint.first_link)} - contradicts the other evidence and was ignored"
    citations_by_eras = {
        find_linked_eras(constraint, placement.cuts): _cite_link(constraint.first_link)
        for constraint in constraints
    }
    for cycle, excess_s in widened_cycles:
        lines = [
            citations_by_eras[pair]
            for a, b in cycle
            for pair in ((a, b), (b, a))
            if pair in citations_by_eras
        ]
        if excess_s > MIN_REPORTED_CONFLICT_S and len(lines) > 1:
            yield f"{lines[0]} - contradicts {lines[1]} by {humanize_duration(excess_s)}: either may be right"


def _describe_ambiguous_reference(group: Mapping[Era, float]) -> Iterator[str]:
    """Yield a warning if other clocks are about as likely to be correct as the chosen reference."""
    (penalty, reference), *others = rank_reference_offsets(group)
    for other_penalty, other in others:
        if other_penalty < penalty + MIN_PENALTY_MARGIN:
            trusted, alternatives = (
                ", ".join(
                    sorted(
                        {
                            key[0]
                            for (key, _), offset in group.items()
                            if abs(offset - candidate) <= SKEW_THRESHOLD_S
                        }
                    )
                )
                for candidate in (reference, other)
            )
            difference = humanize_duration(round(abs(reference - other)))
            yield f"reference clock: {trusted}; {alternatives} differs by {difference} and may be correct"


def _get_span(constraint: ClockAgreement, key: ClockKey) -> tuple[float, float]:
    return constraint.span if constraint.clock == key else constraint.other_span


def _cite_link(link: ReadingLink) -> str:
    """Format a link's reason with its one or two locations."""
    places = dict.fromkeys((link.first.location, link.second.location))
    return f"{link.reason} ({', '.join(places)})"
