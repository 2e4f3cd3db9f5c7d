"""Check the probability of quorum loss during a step against sampling and the exact availability model."""

from __future__ import annotations

import math
from dataclasses import replace

import numpy as np
import pytest

from fakes.fake_operations import FakeCloud
from meshlab.model import Distribution, Reliability, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.risk import compute_quorum_loss_probability
from meshlab.provision.run.approval_summary import format_verdicts
from meshlab.simulate.availability.exact.compiling import compile_service
from meshlab.simulate.availability.exact.evaluate import evaluate_probabilities
from meshlab.simulate.availability.exact.structure import structure
from support.provision.guard_plans import make_maintenance_plan, make_reboot_step, with_five_voters

HOUR = 3600.0


@pytest.mark.parametrize(("masters", "taken"), [(3, 0), (3, 1), (5, 1), (5, 2)])
def test_risk_matches_exact_availability_model(cluster: Topology, masters: int, taken: int) -> None:
    """Evaluate the structure function with perfect links and software, and without repairs."""
    cluster = with_five_voters(cluster) if masters == 5 else cluster
    group = next(g for g in cluster.raft_groups if g.engine == "etcd")
    voters = sorted(group.voters)[taken:]
    duration_s = 40 * 24 * HOUR

    risk = compute_quorum_loss_probability(cluster, frozenset(voters), group.quorum, duration_s)

    compiled = compile_service(structure(cluster, only=[group.name])[group.name])
    unavailable = set(group.voters) - set(voters)
    fallible = (
        {m.name for m in cluster.machines} | {z.name for z in cluster.zones} | {s.name for s in cluster.sites}
    )

    def compute_failure_probability(name: str) -> float:
        reliability = cluster[name].reliability
        failing = reliability.rate if name in fallible and reliability else 0.0
        return 1.0 if name in unavailable else -math.expm1(-failing * duration_s)

    exact = evaluate_probabilities(
        compiled, np.array([[compute_failure_probability(name)] for name in compiled.events])
    )[0]
    assert risk == pytest.approx(float(exact), rel=1e-9)
    assert 1e-4 < risk < 0.5


def test_risk_matches_monte_carlo(cluster: Topology) -> None:
    """Sample the failures of two remaining voters over 30 days, 200,000 times."""
    seconds = 30 * 24 * HOUR
    left = ("master-1", "master-3")
    rng = np.random.default_rng(1)

    def sample_survival(name: str) -> np.ndarray:
        reliability = cluster[name].reliability
        assert isinstance(reliability, Reliability)
        return rng.exponential(1 / reliability.rate, 200_000) > seconds

    site = sample_survival("us-east-1")
    works = sum(
        (sample_survival(name) & sample_survival(cluster.machine(name).zone) & site).astype(int)
        for name in left
    )
    sampled = float(np.mean(works < 2))
    error = 4 * math.sqrt(sampled / 200_000)
    assert compute_quorum_loss_probability(cluster, frozenset(left), 2, seconds) == pytest.approx(
        sampled, abs=error
    )


def test_verdict_reports_margins_and_risk(fake_cloud: FakeCloud, cluster: Topology) -> None:
    step = replace(make_reboot_step(fake_cloud.path, "master-2"), duration=Distribution.constant(90.0))
    (verdict,) = Guard(cluster).verdicts(make_maintenance_plan(step))
    assert verdict.ruling == "safe"
    assert [(m.group, m.before, m.meanwhile) for m in verdict.margins] == [("etcd", 1, 0), ("vault", 1, 0)]
    assert all(1e-7 < m.risk < 1e-5 for m in verdict.margins)
    assert "can lose 1 more voters now, 0 mid-step; risk of" in str(verdict.margins[0])
    assert verdict.to_dict()["margins"][0]["meanwhile"] == 0


def test_summary_reports_a_quorum_that_is_already_lost(fake_cloud: FakeCloud, cluster: Topology) -> None:
    plan = make_maintenance_plan(make_reboot_step(fake_cloud.path, "master-2"))
    (verdict,) = Guard(cluster, lambda: {"master-1", "master-2"}).verdicts(plan)
    assert verdict.ruling == "safe"
    assert [margin.before for margin in verdict.margins] == [-1, -1]
    for text in (verdict.text, "\n".join(format_verdicts({verdict.step: verdict}))):
        assert "no confirmed quorum" in text and "keeps quorum" not in text
