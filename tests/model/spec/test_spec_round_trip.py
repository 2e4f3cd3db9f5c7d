"""Both layouts of `dump` are read back without loss."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from meshlab.base.distribution import Distribution
from meshlab.model import Topology
from meshlab.model.components import Reliability
from meshlab.model.spec import dump, parse, reference

pytestmark = pytest.mark.parametrize("compact", [False, True])


def assert_round_trip(cluster: Topology, compact: bool) -> None:
    assert replace(parse(dump(cluster, compact=compact)), origin=cluster.origin) == cluster


@pytest.mark.parametrize(
    ("name", "changes"),
    [
        ("vault", {"heartbeat": 1.0, "election": 1.0, "lease": 0.5}),
        ("discovery", {"endpoint": ""}),
        ("worker-2", {"nat": False, "disks": ()}),
        (
            "worker-1",
            {"gaps": ("a, b", "[c]", "*d", "<<", "no", "1e5", "e #f", "g\nh: i", "- j", "", "k " * 90)},
        ),
    ],
    ids=[
        "Vault with etcd's election timeout",
        "emptied default",
        "fewer keys than its sibling",
        "YAML syntax",
    ],
)
def test_edits_survive(name: str, changes: dict[str, object], compact: bool) -> None:
    assert_round_trip(reference().with_component(replace(reference()[name], **changes)), compact)


def test_computed_numbers_are_not_rounded(compact: bool) -> None:
    draw = random.Random(0).uniform
    cluster = reference()
    for machine in cluster.machines:
        rate = 10 ** draw(-12, -4)
        repair = Distribution.lognormal(10 ** draw(-6, 6), draw(0, 2))
        reliability = Reliability(rate, repair, rate / 3, rate * 3, machine.source)
        sizes = {"memory": draw(1e12, 2e12), "network_rate": draw(1e6, 1e10)}
        cluster = cluster.with_component(replace(machine, reliability=reliability, **sizes))
    assert_round_trip(cluster, compact)
