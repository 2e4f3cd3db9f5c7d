"""Export a cluster, apply its patches, change its nodes, and then run every autoscaler's maximum and CronJob.

The API server, the controllers and the scheduler are real. A bound pod is reported Ready without a kubelet.
"""

from __future__ import annotations

import json
import random
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import yaml
from kube_scheduler.servers import ControlPlane, Object, control_plane, wait_for

import meshlab
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.model.scheduling.requests import pod_requests
from rightsizing import clusters

_CONTROLLERS = "--controllers=deployment,replicaset,statefulset,job,resourcequota"
_KINDS = (
    *("Deployment", "StatefulSet", "CronJob", "Job", "ReplicaSet", "Pod"),
    *("HorizontalPodAutoscaler", "LimitRange", "ResourceQuota"),
)
_WORKERS = 9
_INSTANCE_TYPE = "m6i.2xlarge"


@dataclass
class Outcome:
    counts: Counter[str] = field(default_factory=Counter)
    failures: list[str] = field(default_factory=list)


def _get_path(kind: str, namespace: str = "", name: str = "") -> str:
    resource = KUBERNETES_KINDS[kind]
    root = f"/apis/{resource.api_version}" if resource.group else "/api/v1"
    return "/".join(filter(None, (root, namespace and f"namespaces/{namespace}", resource.plural, name)))


