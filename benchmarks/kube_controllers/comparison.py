"""Run cases side by side on one real control plane, and compare each with its simulation.

The simulator's input is what the importer makes of ``kubectl get -o json``, plus the timings of the fake nodes.
"""

from __future__ import annotations

import json
import math
import subprocess
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from kube_scheduler.servers import ControlPlane, Object, control_plane, find, wait_for

from kube_controllers.cases import (
    CASE_LABEL,
    DRIVER,
    Case,
    build_webhook_objects,
    iter_nodes,
    iter_workload_objects,
)
from kube_controllers.fakes import ATTACH_S, DETACH_S, FakeNodes, WebhookServer
from meshlab.importers import import_design
from meshlab.model import Topology
from meshlab.simulate.layers.underlay import build_underlay
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.replicate import simulate_layers
from meshlab.simulate.scenario.scenario import Fault, Scenario

PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl")
NODE_GRACE_S, NODE_MONITOR_S, BOOT_S = 12.0, 1.0, 5.0
DRAIN_TIMEOUT_S, SECOND_STEP_S = 18.0, 40.0
"""`SECOND_STEP_S` is when a lost node is deleted or drained."""
EVICTION_RETRY_S, POD_GC_PERIOD_S = 5.0, 20.0
_START_S = 10.0
_CONTROLLERS = (
    "deployment,replicaset,statefulset,daemonset,disruption,nodelifecycle,taint-eviction-controller,podgc,"
    "attachdetach,persistentvolume-binder"
)
_RESOURCES = "ns,no,deploy,rs,sts,ds,po,pdb,pvc,pv,sc,svc,validatingwebhookconfigurations"


@dataclass
class Course:
    """What happened in a case, in seconds from its start.

    `stops` and `starts` have the times at which pods stopped and began to serve, by `App.group`. `drains` has the
    end of each drain that succeeded.
    """

    stops: dict[str, list[float]] = field(default_factory=dict)
    starts: dict[str, list[float]] = field(default_factory=dict)
    drains: list[float] = field(default_factory=list)


class Fate(NamedTuple):
    """How many pods stopped, how many were replaced while the node was out or after it, and how many never were."""

    stopped: int
    moved: int
    waited: int
    stuck: int


class TimePair(NamedTuple):
    event: str
    real_s: float
    simulated_s: float
    tolerance_s: float

    @property
    def agrees(self) -> bool:
        return abs(self.real_s - self.simulated_s) <= self.tolerance_s


@dataclass(frozen=True)
class Comparison:
    case: Case
    real: Course
    simulated: Course

    def list_fates(self) -> dict[str, tuple[Fate, Fate]]:
        """Return the real and the simulated fate of each group's pods."""
        groups = dict.fromkeys(app.group for app in self.case.apps)
        return {
            group: (self._find_fate(self.real, group), self._find_fate(self.simulated, group))
            for group in groups
        }

    def iter_times(self) -> Iterator[TimePair]:
        """Yield the events that both sides have. The tolerance is 10 % or the period of the slowest controller."""
        period_s = POD_GC_PERIOD_S if self.case.disruption == "loss-and-delete" else EVICTION_RETRY_S
        series = [("drain ends", self.real.drains, self.simulated.drains)]
        for group in self.list_fates():
            series.append((f"{group} stops", self.real.stops[group], self.simulated.stops[group]))
            series.append((f"{group} is ready", self.real.starts[group], self.simulated.starts[group]))
        for event, real_times, simulated_times in series:
            for real_s, simulated_s in zip(real_times, simulated_times, strict=False):
                yield TimePair(event, real_s, simulated_s, max(0.1 * real_s, period_s))

    def _find_fate(self, course: Course, group: str) -> Fate:
        is_outage_timed = self.case.disruption not in ("loss-and-delete", "rolling-reboot")
        back_at = self.case.outage_s if is_outage_timed else math.inf
        stopped, starts = len(course.stops[group]), course.starts[group]
        moved = sum(start < back_at for start in starts)
        return Fate(stopped, moved, len(starts) - moved, stopped - len(starts))


def compare(cases: Sequence[Case], stagger_s: float = 12.0, patience_s: float = 0.0) -> list[Comparison]:
    """Run the cases on a fresh control plane, starting `stagger_s` apart, the longest first.

    On a busy machine, `patience_s` extends each case until as many pods have started as the simulator predicts.
    """
    cases = sorted(cases, key=lambda case: -case.horizon_s)
    flags = (
        f"--controllers={_CONTROLLERS}",
        f"--node-monitor-grace-period={NODE_GRACE_S}s",
        f"--node-monitor-period={NODE_MONITOR_S}s",
    )
    objects = [item for case in cases for item in iter_workload_objects(case)]
    block_volumes = {item["metadata"]["name"] for item in objects if "csi" in item["spec"]}
    with TemporaryDirectory() as name, control_plane(controller_flags=flags) as plane:
        folder = Path(name)
        nodes = FakeNodes(plane, block_volumes)
        webhook = WebhookServer(nodes, [case.name for case in cases], folder)
        kubectl = [
            find("kubectl"),
            f"--kubeconfig={plane.kubeconfigs['admin']}",
            f"--cache-dir={folder}/cache",
        ]
        with nodes.run(), webhook.run():
            _create_clusters(plane, cases, objects, nodes, webhook)
            export = subprocess.run(
                [*kubectl, "get", _RESOURCES, "-A", "-o", "json"], capture_output=True, check=True
            )
            items = json.loads(export.stdout)["items"]
            predictions = [simulate_case(case, import_case(case, items, folder)) for case in cases]
            with ThreadPoolExecutor(len(cases)) as pool:
                futures = [
                    pool.submit(
                        _RealRun(case, plane.connect(), nodes, webhook, kubectl).observe,
                        number * stagger_s,
                        sum(map(len, prediction.starts.values())),
                        patience_s,
                    )
                    for number, (case, prediction) in enumerate(zip(cases, predictions, strict=True))
                ]
                return list(
                    map(Comparison, cases, (future.result() for future in futures), predictions, strict=True)
                )


