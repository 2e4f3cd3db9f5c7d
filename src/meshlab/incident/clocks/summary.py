"""Describe each clock's offset, the evidence for it, and contradictions between log lines."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from meshlab.base.units import humanize_duration
from meshlab.incident.clocks.corrected_time import ClockStep, ClockSummary
from meshlab.incident.clocks.dates import TimeBase
from meshlab.incident.clocks.observations import HEURISTIC, ReadingLink
from meshlab.incident.clocks.readings import to_reading
from meshlab.incident.clocks.records import ClockKey, ClockSegment, Interval
from meshlab.incident.clocks.solver.agreements import ClockAgreement
from meshlab.incident.clocks.solver.bounds import WidenedCycle
from meshlab.incident.clocks.solver.profiles import OffsetProfile
from meshlab.incident.clocks.solver.reference_clocks import (
    SKEW_THRESHOLD_S,
    ReferenceOffset,
    rank_reference_offsets,
)
from meshlab.incident.clocks.solver.steps import ClockPlacement, find_linked_segments
from meshlab.incident.clocks.streams import TimestampStream
from meshlab.incident.parse.timestamps import DAY_S

MIN_PENALTY_MARGIN = 0.5
"""With a smaller difference in penalty, the choice of reference clock is reported as ambiguous."""
MIN_REPORTED_CONFLICT_S = 0.5


def summarize_clock(
    stream: TimestampStream,
    time_base: TimeBase,
    profile: OffsetProfile,
    proofs: Mapping[ClockKey, ReadingLink],
) -> ClockSummary:
    """Summarize the offset, steps and evidence of a stream's clock."""
    zone_s = stream.sections[0].zone_s or 0.0
    # Remove the whole days that `zone_s` includes for timestamps without a date.
    zone_s -= round(zone_s / DAY_S) * DAY_S
    steps = tuple(
        ClockStep(to_reading(window.after) + new.midpoint, Interval(old.low - new.high, old.high - new.low))
        for window, (old, new) in zip(profile.steps, pairwise(profile.intervals), strict=True)
        if not (old.contains(new) or new.contains(old))  # Otherwise the step is only a possibility.
    )
    method = time_base.method
    reason = time_base.reason
    zone_evidence = proofs.get(time_base.key)
    evidence = proofs.get(ClockKey(time_base.clock))
    if zone_evidence is not None and time_base.zone_group:
        method = _describe_method(zone_evidence)
        reason = _cite_link(zone_evidence)
    elif evidence is not None:
        method = method if time_base.zone_group or method == "given" else _describe_method(evidence)
        reason = f"{reason}; {_cite_link(evidence)}"
    return ClockSummary(stream.sections[0].name, profile.intervals[0].shift(-zone_s), steps, method, reason)


def _describe_method(evidence: ReadingLink) -> str:
    return "found" if evidence.lag or evidence.weight == HEURISTIC else "measured"


def select_best_evidence(agreements: Sequence[ClockAgreement]) -> dict[ClockKey, ReadingLink]:
    """Return the strongest link for each clock: measurements first, then causal order, then heuristics."""
    best: dict[ClockKey, ReadingLink] = {}
    for agreement in sorted(
        agreements, key=lambda agreement: (agreement.first_link.weight == HEURISTIC, agreement.first_link.lag)
    ):
        if agreement.clock != agreement.other:
            best.setdefault(agreement.clock, agreement.first_link)
            best.setdefault(agreement.other, agreement.first_link)
    return best


def describe_contradictions(
    placement: ClockPlacement,
    agreements: Sequence[ClockAgreement],
    widened_cycles: Sequence[WidenedCycle[ClockSegment]],
) -> Iterator[str]:
    """Yield a message for each conflict, citing the lines and the resolution."""
    for key, steps in sorted(placement.steps.items()):
        spans = sorted(
            (*agreement.get_span(key), _cite_link(agreement.first_link), _cite_link(agreement.last_link))
            for agreement in agreements
            if agreement.involves(key)
        )
        for step in steps:
            citations_before = [last_citation for _, end, _, last_citation in spans if end <= step.before]
            citations_after = [first_citation for start, _, first_citation, _ in spans if start >= step.after]
            if citations_before and citations_after and citations_before[-1] != citations_after[0]:
                yield (
                    f"{citations_before[-1]} - contradicts {citations_after[0]}: "
                    f"the clock of {key.name} was stepped in between"
                )
    for group in placement.groups:
        yield from _describe_ambiguous_reference(group)
    for agreement, cost in placement.violations:
        if agreement.clock != agreement.other and cost >= agreement.first_link.weight > HEURISTIC:
            yield f"{_cite_link(agreement.first_link)} - contradicts the other evidence and was ignored"
    citations_by_segments = {
        find_linked_segments(agreement, placement.steps): _cite_link(agreement.first_link)
        for agreement in agreements
    }
    for cycle, excess_s in widened_cycles:
        lines = [
            citations_by_segments[pair]
            for a, b in cycle
            for pair in ((a, b), (b, a))
            if pair in citations_by_segments
        ]
        if excess_s > MIN_REPORTED_CONFLICT_S and len(lines) > 1:
            yield f"{lines[0]} - contradicts {lines[1]} by {humanize_duration(excess_s)}: either may be right"


def _describe_ambiguous_reference(group: Mapping[ClockSegment, float]) -> Iterator[str]:
    """Yield a warning if other clocks are about as likely to be correct as the chosen reference."""

    def name_clocks(reference: ReferenceOffset) -> str:
        agreeing = (
            one for one, offset in group.items() if abs(offset - reference.offset) <= SKEW_THRESHOLD_S
        )
        return ", ".join(sorted({segment.clock.name for segment in agreeing}))

    best, *others = rank_reference_offsets(group)
    for other in others:
        if other.penalty < best.penalty + MIN_PENALTY_MARGIN:
            difference = humanize_duration(round(abs(best.offset - other.offset)))
            trusted, alternatives = name_clocks(best), name_clocks(other)
            yield f"reference clock: {trusted}; {alternatives} differs by {difference} and may be correct"


def _cite_link(link: ReadingLink) -> str:
    """Format a link's reason with its one or two locations."""
    places = dict.fromkeys((link.first.location, link.second.location))
    return f"{link.reason} ({', '.join(places)})"
