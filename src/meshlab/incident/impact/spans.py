"""What each source of evidence says about a service, and how the sources are combined.

At each time, the most direct source that knows the state decides (see `Source`). There are three exceptions:

- An answer that succeeds while every replica is behind its chain is stale, which is an outage.
- An outage that is shorter than a source's resolution can fall between two of its samples, so that source does not
  refute it.
- Two sources never date the start and the end of an outage alike. A difference within their resolutions is no
  disagreement.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import pairwise

from meshlab.incident.detect.bursts import group_by, group_overlapping
from meshlab.model import State

Period = tuple[float, float]
"""A start and an end in Unix seconds."""


class Source(StrEnum):
    """A kind of evidence, the most direct first.

    Logs show only outages. They precede metrics, because a service with a leader can still reject every request.
    """

    REQUESTS = "request metrics"
    PROBES = "probes"
    LOGS = "logs"
    HEIGHTS = "block heights"
    METRICS = "metrics"
    ALERTS = "alerts"


@dataclass(frozen=True)
class Span:
    """A period in which one source shows a service in one state.

    Attributes
    ----------
    start, end
        The best estimates, in Unix seconds. If `is_dated` is false, only their difference has a meaning.
    margin_s
        By how much each of them may overstate the period.
    resolution_s
        The shortest change that the source can show, such as its scrape interval.
    has_ended
        False if the evidence ends in this state.
    is_write_only
        Whether reads may have succeeded.
    fails_requests
        Whether requests or probes were seen to fail. Otherwise a degraded service has only lost a spare.
    is_lost
        Whether most of the failed requests never reached the proxy that counts them.
    is_behind
        Whether a replica runs without following its chain, so that it can give old answers.
    is_stale
        Whether requests were seen to get such answers.
    """

    state: State
    start: float
    end: float
    source: Source
    proof: tuple[str, ...] = ()
    margin_s: float = 0.0
    resolution_s: float = 0.0
    has_ended: bool = True
    is_write_only: bool = False
    is_dated: bool = True
    fails_requests: bool = False
    is_lost: bool = False
    is_behind: bool = False
    is_stale: bool = False

    @property
    def length_s(self) -> float:
        return self.end - self.start

    def overlaps(self, period: Period) -> bool:
        return self.start <= period[1] and period[0] <= self.end

    def clip(self, period: Period) -> Span:
        """Return the part within a period that it overlaps."""
        has_ended = self.has_ended and self.end <= period[1]
        return replace(
            self, start=max(self.start, period[0]), end=min(self.end, period[1]), has_ended=has_ended
        )


@dataclass(frozen=True)
class Disagreement:
    """The seconds in which the source `down` shows an outage, and the source `serving` shows none."""

    down: Source
    serving: Source
    duration_s: float
    is_counted: bool
    """Whether these seconds are part of the downtime."""


def merge_spans(spans: Sequence[Span]) -> tuple[list[Span], list[Disagreement]]:
    """Return one service's states in time order without overlaps, and where its sources disagree."""
    directness = list(Source)
    spans = [*spans, *_iter_stale(spans)]
    by_start = group_by(spans, lambda span: span.start)
    outages = group_by((span for span in spans if not span.state.serving), lambda span: span.source)
    parts: list[tuple[Span, float, float]] = []
    conflicts: dict[tuple[Span, Source, bool], float] = defaultdict(float)
    active: list[Span] = []
    for start, end in pairwise(sorted({time for span in spans for time in (span.start, span.end)})):
        active = [span for span in (*active, *by_start[start]) if end <= span.end]
        down = [span for span in active if not span.state.serving]
        candidates = [
            span
            for span in active
            if not (
                span.state.serving and any(_can_miss(span, outage, outages[span.source]) for outage in down)
            )
        ]
        if not candidates:
            continue
        chosen = min(
            candidates,
            key=lambda span: (not span.is_stale, directness.index(span.source), -span.state.severity),
        )
        if parts and parts[-1][0] is chosen and parts[-1][2] == start:
            parts[-1] = (chosen, parts[-1][1], end)
        else:
            parts.append((chosen, start, end))
        for other in () if chosen.is_stale else candidates:
            if other.source is not chosen.source and other.state.serving != chosen.state.serving:
                outage, serving = (other, chosen) if chosen.state.serving else (chosen, other)
                # A group that rejects writes can still have a leader, which is all that its metrics show.
                has_leader = outage.is_write_only and serving.source is Source.METRICS
                # A replica can follow its chain and still fail requests.
                has_followed = outage.fails_requests and serving.source is Source.HEIGHTS
                if not (has_leader or has_followed or serving.fails_requests):
                    conflicts[outage, serving.source, outage is chosen] += end - start
    merged = [
        replace(span, start=start, end=end, has_ended=span.has_ended or end < span.end)
        for span, start, end in parts
    ]
    return merged, _sum_conflicts(conflicts, spans)


def _iter_stale(spans: Sequence[Span]) -> Iterator[Span]:
    """Yield the periods in which requests succeeded although no replica followed its chain."""
    answered = [
        span for span in spans if span.state.serving and span.source in (Source.REQUESTS, Source.PROBES)
    ]
    for behind in (span for span in spans if span.is_behind):
        overlapping = [span for span in answered if span.overlaps((behind.start, behind.end))]
        for run in group_overlapping(overlapping, lambda span: (span.start, span.end)):
            end = min(max(span.end for span in run), behind.end)
            has_ended = behind.has_ended or end < behind.end
            stale = replace(behind, start=max(run[0].start, behind.start), end=end, has_ended=has_ended)
            if stale.length_s > behind.resolution_s + 2 * run[0].resolution_s:
                yield replace(stale, is_stale=True)


def _can_miss(serving: Span, outage: Span, own_outages: Iterable[Span]) -> bool:
    """Return whether an outage can lie between two samples of the source of `serving`."""
    is_short = outage.length_s < serving.resolution_s and outage.source is not serving.source
    return is_short and not any(other.overlaps((outage.start, outage.end)) for other in own_outages)


def _sum_conflicts(
    conflicts: dict[tuple[Span, Source, bool], float], spans: Sequence[Span]
) -> list[Disagreement]:
    resolutions = {
        source: max(span.resolution_s for span in source_spans)
        for source, source_spans in group_by(spans, lambda span: span.source).items()
    }
    totals: dict[tuple[Source, Source, bool], float] = defaultdict(float)
    for (outage, serving, is_counted), duration_s in conflicts.items():
        if duration_s > outage.resolution_s + 2 * resolutions[serving]:
            totals[outage.source, serving, is_counted] += duration_s
    return [Disagreement(down, serving, total, counted) for (down, serving, counted), total in totals.items()]
