"""Another version of Kubernetes, one program of one machine at a time, as `talosctl upgrade-k8s` goes.

Source: siderolabs/talos v1.14.0-rc.1, ``pkg/cluster/kubernetes/talos_managed.go`` and ``kubelet.go``.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.calls import is_true, kubernetes_errors, rolled_out
from meshlab.provision.systems.kubernetes.failures import Pod, WaitsOnPods, wait_for_pods
from meshlab.provision.systems.kubernetes.waits import static_pod_log, static_pods
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.permissions import Right, on_kubernetes
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors
from meshlab.provision.systems.talos.cluster_operations import patiently
from meshlab.provision.systems.talos.images import ImageVersion, retagged
from meshlab.provision.systems.talos.rebooting import installs_beside

PROXY = "kube-proxy"
PLACES: Mapping[str, str] = {
    "kube-apiserver": "cluster.apiServer.image",
    "kube-controller-manager": "cluster.controllerManager.image",
    "kube-scheduler": "cluster.scheduler.image",
    PROXY: "cluster.proxy.image",
    "kubelet": "machine.kubelet.image",
}
"""Where a machine's configuration names the image of each program, in the order in which they are upgraded."""
_ON_PROXY = on_kubernetes("get patch", "daemonsets.apps", "kube-system", PROXY)


class ProgramVersion(ImageVersion):
    """Makes one machine run another version of one program of Kubernetes, and waits until it does.

    Settings: those of `ImageVersion`, `program` (of `PLACES`), and `node`, its name in Kubernetes.
    """

    name = "kubernetes.version"

    def rights(self) -> set[Right]:
        of_program = {
            PROXY: Proxy(self.step).rights(),
            "kubelet": on_kubernetes("get", "nodes", "", self.settings["node"]),
        }
        return set(of_program.get(self.settings["program"], ()))

    def probe(self, context: Context) -> Probe:
        named = super().probe(context)
        if not isinstance(named, Found) or named.differs:
            return named
        return self._runs(context)

    def before(self, client: Any, image: str, context: Context) -> None:
        """Pulls it first: an image that cannot be had stops the upgrade, not the program."""
        if installs_beside(client.talos_version()):  # an older Talos has no such call, and pulls as it starts
            of_pods = self.settings["program"] != "kubelet"
            client.pull(image, of_pods=of_pods, timeout_s=context.target.patience.kubernetes_api)

    def perform(self, context: Context) -> Result:
        result = super().perform(context)
        if self.settings["program"] == PROXY:
            update_proxy(self.step, context)
        patience = context.target.patience.kubernetes_api
        return result | self.wait_until(context, lambda: patiently(lambda: self._runs(context)), patience)

    def wait_until(self, context: Context, look: Callable[[], Probe], deadline_s: float) -> Result:
        if self.settings["program"] == PROXY:
            return Proxy(self.step).wait_until(context, look, deadline_s)
        pods = partial(static_pods, context, self.settings["address"], self.settings["program"])
        return wait_for_pods(context, look, deadline_s, self.step.title, pods, log=static_pod_log)

    def _runs(self, context: Context) -> Probe:
        program, node, wanted = (str(self.settings[key]) for key in ("program", "node", "version"))
        if program == PROXY:
            return proxy_runs(self.step, context)
        if program == "kubelet":
            with kubernetes_errors(self.step.title):
                found = context.connections.kubernetes.get("v1", "Node", node)
            runs = str(found["status"]["nodeInfo"]["kubeletVersion"])
            ready = is_true(found, "Ready")
        else:
            with talos_errors(self.step.title), self._talos(context, timeout_s=LOOK_S) as client:
                runs = own_pods(client).get(program, "")
                ready = True
        if runs != wanted:
            return Absent(f"{program} on {node} " + (f"is {runs}" if runs else "is not running"))
        return Found({"version": runs}) if ready else Absent(f"{program} {runs} on {node} is not ready yet")


class Proxy(WaitsOnPods):
    """Makes the nodes run another kube-proxy, where the machines' configurations are not ours. Settings: `version`."""

    name = "kubernetes.proxy"
    repeatable = True

    def rights(self) -> set[Right]:
        return super().rights() | _ON_PROXY

    def watches(self, pod: Pod) -> bool:
        return str(pod["metadata"]["name"]).startswith(f"{PROXY}-")

    def probe(self, context: Context) -> Probe:
        return proxy_runs(self.step, context)

    def perform(self, context: Context) -> Result:
        update_proxy(self.step, context)
        patience = context.target.patience.kubernetes_api
        return self.wait_until(context, lambda: patiently(lambda: self.probe(context)), patience)


def update_proxy(step: Step, context: Context) -> None:
    """Names the image in the DaemonSet: Talos applies its manifests once, when the cluster is founded."""
    with kubernetes_errors(step.title):
        api = context.connections.kubernetes
        found = api.find("apps/v1", "DaemonSet", PROXY, "kube-system")
        if found is not None:
            image = retagged(_image(found), str(step.settings["version"]))
            containers = [{"name": PROXY, "image": image}]
            api.merge(found, {"spec": {"template": {"spec": {"containers": containers}}}})


def proxy_runs(step: Step, context: Context) -> Probe:
    """Looks whether every node runs the version; a cluster that has no kube-proxy is as it should be."""
    with kubernetes_errors(step.title):
        found = context.connections.kubernetes.find("apps/v1", "DaemonSet", PROXY, "kube-system")
    wanted = str(step.settings["version"])
    if found is None:
        return Found({"said": "this cluster does not run kube-proxy"})
    if _image(found) != retagged(_image(found), wanted):
        return Absent(f"the DaemonSet uses image {_image(found)}")
    return Found({"version": wanted}) if rolled_out(found) else Absent("kube-proxy is still rolling out")


def own_containers(client: Any) -> dict[str, Mapping[str, Any]]:
    """Gives the status of the containers that a master runs by itself and that are ready, by program."""
    from meshlab.live.talos.resources import STATIC_POD_STATUS

    ready = [one.data for one in client.list(STATIC_POD_STATUS) if is_true({"status": one.data}, "Ready")]
    return {str(one["name"]): one for data in ready for one in data.get("containerStatuses") or ()}


def own_pods(client: Any) -> dict[str, str]:
    """Gives their versions."""
    return {name: str(one["image"]).rpartition(":")[2] for name, one in own_containers(client).items()}


def _image(daemon_set: Mapping[str, Any]) -> str:
    containers = daemon_set["spec"]["template"]["spec"]["containers"]
    return str(next((one["image"] for one in containers if one["name"] == PROXY), ""))


OPERATIONS = (ProgramVersion, Proxy)
