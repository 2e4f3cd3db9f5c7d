"""The controllers for stateless workloads: Deployments, ReplicaSets and DaemonSets."""

from __future__ import annotations

import copy
import math

from meshlab.emulate.kubernetes.client.informer import Informers
from meshlab.emulate.kubernetes.controllers.base import (
    Controller,
    Recorder,
    is_owned_by,
    owner_reference,
    set_condition,
)
from meshlab.emulate.kubernetes.controllers.scheduling import Cluster, fit
from meshlab.emulate.kubernetes.controllers.statefulset import template_hash
from meshlab.emulate.kubernetes.objects import meta, selectors
from meshlab.emulate.kubernetes.objects.resources import BY_PATH
from meshlab.emulate.kubernetes.objects.status import Object

DEPLOYMENTS = BY_PATH[("apps", "v1", "deployments")]
REPLICA_SETS = BY_PATH[("apps", "v1", "replicasets")]
DAEMON_SETS = BY_PATH[("apps", "v1", "daemonsets")]
PODS = BY_PATH[("", "v1", "pods")]
_HASH = "pod-template-hash"


def _pod_from(owner: Object, extra_labels: dict[str, str]) -> Object:
    template = copy.deepcopy(owner["spec"]["template"])
    metadata = template.setdefault("metadata", {})
    metadata |= {
        "generateName": f"{meta.name_of(owner)}-",
        "namespace": meta.namespace_of(owner),
        "ownerReferences": [owner_reference(owner)],
    }
    metadata["labels"] = {**(metadata.get("labels") or {}), **extra_labels}
    return {"apiVersion": "v1", "kind": "Pod", **template}


def _share(value: int | str, total: int, *, up: bool) -> int:
    if isinstance(value, int):
        return value
    exact = int(value.rstrip("%")) * total / 100
    return math.ceil(exact) if up else math.floor(exact)


class ReplicaSets(Controller):
    """Maintain the desired number of pods for each ReplicaSet."""

    name = "replicaset-controller"

    def __init__(self, informers: Informers) -> None:
        super().__init__(informers)
        self._sets = self.uses("replicasets", "apps")
        self._pods = self.uses("pods")
        self._recorder = Recorder(self.client, "replicaset-controller")

    async def sync(self) -> None:
        for replica_set in list(self._sets.items.values()):
            if not replica_set["metadata"].get("deletionTimestamp"):
                await self.attempt([self._one(replica_set)])

    def _owned(self, item: Object) -> list[Object]:
        return [
            pod for pod in self._pods.items.values() if is_owned_by(pod, item) and not meta.is_finished(pod)
        ]

    async def _one(self, item: Object) -> None:
        live = [pod for pod in self._owned(item) if not pod["metadata"].get("deletionTimestamp")]
        desired = item["spec"].get("replicas", 1)
        for _ in range(desired - len(live)):
            pod = await self.client.create(PODS, _pod_from(item, {}))
            self._pods.put(pod)
            message = f"Created pod: {meta.name_of(pod)}"
            await self._recorder.event(item, "Normal", "SuccessfulCreate", message)
        deletion_order = sorted(live, key=lambda pod: (meta.is_ready(pod), bool(pod["spec"].get("nodeName"))))
        for pod in deletion_order[: max(0, len(live) - desired)]:
            await self.client.delete(PODS, meta.namespace_of(pod), meta.name_of(pod))
            message = f"Deleted pod: {meta.name_of(pod)}"
            await self._recorder.event(item, "Normal", "SuccessfulDelete", message)
        live = [pod for pod in self._owned(item) if not pod["metadata"].get("deletionTimestamp")]
        ready = sum(meta.is_ready(pod) for pod in live)
        status = {
            "replicas": len(live),
            "fullyLabeledReplicas": len(live),
            "readyReplicas": ready,
            "availableReplicas": ready,
            "observedGeneration": item["metadata"].get("generation", 1),
        }
        status = {k: v for k, v in status.items() if v or k == "replicas"}
        if item.get("status") != status:
            self._sets.put(await self.client.update(REPLICA_SETS, {**item, "status": status}, "status"))


