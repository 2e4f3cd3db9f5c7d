"""The application guard and its predictions count a chain's live replicas and Services, whatever the spec lists."""

from __future__ import annotations

import time
from contextlib import nullcontext
from copy import deepcopy
from dataclasses import replace
from itertools import pairwise
from types import SimpleNamespace

import pytest

import meshlab
from fakes.chain_objects import deploy, make_builder
from fakes.manifests import build_chain_affinity
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.target import TargetTimeouts
from meshlab.model.components.workload import Exposure
from meshlab.model.constraints import DisruptionBudget
from meshlab.model.profiles.deployment import SERVICE_LABEL
from meshlab.provision.drain_preview import preview_drains
from meshlab.provision.export.policies import collect_permissions
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.retire import plan_retirement
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.manifests.chains import MODE_ANNOTATION, build_labels
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.protection.applications import RunningApplications
from meshlab.provision.protection.gate import ApplicationGate
from meshlab.provision.protection.observation import Observer, read_interruptions
from meshlab.provision.protection.prediction import predict_interruptions
from meshlab.provision.protection.running_chains import with_chain_services
from meshlab.provision.protection.running_pods import read_running_chains, with_running_pods
from meshlab.provision.protection.summary import format_protection_notices
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.chains.budgets import add_running_budgets
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.baseline import GUARD_KINDS, Baseline
from meshlab.provision.systems.kubernetes.reading import read_kinds
from meshlab.provision.systems.permissions import allow_kubernetes

HARDENED = meshlab.load("hardened").topology
CHAINS = ("ethereum", "solana", "tron")


class TronCluster:
    """A Kubernetes API with a Tron replica on each worker of `placement`, named unlike the spec's.

    After a worker's number, ``!`` marks a pod that is not Ready, ``-`` a Pending one, ``?`` a missing one,
    and ``*`` one that is Ready but imports no block. One Service selects them all by their role.
    """

    def __init__(self, target, placement):
        self.kubernetes = self
        self.target = replace(target, timeouts=TargetTimeouts(poll=0, replicas_healthy=0))
        self.height = 0
        self.errors = {}
        journal = SimpleNamespace(records=lambda run: [])
        self.context = OperationContext(self.target, HARDENED.name, None, self, journal)
        self.place(placement)

    def place(self, placement):
        status = {"nodeInfo": {"bootID": "0123456789"}, "conditions": [{"type": "Ready", "status": "True"}]}
        nodes = [
            {"metadata": {"name": node.name}, "spec": {}, "status": status} for node in HARDENED.machines
        ]
        self.objects = {"nodes": nodes, "pods": [], "statefulsets": [], "services": []}
        self._add_service("tron", {})
        self.frozen = [f"old-{word[0]}" for word in placement.split() if "*" in word]
        for word in placement.replace("*", "").split():
            self._add_replica(f"old-{word[0]}", f"worker-{word[0]}", word[1:])

    def select(self, **workers_by_service):
        """Replace the Services. Each selects the pods on some workers, such as ``"3 6"``, by a label of its own."""
        self.objects["services"] = []
        for name, workers in workers_by_service.items():
            self._add_service(name, {SERVICE_LABEL: name})
            for pod in self.objects["pods"]:
                if pod["spec"]["nodeName"][-1] in workers:
                    pod["metadata"]["labels"] = pod["metadata"]["labels"] | {SERVICE_LABEL: name}

    def _add_service(self, name, labels):
        metadata = {"name": name, "namespace": "chains", "labels": build_labels("tron")}
        spec = {"selector": build_labels("tron") | labels}
        self.objects["services"].append({"metadata": metadata, "spec": spec})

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
        if path in self.errors:
            raise KubernetesError(f"cannot list {path}", self.errors[path])
        return [{"items": deepcopy(self.objects.get(path.rpartition("/")[2], []))}]

    def list(self, *_, **__):
        raise KubernetesError("not found", 404)

    def read(self):
        return with_chain_services(self.context, read_kinds(self.context, "reading", *GUARD_KINDS))

    def observe(self, plan, spec=HARDENED):
        return replace(plan, observed_topology=RunningApplications.from_snapshot(spec, self.read()).topology)

    def admits(self, plan, step, spec=HARDENED):
        observer = SimpleNamespace(begin=lambda snapshot: None, track=lambda step: nullcontext())
        try:
            with ApplicationGate(plan, spec, observer).admit(plan[step], self.context, nullcontext):
                return True
        except StepFailed as error:
            self.message = str(error)
            assert "timed out" in self.message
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


