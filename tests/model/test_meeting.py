"""Every analysis and planner accounts for machines that cannot reach each other."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from fakes.fake_world import quick_target
from meshlab.availability import availability
from meshlab.model import InputError, Machine, Topology
from meshlab.model.reachability import never_meet
from meshlab.model.spec import reference
from meshlab.planning.explore import explore
from meshlab.planning.latency import latency
from meshlab.planning.report.answers import answers
from meshlab.planning.report.chapters import verdict
from meshlab.planning.report.chapters.sources import Sources
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.draft import CannotPlan
from meshlab.simulate import Scenario, simulate, standing


@pytest.fixture(scope="module")
def apart() -> Topology:
    """Two of three control-plane nodes in a data centre, with no overlay or routed link between the sites."""
    cluster = reference().without("kubespan", "discovery")
    for name in ("master-2", "master-3"):
        on_premises = replace(
            cluster.machine("worker-1"), name=name, role="control-plane", address=f"10.40.0.{name[-1]}0"
        )
        cluster = cluster.with_component(on_premises)
    return cluster


def joined(cluster: Topology) -> Topology:
    link = cluster.link_between("us-east-1", "dc-1")
    assert link is not None
    return cluster.with_component(replace(link, routed=True))


def test_without_an_overlay_private_addresses_meet_over_a_routed_way_only(apart: Topology) -> None:
    in_aws = apart.machine("master-1")
    on_premises = apart.machine("master-2")
    assert never_meet(apart, in_aws, on_premises)
    assert not never_meet(joined(apart), in_aws, on_premises)


def test_behind_two_nats_the_mesh_does_not_help() -> None:
    cluster = reference()
    worker = cluster.machine("worker-1")
    behind_nat: Machine = replace(cluster.machine("master-1"), nat=True)
    assert never_meet(cluster, worker, behind_nat)
    assert not never_meet(cluster, worker, cluster.machine("master-1"))


def test_a_quorum_counts_only_who_can_be_reached(apart: Topology) -> None:
    assert not standing(apart, {"master-2"})["etcd"].serving
    assert standing(joined(apart), {"master-2"})["etcd"].serving
    split, routed = (availability(cluster)["etcd"].unavailability for cluster in (apart, joined(apart)))
    assert split > 1.5 * routed


def test_a_chain_node_on_a_machine_that_can_never_join_never_serves() -> None:
    cluster = reference().without("kubespan", "discovery")
    result = availability(cluster, "solana", mission_seconds=60)["solana"]
    assert result.unavailability == 1
    assert result.mission is not None and result.mission.unreliability == (1, 1)
    assert not standing(cluster, ())["solana"].serving
    assert simulate(cluster, Scenario("quiet", 60.0), replicates=1).timelines[0].downtime("solana") == 60.0
    assert availability(joined(cluster), "solana")["solana"].unavailability < 0.01


def test_a_request_between_them_never_arrives() -> None:
    cluster = reference().without("kubespan", "discovery")
    assert latency(cluster, "kubelet-api", samples=100).p50.value == float("inf")
    assert latency(joined(cluster), "kubelet-api", samples=100).p99.value < 1


def test_a_capacity_plan_does_not_call_it_available_or_fast() -> None:
    cluster = reference().without("kubespan", "discovery")
    results = answers(cluster, samples=100)
    sources = Sources(cluster, "apart")
    for evaluate in (verdict.available, verdict.fast):
        row = evaluate(results, sources)
        assert row is not None and row[1] == (verdict.BAD,)


def test_no_design_is_compared_with_one_that_is_no_cluster() -> None:
    with pytest.raises(InputError, match="worker-1 cannot reach any control-plane"):
        explore(reference().without("kubespan", "discovery"), ["masters=3,5"])


def test_no_plan_is_made_for_a_worker_that_reaches_no_control_plane(tmp_path: Path) -> None:
    cluster = reference().without("kubespan", "discovery")
    target = quick_target(tmp_path)
    with pytest.raises(CannotPlan, match="worker-1 has no route"):
        plan_bringup(cluster, target, looked=False)
