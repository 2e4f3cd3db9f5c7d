"""Waits: for the API, the nodes, the pods."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from meshlab.model import LiveError
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.kubernetes.failures import (
    SYSTEM,
    ContainerState,
    Pod,
    WaitsOnPods,
    wait_for_pods,
)
from meshlab.provision.systems.kubernetes.reading import node_of, read_kinds
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.permissions import Right, on_kubernetes
from meshlab.provision.systems.talos.calls import LOOK_S

_API_SERVER = "kube-apiserver"
_NETWORK_PODS = ("kube-flannel-", "kube-proxy-", "cilium-", "calico-node-")


class ApiReady(Waiting):
    """The API answers ready on every control plane, or on as many as are `enough`."""

    name = "kubernetes.api"
    patience = "kubernetes_api"

    def look(self, context: Context) -> Probe:
        masters = list(self.settings["control_plane"])
        enough = int(self.settings.get("enough", len(masters)))
        late = [a for a in masters if not context.connections.api_ready(a)]
        if len(masters) - len(late) >= enough:
            return Found()
        why = context.connections.kubernetes.readiness_error
        return Absent(f"the API server is not ready (/readyz) on {', '.join(late)}" + (why and f" ({why})"))

    def wait_until(self, context: Context, look: Callable[[], Probe], deadline_s: float) -> Result:
        masters = list(self.settings["control_plane"])
        return wait_for_pods(
            context,
            look,
            deadline_s,
            self.step.title,
            lambda: (pod for address in masters for pod in static_pods(context, address, _API_SERVER)),
            log=static_pod_log,
            tolerated=len(masters) - int(self.settings.get("enough", len(masters))),
        )


def static_pods(context: Context, address: str, program: str) -> Iterator[Pod]:
    """Yield a control-plane pod as Talos reports it, which works while the Kubernetes API is down."""
    from meshlab.live.talos.resources import STATIC_POD_STATUS

    with suppress(LiveError), context.connections.talos(address, timeout_s=LOOK_S) as client:
        for one in client.list(STATIC_POD_STATUS):
            if one.id.startswith(f"{SYSTEM}/{program}-"):
                metadata = {"namespace": SYSTEM, "name": one.id.partition("/")[2]}
                yield {"metadata": metadata, "status": {**one.data, "hostIP": address}}


def static_pod_log(context: Context, container: ContainerState) -> str:
    """Return the log of a container of `static_pods`, through the Talos API."""
    prefix = f"{SYSTEM}/{container.pod['metadata']['name']}:{container.name}"
    with context.connections.talos(container.pod["status"]["hostIP"]) as client:
        runs = [one for one in client.pod_containers() if one.id.startswith(prefix)]
        if not runs:
            raise LiveError("Talos does not list the container")
        exited = next((one for one in runs if one.status == "CONTAINER_EXITED"), runs[0])
        return b"".join(client.read_container_log(exited.id)).decode(errors="replace")


class NodesReady(WaitsOnPods, Waiting):
    """Every machine is a node that reports Ready."""

    name = "kubernetes.nodes"
    patience = "nodes_ready"

    def rights(self) -> set[Right]:
        return super().rights() | on_kubernetes("list", "nodes")

    def watches(self, pod: Pod) -> bool:
        return _is_network_pod(pod) and pod["spec"].get("nodeName") in self.settings["machines"]

    def look(self, context: Context) -> Probe:
        snapshot = read_kinds(context, self.step.title, "Node")
        nodes = {node.name: node for node in snapshot.of("Node")}
        for name, address in self.settings.get("addresses", {}).items():
            if node := node_of(snapshot, name, address):
                nodes[name] = node
        missing = [name for name in self.settings["machines"] if name not in nodes]
        if missing:
            return Absent(
                f"nodes not registered yet: {', '.join(missing)}",
                "If a Node object was deleted, reboot its machine with `meshlab apply --reboot`",
            )
        late = [name for name in self.settings["machines"] if nodes[name].health.state != "up"]
        return Absent(f"nodes not Ready: {', '.join(late)}") if late else Found({"nodes": sorted(nodes)})


class PodNetwork(WaitsOnPods, Waiting):
    """Somebody has installed the network plugin that Talos does not bring: no node is Ready without one."""

    name = "kubernetes.pod-network"
    patience = "machine_running"

    def rights(self) -> set[Right]:
        return super().rights() | on_kubernetes("list", "nodes")

    def watches(self, pod: Pod) -> bool:
        return _is_network_pod(pod)

    def look(self, context: Context) -> Probe:
        nodes = read_kinds(context, self.step.title, "Node").of("Node")
        if any(node.health.state == "up" for node in nodes):
            return Found()
        return Absent(
            f"no node is Ready: install {self.settings['plugin']} now; get the kubeconfig with `meshlab credentials`"
        )


def _is_network_pod(pod: Pod) -> bool:
    return str(pod["metadata"]["name"]).startswith(_NETWORK_PODS)


class PodsRunning(WaitsOnPods, Waiting):
    """The pods of a StatefulSet run, each on the machine that it belongs on."""

    name = "kubernetes.pods"
    patience = "pods_running"

    @property
    def namespace(self) -> str:
        return str(self.settings["namespace"])

    def watches(self, pod: Pod) -> bool:
        return pod["metadata"]["name"] in self.settings["pods"]

    def look(self, context: Context) -> Probe:
        wanted: dict[str, str] = dict(self.settings["pods"])
        snapshot = read_kinds(context, self.step.title, "Pod", namespace=self.namespace)
        pods = {pod.name: pod.data for pod in snapshot.of("Pod")}
        late = [name for name in wanted if phase(pods.get(name)) != "Running"]
        if late:
            return Absent(
                "; ".join(f"{name} is {phase(pods.get(name))}{unplaced(pods.get(name))}" for name in late)
            )
        places = {name: str(pods[name]["spec"].get("nodeName", "")) for name in wanted}
        if self.settings.get("anywhere"):
            if len(set(places.values())) < len(places):
                return Absent(f"each pod needs its own machine, but two pods share a machine: {places}")
            return Found({"places": places})
        wrong = [
            f"{name} is on {places[name]}, not {machine}"
            for name, machine in wanted.items()
            if places[name] != machine
        ]
        return Absent("; ".join(wrong)) if wrong else Found({"places": places})


def phase(pod: Mapping[str, Any] | None) -> str:
    """Gives a pod's phase, also of one that is not there."""
    return "missing" if pod is None else str(pod.get("status", {}).get("phase", "Pending"))


def unplaced(pod: Mapping[str, Any] | None) -> str:
    """Says in brackets why the scheduler finds no machine for a pod; nothing where it found one."""
    if pod is None:
        return ""
    for condition in pod.get("status", {}).get("conditions") or ():
        if condition["type"] == "PodScheduled" and condition["status"] == "False":
            return f" ({condition.get('message', '')})"
    return ""


OPERATIONS = (
    ApiReady,
    NodesReady,
    PodNetwork,
    PodsRunning,
)