class _Trial:
    def __init__(self, plane: ControlPlane, seed: int, outcome: Outcome, timeout_s: float) -> None:
        self._plane = plane
        self._outcome = outcome
        self._timeout_s = timeout_s
        rng = random.Random(seed)
        numbers = range(seed * clusters.WORKLOADS_PER_CLUSTER, (seed + 1) * clusters.WORKLOADS_PER_CLUSTER)
        self._cases = {case.name: case for case in (clusters.make_case(number, rng) for number in numbers)}
        self._job_name = f"nightly{seed}"
        self._cron_job = clusters.make_cron_job(self._job_name, rng)

    def _list(self, *kinds: str) -> list[Object]:
        return [
            {"apiVersion": KUBERNETES_KINDS[kind].api_version, "kind": kind, **item}
            for kind in kinds
            for item in self._plane.call("GET", _get_path(kind))["items"]
        ]

    def _list_case_pods(self) -> list[Object]:
        return [pod for pod in self._list("Pod") if pod["metadata"]["namespace"] in self._cases]

    def _start_pod(self, pod: Object) -> None:
        namespace = pod["metadata"]["namespace"]
        status: Object = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        if namespace in self._cases and "oom-killed" in self._cases[namespace].features:
            last_state = {"terminated": {"reason": "OOMKilled", "exitCode": 137}}
            status["containerStatuses"] = [{"name": "app", "ready": True, "lastState": last_state}]
        try:
            self._plane.call(
                "PATCH", _get_path("Pod", namespace, pod["metadata"]["name"]) + "/status", {"status": status}
            )
        except RuntimeError as error:
            if "NotFound" not in str(error):
                raise

    def _list_unsettled(self) -> list[str]:
        """Start the bound pods, and return the controllers that lack a running pod of their latest template."""
        controllers = self._list("Deployment", "StatefulSet", "Job")
        running: Counter[str] = Counter()
        for pod in self._list("Pod"):
            if pod["status"]["phase"] == "Running":
                running[pod["metadata"]["namespace"]] += 1
            elif pod["spec"].get("nodeName"):
                self._start_pod(pod)
        names = []
        for item in controllers:
            status, replicas = item["status"], item["spec"].get("replicas", 1)
            is_rolled_out = item["kind"] == "Job" or (
                status.get("observedGeneration") == item["metadata"]["generation"]
                and status.get("updatedReplicas")
                == status.get("readyReplicas")
                == status.get("replicas")
                == replicas
            )
            if not is_rolled_out or running[item["metadata"]["name"]] != replicas:
                names.append(item["metadata"]["name"])
        return names

    def _settle(self, stage: str) -> bool:
        try:
            wait_for(lambda: not self._list_unsettled(), stage, self._timeout_s)
        except TimeoutError:
            self._outcome.failures += [
                f"{name}: pods are missing after {stage}" for name in self._list_unsettled() or ["?"]
            ]
            return False
        return True

    def create(self) -> bool:
        for prefix, count in (("cp", 3), ("w", _WORKERS)):
            for n in range(count):
                self._plane.create(
                    clusters.make_node(f"{prefix}-{n}", f"us-east-1{'abc'[n % 3]}", _INSTANCE_TYPE)
                )
        for name in (*self._cases, self._job_name):
            self._plane.create({"kind": "Namespace", "metadata": {"name": name}})
        self._plane.create(clusters.make_system_deployment())
        cases = self._cases.values()
        for item in (
            *(p for case in cases for p in case.policies),
            self._cron_job,
            *(c.controller for c in cases),
        ):
            self._plane.create(item)
        is_running = self._settle("their creation")
        for policy in (policy for case in cases for policy in case.newer_policies):
            self._plane.create(policy)
        wait_for(lambda: all(quota["status"].get("used") for quota in self._list("ResourceQuota")), "quotas")
        return is_running

    def advise(self, folder: Path) -> Any:
        series = [
            entry
            for pod in self._list_case_pods()
            for entry in clusters.iter_series(
                self._cases[pod["metadata"]["namespace"]], pod["metadata"]["name"]
            )
        ]
        (folder / "usage.json").write_text(json.dumps(series))
        export = {"apiVersion": "v1", "kind": "List", "items": self._list("Node", *_KINDS)}
        (folder / "cluster.json").write_text(json.dumps(export))
        cluster = meshlab.load(meshlab.import_design(folder / "cluster.json").to_dict())
        advice = cluster.rightsize(usage=folder / "usage.json", on=clusters.DAY)
        patched = {patch["metadata"]["name"] for patch in advice.patches()}
        withheld = set(advice.to_dict().get("withheld", ()))
        self._outcome.counts.update(
            workloads=len(self._cases),
            patches=len(patched),
            withheld=len(withheld - patched),
            partly_withheld=len(withheld & patched),
        )
        return advice

    def patch(self, advice: Any, folder: Path) -> bool:
        old_pods = {pod["metadata"]["namespace"]: pod for pod in self._list("Pod")}
        for file in advice.export(folder / "patches"):
            patch = yaml.safe_load(file.read_text())
            try:
                self._plane.call(
                    "PATCH",
                    _get_path(patch["kind"], **patch["metadata"]),
                    patch,
                    patch_type="strategic-merge",
                )
            except RuntimeError as error:
                self._outcome.failures.append(f"{patch['metadata']['name']}: rejected: {error}")
        is_running = self._settle("the patch")
        for name, pod in {pod["metadata"]["namespace"]: pod for pod in self._list_case_pods()}.items():
            old_pod, features, workload = (
                old_pods[name],
                self._cases[name].features,
                advice.fixed.workload(name),
            )
            old, new = ({"cpu": 0.0, "memory": 0.0} | pod_requests(p["spec"]) for p in (old_pod, pod))
            faults = {
                "the QoS class changed": old_pod["status"]["qosClass"]
                not in ("BestEffort", pod["status"]["qosClass"]),
                "an autoscaler's request changed": any(
                    f"hpa-{r}" in features and old[r] != new[r] for r in old
                ),
                "less memory after an OOM kill": "oom-killed" in features
                and _get_app_memory(pod) < _get_app_memory(old_pod),
                "other requests than predicted": pod["metadata"]["uid"] != old_pod["metadata"]["uid"]
                and new != {"cpu": workload.cores, "memory": workload.memory},
            }
            self._outcome.failures += [f"{name}: {fault}" for fault in faults if faults[fault]]
        return is_running

    def change_nodes(self, advice: Any) -> None:
        for case in self._cases.values():
            if "range-newer" in case.features:  # It can forbid any replacement of an unpatched pod.
                self._plane.call("DELETE", _get_path("LimitRange", case.name, "range-newer"))
        unchanged = {m.name for m in advice.fixed.machines if m.instance_type == _INSTANCE_TYPE}
        changed = {node["metadata"]["name"] for node in self._list("Node")} - unchanged
        if not changed:
            self._outcome.failures.append(f"the oversized cluster was not changed: {advice.title}")
        for name in sorted(changed):
            self._plane.call("DELETE", f"nodes/{name}")
            if name in advice.fixed:
                machine = advice.fixed.machine(name)
                self._plane.create(clusters.make_node(name, machine.zone, machine.instance_type))
        for pod in self._list("Pod"):
            if pod["spec"]["nodeName"] in changed:
                self._plane.call(
                    "DELETE", _get_path("Pod", pod["metadata"]["namespace"], pod["metadata"]["name"])
                )
        for case in self._cases.values():
            if case.max_replicas:
                path = _get_path(case.controller["kind"], case.name, case.name)
                self._plane.call("PATCH", path, {"spec": {"replicas": case.max_replicas}})
        if self._settle("the change of nodes"):
            # The Job comes last, when the other pods have spread over the nodes.
            self._plane.create(
                clusters.make_object("Job", self._job_name, **self._cron_job["spec"]["jobTemplate"]["spec"])
            )
            if self._settle("the start of the CronJob") and changed:
                self._outcome.counts.update(smaller_clusters_placed=1, pods_placed=len(self._list("Pod")))

    def delete(self) -> None:
        def is_empty() -> bool:
            items = self._list(*_KINDS, "Node")
            for path in dict.fromkeys(
                _get_path(item["kind"], item["metadata"].get("namespace", "")) for item in items
            ):
                self._plane.call("DELETE", f"{path}?propagationPolicy=Background")
            return not items

        wait_for(is_empty, "the deletion of the cluster")


def run_trials(seeds: Iterable[int], timeout_s: float = 120.0) -> Outcome:
    """Follow the advice for one cluster per seed. Pods that do not run within `timeout_s` are failures."""
    outcome = Outcome()
    with control_plane(controller_flags=[_CONTROLLERS]) as plane:
        for seed in seeds:
            trial = _Trial(plane, seed, outcome, timeout_s)
            with TemporaryDirectory() as folder:
                if trial.create() and trial.patch(advice := trial.advise(Path(folder)), Path(folder)):
                    trial.change_nodes(advice)
            trial.delete()
    return outcome


def _get_app_memory(pod: Object) -> float:
    return pod_requests({"containers": pod["spec"]["containers"][:1]})["memory"]
