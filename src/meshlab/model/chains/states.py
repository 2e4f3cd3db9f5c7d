"""Whether a chain replica follows its chain, over time. Status, advice, triage and the report share these states.

A replica's "head" is its latest block, and its "lag" is the age of that block. The lag is measured where a client
reports it. Elsewhere it is the time that the replica has lost against the network's block time. The "limit" is the
head age at which it stops serving, `ChainService.max_head_age_s`. Its "speed" is the rate at which its height rises,
as a multiple of the network's block rate.

| State | Evidence |
|---|---|
| following | The lag is within the limit. |
| catching up | The lag exceeds the limit and shrinks. The state lasts until the lag stops shrinking. |
| falling behind | The lag exceeds the limit and does not shrink, although the height advances. |
| stalled | The height has not changed for the limit, or the replica has had no source of blocks for as long. |
| down | The client does not run. |
| unknown | No reading shows any of these. |

`derive_states` estimates the lag at each reading, classifies each reading, corrects those states from their neighbours
(pauses, stray samples, the end of a catch-up), and joins equal states into intervals.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from itertools import groupby, pairwise
from statistics import median_low
from typing import Any, NamedTuple

from meshlab.model.platform.chain_service import get_max_head_age_s
from meshlab.model.profiles import CHAINS

MIN_LIMIT_S = 60.0
"""The shortest period that shows a trend or a gap. It is also the limit of the lag if the chain is unknown."""
NORMAL_SPEED_RANGE = (0.8, 1.2)
"""The range of a chain's speed, as a share of its nominal rate. Producers miss slots. An estimate."""
_MIN_NORMAL_SPEED, _MAX_NORMAL_SPEED = NORMAL_SPEED_RANGE
SYNC_SPEED = 15.0
"""Only a sync is this much faster than the nominal rate. A private Ethereum network can be 12 times as fast."""
STEADY_GROWTH = 0.05
"""A lag that changes by less than this many seconds per second is steady."""
MAX_STRAY_SAMPLES = 2
MAX_UNSAMPLED_S = 300.0
"""In a longer gap between samples, the state is unknown. Prometheus drops a stale series after this time."""
MAX_SHUTDOWN_S = 3.0
"""A client can import blocks for this long after it began to stop."""


class ReplicaState(StrEnum):
    """What a replica does. Only a replica that is `FOLLOWING` serves current data."""

    FOLLOWING = "following"
    CATCHING_UP = "catching up"
    FALLING_BEHIND = "falling behind"
    STALLED = "stalled"
    DOWN = "down"
    UNKNOWN = "unknown"


class Reading(NamedTuple):
    """What is known about a replica at one time, in seconds. None means that the source does not say.

    Attributes
    ----------
    waits_for
        What the client says that it lacks, such as its ``consensus client``.
    is_sample
        Whether it was polled. A poll can fail by chance, unlike a client's own report.
    evidence
        Its ``file:line``.
    """

    time: float
    height: int | None = None
    head_age_s: float | None = None
    peers: int | None = None
    is_running: bool = True
    waits_for: str = ""
    is_sample: bool = True
    evidence: str = ""

    @property
    def has_head(self) -> bool:
        return self.height is not None or self.head_age_s is not None

    @property
    def lacks(self) -> str:
        """The source of blocks that the replica lacks, if any."""
        return self.waits_for or ("peers" if self.peers == 0 else "")


@dataclass(frozen=True)
class StateInterval:
    """A period in one state. The last interval of a replica ends with its evidence.

    Attributes
    ----------
    replica, machine
        Its pod, or else the name of its log or target, and its machine if known.
    start, end
        Unix seconds. If `is_dated` is false, they count from midnight of the log's first day.
    evidence
        The ``file:line`` of its first and last reading.
    height
        The last height that was read in it.
    reason
        What shows the state, if the heights do not.
    """

    workload: str
    replica: str
    machine: str
    state: ReplicaState
    start: float
    end: float
    evidence: tuple[str, ...] = ()
    height: int | None = None
    is_dated: bool = True
    reason: str = ""

    @property
    def duration_s(self) -> float:
        return self.end - self.start

    def to_dict(self) -> dict[str, Any]:
        return {**asdict(self), "state": self.state.value, "evidence": list(self.evidence)}

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> StateInterval:
        """Parse the output of `to_dict`. Invalid data raises `KeyError`, `TypeError` or `ValueError`."""
        interval = cls(**{**data, "state": ReplicaState(data["state"])})
        return replace(
            interval, start=float(interval.start), end=float(interval.end), evidence=tuple(interval.evidence)
        )


