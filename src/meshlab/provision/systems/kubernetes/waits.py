"""Operations that wait for the Kubernetes API, nodes, the pod network and pods.

Each class's `timeout_name` names the target's timeout that limits its wait.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from meshlab.live.talos.resources import STATIC_POD_STATUS
from meshlab.model import LiveError
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.traits import Trait
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.pod_failures import (
    SYSTEM_NAMESPACE,
    ContainerState,
    Pod,
    PodWatchingOperation,
    wait_for_pods,
)
from meshlab.provision.systems.kubernetes.reading import find_node, read_kinds
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.talos.calls import PROBE_TIMEOUT_S

_API_SERVER = "kube-apiserver"
_NETWORK_POD_PREFIXES = ("kube-flannel-", "kube-proxy-", "cilium-", "calico-node-")


@dataclass(kw_only=True)
class ApiReady(WaitOperation):
    """Wait until all API servers are ready, or only `required_count` of them."""

    name = "kubernetes.api"
    traits = Trait.WAITS_FOR_CONTROL_PLANE
    timeout_name = "kubernetes_api"
    systems = ("kubernetes",)

    control_plane: list[str]
    required_count: int | None = setting(key="enough", default=None)

    @property
    def _tolerated_count(self) -> int:
        """How many API servers may stay unready."""
        return 0 if self.required_count is None else len(self.control_plane) - self.required_count

    def check(self, context: OperationContext) -> Probe:
        unready = [address for address in self.control_plane if not context.connections.is_api_ready(address)]
        if len(unready) <= self._tolerated_count:
            return Found()
        reason = context.connections.kubernetes.readiness_error
        detail = f" ({reason})" if reason else ""
        return Absent(f"the API server is not ready (/readyz) on {', '.join(unready)}{detail}")

    def wait_until(self, context: OperationContext, check: Callable[[], Probe], deadline_s: float) -> Result:
        def iter_api_servers() -> Iterator[Pod]:
            for address in self.control_plane:
                yield from iter_static_pods(context, address, _API_SERVER)

        return wait_for_pods(
            context,
            check,
            deadline_s,
            self.step.title,
            iter_api_servers,
            log=read_static_pod_log,
            tolerated=self._tolerated_count,
        )


def iter_static_pods(context: OperationContext, address: str, component: str) -> Iterator[Pod]:
    """Yield a control-plane pod as Talos reports it, which works while the Kubernetes API is down."""
    with suppress(LiveError), context.connections.talos(address, timeout_s=PROBE_TIMEOUT_S) as client:
        for resource in client.list(STATIC_POD_STATUS):
            if resource.id.startswith(f"{SYSTEM_NAMESPACE}/{component}-"):
                metadata = {"namespace": SYSTEM_NAMESPACE, "name": resource.id.partition("/")[2]}
                yield {"metadata": metadata, "status": {**resource.data, "hostIP": address}}


def read_static_pod_log(context: OperationContext, container: ContainerState) -> str:
    """Return the log of a container from `iter_static_pods`, through the Talos API."""
    prefix = f"{SYSTEM_NAMESPACE}/{container.pod['metadata']['name']}:{container.name}"
    with context.connections.talos(container.pod["status"]["hostIP"]) as client:
        instances = [instance for instance in client.pod_containers() if instance.id.startswith(prefix)]
        if not instances:
            raise LiveError("Talos does not list the container")
        failed_instance = next(
            (instance for instance in instances if instance.status == "CONTAINER_EXITED"), instances[0]
        )
        return b"".join(client.read_container_log(failed_instance.id)).decode(errors="replace")


@dataclass(kw_only=True)
class NodesReady(PodWatchingOperation, WaitOperation):
    """Wait until every machine has a Ready Node. One with another name is found by its entry in `addresses`."""

    name = "kubernetes.nodes"
    timeout_name = "nodes_ready"
    systems = ("kubernetes",)

    machines: list[str]
    addresses: dict[str, str] = field(default_factory=dict)

    def list_machines(self) -> tuple[str, ...]:
        return tuple(self.machines)

    def permissions(self) -> set[Permission]:
        return super().permissions() | allow_kubernetes("list", "nodes")

    def watches(self, pod: Pod) -> bool:
        return _is_network_pod(pod) and pod["spec"].get("nodeName") in self.machines

    def check(self, context: OperationContext) -> Probe:
        snapshot = read_kinds(context, self.step.title, "Node")
        nodes = {node.name: node for node in snapshot.get_records("Node")}
        for name, address in self.addresses.items():
            if node := find_node(snapshot, name, address):
                nodes[name] = node
        missing = [name for name in self.machines if name not in nodes]
        if missing:
            return Absent(
                f"nodes not registered yet: {', '.join(missing)}",
                "If a Node object was deleted, reboot its machine with `meshlab apply --reboot`",
            )
        unready = [name for name in self.machines if nodes[name].health.state != "up"]
        if unready:
            return Absent(f"nodes not Ready: {', '.join(unready)}")
        return Found.with_details(nodes=sorted(nodes))


@dataclass(kw_only=True)
class PodNetworkReady(PodWatchingOperation, WaitOperation):
    """Wait until the user has installed a CNI plugin. No node becomes Ready without one."""

    name = "kubernetes.pod-network"
    timeout_name = "machine_running"
    systems = ("kubernetes",)

    plugin: str
    from_patches: bool = False

    def permissions(self) -> set[Permission]:
        return super().permissions() | allow_kubernetes("list", "nodes")

    def watches(self, pod: Pod) -> bool:
        return _is_network_pod(pod)

    def check(self, context: OperationContext) -> Probe:
        nodes = read_kinds(context, self.step.title, "Node").get_records("Node")
        if any(node.health.state == "up" for node in nodes):
            return Found()
        if self.from_patches:
            hint = "`talosctl dmesg` on a control-plane node shows errors in the manifests"
            return Absent(f"no node is Ready: {self.plugin} has not started", hint)
        return Absent(
            f"no node is Ready: install {self.plugin} now; get the kubeconfig with `meshlab credentials`"
        )


def _is_network_pod(pod: Pod) -> bool:
    return str(pod["metadata"]["name"]).startswith(_NETWORK_POD_PREFIXES)


@dataclass(kw_only=True)
class PodsRunning(PodWatchingOperation, WaitOperation):
    """Wait until each pod of a StatefulSet runs on its machine, or on distinct machines if `anywhere` is set."""

    name = "kubernetes.pods"
    timeout_name = "pods_running"
    systems = ("kubernetes",)

    namespace: str = field()
    pods: dict[str, str]
    """The machine of each pod, by name; empty if it can run anywhere."""
    anywhere: bool = False

    def list_machines(self) -> tuple[str, ...]:
        return list_pod_machines(self.pods)

    def watches(self, pod: Pod) -> bool:
        return pod["metadata"]["name"] in self.pods

    def check(self, context: OperationContext) -> Probe:
        snapshot = read_kinds(context, self.step.title, "Pod", namespace=self.namespace)
        pods = {pod.name: pod.data for pod in snapshot.get_records("Pod")}
        unready = [name for name in self.pods if get_pod_phase(pods.get(name)) != "Running"]
        if unready:
            return Absent(
                "; ".join(
                    f"{name} is {get_pod_phase(pods.get(name))}{describe_scheduling_failure(pods.get(name))}"
                    for name in unready
                ),
                f"`kubectl -n {self.namespace} describe pods` shows why, such as a missing folder for a local volume",
            )
        actual_nodes = {name: str(pods[name]["spec"].get("nodeName", "")) for name in self.pods}
        if self.anywhere:
            if len(set(actual_nodes.values())) < len(actual_nodes):
                return Absent(f"each pod needs its own machine, but two pods share a machine: {actual_nodes}")
            return Found.with_details(places=actual_nodes)
        misplaced = [
            f"{name} is on {actual_nodes[name]}, not {machine}"
            for name, machine in self.pods.items()
            if actual_nodes[name] != machine
        ]
        return Absent("; ".join(misplaced)) if misplaced else Found.with_details(places=actual_nodes)


def list_pod_machines(machines_by_pod: Mapping[str, str]) -> tuple[str, ...]:
    """Return each machine once, and none for a pod that can run anywhere."""
    return tuple(dict.fromkeys(filter(None, machines_by_pod.values())))


def get_pod_phase(pod: Mapping[str, Any] | None) -> str:
    """Return a pod's phase, or "missing" for None."""
    return "missing" if pod is None else str(pod.get("status", {}).get("phase", "Pending"))


def describe_scheduling_failure(pod: Mapping[str, Any] | None) -> str:
    """Return the scheduler's reason in parentheses if a pod is unschedulable, and an empty string otherwise."""
    if pod is None:
        return ""
    for condition in pod.get("status", {}).get("conditions") or ():
        if condition["type"] == "PodScheduled" and condition["status"] == "False":
            return f" ({condition.get('message', '')})"
    return ""
