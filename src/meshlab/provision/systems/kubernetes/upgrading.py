"""Upgrade Kubernetes one component and one machine at a time, like `talosctl upgrade-k8s`.

Source: siderolabs/talos v1.14.0-rc.1, ``pkg/cluster/kubernetes/talos_managed.go`` and ``kubelet.go``.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from meshlab.live.talos.resources import STATIC_POD_STATUS
from meshlab.provision.plan.declaration import Disruption
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.calls import (
    is_condition_true,
    is_rolled_out,
    translate_kubernetes_errors,
)
from meshlab.provision.systems.kubernetes.pod_failures import Pod, PodWatchingOperation, wait_for_pods
from meshlab.provision.systems.kubernetes.waits import iter_static_pods, read_static_pod_log
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.talos.calls import MachineOperation, probe_talos
from meshlab.provision.systems.talos.images import ImageVersion, retag_image
from meshlab.provision.systems.talos.rebooting import supports_staged_upgrade

KUBE_PROXY = "kube-proxy"
IMAGE_CONFIG_PATHS: Mapping[str, str] = {
    "kube-apiserver": "cluster.apiServer.image",
    "kube-controller-manager": "cluster.controllerManager.image",
    "kube-scheduler": "cluster.scheduler.image",
    KUBE_PROXY: "cluster.proxy.image",
    "kubelet": "machine.kubelet.image",
}
"""The machine config path of each component's image, in upgrade order."""
_PROXY_PERMISSIONS = allow_kubernetes("get patch", "daemonsets.apps", "kube-system", KUBE_PROXY)


@dataclass(kw_only=True)
class _ComponentOperation(MachineOperation):
    """An operation on one `program` of `IMAGE_CONFIG_PATHS`, on the machine that has this `node`."""

    node: str
    program: str


@dataclass(kw_only=True)
class UpgradeComponent(ImageVersion, _ComponentOperation):
    """Upgrade one Kubernetes component on one machine, and wait until the new version runs."""

    name = "kubernetes.version"
    disruption = Disruption(upgrades="kubernetes")
    changed_systems = ("talos", "kubernetes")
    systems = ("kubernetes", "talos")
    destroys = Destroys.POD_SCRATCH

    def list_machines(self) -> tuple[str, ...]:
        return (self.node,)

    @property
    def _proxy(self) -> UpgradeKubeProxy:
        return UpgradeKubeProxy.from_step(self.step)

    def permissions(self) -> set[Permission]:
        if self.program == KUBE_PROXY:
            return self._proxy.permissions()
        if self.program == "kubelet":
            return allow_kubernetes("get", "nodes", "", self.node)
        return set()

    def probe(self, context: OperationContext) -> Probe:
        config_probe = super().probe(context)
        if not isinstance(config_probe, Found) or config_probe.differs:
            return config_probe
        return self._check_running_version(context)

    def prepare(self, client: Any, image: str, context: OperationContext) -> None:
        """Pull the image first, so that an unavailable image stops the upgrade and leaves the component running."""
        # Older Talos lacks this call, and pulls at startup.
        if supports_staged_upgrade(client.talos_version()):
            is_pod_image = self.program != "kubelet"
            client.pull(image, of_pods=is_pod_image, timeout_s=context.target.timeouts.kubernetes_api)

    def perform(self, context: OperationContext) -> Result:
        result = super().perform(context)
        if self.program == KUBE_PROXY:
            self._proxy.set_image(context)
        timeout_s = context.target.timeouts.kubernetes_api
        running = self.poll(context, lambda: self._check_running_version(context), timeout_s)
        return result.merge(running)

    def wait_until(self, context: OperationContext, check: Callable[[], Probe], deadline_s: float) -> Result:
        if self.program == KUBE_PROXY:
            return self._proxy.wait_until(context, check, deadline_s)
        pods = partial(iter_static_pods, context, self.address, self.program)
        return wait_for_pods(context, check, deadline_s, self.step.title, pods, log=read_static_pod_log)

    def _check_running_version(self, context: OperationContext) -> Probe:
        if self.program == KUBE_PROXY:
            return self._proxy.probe(context)
        if self.program == "kubelet":
            return check_kubelet_version(context, self.node, self.version, self.step.title)
        with probe_talos(context, self.address, self.step.title) as client:
            running_version = read_static_pod_versions(client).get(
                self.program, ""
            )  # Only Ready pods are read.
        if running_version != self.version:
            return Absent(f"{self.program} on {self.node} is {running_version or 'not running'}")
        return Found.with_details(version=running_version)


