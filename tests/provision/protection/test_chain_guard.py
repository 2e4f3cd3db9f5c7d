"""The application guard and its predictions count the live replicas of a chain, whatever the spec lists."""

from __future__ import annotations

import time
from contextlib import nullcontext
from copy import deepcopy
from dataclasses import replace
from types import SimpleNamespace

import pytest

import meshlab
from fakes.manifests import build_chain_affinity
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.target import TargetTimeouts
from meshlab.model.components import Orchestrator
from meshlab.model.constraints import DisruptionBudget
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.retire import plan_retirement
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.manifests.chains import build_labels
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.protection.applications import RunningApplications
from meshlab.provision.protection.gate import ApplicationGate
from meshlab.provision.protection.prediction import predict_interruptions
from meshlab.provision.protection.running_pods import read_running_chains
from meshlab.provision.protection.summary import format_protection_notices
from meshlab.provision.systems.chains.budgets import add_running_budgets
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.baseline import GUARD_KINDS, Baseline
from meshlab.provision.systems.kubernetes.reading import read_kinds
from meshlab.provision.systems.outcome import StepFailed

HARDENED = meshlab.load("hardened").topology
CHAINS = ("ethereum", "solana", "tron")


class TronCluster:
    """A Kubernetes API with a Tron replica on each worker of `placement`, named unlike the spec's.

    After a worker's number, ``!`` marks a pod that is not Ready, ``-`` a Pending one, ``?`` a missing one,
    and ``*`` one that is Ready but imports no block.
    """

    def __init__(self, target, placement):
        self.kubernetes = self
        self.target = replace(target, timeouts=TargetTimeouts(poll=0, replicas_healthy=0))
        self.height = 0
        journal = SimpleNamespace(records=lambda run: [])
        self.context = OperationContext(self.target, HARDENED.name, None, self, journal)
        self.place(placement)

    def place(self, placement):
        status = {"nodeInfo": {"bootID": "0123456789"}, "conditions": [{"type": "Ready", "status": "True"}]}
        nodes = [
            {"metadata": {"name": node.name}, "spec": {}, "status": status} for node in HARDENED.machines
        ]
        self.objects = {"nodes": nodes, "pods": [], "statefulsets": []}
        self.frozen = [f"old-{word[0]}" for word in placement.split() if "*" in word]
        for word in placement.replace("*", "").split():
            self._add_replica(f"old-{word[0]}", f"worker-{word[0]}", word[1:])

    def _add_replica(self, name, machine, mark):
        metadata = {
            "name": name,
            "namespace": "chains",
            "labels": build_labels("tron") | {"controller-revision-hash": "a"},
        }
        spec = {
            "affinity": build_chain_affinity(machine),
            "containers": [{"name": "tron", "image": "java-tron"}],
        }
        self.objects["statefulsets"].append(
            {
                "metadata": metadata | {"generation": 1},
                "spec": {"replicas": 1, "template": {"spec": spec}},
                "status": {"observedGeneration": 1, "updateRevision": "a"},
            }
        )
        owner = {"kind": "StatefulSet", "name": name, "controller": True}
        conditions = [{"type": "Ready", "status": str(not mark)}]
        pod = {
            "metadata": metadata | {"name": f"{name}-0", "ownerReferences": [owner]},
            "spec": spec | {"nodeName": "" if mark == "-" else machine},
            "status": {"phase": "Pending" if mark == "-" else "Running", "conditions": conditions},
        }
        self.objects["pods"] += [] if mark == "?" else [pod]

    def request(self, method, path, body=None):
        self.height += 1
        height = 1 if any(name in path for name in self.frozen) else self.height
        return {"block_header": {"raw_data": {"number": height, "timestamp": time.time() * 1000}}}

    def ready(self):
        return True

    def pages(self, path, selectors=None):
        return [{"items": deepcopy(self.objects.get(path.rpartition("/")[2], []))}]

    def list(self, *_, **__):
        raise KubernetesError("not found", 404)

    def read(self):
        return read_kinds(self.context, "reading", *GUARD_KINDS)

    def observe(self, plan, spec=HARDENED):
        return replace(plan, observed_topology=RunningApplications.from_snapshot(spec, self.read()).topology)

    def admits(self, plan, step, spec=HARDENED):
        observer = SimpleNamespace(begin=lambda snapshot: None, track=lambda step: nullcontext())
        try:
            with ApplicationGate(plan, spec, observer).admit(plan[step], self.context, nullcontext):
                return True
        except StepFailed as error:
            assert "timed out" in str(error)
            return False


def edit_tron(**fields):
    return HARDENED.with_component(replace(HARDENED.workload("tron"), **fields))


SPECS = {
    "two replicas": HARDENED,
    "one replica": edit_tron(machines=("worker-3",), replicas=1, replica_names=()),
    "no Tron": replace(HARDENED, components=tuple(item for item in HARDENED if item.name != "tron")),
}


