"""The chain replicas of a summary: which were out in the selected episode."""

from collections.abc import Callable
from itertools import groupby
from typing import NamedTuple

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.chains.outages import FAULT_BY_STATE
from meshlab.incident.detect.formatting import format_time_of_day
from meshlab.incident.impact.chains import History, list_histories
from meshlab.incident.impact.service import format_duration
from meshlab.incident.report.from_logs.summary import Times, period
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.summary.records import Summary
from meshlab.model.chains.states import StateInterval


class ReplicaOutage(NamedTuple):
    """The consecutive states in which a replica did not follow its chain, and the one in which it did again."""

    states: History
    recovery: StateInterval | None

    def describe(self, summary: Summary, format_clock: Callable[[float], str] | None = None) -> str:
        """Return it in words. Its start is in UTC, unless `format_clock` is given."""
        first = self.states[0]
        parts = [
            f"{state} {format_duration(sum(one.duration_s for one in own))}"
            for state, own in group_by(self.states, lambda one: one.state).items()
        ]
        duration_s = round(self.states[-1].end - first.start)
        duration = f"{'' if self.recovery else 'at least '}{format_duration(duration_s)}"
        duration = duration if duration_s else "an unknown time"
        start = format_time(summary, first, first.start)
        if format_clock and first.is_dated:
            start = format_clock(first.start)
        text = f"{first.replica} was out for {duration} from {start}"
        return f"{text} ({', '.join(parts) if len(parts) > 1 else first.state})"


def list_outages(summary: Summary) -> list[ReplicaOutage]:
    """Return the outages that overlap the selected episode, the longest first."""
    start, end = period(summary, 1.0)
    outages = []
    for history in list_histories(summary):
        runs = [list(run) for _, run in groupby(history, lambda one: one.state in FAULT_BY_STATE)]
        for run, after in zip(runs, [*(run[0] for run in runs[1:]), None], strict=True):
            overlaps = not run[0].is_dated or (run[0].start <= end and run[-1].end >= start)
            if run[0].state in FAULT_BY_STATE and overlaps:
                outages.append(ReplicaOutage(run, after if after and after.evidence else None))
    return sorted(outages, key=lambda outage: outage.states[0].start - outage.states[-1].end)


def format_time(summary: Summary, interval: StateInterval, time: float) -> str:
    """Format a time of a replica's states."""
    if interval.is_dated:
        return Times(summary)(format_rfc3339(time))
    return f"{format_time_of_day(time % 86_400)} log time"
