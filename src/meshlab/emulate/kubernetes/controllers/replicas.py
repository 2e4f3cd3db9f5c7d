"""The controllers for stateless workloads: Deployments, ReplicaSets and DaemonSets."""

import copy
import math

from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.controllers.base import (
    Controller,
    KubeEventRecorder,
    build_owner_reference,
    is_owned_by,
    set_condition,
)
from meshlab.emulate.kubernetes.controllers.scheduler_filters import SchedulerSnapshot, run_filters
from meshlab.emulate.kubernetes.controllers.statefulset import hash_pod_template
from meshlab.emulate.kubernetes.objects import meta, selectors
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH
from meshlab.emulate.kubernetes.objects.status import Object

DEPLOYMENTS = RESOURCES_BY_PATH[("apps", "v1", "deployments")]
REPLICA_SETS = RESOURCES_BY_PATH[("apps", "v1", "replicasets")]
DAEMON_SETS = RESOURCES_BY_PATH[("apps", "v1", "daemonsets")]
PODS = RESOURCES_BY_PATH[("", "v1", "pods")]
_TEMPLATE_HASH_LABEL = "pod-template-hash"


def _build_pod_from_template(owner: Object, extra_labels: dict[str, str]) -> Object:
    template = copy.deepcopy(owner["spec"]["template"])
    metadata = template.setdefault("metadata", {})
    metadata |= {
        "generateName": f"{meta.get_name(owner)}-",
        "namespace": meta.get_namespace(owner),
        "ownerReferences": [build_owner_reference(owner)],
    }
    metadata["labels"] = {**(metadata.get("labels") or {}), **extra_labels}
    return {"apiVersion": "v1", "kind": "Pod", **template}


def _resolve_int_or_percent(value: int | str, total: int, *, round_up: bool) -> int:
    if isinstance(value, int):
        return value
    exact = int(value.rstrip("%")) * total / 100
    return math.ceil(exact) if round_up else math.floor(exact)


class ReplicaSetController(Controller):
    """Maintain the desired number of pods for each ReplicaSet."""

    name = "replicaset-controller"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._sets = self.watch_resource("replicasets", "apps")
        self._pods = self.watch_resource("pods")
        self._recorder = KubeEventRecorder(self.client, "replicaset-controller")

    async def sync(self) -> None:
        for replica_set in list(self._sets.items.values()):
            if not replica_set["metadata"].get("deletionTimestamp"):
                await self.run_or_requeue([self._sync_replica_set(replica_set)])

    def _list_owned_pods(self, replica_set: Object) -> list[Object]:
        return [
            pod
            for pod in self._pods.items.values()
            if is_owned_by(pod, replica_set) and not meta.is_finished(pod)
        ]

    async def _sync_replica_set(self, replica_set: Object) -> None:
        active_pods = [
            pod for pod in self._list_owned_pods(replica_set) if not pod["metadata"].get("deletionTimestamp")
        ]
        desired_replicas = replica_set["spec"].get("replicas", 1)
        for _ in range(desired_replicas - len(active_pods)):
            pod = await self.client.create(PODS, _build_pod_from_template(replica_set, {}))
            self._pods.put(pod)
            message = f"Created pod: {meta.get_name(pod)}"
            await self._recorder.record(replica_set, "Normal", "SuccessfulCreate", message)
        deletion_order = sorted(
            active_pods, key=lambda pod: (meta.is_ready(pod), bool(pod["spec"].get("nodeName")))
        )
        for pod in deletion_order[: max(0, len(active_pods) - desired_replicas)]:
            await self.client.delete(PODS, meta.get_namespace(pod), meta.get_name(pod))
            message = f"Deleted pod: {meta.get_name(pod)}"
            await self._recorder.record(replica_set, "Normal", "SuccessfulDelete", message)
        active_pods = [
            pod for pod in self._list_owned_pods(replica_set) if not pod["metadata"].get("deletionTimestamp")
        ]
        ready_count = sum(meta.is_ready(pod) for pod in active_pods)
        status = {
            "replicas": len(active_pods),
            "fullyLabeledReplicas": len(active_pods),
            "readyReplicas": ready_count,
            "availableReplicas": ready_count,
            "observedGeneration": replica_set["metadata"].get("generation", 1),
        }
        status = {k: v for k, v in status.items() if v or k == "replicas"}
        if replica_set.get("status") != status:
            self._sets.put(
                await self.client.update(REPLICA_SETS, {**replica_set, "status": status}, "status")
            )


