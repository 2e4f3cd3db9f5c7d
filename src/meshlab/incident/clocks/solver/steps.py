"""Where clocks stand to each other, and where one was set: what explains most of what was seen, in the fewest steps."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from meshlab.incident.clocks.solver.agreements import SLACK_S, Agreement
from meshlab.incident.clocks.solver.reference_clocks import TRUE, Era, Key, true_times
from meshlab.incident.clocks.zones import quarter

STEP_COST = 1.5
"""A step explains more than one late line, or one broken law."""
ODDITY_COST = 0.3
"""A clock that is off is odd, but this settles only what nothing else does."""
EVEN = 0.6
"""Explanations of which one is hardly better are as good."""
MOST_GUESSES = 16
MOST_STEPS = 8
"""Steps that are looked for in one set of clocks."""


class Cut(NamedTuple):
    """A clock was set between two places of its readings."""

    before: float
    after: float


Cuts = Mapping[Key, tuple[Cut, ...]]


@dataclass(frozen=True)
class Placed:
    """Where the clocks stand, each relative to one of its group; what does not hold then, and what that weighs."""

    cuts: Cuts
    groups: tuple[dict[Era, float], ...]
    broken: tuple[tuple[Agreement, float], ...]
    cost: float


def era(key: Key, place: float, cuts: Cuts) -> Era:
    """Gives the part of a clock's time in which a reading is, between its steps."""
    return key, bisect_right(cuts.get(key, ()), place, key=lambda cut: cut.after)


def ends(one: Agreement, cuts: Cuts) -> tuple[Era, Era]:
    """Gives the parts of the time of two clocks in which they agree."""
    return era(one.one, one.span[0], cuts), era(one.other, one.other_span[0], cuts)


def place(seen: Sequence[Agreement], cuts: Cuts) -> Placed:
    """Places clocks that saw something together: the pairs that agree best come first."""
    pairs: dict[tuple[Era, Era], list[Agreement]] = defaultdict(list)
    for one in seen:
        pairs[ends(one, cuts)].append(one)
    best = {
        pair: min((sum(one.cost(guess) for one in found), abs(guess), guess) for guess in _guesses(found))
        for pair, found in pairs.items()
        if pair[0] != pair[1]
    }
    ranked = []
    habits = []
    for (first, other), (cost, _, offset) in best.items():
        found = pairs[first, other]
        weight = sum(max(side.weight * side.times for side in (one.low, one.high)) for one in found) - cost
        if weight > 1 or abs(offset) <= SLACK_S or _zoned(first, other, offset):
            ranked.append((not any(one.sure for one in found), -weight, first, other, offset))
        elif weight == 1:
            late = min(found[0].low.lag, found[0].high.lag)
            habits.append((late if late < math.inf else 0.0, first, other, offset, found[0].proof.why))
    group: dict[Era, dict[Era, float]] = {}
    for _, _, first, other, offset in sorted(ranked):
        _join(group, first, other, offset)
    for first, other, offset in list(_two_habits(group, habits)):
        _join(group, first, other, offset)
    broken = []
    total = len([cut for found in cuts.values() for cut in found]) * STEP_COST
    for (first, other), found in pairs.items():
        if first != other and (first not in group or group[first] is not group.get(other)):
            total += best[first, other][0]
            continue
        offset = group[other][other] - group[first][first] if first != other else 0.0
        costs = [(one, one.cost(offset)) for one in found]
        broken += [pair for pair in costs if pair[1]]
        total += sum(cost for _, cost in costs)
    groups = tuple({id(one): one for one in group.values()}.values())
    total += ODDITY_COST * sum(true_times(one)[0][0] for one in groups)
    return Placed(cuts, groups, tuple(broken), total)


def _guesses(found: Sequence[Agreement]) -> set[float]:
    """Gives the offsets that those say who saw most."""
    most = sorted(found, key=lambda one: (-one.low.times - one.high.times, one.span))[:MOST_GUESSES]
    return {one.guess for one in most}


