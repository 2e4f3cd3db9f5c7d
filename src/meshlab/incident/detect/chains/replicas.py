"""The states of each chain replica in an incident."""

import math
from bisect import bisect_right
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import combinations, pairwise
from statistics import median
from typing import Any, NamedTuple

from meshlab.incident.detect.capture import Capture
from meshlab.incident.detect.chains.readings import YOUNG_CHAIN_HEIGHT, ReplicaReadings
from meshlab.incident.detect.chains.sync_health import correct_states, list_report_bounds
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.model.chains import states as replica_states
from meshlab.model.chains.states import (
    MIN_LIMIT_S,
    NORMAL_SPEED_RANGE,
    SYNC_SPEED,
    Reading,
    ReplicaState,
    StateInterval,
)
from meshlab.model.platform.chain_service import get_max_head_age_s
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import MAINNET

MAX_LAG_POINTS = 500
MIN_LIMIT_BLOCKS = 3
MIN_RATE_MINUTES = 3
"""So many minutes show a block rate. The one in which a chain halts or resumes can have any."""
MAX_SILENCE_S = 3600.0
"""A log that ends longer than this before the others was probably saved at another time."""
_SOURCES = ("probe", "metrics", "log", "events", "consensus metrics", "consensus log")
"""The sources of a replica's heads, the most direct first. A consensus client counts slots, and not blocks."""
RUNNING_STATUSES = ("Running", "NotReady")


class _BlockTime(NamedTuple):
    """The time between a network's blocks. If it `may_be_lag`, a replica that keeps this rate need not follow."""

    seconds: float
    may_be_lag: bool = False


@dataclass(frozen=True, eq=False)
class ReplicaHistory:
    """A replica's readings in time order, and its states. With `is_silent`, the last one rests on a silent log."""

    source: ReplicaReadings
    readings: Sequence[Reading]
    intervals: Sequence[StateInterval]
    block_s: float
    is_silent: bool = False

    @property
    def is_following(self) -> bool:
        """Whether it follows its chain when its evidence ends."""
        return self.intervals[-1].state is ReplicaState.FOLLOWING

    @cached_property
    def progress_time(self) -> float:
        """When it last gained a block while it followed its chain."""
        periods = [(one.start, one.end) for one in self.intervals if one.state is ReplicaState.FOLLOWING]
        heads = (one for one in self.readings if one.height is not None)
        times = [later.time for earlier, later in pairwise(heads) if later.height != earlier.height]
        return next(
            (time for time in times[::-1] if any(low <= time <= high for low, high in periods)), -math.inf
        )

    @cached_property
    def lags(self) -> list[tuple[float, float]]:
        """The time and the lag in seconds of each reading that shows a head."""
        return replica_states.measure_lags(self.readings, self.block_s, _get_limit(self.source, self.block_s))

    def locate(self, file: str, lines: Collection[int]) -> tuple[float, float]:
        """Return the earliest and latest time of some lines of a log without dates, by the readings around them."""
        places = ((one.evidence.rpartition(":"), one.time) for one in self.readings)
        times = [(int(line), time) for (name, _, line), time in places if name == file]
        first = max(
            (time for line, time in times if line <= min(lines, default=0)), default=self.readings[0].time
        )
        last = min(
            (time for line, time in times if line >= max(lines, default=0)), default=self.readings[-1].time
        )
        return first, last

    def to_dict(self) -> dict[str, Any]:
        lags = self.lags
        step = len(lags) // MAX_LAG_POINTS + 1
        points = [max(lags[n : n + step], key=lambda point: point[1]) for n in range(0, len(lags), step)]
        service = self.source.service
        sampled = sorted({one.time for one in self.readings if one.is_sample and one.has_head})
        return {
            "workload": self.source.workload,
            "service": self.source.service_name,
            "service_spec": service
            and {"name": service.name, "replicas": service.replica_count, "needed": service.needed},
            "replica": self.source.name,
            "machine": self.source.machine,
            "role": self.source.role,
            "files": sorted(self.source.files),
            "block_s": self.block_s,
            "step_s": median([later - earlier for earlier, later in pairwise(sampled)] or [0.0]),
            "intervals": [interval.to_dict() for interval in self.intervals],
            "lag": [[round(time, 3), round(lag_s, 1)] for time, lag_s in points],
        }