class DeploymentController(Controller):
    """Roll out Deployments by scaling their old and new ReplicaSets."""

    name = "deployment-controller"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._deployments = self.watch_resource("deployments", "apps")
        self._sets = self.watch_resource("replicasets", "apps")
        self._recorder = KubeEventRecorder(self.client, "deployment-controller")

    async def sync(self) -> None:
        for deployment in list(self._deployments.items.values()):
            if not deployment["metadata"].get("deletionTimestamp"):
                await self.run_or_requeue([self._sync_deployment(deployment)])

    async def _sync_deployment(self, deployment: Object) -> None:
        spec = deployment["spec"]
        pod_hash = hash_pod_template(deployment["spec"]["template"])
        name = f"{meta.get_name(deployment)}-{pod_hash}"
        owned_sets = [
            replica_set for replica_set in self._sets.items.values() if is_owned_by(replica_set, deployment)
        ]
        new_set = next(
            (replica_set for replica_set in owned_sets if meta.get_name(replica_set) == name), None
        )
        old_sets = [
            replica_set
            for replica_set in owned_sets
            if replica_set is not new_set and replica_set["spec"].get("replicas", 0) > 0
        ]
        desired_replicas = spec.get("replicas", 1)
        if new_set is None:
            new_set = await self._create_replica_set(
                deployment, name, pod_hash, 0 if old_sets else desired_replicas
            )
        # The Recreate strategy is approximated by a rolling update that may take down all pods.
        rolling_update = spec["strategy"].get("rollingUpdate") or {"maxSurge": 0, "maxUnavailable": "100%"}
        max_surge = _resolve_int_or_percent(
            rolling_update.get("maxSurge", "25%"), desired_replicas, round_up=True
        )
        max_unavailable = _resolve_int_or_percent(
            rolling_update.get("maxUnavailable", "25%"), desired_replicas, round_up=False
        )
        if not max_surge and not max_unavailable:
            max_unavailable = 1
        total_replicas = sum(replica_set["spec"].get("replicas", 0) for replica_set in [*old_sets, new_set])
        new_set_replicas = new_set["spec"].get("replicas", 0)
        if new_set_replicas > desired_replicas or (not old_sets and new_set_replicas != desired_replicas):
            new_set = await self._scale(deployment, new_set, desired_replicas)
        elif new_set_replicas < desired_replicas and total_replicas < desired_replicas + max_surge:
            new_set = await self._scale(
                deployment,
                new_set,
                min(desired_replicas, new_set_replicas + desired_replicas + max_surge - total_replicas),
            )
        available_replicas = sum(
            replica_set.get("status", {}).get("availableReplicas", 0) for replica_set in [*old_sets, new_set]
        )
        spare_replicas = available_replicas - (desired_replicas - max_unavailable)
        for old_set in old_sets:
            unready_replicas = old_set["spec"]["replicas"] - old_set.get("status", {}).get(
                "availableReplicas", 0
            )
            scale_down_by = min(old_set["spec"]["replicas"], unready_replicas + max(0, spare_replicas))
            if scale_down_by > 0:
                spare_replicas -= max(0, scale_down_by - unready_replicas)
                await self._scale(deployment, old_set, old_set["spec"]["replicas"] - scale_down_by)
        await self._update_status(
            deployment,
            new_set,
            [replica_set for replica_set in owned_sets if meta.get_name(replica_set) != name],
            desired_replicas,
        )

    async def _create_replica_set(
        self, deployment: Object, name: str, pod_hash: str, replicas: int
    ) -> Object:
        template = copy.deepcopy(deployment["spec"]["template"])
        labels = {**(template.setdefault("metadata", {}).get("labels") or {}), _TEMPLATE_HASH_LABEL: pod_hash}
        template["metadata"]["labels"] = labels
        selector = copy.deepcopy(deployment["spec"]["selector"])
        selector["matchLabels"] = {**(selector.get("matchLabels") or {}), _TEMPLATE_HASH_LABEL: pod_hash}
        revision = 1 + max(
            (
                int(
                    (replica_set["metadata"].get("annotations") or {}).get(
                        "deployment.kubernetes.io/revision", 0
                    )
                )
                for replica_set in self._sets.items.values()
                if is_owned_by(replica_set, deployment)
            ),
            default=0,
        )
        body = {
            "apiVersion": "apps/v1",
            "kind": "ReplicaSet",
            "metadata": {
                "name": name,
                "namespace": meta.get_namespace(deployment),
                "labels": labels,
                "annotations": {"deployment.kubernetes.io/revision": str(revision)},
                "ownerReferences": [build_owner_reference(deployment)],
            },
            "spec": {"replicas": replicas, "selector": selector, "template": template},
        }
        new_set = await self.client.create(REPLICA_SETS, body)
        self._sets.put(new_set)
        revision_patch = {"metadata": {"annotations": {"deployment.kubernetes.io/revision": str(revision)}}}
        await self.client.patch(
            DEPLOYMENTS, meta.get_namespace(deployment), meta.get_name(deployment), revision_patch
        )
        await self._record_scaling_event(deployment, new_set, 0, replicas)
        return new_set

    async def _scale(self, deployment: Object, replica_set: Object, replicas: int) -> Object:
        old_replicas = replica_set["spec"].get("replicas", 0)
        if old_replicas == replicas:
            return replica_set
        body = {**replica_set, "spec": {**replica_set["spec"], "replicas": replicas}}
        updated = await self.client.update(REPLICA_SETS, body)
        self._sets.put(updated)
        await self._record_scaling_event(deployment, updated, old_replicas, replicas)
        return updated

    async def _record_scaling_event(
        self, deployment: Object, replica_set: Object, old_replicas: int, new_replicas: int
    ) -> None:
        if old_replicas != new_replicas:
            direction = "up" if new_replicas > old_replicas else "down"
            message = (
                f"Scaled {direction} replica set {meta.get_name(replica_set)}"
                f" from {old_replicas} to {new_replicas}"
            )
            await self._recorder.record(deployment, "Normal", "ScalingReplicaSet", message)

    async def _update_status(
        self, deployment: Object, new_set: Object, old_sets: list[Object], desired_replicas: int
    ) -> None:
        def sum_status_field(field: str, sets: list[Object]) -> int:
            return sum(replica_set.get("status", {}).get(field, 0) for replica_set in sets)

        all_sets = [new_set, *old_sets]
        available_replicas = sum_status_field("availableReplicas", all_sets)
        conditions = [dict(condition) for condition in deployment.get("status", {}).get("conditions") or ()]
        rolling_update = deployment["spec"]["strategy"].get("rollingUpdate") or {}
        min_available = desired_replicas - _resolve_int_or_percent(
            rolling_update.get("maxUnavailable", 0), desired_replicas, round_up=False
        )
        is_available = available_replicas >= min_available
        is_rolled_out = (
            sum_status_field("updatedReplicas", [new_set]) == desired_replicas
            or sum_status_field("replicas", [new_set]) == desired_replicas
        )
        set_condition(
            conditions,
            {
                "type": "Available",
                "status": "True" if is_available else "False",
                "reason": "MinimumReplicasAvailable" if is_available else "MinimumReplicasUnavailable",
                "message": f"Deployment {'has' if is_available else 'does not have'} minimum availability.",
                "lastUpdateTime": meta.now(),
            },
        )
        set_condition(
            conditions,
            {
                "type": "Progressing",
                "status": "True",
                "reason": "NewReplicaSetAvailable"
                if is_rolled_out and available_replicas >= desired_replicas
                else "ReplicaSetUpdated",
                "message": f'ReplicaSet "{meta.get_name(new_set)}" is progressing.',
                "lastUpdateTime": meta.now(),
            },
        )
        status = {
            "observedGeneration": deployment["metadata"].get("generation", 1),
            "replicas": sum_status_field("replicas", all_sets),
            "updatedReplicas": sum_status_field("replicas", [new_set]),
            "readyReplicas": sum_status_field("readyReplicas", all_sets),
            "availableReplicas": available_replicas,
            "unavailableReplicas": max(0, desired_replicas - available_replicas),
            "conditions": conditions,
        }
        status = {k: v for k, v in status.items() if v}
        old_status = deployment.get("status") or {}
        if _strip_timestamps(old_status) != _strip_timestamps(status):
            updated = await self.client.update(DEPLOYMENTS, {**deployment, "status": status}, "status")
            self._deployments.put(updated)


