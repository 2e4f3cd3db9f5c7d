"""Merge marks (values seen by single probes) into segments of constant value, leaving gaps where unknown."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from meshlab.incident.collect.observe.samples import ProbeSample


@dataclass(frozen=True)
class ProbeMark[V]:
    """A value that one sample shows from `first` to `last`, in seconds. None means unknown."""

    first: float
    last: float
    value: V | None
    sample: ProbeSample
    reason: str = ""


@dataclass(frozen=True)
class ObservedSegment[V]:
    """A value that held from `start` to `end`. `uncertainty` is the error of `start`, in seconds either way."""

    start: float
    end: float
    value: V
    uncertainty: float
    samples: tuple[ProbeSample, ...]
    reason: str = ""


def build_marks[V](
    samples: Sequence[ProbeSample], classify: Callable[[ProbeSample], tuple[V | None, str]]
) -> list[ProbeMark[V]]:
    """Return one mark per sample, spanning the time from request to response.

    An unanswered probe's mark ends one second before its timeout. A recovered target would answer the pending
    request, but TCP first retransmits a lost connection attempt after one second. A "no-path" sample has no
    value.
    """
    marks: list[ProbeMark[V]] = []
    for sample in samples:
        state, reason = (None, "") if sample.outcome == "no-path" else classify(sample)
        last = sample.received_at
        if sample.outcome == "silent":
            last = max(sample.sent_at, last - 1.0)
        marks.append(ProbeMark(sample.sent_at, last, state, sample, reason))
    return marks


def build_segments[V](
    marks: Sequence[ProbeMark[V]], *, max_gap_s: float, end: float
) -> list[ObservedSegment[V]]:
    """Merge runs of equal marks into segments, placing each change midway between two marks.

    Unknown values and gaps longer than `max_gap_s` produce no segment. The first segment extends to zero, and
    the last to `end`, if they are within `max_gap_s` of those times.
    """
    segments: list[ObservedSegment[V]] = []
    start = 0.0
    uncertainty = 0.0
    current_marks: list[ProbeMark[V]] = []

    def close(close_time: float) -> None:
        close_time = min(close_time, end)  # the last responses may arrive after the watch ends
        first = current_marks[0]
        if first.value is not None and close_time > start:
            samples = tuple(dict.fromkeys((first.sample, current_marks[-1].sample)))
            segments.append(
                ObservedSegment(start, close_time, first.value, uncertainty, samples, first.reason)
            )

    for mark in marks:
        if not current_marks:
            start = 0.0 if mark.first <= max_gap_s else mark.first
            uncertainty = 0.0
        else:
            previous = current_marks[-1]
            if mark.first - previous.last > max_gap_s:  # no samples in between
                close(min(previous.last + max_gap_s / 2, mark.first))
                start = mark.first
                uncertainty = max_gap_s / 2
                current_marks = []
            elif mark.value != previous.value:
                middle = max((previous.last + mark.first) / 2, start)
                close(middle)
                start, uncertainty, current_marks = middle, max(0.0, (mark.first - previous.last) / 2), []
        current_marks.append(mark)
    if current_marks:
        close(end if end - current_marks[-1].last <= max_gap_s else current_marks[-1].last)
    return segments


def find_segment_at[V](segments: Sequence[ObservedSegment[V]], time: float) -> ObservedSegment[V] | None:
    """Return the segment that contains `time`, if any."""
    return next((segment for segment in segments if segment.start <= time < segment.end), None)


def combine_segments[V, W](
    sources: Mapping[str, Sequence[ObservedSegment[V]]],
    evaluate: Callable[[float, Mapping[str, ObservedSegment[V] | None]], tuple[W | None, str]],
) -> list[ObservedSegment[W]]:
    """Combine several sources into one list of segments, split wherever any source changes.

    `evaluate` receives a period's midpoint and each source's segment at that time, or None. It returns a value
    (None if unknown) and a reason. A new reason starts a new segment, so that one failure cannot hide a second.
    """
    uncertainty_by_boundary: dict[float, float] = {}
    for segments in sources.values():
        for segment in segments:
            uncertainty_by_boundary[segment.start] = max(
                uncertainty_by_boundary.get(segment.start, 0.0), segment.uncertainty
            )
            uncertainty_by_boundary.setdefault(segment.end, 0.0)
    boundaries = sorted(uncertainty_by_boundary)
    combined_segments: list[ObservedSegment[W]] = []
    for start, end in pairwise(boundaries):
        middle = (start + end) / 2
        current_segments = {name: find_segment_at(segments, middle) for name, segments in sources.items()}
        value, reason = evaluate(middle, current_segments)
        if value is None:
            continue
        changed_segments = [
            segment for segment in current_segments.values() if segment and segment.start == start
        ]
        supporting = changed_segments or [segment for segment in current_segments.values() if segment]
        evidence = tuple(dict.fromkeys(segment.samples[0] for segment in supporting))
        uncertainty = uncertainty_by_boundary[start]
        combined_segments.append(ObservedSegment(start, end, value, uncertainty, evidence, reason=reason))
    return merge_short_segments(combined_segments, 0.0)


def merge_short_segments[V](
    segments: Iterable[ObservedSegment[V]], shorter_than: float
) -> list[ObservedSegment[V]]:
    """Merge short or unchanged segments into the adjacent previous segment.

    Sources are probed at different times, so they can appear to disagree briefly.
    """
    merged: list[ObservedSegment[V]] = []
    for segment in segments:
        adjacent = bool(merged) and merged[-1].end == segment.start
        same = adjacent and (merged[-1].value, merged[-1].reason) == (segment.value, segment.reason)
        if same or (adjacent and segment.end - segment.start <= shorter_than):
            merged[-1] = replace(merged[-1], end=segment.end)
        else:
            merged.append(segment)
    return merged
