"""Two faults at once: which pairs are worth a simulation, judged by what each explains alone."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice

from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.hypotheses import Part, scenario_of
from meshlab.incident.rank.simulation.likelihood import Seen
from meshlab.incident.rank.simulation.scores import WITHIN_S, Ranked
from meshlab.model import State, Topology
from meshlab.simulate.scenario.checks import check_faults
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Fault

FIRSTS, PAIRS = 3, 12
"""To so many of the best a second is looked for; so many pairs are simulated at most."""
TWO = 0.2
"""How often a fault that somebody asks about has another beside it, over the prior of that one. [E]"""
FOLLOWS = 3.0
"""How many times likelier that is on the same machine. [E]"""
EXACT_S = 3.0
"""The seconds within which the second has to come to fit."""
NEW = 3.0
"""What the second has to tell that the first does not (natural logarithm)."""
HOPED = 0.6
"""The share of a trouble that two faults that meet may tell: two masters take a quorum, which neither does. [E]"""


@dataclass(frozen=True)
class Pair:
    """Two faults, the first of them at `time`. `prior` is the logarithm of theirs, `hoped` what their weight may be."""

    parts: tuple[Part, ...]
    time: float
    prior: float
    hoped: float


def likely_pairs(alone: Sequence[Ranked], what: Seen, topology: Topology, above: float) -> list[Pair]:
    """Gives the pairs whose weight may be `above` something, the most promising first.

    What only one of two faults touches is as with that one alone. What both touch is told at least as well as by the
    better of the two; and where they meet, most of any trouble is hoped to be told. That a machine is silent comes
    of no two faults elsewhere.
    """
    import numpy

    may_follow = [
        any(one.sign for one in own)
        and not (sort == "machine" and any(one.state is State.UNREACHABLE for one in own))
        for sort, own in zip(what.sorts, what.stretches, strict=True)
    ]
    alone = _unlike(alone)
    ordered = sorted(alone, key=lambda one: -one.prior - float(one.score.telling.clip(min=-1).sum()))
    found: dict[frozenset[str], Pair] = {}
    for first in {one.name: one for one in reversed(ordered[:FIRSTS])}.values():
        place = first.score.most
        gains = first.score.gains[place]
        time = float(first.score.times[place])
        untold = first.score.logs[place] - gains
        base = float(untold.sum()) + math.log(EXACT_S / WITHIN_S)
        by_both = numpy.where(may_follow, -HOPED * untold, -numpy.inf)
        for second in (one for one in alone if one.name != first.name):
            own = second.score.gains
            shared = (gains != 0) & (own != 0)
            each = numpy.where(shared, numpy.maximum(gains, own), gains + own)
            together = (numpy.maximum(each, by_both) if shared.any() else each).sum(axis=1)
            then = int(together.argmax())
            new = float((own[then] - gains.clip(min=0)).clip(min=0).sum())
            prior = _prior(first, second, topology)
            pair = _pair(
                (time, first), (float(second.score.times[then]), second), prior, prior + base + together[then]
            )
            key = frozenset((first.name, second.name))
            if new > NEW and pair.hoped > max(above, found[key].hoped if key in found else above):
                found[key] = pair
    likely = sorted(found.values(), key=lambda pair: -pair.hoped)
    return list(islice((pair for pair in likely if _possible(pair, topology)), PAIRS))


def _unlike(entries: Sequence[Ranked]) -> list[Ranked]:
    """Gives of those that tell the same, and are wrong in the same, the one that happens most often."""
    kept: list[Ranked] = []
    for one in sorted(entries, key=lambda one: -one.prior):
        if not any(one.score.tells_as(other.score) for other in kept):
            kept.append(one)
    return kept


def _pair(one: tuple[float, Ranked], other: tuple[float, Ranked], prior: float, hoped: float) -> Pair:
    (time, first), (then, second) = sorted((one, other), key=lambda each: (each[0], each[1].name))
    return Pair((first.parts[0], replace(second.parts[0], after=then - time)), time, prior, float(hoped))


def _possible(pair: Pair, topology: Topology) -> bool:
    """Says whether both can be at once: what has stopped cannot stop once more."""
    faults = [part.candidate.fault for part in pair.parts]
    on = [machines_of(fault, topology) for fault in faults]
    single = all(fault is not None and fault.machine for fault in faults)
    if on[0] & on[1] and not single and all(_stops(part.candidate) for part in pair.parts):
        return False
    scenario = scenario_of(pair.parts, 0.0, pair.parts[1].after + 1.0, {})
    return next(check_faults(scenario, topology), None) is None


def _prior(first: Ranked, second: Ranked, topology: Topology) -> float:
    a, b = (machines_of(one.parts[0].candidate.fault, topology) for one in (first, second))
    return first.prior + second.prior + math.log(TWO * (FOLLOWS if a & b else 1.0) * EXACT_S / WITHIN_S)


def machines_of(fault: Fault | None, topology: Topology) -> frozenset[str]:
    """Gives the machines that a fault is on; none for one of the way between two places."""
    if fault is not None and fault.machine:
        return frozenset((fault.machine,))
    targets = fault.targets if fault else ()
    if fault is not None and fault.kind == "fail":  # a service that ends everywhere
        own = {one.name: one.members for one in topology.services if one.role == "api"}
        own |= {one.name: one.voters for one in topology.raft_groups}
        targets = own.get(targets[0], targets)
    return frozenset(name for target in targets for name in _machines(target, topology))


def _machines(name: str, topology: Topology) -> Iterator[str]:
    for workload in topology.workloads:
        if workload.name == name:
            yield from workload.machines
            return
    yield from (machine.name for machine in topology.machines_in(name))


def _stops(candidate: Candidate) -> bool:
    return candidate.fault is not None and KINDS[candidate.fault.kind].stops