@pytest.mark.parametrize("spec", SPECS)
@pytest.mark.parametrize("drain", [False, True])
@pytest.mark.parametrize(
    ("placement", "admitted", "interrupted"),
    [
        ("3 6", True, False),
        ("3 6!", False, True),
        ("3 6-", False, True),
        ("3 6?", False, True),
        ("3! 6", True, False),
        ("3", True, True),
        ("3 5 6!", False, False),
    ],
)
def test_reboot_of_worker_3(target, spec, drain, placement, admitted, interrupted):
    spec = SPECS[spec]
    cluster = TronCluster(target, placement)
    plan = cluster.observe(plan_reboot(spec, cluster.target, ["worker-3", "worker-1"], drain=drain), spec)
    step = "kubernetes/drain-worker-3" if drain else "talos/reboot-worker-3"
    assert cluster.admits(plan, step, spec) is admitted
    [tron] = predict_interruptions(plan, spec)
    assert (tron.application, tron.replicas, tron.seconds > 0) == (
        "tron",
        len(placement.split()),
        interrupted,
    )
    assert any("pods Ready" in line for line in format_protection_notices(plan, spec)) is not admitted


@pytest.mark.parametrize("drain", [False, True])
@pytest.mark.parametrize(("placement", "admitted"), [("3 6*", False), ("3* 6", True), ("3 5 6*", False)])
def test_a_reboot_needs_a_new_block_from_each_spare(target, drain, placement, admitted):
    cluster = TronCluster(target, placement)
    plan = plan_reboot(HARDENED, cluster.target, ["worker-3"], drain=drain)
    assert cluster.admits(plan, "kubernetes/drain-worker-3" if drain else "talos/reboot-worker-3") is admitted


@pytest.mark.parametrize("annotations", [{"meshlab/mode": "lite"}, {"meshlab/network": "nile"}])
def test_a_running_replica_with_other_data_is_no_spare_whatever_the_spec_says(target, annotations):
    cluster = TronCluster(target, "3 6")
    cluster.objects["statefulsets"][1]["metadata"]["annotations"] = annotations
    plan = cluster.observe(plan_reboot(HARDENED, cluster.target, ["worker-3"]))
    [tron] = predict_interruptions(plan, HARDENED)
    assert (tron.application, tron.replicas, tron.seconds > 0) == ("tron", 1, True)


def test_retirement_waits_for_a_sibling_unless_it_was_retired_first(target, monkeypatch):
    monkeypatch.setattr(ObservedState, "unreachable_machines", frozenset())
    monkeypatch.setattr("meshlab.provision.planner.with_data_losses", lambda plan, *_: plan)
    monkeypatch.setattr("meshlab.provision.planner.check_plan", lambda *_: None)
    cluster = TronCluster(target, "3 6")
    both = cluster.observe(plan_retirement(HARDENED, cluster.target, ["worker-3", "worker-6"]))
    [tron] = predict_interruptions(both, HARDENED)
    assert (tron.lasting, tron.machines) == (True, ("worker-6",))

    cluster.place("3- 6")
    assert cluster.admits(both, "kubernetes/drain-worker-6")
    alone = plan_retirement(HARDENED, cluster.target, ["worker-6"])
    assert not cluster.admits(alone, "kubernetes/drain-worker-6")


@pytest.mark.parametrize(
    ("after", "cordoned", "recovered"),
    [("3 6", False, True), ("3! 6", False, False), ("3- 6", False, False), ("3- 6", True, True)],
)
def test_run_waits_for_the_head_unless_the_replica_cannot_return(target, after, cordoned, recovered):
    cluster = TronCluster(target, "3 6")
    snapshot = cluster.read()
    baseline = Baseline.from_snapshot(snapshot, [snapshot.find("Node", "", "worker-3")])
    cluster.place(after)
    for node in cluster.objects["nodes"]:
        node["spec"]["unschedulable"] = cordoned
    snapshot = cluster.read()
    assert (not baseline.find_unrecovered(snapshot, [snapshot.find("Node", "", "worker-3")])) is recovered


def plan_omni_upgrade(spec, target):
    return plan_upgrade(spec, replace(target, mode="omni"), "talos", compare_live=False)


def test_omni_upgrade_applies_the_budgets_first(target):
    plan = plan_omni_upgrade(HARDENED, target)
    assert {f"kubernetes/{chain}-budget" for chain in CHAINS} <= plan.ancestors("omni/talos-version")
    predictions = {item.application: item for item in predict_interruptions(plan, HARDENED)}
    assert [(predictions[chain].seconds, predictions[chain].risk) for chain in CHAINS] == [(0.0, "")] * 3


@pytest.mark.parametrize(("placement", "minimum"), [("3", None), ("3 6!", 1), ("3 5 6", 2)])
def test_budget_of_an_upgrade_counts_the_live_replicas(target, placement, minimum):
    builder = PlanBuilder(HARDENED, target)
    add_running_budgets(builder, read_running_chains(builder, TronCluster(target, placement).context))
    budgets = [step.settings["manifest"]["spec"]["minAvailable"] for step in builder.steps]
    assert budgets == ([minimum] if minimum else [])


def test_omni_upgrade_promises_nothing_that_it_cannot_ensure(target):
    def predict(spec):
        predictions = predict_interruptions(plan_omni_upgrade(spec, target), spec)
        return {item.application: item.seconds for item in predictions if item.risk}

    legacy = replace(HARDENED, versions=replace(HARDENED.versions, talos="v1.12.6", kubernetes="v1.34.3"))
    [omni] = legacy.get_components(Orchestrator)
    serial, parallel = predict(legacy), predict(legacy.with_component(replace(omni, workers_at_once=2)))
    assert set(serial) == set(CHAINS)
    assert parallel["solana"] > serial["solana"] > 0
    assert set(predict(edit_tron(disruption_budget=DisruptionBudget(min_available=0)))) == {"tron"}
