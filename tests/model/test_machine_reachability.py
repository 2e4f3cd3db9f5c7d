"""Every analysis and planner accounts for machines that cannot reach each other."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

import meshlab
from fakes.fake_operations import make_fast_target
from meshlab.capacity.report import capacity_plan, compute_answers
from meshlab.model import InputError, Machine, Topology
from meshlab.model.components import FirewallRule
from meshlab.model.network.reachability import can_never_connect, find_closed_port
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import CannotPlan
from meshlab.simulate.availability import availability
from meshlab.simulate.latency import latency
from meshlab.simulate.run.run import simulate
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.simulate.scenario.scenario import Scenario


@pytest.fixture(scope="module")
def split_cluster() -> Topology:
    """Two of three control-plane nodes in a data centre, with no overlay or routed link between the sites."""
    cluster = reference().without("kubespan", "discovery")
    for name in ("master-2", "master-3"):
        on_premises = replace(
            cluster.machine("worker-1"), name=name, role="control-plane", address=f"10.40.0.{name[-1]}0"
        )
        cluster = cluster.with_component(on_premises)
    return cluster


def with_routed_link(cluster: Topology) -> Topology:
    link = cluster.link_between("us-east-1", "dc-1")
    assert link is not None
    return cluster.with_component(replace(link, routed=True)).without("control-plane-firewall")


def test_routed_link_needs_an_open_api_port() -> None:
    cluster = with_routed_link(reference().without("kubespan", "discovery"))
    guarded = cluster.with_component(reference()["control-plane-firewall"])
    pair = cluster.machine("worker-1"), cluster.machine("master-1")
    assert [find_closed_port(topology, *pair) for topology in (cluster, guarded)] == ["", "TCP 6443"]


@pytest.mark.parametrize(
    ("protocol", "source", "connects"),
    [("udp", "203.0.113.7/32", True), ("udp", "10.0.0.0/8", False), ("tcp", "0.0.0.0/0", False)],
)
def test_worker_behind_nat_needs_the_wireguard_port_of_its_peer(protocol, source, connects) -> None:
    rule = FirewallRule(protocol, (51820, 51820), (source,))
    cluster = reference().with_component(replace(reference()["control-plane-firewall"], rules=(rule,)))
    assert compute_steady_state(cluster, ())["solana"].serving == connects


def test_private_addresses_need_overlay_or_routed_link(split_cluster: Topology) -> None:
    in_aws = split_cluster.machine("master-1")
    on_premises = split_cluster.machine("master-2")
    assert can_never_connect(split_cluster, in_aws, on_premises)
    assert not can_never_connect(with_routed_link(split_cluster), in_aws, on_premises)


def test_kubespan_cannot_connect_two_nats() -> None:
    cluster = reference()
    worker = cluster.machine("worker-1")
    behind_nat: Machine = replace(cluster.machine("master-1"), nat=True)
    assert can_never_connect(cluster, worker, behind_nat)
    assert not can_never_connect(cluster, worker, cluster.machine("master-1"))


def test_quorum_counts_only_reachable_voters(split_cluster: Topology) -> None:
    assert not compute_steady_state(split_cluster, {"master-2"})["etcd"].serving
    assert compute_steady_state(with_routed_link(split_cluster), {"master-2"})["etcd"].serving
    split, routed = (
        availability(cluster)["etcd"].unavailability
        for cluster in (split_cluster, with_routed_link(split_cluster))
    )
    assert split > 1.5 * routed


def test_workload_on_isolated_node_is_unavailable() -> None:
    cluster = reference().without("kubespan", "discovery")
    result = availability(cluster, "solana", mission_seconds=60)["solana"]
    assert result.unavailability == 1
    assert result.mission is not None and result.mission.unreliability == (1, 1)
    assert not compute_steady_state(cluster, ())["solana"].serving
    assert simulate(cluster, Scenario("quiet", 60.0), replicates=1).timelines[0].downtime("solana") == 60.0
    assert availability(with_routed_link(cluster), "solana")["solana"].unavailability < 0.01


def test_latency_without_route_is_infinite() -> None:
    cluster = reference().without("kubespan", "discovery")
    assert latency(cluster, "kubelet-api", samples=100).p50.value == float("inf")
    assert latency(with_routed_link(cluster), "kubelet-api", samples=100).p99.value < 1


def test_capacity_verdicts_fail_without_route() -> None:
    cluster = reference().without("kubespan", "discovery")
    verdicts = {
        row[0]: row[1] for row in capacity_plan(compute_answers(cluster, samples=100)).summary.list_rows()
    }
    assert verdicts["Is it available?"] == verdicts["Is it fast enough?"] == "✖ no"


def test_explore_rejects_isolated_worker() -> None:
    with pytest.raises(InputError, match="worker-1 cannot reach any control-plane"):
        meshlab.reference().remove("kubespan", "discovery").explore(masters=[3, 5])


def test_bringup_rejects_isolated_worker(tmp_path: Path) -> None:
    cluster = reference().without("kubespan", "discovery")
    target = make_fast_target(tmp_path)
    with pytest.raises(CannotPlan, match="worker-1 has no route"):
        plan_bringup(cluster, target, compare_live=False)
