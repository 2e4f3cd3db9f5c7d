"""The states of services according to metrics, meshlab's own alerts and the probes of a recording."""

from collections.abc import Iterator

from meshlab.incident.impact.spans import Source, Span
from meshlab.incident.summary.records import Summary
from meshlab.model import Interval, State, Timeline


def iter_monitored_spans(summary: Summary) -> Iterator[tuple[str, Span]]:
    """Yield each service's name with a state from its metrics or alerts. A summary of 0.5.0 has none."""
    for monitored in summary.monitored_states:
        span = Span(
            State(monitored.state),
            monitored.start,
            monitored.end,
            Source(monitored.source),
            tuple(monitored.proof),
            monitored.resolution_s / 2,
            monitored.resolution_s,
            monitored.has_ended,
        )
        yield monitored.service, span


def list_probed_spans(recording: Timeline, service: str) -> list[Span]:
    """Return the states of a service in a recording."""
    epoch = recording.epoch or 0.0

    def convert(interval: Interval) -> Span:
        has_ended = interval.end < recording.horizon - 1e-6
        start, end, margin_s = epoch + interval.start, epoch + interval.end, interval.uncertainty
        return Span(
            interval.state, start, end, Source.PROBES, interval.evidence, margin_s, 2 * margin_s, has_ended
        )

    return list(map(convert, recording.get_intervals(service)))
