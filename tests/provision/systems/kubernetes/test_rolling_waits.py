"""A rolling operation continues only when the machine, its Node and its workloads have recovered."""

from __future__ import annotations

import json
from contextlib import nullcontext
from copy import deepcopy
from dataclasses import replace
from types import SimpleNamespace

import pytest

from fakes.chain_objects import deploy
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.target import TargetTimeouts
from meshlab.provision.drain_preview import preview_drains
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.retire import plan_retirement
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.outcome import Absent, Found, Result, StepFailed, Unreachable
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.chains import operations
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.readiness import SKIP_LABEL
from meshlab.provision.systems.operations import create_operation
from support.workload_clusters import make_rack

BASELINE_STEP = "kubernetes/workloads-before-worker-1"
RECOVERY_STEP = "kubernetes/workloads-after-worker-1"


def make_metadata(name, owner=""):
    kind, _, owner_name = owner.partition("/")
    references = [{"kind": kind, "name": owner_name, "controller": True}] if owner else []
    return {"name": name, "ownerReferences": references}


def make_pod(name, owner="ReplicaSet/web-1", node="worker-1", *, ready=True, run=1, restart="Always"):
    containers = [{"ready": ready, "containerID": f"containerd://{name}-{run}"}]
    return {
        "metadata": make_metadata(name, owner),
        "spec": {"nodeName": node, "restartPolicy": restart},
        "status": {"phase": "Running", "containerStatuses": containers},
    }


def make_node(boot, ready=True, name="worker-1", address=""):
    status = {
        "nodeInfo": {"bootID": boot},
        "conditions": [{"type": "Ready", "status": str(ready)}],
        "addresses": [{"address": address}],
    }
    return {"metadata": {"name": name}, "status": status}


class FakeCluster:
    """The Kubernetes and Talos responses that the steps of a reboot plan read."""

    def __init__(self, plan, target):
        self.plan = plan
        self.kubernetes = self
        self.machine = {"stage": "running", "status": {"ready": True}}
        self.alarms = []
        self.errors = {}
        self.objects = {
            "nodes": [make_node("old")],
            "deployments": [{"metadata": make_metadata("web"), "spec": {"replicas": 2}}],
            "replicasets": [
                {"metadata": make_metadata(name, "Deployment/web")} for name in ("web-1", "web-2")
            ],
            "daemonsets": [{"metadata": make_metadata("csi"), "status": {"desiredNumberScheduled": 0}}],
        }
        timeouts = TargetTimeouts(poll=0, call=0, kubernetes_api=0, pods_running=0, chains_ready=0)
        self.context = OperationContext(replace(target, timeouts=timeouts), "hybrid", None, self)

    def pages(self, path, selectors=None):
        resource = path.rpartition("/")[2]
        if resource in self.errors:
            raise KubernetesError(f"cannot list {resource}", self.errors[resource])
        return [{"items": deepcopy(self.objects.get(resource, []))}]

    def ready(self):
        return True

    def talos(self, address, **_):
        statuses = [SimpleNamespace(data=self.machine)]
        return nullcontext(
            SimpleNamespace(boot_id=lambda: "new", list=lambda _: statuses, etcd_alarms=lambda: self.alarms)
        )

    def probe(self, step):
        return create_operation(self.plan[step]).probe(self.context)

    def perform(self, step):
        """Keep only what the journal would, as for a resumed run."""
        result = create_operation(self.plan[step]).perform(self.context)
        self.context.results[step] = Result.from_stored(json.loads(json.dumps(result.to_stored())))
        return result

    def reboot(self, before, after):
        self.objects["pods"] = before
        self.perform(BASELINE_STEP)
        self.objects |= {"pods": after, "nodes": [make_node("new")]}


@pytest.fixture
def fake(cluster, target):
    return FakeCluster(plan_reboot(cluster, target, ["worker-1", "master-1"]), target)


