"""Upgrade Talos from 1.13 to 1.14 under a three-replica StatefulSet, with the real Kubernetes control plane.

The application has no PodDisruptionBudget, so only meshlab protects it. The test acts as its operator: a replica is
Ready once the test opens its readiness gate. The tests share one cluster and run in order.
"""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest

from meshlab.emulate import lifecycle
from meshlab.importers.snapshot.health import derive_health
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.protection.summary import format_observed_interruptions
from meshlab.provision.run.attach import RunHandle, start_or_attach
from meshlab.provision.state.approval import approve, format_approval_phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from support import needs
from support.addresses import network
from support.clock import until
from support.e2e_cluster import start

pytestmark = [pytest.mark.embedded, pytest.mark.long]
GATE = "example.com/synced"
WAIT_S = 300.0
SPEC = """
meshlab: v1
name: rack
versions: {{talos: v1.13.9, kubernetes: v1.34.3, cni: flannel}}
sites: [{{name: rack, place: datacentre, network: {net}.0.0/24}}]
machines:
  - &cp
    name: cp-1
    role: control-plane
    site: rack
    address: {net}.0.10
    cores: 4
    memory: 8GiB
    disks: [{{name: sda, size: 100GB, system: true}}]
  - {{<<: *cp, name: w-1, role: worker, address: {net}.0.11, extensions: [siderolabs/iscsi-tools]}}
  - {{<<: *cp, name: w-2, role: worker, address: {net}.0.12}}
  - {{<<: *cp, name: w-3, role: worker, address: {net}.0.13}}
links: [{{between: [rack, rack], latency: 0.05ms}}]
raft-groups: [{{name: etcd, engine: etcd, voters: [cp-1]}}]
"""
VOLUME_TYPE = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "volumes.longhorn.io"},
    "spec": {
        "group": "longhorn.io",
        "scope": "Namespaced",
        "names": {"plural": "volumes", "kind": "Volume"},
        "versions": [
            {
                "name": "v1beta2",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
                },
            }
        ],
    },
}
DATABASE = {
    "apiVersion": "apps/v1",
    "kind": "StatefulSet",
    "metadata": {"name": "db", "namespace": "default"},
    "spec": {
        "replicas": 3,
        "serviceName": "db",
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": {"app": "db"}},
        "template": {
            "metadata": {"labels": {"app": "db"}},
            "spec": {
                "terminationGracePeriodSeconds": 1,
                "readinessGates": [{"conditionType": GATE}],
                "containers": [{"name": "db", "image": "registry.example/db:1"}],
            },
        },
    },
}


class Database:
    """Opens the readiness gates of the replicas, except those in `held`, and tracks how many are Ready."""

    def __init__(self, api: KubernetesApi) -> None:
        self.api = api
        self.held: set[str] = set()
        self.holds_new_pods = False
        self.ready: dict[str, str] = {}
        """The node of each Ready pod."""
        self.history: list[int] = []
        self.stop = threading.Event()

    def reconcile_until_stopped(self) -> None:
        while not self.stop.wait(0.1):
            with suppress(KubernetesError):  # the only API server reboots too
                self._reconcile()

    def _reconcile(self) -> None:
        pods = self.api.list("v1", "Pod", "default", labels="app=db")
        pods = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
        self.ready = {
            pod["metadata"]["name"]: pod["spec"]["nodeName"]
            for pod in pods
            if derive_health("Pod", pod).state == "up"
        }
        self.history.append(len(self.ready))
        for pod in pods:
            name = pod["metadata"]["name"]
            conditions = pod["status"].get("conditions", [])
            current = next(
                (condition["status"] for condition in conditions if condition["type"] == GATE), None
            )
            desired = str(name not in self.held and (current == "True" or not self.holds_new_pods))
            if current != desired:
                others = [condition for condition in conditions if condition["type"] != GATE]
                pod["status"]["conditions"] = [*others, {"type": GATE, "status": desired}]
                self.api.request("PUT", f"/api/v1/namespaces/default/pods/{name}/status", body=pod)

    def wait_for(self, count: int) -> None:
        until(lambda: len(self.ready) == count, f"{count} Ready replicas", WAIT_S)

    def set_volume(self, robustness: str) -> bool:
        volume: dict[str, Any] = {
            "apiVersion": "longhorn.io/v1beta2",
            "kind": "Volume",
            "metadata": {"name": "data", "namespace": "default"},
            "status": {"state": "attached", "robustness": robustness},
        }
        with suppress(KubernetesError):  # the type is not served yet
            return bool(self.api.apply(volume))
        return False