class _Period(NamedTuple):
    """The time from one reading until `end`."""

    state: ReplicaState
    reading: Reading
    end: float


def derive_states(
    readings: Iterable[Reading],
    block_s: float,
    *,
    limit_s: float | None = None,
    workload: str = "",
    replica: str = "",
    machine: str = "",
) -> tuple[StateInterval, ...]:
    """Return the states of one replica from its first reading to its last.

    Parameters
    ----------
    block_s
        The time between the network's blocks.
    limit_s
        The lag up to which a replica follows its chain; by default, `get_limit`.

    Examples
    --------
    >>> readings = [Reading(12.0 * n, height=min(n, 10)) for n in range(30)]
    >>> [(str(one.state), one.start, one.end) for one in derive_states(readings, 12.0)]
    [('following', 0.0, 120.0), ('stalled', 120.0, 348.0)]
    """
    limit_s = limit_s or get_limit(block_s)
    ordered = _select_decisive(readings)
    states = _classify(ordered, block_s, limit_s)
    intervals = []
    for state, group in groupby(
        _list_periods(ordered, states, block_s, limit_s), lambda period: period.state
    ):
        periods = list(group)
        first, last = periods[0], periods[-1]
        evidence = tuple(dict.fromkeys(filter(None, (first.reading.evidence, last.reading.evidence))))
        heights = [period.reading.height for period in periods if period.reading.height is not None]
        intervals.append(
            StateInterval(
                workload,
                replica,
                machine,
                state,
                start=first.reading.time,
                end=last.end,
                evidence=evidence,
                height=heights[-1] if heights else None,
            )
        )
    return _join_restarts(intervals, max(MIN_LIMIT_S, limit_s))


def _list_periods(
    readings: Sequence[Reading], states: Sequence[ReplicaState], block_s: float, limit_s: float
) -> list[_Period]:
    """Let each reading's state last until the next reading, unless a long gap leaves it uncertain."""
    steps_s = [later.time - earlier.time for earlier, later in pairwise(readings)]
    max_gap_s = max(MIN_LIMIT_S, limit_s, 3 * median_low(steps_s or [0.0]))
    next_readings = [*readings[1:], *readings[-1:]]  # The last reading is paired with itself.
    periods = []
    for state, reading, later in zip(states, readings, next_readings, strict=True):
        step_s = later.time - reading.time
        if state is ReplicaState.FOLLOWING and step_s > max_gap_s:
            # A replica that could not be scraped for long may have been down, and have caught up since.
            was_lost = reading.is_sample and later.is_sample and step_s > MAX_UNSAMPLED_S
            if was_lost or not _keeps_up(reading, later, block_s):
                periods.append(_Period(state, reading, end=reading.time))
                state = ReplicaState.UNKNOWN
        periods.append(_Period(state, reading, end=later.time))
    return periods


def get_limit(block_s: float) -> float:
    """Return the default limit of the lag, in seconds."""
    return max(MIN_LIMIT_S, 5 * block_s)


def get_finality_limit(role: str) -> int:
    """Return for how many seconds the finalized height of a replica may stand still. One finalization may be missed.

    Examples
    --------
    >>> [get_finality_limit(role) for role in ("ethereum", "solana", "tron")]
    [804, 32, 66]
    """
    chain = CHAINS[role]
    return get_max_head_age_s(role) + int(2 * chain.finality_step * chain.block_interval)


def measure_lags(
    readings: Iterable[Reading], block_s: float, limit_s: float | None = None
) -> list[tuple[float, float]]:
    """Return the time and the lag in seconds of each reading that shows a head."""
    ordered = _select_decisive(readings)
    lags_s = _estimate_lags(ordered, block_s, limit_s or get_limit(block_s))
    return [(one.time, lag_s) for one, lag_s in zip(ordered, lags_s, strict=True) if lag_s is not None]