def build_histories(
    replicas: Iterable[ReplicaReadings], capture: Capture, within: tuple[float, float]
) -> list[ReplicaHistory]:
    """Derive the states of the replicas in a period of Unix seconds."""
    replicas = sorted(replicas, key=lambda one: (one.workload, one.name))
    all_readings = [_select_readings(replica) for replica in replicas]
    histories = []
    for replica, readings in zip(replicas, all_readings, strict=True):
        siblings = [
            (other, its_readings)
            for other, its_readings in zip(replicas, all_readings, strict=True)
            if other.shares_network(replica) and other.is_dated == replica.is_dated and its_readings
        ]
        if replica.heads["metrics"]:
            heads = (one.heads["metrics"] for one, _ in siblings)
            readings = replica_states.compare_heights(readings, heads, get_max_head_age_s(replica.role))
        end = max((its_readings[-1].time for _, its_readings in siblings), default=-math.inf)
        last, is_silent = _read_capture(replica, readings, capture, end)
        period = within if replica.is_dated else UNBOUNDED_WINDOW
        bounds = list_report_bounds(list(replica.reports.values()), period)
        readings = [one for one in (*readings, *last) if period[0] <= one.time <= period[1]] or bounds
        readings.sort(key=lambda one: one.time)
        if not readings:
            continue
        block_time = _get_block_time(replica, readings, [its_readings for _, its_readings in siblings])
        intervals = _derive_intervals(replica, readings, bounds, block_time)
        until = min(max(end, capture.at) if replica.is_dated else end, within[1])
        if until - max(readings[-1].time, intervals[-1].end) > MIN_LIMIT_S:
            unknown = replace(intervals[-1], state=ReplicaState.UNKNOWN, evidence=(), height=None, reason="")
            intervals.append(replace(unknown, start=unknown.end, end=until))
        # Silence adds no uncertainty to a stall that the replica's own lines show.
        is_silent = is_silent and not intervals[-1].reason
        is_silent = is_silent and len(readings) > 1 and readings[-2].time - intervals[-1].start < MIN_LIMIT_S
        histories.append(ReplicaHistory(replica, readings, intervals, block_time.seconds, is_silent))
    return histories


def _get_limit(replica: ReplicaReadings, block_s: float) -> float:
    """Return the head age at which a replica stops serving. It is longer only on a network with very slow blocks."""
    return max(get_max_head_age_s(replica.role), MIN_LIMIT_BLOCKS * block_s)


def _derive_intervals(
    replica: ReplicaReadings, readings: Sequence[Reading], bounds: Sequence[Reading], block_time: _BlockTime
) -> list[StateInterval]:
    """Return the states that the heights and the other reports show. Those reports reach as far as `bounds`."""
    limit_s = _get_limit(replica, block_time.seconds)
    subject = {"workload": replica.workload, "replica": replica.name, "machine": replica.machine}
    intervals = list(replica_states.derive_states(readings, block_time.seconds, limit_s=limit_s, **subject))
    if block_time.may_be_lag:
        intervals = [
            replace(one, state=ReplicaState.UNKNOWN) if one.state is ReplicaState.FOLLOWING else one
            for one in intervals
        ]
    first, last = intervals[0], intervals[-1]
    unknown = replace(first, state=ReplicaState.UNKNOWN, evidence=(), height=None)
    if bounds and first.start - bounds[0].time >= MIN_LIMIT_S:
        intervals.insert(0, replace(unknown, start=bounds[0].time, end=first.start))
    if bounds and bounds[-1].time - last.end >= MIN_LIMIT_S:
        # A client that has exited stays down, whatever the other client reports.
        later = last if last.state is ReplicaState.DOWN else replace(unknown, start=last.end)
        intervals = [*(one for one in intervals if one is not later), replace(later, end=bounds[-1].time)]
    intervals = correct_states(intervals, list(replica.reports.values()), replica.role, limit_s)
    return [replace(interval, is_dated=replica.is_dated) for interval in intervals]


def _select_readings(replica: ReplicaReadings) -> list[Reading]:
    """Return the heads of the best source, those that others add outside its period, and the other readings."""
    source = next((name for name in _SOURCES if replica.heads[name]), "consensus log")
    heads = list(replica.heads[source])
    if source == "metrics":
        heads = _add_consensus_ages(
            heads, replica.heads["consensus metrics"], get_max_head_age_s(replica.role)
        )
    for name in ("log", "events") if source in ("metrics", "log") else ():
        first, last = min(one.time for one in heads), max(one.time for one in heads)
        heads += [one for one in replica.heads[name] if not first <= one.time <= last]
    others = [one for one in replica.others if one.is_running or source != "probe"]
    if not source.startswith("consensus"):
        # An execution client keeps running without its consensus client.
        others = [one._replace(is_running=True) if one.waits_for else one for one in others]
    return sorted((*heads, *others), key=lambda one: one.time)