def _create_clusters(
    plane: ControlPlane,
    cases: Sequence[Case],
    objects: list[Object],
    nodes: FakeNodes,
    webhook: WebhookServer,
) -> None:
    storage = "/apis/storage.k8s.io/v1"
    plane.call(
        "POST", f"{storage}/csidrivers", {"metadata": {"name": DRIVER}, "spec": {"attachRequired": True}}
    )
    for name, provisioner in {"block": DRIVER, "local": "kubernetes.io/no-provisioner"}.items():
        plane.call(
            "POST", f"{storage}/storageclasses", {"metadata": {"name": name}, "provisioner": provisioner}
        )
    wait_for(lambda: len(plane.call("GET", "namespaces")["items"]) >= 4, "the system namespaces")
    for case in cases:
        plane.call("POST", "namespaces", {"metadata": {"name": case.name, "labels": {CASE_LABEL: case.name}}})
        for node in iter_nodes(case):
            nodes.register(plane, node)
    for item in objects:
        plane.create(item)

    def are_pods_ready() -> bool:
        if nodes.errors:
            raise nodes.errors[0]
        return all(nodes.count_ready_pods(c.name) == sum(app.replicas for app in c.apps) for c in cases)

    wait_for(are_pods_ready, "all pods to be ready", timeout=300.0)
    for case in cases:
        if case.has_webhook:
            service, configuration = build_webhook_objects(case, webhook.server_port, webhook.ca_bundle)
            plane.create(service)
            path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
            plane.call("POST", path, configuration)

    def are_budgets_current() -> bool:
        budgets = plane.call("GET", "/apis/policy/v1/poddisruptionbudgets")["items"]
        return all(b["status"]["currentHealthy"] == b["status"]["expectedPods"] > 0 for b in budgets)

    wait_for(are_budgets_current, "the status of the budgets")