PEER = make_pod("b", node="worker-2")
CASES = {
    "restarted": ([make_pod("a"), PEER], [make_pod("a", run=2), PEER], Found),
    "stale Ready condition": ([make_pod("a"), PEER], [make_pod("a"), PEER], Absent),
    "starting": ([make_pod("a"), PEER], [make_pod("a", run=2, ready=False), PEER], Absent),
    "not replaced yet": ([make_pod("a"), PEER], [PEER], Absent),
    "starting elsewhere": ([make_pod("a")], [make_pod("c", node="worker-3", ready=False)], Absent),
    "moved and rolled out": ([make_pod("a")], [make_pod("c", "ReplicaSet/web-2", "worker-3")], Found),
    "scaled down": ([make_pod("a"), make_pod("c"), PEER], [make_pod("a", run=2), PEER], Found),
    "deleted": ([make_pod("db-0", "StatefulSet/db")], [], Found),
    "already broken": ([make_pod("a", ready=False)], [make_pod("c", ready=False)], Found),
    "degraded further": ([make_pod("a"), make_pod("c", ready=False)], [make_pod("c", ready=False)], Absent),
    "unrelated failure": ([PEER], [make_pod("b", node="worker-2", ready=False)], Found),
    "arrived after the baseline": ([], [make_pod("a", ready=False)], Absent),
    "daemon only elsewhere": (
        [make_pod("a", "DaemonSet/csi")],
        [make_pod("b", "DaemonSet/csi", "worker-2")],
        Absent,
    ),
    "daemon replaced": ([make_pod("a", "DaemonSet/csi")], [make_pod("b", "DaemonSet/csi")], Found),
    "custom controller": ([make_pod("pg-1", "Cluster/pg")], [], Absent),
    "one-off pods": ([make_pod("a", "Runner/a", restart="Never"), make_pod("debug", "")], [], Found),
    "job": ([make_pod("a", "Job/backup")], [make_pod("b", "Job/backup", ready=False)], Found),
}


@pytest.mark.parametrize(("before", "after", "expected"), CASES.values(), ids=CASES)
def test_workloads_must_be_as_available_as_before(fake, before, after, expected):
    fake.reboot(before, after)
    assert isinstance(fake.probe(RECOVERY_STEP), expected)


@pytest.mark.parametrize(
    "resource", ["nodes", "pods", "replicasets", "deployments", "statefulsets", "daemonsets"]
)
@pytest.mark.parametrize("status", [0, 403, 404, 503])
def test_unreadable_kind_fails_baseline_and_recovery(fake, resource, status):
    fake.reboot([make_pod("a")], [make_pod("a", run=2)])
    fake.errors[resource] = status
    for step in (BASELINE_STEP, RECOVERY_STEP):
        with pytest.raises(StepFailed, match=resource):
            fake.perform(step)


def test_one_machine_can_be_rebooted_to_repair_the_api(cluster, target, monkeypatch):
    monkeypatch.setattr(Connections, "kubernetes", SimpleNamespace(ready=lambda: False))
    fake = FakeCluster(plan_reboot(cluster, target, ["worker-1"]), target)
    fake.errors["nodes"] = 403
    with pytest.raises(StepFailed):
        fake.perform(BASELINE_STEP)
    fake.errors["nodes"] = 503
    fake.reboot([], [make_pod("a", ready=False)])
    assert isinstance(fake.probe(RECOVERY_STEP), Unreachable)
    fake.errors.clear()
    assert isinstance(fake.probe(RECOVERY_STEP), Absent)


@pytest.mark.parametrize(
    ("ready", "only_talos", "full", "drains"),
    [
        (True, False, False, True),
        (False, False, False, False),
        (True, True, False, False),
        (True, False, True, False),
    ],
)
def test_a_reboot_drains_or_says_that_it_does_not(
    ready, only_talos, full, drains, fake, cluster, target, monkeypatch
):
    monkeypatch.setattr(Connections, "kubernetes", fake)
    monkeypatch.setattr(Connections, "talos", fake.talos)
    monkeypatch.setattr(ObservedState, "etcd", SimpleNamespace(source_address=""))
    monkeypatch.setattr(ObservedState, "only_talos_is_bound", only_talos)
    fake.objects["nodes"] = [make_node("old", ready)]
    fake.alarms = [SimpleNamespace(alarm=1)] * full
    plan = plan_reboot(cluster, target, ["worker-1"])
    assert ("kubernetes/drain-worker-1" in plan.ancestors("talos/reboot-worker-1")) == drains
    assert bool(plan["talos/reboot-worker-1"].caution) != drains


def test_a_chain_node_that_was_already_failing_is_not_awaited(fake, cluster, monkeypatch):
    monkeypatch.setattr(operations, "read_chains", lambda _: deploy(cluster))
    failing = make_pod("solana-0", "StatefulSet/solana", ready=False)
    failing["metadata"]["namespace"] = "chains"
    fake.reboot([failing], [failing])
    assert isinstance(fake.probe("chains/solana-after-worker-1"), Found)


