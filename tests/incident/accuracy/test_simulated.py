"""Hidden faults on five designs. MESHLAB_INCIDENTS=2000 and ``-s`` give the table of docs/accuracy.md."""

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
    for ours, theirs in (
        ("master-", "cp"),
        ("worker-", "metal"),
        ("us-east-1", "eu-west-3"),
        ("dc-1", "hall"),
    ):
        text = text.replace(ours, theirs)
    return {
        "reference": reference(),
        "five masters": DIMENSIONS["masters"].change(reference(), "5"),
        "three sites": three_sites(reference()),
        "other names": parse(text),
        "Vault on workers": DIMENSIONS["vault"].change(reference(), "workers"),
    }


def three_sites(cluster: Topology) -> Topology:
    """Gives the reference with its last worker in racks of its own."""
    racks = replace(cluster["dc-1"], name="dc-2")
    way = cluster.link_between("us-east-1", "dc-1")
    for part in (
        racks,
        *(replace(way, name=f"{other}--dc-2", a=other, b="dc-2") for other in ("us-east-1", "dc-1")),
        replace(cluster.machine("worker-3"), site="dc-2", nat=False),
    ):
        cluster = cluster.with_component(part)
    return cluster


def drawn(cluster: Topology, dice: Random) -> Iterator[Sequence[Candidate]]:
    """Gives faults by their rates, as they come; a tenth with a second, a twentieth with a third, a tenth none.

    Three at once are no entry of any answer: "none of what I know" is right then.
    """
    known = [one for one in candidates(cluster) if one.fault]
    while True:
        (many,) = dice.choices((0, 1, 2, 3), (0.1, 0.75, 0.1, 0.05))
        while True:
            some = dice.choices(known, [each.rate for each in known], k=many)
            on = [machines_of(each.fault, cluster) for each in some]
            if many < 2 or (all(on) and not any(a & b for a, b in combinations(on, 2))):
                break
        yield some


def shows(seen: Timeline) -> bool:
    return any(one.state is not State.UP and one.length > 3.0 for one in with_parts(seen).intervals)


def incidents(cluster: Topology, dice: Random) -> Iterator[tuple[Sequence[Candidate], Timeline]]:
    """Gives incidents each of whose faults leaves a trace by itself: of others nothing can be asked."""
    for number, some in enumerate(drawn(cluster, dice)):
        seed = 1000 * SEED + number // WITH_THE_SAME_LEADERS, number
        if all(shows(incident_of(cluster, one, seed, missed=0.0)) for one in some):
            yield some, incident_of(cluster, some, seed)


def marks_of(name: str, cluster: Topology, wanted: int) -> Iterator[Mark]:
    memory: Memory = {}
    of = len(candidates(cluster))
    for number, (some, seen) in enumerate(islice(incidents(cluster, Random(f"{name} {SEED}")), wanted)):
        truths = [Truth(word_of(one, cluster), one.components) for one in some]
        truths = truths if len(some) < 3 else [Truth("")]
        told = document(explain(cluster, seen, memory=memory), seen, cluster)
        called = f"{name} {number}: {' and '.join(one.name for one in some)}"
        yield mark(called, truths or [Truth(NOTHING)], told, seen, cluster, of)


@pytest.mark.long
@pytest.mark.timeout(120 + 20 * INCIDENTS)
@pytest.mark.nightly
def test_most_hidden_faults_come_first_on_any_design() -> None:
    """The seeds are fixed: were one answer in ten wrong, fifteen would fail this for one choice of them in eighty."""
    known = designs()
    marks = [
        one for name, cluster in known.items() for one in marks_of(name, cluster, INCIDENTS // len(known))
    ]
    print(table(marks))
    assert share(marks, 1) > 0.7
