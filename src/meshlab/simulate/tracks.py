"""Tracks: the piecewise-constant time series that the simulation layers exchange."""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import chain


class Track[V]:
    """A piecewise-constant history from time 0: `values[i]` holds from `times[i]`, because of `causes[i]`.

    Examples
    --------
    >>> track = Track(True)
    >>> track.set(5.0, False, "cut")
    >>> track.at(4.9), track.at(5.0), track.cause_at(6.0)
    (True, False, 'cut')
    """

    __slots__ = ("causes", "times", "values")

    def __init__(self, value: V, cause: str = "") -> None:
        self.times: list[float] = [0.0]
        self.values: list[V] = [value]
        self.causes: list[str] = [cause]

    def set(self, time: float, value: V, cause: str = "") -> None:
        """Set the value from `time` onwards, discarding any later changes."""
        while self.times[-1] >= time and len(self.times) > 1:
            self.times.pop()
            self.values.pop()
            self.causes.pop()
        if time <= self.times[-1]:
            self.values[-1] = value
            self.causes[-1] = cause
        elif self.values[-1] != value:
            self.times.append(time)
            self.values.append(value)
            self.causes.append(cause)

    def at(self, time: float) -> V:
        return self.values[bisect_right(self.times, time) - 1]

    def cause_at(self, time: float) -> str:
        return self.causes[bisect_right(self.times, time) - 1]

    def changes(self) -> Iterator[tuple[float, V, str]]:
        """Return (time, value, cause) for each change after time 0."""
        return iter(list(zip(self.times, self.values, self.causes, strict=True))[1:])

    def spans(self, end: float) -> Iterator[tuple[float, float, V, str]]:
        """Return (start, end, value, cause) for each constant period before `end`."""
        count = bisect_left(self.times, end)
        stops = [*self.times[1:count], end][:count]
        return zip(self.times, stops, self.values, self.causes, strict=False)

    def next_at(self, time: float, value: V) -> float:
        """Return the first time at or after `time` when the track equals `value`, or infinity."""
        index = bisect_right(self.times, time) - 1
        if self.values[index] == value:
            return time
        later_values = self.values[index:]
        return self.times[index + later_values.index(value)] if value in later_values else math.inf

    @property
    def constant(self) -> bool:
        return len(self.times) == 1


def union_tracks(*tracks: Track[bool]) -> Track[bool]:
    """Return the logical OR of the tracks. The cause comes from the first track that is true."""
    relevant_tracks = [track for track in tracks if not track.constant or track.values[0]]
    if len(relevant_tracks) < 2:
        return relevant_tracks[0] if relevant_tracks else tracks[0]
    union: Track[bool] = Track(False)
    for time in collect_change_times(relevant_tracks):
        true_track = next((track for track in relevant_tracks if track.at(time)), None)
        union.set(time, true_track is not None, (true_track or relevant_tracks[0]).cause_at(time))
    return union


def subtract_track(track: Track[bool], other: Track[bool]) -> Track[bool]:
    """Return ``track and not other``. While the result is false, its cause comes from the track responsible."""
    if other.constant and not other.values[0]:
        return track
    difference: Track[bool] = Track(track.values[0] and not other.values[0])
    for time in collect_change_times((track, other)):
        cause_track = other if other.at(time) or track.at(time) else track
        difference.set(time, track.at(time) and not other.at(time), cause_track.cause_at(time))
    return difference


def collect_change_times[V](*groups: Iterable[Track[V]]) -> list[float]:
    """Return the sorted times at which any of the tracks changes, including 0."""
    times: set[float] = set()
    for track in chain(*groups):
        times.update(track.times)
    return sorted(times)
