"""Classify the signals of a chain replica by the blocks that it imported afterwards.

Progress refutes only a stall. A disk can fill up or fail, and a thread can crash, while blocks still arrive.

| Signal | If the replica followed its chain afterwards |
|---|---|
| A finding of `STALL_KINDS` | Resolved. It is background unless an outage accompanied it. |
| A message without a rule that names no failure | The same. The screen still quotes it. |
| A shift of a series that is no cause | Background, because the replica's state is the better evidence. |
| Any other | Resolved only if it ended with an outage. It is never made background. |
"""

import re
from collections.abc import Sequence
from dataclasses import replace

from meshlab.incident.detect.chains.replicas import ReplicaHistory
from meshlab.incident.episodes.signals import SUSTAINED_LINES, Signal
from meshlab.model.chains.states import MIN_LIMIT_S, ReplicaState, StateInterval
from meshlab.model.states import State

STALL_KINDS = ("chain-stands", "chain-behind", "bad-block", "missed-fork", "missed-upgrade", "snapshot")
"""The findings which claim that a replica cannot get or accept the next block."""
_FAILURE_KINDS = ("nospace", "io-error", "corrupt", "overload", "crash")
_FAILURE_PATTERN = re.compile(
    r"\b(?:crashed|panicked|out of memory|memory allocation of|i/?o error|read-only file system|disk quota)\b",
    re.I,
)
_FAILED_CALL_KINDS = ("refused", "unhealthy", "timeout")
_REFUSAL_PATTERN = re.compile(r"connection ?refused", re.I)
_THIRD_PARTY_PATTERN = re.compile(r"^Served |\bpeer", re.I)
"""A caller chooses the error text of its own call, and some peers of a public network are always down."""


def refute_by_progress(signal: Signal, replicas: Sequence[ReplicaHistory]) -> Signal:
    """Return a signal with the status that its replica's later progress gives it."""
    details = signal.finding.details if signal.finding else {}
    names = {signal.component, details.get("pod")}
    replica = next(
        (one for one in replicas if signal.file in one.source.files or one.source.name in names), None
    )
    if replica is None or "replica_state" in details:
        return signal
    name = replica.source.name
    if signal.shift and signal.lacks_rule and replica.intervals[-1].state is not ReplicaState.UNKNOWN:
        return replace(
            signal, resolved=True, resolution=f"the state of {name} is known", background="following"
        )
    start, last = _locate(signal, replica)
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
    resolved = replace(signal, resolved=True, resolution=f"{name} followed its chain afterwards")
    if not _is_refutable(signal, last - start):
        return resolved if _has_ended(signal, last, outages, replica) else signal
    has_followed = any(one.state is ReplicaState.FOLLOWING and one.start < start for one in replica.intervals)
    had_outage = sum(one.duration_s for one in outages) >= MIN_LIMIT_S and (has_followed or signal.serious)
    if had_outage and not (signal.burst and is_warning):
        return resolved
    return replace(resolved, background="following")


def _locate(signal: Signal, replica: ReplicaHistory) -> tuple[float, float]:
    """Return the times of a signal's first and last line, on the clock of the replica's states."""
    if signal.dated:
        return signal.start, signal.last
    if signal.burst:
        return replica.locate(signal.file, signal.burst.template.lines[[0, -1]].tolist())
    own_places = (place for place in signal.places if place.startswith(f"{signal.file}:"))
    return replica.locate(signal.file, [int(place.rpartition(":")[2]) for place in own_places])


def _is_refutable(signal: Signal, duration_s: float) -> bool:
    """Return whether a signal claims a stall, or is a message without a rule that names no failure."""
    if signal.burst is None:
        return signal.finding is not None and signal.finding.kind in STALL_KINDS
    kind, text = signal.burst.template.kind, signal.burst.template.example
    if kind in _FAILURE_KINDS or signal.burst.fatal:
        return False
    if _THIRD_PARTY_PATTERN.search(text):
        return True
    if kind in _FAILED_CALL_KINDS or _REFUSAL_PATTERN.search(text):
        # A few calls fail whenever the other client restarts.
        return signal.count < SUSTAINED_LINES or duration_s < MIN_LIMIT_S
    return not _FAILURE_PATTERN.search(text)


def _has_ended(
    signal: Signal, last: float, outages: Sequence[StateInterval], replica: ReplicaHistory
) -> bool:
    """Return whether a fault is over: a rewind was made up for, or its lines stopped with an outage."""
    if signal.finding and signal.finding.state is State.SYNCING:
        return True
    states_since = {one.state for one in outages if one.end >= last}
    # Without a restart, the next line of a repeated warning may just not be due yet.
    is_quiet = replica.progress_time - last >= MIN_LIMIT_S
    return ReplicaState.DOWN in states_since or (bool(states_since) and is_quiet)