def with_canary(**fields):
    """Return a spec in which the replica on worker-6 is a workload of its own."""
    spec = SPECS["one replica"]
    return spec.with_component(
        replace(spec.workload("tron"), name="canary", machines=("worker-6",), **fields)
    )


MEMBERSHIPS = {
    "one workload": HARDENED,
    "shared Service": with_canary(),
    "two Services": with_canary(expose=Exposure(type="NodePort", sources=("10.0.0.0/8",))),
}
CHAIN_SERVICES = "/api/v1/namespaces/chains/services"
ALL_SERVICES = "/api/v1/services"


def list_outages(plan, spec=HARDENED):
    return [item.application for item in predict_interruptions(plan, spec) if item.seconds]


@pytest.mark.parametrize("spec", MEMBERSHIPS)
@pytest.mark.parametrize(
    ("placement", "services", "admitted", "interrupted"),
    [
        pytest.param("3 6", {"tron": "3 6"}, True, False, id="both selected"),
        pytest.param("3 6!", {"tron": "3 6"}, False, True, id="spare not Ready"),
        pytest.param("3 6*", {"tron": "3 6"}, False, False, id="spare frozen"),
        pytest.param("3 6", {"tron": "3"}, False, True, id="spare unselected"),
        pytest.param("3 6*", {"tron": "6"}, True, False, id="own pod unselected"),
        pytest.param("3 6", {"tron": "3", "canary": "6"}, True, True, id="other Service"),
        pytest.param("3 6*", {"tron": "3", "canary": "6"}, True, True, id="other Service frozen"),
        pytest.param("3 6", {}, True, False, id="no Service"),
        pytest.param("3 6!", {}, False, True, id="no Service and no spare"),
    ],
)
def test_a_reboot_counts_the_pods_that_the_running_service_selects(
    target, spec, placement, services, admitted, interrupted
):
    spec = MEMBERSHIPS[spec]
    cluster = TronCluster(target, placement)
    cluster.select(**services)
    plan = cluster.observe(plan_reboot(spec, cluster.target, ["worker-3", "worker-1"], drain=False), spec)
    assert cluster.admits(plan, "talos/reboot-worker-3", spec) is admitted
    assert bool(list_outages(plan, spec)) is interrupted


def test_a_mode_that_is_not_applied_yet_does_not_split_the_service(target):
    spec = with_canary(mode="lite")
    cluster = TronCluster(target, "3 6!")
    for stateful_set in cluster.objects["statefulsets"]:
        stateful_set["metadata"]["annotations"] = {MODE_ANNOTATION: "full"}
    plan = plan_reboot(spec, cluster.target, ["worker-3"], drain=True)
    assert not cluster.admits(plan, "kubernetes/drain-worker-3", spec)


@pytest.mark.parametrize("operation", ["drain", "upgrade", "Omni upgrade", "retirement"])
def test_each_drain_waits_for_a_spare_that_lost_its_label(target, monkeypatch, operation):
    monkeypatch.setattr(ObservedState, "unreachable_machines", frozenset())
    monkeypatch.setattr("meshlab.provision.planner.with_data_losses", lambda plan, *_: plan)
    monkeypatch.setattr("meshlab.provision.planner.check_plan", lambda *_: None)
    cluster = TronCluster(target, "3 6")
    step = "kubernetes/drain-worker-3"
    if operation == "drain":
        plan = plan_reboot(HARDENED, target, ["worker-3"], drain=True)
    elif operation == "upgrade":
        plan = plan_upgrade(HARDENED, replace(target, mode="direct"), "talos", compare_live=False)
    elif operation == "Omni upgrade":
        plan = plan_omni_upgrade(HARDENED, target)
    else:
        plan = plan_retirement(HARDENED, target, ["worker-3"])

    cluster.select(tron="3")
    assert not cluster.admits(plan, step)
    assert "old-6-0" in cluster.message
    observed = cluster.observe(plan)
    assert list_outages(observed) == ["tron"]
    [drain] = (drain for drain in preview_drains(observed, HARDENED) if drain.machines == ("worker-3",))
    assert drain.count("blocked") == 1


@pytest.mark.parametrize(("status", "waits"), [(403, False), (503, True)])
def test_a_reboot_does_not_start_while_the_services_cannot_be_read(target, status, waits):
    cluster = TronCluster(target, "3 6")
    plan = plan_reboot(HARDENED, cluster.target, ["worker-3"], drain=True)
    cluster.errors[CHAIN_SERVICES] = status
    gate = ApplicationGate(plan, HARDENED, observer=None)
    with (
        pytest.raises(StepFailed, match=CHAIN_SERVICES) as failure,
        gate.admit(plan["kubernetes/drain-worker-3"], cluster.context, nullcontext),
    ):
        pass
    assert ("timed out" in str(failure.value)) is waits


