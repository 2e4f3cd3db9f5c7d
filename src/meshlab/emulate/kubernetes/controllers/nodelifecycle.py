"""The node lifecycle controller: mark nodes without heartbeats Unknown, taint them, and evict their pods.

Heartbeats are updates to the node's status or to its Lease in ``kube-node-lease``. The grace period starts when
this controller observes an update, not at the timestamp in the update.

References
----------
Kubernetes documentation, "Nodes": monitor period 5 s, grace 50 s (since 1.32), eviction 0.1 nodes/s, zone rules.
"""

import asyncio
from dataclasses import dataclass

from meshlab.emulate.kubernetes.client.client import KubeError
from meshlab.emulate.kubernetes.client.informer import InformerFactory
from meshlab.emulate.kubernetes.controllers.base import Controller, log
from meshlab.emulate.kubernetes.controllers.scheduler_filters import tolerates
from meshlab.emulate.kubernetes.objects import meta, selectors
from meshlab.emulate.kubernetes.objects.status import Object

UNREACHABLE = "node.kubernetes.io/unreachable"
NOT_READY = "node.kubernetes.io/not-ready"
_CONDITIONS = ("Ready", "MemoryPressure", "DiskPressure", "PIDPressure")


@dataclass(frozen=True)
class NodeTimes:
    """The controller's intervals, eviction rates and zone thresholds."""

    monitor_s: float = 5.0
    grace_s: float = 50.0
    """The time without a heartbeat after which a node becomes Unknown."""
    eviction_per_s: float = 0.1
    secondary_eviction_per_s: float = 0.01
    """The rate in an unhealthy zone of a large cluster. A small cluster stops evicting there."""
    unhealthy_zone_fraction: float = 0.55
    """A zone is unhealthy if at least this fraction of its nodes, and more than two, are not ready."""
    large_cluster_size: int = 50


@dataclass
class _ObservedHeartbeat:
    heartbeat: tuple[str, str]
    """The Lease's renew time and the Ready condition's heartbeat time."""
    observed_at: float


