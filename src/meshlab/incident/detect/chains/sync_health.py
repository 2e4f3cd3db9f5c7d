"""Correct a replica's states by what its heights do not show: verification, finality, and the work of a sync.

A head can advance on a replica that serves nothing current. A consensus client accepts blocks "optimistically",
before its execution client has verified them, and a validator can extend a fork that its cluster has left.
Conversely, a replica has no head at all while it downloads or heals its state.

Each of these gives a series of `Observation`s, from any client of the replica. A series ends when its process exits.
The periods that it proves replace the states that were derived from the heights.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby
from typing import Any, NamedTuple

from meshlab.model.chains.states import MIN_LIMIT_S, Reading, ReplicaState, StateInterval, get_finality_limit
from meshlab.model.profiles import CHAINS

MAX_SYNC_PAUSE_S = 300.0
"""A start or a sync that makes no progress for this long is stalled. An estimate."""
UNVERIFIED = "its execution client has not verified its head"
NOT_FINALIZING = "its finalized height or root does not advance"
SYNC_STALLED = "its start or sync does not advance"
HEAL_STALLED = "the pending work of its state heal does not shrink"
SYNCING = "its start or sync advances"
_PHASE_END_KINDS = ("snapshot", "healthy", "started")
_EPOCHS_TO_FINALITY = 2


class Observation(NamedTuple):
    """One value of a series. `age_s` is how long a finalized height is already known to have stood."""

    time: float
    value: Any
    evidence: str
    age_s: float = 0.0


@dataclass
class SyncReports:
    """What one process, or one metric, reported besides its head.

    Attributes
    ----------
    unverified, finalized
        Whether its head is unverified, and its finalized height, epoch or root.
    work
        Whether its start or sync has advanced since the observation before. None means that it has a head again.
    pending
        The work that is left of a state heal, or None likewise.
    """

    unverified: list[Observation] = field(default_factory=list)
    finalized: list[Observation] = field(default_factory=list)
    work: list[Observation] = field(default_factory=list)
    pending: list[Observation] = field(default_factory=list)


class SyncLogReader:
    """Fills `reports` from the log lines of one process. ``data/messages/chains.yaml`` explains their fields."""

    def __init__(self, role: str) -> None:
        self.reports = SyncReports()
        self._chain = CHAINS[role]
        self._unverified_at = -math.inf
        self._done_by_phase: dict[object, object] = {}
        self._expects_work = False

    def read(self, kind: str, fields: Mapping[str, Any], reading: Reading) -> None:
        """Add a line. `reading` has its time, and its head if it shows one."""
        line = Observation(reading.time, None, reading.evidence)
        if "unverified" in fields:
            self._unverified_at = line.time
        if "unverified" in fields or (reading.has_head and self.reports.unverified):
            # Prysm reports an optimistic block on one line, and its slot on the next.
            is_unverified = line.time - self._unverified_at < self._chain.block_interval / 2
            self.reports.unverified.append(line._replace(value=is_unverified))
        # In lines of other kinds, the finalized block can be that of the sync's target.
        if not kind:
            self._read_finality(fields, line)
        self._read_work(kind, fields, line, reading.has_head)

    def finish(self, last: Reading) -> None:
        """Add the end of the log. A phase that hangs stops reporting, while other threads still write lines."""
        if self._expects_work:
            self.reports.work.append(Observation(last.time, False, last.evidence))

    def _read_finality(self, fields: Mapping[str, Any], line: Observation) -> None:
        epoch, slot = fields.get("finalized_epoch"), fields.get("slot")
        if isinstance(epoch, int) and isinstance(slot, int):
            slots_since = slot - (epoch + _EPOCHS_TO_FINALITY) * self._chain.finality_step
            age_s = slots_since * self._chain.block_interval
            self.reports.finalized.append(line._replace(value=epoch, age_s=age_s))
        elif isinstance(fields.get("finalized"), int):
            self.reports.finalized.append(line._replace(value=fields["finalized"]))

    def _read_work(self, kind: str, fields: Mapping[str, Any], line: Observation, has_head: bool) -> None:
        if phase := fields.get("sync_phase"):
            done = fields.get("sync_done")
            has_advanced = self._done_by_phase.get(phase) != done
            self._done_by_phase[phase] = done
            self._expects_work = True
            self.reports.work.append(line._replace(value=has_advanced))
            if isinstance(fields.get("sync_pending"), int):
                self.reports.pending.append(line._replace(value=fields["sync_pending"]))
        elif has_head and self._done_by_phase:
            self._done_by_phase.clear()
            self._expects_work = False
            self.reports.work.append(line)
            self.reports.pending.append(line)
        elif kind in _PHASE_END_KINDS:
            self._expects_work = False


class _Period(NamedTuple):
    """A state that observations prove. If it `is_open`, its series ends without showing an end."""

    state: ReplicaState
    reason: str
    first: Observation
    last: Observation
    is_open: bool


def list_report_bounds(reports: Sequence[SyncReports], within: tuple[float, float]) -> list[Reading]:
    """Return a reading without a head for the start and the end of each lasting sync or unverified head in a period."""
    bounds = []
    for series in (series for one in reports for series in (one.work, one.unverified)):
        own = [one for one in series if within[0] <= one.time <= within[1]]
        if own and own[-1].time - own[0].time >= MIN_LIMIT_S:
            bounds += [Reading(one.time, is_sample=False, evidence=one.evidence) for one in (own[0], own[-1])]
    return sorted(bounds, key=lambda one: one.time)


def correct_states(
    intervals: Sequence[StateInterval], reports: Sequence[SyncReports], role: str, limit_s: float
) -> list[StateInterval]:
    """Return a replica's states, corrected by its `reports`. `limit_s` is the head age at which it stops serving."""
    corrected = list(intervals)
    for one in reports:
        for period in (*_find_unverified(one.unverified, limit_s), *_find_unfinalized(one.finalized, role)):
            corrected = _overlay(corrected, period, (ReplicaState.FOLLOWING, ReplicaState.UNKNOWN))
    # A sync explains an unverified head, and shows that a process which had exited runs again.
    for one in reports:
        for period in (*_find_syncs(one.work), *_find_stalled_heals(one.pending)):
            corrected = _overlay(corrected, period, tuple(ReplicaState))
    return corrected


