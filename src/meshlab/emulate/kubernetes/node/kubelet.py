"""The kubelet emulator: register the node, renew its lease, run its pods and report their status."""

import asyncio
import contextlib
import logging
import random
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.client.informer import Informer
from meshlab.emulate.kubernetes.client.leader import LEASES
from meshlab.emulate.kubernetes.controllers.base import KubeEventRecorder
from meshlab.emulate.kubernetes.node import mirror
from meshlab.emulate.kubernetes.node.kubelet_server import KubeletServer, KubeletTls
from meshlab.emulate.kubernetes.node.mounts import MountResolver, PodMountError
from meshlab.emulate.kubernetes.node.pod_network import PodNetwork
from meshlab.emulate.kubernetes.node.podstatus import build_pod_status
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.network.api_faults import ApiFaultInjector
from meshlab.emulate.pods.pods import LocalPodRuntime, PodState

log = logging.getLogger(__name__)

NODES = RESOURCES_BY_PATH[("", "v1", "nodes")]
PODS = RESOURCES_BY_PATH[("", "v1", "pods")]
KUBELET_PORT = 10250
_LEASE_NAMESPACE = "kube-node-lease"
_NETWORK_NOT_READY_MESSAGE = (
    "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady"
    " message:Network plugin returns error: cni plugin not initialized"
)


@dataclass(frozen=True)
class NodeFacts:
    """The properties that a kubelet reports for its node.

    ``address`` is the cluster address and ``capacity`` holds resource quantities. ``allocatable`` overrides the
    capacity of resources that are only partly available to pods.
    """

    name: str
    address: str
    labels: dict[str, str] = field(default_factory=dict)
    taints: tuple[tuple[str, str], ...] = ()
    """Pairs of (``key`` or ``key=value``, effect)."""
    capacity: dict[str, str] = field(
        default_factory=lambda: {"cpu": "4", "memory": "16Gi", "ephemeral-storage": "100Gi", "pods": "110"}
    )
    allocatable: dict[str, str] = field(default_factory=dict)
    provider_id: str = ""
    boot_id: str = ""
    kubelet_version: str = "v1.36.3"
    os_image: str = "Talos (v1.13.0)"
    kernel: str = "6.18.24-talos"
    container_runtime: str = "containerd://2.1.4"
    server: str = ""
    """The emulated server that runs the pods, if it is not named after the Node. A replacement takes another's name."""


@dataclass(frozen=True)
class KubeletTimes:
    """The kubelet's lease duration and update intervals.

    The node lease lasts `lease_s` and is renewed every `renew_s`. The node status is checked every `status_s`,
    and is reported at least every `report_s`.
    """

    lease_s: float = 40.0
    renew_s: float = 10.0
    status_s: float = 10.0
    report_s: float = 300.0
    poll_interval_s: float = 0.5
    """How often pod state is read from the runtime. The real kubelet does so every second."""
    sync_s: float = 60.0
    """How often ConfigMap and Secret files are refreshed. Changing a pod annotation refreshes them immediately."""


