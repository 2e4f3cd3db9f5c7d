"""The controllers for stateless workloads: Deployments, ReplicaSets and DaemonSets."""

import copy

from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.controllers.base import (
    WorkloadController,
    build_owner_reference,
    build_pod,
    is_owned_by,
    resolve_int_or_percent,
)
from meshlab.emulate.kubernetes.controllers.scheduler_filters import SchedulerSnapshot, run_filters
from meshlab.emulate.kubernetes.controllers.statefulset import hash_pod_template
from meshlab.emulate.kubernetes.objects import meta, selectors
from meshlab.emulate.kubernetes.objects.status import Object

_TEMPLATE_HASH_LABEL = "pod-template-hash"
_REVISION_ANNOTATION = "deployment.kubernetes.io/revision"


class ReplicaSetController(WorkloadController):
    """Maintain the desired number of pods for each ReplicaSet."""

    name = "replicaset-controller"
    plural = "replicasets"

    def _list_active_pods(self, replica_set: Object) -> list[Object]:
        return [pod for pod in self.list_pods(replica_set) if not meta.is_terminating(pod)]

    async def sync_workload(self, replica_set: Object) -> None:
        active_pods = self._list_active_pods(replica_set)
        desired_replicas = replica_set["spec"].get("replicas", 1)
        for _ in range(desired_replicas - len(active_pods)):
            pod = build_pod(replica_set, {}, generateName=f"{meta.get_name(replica_set)}-")
            pod = await self._pods.create(pod)
            message = f"Created pod: {meta.get_name(pod)}"
            await self._recorder.record(replica_set, "Normal", "SuccessfulCreate", message)
        deletion_order = sorted(
            active_pods, key=lambda pod: (meta.is_ready(pod), bool(pod["spec"].get("nodeName")))
        )
        for pod in deletion_order[: max(0, len(active_pods) - desired_replicas)]:
            await self._pods.delete(pod)
            message = f"Deleted pod: {meta.get_name(pod)}"
            await self._recorder.record(replica_set, "Normal", "SuccessfulDelete", message)
        active_pods = self._list_active_pods(replica_set)
        ready_count = sum(meta.is_ready(pod) for pod in active_pods)
        status = {
            "replicas": len(active_pods),
            "fullyLabeledReplicas": len(active_pods),
            "readyReplicas": ready_count,
            "availableReplicas": ready_count,
            "observedGeneration": replica_set["metadata"].get("generation", 1),
        }
        status = {k: v for k, v in status.items() if v or k == "replicas"}
        await self._workloads.set_status(replica_set, status)