def test_drain_preview_uses_live_pods_if_readable(fake, cluster, target, monkeypatch):
    monkeypatch.setattr(Connections, "kubernetes", fake)
    debug = make_pod("debug", "")
    debug["spec"]["containers"] = [{"name": "shell", "image": "busybox"}]
    fake.objects = {
        "nodes": [
            make_node("old", name=machine.name, address=machine.address) for machine in cluster.machines
        ],
        "pods": [debug],
    }
    request = PlanRequest(reboot=("worker-1",), drain=False)
    live = request.plan(cluster, target)
    (drain,) = preview_drains(live, cluster)
    assert "debug" in drain.interrupted
    fake.errors["poddisruptionbudgets"] = 403
    from_spec = request.plan(cluster, target)
    assert from_spec.observed_topology is None and from_spec.hash == live.hash


def test_workloads_have_not_recovered_while_their_node_is_unregistered(fake):
    fake.reboot([], [])
    fake.objects["nodes"] = []
    assert isinstance(fake.probe(RECOVERY_STEP), Absent)


def test_the_skip_label_applies_to_one_boot(fake):
    fake.reboot([make_pod("a")], [])
    labels = fake.objects["nodes"][0]["metadata"]["labels"] = {SKIP_LABEL: "old"}
    with pytest.raises(StepFailed, match=f"worker-1 {SKIP_LABEL}=new"):
        fake.perform(RECOVERY_STEP)
    labels[SKIP_LABEL] = "new"
    assert fake.perform(RECOVERY_STEP).details["skipped"] == ["Deployment/default/web"]


@pytest.mark.parametrize(
    ("stage", "ready", "nodes", "expected"),
    [
        ("running", True, [make_node("new")], Found),
        ("booting", True, [make_node("new")], Absent),
        ("running", False, [make_node("new")], Absent),
        ("running", True, [make_node("old")], Absent),
        ("running", True, [make_node("new", ready=False)], Absent),
        ("running", True, [], Absent),
    ],
)
def test_machine_and_node_must_be_ready_in_this_boot(fake, stage, ready, nodes, expected):
    fake.machine = {"stage": stage, "status": {"ready": ready}}
    fake.objects["nodes"] = nodes
    assert isinstance(fake.probe("talos/ready-worker-1"), expected)


def test_a_node_of_another_name_is_found_by_address(fake, cluster):
    fake.objects["nodes"] = [make_node("old", name="talos-x7", address=cluster.machine("worker-1").address)]
    fake.objects["pods"] = [make_pod("a", node="talos-x7")]
    assert fake.perform(BASELINE_STEP).baseline["ready"] == {"Deployment/default/web": 1}


def test_with_etcd_full_only_a_single_reboot_finishes(fake, cluster, target):
    fake.alarms = [SimpleNamespace(alarm=1)]
    with pytest.raises(StepFailed, match="NOSPACE"):
        fake.probe("talos/ready-master-1")
    fake.plan = plan_reboot(cluster, target, ["master-1"])
    assert fake.perform("talos/ready-master-1").unverified
    assert fake.perform("kubernetes/workloads-after-master-1").unverified


def test_each_rolling_plan_waits_between_ordinary_workers(target, monkeypatch):
    topology = make_rack(workers=3)
    waits = {"talos/ready-w0", "kubernetes/workloads-after-w0"}
    assert waits <= plan_reboot(topology, target, ["w0", "w1"]).ancestors("talos/reboot-w1")
    upgrade = plan_upgrade(topology, target, "talos", compare_live=False)
    assert waits <= upgrade.ancestors("kubernetes/drain-w1")
    assert "talos/ready-w0" in upgrade.ancestors("kubernetes/uncordon-w0")
    assert "kubernetes/workloads-before-w0" in upgrade.ancestors("kubernetes/drain-w0")
    monkeypatch.setattr(ObservedState, "unreachable_machines", frozenset())
    retirement = plan_retirement(topology, target, ["w0", "w1"])
    assert "kubernetes/workloads-after-w0" in retirement.ancestors("talos/wipe-w0")


def test_omni_upgrade_checks_workloads_after_unseal(cluster, target):
    plan = plan_upgrade(cluster, replace(target, mode="omni"), "talos", compare_live=False)
    assert "kubernetes/workloads-before" in plan.ancestors("omni/talos-version")
    assert "vault/voters-after" in plan.ancestors("kubernetes/workloads-after")