def _join(group: dict[Era, dict[Era, float]], first: Era, other: Era, offset: float) -> None:
    """Puts two clocks, with all that stand with them, into one group."""
    ours = group.setdefault(first, {first: 0.0})
    theirs = group.setdefault(other, {other: 0.0})
    if ours is not theirs:
        shift = ours[first] + offset - theirs[other]
        for member, where in theirs.items():
            ours[member] = where + shift
            group[member] = ours


def _two_habits(
    group: Mapping[Era, Mapping[Era, float]], habits: Iterable[tuple[float, Era, Era, float, str]]
) -> Iterator[tuple[Era, Era, float]]:
    """Gives the offsets that two habits tell alike: one alone may be a coincidence, or have been broken.

    Parameters
    ----------
    habits
        For each, how late it may be; two clocks, by how much the second's offset is above the first's, and why.
    """
    told: dict[tuple[Era, Era], list[tuple[float, str, tuple[Era, Era, float]]]] = defaultdict(list)
    for late, first, other, offset, why in sorted(habits):
        ours = group.get(first, {first: 0.0})
        theirs = group.get(other, {other: 0.0})
        pair = min(ours), min(theirs)
        shift = offset + ours[first] - ours[pair[0]] - theirs[other] + theirs[pair[1]]
        if pair[0] > pair[1]:
            pair = (pair[1], pair[0])
            shift = -shift
        for known, reason, surer in told[pair]:
            if abs(shift - known) <= late + SLACK_S and why != reason:
                yield surer
        told[pair].append((shift, why, (first, other, offset)))


def _zoned(one: Era, other: Era, offset: float) -> bool:
    """Tells whether an offset can be that of a zone; one habit alone does not show that a clock is off."""
    return bool(one[0][1] or other[0][1]) and abs(offset - quarter(offset)) <= SLACK_S


def explained(seen: Sequence[Agreement]) -> Placed:
    """Places clocks so that most of what was seen holds; a clock may have been set where that explains the rest."""
    best = place(seen, {})
    while best.broken and sum(map(len, best.cuts.values())) < MOST_STEPS:
        tries = [place(seen, cuts) for cuts in _cuts(seen, best)]
        better = min(tries, key=lambda one: one.cost, default=None)
        if better is None or better.cost >= best.cost:
            break
        best = better
    return _loosened(seen, best) if best.cuts else best


def _cuts(seen: Sequence[Agreement], placed: Placed) -> Iterator[Cuts]:
    """Gives the steps that may explain what is broken: of one of its clocks, or of one that these agree with."""
    clocks = {key for one, _ in placed.broken for key in (one.one, one.other)}
    near = {key for one in seen for key in (one.one, one.other) if one.one in clocks or one.other in clocks}
    for key in sorted(near - {TRUE[0]}):
        for gap in _gaps(seen, key):
            yield {**placed.cuts, key: tuple(sorted({*placed.cuts.get(key, ()), gap}))}


def _gaps(seen: Sequence[Agreement], key: Key) -> list[Cut]:
    """Gives the times, by a clock's own readings, between those in which it agrees with others."""
    spans = [one.span for one in seen if one.one == key] + [
        one.other_span for one in seen if one.other == key
    ]
    gaps = []
    last = math.inf
    for start, end in sorted(spans):
        if start > last:
            gaps.append(Cut(last, start))
        last = end if last == math.inf else max(last, end)
    return gaps


def _loosened(seen: Sequence[Agreement], placed: Placed) -> Placed:
    """Gives the same steps, each over all the time in which it may have been."""
    for key, cuts in placed.cuts.items():
        gaps = _gaps(seen, key)
        for number, cut in enumerate(cuts):
            for way in (-1, 1):
                at = gaps.index(cut) + way if cut in gaps else -1
                while 0 <= at < len(gaps):
                    tried = {**placed.cuts, key: (*cuts[:number], gaps[at], *cuts[number + 1 :])}
                    if place(seen, tried).cost > placed.cost + EVEN:
                        break
                    found = placed.cuts[key][number]
                    wider = Cut(min(found.before, gaps[at].before), max(found.after, gaps[at].after))
                    own = (*placed.cuts[key][:number], wider, *placed.cuts[key][number + 1 :])
                    placed = replace(placed, cuts={**placed.cuts, key: own})
                    at += way
    return placed