class NodeLifecycleController(Controller):
    """Monitor heartbeats, set conditions and taints, and evict pods whose tolerations have expired."""

    name = "node-controller"

    def __init__(self, informers: InformerFactory, times: NodeTimes) -> None:
        super().__init__(informers)
        self._times = times
        self._nodes = self.watch_resource("nodes")
        self._leases = self.watch_resource("leases", "coordination.k8s.io")
        self._pods = self.watch_resource("pods")
        self._heartbeats: dict[str, _ObservedHeartbeat] = {}
        self._next_eviction: dict[str, float] = {}
        """By zone, the earliest time at which another node may get a NoExecute taint."""
        self._tainted_since: dict[tuple[str, str], float] = {}
        """Keyed by (pod UID, taint key)."""
        self._all_zones_down = False

    async def run(self) -> None:
        await self._wait_for_caches()
        while True:
            try:
                await self.sync()
            except KubeError as error:
                log.debug("%s: %s", self.name, error)
            await asyncio.sleep(self._times.monitor_s)

    async def sync(self) -> None:
        now = asyncio.get_running_loop().time()
        for node in self._nodes.values():
            await self.run_or_requeue(self._monitor(node, now))
        self._heartbeats = {
            name: heartbeat for name, heartbeat in self._heartbeats.items() if name in self._nodes.items
        }
        zones = self._count_nodes_by_zone()
        down_zones = {
            zone for zone, (unready_count, ready_count) in zones.items() if unready_count and not ready_count
        }
        was_all_down = self._all_zones_down
        self._all_zones_down = bool(zones) and down_zones == set(zones)
        if self._all_zones_down and not was_all_down:
            log.warning("all zones are down: evictions stop")
        for node in self._nodes.values():
            await self.run_or_requeue(self._update_taints(node, now, zones))
        await self._evict(now)

    async def _monitor(self, node: Object, now: float) -> None:
        name = meta.get_name(node)
        lease = self._leases.get("kube-node-lease", name)
        ready_condition = meta.find_condition(node, "Ready")
        heartbeat = (
            (lease or {}).get("spec", {}).get("renewTime", ""),
            (ready_condition or {}).get("lastHeartbeatTime", ""),
        )
        last_observation = self._heartbeats.get(name)
        if last_observation is None or (last_observation.heartbeat != heartbeat):
            self._heartbeats[name] = last_observation = _ObservedHeartbeat(heartbeat, now)
        if now - last_observation.observed_at <= self._times.grace_s or (
            ready_condition is not None and ready_condition["status"] == "Unknown"
        ):
            return
        conditions = meta.copy_conditions(node)
        for condition_type in _CONDITIONS:
            old = meta.find_condition(node, condition_type)
            never_reported = old is None
            meta.set_condition(
                conditions,
                {
                    "type": condition_type,
                    "status": "Unknown",
                    "reason": "NodeStatusNeverUpdated" if never_reported else "NodeStatusUnknown",
                    "message": "Kubelet never posted node status."
                    if never_reported
                    else "Kubelet stopped posting node status.",
                    "lastHeartbeatTime": (old or {}).get("lastHeartbeatTime", meta.now()),
                },
            )
        status = node.get("status", {}) | {"conditions": conditions}
        updated_node = await self._nodes.set_status(node, status)
        ready_condition = meta.find_condition(updated_node, "Ready")
        self._heartbeats[name] = _ObservedHeartbeat(
            (heartbeat[0], (ready_condition or {}).get("lastHeartbeatTime", "")), last_observation.observed_at
        )
        await self._recorder.record(
            node, "Normal", "NodeNotReady", f"Node {name} status is now: NodeNotReady"
        )
        await self._mark_pods_not_ready(name)

    async def _mark_pods_not_ready(self, node: str) -> None:
        for pod in self._pods.values():
            if pod["spec"].get("nodeName") == node and meta.is_ready(pod):
                condition = {"type": "Ready", "status": "False", "lastTransitionTime": meta.now()}
                body = {"status": {"conditions": [condition]}}
                await self.run_or_requeue(self._pods.patch(pod, body, "status"))

    def _get_zone(self, node: Object) -> str:
        labels = selectors.get_labels(node)
        return f"{labels.get('topology.kubernetes.io/region', '')}:{labels.get('topology.kubernetes.io/zone', '')}"

    def _count_nodes_by_zone(self) -> dict[str, tuple[int, int]]:
        """Return the (unready, ready) node counts of each zone."""
        counts: dict[str, tuple[int, int]] = {}
        for node in self._nodes.values():
            unready_count, ready_count = counts.get(self._get_zone(node), (0, 0))
            if meta.is_ready(node):
                ready_count += 1
            else:
                unready_count += 1
            counts[self._get_zone(node)] = (unready_count, ready_count)
        return counts

    def _get_eviction_rate(self, unready_count: int, ready_count: int) -> float:
        if self._all_zones_down:
            return 0.0
        if (
            unready_count > 2
            and ready_count
            and unready_count / (unready_count + ready_count) >= self._times.unhealthy_zone_fraction
        ):
            is_large_cluster = len(self._nodes.items) > self._times.large_cluster_size
            return self._times.secondary_eviction_per_s if is_large_cluster else 0.0
        return self._times.eviction_per_s

    async def _update_taints(self, node: Object, now: float, zones: dict[str, tuple[int, int]]) -> None:
        ready_condition = meta.find_condition(node, "Ready")
        state = "Unknown" if ready_condition is None else ready_condition["status"]
        old_taints = [dict(taint) for taint in node["spec"].get("taints") or ()]
        taints = [
            taint
            for taint in old_taints
            if taint["key"] not in (UNREACHABLE, NOT_READY, "node.kubernetes.io/unschedulable")
        ]
        if node["spec"].get("unschedulable"):
            taints.append(_get_or_create_taint(old_taints, "node.kubernetes.io/unschedulable", "NoSchedule"))
        if state != "True":
            key = UNREACHABLE if state == "Unknown" else NOT_READY
            taints.append(_get_or_create_taint(old_taints, key, "NoSchedule"))
            has_eviction_taint = any(
                taint["key"] in (UNREACHABLE, NOT_READY) and taint["effect"] == "NoExecute"
                for taint in old_taints
            )
            if not self._all_zones_down and (
                has_eviction_taint or self._acquire_eviction_slot(node, now, zones)
            ):
                taints.append(_get_or_create_taint(old_taints, key, "NoExecute"))
        if taints != old_taints:
            await self._nodes.update(node, spec=node["spec"] | {"taints": taints})

    def _acquire_eviction_slot(self, node: Object, now: float, zones: dict[str, tuple[int, int]]) -> bool:
        zone = self._get_zone(node)
        rate = self._get_eviction_rate(*zones[zone])
        if rate <= 0 or now < self._next_eviction.get(zone, 0.0):
            return False
        self._next_eviction[zone] = now + 1 / rate
        return True

    async def _evict(self, now: float) -> None:
        active_keys = set()
        for pod in self._pods.values():
            node = self._nodes.items.get(pod["spec"].get("nodeName", ""))
            if node is None or meta.is_finished(pod):
                continue
            for taint in node["spec"].get("taints") or ():
                if taint["effect"] != "NoExecute":
                    continue
                key = (pod["metadata"]["uid"], taint["key"])
                active_keys.add(key)
                tainted_since = self._tainted_since.setdefault(key, now)
                toleration_s = _get_toleration_seconds(pod, taint)
                if toleration_s is None or meta.is_terminating(pod):
                    continue
                if now - tainted_since >= toleration_s:
                    await self._delete(pod)
        self._tainted_since = {k: v for k, v in self._tainted_since.items() if k in active_keys}

    async def _delete(self, pod: Object) -> None:
        text = f"Marking for deletion Pod {meta.get_key(pod)}"
        await self._recorder.record(pod, "Normal", "TaintManagerEviction", text)
        condition = {
            "type": "DisruptionTarget",
            "status": "True",
            "reason": "DeletionByTaintManager",
            "message": "Taint manager: deleting due to NoExecute taint",
            "lastTransitionTime": meta.now(),
        }
        await self.run_or_requeue(self._pods.patch(pod, {"status": {"conditions": [condition]}}, "status"))
        await self.run_or_requeue(self._pods.delete(pod))


def _get_or_create_taint(taints: list[Object], key: str, effect: str) -> Object:
    existing = next((taint for taint in taints if taint["key"] == key and taint["effect"] == effect), None)
    return existing or {"key": key, "effect": effect, "timeAdded": meta.now()}


def _get_toleration_seconds(pod: Object, taint: Object) -> float | None:
    """Return how long a pod tolerates a NoExecute taint: None if indefinitely, 0 if not at all."""
    matching_tolerations = [
        toleration for toleration in pod["spec"].get("tolerations") or () if tolerates([toleration], taint)
    ]
    if not matching_tolerations:
        return 0.0
    limits = [
        toleration["tolerationSeconds"]
        for toleration in matching_tolerations
        if toleration.get("tolerationSeconds") is not None
    ]
    return float(max(0, min(limits))) if limits else None
