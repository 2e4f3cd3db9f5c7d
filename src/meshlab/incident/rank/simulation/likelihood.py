"""The likelihood of each observed series, given the probability of each sign at each instant.

A series is a Markov chain of signs. Between two instants it changes no more than the given probabilities require
(a maximal coupling). A predicted change is therefore likely at its time, and a missing or unpredicted change is
penalized once. In addition, the sign is occasionally redrawn, which makes a wrong sign less likely the longer it
lasts, and it changes spuriously. The likelihoods of all possible series sum to one, so a vague hypothesis scores
low.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple

from meshlab.incident.rank.simulation.observation_model import ANSWERED, SIGNS, ObservationModel, get_sign
from meshlab.incident.rank.simulation.window import BLIP_S, Window
from meshlab.model import Interval, State, Timeline

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Floats = NDArray[np.float64]
    Numbers = NDArray[np.int64]

NEAR_S, STEP_GROWTH, MAX_INSTANTS = 3.0, 0.15, 200
"""The step between sampled instants near a change, in seconds; its growth with the distance from the change; and
the number of instants above which all steps are lengthened.
"""
EXACT_S = 1.0
"""The uncertainty of the time of a change, in seconds either way."""
AGE_S, TAIL = 5.0, 0.7
"""After a fault, a sign of age t is redrawn at the rate TAIL / (t + AGE_S), so an old sign tends to persist."""
QUIET_S = 2.0
"""Without a fault, a sign is redrawn once in this many seconds, so a spurious sign is brief."""


class SignRun(NamedTuple):
    """A period in which a series had the same sign whenever it was probed."""

    component: str
    state: State
    sign: int
    start: float
    end: float

    @property
    def length(self) -> float:
        return self.end - self.start


@dataclass(frozen=True)
class Points:
    """The sampled instants of all series, concatenated. Every array has one entry per instant.

    `row` is the series, and `first` marks its first instant. Since the previous instant, the sign changed
    spuriously with the probability `strays`, and was redrawn with `redraw` (after a fault) or `quiet` (without
    one). `sign_count` is the number of signs that the series can have.
    """

    row: Numbers
    first: NDArray[np.bool_]
    time: Floats
    sign: Numbers
    sign_count: Numbers
    strays: Floats
    redraw: Floats
    quiet: Floats

    def select(self, rows: Sequence[int]) -> Points:
        """Return the points of some series."""
        import numpy

        mask = numpy.isin(self.row, rows)
        return Points(*(array[mask] for array in vars(self).values()))


@dataclass(frozen=True)
class Observations:
    """A recording prepared for scoring: the `names` and `kinds` of its series, their runs and their points."""

    names: tuple[str, ...]
    kinds: tuple[str, ...]
    runs: tuple[tuple[SignRun, ...], ...]
    points: Points = field(repr=False)

    @property
    def symptoms(self) -> list[SignRun]:
        """The unhealthy runs, by start time."""
        return sorted((run for series in self.runs for run in series if run.sign), key=lambda run: run.start)


def log_likelihoods(points: Points, shares: Floats, *, quiet: bool = False) -> Floats:
    """Return the log probability of each series' signs [case, series].

    Parameters
    ----------
    shares
        The probability of each sign [case, point, sign]. No sign that a series can have is impossible.
    quiet
        Whether to assume that nothing failed.
    """
    import numpy

    at = numpy.arange(len(points.time))
    before = shares[:, at - 1]
    old_sign = points.sign[at - 1]
    now = shares[:, at, points.sign]
    stays = numpy.minimum(1.0, shares[:, at, old_sign] / numpy.maximum(before[:, at, old_sign], 1e-300))
    coupled = stays.copy()
    strayed = numpy.zeros(len(at))
    turns = numpy.flatnonzero((old_sign != points.sign) & ~points.first)
    gains = numpy.maximum(shares[:, turns] - before[:, turns], 0.0)
    gained = gains[:, numpy.arange(len(turns)), points.sign[turns]]
    coupled[:, turns] = (1 - stays[:, turns]) * gained / numpy.maximum(gains.sum(axis=2), 1e-300)
    strayed[turns] = 1 / (points.sign_count[turns] - 1)
    redraw = points.quiet if quiet else points.redraw
    step = (1 - points.strays) * ((1 - redraw) * coupled + redraw * now) + points.strays * strayed
    logs: Floats = numpy.log(numpy.where(points.first, now, step))
    return numpy.add.reduceat(logs, numpy.flatnonzero(points.first), axis=1)


def build_observations(
    observed: Timeline, kinds: Mapping[str, str], window: Window, model: ObservationModel
) -> Observations:
    """Return the series of a timeline within a window, without brief probe timeouts."""
    runs_by_name = {
        name: split_into_runs(observed.get_intervals(name), kinds[name], window)
        for name in observed.components
    }
    if any(kinds[name] == "tunnel" for name in runs_by_name):
        runs_by_name.pop("mesh", None)  # It is derived from the tunnels.
    # A boot id that changed before the window is no evidence about this incident.
    runs_by_name = {
        name: runs
        for name, runs in runs_by_name.items()
        if runs and not (kinds[name] == "boot" and runs[0].sign)
    }
    changes = sorted(
        {time for runs in runs_by_name.values() for run in runs if run.sign for time in (run.start, run.end)}
    )
    instants = _choose_instants(window, changes)
    series = [(runs, kinds[name]) for name, runs in runs_by_name.items()]
    return Observations(
        tuple(runs_by_name),
        tuple(kinds[name] for name in runs_by_name),
        tuple(map(tuple, runs_by_name.values())),
        sample_points(series, instants, lambda kind: model[f"{kind}.stray"]),
    )


def split_into_runs(intervals: Sequence[Interval], kind: str, window: Window) -> list[SignRun]:
    """Return a series as runs of one sign. A brief symptom is dropped unless a response reported it."""
    clipped = (
        SignRun(
            item.component,
            item.state,
            get_sign(kind, item.state),
            max(item.start, window.start),
            min(item.end, window.end),
        )
        for item in intervals
        if item.start < window.end and item.end > window.start
    )
    runs: list[SignRun] = []
    for is_symptom, group in groupby(_merge_runs(clipped), key=lambda item: item.sign > 0):
        members = list(group)
        lasting = [item for item in members if item.length > BLIP_S or (kind, item.state) in ANSWERED]
        if (
            is_symptom and not lasting and sum(item.length for item in members) > BLIP_S
        ):  # Continuously unhealthy, in alternating states.
            lasting = [
                max(members, key=lambda item: item.length)._replace(
                    start=members[0].start, end=members[-1].end
                )
            ]
        runs += lasting if is_symptom or runs else members
    return list(_merge_runs(iter(runs)))


def _merge_runs(runs: Iterator[SignRun]) -> Iterator[SignRun]:
    """Merge adjacent runs of one sign. Two symptoms with a long gap between them stay separate."""
    pending = None
    for run in runs:
        if pending and pending.sign == run.sign and (not run.sign or run.start - pending.end <= BLIP_S):
            pending = pending._replace(end=run.end)
            continue
        if pending:
            yield pending
        pending = run
    if pending:
        yield pending


def _choose_instants(window: Window, changes: Sequence[float]) -> list[float]:
    """Return instants that are dense near the changes, so that an hour costs little more than a minute."""
    near = NEAR_S
    while True:
        instants = [window.start]
        while instants[-1] < window.end:
            far = min((abs(instants[-1] - change) for change in changes), default=window.end - window.start)
            instants.append(instants[-1] + max(near, STEP_GROWTH * far))
        if len(instants) <= MAX_INSTANTS:
            return instants
        near *= 2


def sample_points(
    series: Sequence[tuple[Sequence[SignRun], str]], instants: Sequence[float], stray: Callable[[str], float]
) -> Points:
    """Return the points of series with their kinds: both ends of each run, and the `instants` within it."""
    import numpy

    rows = []
    for row, (runs, kind) in enumerate(series):
        last = sign_start = -math.inf
        current_sign = None
        for run in runs:
            edge = min(EXACT_S, run.length / 3)
            start = run.start + edge
            end = run.end - edge
            for time in (start, *(time for time in instants if start + edge < time < end - edge), end):
                first = current_sign is None
                elapsed, age = (0.0, 0.0) if first else (time - last, last - sign_start)
                redraw = 1 - ((age + AGE_S) / (age + elapsed + AGE_S)) ** TAIL
                noise = (-math.expm1(-stray(kind) * elapsed), redraw, -math.expm1(-elapsed / QUIET_S))
                rows.append((row, first, time, run.sign, len(SIGNS[kind]), *noise))
                last = time
                sign_start = sign_start if current_sign == run.sign else time
                current_sign = run.sign
    types = (int, bool, float, int, int, float, float, float)
    columns = zip(*rows, strict=True) if rows else [()] * len(types)
    return Points(*(numpy.array(column, dtype=dtype) for column, dtype in zip(columns, types, strict=True)))