def _strip_timestamps(status: Object) -> Object:
    stripped = dict(status)
    stripped["conditions"] = [
        {k: v for k, v in condition.items() if not k.startswith("last")}
        for condition in status.get("conditions") or ()
    ]
    return stripped


class DaemonSetController(Controller):
    """Run one pod of each DaemonSet on every eligible node."""

    name = "daemonset-controller"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._sets = self.watch_resource("daemonsets", "apps")
        self._pods = self.watch_resource("pods")
        self._nodes = self.watch_resource("nodes")

    async def sync(self) -> None:
        for daemon_set in list(self._sets.items.values()):
            if not daemon_set["metadata"].get("deletionTimestamp"):
                await self.run_or_requeue([self._sync_daemon_set(daemon_set)])

    def _build_pod(self, daemon_set: Object, node: str) -> Object:
        pod = _build_pod_from_template(
            daemon_set, {"controller-revision-hash": hash_pod_template(daemon_set["spec"]["template"])}
        )
        spec = pod["spec"]
        node_term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
        affinity = spec.setdefault("affinity", {}).setdefault("nodeAffinity", {})
        affinity["requiredDuringSchedulingIgnoredDuringExecution"] = {"nodeSelectorTerms": [node_term]}
        tolerations = spec.setdefault("tolerations", [])
        for key in ("not-ready", "unreachable"):
            tolerations.append(
                {"key": f"node.kubernetes.io/{key}", "operator": "Exists", "effect": "NoExecute"}
            )
        for key in ("disk-pressure", "memory-pressure", "pid-pressure", "unschedulable"):
            tolerations.append(
                {"key": f"node.kubernetes.io/{key}", "operator": "Exists", "effect": "NoSchedule"}
            )
        return pod

    async def _sync_daemon_set(self, daemon_set: Object) -> None:
        owned_pods = [
            pod
            for pod in self._pods.items.values()
            if is_owned_by(pod, daemon_set) and not meta.is_finished(pod)
        ]
        pods_by_node = {_get_target_node(pod): pod for pod in owned_pods}
        eligible_nodes = []
        for node in list(self._nodes.items.values()):  # Copy: nodes can join during an await.
            pod = self._build_pod(daemon_set, meta.get_name(node))
            constraints_only = {
                **pod,
                "spec": {k: v for k, v in pod["spec"].items() if k in ("nodeSelector", "tolerations")},
            }
            if not run_filters(constraints_only, node, SchedulerSnapshot([node], [])).reasons:
                eligible_nodes.append(meta.get_name(node))
                if meta.get_name(node) not in pods_by_node:
                    self._pods.put(await self.client.create(PODS, pod))
        revision = hash_pod_template(daemon_set["spec"]["template"])
        for node_name, pod in pods_by_node.items():
            is_current = selectors.get_labels(pod).get("controller-revision-hash") == revision
            uses_rolling_update = daemon_set["spec"]["updateStrategy"]["type"] == "RollingUpdate"
            needs_update = (
                uses_rolling_update and not is_current and all(meta.is_ready(pod) for pod in owned_pods)
            )
            if (node_name not in eligible_nodes or needs_update) and not pod["metadata"].get(
                "deletionTimestamp"
            ):
                await self.client.delete(PODS, meta.get_namespace(pod), meta.get_name(pod))
                # Update one pod per pass.
                if needs_update:
                    break
        scheduled_pods = [pod for name, pod in pods_by_node.items() if name in eligible_nodes]
        ready_count = sum(meta.is_ready(pod) for pod in scheduled_pods)
        updated_count = sum(
            selectors.get_labels(pod).get("controller-revision-hash") == revision for pod in scheduled_pods
        )
        status = {
            "currentNumberScheduled": len(scheduled_pods),
            "numberMisscheduled": len(pods_by_node) - len(scheduled_pods),
            "desiredNumberScheduled": len(eligible_nodes),
            "numberReady": ready_count,
            "observedGeneration": daemon_set["metadata"].get("generation", 1),
            "updatedNumberScheduled": updated_count,
            "numberAvailable": ready_count,
            "numberUnavailable": len(eligible_nodes) - ready_count,
        }
        required_fields = (
            "currentNumberScheduled",
            "numberMisscheduled",
            "desiredNumberScheduled",
            "numberReady",
        )
        status = {k: v for k, v in status.items() if v or k in required_fields}
        if daemon_set.get("status") != status:
            self._sets.put(await self.client.update(DAEMON_SETS, {**daemon_set, "status": status}, "status"))


def _get_target_node(pod: Object) -> str:
    if pod["spec"].get("nodeName"):
        return str(pod["spec"]["nodeName"])
    terms = pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    return str(terms["nodeSelectorTerms"][0]["matchFields"][0]["values"][0])