def check_kubelet_version(context: OperationContext, node: str, version: str, action: str) -> Probe:
    """Check that a Node is Ready with this version of the kubelet."""
    with translate_kubernetes_errors(action):
        node_object = context.connections.kubernetes.get("v1", "Node", node)
    running_version = str(node_object["status"]["nodeInfo"]["kubeletVersion"])
    if running_version != version:
        return Absent(f"kubelet on {node} is {running_version or 'not running'}")
    if not is_condition_true(node_object, "Ready"):
        return Absent(f"kubelet {running_version} on {node} is not ready yet")
    return Found.with_details(version=running_version)


@dataclass(kw_only=True)
class UpgradeKubeProxy(PodWatchingOperation):
    """Upgrade kube-proxy in a cluster whose machine configs meshlab does not manage."""

    name = "kubernetes.proxy"
    always_restarts = (KUBE_PROXY,)
    repeatable = True
    systems = ("kubernetes",)
    destroys = Destroys.POD_SCRATCH

    version: str

    def permissions(self) -> set[Permission]:
        return super().permissions() | _PROXY_PERMISSIONS

    def watches(self, pod: Pod) -> bool:
        return str(pod["metadata"]["name"]).startswith(f"{KUBE_PROXY}-")

    def probe(self, context: OperationContext) -> Probe:
        """Check that every node runs the version. A cluster without kube-proxy passes."""
        with translate_kubernetes_errors(self.step.title):
            daemon_set = context.connections.kubernetes.find(
                "apps/v1", "DaemonSet", KUBE_PROXY, "kube-system"
            )
        if daemon_set is None:
            return Found(Result(message="this cluster does not run kube-proxy"))
        image = _get_proxy_image(daemon_set)
        if image != retag_image(image, self.version):
            return Absent(f"the DaemonSet uses image {image}")
        if not is_rolled_out(daemon_set):
            return Absent("kube-proxy is still rolling out")
        return Found.with_details(version=self.version)

    def set_image(self, context: OperationContext) -> None:
        """Set the image in the DaemonSet. Talos applies its manifests only once, at bootstrap."""
        with translate_kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            daemon_set = api.find("apps/v1", "DaemonSet", KUBE_PROXY, "kube-system")
            if daemon_set is not None:
                image = retag_image(_get_proxy_image(daemon_set), self.version)
                containers = [{"name": KUBE_PROXY, "image": image}]
                api.merge(daemon_set, {"spec": {"template": {"spec": {"containers": containers}}}})

    def perform(self, context: OperationContext) -> Result:
        self.set_image(context)
        return self.wait_for_probe(context, context.target.timeouts.kubernetes_api)


def read_static_containers(client: Any) -> dict[str, Mapping[str, Any]]:
    """Return the container statuses of a control-plane node's Ready static pods, by component."""
    ready = [
        pod.data for pod in client.list(STATIC_POD_STATUS) if is_condition_true({"status": pod.data}, "Ready")
    ]
    return {
        str(container["name"]): container
        for data in ready
        for container in data.get("containerStatuses") or ()
    }


def read_static_pod_versions(client: Any) -> dict[str, str]:
    """Return the image tags of a control-plane node's Ready static pods, by component."""
    return {
        name: str(container["image"]).rpartition(":")[2]
        for name, container in read_static_containers(client).items()
    }


def _get_proxy_image(daemon_set: Mapping[str, Any]) -> str:
    containers = daemon_set["spec"]["template"]["spec"]["containers"]
    return str(next((container["image"] for container in containers if container["name"] == KUBE_PROXY), ""))
