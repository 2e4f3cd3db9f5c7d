"""Check the quorum advisor against Raft's rules and a failure simulation."""

from __future__ import annotations

import numpy as np
import pytest

from meshlab.capacity.advise import advise
from meshlab.model.spec import reference
from meshlab.model.topology import UnknownComponent
from meshlab.simulate.run.steady_state import compute_steady_state

ZONE_LINKS = {"us-east-1a--us-east-1b", "us-east-1a--us-east-1c", "us-east-1b--us-east-1c"}


def test_healthy_cluster_has_margin_and_no_actions() -> None:
    for advice in advise(reference()):
        assert advice.now.margin == 1
        assert advice.actions == ()
        assert [p.what for p in advice.prohibitions] == [
            "take 2 of master-1, master-2, master-3 down at once"
        ]


def test_reboots_prohibited_with_one_voter_down() -> None:
    etcd, vault = advise(reference(), {"master-2"})
    for advice in (etcd, vault):
        assert advice.now.margin == 0
        assert "reboot, upgrade, drain or reset master-1, master-3" in [p.what for p in advice.prohibitions]


def test_critical_components_match_quorum_model() -> None:
    cluster = reference()
    [etcd, _] = advise(cluster, {"master-2"})
    critical = {b.component for b in etcd.now.critical_components}
    for component in cluster:
        if component.reliability and component.name != "master-2" and component.kind != "raft-group":
            loses_quorum = not compute_steady_state(cluster, {"master-2", component.name})["etcd"].serving
            assert loses_quorum == (component.name in critical), component.name


def test_adding_voter_before_removal_is_prohibited() -> None:
    """etcd runtime reconfiguration: 4 members need 3, and 2 are up."""
    [etcd, _] = advise(reference(), {"master-2"})
    [addition] = [p for p in etcd.prohibitions if p.what.startswith("add a voter")]
    assert all(part in addition.why for part in ("4 voters", "quorum of 3", "2 are up"))


def test_unsealing_extends_vault_exposure() -> None:
    etcd, vault = advise(reference(), {"master-2"})
    assert etcd.actions[0].what == vault.actions[0].what == "bring back master-2"
    assert vault.actions[0].exposure.seconds.mid > etcd.actions[0].exposure.seconds.mid + 600
    assert any("unseal" in step for step in vault.actions[0].steps)


def test_replacement_uses_healthy_zone() -> None:
    etcd, _ = advise(reference(), {"us-east-1a"})
    [new] = [a for a in etcd.actions if a.kind == "replace"]
    assert (new.kind, new.component) == ("replace", "master-1") and new.what.endswith("us-east-1b")
    assert "remove-member" in new.steps[0] and "master-1" in new.steps[0]


def test_restore_ranks_above_rebuild_without_quorum() -> None:
    etcd, _ = advise(reference(), {"master-1", "master-2"})
    assert not etcd.now.serving
    kinds = [a.kind for a in etcd.actions]
    assert kinds == ["bring-back", "bring-back", "rebuild"]
    assert [a.keeps_data for a in etcd.actions] == [True, True, False]
    assert "reset or wipe master-3" in [p.what for p in etcd.prohibitions]


def test_partition_only_needs_link_restore() -> None:
    etcd, _ = advise(reference(), ZONE_LINKS)
    assert "cannot reach each other" in etcd.verdict
    assert {a.kind for a in etcd.actions} == {"restore"}


def test_unknown_component_suggests_close_name() -> None:
    with pytest.raises(UnknownComponent, match="master-1"):
        advise(reference(), {"mastre-1"})


def test_risk_matches_failure_simulation() -> None:
    """Simulate independent failures, including overlapping ones, to confirm that second-order terms are negligible.

    Rates are multiplied by 200 so that about 0.8 % of samples lose quorum. The tolerance of 4 standard errors
    gives a false-alarm probability of 6e-5.
    """
    cluster = reference()
    scale = 200.0
    samples = 20_000
    [etcd, _] = advise(cluster, {"master-2"})
    machine = cluster.machine("master-2")
    assert machine.reliability is not None
    others = [(c.name, c.reliability.rate) for c in cluster if c.reliability and c.name != "master-2"]
    rng = np.random.default_rng(1)
    outage_s = np.asarray(machine.reliability.repair.sample(rng, samples)) + np.asarray(
        machine.boot.sample(rng, samples)
    )
    fails = (
        rng.exponential([1 / (scale * rate) for _, rate in others], (samples, len(others)))
        < outage_s[:, None]
    )
    patterns, counts = np.unique(fails, axis=0, return_counts=True)
    lost = 0
    for pattern, count in zip(patterns, counts, strict=True):
        failed_names = {name for (name, _), failed in zip(others, pattern, strict=True) if failed}
        lost += int(count) * (not compute_steady_state(cluster, failed_names | {"master-2"})["etcd"].serving)
    assert fails.sum(axis=1).max() > 1
    rate = sum(critical.reliability.rate for critical in etcd.now.critical_components)
    expected = float(np.mean(-np.expm1(-scale * rate * outage_s)))
    assert abs(lost / samples - expected) < 4 * (expected / samples) ** 0.5
    assert etcd.actions[0].exposure.risk.mid == pytest.approx(
        float(np.mean(-np.expm1(-rate * outage_s))), rel=0.1
    )