def test_the_policy_of_a_plan_suffices_to_read_the_services(target, monkeypatch):
    cluster = TronCluster(target, "3 6")
    plan = plan_reboot(HARDENED, cluster.target, ["worker-3"], drain=True)
    assert allow_kubernetes("list", "services", "chains") <= collect_permissions(plan, HARDENED)
    cluster.errors[ALL_SERVICES] = 403
    assert cluster.admits(plan, "kubernetes/drain-worker-3")

    monkeypatch.setattr(Connections, "kubernetes", cluster)
    cluster.select(tron="3")
    assert list_outages(with_running_pods(plan, HARDENED, target)) == ["tron"]
    cluster.errors[CHAIN_SERVICES] = 403
    assert with_running_pods(plan, HARDENED, target).observed_topology is None


def test_an_unselected_pod_is_not_observed_as_serving(target, tmp_path, monkeypatch):
    monkeypatch.setattr(Observer, "_sample_until_stopped", lambda self: None)
    cluster = TronCluster(target, "3 6")
    plan = plan_reboot(HARDENED, cluster.target, ["worker-3"], drain=True)
    with Observer(plan, HARDENED, cluster.context, tmp_path, lambda: None) as observer:
        observer.begin(cluster.read())
        cluster.place("3! 6")
        cluster.select(tron="3")
        observer._sample()
    [tron] = read_interruptions(tmp_path)
    assert tron.fewest_ready == 0


@pytest.mark.parametrize(
    ("spec", "services", "is_refused"),
    [
        ("shared Service", {"tron": "3 6"}, False),
        ("shared Service", {"tron": "3", "canary": "6"}, True),
        ("two Services", {"tron": "3", "canary": "6"}, False),
        ("two Services", {"tron": "3 6"}, True),
    ],
)
def test_an_omni_upgrade_refuses_budgets_for_services_that_do_not_run(target, spec, services, is_refused):
    spec = MEMBERSHIPS[spec]
    cluster = TronCluster(target, "3 6")
    cluster.select(**services)
    builder = make_builder(spec, deploy(spec))
    with pytest.raises(CannotPlan) if is_refused else nullcontext():
        add_running_budgets(builder, read_running_chains(builder, cluster.context))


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


def with_talos_1_12(spec):
    versions = replace(spec.versions, talos="v1.12.6", kubernetes="v1.34.3", flannel_policies=None)
    return replace(spec, versions=versions)


def put_tron_on_control_plane(**changes):
    return edit_tron(machines=("master-1", "master-2"), **changes)


@pytest.mark.parametrize("spec", [HARDENED, with_talos_1_12(HARDENED)], ids=["current", "1.12"])
def test_omni_upgrades_each_worker_after_the_last_replica_serves(target, spec):
    plan = plan_omni_upgrade(spec, target)
    assert plan["omni/talos-version"].read_operation().locked_addresses == [m.address for m in spec.workers]
    for earlier, later in pairwise(worker.name for worker in spec.workers):
        steps = {f"kubernetes/workloads-after-{earlier}", f"kubernetes/drain-{later}"}
        assert steps <= plan.ancestors(f"omni/upgrade-{later}")
    predictions = {item.application: item for item in predict_interruptions(plan, spec)}
    assert [(predictions[chain].seconds, predictions[chain].risk) for chain in CHAINS] == [(0.0, "")] * 3


@pytest.mark.parametrize(("placement", "admitted"), [("3 6", True), ("3* 6", False)])
def test_an_omni_upgrade_needs_a_new_block_from_every_replica(target, placement, admitted):
    """Omni paces only the control plane, so both replicas must run there."""
    spec = HARDENED
    for name in ("worker-3", "worker-6"):
        spec = spec.with_component(replace(spec.machine(name), role="control-plane"))
    cluster = TronCluster(target, placement)
    assert cluster.admits(plan_omni_upgrade(spec, target), "omni/talos-version", spec) is admitted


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

    spec = put_tron_on_control_plane()
    assert "kubernetes/tron-budget" in plan_omni_upgrade(spec, target).ancestors("omni/talos-version")
    assert not predict(spec)
    with pytest.raises(CannotPlan, match="tron has several replicas on control-plane nodes"):
        predict(with_talos_1_12(spec))
    assert set(predict(put_tron_on_control_plane(disruption_budget=DisruptionBudget(min_available=0)))) == {
        "tron"
    }
