"""Refute the warnings and shifts of a chain replica that keeps following its chain."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from meshlab.incident.detect.chains.replicas import ReplicaHistory
from meshlab.incident.episodes.signals import Signal
from meshlab.model.chains.states import MIN_LIMIT_S, ReplicaState


def refute_by_progress(signal: Signal, replicas: Sequence[ReplicaHistory]) -> Signal:
    """Resolve a signal whose replica imported blocks afterwards. It is background unless an outage accompanied it."""
    details = signal.finding.details if signal.finding else {}
    names = {signal.component, details.get("pod")}
    replica = next(
        (one for one in replicas if signal.file in one.source.files or one.source.name in names), None
    )
    if replica is None or "replica_state" in details:
        return signal
    name = replica.source.name
    if signal.shift and signal.role != "cause" and replica.intervals[-1].state is not ReplicaState.UNKNOWN:
        return replace(
            signal, resolved=True, resolution=f"the state of {name} is known", background="following"
        )
    lines = {int(place.rpartition(":")[2]) for place in signal.places if place.startswith(f"{signal.file}:")}
    start, last = (signal.start, signal.last) if signal.dated else replica.locate(signal.file, lines)
    # The lines of a warning or of a lasting message can come after the last block. A single error must not.
    is_warning = signal.burst.template.level == "warning" if signal.burst else not signal.serious
    is_tolerated = replica.is_following and (is_warning or last - start >= MIN_LIMIT_S)
    has_progress = replica.progress_time > last - (MIN_LIMIT_S if is_tolerated else 0.0)
    outages = [
        one
        for one in replica.intervals
        if one.state not in (ReplicaState.FOLLOWING, ReplicaState.UNKNOWN)
        if one.start <= last + MIN_LIMIT_S and one.end >= start
    ]
    is_failing = signal.confirmed or signal.failing or replica.intervals[-1] in outages
    if is_failing or not has_progress or (outages and outages[-1].end > replica.progress_time):
        return signal
    has_followed = any(one.state is ReplicaState.FOLLOWING and one.start < start for one in replica.intervals)
    had_outage = sum(one.duration_s for one in outages) >= MIN_LIMIT_S and (has_followed or signal.serious)
    background = signal.background if had_outage and not (signal.burst and is_warning) else "following"
    return replace(
        signal, resolved=True, resolution=f"{name} followed its chain afterwards", background=background
    )