class Deployments(Controller):
    """Roll out Deployments by scaling their old and new ReplicaSets."""

    name = "deployment-controller"

    def __init__(self, informers: Informers) -> None:
        super().__init__(informers)
        self._deployments = self.uses("deployments", "apps")
        self._sets = self.uses("replicasets", "apps")
        self._recorder = Recorder(self.client, "deployment-controller")

    async def sync(self) -> None:
        for deployment in list(self._deployments.items.values()):
            if not deployment["metadata"].get("deletionTimestamp"):
                await self.attempt([self._one(deployment)])

    async def _one(self, item: Object) -> None:
        spec = item["spec"]
        pod_hash = template_hash(item["spec"]["template"])
        name = f"{meta.name_of(item)}-{pod_hash}"
        owned = [replica_set for replica_set in self._sets.items.values() if is_owned_by(replica_set, item)]
        new_set = next((replica_set for replica_set in owned if meta.name_of(replica_set) == name), None)
        old_sets = [
            replica_set
            for replica_set in owned
            if replica_set is not new_set and replica_set["spec"].get("replicas", 0) > 0
        ]
        desired = spec.get("replicas", 1)
        if new_set is None:
            new_set = await self._create(item, name, pod_hash, 0 if old_sets else desired)
        rolling = spec["strategy"].get("rollingUpdate") or {"maxSurge": 0, "maxUnavailable": "100%"}
        max_surge = _share(rolling.get("maxSurge", "25%"), desired, up=True)
        max_unavailable = _share(rolling.get("maxUnavailable", "25%"), desired, up=False)
        if not max_surge and not max_unavailable:
            max_unavailable = 1
        total = sum(replica_set["spec"].get("replicas", 0) for replica_set in [*old_sets, new_set])
        current = new_set["spec"].get("replicas", 0)
        if current > desired or (not old_sets and current != desired):
            new_set = await self._scale(item, new_set, desired)
        elif current < desired and total < desired + max_surge:
            new_set = await self._scale(item, new_set, min(desired, current + desired + max_surge - total))
        available = sum(
            replica_set.get("status", {}).get("availableReplicas", 0) for replica_set in [*old_sets, new_set]
        )
        spare = available - (desired - max_unavailable)
        for old_set in old_sets:
            unready = old_set["spec"]["replicas"] - old_set.get("status", {}).get("availableReplicas", 0)
            scale_down_by = min(old_set["spec"]["replicas"], unready + max(0, spare))
            if scale_down_by > 0:
                spare -= max(0, scale_down_by - unready)
                await self._scale(item, old_set, old_set["spec"]["replicas"] - scale_down_by)
        await self._status(
            item,
            new_set,
            [replica_set for replica_set in owned if meta.name_of(replica_set) != name],
            desired,
        )

    async def _create(self, item: Object, name: str, hashed: str, replicas: int) -> Object:
        template = copy.deepcopy(item["spec"]["template"])
        labels = {**(template.setdefault("metadata", {}).get("labels") or {}), _HASH: hashed}
        template["metadata"]["labels"] = labels
        selector = copy.deepcopy(item["spec"]["selector"])
        selector["matchLabels"] = {**(selector.get("matchLabels") or {}), _HASH: hashed}
        revision = 1 + max(
            (
                int(
                    (replica_set["metadata"].get("annotations") or {}).get(
                        "deployment.kubernetes.io/revision", 0
                    )
                )
                for replica_set in self._sets.items.values()
                if is_owned_by(replica_set, item)
            ),
            default=0,
        )
        body = {
            "apiVersion": "apps/v1",
            "kind": "ReplicaSet",
            "metadata": {
                "name": name,
                "namespace": meta.namespace_of(item),
                "labels": labels,
                "annotations": {"deployment.kubernetes.io/revision": str(revision)},
                "ownerReferences": [owner_reference(item)],
            },
            "spec": {"replicas": replicas, "selector": selector, "template": template},
        }
        created = await self.client.create(REPLICA_SETS, body)
        self._sets.put(created)
        revision_patch = {"metadata": {"annotations": {"deployment.kubernetes.io/revision": str(revision)}}}
        await self.client.patch(DEPLOYMENTS, meta.namespace_of(item), meta.name_of(item), revision_patch)
        await self._told(item, created, 0, replicas)
        return created

    async def _scale(self, item: Object, target: Object, replicas: int) -> Object:
        before = target["spec"].get("replicas", 0)
        if before == replicas:
            return target
        body = {**target, "spec": {**target["spec"], "replicas": replicas}}
        updated = await self.client.update(REPLICA_SETS, body)
        self._sets.put(updated)
        await self._told(item, updated, before, replicas)
        return updated

    async def _told(self, item: Object, target: Object, before: int, after: int) -> None:
        if before != after:
            direction = "up" if after > before else "down"
            message = f"Scaled {direction} replica set {meta.name_of(target)} from {before} to {after}"
            await self._recorder.event(item, "Normal", "ScalingReplicaSet", message)

    async def _status(self, item: Object, new: Object, old: list[Object], wanted: int) -> None:
        def sum_status_field(field: str, sets: list[Object]) -> int:
            return sum(replica_set.get("status", {}).get(field, 0) for replica_set in sets)

        all_sets = [new, *old]
        available = sum_status_field("availableReplicas", all_sets)
        conditions = [dict(condition) for condition in item.get("status", {}).get("conditions") or ()]
        rolling_update = item["spec"]["strategy"].get("rollingUpdate") or {}
        min_available = wanted - _share(rolling_update.get("maxUnavailable", 0), wanted, up=False)
        is_available = available >= min_available
        done = (
            sum_status_field("updatedReplicas", [new]) == wanted
            or sum_status_field("replicas", [new]) == wanted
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
                "reason": "NewReplicaSetAvailable" if done and available >= wanted else "ReplicaSetUpdated",
                "message": f'ReplicaSet "{meta.name_of(new)}" is progressing.',
                "lastUpdateTime": meta.now(),
            },
        )
        status = {
            "observedGeneration": item["metadata"].get("generation", 1),
            "replicas": sum_status_field("replicas", all_sets),
            "updatedReplicas": sum_status_field("replicas", [new]),
            "readyReplicas": sum_status_field("readyReplicas", all_sets),
            "availableReplicas": available,
            "unavailableReplicas": max(0, wanted - available),
            "conditions": conditions,
        }
        status = {k: v for k, v in status.items() if v}
        old_status = item.get("status") or {}
        if _without_times(old_status) != _without_times(status):
            updated = await self.client.update(DEPLOYMENTS, {**item, "status": status}, "status")
            self._deployments.put(updated)


