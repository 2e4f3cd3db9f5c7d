"""Tests of counterfactuals: replaying an incident on a changed topology with the same random numbers."""

from __future__ import annotations

import pytest

from meshlab.capacity.explore.chains.steps import list_one_step_changes
from meshlab.capacity.explore.dimensions import DIMENSIONS
from meshlab.incident.report.counterfactuals import evaluate
from meshlab.incident.report.runs import Conditions
from meshlab.simulate.scenario.scenario import Fault, Scenario


def make_scenario(*faults, horizon_s=120.0):
    return Scenario("found", horizon_s, faults, {"etcd": "master-1", "vault": "master-3"})


def test_five_control_plane_nodes_survive_two_failures(cluster):
    cause = make_scenario(Fault.fail("master-1", 20.0), Fault.fail("master-2", 30.0))
    results = {
        (result.change, result.service): result
        for result in evaluate(cluster, cause, Conditions(), replicates=5)
    }
    etcd = results["five control-plane nodes", "etcd"]
    assert etcd.was == pytest.approx(90.0, abs=3.0)
    assert etcd.would < 5.0
    low, mid, high = etcd.saved
    assert low <= mid <= high and mid > 80.0


def test_only_second_chain_node_helps_after_worker_loss(cluster):
    results = evaluate(cluster, make_scenario(Fault.fail("worker-1", 20.0)), Conditions(), replicates=5)
    steps = {step.label for step in list_one_step_changes(cluster, "solana") if step.kind == "add"}
    assert {(result.change, result.service) for result in results if result.helps} == {
        (one, "solana") for one in steps
    }


def test_added_machines_do_not_bridge_a_partition(cluster):
    others = tuple(machine.name for machine in cluster.machines if machine.name != "worker-1")
    isolated = Fault.partition(("worker-1",), others, at=0.0)
    assert "five control-plane nodes" not in {
        result.change for result in evaluate(cluster, make_scenario(isolated), Conditions(), replicates=3)
    }


def get_saved_downtime_s(results, change, service):
    (result,) = (result for result in results if change in result.change and result.service == service)
    return result.saved[1]


def test_three_zones_survive_zone_loss(cluster):
    single_zone = DIMENSIONS["zones"].change(cluster, "1")
    cause = make_scenario(Fault.fail(single_zone.control_plane[0].zone, 20.0))
    assert (
        get_saved_downtime_s(evaluate(single_zone, cause, Conditions(), replicates=5), "three zones", "etcd")
        > 90.0
    )


def test_usage_alert_prevents_a_full_disk(cluster):
    cause = make_scenario(Fault.fill("etcd", 60.0, lasts=3000.0), horizon_s=3600.0)
    results = evaluate(cluster, cause, Conditions(), replicates=3)
    assert get_saved_downtime_s(results, "80 %", "etcd") == pytest.approx(3000.0)


def test_no_faults_yield_no_counterfactuals(cluster):
    assert evaluate(cluster, make_scenario(), Conditions()) == ()
