"""The chance that a quorum is lost while a step works: computed, sampled, and beside the exact availability model."""

from __future__ import annotations

import math
from dataclasses import replace

import numpy as np
import pytest

from fakes.fake_world import World
from meshlab.availability.exact.evaluate import probabilities
from meshlab.availability.exact.exact import service_diagrams
from meshlab.availability.exact.structure import raft_group
from meshlab.model import Distribution, Reliability, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.risk import lost_within
from support.provision.guard_plans import five_masters, maintenance, reboot

HOUR = 3600.0


@pytest.mark.parametrize(("masters", "taken"), [(3, 0), (3, 1), (5, 1), (5, 2)])
def test_the_chance_is_that_of_the_exact_availability_model(
    cluster: Topology, masters: int, taken: int
) -> None:
    """Its structure function, with links and software that never fail and a day in which nothing is mended."""
    cluster = five_masters(cluster) if masters == 5 else cluster
    group = next(g for g in cluster.raft_groups if g.engine == "etcd")
    voters = sorted(group.voters)[taken:]
    days = 40 * 24 * HOUR

    found = lost_within(cluster, frozenset(voters), group.quorum, days)

    compiled = service_diagrams(raft_group(cluster, group))
    away = set(group.voters) - set(voters)
    counted = (
        {m.name for m in cluster.machines} | {z.name for z in cluster.zones} | {s.name for s in cluster.sites}
    )

    def down(name: str) -> float:
        reliability = cluster[name].reliability
        failing = reliability.rate if name in counted and reliability else 0.0
        return 1.0 if name in away else -math.expm1(-failing * days)

    exact = probabilities(compiled, np.array([[down(name)] for name in compiled.events]))[0]
    assert found == pytest.approx(float(exact), rel=1e-9)
    assert 1e-4 < found < 0.5


def test_the_chance_is_what_sampling_finds(cluster: Topology) -> None:
    """Two voters of three are left for 30 days: 200,000 draws of who fails."""
    seconds = 30 * 24 * HOUR
    left = ("master-1", "master-3")
    rng = np.random.default_rng(1)

    def up(name: str) -> np.ndarray:
        reliability = cluster[name].reliability
        assert isinstance(reliability, Reliability)
        return rng.exponential(1 / reliability.rate, 200_000) > seconds

    site = up("us-east-1")
    works = sum((up(name) & up(cluster.machine(name).zone) & site).astype(int) for name in left)
    sampled = float(np.mean(works < 2))
    error = 4 * math.sqrt(sampled / 200_000)
    assert lost_within(cluster, frozenset(left), 2, seconds) == pytest.approx(sampled, abs=error)


def test_a_verdict_has_the_margins_before_and_meanwhile_and_the_risk(world: World, cluster: Topology) -> None:
    step = replace(reboot(world.path, "master-2"), duration=Distribution.constant(90.0))
    (verdict,) = Guard(cluster).verdicts(maintenance(step))
    assert verdict.ruling == "safe"
    assert [(m.group, m.before, m.meanwhile) for m in verdict.margins] == [("etcd", 1, 0), ("vault", 1, 0)]
    assert all(1e-7 < m.risk < 1e-5 for m in verdict.margins)
    assert "can lose 1 more voters now, 0 mid-step; risk of" in str(verdict.margins[0])
    assert verdict.to_dict()["margins"][0]["meanwhile"] == 0