def _without_times(state: Object) -> Object:
    stripped = dict(state)
    stripped["conditions"] = [
        {k: v for k, v in condition.items() if not k.startswith("last")}
        for condition in state.get("conditions") or ()
    ]
    return stripped


class DaemonSets(Controller):
    """Run one pod of each DaemonSet on every eligible node."""

    name = "daemonset-controller"

    def __init__(self, informers: Informers) -> None:
        super().__init__(informers)
        self._sets = self.uses("daemonsets", "apps")
        self._pods = self.uses("pods")
        self._nodes = self.uses("nodes")

    async def sync(self) -> None:
        for daemon_set in list(self._sets.items.values()):
            if not daemon_set["metadata"].get("deletionTimestamp"):
                await self.attempt([self._one(daemon_set)])

    def _pod(self, item: Object, node: str) -> Object:
        pod = _pod_from(item, {"controller-revision-hash": template_hash(item["spec"]["template"])})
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

    async def _one(self, item: Object) -> None:
        owned = [
            pod for pod in self._pods.items.values() if is_owned_by(pod, item) and not meta.is_finished(pod)
        ]
        by_node = {_target(pod): pod for pod in owned}
        eligible_nodes = []
        for node in list(self._nodes.items.values()):  # Copy: nodes can join during an await.
            pod = self._pod(item, meta.name_of(node))
            constraints_only = {
                **pod,
                "spec": {k: v for k, v in pod["spec"].items() if k in ("nodeSelector", "tolerations")},
            }
            if not fit(constraints_only, node, Cluster([node], [])).reasons:
                eligible_nodes.append(meta.name_of(node))
                if meta.name_of(node) not in by_node:
                    self._pods.put(await self.client.create(PODS, pod))
        revision = template_hash(item["spec"]["template"])
        for node_name, pod in by_node.items():
            current = selectors.labels_of(pod).get("controller-revision-hash") == revision
            rolling = item["spec"]["updateStrategy"]["type"] == "RollingUpdate"
            stale = rolling and not current and all(meta.is_ready(pod) for pod in owned)
            if (node_name not in eligible_nodes or stale) and not pod["metadata"].get("deletionTimestamp"):
                await self.client.delete(PODS, meta.namespace_of(pod), meta.name_of(pod))
                if stale:
                    break
        scheduled = [pod for name, pod in by_node.items() if name in eligible_nodes]
        ready = sum(meta.is_ready(pod) for pod in scheduled)
        updated = sum(
            selectors.labels_of(pod).get("controller-revision-hash") == revision for pod in scheduled
        )
        status = {
            "currentNumberScheduled": len(scheduled),
            "numberMisscheduled": len(by_node) - len(scheduled),
            "desiredNumberScheduled": len(eligible_nodes),
            "numberReady": ready,
            "observedGeneration": item["metadata"].get("generation", 1),
            "updatedNumberScheduled": updated,
            "numberAvailable": ready,
            "numberUnavailable": len(eligible_nodes) - ready,
        }
        required_fields = (
            "currentNumberScheduled",
            "numberMisscheduled",
            "desiredNumberScheduled",
            "numberReady",
        )
        status = {k: v for k, v in status.items() if v or k in required_fields}
        if item.get("status") != status:
            self._sets.put(await self.client.update(DAEMON_SETS, {**item, "status": status}, "status"))


def _target(pod: Object) -> str:
    if pod["spec"].get("nodeName"):
        return str(pod["spec"]["nodeName"])
    terms = pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    return str(terms["nodeSelectorTerms"][0]["matchFields"][0]["values"][0])
