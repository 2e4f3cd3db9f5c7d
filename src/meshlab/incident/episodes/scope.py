"""The period and the findings of the episode that a summary has selected."""

import math
from datetime import datetime

from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.incident.summary.records import Summary

CONTEXT_S = 3600.0
"""Changes and other findings outside any episode are shown with an episode that is this close."""
SHARED_CAUSE = "shared-cause"
"""The key of a stated fault that names its cause. Faults with the same name there are not independent."""


def seconds(timestamp: str | None) -> float:
    """Return the Unix time of an RFC 3339 timestamp, or 0 for None."""
    return datetime.fromisoformat(timestamp).timestamp() if timestamp else 0.0


def period(summary: Summary, margin: float = 0.0) -> tuple[float, float]:
    """Return the selected episode's range in Unix seconds. It is open-ended unless the episode is resolved."""
    episode = summary.selected
    if not episode.start:
        return UNBOUNDED_WINDOW
    is_closed = episode.resolved and episode.end
    return seconds(episode.start) - margin, seconds(episode.end) + margin if is_closed else math.inf


def in_scope(summary: Summary) -> list[int]:
    """Return the indexes of the selected episode's findings, and of nearby ones that belong to no episode."""
    indexes, (start, end) = set(summary.selected.findings), period(summary, CONTEXT_S)
    first, last = seconds(summary.selected.start), seconds(summary.selected.end)
    # An outage without a cause of its own counts towards the episode around it.
    for other in summary.episodes:
        if other.start and not other.causes and first <= seconds(other.start) <= last:
            indexes.update(other.findings)
    assigned = {index for episode in summary.episodes for index in episode.findings}
    assigned |= {item.finding for item in summary.background}
    return [
        index
        for index, item in enumerate(summary.findings)
        if index in indexes
        or (index not in assigned and (not item.began or start <= seconds(item.began) <= end))
    ]