class DeploymentController(WorkloadController):
    """Roll out Deployments by scaling their old and new ReplicaSets."""

    name = "deployment-controller"
    plural = "deployments"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._sets = self.watch_resource("replicasets", "apps")

    async def sync_workload(self, deployment: Object) -> None:
        spec = deployment["spec"]
        pod_hash = hash_pod_template(deployment["spec"]["template"])
        name = f"{meta.get_name(deployment)}-{pod_hash}"
        owned_sets = [
            replica_set for replica_set in self._sets.values() if is_owned_by(replica_set, deployment)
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
        max_surge = resolve_int_or_percent(rolling_update.get("maxSurge", "25%"), desired_replicas)
        max_unavailable = resolve_int_or_percent(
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
        revisions = [
            int((replica_set["metadata"].get("annotations") or {}).get(_REVISION_ANNOTATION, 0))
            for replica_set in self._sets.values()
            if is_owned_by(replica_set, deployment)
        ]
        annotations = {_REVISION_ANNOTATION: str(max(revisions, default=0) + 1)}
        body = {
            "metadata": {
                "name": name,
                "namespace": meta.get_namespace(deployment),
                "labels": labels,
                "annotations": annotations,
                "ownerReferences": [build_owner_reference(deployment)],
            },
            "spec": {"replicas": replicas, "selector": selector, "template": template},
        }
        new_set = await self._sets.create(body)
        await self._workloads.patch(deployment, {"metadata": {"annotations": annotations}})
        await self._record_scaling_event(deployment, new_set, 0, replicas)
        return new_set

    async def _scale(self, deployment: Object, replica_set: Object, replicas: int) -> Object:
        old_replicas = replica_set["spec"].get("replicas", 0)
        if old_replicas == replicas:
            return replica_set
        updated = await self._sets.update(replica_set, spec=replica_set["spec"] | {"replicas": replicas})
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
        conditions = meta.copy_conditions(deployment)
        rolling_update = deployment["spec"]["strategy"].get("rollingUpdate") or {}
        min_available = desired_replicas - resolve_int_or_percent(
            rolling_update.get("maxUnavailable", 0), desired_replicas, round_up=False
        )
        is_available = available_replicas >= min_available
        is_rolled_out = sum_status_field("replicas", [new_set]) == desired_replicas
        if is_available:
            availability = "MinimumReplicasAvailable", "Deployment has minimum availability."
        else:
            availability = "MinimumReplicasUnavailable", "Deployment does not have minimum availability."
        is_complete = is_rolled_out and available_replicas >= desired_replicas
        progress = "NewReplicaSetAvailable" if is_complete else "ReplicaSetUpdated"
        for condition_type, is_true, reason, message in (
            ("Available", is_available, *availability),
            ("Progressing", True, progress, f'ReplicaSet "{meta.get_name(new_set)}" is progressing.'),
        ):
            condition = {"type": condition_type, "status": str(is_true), "reason": reason, "message": message}
            meta.set_condition(conditions, condition | {"lastUpdateTime": meta.now()})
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
            await self._workloads.set_status(deployment, status)


def _strip_timestamps(status: Object) -> Object:
    stripped = dict(status)
    stripped["conditions"] = [
        {k: v for k, v in condition.items() if not k.startswith("last")}
        for condition in status.get("conditions") or ()
    ]
    return stripped


class DaemonSetController(WorkloadController):
    """Run one pod of each DaemonSet on every eligible node."""

    name = "daemonset-controller"
    plural = "daemonsets"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._nodes = self.watch_resource("nodes")

    def _build_pod(self, daemon_set: Object, node: str) -> Object:
        labels = {"controller-revision-hash": hash_pod_template(daemon_set["spec"]["template"])}
        pod = build_pod(daemon_set, labels, generateName=f"{meta.get_name(daemon_set)}-")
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

    async def sync_workload(self, daemon_set: Object) -> None:
        owned_pods = self.list_pods(daemon_set)
        pods_by_node = {_get_target_node(pod): pod for pod in owned_pods}
        eligible_nodes = []
        for node in self._nodes.values():
            pod = self._build_pod(daemon_set, meta.get_name(node))
            constraints_only = {
                **pod,
                "spec": {k: v for k, v in pod["spec"].items() if k in ("nodeSelector", "tolerations")},
            }
            if not run_filters(constraints_only, node, SchedulerSnapshot([node], [])).reasons:
                eligible_nodes.append(meta.get_name(node))
                if meta.get_name(node) not in pods_by_node:
                    await self._pods.create(pod)
        revision = hash_pod_template(daemon_set["spec"]["template"])
        for node_name, pod in pods_by_node.items():
            is_current = selectors.get_labels(pod).get("controller-revision-hash") == revision
            uses_rolling_update = daemon_set["spec"]["updateStrategy"]["type"] == "RollingUpdate"
            needs_update = (
                uses_rolling_update and not is_current and all(meta.is_ready(pod) for pod in owned_pods)
            )
            if (node_name not in eligible_nodes or needs_update) and not meta.is_terminating(pod):
                await self._pods.delete(pod)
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
        await self._workloads.set_status(daemon_set, status)


def _get_target_node(pod: Object) -> str:
    if pod["spec"].get("nodeName"):
        return str(pod["spec"]["nodeName"])
    terms = pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    return str(terms["nodeSelectorTerms"][0]["matchFields"][0]["values"][0])