def _add_consensus_ages(
    heads: Sequence[Reading], consensus: Sequence[Reading], limit_s: float
) -> list[Reading]:
    """Give each head the age of the consensus client's, if that is too old. Execution never runs ahead of it."""
    consensus = sorted(consensus, key=lambda one: one.time)
    aged = list(heads)
    for index, head in enumerate(heads):
        if position := bisect_right(consensus, head.time, key=lambda one: one.time):
            latest = consensus[position - 1]
            if head.time - latest.time < limit_s <= (latest.head_age_s or 0.0):
                aged[index] = head._replace(head_age_s=latest.head_age_s)
    return aged


def _read_capture(
    replica: ReplicaReadings, readings: Sequence[Reading], capture: Capture, siblings_end: float
) -> tuple[list[Reading], bool]:
    """Return what the pod's status and the other replicas add at the end, and whether that is only silence."""
    last = next((one for one in reversed(readings) if one.has_head or not one.is_running), None)
    pod = next((one for one in capture.checks if (one.kind, one.name) == ("pod", replica.name)), None)
    now = max(capture.at if pod and replica.is_dated else -math.inf, siblings_end)
    if pod and not pod.healthy and pod.status not in RUNNING_STATUSES and math.isfinite(now):
        since = max(last.time if last else now, min(pod.since or -math.inf, now))
        return [
            Reading(time, is_running=False, is_sample=False, evidence=pod.proof) for time in (since, now)
        ], False
    if last is None or last.is_sample or not 0 < now - last.time < MAX_SILENCE_S:
        return [], False
    if not last.is_running and readings[-1].lacks and readings[-1].is_running:
        return [], False  # It has started again.
    is_silent = now - readings[-1].time > MIN_LIMIT_S and not (pod and not pod.healthy)
    if pod and pod.healthy and (is_silent or not last.is_running):
        return [], False
    return [last._replace(time=now, head_age_s=None)], is_silent and last.is_running


def _get_block_time(
    replica: ReplicaReadings, readings: Sequence[Reading], network: Sequence[Sequence[Reading]]
) -> _BlockTime:
    """Return mainnet's block time at that date, or the measured one if the heights show another.

    Heights alone cannot tell a slow chain from replicas that lag alike. A reported head age can.
    """
    chain = CHAINS[replica.role]
    nominal_s = chain.get_block_interval(readings[-1].time if replica.is_dated else math.inf)
    is_young = all((one.height or 0) < YOUNG_CHAIN_HEIGHT for one in readings)
    if replica.network not in ("", MAINNET) or (is_young and chain.earlier_block_intervals):
        return _BlockTime(replica_states.measure_block_time(network, nominal_s))
    block_s = _measure_shared_block_time(network, nominal_s, get_max_head_age_s(replica.role)) or nominal_s
    has_ages = any(one.head_age_s is not None for its_readings in network for one in its_readings)
    return _BlockTime(block_s, may_be_lag=block_s > nominal_s and not has_ages)


def _measure_shared_block_time(
    network: Sequence[Sequence[Reading]], nominal_s: float, limit_s: float
) -> float | None:
    """Return the block time of two level replicas that never have the nominal one, unless one reports a lag."""
    if any((one.head_age_s or 0.0) > limit_s for readings in network for one in readings):
        return None
    heads = ([(one.time, one.height) for one in readings if one.height] for readings in network)
    for first, second in combinations(filter(None, heads), 2):
        by_minute = {time // MIN_LIMIT_S: (time, height) for time, height in first}
        block_times_s, leads = [], []
        for (start, earlier), (end, height) in pairwise(by_minute.values()):
            position = bisect_right(second, end, key=lambda head: head[0])
            if height > earlier and 0 < position < len(second):
                block_times_s.append((end - start) / (height - earlier))
                leads.append(max(second[position - 1][1] - height, height - second[position][1]))
        nominal_count = sum(
            NORMAL_SPEED_RANGE[0] <= nominal_s / one <= NORMAL_SPEED_RANGE[1] for one in block_times_s
        )
        if nominal_count < MIN_RATE_MINUTES <= len(block_times_s) - nominal_count:
            block_s = median(block_times_s)
            if median(leads) * block_s <= limit_s and nominal_s / block_s < SYNC_SPEED:
                return block_s
    return None
