"""The probability of what was seen in each lane, where it is known how likely each sign is at each instant.

A lane is a chain of signs. From one instant to the next it changes no more than it must for its signs to have the
probabilities that are given (a maximal coupling): so a change that is foretold is likely just then, one that is
foretold and does not come is paid for once, and so is one that comes unforetold. Beside that a lane is drawn anew now
and then, which makes a wrong sign the less likely the longer it lasts, and strays for no reason. These are
probabilities: over all that a lane can show they add up to one, so that who foretells anything foretells little.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple

from meshlab.incident.rank.simulation.observation_model import ANSWERED, SIGNS, ObservationModel, sign
from meshlab.incident.rank.simulation.window import BLIP_S, Window
from meshlab.model import Interval, State, Timeline

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Floats = NDArray[np.float64]
    Numbers = NDArray[np.int64]

NEAR_S, WIDER, MOST = 3.0, 0.15, 200
"""Seconds between two instants at which a lane is looked at near a change; by how much of its distance from the
nearest change a step may be longer; and how many instants there are before all steps become longer."""
EXACT_S = 1.0
"""Half of the time within which a change is taken to lie."""
AGE_S, TAIL = 5.0, 0.7
"""After a fault a sign of age t is drawn anew at the rate TAIL / (t + AGE_S): what has lasted long goes on."""
QUIET_S = 2.0
"""Where nothing failed it is drawn anew once in so many seconds: a stray sign is soon over."""


class Stretch(NamedTuple):
    """A time in which a lane showed one sign, whenever it was seen."""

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
    """Lanes one after the other, each as the instants at which it is looked at; all arrays have one entry for each.

    `row` counts the lanes, `first` says where one begins. Since the instant before, the lane has strayed with the
    probability `strays`, and was drawn anew with `anew` (after a fault) or `quiet` (without one). `kinds` is how many
    signs the lane can show.
    """

    row: Numbers
    first: NDArray[np.bool_]
    time: Floats
    sign: Numbers
    kinds: Numbers
    strays: Floats
    anew: Floats
    quiet: Floats

    def of(self, rows: Sequence[int]) -> Points:
        """Gives the points of some lanes."""
        import numpy

        own = numpy.isin(self.row, rows)
        return Points(*(array[own] for array in vars(self).values()))


@dataclass(frozen=True)
class Seen:
    """What was observed, ready to be judged: the `names` and `sorts` of its lanes, their stretches, their points."""

    names: tuple[str, ...]
    sorts: tuple[str, ...]
    stretches: tuple[tuple[Stretch, ...], ...]
    points: Points = field(repr=False)

    @property
    def troubles(self) -> list[Stretch]:
        """The stretches that are not up, by the time they began."""
        return sorted((one for own in self.stretches for one in own if one.sign), key=lambda one: one.start)


def log_likelihoods(points: Points, shares: Floats, *, quiet: bool = False) -> Floats:
    """Gives the logarithm of the probability of each lane's signs [case, lane].

    Parameters
    ----------
    shares
        How likely each sign is [case, point, sign]; none that a lane can show is impossible.
    quiet
        Whether nothing failed.
    """
    import numpy

    at = numpy.arange(len(points.time))
    before = shares[:, at - 1]
    was = points.sign[at - 1]
    now = shares[:, at, points.sign]
    stays = numpy.minimum(1.0, shares[:, at, was] / numpy.maximum(before[:, at, was], 1e-300))
    coupled = stays.copy()
    strayed = numpy.zeros(len(at))
    turns = numpy.flatnonzero((was != points.sign) & ~points.first)
    gains = numpy.maximum(shares[:, turns] - before[:, turns], 0.0)
    gained = gains[:, numpy.arange(len(turns)), points.sign[turns]]
    coupled[:, turns] = (1 - stays[:, turns]) * gained / numpy.maximum(gains.sum(axis=2), 1e-300)
    strayed[turns] = 1 / (points.kinds[turns] - 1)
    anew = points.quiet if quiet else points.anew
    step = (1 - points.strays) * ((1 - anew) * coupled + anew * now) + points.strays * strayed
    logs: Floats = numpy.log(numpy.where(points.first, now, step))
    return numpy.add.reduceat(logs, numpy.flatnonzero(points.first), axis=1)


def seen(observed: Timeline, sorts: Mapping[str, str], window: Window, looks: ObservationModel) -> Seen:
    """Gives what a timeline has within a window, without the blips."""
    found = {
        name: stretches(observed.get_intervals(name), sorts[name], window) for name in observed.components
    }
    if any(sorts[name] == "tunnel" for name in found):
        found.pop("mesh", None)  # it is made of them
    # A boot id that was another one before the trouble tells nothing of it.
    found = {name: own for name, own in found.items() if own and not (sorts[name] == "boot" and own[0].sign)}
    changes = sorted(
        {time for own in found.values() for one in own if one.sign for time in (one.start, one.end)}
    )
    instants = _instants(window, changes)
    lanes = [(own, sorts[name]) for name, own in found.items()]
    return Seen(
        tuple(found),
        tuple(sorts[name] for name in found),
        tuple(map(tuple, found.values())),
        points_of(lanes, instants, lambda sort: looks[f"{sort}.stray"]),
    )


def stretches(intervals: Sequence[Interval], sort: str, window: Window) -> list[Stretch]:
    """Gives a lane by its signs. Nothing is made of what was seen for a moment only, unless it is an answer."""
    cut = (
        Stretch(
            one.component,
            one.state,
            sign(sort, one.state),
            max(one.start, window.start),
            min(one.end, window.end),
        )
        for one in intervals
        if one.start < window.end and one.end > window.start
    )
    kept: list[Stretch] = []
    for odd, some in groupby(_joined(cut), key=lambda one: one.sign > 0):
        run = list(some)
        lasting = [one for one in run if one.length > BLIP_S or (sort, one.state) in ANSWERED]
        if (
            odd and not lasting and sum(one.length for one in run) > BLIP_S
        ):  # away all the time, now so and now so
            lasting = [max(run, key=lambda one: one.length)._replace(start=run[0].start, end=run[-1].end)]
        kept += lasting if odd or kept else run
    return list(_joined(iter(kept)))


def _joined(some: Iterator[Stretch]) -> Iterator[Stretch]:
    """Gives neighbours of one sign as one; trouble that was seen twice with a long time between is two."""
    held = None
    for one in some:
        if held and held.sign == one.sign and (not one.sign or one.start - held.end <= BLIP_S):
            held = held._replace(end=one.end)
            continue
        if held:
            yield held
        held = one
    if held:
        yield held


def _instants(window: Window, changes: Sequence[float]) -> list[float]:
    """Gives instants that lie close together near the changes: an hour costs little more than a minute."""
    near = NEAR_S
    while True:
        found = [window.start]
        while found[-1] < window.end:
            far = min((abs(found[-1] - change) for change in changes), default=window.end - window.start)
            found.append(found[-1] + max(near, WIDER * far))
        if len(found) <= MOST:
            return found
        near *= 2


def points_of(
    lanes: Sequence[tuple[Sequence[Stretch], str]], instants: Sequence[float], stray: Callable[[str], float]
) -> Points:
    """Gives the points of lanes with their sorts: the `instants` within each stretch, and both of its ends."""
    import numpy

    rows = []
    for row, (own, sort) in enumerate(lanes):
        last = born = -math.inf
        shown = None
        for one in own:
            edge = min(EXACT_S, one.length / 3)
            start = one.start + edge
            end = one.end - edge
            for time in (start, *(time for time in instants if start + edge < time < end - edge), end):
                first = shown is None
                passed, age = (0.0, 0.0) if first else (time - last, last - born)
                anew = 1 - ((age + AGE_S) / (age + passed + AGE_S)) ** TAIL
                noise = (-math.expm1(-stray(sort) * passed), anew, -math.expm1(-passed / QUIET_S))
                rows.append((row, first, time, one.sign, len(SIGNS[sort]), *noise))
                last = time
                born = born if shown == one.sign else time
                shown = one.sign
    types = (int, bool, float, int, int, float, float, float)
    columns = zip(*rows, strict=True) if rows else [()] * len(types)
    return Points(*(numpy.array(column, dtype=kind) for column, kind in zip(columns, types, strict=True)))