@pytest.fixture(scope="module")
def older(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    path = tmp_path_factory.mktemp("spec") / "rack.yaml"
    path.write_text(SPEC.format(net=network(6)))
    return load(path)


@pytest.fixture(scope="module")
def newer(older: Topology) -> Topology:
    return replace(older, versions=replace(older.versions, talos="v1.14.1"))


@pytest.fixture(scope="module")
def embedded(older: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    for program in ("kube-apiserver", "kube-controller-manager", "kube-scheduler"):
        needs.require_program(program)
    state = tmp_path_factory.mktemp("embedded") / "state"
    with needs.on_path(*needs.IN_CI):
        target = lifecycle.up(older, state=state)
    try:
        run = start(plan_bringup(older, target), older, target)
        assert run.wait() is Outcome.DONE, run.text
        yield target
    finally:
        lifecycle.down(state)


@pytest.fixture(scope="module")
def database(older: Topology, embedded: Target) -> Iterator[Database]:
    with open_context(embedded, older.name) as context:
        database = Database(context.connections.kubernetes)
        database.api.apply(VOLUME_TYPE)
        database.api.apply(DATABASE)
        thread = threading.Thread(target=database.reconcile_until_stopped)
        thread.start()
        try:
            until(lambda: database.set_volume("healthy"), "the Volume type", WAIT_S)
            database.wait_for(3)
            yield database
        finally:
            database.stop.set()
            thread.join()


def wait_for_report(run: RunHandle, subject: str, after: int = 0) -> int:
    """Wait until a step reports that it waits for `subject`, and return the record's number."""

    def find() -> list[int]:
        assert run.outcome is Outcome.RUNNING or run.alive, run.text
        records = run.records(after)
        return [
            record.seq for record in records if record.kind is RecordKind.PROGRESS and subject in record.text
        ]

    until(find, f"a wait for {subject}", WAIT_S)
    return find()[0]


def count_drains(run: RunHandle) -> int:
    started = {record.step for record in run.records() if record.kind is RecordKind.INTENT}
    return sum(step.startswith("kubernetes/drain-w") for step in started)


def test_two_replicas_are_never_down(newer: Topology, embedded: Target, database: Database) -> None:
    assert sorted(database.ready.values()) == ["w-1", "w-2", "w-3"]
    database.history.clear()
    database.holds_new_pods = True
    plan = plan_upgrade(newer, embedded, "talos")
    # One control-plane node keeps the test cheap. Overriding the quorum guard leaves the application guard on.
    with Journal(Workspace.ensure(embedded, plan.cluster).journal) as journal:
        approval = approve(plan, format_approval_phrase(plan), journal)
        override = approve(plan, format_approval_phrase(plan, "override"), journal, purpose="override")
    run = start_or_attach(plan, newer, embedded, approval, override=override)

    # The replica of w-1 moves to another worker and recovers slowly. The runner is killed while it waits.
    position = wait_for_report(run, "StatefulSet/default/db")
    assert run.runner_pid is not None
    os.kill(run.runner_pid, signal.SIGKILL)
    until(lambda: not run.alive, "the end of the runner", WAIT_S)
    assert count_drains(run) == 1

    # It recovers, but a volume is still rebuilding.
    assert database.set_volume("degraded")
    database.holds_new_pods = False
    database.wait_for(3)
    assert plan_upgrade(newer, embedded, "talos").hash == plan.hash
    run = start_or_attach(plan, newer, embedded)
    position = wait_for_report(run, "Volume default/data", position)

    # Meanwhile a replica fails on a node that the run has not touched.
    database.held = {next(pod for pod, node in database.ready.items() if node == "w-3")}
    database.wait_for(2)
    assert database.set_volume("healthy")
    wait_for_report(run, "waiting for db (2 of 3", position)
    assert count_drains(run) == 1

    # One of the remaining workers now has two replicas, which must move one by one.
    database.held = set()
    assert run.wait() is Outcome.DONE, run.text
    assert count_drains(run) == 3 and min(database.history) == 2
    (observed,) = (result for result in run.interruptions() if result.application == "db")
    assert (observed.required, observed.fewest_ready) == (1, 2)
    print(*format_observed_interruptions(run.interruptions()), sep="\n")
    assert run.results()["talos/extensions-w-1"].to_stored()["schematic"]


def test_apply_works_after_the_upgrade(newer: Topology, embedded: Target) -> None:
    assert plan_upgrade(newer, embedded, "talos").empty
    assert not plan_bringup(newer, embedded).changes
    changed = newer.with_component(replace(newer.machine("w-3"), sysctls=("vm.max_map_count=262144",)))
    run = start(plan_bringup(changed, embedded), changed, embedded)
    assert run.wait() is Outcome.DONE, run.text
    assert run.plan.changes and not plan_bringup(changed, embedded).changes


def test_a_reboot_with_drain(newer: Topology, embedded: Target, database: Database) -> None:
    database.wait_for(3)
    database.history.clear()
    nodes = list(database.ready.values())
    busiest = max(nodes, key=nodes.count)
    run = start(plan_reboot(newer, embedded, [busiest], drain=True), newer, embedded)
    assert run.wait() is Outcome.DONE, run.text
    assert min(database.history) == 2
    assert not database.api.get("v1", "Node", busiest)["spec"].get("unschedulable")
