"""Select the pairs of faults that are worth simulating, from what each explains alone."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice

from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.hypotheses import TimedFault, build_scenario
from meshlab.incident.rank.simulation.likelihood import Observations
from meshlab.incident.rank.simulation.scores import PRIOR_WINDOW_S, ScoredHypothesis
from meshlab.model import State, Topology
from meshlab.simulate.scenario.checks import check_faults
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Fault

MAX_FIRST_FAULTS, MAX_PAIRS = 3, 12
"""The number of best candidates for which a second fault is searched, and the limit on simulated pairs."""
SECOND_FAULT_FACTOR = 0.2
"""How often a reported fault is accompanied by another, relative to the prior of that other. [E]"""
SAME_MACHINE_FACTOR = 3.0
"""How much more likely that is on the same machine. [E]"""
EXACT_S = 3.0
"""The seconds within which the second fault must start in order to fit."""
MIN_NEW_GAIN = 3.0
"""The log likelihood that the second fault must add to the first."""
JOINT_SHARE = 0.6
"""The share of a symptom that two overlapping faults may explain, as two lost voters explain a lost quorum. [E]"""


@dataclass(frozen=True)
class Pair:
    """Two faults, the first at `time`, with their log prior and an optimistic estimate of their log weight."""

    parts: tuple[TimedFault, ...]
    time: float
    prior: float
    estimated_weight: float


def select_pairs(
    alone: Sequence[ScoredHypothesis], observations: Observations, topology: Topology, above: float
) -> list[Pair]:
    """Return the pairs whose log weight may be `above` a bound, the most promising first.

    A series that only one fault affects scores as with that fault alone. One that both affect scores at least as
    well as with the better fault. If the faults overlap, they are assumed to explain most of any symptom, except
    an unresponsive machine, which no two faults elsewhere can cause.
    """
    import numpy

    may_follow = [
        any(item.sign for item in values)
        and not (kind == "machine" and any(item.state is State.UNREACHABLE for item in values))
        for kind, values in zip(observations.kinds, observations.runs, strict=True)
    ]
    alone = _drop_equivalent(alone)
    ordered = sorted(alone, key=lambda item: -item.prior - float(item.score.peak_gains.clip(min=-1).sum()))
    pairs: dict[frozenset[str], Pair] = {}
    for first in {item.name: item for item in reversed(ordered[:MAX_FIRST_FAULTS])}.values():
        peak = first.score.peak
        gains = first.score.gains[peak]
        time = float(first.score.times[peak])
        unexplained = first.score.logs[peak] - gains
        base = float(unexplained.sum()) + math.log(EXACT_S / PRIOR_WINDOW_S)
        by_both = numpy.where(may_follow, -JOINT_SHARE * unexplained, -numpy.inf)
        for second in (item for item in alone if item.name != first.name):
            values = second.score.gains
            shared = (gains != 0) & (values != 0)
            separately = numpy.where(shared, numpy.maximum(gains, values), gains + values)
            together = (numpy.maximum(separately, by_both) if shared.any() else separately).sum(axis=1)
            best = int(together.argmax())
            new = float((values[best] - gains.clip(min=0)).clip(min=0).sum())
            prior = _compute_log_prior(first, second, topology)
            pair = _create_pair(
                (time, first), (float(second.score.times[best]), second), prior, prior + base + together[best]
            )
            key = frozenset((first.name, second.name))
            if new > MIN_NEW_GAIN and pair.estimated_weight > max(
                above, pairs[key].estimated_weight if key in pairs else above
            ):
                pairs[key] = pair
    likely = sorted(pairs.values(), key=lambda pair: -pair.estimated_weight)
    return list(islice((pair for pair in likely if _is_possible(pair, topology)), MAX_PAIRS))


def _drop_equivalent(entries: Sequence[ScoredHypothesis]) -> list[ScoredHypothesis]:
    """Return the most frequent entry of each group that has the same gains and errors."""
    distinct: list[ScoredHypothesis] = []
    for entry in sorted(entries, key=lambda entry: -entry.prior):
        if not any(entry.score.is_equivalent(other.score) for other in distinct):
            distinct.append(entry)
    return distinct


def _create_pair(
    timed: tuple[float, ScoredHypothesis],
    other_timed: tuple[float, ScoredHypothesis],
    prior: float,
    weight: float,
) -> Pair:
    (time, first), (second_time, second) = sorted(
        (timed, other_timed), key=lambda item: (item[0], item[1].name)
    )
    return Pair(
        (first.parts[0], replace(second.parts[0], after=second_time - time)), time, prior, float(weight)
    )


def _is_possible(pair: Pair, topology: Topology) -> bool:
    """Return whether both faults can occur together. A machine that has stopped cannot stop again."""
    faults = [part.candidate.fault for part in pair.parts]
    machines = [get_fault_machines(fault, topology) for fault in faults]
    single = all(fault is not None and fault.machine for fault in faults)
    if machines[0] & machines[1] and not single and all(_is_stopping(part.candidate) for part in pair.parts):
        return False
    scenario = build_scenario(pair.parts, 0.0, pair.parts[1].after + 1.0, {})
    return next(check_faults(scenario, topology), None) is None


def _compute_log_prior(first: ScoredHypothesis, second: ScoredHypothesis, topology: Topology) -> float:
    a, b = (get_fault_machines(entry.parts[0].candidate.fault, topology) for entry in (first, second))
    return (
        first.prior
        + second.prior
        + math.log(SECOND_FAULT_FACTOR * (SAME_MACHINE_FACTOR if a & b else 1.0) * EXACT_S / PRIOR_WINDOW_S)
    )


def get_fault_machines(fault: Fault | None, topology: Topology) -> frozenset[str]:
    """Return the machines that a fault is on. A fault of a network path has none."""
    if fault is not None and fault.machine:
        return frozenset((fault.machine,))
    targets = fault.targets if fault else ()
    if fault is not None and fault.kind == "fail":  # A service can fail on all its machines.
        members = {
            component.name: component.members for component in topology.services if component.role == "api"
        }
        members |= {component.name: component.voters for component in topology.raft_groups}
        targets = members.get(targets[0], targets)
    return frozenset(name for target in targets for name in _list_machines(target, topology))


def _list_machines(name: str, topology: Topology) -> Iterator[str]:
    for workload in topology.workloads:
        if workload.name == name:
            yield from workload.machines
            return
    yield from (machine.name for machine in topology.machines_in(name))


def _is_stopping(candidate: Candidate) -> bool:
    return candidate.fault is not None and KINDS[candidate.fault.kind].stops
