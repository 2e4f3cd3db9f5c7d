"""The emulated kube-scheduler, which binds each pending pod to the feasible node with the fewest pods.

As in kube-scheduler, a binding is "assumed" if it has been written but the cache does not show it yet.
"""

import time
from collections import Counter

from meshlab.emulate.kubernetes.client.client import ignore_status
from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.controllers.base import Controller
from meshlab.emulate.kubernetes.controllers.scheduler_filters import (
    NodeFilterResult,
    SchedulerSnapshot,
    build_claim_ref,
    check_pod_claims,
    format_scheduling_failure,
    is_claimed_by,
    run_filters,
)
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.status import Object

_ASSUMED_POD_TTL_S = 30.0


class PodScheduler(Controller):
    """Bind pods to nodes and reserve volumes for their claims."""

    name = "default-scheduler"
    resync_s = 60.0

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._pods = self.watch_resource("pods")
        self._nodes = self.watch_resource("nodes")
        self._volumes = self.watch_resource("persistentvolumes")
        self._claims = self.watch_resource("persistentvolumeclaims")
        self._classes = self.watch_resource("storageclasses", "storage.k8s.io")
        self._assumed_bindings: dict[str, tuple[str, float]] = {}
        """The (node name, monotonic time) of each assumed binding, by pod UID."""
        self._last_failure_messages: dict[str, str] = {}

    async def sync(self) -> None:
        pending_pods = [
            pod
            for pod in self._pods.values()
            if not pod["spec"].get("nodeName")
            and not meta.is_terminating(pod)
            and not meta.is_finished(pod)
            and not pod["spec"].get("schedulingGates")
            and pod["spec"].get("schedulerName", "default-scheduler") == "default-scheduler"
            and pod["metadata"]["uid"] not in self._assumed_bindings
        ]
        queue = sorted(
            pending_pods,
            key=lambda pod: (
                -pod["spec"].get("priority", 0),
                pod["metadata"]["creationTimestamp"],
                meta.get_key(pod),
            ),
        )
        for pod in queue:
            await self._schedule(pod)

    def _take_snapshot(self) -> SchedulerSnapshot:
        """Return the cluster state, including recent bindings that the cache does not show yet."""
        now = time.monotonic()
        pods = []
        for pod in self._pods.values():
            assumed_binding = self._assumed_bindings.get(pod["metadata"]["uid"])
            if pod["spec"].get("nodeName"):
                self._assumed_bindings.pop(pod["metadata"]["uid"], None)
            elif assumed_binding is not None and now - assumed_binding[1] < _ASSUMED_POD_TTL_S:
                pod = {**pod, "spec": {**pod["spec"], "nodeName": assumed_binding[0]}}
            pods.append(pod)
        self._assumed_bindings = {
            uid: binding
            for uid, binding in self._assumed_bindings.items()
            if now - binding[1] < _ASSUMED_POD_TTL_S
        }
        return SchedulerSnapshot(
            [self._nodes.items[name] for name in sorted(self._nodes.items)],
            pods,
            self._volumes.items,
            self._claims.items,
            self._classes.items,
        )

    async def _schedule(self, pod: Object) -> None:
        snapshot = self._take_snapshot()
        problem = check_pod_claims(pod, snapshot)
        node_count = len(snapshot.nodes)
        if problem is not None:
            await self._mark_unschedulable(pod, format_scheduling_failure(node_count, problem))
            return
        filter_results: list[tuple[Object, NodeFilterResult]] = [
            (node, run_filters(pod, node, snapshot)) for node in snapshot.nodes
        ]
        feasible_nodes = [(node, result) for node, result in filter_results if not result.reasons]
        if not feasible_nodes:
            counts = Counter(reason for _, result in filter_results for reason in result.reasons)
            problem = ", ".join(sorted(f"{count} {reason}" for reason, count in counts.items()))
            await self._mark_unschedulable(pod, format_scheduling_failure(node_count, problem))
            return
        node, filter_result = min(
            feasible_nodes, key=lambda pair: (len(snapshot.list_pods_on(pair[0])), meta.get_name(pair[0]))
        )
        await self._bind(pod, meta.get_name(node), filter_result)

    async def _bind(self, pod: Object, node: str, filter_result: NodeFilterResult) -> None:
        """Bind the pod. If it has unbound claims, only reserve their volumes and bind the pod in a later pass."""
        for claim_key, volume_name in filter_result.volumes:
            claim = self._claims.items[claim_key]
            volume = self._volumes.items[volume_name]
            if is_claimed_by(volume, claim):
                continue
            body = {
                "metadata": {
                    "resourceVersion": volume["metadata"]["resourceVersion"],
                    "annotations": {"pv.kubernetes.io/bound-by-controller": "yes"},
                },
                "spec": {"claimRef": build_claim_ref(claim)},
            }
            self._volumes.put(await self._volumes.patch(volume, body))
        if filter_result.volumes:
            return
        namespace = meta.get_namespace(pod)
        name = meta.get_name(pod)
        binding = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"name": name, "namespace": namespace, "uid": pod["metadata"]["uid"]},
            "target": {"apiVersion": "v1", "kind": "Node", "name": node},
        }
        path = f"/api/v1/namespaces/{namespace}/pods/{name}/binding"
        with ignore_status(404, 409):
            await self.client.request("POST", path, body=binding)
            self._assumed_bindings[pod["metadata"]["uid"]] = (node, time.monotonic())
            self._last_failure_messages.pop(pod["metadata"]["uid"], None)
            message = f"Successfully assigned {namespace}/{name} to {node}"
            await self._recorder.record(pod, "Normal", "Scheduled", message)

    async def _mark_unschedulable(self, pod: Object, message: str) -> None:
        uid = pod["metadata"]["uid"]
        if self._last_failure_messages.get(uid) == message:
            return
        self._last_failure_messages[uid] = message
        await self._recorder.record(pod, "Warning", "FailedScheduling", message)
        condition = {
            "type": "PodScheduled",
            "status": "False",
            "reason": "Unschedulable",
            "message": message,
            "lastTransitionTime": meta.now(),
        }
        with ignore_status(404, 409):
            await self._pods.patch(pod, {"status": {"conditions": [condition]}}, "status")
