"""Find files whose clocks disagree, by the times at which they show the same block heights."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import timedelta, timezone
from itertools import combinations
from typing import Any, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.incident.clocks.zones import MAX_UTC_OFFSET_S, MIN_UTC_OFFSET_S, round_to_quarter_hour
from meshlab.incident.detect.chains.readings import ReplicaReadings

MIN_SHARED_HEIGHTS = 3
TOLERANCE_S = 90.0
"""How much later than a log a scrape can show a height."""
MIN_OFFSET_S = 300.0


class _Progress(NamedTuple):
    """When one file first shows each new height of a replica. A consensus client counts slots instead."""

    file: str
    replica: ReplicaReadings
    is_consensus: bool
    heights: list[int]
    times: list[float]


def list_offset_warnings(
    replicas: Sequence[ReplicaReadings], clocks: Sequence[Mapping[str, Any]], tables: Collection[str]
) -> list[str]:
    """Return a warning for each file that shows the same heights as another, at a constant distance in time.

    The warning is about the file whose zone is less certain. `clocks` are the summaries of `ClockCorrections`.
    """
    clock_by_file = {clock["clock"]: clock for clock in clocks}

    def rank_uncertainty(progress: _Progress) -> tuple[bool, bool, bool]:
        method = clock_by_file.get(progress.file, {}).get("how")
        is_table = progress.file in tables
        return method in ("assumed", "given"), is_table and method == "assumed", method == "given" or is_table

    warnings: dict[str, str] = {}
    for pair in combinations(_iter_progress(replicas), 2):
        trusted, suspect = sorted(pair, key=rank_uncertainty)
        if suspect.file not in warnings and (offset_s := _measure_offset(suspect, trusted)):
            correction_s = clock_by_file.get(suspect.file, {}).get("offset_s", [0.0])[0] or 0.0
            warnings[suspect.file] = _describe(suspect.file, trusted.file, offset_s, correction_s)
    return list(warnings.values())


def _iter_progress(replicas: Sequence[ReplicaReadings]) -> Iterator[_Progress]:
    for replica in (one for one in replicas if one.is_dated):
        for source, readings in replica.heads.items():
            first_times: dict[str, dict[int, float]] = defaultdict(dict)
            for reading in sorted(readings, key=lambda one: one.time):
                if reading.height:
                    first_times[reading.evidence.rpartition(":")[0]].setdefault(reading.height, reading.time)
            for file, time_by_height in first_times.items():
                heights = sorted(time_by_height)
                times = [time_by_height[height] for height in heights]
                yield _Progress(file, replica, source.startswith("consensus"), heights, times)


def _measure_offset(progress: _Progress, other: _Progress) -> float:
    """Return how much later `progress` shows the heights of `other`, or 0 unless most of them agree on that.

    Two replicas can really be apart. Between them, only a distance that a time zone explains counts.
    """
    import numpy as np

    if progress.file == other.file or progress.is_consensus != other.is_consensus:
        return 0.0
    if progress.replica.role != other.replica.role or not progress.replica.shares_network(other.replica):
        return 0.0
    heights = np.array(progress.heights)
    is_shared = (other.heights[0] <= heights) & (heights <= other.heights[-1])
    distances = (np.array(progress.times) - np.interp(heights, other.heights, other.times))[is_shared]
    if len(distances) < MIN_SHARED_HEIGHTS:
        return 0.0
    offset_s = float(np.median(distances))
    is_constant = np.mean(np.abs(distances - offset_s) <= TOLERANCE_S) >= 2 / 3
    if not is_constant or abs(offset_s) < MIN_OFFSET_S:
        return 0.0
    if abs(offset_s - round_to_quarter_hour(offset_s)) <= TOLERANCE_S:
        return round_to_quarter_hour(offset_s)
    return round(offset_s / 60) * 60.0 if progress.replica is other.replica else 0.0


def _describe(file: str, other: str, offset_s: float, correction_s: float) -> str:
    """`correction_s` has already been added to the file's times."""
    direction = "later" if offset_s > 0 else "earlier"
    text = f"{file} shows the same block heights {humanize_duration(abs(offset_s))} {direction} than {other}."
    zone_s = offset_s - round_to_quarter_hour(correction_s)
    if zone_s != round_to_quarter_hour(zone_s) or not MIN_UTC_OFFSET_S <= zone_s <= MAX_UTC_OFFSET_S:
        return f"{text} One of their clocks is wrong, and so are the durations."
    zone = str(timezone(timedelta(seconds=zone_s))).removeprefix("UTC") or "UTC"
    return (
        f"{text} Its time zone is probably {zone}, and the durations are wrong until the statement has"
        f" `files: {{{file}: {{timezone: '{zone}'}}}}`."
    )