def _iter_runs(
    series: Sequence[Observation], keys: Sequence[object]
) -> Iterator[tuple[Sequence[Observation], Observation, bool]]:
    """Yield each run of equal keys, the observation that ends it, and whether it is open and so ends with its own."""
    end = 0
    for _, group in groupby(keys):
        start, end = end, end + len(list(group))
        is_open = end == len(series)
        yield series[start:end], series[-1 if is_open else end], is_open


def _find_unverified(series: Sequence[Observation], limit_s: float) -> Iterator[_Period]:
    for run, end, is_open in _iter_runs(series, [one.value for one in series]):
        if run[0].value and run[-1].time - run[0].time >= limit_s:
            yield _Period(ReplicaState.STALLED, UNVERIFIED, run[0], end, is_open)


def _find_unfinalized(series: Sequence[Observation], role: str) -> Iterator[_Period]:
    """Yield the periods from when the next finalization was due. A network that has never finalized reports 0."""
    step_s = CHAINS[role].finality_step * CHAINS[role].block_interval
    limit_s = get_finality_limit(role)
    for run, end, is_open in _iter_runs(series, [one.value for one in series]):
        seen_s = run[-1].time - run[0].time
        stood_s = max(seen_s, run[-1].age_s)
        if run[0].value and stood_s >= limit_s and seen_s >= min(limit_s, MIN_LIMIT_S):
            due = max(run[-1].time - stood_s + step_s, run[0].time)
            yield _Period(ReplicaState.STALLED, NOT_FINALIZING, run[0]._replace(time=due), end, is_open)


def _find_syncs(series: Sequence[Observation]) -> Iterator[_Period]:
    """Yield each sync that advanced, and then its long pauses."""
    for run, end, is_open in _iter_runs(series, [one.value is None for one in series]):
        advances = [one for one in run if one.value]
        if len(advances) > 1 and run[-1].time - advances[0].time >= MIN_LIMIT_S:
            yield _Period(ReplicaState.CATCHING_UP, SYNCING, advances[0], end, is_open)
    for run, end, is_open in _iter_runs(series, [one.value for one in series]):
        if run[0].value is False:
            before = series[max(bisect_left(series, run[0].time, key=lambda one: one.time) - 1, 0)]
            first = before if before.value else run[0]
            if run[-1].time - first.time >= MAX_SYNC_PAUSE_S:
                yield _Period(ReplicaState.STALLED, SYNC_STALLED, first, end, is_open)


def _find_stalled_heals(series: Sequence[Observation]) -> Iterator[_Period]:
    """Yield an unfinished heal whose pending work has not shrunk from one window to the next.

    A heal always downloads nodes, but ends only if it outruns the chain. Its pending count is noisy, so the lowest
    values of the windows are compared.
    """
    start = max((index + 1 for index, one in enumerate(series) if one.value is None), default=0)
    heal = series[start:]
    if not heal or heal[-1].time - heal[0].time < 1.5 * MAX_SYNC_PAUSE_S:
        return
    # The latest window comes first.
    by_window = groupby(reversed(heal), lambda one: (heal[-1].time - one.time) // MAX_SYNC_PAUSE_S)
    latest, *earlier = (min(window, key=lambda one: (one.value, one.time)) for _, window in by_window)
    first = latest
    for lowest in earlier:
        if lowest.value > latest.value:
            break
        first = lowest
    if first is not latest:
        yield _Period(ReplicaState.STALLED, HEAL_STALLED, first, heal[-1], is_open=True)


def _overlay(
    intervals: Sequence[StateInterval], period: _Period, replaced: Sequence[ReplicaState]
) -> list[StateInterval]:
    """Give a period's state to the parts of the intervals that it covers, if their state is among the `replaced`."""
    result: list[StateInterval] = []
    evidence = (period.first.evidence, period.last.evidence)
    # The sources of one replica never end in the same second.
    lasts_to_end = period.is_open and intervals[-1].end - period.last.time <= MIN_LIMIT_S
    low = bisect_left(intervals, period.first.time, key=lambda one: one.end)
    high = bisect_right(intervals, period.last.time + MIN_LIMIT_S, key=lambda one: one.start)
    for interval in intervals[low:high]:
        is_later_exit = interval.state is ReplicaState.DOWN and interval.start >= period.last.time
        until = math.inf if lasts_to_end and not is_later_exit else period.last.time
        start, end = max(interval.start, period.first.time), min(interval.end, until)
        is_covered = start < end or period.first.time <= interval.start == interval.end < until
        if interval.state not in replaced or not is_covered:
            result.append(interval)
            continue
        if interval.start < start:
            result.append(replace(interval, end=start))
        elif result and (result[-1].reason, result[-1].evidence) == (period.reason, evidence):
            start = result.pop().start
        result.append(
            replace(
                interval, state=period.state, start=start, end=end, evidence=evidence, reason=period.reason
            )
        )
        if end < interval.end:
            rest = replace(interval, start=end, evidence=(period.last.evidence, *interval.evidence[-1:]))
            # An unknown state with evidence would count as a recovery.
            result.append(replace(rest, evidence=()) if rest.state is ReplicaState.UNKNOWN else rest)
    return [*intervals[:low], *result, *intervals[high:]]