def measure_block_time(replicas: Iterable[Sequence[Reading]], nominal_s: float) -> float:
    """Return the block time of a network that may be slower than mainnet: that of its replicas' best quarter."""
    best_s = []
    for readings in replicas:
        by_minute = {one.time // MIN_LIMIT_S: (one.time, one.height) for one in readings if one.height}
        block_times_s = sorted(
            (end - start) / (last - first)
            for (start, first), (end, last) in pairwise(by_minute.values())
            if last > first
        )
        if block_times_s:
            lower_quartile_s = block_times_s[len(block_times_s) // 4]
            best_s.append(lower_quartile_s)
    return max(min(best_s, default=0.0), nominal_s)


def compare_heights(
    readings: Sequence[Reading], others: Iterable[Sequence[Reading]], limit_s: float = MIN_LIMIT_S
) -> list[Reading]:
    """Give a head age to each reading whose height another replica had left behind long before, by the same clock."""
    compared = list(readings)
    for other in others:
        known = [one for one in other if one.height]
        heights = [one.height or 0 for one in known]
        if heights != sorted(heights):
            continue
        for index, reading in enumerate(compared):
            position = bisect_right(heights, reading.height or 0)
            # A height outside the other's range may belong to another network.
            if 0 < position < len(known):
                age_s = reading.time - known[position].time
                if age_s > max(limit_s, reading.head_age_s or 0.0):
                    compared[index] = reading._replace(head_age_s=age_s)
    return compared


def _select_decisive(readings: Iterable[Reading]) -> list[Reading]:
    """Sort the readings, and drop those that add nothing to the heights.

    A running client's reading without a head, such as a peer count, is kept only before the first head, or if it
    reports a missing source of blocks after a restart.
    """
    selected = []
    has_seen_head = has_stopped = False
    for reading in sorted(readings, key=lambda reading: reading.time):
        has_seen_head = has_seen_head or reading.has_head
        if not reading.is_running:
            has_stopped = True
        elif reading.has_head:
            has_stopped = False
        if reading.has_head or not reading.is_running or not has_seen_head or (has_stopped and reading.lacks):
            selected.append(reading)
    return selected


def _get_speed(earlier: Reading, later: Reading, block_s: float) -> float | None:
    """Return the rate of blocks between two readings, as a share of the network's."""
    if earlier.height is None or later.height is None or later.time <= earlier.time:
        return None
    return (later.height - earlier.height) * block_s / (later.time - earlier.time)


def _keeps_up(earlier: Reading, later: Reading, block_s: float) -> bool:
    speed = _get_speed(earlier, later, block_s) or 0.0
    return speed >= _MIN_NORMAL_SPEED


def _find_window_end(times: Sequence[float], index: int, window_s: float) -> int:
    """Return the index of the first reading at least a window after this one, or else of the last reading."""
    return min(bisect_left(times, times[index] + window_s), len(times) - 1)


def _find_window_start(times: Sequence[float], index: int, window_s: float) -> int:
    """Return the index of the last reading at least a window before this one, or else of the first reading."""
    return max(bisect_right(times, times[index] - window_s) - 1, 0)


def _estimate_lags(readings: Sequence[Reading], block_s: float, limit_s: float) -> list[float | None]:
    """Return each reading's head age, or else the time lost since the replica last kept up.

    Most logs give heights but no ages. The "anchor" is the latest reading whose lag is known. From there, the lag
    grows with the clock and shrinks by one block time for each block::

        lag = anchor's lag + (time - anchor's time) - (height - anchor's height) * block_s

    The hazard is that the chain itself loses time: producers miss slots, and a network can halt. That would add up to
    a false lag, so a reading that is taken to be at the head becomes a new anchor with no lag.
    """
    times = [reading.time for reading in readings]
    window_s = max(MIN_LIMIT_S, limit_s, 10 * block_s)
    lags_s: list[float | None] = []
    anchor = None
    lag_s = anchor_lag_s = 0.0
    for index, reading in enumerate(readings):
        if reading.head_age_s is not None:  # The lag is measured.
            lag_s = anchor_lag_s = reading.head_age_s
            anchor = reading
            lags_s.append(lag_s)
            continue
        if reading.height is None:
            lags_s.append(None)
            continue

        if anchor is None or anchor.height is None or reading.height < anchor.height:
            # This is the first height, or the height went back, as in a resync. Nothing shows a lag yet.
            is_at_head = True
        else:
            was_behind = lag_s > limit_s
            lag_s = anchor_lag_s + reading.time - anchor.time - (reading.height - anchor.height) * block_s
            was_just_measured_behind = anchor_lag_s > limit_s and reading.time - anchor.time < window_s
            if lag_s < 0:  # No replica is ahead of its chain.
                is_at_head = True
            elif not was_behind and lag_s <= limit_s:
                # A small loss at a normal speed is due to missed slots.
                is_at_head = _keeps_up(anchor, reading, block_s)
            elif was_just_measured_behind:  # A measurement outweighs any inference from the speed.
                is_at_head = False
            elif lag_s <= limit_s and _is_still_catching_up(readings, index, block_s):
                is_at_head = False  # The remaining lag tells `_complete_catch_ups` how long that goes on.
            else:  # A replica that was behind would now be faster than its chain, unless the chain had paused.
                is_at_head = _resumes_at_chain_speed(readings, times, index, block_s, window_s)

        if is_at_head:
            lag_s = anchor_lag_s = 0.0
            anchor = reading
        lags_s.append(lag_s)
    return lags_s


def _is_still_catching_up(readings: Sequence[Reading], index: int, block_s: float) -> bool:
    """Return whether a replica is faster than its chain until the next reading."""
    following = readings[min(index + 1, len(readings) - 1)]
    speed = _get_speed(readings[index], following, block_s) or 0.0
    return speed > _MAX_NORMAL_SPEED


def _resumes_at_chain_speed(
    readings: Sequence[Reading], times: Sequence[float], index: int, block_s: float, window_s: float
) -> bool:
    """Return whether a reading has a new height, and the speed in the window after it is the chain's own."""
    reading = readings[index]
    if reading.height == readings[index - 1].height:
        return False
    window_end = readings[_find_window_end(times, index, window_s)]
    is_long_enough = window_end.time - reading.time >= window_s / 2  # The evidence may end within the window.
    speed = _get_speed(reading, window_end, block_s) or 0.0
    return is_long_enough and _MIN_NORMAL_SPEED <= speed <= _MAX_NORMAL_SPEED


def _classify(readings: Sequence[Reading], block_s: float, limit_s: float) -> list[ReplicaState]:
    """Return the state at each reading."""
    lags_s = _estimate_lags(readings, block_s, limit_s)
    times = [reading.time for reading in readings]
    window_s = max(MIN_LIMIT_S, limit_s)
    states = []
    for index, (reading, lag_s) in enumerate(zip(readings, lags_s, strict=True)):
        if not reading.is_running:
            states.append(ReplicaState.DOWN)
        elif lag_s is None:
            states.append(ReplicaState.UNKNOWN)
        elif lag_s > limit_s or reading.head_age_s == limit_s:  # The readiness probe fails at the limit.
            trend = _classify_trend(times, lags_s, index, window_s)
            # An age relative to a replica that caught up earlier, at the same speed, does not shrink.
            is_syncing = trend is ReplicaState.FALLING_BEHIND and _is_syncing(
                readings, times, index, block_s, window_s
            )
            states.append(ReplicaState.CATCHING_UP if is_syncing else trend)
        elif reading.head_age_s is None and _is_syncing(readings, times, index, block_s, window_s):
            states.append(ReplicaState.CATCHING_UP)
        else:
            states.append(ReplicaState.FOLLOWING)
    _mark_pauses(readings, states, limit_s)
    _drop_stray_samples(readings, states)
    _complete_catch_ups(readings, lags_s, states, block_s)
    return states


def _classify_trend(
    times: Sequence[float], lags_s: Sequence[float | None], index: int, window_s: float
) -> ReplicaState:
    """Compare a lag with the one a window later, or near the end with the one a window earlier."""
    last = _find_window_end(times, index, window_s)
    while lags_s[last] is None:
        last -= 1
    first = index
    if last == len(times) - 1 or last == index:
        first = min(index, _find_window_start(times, last, window_s))
        # The window must not reach back to before the lag peaked.
        first = max(range(first, index + 1), key=lambda position: lags_s[position] or 0.0)
        if first >= last:
            first = max(last - 1, 0)
    before_s, after_s = lags_s[first], lags_s[last]
    if before_s is None or after_s is None or times[first] == times[last]:
        return ReplicaState.UNKNOWN
    is_shrinking = after_s - before_s <= -STEADY_GROWTH * (times[last] - times[first])
    return ReplicaState.CATCHING_UP if is_shrinking else ReplicaState.FALLING_BEHIND


def _is_syncing(
    readings: Sequence[Reading], times: Sequence[float], index: int, block_s: float, window_s: float
) -> bool:
    """Return whether the height rises far faster than any chain's, both at a reading and over a window."""
    last = _find_window_end(times, index, window_s)
    first = min(index, _find_window_start(times, last, window_s))
    if (_get_speed(readings[first], readings[last], block_s) or 0.0) < SYNC_SPEED:
        return False
    # Near the end, the window reaches back, and may include one jump to the head.
    if first < index:
        step_speeds = (_get_speed(*pair, block_s) for pair in pairwise(readings[first : last + 1]))
        speeds = [speed for speed in step_speeds if speed]
        if speeds and median_low(speeds) < SYNC_SPEED:
            return False
    step = min(index, len(times) - 2)
    speed = _get_speed(readings[step], readings[step + 1], block_s)
    return speed is None or speed > _MAX_NORMAL_SPEED


def _mark_pauses(readings: Sequence[Reading], states: list[ReplicaState], limit_s: float) -> None:
    """Mark long periods at one height or without a source of blocks as stalled. A lone height proves nothing."""

    def get_position(index: int) -> int | str | None:
        """Return what stays the same during a pause, or None if the reading cannot be part of one."""
        reading = readings[index]
        if not reading.is_running:
            return None
        if reading.has_head:
            return reading.height
        return "no source" if reading.lacks else None

    has_advanced = len({reading.height for reading in readings} - {None}) > 1
    for position, group in groupby(range(len(readings)), get_position):
        if position is None:
            continue
        indexes = list(group)
        first, last = readings[indexes[0]], readings[indexes[-1]]
        duration_s = last.time - first.time
        is_too_old = not has_advanced and duration_s > 0 and (last.head_age_s or 0.0) > limit_s
        # A log may end before the limit has passed, while the client still reports that it has no peers.
        is_alone = not last.has_head and last is readings[-1] and len(indexes) > MAX_STRAY_SAMPLES
        if duration_s >= limit_s or is_too_old or is_alone:
            states[indexes[0] : indexes[-1] + 1] = [ReplicaState.STALLED] * len(indexes)
        elif not has_advanced and first.head_age_s is None:
            states[indexes[0] : indexes[-1] + 1] = [ReplicaState.UNKNOWN] * len(indexes)


def _complete_catch_ups(
    readings: Sequence[Reading], lags_s: Sequence[float | None], states: list[ReplicaState], block_s: float
) -> None:
    """Let a catch-up last until the replica stops gaining on its chain, and not only until it is within the limit."""
    lag_s = 0.0
    for index, (reading, later) in enumerate(pairwise(readings)):
        if states[index] is not ReplicaState.FOLLOWING:
            was_behind = states[index] not in (ReplicaState.DOWN, ReplicaState.UNKNOWN)
            lag_s = (lags_s[index + 1] or 0.0) if was_behind else 0.0
            continue
        step_s = later.time - reading.time
        speed = _get_speed(reading, later, block_s)
        if speed is None:
            gain_s = lag_s - (lags_s[index + 1] or 0.0)
        else:
            gain_s = (speed - 1) * step_s
        if lag_s > block_s and later.has_head and gain_s > (_MAX_NORMAL_SPEED - 1) * step_s:
            states[index] = ReplicaState.CATCHING_UP
            lag_s -= gain_s
        else:
            lag_s = 0.0


def _drop_stray_samples(readings: Sequence[Reading], states: list[ReplicaState]) -> None:
    """Give a few deviating samples the state that precedes and follows them."""
    runs = [list(group) for _, group in groupby(range(len(states)), states.__getitem__)]
    for run in runs[1:-1]:
        around = states[run[0] - 1]
        is_stray = len(run) <= MAX_STRAY_SAMPLES and all(readings[index].is_sample for index in run)
        if is_stray and around is states[run[-1] + 1] and around is not ReplicaState.DOWN:
            states[run[0] : run[-1] + 1] = [around] * len(run)


def _join_restarts(intervals: Sequence[StateInterval], limit_s: float) -> tuple[StateInterval, ...]:
    """Count a short run without progress, such as a start or a turn of a crash loop, as part of the downtime."""
    joined: list[StateInterval] = []
    height = None
    for interval in intervals:
        is_advancing = interval.state in (ReplicaState.FOLLOWING, ReplicaState.CATCHING_UP)
        is_progress = is_advancing and interval.height != height and interval.duration_s > MAX_SHUTDOWN_S
        if interval.height is not None:
            height = interval.height
        is_start = not is_progress and interval.duration_s < limit_s and interval is not intervals[-1]
        follows_downtime = bool(joined) and joined[-1].state is ReplicaState.DOWN
        if follows_downtime and (is_start or interval.state is ReplicaState.DOWN):
            evidence = (*joined[-1].evidence[:1], *interval.evidence[-1:])
            joined[-1] = replace(joined[-1], end=interval.end, evidence=tuple(dict.fromkeys(evidence)))
        else:
            joined.append(interval)
    return tuple(joined)