class Kubelet:
    """The kubelet of one machine.

    Parameters
    ----------
    client
        An API client for ``system:node:NAME`` (group ``system:nodes``), bound to the machine's address.
        :meth:`stop` closes it.
    resolve_path
        Maps a path on the emulated machine to a directory on the host.
    get_static_pods
        Returns the machine's current static pods.
    network
        The pod network, or None if pods need no CNI plugin.
    """

    def __init__(
        self,
        facts: NodeFacts,
        client: KubeClient,
        runtime: LocalPodRuntime,
        resolve_path: Callable[[str], Path],
        tls: KubeletTls,
        *,
        times: KubeletTimes | None = None,
        fault_injector: ApiFaultInjector | None = None,
        get_static_pods: Callable[[], Sequence[Object]] = tuple,
        network: PodNetwork | None = None,
    ) -> None:
        self._network = network
        self._get_static_pods = get_static_pods
        self.facts = facts
        self.port = 0
        """The HTTPS port on 127.0.0.1, which the emulated network exposes as `KUBELET_PORT`."""
        self._client = client
        self._runtime = runtime
        self._server_name = facts.server or facts.name
        self._times = times or KubeletTimes()
        self._mounts = MountResolver(client, resolve_path)
        query = {"fieldSelector": f"spec.nodeName={facts.name}"}
        self._pods = Informer(client, PODS, query)
        self._pods.add_listener(self._on_pod_change)
        self._recorder = KubeEventRecorder(client, "kubelet", facts.name)
        self._workers: dict[str, asyncio.Task[None]] = {}
        self._wake_events: dict[str, asyncio.Event] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._reported_statuses: dict[str, Object] = {}
        self._lease: Object | None = None
        self._server = KubeletServer(
            facts.address, runtime, tls, self._wake_events.__contains__, fault_injector or ApiFaultInjector()
        )
        self._labels_synced = False

    # --- lifecycle ---------------------------------------------------------------------------------------------

    async def start(self) -> None:
        """Start the server and all loops. The node registers as soon as an API server is reachable."""
        self.port = await self._server.start()
        self._pods.start()
        self._tasks = [
            asyncio.create_task(self._run_node_status_loop(), name=f"kubelet {self.facts.name}"),
            asyncio.create_task(self._run_lease_loop(), name=f"node lease {self.facts.name}"),
            asyncio.create_task(self._run_mirror_pod_loop(), name=f"mirror pods of {self.facts.name}"),
        ]

    def update_facts(self, facts: NodeFacts) -> None:
        """Change the properties reported for the node."""
        self.facts = facts
        self._labels_synced = False

    async def stop(self) -> None:
        """Stop the kubelet. Its pods keep running until the runtime stops them."""
        await self._pods.stop()  # Stop this first: a late event would start a new worker.
        workers = [*self._tasks, *self._workers.values()]
        self._tasks = []  # Prevents exiting workers from starting replacements.
        for task in workers:
            task.cancel()
        await asyncio.gather(*workers, return_exceptions=True)
        self._workers = {}
        await self._client.close()
        await self._server.stop()

    # --- node --------------------------------------------------------------------------------------------------

    def _build_node(self) -> Object:
        facts = self.facts
        labels = {
            "kubernetes.io/hostname": facts.name,
            "kubernetes.io/os": "linux",
            "kubernetes.io/arch": "amd64",
            "beta.kubernetes.io/os": "linux",
            "beta.kubernetes.io/arch": "amd64",
            **facts.labels,
        }
        spec: Object = {}
        if facts.provider_id:
            spec["providerID"] = facts.provider_id
        if facts.taints:
            spec["taints"] = [
                {**dict(zip(("key", "value"), taint.split("=", 1), strict=False)), "effect": effect}
                for taint, effect in facts.taints
            ]
        metadata = {
            "name": facts.name,
            "labels": labels,
            "annotations": {"volumes.kubernetes.io/controller-managed-attach-detach": "true"},
        }
        return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec}

    @property
    def _ready(self) -> bool:
        return self._network is None or self._network.configured

    def _build_conditions(self, node: Object) -> list[Object]:
        desired_conditions = (
            (
                "MemoryPressure",
                "False",
                "KubeletHasSufficientMemory",
                "kubelet has sufficient memory available",
            ),
            ("DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
            ("PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
            ("Ready", "True", "KubeletReady", "kubelet is posting ready status")
            if self._ready
            else ("Ready", "False", "KubeletNotReady", _NETWORK_NOT_READY_MESSAGE),
        )
        conditions = meta.copy_conditions(node)
        for condition_type, value, reason, message in desired_conditions:
            condition = {"type": condition_type, "status": value, "reason": reason, "message": message}
            meta.set_condition(conditions, condition | {"lastHeartbeatTime": meta.now()})
        return conditions

    def _build_node_status(self, node: Object) -> Object:
        facts = self.facts
        return {
            "addresses": [
                {"type": "InternalIP", "address": facts.address},
                {"type": "Hostname", "address": facts.name},
            ],
            "capacity": dict(facts.capacity),
            "allocatable": facts.capacity | facts.allocatable,
            "conditions": self._build_conditions(node),
            "daemonEndpoints": {"kubeletEndpoint": {"Port": KUBELET_PORT}},
            "nodeInfo": {
                "machineID": meta.get_name(node),
                "systemUUID": facts.boot_id,
                "bootID": facts.boot_id,
                "kernelVersion": facts.kernel,
                "osImage": facts.os_image,
                "containerRuntimeVersion": facts.container_runtime,
                "kubeletVersion": facts.kubelet_version,
                "kubeProxyVersion": "",
                "operatingSystem": "linux",
                "architecture": "amd64",
            },
        }

    async def _run_node_status_loop(self) -> None:
        """Register the node, then report its status every ``report_s`` and whenever the stored status is stale."""
        reported_at = 0.0
        loop = asyncio.get_running_loop()
        registered = False
        while True:
            try:
                node = await self._ensure_node(registered)
                if not registered:
                    registered = True
                    await self._recorder.record(node, "Normal", "Starting", "Starting kubelet.")
                ready_condition = meta.find_condition(node, "Ready")
                is_ready = self._ready
                readiness_stale = ready_condition is None or ready_condition["status"] != str(is_ready)
                info_changed = self._build_node_status(node)["nodeInfo"] != node.get("status", {}).get(
                    "nodeInfo"
                )
                if readiness_stale or info_changed or loop.time() - reported_at >= self._times.report_s:
                    await self._client.update(
                        NODES, {**node, "status": self._build_node_status(node)}, "status", timeout_s=10.0
                    )
                    reported_at = loop.time()
                    if readiness_stale and is_ready:
                        message = f"Node {self.facts.name} status is now: NodeReady"
                        await self._recorder.record(node, "Normal", "NodeReady", message)
                # Like fastNodeStatusUpdate, report immediately when the node becomes ready.
                next_check_at = loop.time() + self._times.status_s
                while self._ready == is_ready and (remaining_s := next_check_at - loop.time()) > 0:  # noqa: ASYNC110
                    await asyncio.sleep(remaining_s if is_ready else min(remaining_s, 0.1))
            except KubeError as error:
                log.debug("kubelet %s: %s", self.facts.name, error)
                await asyncio.sleep(min(1.0, self._times.status_s))

    async def _ensure_node(self, registered: bool) -> Object:
        """Fetch or create the Node object and sync its labels.

        A kubelet registers only once, so it does not recreate a deleted Node (kubelet_node_status.go,
        ``registrationCompleted``).
        """
        desired_node = self._build_node()
        try:
            node = await self._client.get(NODES, "", self.facts.name, timeout_s=10.0)
        except KubeError as error:
            if error.code != 404 or registered:
                raise
            return await self._client.create(NODES, desired_node, timeout_s=10.0)
        if self._labels_synced:
            return node
        facts = self.facts
        current_labels = node["metadata"].get("labels") or {}
        labels = current_labels | desired_node["metadata"]["labels"]
        if labels != current_labels:
            body = {**node, "metadata": {**node["metadata"], "labels": labels}}
            node = await self._client.update(NODES, body, timeout_s=10.0)
        # `update_facts` may have replaced the facts during the await.
        self._labels_synced = facts is self.facts
        return node

    async def _run_lease_loop(self) -> None:
        """Renew the node lease periodically. After failures, back off exponentially from 0.2 s to 7 s."""
        backoff_s = 0.2
        name = self.facts.name
        while True:
            try:
                await self._renew_lease(name)
                backoff_s = 0.2
                await asyncio.sleep(self._times.renew_s * (1 + 0.04 * random.random()))
            except KubeError as error:
                log.debug("lease of %s: %s", name, error)
                await asyncio.sleep(backoff_s)
                backoff_s = min(7.0, backoff_s * 2)

    async def _renew_lease(self, name: str) -> None:
        spec = {
            "holderIdentity": name,
            "leaseDurationSeconds": max(1, round(self._times.lease_s)),
            "renewTime": meta.now_micro(),
        }
        try:
            lease = self._lease or await self._client.get(LEASES, _LEASE_NAMESPACE, name, timeout_s=10.0)
            self._lease = await self._client.update(LEASES, {**lease, "spec": spec}, timeout_s=10.0)
        except KubeError as error:
            self._lease = None  # It may have changed or been deleted, so fetch it again.
            if error.code != 404:
                raise
            metadata: Object = {"name": name, "namespace": _LEASE_NAMESPACE}
            body = {"metadata": metadata, "spec": spec}
            self._lease = await self._client.create(LEASES, body, timeout_s=10.0)

    # --- pods --------------------------------------------------------------------------------------------------

    async def _run_mirror_pod_loop(self) -> None:
        while True:
            with contextlib.suppress(KubeError):
                await mirror.sync_mirror_pods(
                    self._client, self.facts.name, self._get_static_pods(), [*self._pods.items.values()]
                )
            await asyncio.sleep(2 * self._times.poll_interval_s)

    def _on_pod_change(self, pod: Object) -> None:
        key = meta.get_key(pod)
        if key in self._wake_events:
            self._wake_events[key].set()
        elif key in self._pods.items:
            self._wake_events[key] = asyncio.Event()
            self._workers[key] = asyncio.create_task(self._run_pod_worker(key), name=f"pod {key}")

    async def _run_pod_worker(self, key: str) -> None:
        """Run successive pods with this key until none is left."""
        try:
            while (pod := self._pods.items.get(key)) is not None:
                await self._run_pod(key, pod)
        finally:
            self._wake_events.pop(key, None)
            self._workers.pop(key, None)
            self._reported_statuses.pop(key, None)
            if key in self._pods.items and self._tasks:
                self._on_pod_change(self._pods.items[key])

    async def _run_pod(self, key: str, pod: Object) -> None:
        uid = pod["metadata"]["uid"]
        old_status = pod.get("status", {})
        statuses = old_status.get("containerStatuses") or []
        started_before = any("running" in (status.get("state") or {}) for status in statuses)
        # A container that was running, but cannot be adopted, counts as one more restart.
        prior_restarts = sum(status.get("restartCount", 0) for status in statuses[:1]) + int(started_before)
        start_time = old_status.get("startTime") or meta.now()
        running = self._can_adopt(key, pod)
        if running:
            prior_restarts = 0
        waiting_message = ""
        last_refresh = (pod["metadata"].get("annotations"), time.monotonic())
        while True:
            current_pod = self._pods.items.get(key)
            try:
                if current_pod is None or current_pod["metadata"]["uid"] != uid:
                    return await self._terminate_pod(key, pod, running, deleted=True)
                if meta.is_terminating(current_pod):
                    return await self._terminate_pod(key, current_pod, running, deleted=False)
                if not running and not meta.is_finished(current_pod):
                    running, waiting_message = await self._start_pod(key, current_pod, waiting_message)
                elif running:
                    last_refresh = await self._refresh_mounts(key, current_pod, last_refresh)
                await self._report_pod_status(
                    key, current_pod, running, start_time, waiting_message, prior_restarts
                )
            except KubeError as error:
                log.debug("pod %s on %s: %s", key, self.facts.name, error)
            await self._wait_for_change(key)

    def _can_adopt(self, key: str, pod: Object) -> bool:
        """Return whether the pod is still running from before a kubelet restart."""
        return bool(pod.get("status", {}).get("startTime")) and self._is_in_runtime(key)

    def _is_in_runtime(self, key: str) -> bool:
        try:
            self._runtime.state(key)
        except KeyError:
            return False
        return True

    async def _wait_for_change(self, key: str) -> None:
        wake_event = self._wake_events[key]
        try:
            async with asyncio.timeout(self._times.poll_interval_s):
                await wake_event.wait()
        except TimeoutError:
            return
        wake_event.clear()

    async def _start_pod(self, key: str, pod: Object, waiting_message: str) -> tuple[bool, str]:
        """Try to start the pod. Return whether it started and, if not, the reason."""
        if self._network is not None and not self._network.up and not pod["spec"].get("hostNetwork"):
            return False, f"network is not ready: {_NETWORK_NOT_READY_MESSAGE}"
        try:
            mounts = await self._mounts.resolve(pod)
        except PodMountError as error:
            if str(error) != waiting_message:
                await self._recorder.record(pod, "Warning", "FailedMount", str(error))
            return False, str(error)
        for container in pod["spec"]["containers"]:
            message = f'Container image "{container["image"]}" already present on machine'
            await self._recorder.record(pod, "Normal", "Pulled", message)
        if self._is_in_runtime(key):  # An earlier kubelet started this pod, or another with the same name.
            await self._runtime.stop(self._server_name, key, 0.0)
        await self._runtime.start(self._server_name, pod, mounts.volumes, mounts.config)
        for container in pod["spec"]["containers"]:
            await self._recorder.record(pod, "Normal", "Started", f"Started container {container['name']}")
        return True, ""

    async def _refresh_mounts(
        self, key: str, pod: Object, last_refresh: tuple[object, float]
    ) -> tuple[object, float]:
        """Refresh a running pod's mounted files if due. Return the annotations and time of the last refresh."""
        annotations = pod["metadata"].get("annotations")
        now = time.monotonic()
        if annotations == last_refresh[0] and now - last_refresh[1] < self._times.sync_s:
            return last_refresh
        with contextlib.suppress(PodMountError):  # Keep the existing files.
            self._runtime.update_config_files(key, await self._mounts.fetch_config_files(pod))
        return annotations, now

    async def _report_pod_status(
        self, key: str, pod: Object, running: bool, start_time: str, waiting_message: str, prior_restarts: int
    ) -> None:
        if running and not self._is_in_runtime(key):
            return  # The machine just lost power.
        state: PodState | None = self._runtime.state(key) if running else None
        address = self._runtime.address(key) if running else ""
        new_status = build_pod_status(
            pod,
            state,
            host=self.facts.address,
            address=address,
            start_time=start_time,
            waiting_message=waiting_message,
            prior_restarts=prior_restarts,
        )
        stored_status = pod.get("status") or {}
        same_phase = stored_status.get("phase") == new_status["phase"]
        same_phase_and_readiness = same_phase and meta.is_ready(pod) == meta.is_ready({"status": new_status})
        if stored_status == new_status or (
            same_phase_and_readiness and self._reported_statuses.get(key) == new_status
        ):
            return
        body = {**pod, "status": new_status}
        try:
            self._pods.put(await self._client.update(PODS, body, "status", timeout_s=10.0))
            self._reported_statuses[key] = new_status
        except KubeError as error:
            if error.code == 409:
                latest_pod = await self._client.get(
                    PODS, meta.get_namespace(pod), meta.get_name(pod), timeout_s=10.0
                )
                if latest_pod["metadata"]["uid"] == pod["metadata"]["uid"]:
                    self._pods.put(latest_pod)
            elif error.code == 404:
                self._pods.items.pop(key, None)
            else:
                raise

    async def _terminate_pod(self, key: str, pod: Object, running: bool, deleted: bool) -> None:
        """Stop a pod within its grace period, then delete it from the API."""
        metadata = pod["metadata"]
        grace_s = metadata.get("deletionGracePeriodSeconds")
        if running:
            for container in pod["spec"]["containers"]:
                await self._recorder.record(
                    pod, "Normal", "Killing", f"Stopping container {container['name']}"
                )
            await self._runtime.stop(self._server_name, key, float(30 if grace_s is None else grace_s))
        if deleted:
            return
        while True:
            try:
                await self._pods.delete(pod, gracePeriodSeconds=0)
            except KubeError as error:
                if error.code not in (404, 409):
                    await asyncio.sleep(1.0)
                    continue
            cached_pod = self._pods.items.get(key)
            if cached_pod is not None and cached_pod["metadata"]["uid"] == metadata["uid"]:
                self._pods.items.pop(key, None)
            return
