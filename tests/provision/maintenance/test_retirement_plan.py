"""Retirement plans: eligible machines, step order and quorum guard verdicts."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.live_membership import MembershipObserver
from meshlab.provision.guard.membership import RaftMembers
from meshlab.provision.maintenance import retire
from meshlab.provision.maintenance.retire import plan_retirement
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.connections import Connections
from support.workload_clusters import make_rack

pytestmark = pytest.mark.usefixtures("without_aws_backoff")


@pytest.fixture
def larger_cluster(cluster: Topology) -> Topology:
    """The reference cluster with an extra control-plane node and worker that host no workload."""
    control_plane_node = cluster.machine("master-1")
    worker = cluster.machine("worker-1")
    extended = cluster.with_component(replace(control_plane_node, name="master-4", address="10.20.1.12"))
    return extended.with_component(replace(worker, name="worker-4", address="10.40.0.14"))


@pytest.fixture
def set_unreachable(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """A function that marks machines as unreachable. All control-plane nodes are etcd members."""
    monkeypatch.setattr(
        retire,
        "_require_etcd_members",
        lambda observed: [machine.address for machine in observed.topology.control_plane],
    )

    def stub_unreachable(*unreachable: str) -> None:
        monkeypatch.setattr(Connections, "find_unreachable_machines", lambda *_: unreachable)

    stub_unreachable()
    return stub_unreachable


def test_control_plane_retirement_step_order(
    larger_cluster: Topology, target: Target, set_unreachable: Callable[..., None]
) -> None:
    plan = plan_retirement(larger_cluster, target, ["master-4"])
    assert [step.id for step in plan] == [
        "aws/endpoint-without-master-4",
        "kubernetes/workloads-before-master-4",
        "kubernetes/drain-master-4",
        "talos/forfeit-master-4",
        "talos/wipe-master-4",
        "talos/member-master-4",
        "talos/etcd-without-master-4",
        "kubernetes/node-master-4",
        "remove/aws/master-4",
        "remove/aws/address-master-4",
    ]
    assert (
        larger_cluster.machine("master-4").address
        not in plan["talos/etcd-without-master-4"].settings["control_plane"]
    )
    assert Guard(larger_cluster).refusals(plan) == ()
    assert (
        PlanRequest.from_plan(plan, larger_cluster).format_command("a.yaml")
        == "meshlab apply a.yaml --retire master-4"
    )


def test_omni_retirement_step_order(
    larger_cluster: Topology, target: Target, set_unreachable: Callable[..., None]
) -> None:
    through_omni = replace(target, mode="omni")
    plan = plan_retirement(larger_cluster, through_omni, ["master-4"])
    assert [step.id for step in plan] == [
        "kubernetes/workloads-before-master-4",
        "kubernetes/drain-master-4",
        "omni/member-master-4",
        "talos/etcd-without-master-4",
        "kubernetes/node-master-4",
        "remove/aws/master-4",
        "remove/aws/address-master-4",
        "omni/forgotten-master-4",
    ]
    assert Guard(larger_cluster).refusals(plan) == ()
    set_unreachable("worker-4")
    lost = plan_retirement(larger_cluster, through_omni, ["worker-4"], ["worker-4"])
    assert [step.id for step in lost] == ["omni/member-worker-4", "kubernetes/node-worker-4"]
    assert (
        PlanRequest.from_plan(lost, larger_cluster).format_command("a.yaml")
        == "meshlab apply a.yaml --retire worker-4 --lost worker-4"
    )


def test_lost_machine_is_neither_drained_nor_wiped(
    larger_cluster: Topology, target: Target, set_unreachable: Callable[..., None]
) -> None:
    set_unreachable("master-4", "worker-4")
    with pytest.raises(CannotPlan, match=r"worker-4 is unreachable.* --lost worker-4"):
        plan_retirement(larger_cluster, target, ["worker-4"])
    plan = plan_retirement(larger_cluster, target, ["worker-4"], ["worker-4"])
    assert [step.id for step in plan] == ["kubernetes/node-worker-4"]
    assert (
        PlanRequest.from_plan(plan, larger_cluster).format_command("a.yaml")
        == "meshlab apply a.yaml --retire worker-4 --lost worker-4"
    )


@pytest.mark.parametrize(
    ("machines", "lost", "message"),
    [
        (["master-1"], [], "master-1 holds the data of vault-server"),
        (["master-4", "master-5"], [], "one at a time.* master-4"),
        (["worker-4"], ["worker-4"], "remove --lost worker-4"),
    ],
)
def test_ineligible_machine_is_refused(
    machines: list[str],
    lost: list[str],
    message: str,
    larger_cluster: Topology,
    target: Target,
    set_unreachable: Callable[..., None],
) -> None:
    extended = larger_cluster.with_component(
        replace(larger_cluster.machine("master-4"), name="master-5", address="10.20.1.13")
    )
    with pytest.raises(CannotPlan, match=message):
        plan_retirement(extended, target, machines, lost)


def test_lost_requires_retire(
    larger_cluster: Topology, target: Target, set_unreachable: Callable[..., None]
) -> None:
    with pytest.raises(InputError, match="worker-1 is not being retired"):
        plan_retirement(larger_cluster, target, ["worker-4"], ["worker-1"])


def test_the_only_control_plane_node_is_refused(target: Target, set_unreachable: Callable[..., None]) -> None:
    rack = make_rack()
    node, *others = rack.control_plane
    topology = replace(rack, components=tuple(item for item in rack if item not in others))
    with pytest.raises(CannotPlan, match="meshlab destroy"):
        plan_retirement(topology, target, [node.name])


def test_a_control_plane_node_is_refused_without_quorum(
    larger_cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    voters = frozenset(node.name for node in larger_cluster.control_plane)
    monkeypatch.setattr(ObservedState, "unreachable_machines", frozenset())
    monkeypatch.setattr(ObservedState, "etcd", None)
    monkeypatch.setattr(MembershipObserver, "read_members", lambda *_: RaftMembers(voters, idle=voters))
    with pytest.raises(CannotPlan, match="--recover etcd"):
        plan_retirement(larger_cluster, target, ["master-4"])


def test_the_node_is_deleted_only_once_the_other_voters_are_healthy(
    target: Target, set_unreachable: Callable[..., None]
) -> None:
    rack = make_rack()
    name = rack.control_plane[0].name
    plan = plan_retirement(rack, target, [name])
    assert f"talos/etcd-without-{name}" in plan.ancestors(f"kubernetes/node-{name}")
