"""Score diagnoses of simulated faults on five topologies.

Use MESHLAB_INCIDENTS=2000 and ``-s`` to reproduce the table in docs/accuracy.md.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import combinations, islice
from random import Random

import pytest
from marks import Mark, mark, share, table
from staged import incident_of

from meshlab.incident.advise.watched import document
from meshlab.incident.cases import NOTHING, Truth
from meshlab.incident.rank.simulation.candidates import Candidate, candidates
from meshlab.incident.rank.simulation.explain import explain
from meshlab.incident.rank.simulation.hypotheses import Memory
from meshlab.incident.rank.simulation.together import machines_of
from meshlab.incident.rank.simulation.window import with_parts
from meshlab.incident.rank.watched import word_of
from meshlab.model import State, Timeline, Topology
from meshlab.model.spec import dump, parse, reference
from meshlab.planning.explore.dimensions import DIMENSIONS

INCIDENTS = int(os.environ.get("MESHLAB_INCIDENTS", "15"))
SEED = int(os.environ.get("MESHLAB_SEED", "0"))
WITH_THE_SAME_LEADERS = 100


def designs() -> dict[str, Topology]:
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
        "three sites": three_sites(reference()),
        "other names": parse(text),
        "Vault on workers": DIMENSIONS["vault"].change(reference(), "workers"),
    }


def three_sites(cluster: Topology) -> Topology:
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


def drawn(cluster: Topology, dice: Random) -> Iterator[Sequence[Candidate]]:
    """Yield fault sets weighted by failure rate: 10 % empty, 75 % single, 10 % double and 5 % triple.

    Rankings never list three simultaneous faults, so the correct diagnosis for those is "unknown".
    """
    possible = [candidate for candidate in candidates(cluster) if candidate.fault]
    while True:
        (fault_count,) = dice.choices((0, 1, 2, 3), (0.1, 0.75, 0.1, 0.05))
        while True:
            faults = dice.choices(possible, [candidate.rate for candidate in possible], k=fault_count)
            affected = [machines_of(candidate.fault, cluster) for candidate in faults]
            if fault_count < 2 or (all(affected) and not any(a & b for a, b in combinations(affected, 2))):
                break
        yield faults


def shows(seen: Timeline) -> bool:
    return any(
        interval.state is not State.UP and interval.length > 3.0 for interval in with_parts(seen).intervals
    )


def incidents(cluster: Topology, dice: Random) -> Iterator[tuple[Sequence[Candidate], Timeline]]:
    """Yield incidents in which each fault causes symptoms on its own. Others cannot be diagnosed."""
    for number, faults in enumerate(drawn(cluster, dice)):
        seed = 1000 * SEED + number // WITH_THE_SAME_LEADERS, number
        if all(shows(incident_of(cluster, candidate, seed, missed=0.0)) for candidate in faults):
            yield faults, incident_of(cluster, faults, seed)


def marks_of(name: str, cluster: Topology, wanted: int) -> Iterator[Mark]:
    memory: Memory = {}
    candidate_count = len(candidates(cluster))
    for number, (faults, timeline) in enumerate(islice(incidents(cluster, Random(f"{name} {SEED}")), wanted)):
        truths = [Truth(word_of(candidate, cluster), candidate.components) for candidate in faults]
        truths = truths if len(faults) < 3 else [Truth("")]
        ranking = document(explain(cluster, timeline, memory=memory), timeline, cluster)
        label = f"{name} {number}: {' and '.join(candidate.name for candidate in faults)}"
        yield mark(label, truths or [Truth(NOTHING)], ranking, timeline, cluster, candidate_count)


@pytest.mark.long
@pytest.mark.timeout(120 + 20 * INCIDENTS)
@pytest.mark.nightly
def test_most_hidden_faults_come_first_on_any_design() -> None:
    """The seeds are fixed. At a 10 % error rate, 15 incidents would fail for one seed in 80."""
    topologies = designs()
    scores = [
        score
        for name, cluster in topologies.items()
        for score in marks_of(name, cluster, INCIDENTS // len(topologies))
    ]
    print(table(scores))
    assert share(scores, 1) > 0.7
