"""Score diagnoses of simulated faults on five topologies.

Use MESHLAB_INCIDENTS=2000 and ``-s`` to print the scores.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import combinations, islice
from random import Random

import pytest
from diagnosis_scores import DiagnosisScore, compute_top_k_accuracy, format_accuracy_table, score_ranking
from simulated_recordings import simulate_recording

from meshlab.capacity.explore.dimensions import DIMENSIONS
from meshlab.incident.advise.recorded_causes import serialize_explanation
from meshlab.incident.cases import NO_FAULT, KnownCause
from meshlab.incident.rank.fault_ids import get_fault_id
from meshlab.incident.rank.simulation.candidates import Candidate, candidates
from meshlab.incident.rank.simulation.explain import explain
from meshlab.incident.rank.simulation.hypotheses import SimulationCache
from meshlab.incident.rank.simulation.pairs import get_fault_machines
from meshlab.incident.rank.simulation.window import with_parts
from meshlab.model import State, Timeline, Topology
from meshlab.model.spec import dump, parse, reference

INCIDENTS = int(os.environ.get("MESHLAB_INCIDENTS", "15"))
SEED = int(os.environ.get("MESHLAB_SEED", "0"))
INCIDENTS_PER_LEADER_SEED = 100


def build_topologies() -> dict[str, Topology]:
    text = dump(reference())
    for old, new in (
        ("master-", "cp"),
        ("worker-", "metal"),
        ("us-east-1", "eu-west-3"),
        ("dc-1", "hall"),
    ):
        text = text.replace(old, new)
    return {
        "reference": reference(),
        "five masters": DIMENSIONS["masters"].change(reference(), "5"),
        "three sites": add_third_site(reference()),
        "other names": parse(text),
        "Vault on workers": DIMENSIONS["vault"].change(reference(), "workers"),
    }


def add_third_site(cluster: Topology) -> Topology:
    """Move the last worker to a second data center."""
    racks = replace(cluster["dc-1"], name="dc-2")
    link = cluster.link_between("us-east-1", "dc-1")
    for part in (
        racks,
        *(replace(link, name=f"{other}--dc-2", a=other, b="dc-2") for other in ("us-east-1", "dc-1")),
        replace(cluster.machine("worker-3"), site="dc-2", nat=False),
    ):
        cluster = cluster.with_component(part)
    return cluster


def draw_faults(cluster: Topology, rng: Random) -> Iterator[Sequence[Candidate]]:
    """Yield fault sets weighted by failure rate: 10 % empty, 75 % single, 10 % double and 5 % triple.

    Rankings never list three simultaneous faults, so the correct diagnosis for those is "unknown".
    """
    possible = [candidate for candidate in candidates(cluster) if candidate.fault]
    while True:
        (fault_count,) = rng.choices((0, 1, 2, 3), (0.1, 0.75, 0.1, 0.05))
        while True:
            faults = rng.choices(possible, [candidate.rate for candidate in possible], k=fault_count)
            affected = [get_fault_machines(candidate.fault, cluster) for candidate in faults]
            if fault_count < 2 or (all(affected) and not any(a & b for a, b in combinations(affected, 2))):
                break
        yield faults


def has_symptoms(timeline: Timeline) -> bool:
    return any(
        interval.state is not State.UP and interval.length > 3.0
        for interval in with_parts(timeline).intervals
    )


def generate_incidents(cluster: Topology, rng: Random) -> Iterator[tuple[Sequence[Candidate], Timeline]]:
    """Yield incidents in which each fault causes symptoms on its own. Others cannot be diagnosed."""
    for number, faults in enumerate(draw_faults(cluster, rng)):
        seed = 1000 * SEED + number // INCIDENTS_PER_LEADER_SEED, number
        if all(
            has_symptoms(simulate_recording(cluster, candidate, seed, missed=0.0)) for candidate in faults
        ):
            yield faults, simulate_recording(cluster, faults, seed)


def score_topology(name: str, cluster: Topology, count: int) -> Iterator[DiagnosisScore]:
    memory: SimulationCache = {}
    candidate_count = len(candidates(cluster))
    for number, (faults, timeline) in enumerate(
        islice(generate_incidents(cluster, Random(f"{name} {SEED}")), count)
    ):
        truths = [KnownCause(get_fault_id(candidate, cluster), candidate.components) for candidate in faults]
        truths = truths if len(faults) < 3 else [KnownCause("")]
        ranking = serialize_explanation(explain(cluster, timeline, cache=memory), timeline, cluster)
        label = f"{name} {number}: {' and '.join(candidate.name for candidate in faults)}"
        yield score_ranking(
            label, truths or [KnownCause(NO_FAULT)], ranking, timeline, cluster, candidate_count
        )


@pytest.mark.long
@pytest.mark.timeout(120 + 20 * INCIDENTS)
def test_most_simulated_faults_rank_first() -> None:
    """The seeds are fixed. At a 10 % error rate, 15 incidents would fail for one seed in 80."""
    topologies = build_topologies()
    scores = [
        score
        for name, cluster in topologies.items()
        for score in score_topology(name, cluster, INCIDENTS // len(topologies))
    ]
    print(format_accuracy_table(scores))
    assert compute_top_k_accuracy(scores, 1) > 0.7