class _RealRun:
    """Applies one case's disruption to the real control plane."""

    def __init__(
        self, case: Case, api: ControlPlane, nodes: FakeNodes, webhook: WebhookServer, kubectl: list[str]
    ) -> None:
        self._case = case
        self._api = api
        self._nodes = nodes
        self._webhook = webhook
        self._kubectl = kubectl
        self._started_at = math.inf
        self._course = Course()

    def observe(self, delay_s: float, expected_starts: int, patience_s: float) -> Course:
        time.sleep(delay_s)
        first_change = len(self._nodes.changes)
        try:
            self._disrupt()
        finally:
            self._api.connection.close()
        self._sleep_until(self._case.horizon_s)
        while True:
            changes = [c for c in self._nodes.changes[first_change:] if c.namespace == self._case.name]
            is_overdue = time.monotonic() >= self._started_at + self._case.horizon_s + patience_s
            if is_overdue or sum(change.is_ready for change in changes) >= expected_starts:
                break
            time.sleep(0.5)
        for group in {app.group for app in self._case.apps}:
            times = [(c.time - self._started_at, c.is_ready) for c in changes if c.group == group]
            self._course.stops[group] = [time_s for time_s, is_ready in times if not is_ready]
            self._course.starts[group] = [time_s for time_s, is_ready in times if is_ready]
        return self._course

    def _disrupt(self) -> None:
        case = self._case
        node = case.nodes[0]
        if case.disruption == "rolling-reboot":
            for node in case.nodes:
                if not self._drain(node, case.horizon_s - max(0.0, time.monotonic() - self._started_at)):
                    return
                self._nodes.power_off(self._api, node)
                time.sleep(BOOT_S)
                self._nodes.power_on(self._api, node)
                self._uncordon(node)
        elif case.disruption in ("drain", "drain-timeout"):
            self._drain(node, case.outage_s if case.disruption == "drain" else DRAIN_TIMEOUT_S)
            self._sleep_until(case.outage_s)
            self._uncordon(node)
        else:
            self._lose(node)

    def _lose(self, node: str) -> None:
        case = self._case
        self._nodes.power_off(self._api, node)
        self._started_at = time.monotonic()
        self._sleep_until(0.0 if case.disruption == "loss" else SECOND_STEP_S)
        if case.disruption == "loss-and-delete":
            self._api.call("DELETE", f"nodes/{node}")
            return
        with ThreadPoolExecutor(1) as pool:
            is_drained = case.disruption == "loss-and-drain"
            drain = pool.submit(self._drain, node, case.outage_s) if is_drained else None
            self._sleep_until(case.outage_s + BOOT_S)
            self._nodes.power_on(self._api, node)
            if drain:
                drain.result()
                self._sleep_until(SECOND_STEP_S + case.outage_s)
                self._uncordon(node)

    def _drain(self, node: str, timeout_s: float) -> bool:
        """Run ``kubectl drain``. It is stopped at the timeout, which counts from the cordon."""
        refusal_s = 1.5 if self._nodes.runs_webhook(node) else 0.0
        self._webhook.refused_until[self._case.name] = math.inf if refusal_s else 0.0
        command = [*self._kubectl, "drain", node, "--ignore-daemonsets", "--force"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
            assert process.stdout and b"cordoned" in process.stdout.readline()
            self._started_at = min(self._started_at, time.monotonic())
            self._webhook.refused_until[self._case.name] = time.monotonic() + refusal_s
            try:
                process.communicate(timeout=timeout_s)
            except subprocess.TimeoutExpired:
                process.kill()
                return False
        if process.returncode:
            raise RuntimeError(f"kubectl drain {node} exited with {process.returncode}")
        self._course.drains.append(time.monotonic() - self._started_at)
        return True

    def _uncordon(self, node: str) -> None:
        self._api.call("PATCH", f"nodes/{node}", {"spec": {"unschedulable": None}})

    def _sleep_until(self, time_s: float) -> None:
        time.sleep(max(0.0, self._started_at + time_s - time.monotonic()))


def import_case(case: Case, items: list[Object], folder: Path) -> Topology:
    """Import a case's objects, and add the start-up times, which no object states."""

    def belongs_to_case(item: Object) -> bool:
        metadata = item["metadata"]
        owner = metadata.get("namespace") or metadata.get("labels", {}).get(CASE_LABEL)
        return owner == case.name or item["kind"] == "StorageClass"

    file = folder / f"{case.name}.json"
    file.write_text(
        json.dumps({"apiVersion": "v1", "kind": "List", "items": list(filter(belongs_to_case, items))})
    )
    topology = import_design(file).topology
    for app in case.apps:
        topology = topology.with_component(replace(topology.workload(app.name), startup=float(app.startup_s)))
    return topology


def simulate_case(case: Case, topology: Topology) -> Course:
    """Simulate one replicate with the timers of the real run."""
    faults = tuple(replace(fault, at=_START_S + fault.at) for fault in _list_faults(case))
    scenario = Scenario(case.name, _START_S + case.horizon_s, faults)
    parameters = _build_parameters(topology)
    timeline, layers = simulate_layers(
        topology, scenario, parameters, build_underlay(topology, scenario), 0, 0
    )
    assert layers.pods
    course = Course()
    for app in case.apps:
        periods = [
            p for replica in layers.pods.list_ready_periods(topology.workload(app.name)) for p in replica
        ]
        for times, instants in (
            (course.starts, [period.start for period in periods]),
            (course.stops, [period.end for period in periods]),
        ):
            observed = (instant - _START_S for instant in instants if 0 < instant < scenario.horizon)
            times[app.group] = sorted([*times.get(app.group, ()), *observed])
    course.drains = [
        node.drained_at - _START_S
        for node in getattr(timeline, "nodes", ())
        if node.outcome == "done" or node.rebooted_at < math.inf
    ]
    return course


def _list_faults(case: Case) -> list[Fault]:
    node = case.nodes[0]
    loss = Fault.fail(node, 0.0, case.outage_s)
    return {
        "loss": [loss],
        "drain": [Fault.drain(node, 0.0, case.outage_s)],
        "drain-timeout": [Fault.drain(node, 0.0, case.outage_s, DRAIN_TIMEOUT_S)],
        "loss-and-drain": [loss, Fault.drain(node, SECOND_STEP_S, case.outage_s)],
        "loss-and-delete": [Fault.fail(node, 0.0), Fault("delete-node", SECOND_STEP_S, (node,))],
        "rolling-reboot": [Fault.rolling_reboot(*case.nodes, at=0.0)],
    }[case.disruption]


def _build_parameters(topology: Topology) -> Parameters:
    """Return the defaults with the shortened timers. The wait for the pod garbage collector takes its mean."""
    parameters = Parameters.defaults()
    values = {
        "node.grace": NODE_GRACE_S,
        "node.lease-phase": 0.0,
        "node.monitor": NODE_MONITOR_S,
        "node.orphans": parameters.value("node.orphans"),
        "machine.boot": BOOT_S,
        "volume.attach": ATTACH_S,
        "volume.detach": DETACH_S,
        "pod.stop-exponent": 1.0,
        "controller.exit-syncs": 2.0,
    }
    for name, value in values.items():
        parameters = parameters.with_value(name, value, "[M] the fake nodes")
    return parameters.joined(topology)
