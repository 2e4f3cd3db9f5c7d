"""Another Kubernetes for a cluster, as Omni rolls it out: one program of one machine at a time, API servers first.

After v1.10.4 ``omni/controllers/omni/kubernetes_upgrade_status.go`` and ``internal/kubernetes/upgrade.go``. Images are
not pulled beforehand here; the DaemonSet of kube-proxy stays as it is, as there.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from meshlab.emulate.omni.clusters.nodes import Nodes, NotDone
from meshlab.live import yaml_text
from meshlab.live._generated import omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.talos.resources import STATIC_POD_STATUS

if TYPE_CHECKING:
    from meshlab.emulate.cosi.store import ResourceStore
    from meshlab.emulate.talos.environment import Host

pb: Any = omni_specs_pb2
OWNER = "KubernetesUpgradeStatusController"
KUBELET = "kubelet"
PLACES: Mapping[str, tuple[tuple[str, str, str], ...]] = {
    "kube-apiserver": (
        ("cluster", "apiServer", "registry.k8s.io/kube-apiserver"),
        ("cluster", "proxy", "registry.k8s.io/kube-proxy"),
    ),
    "kube-controller-manager": (("cluster", "controllerManager", "registry.k8s.io/kube-controller-manager"),),
    "kube-scheduler": (("cluster", "scheduler", "registry.k8s.io/kube-scheduler"),),
    KUBELET: (("machine", "kubelet", "ghcr.io/siderolabs/kubelet"),),
}
"""Which images of a configuration change with each program, in the order in which they are upgraded."""
UPGRADING = 1
DONE = 2
REVERTING = 4


class Programs:
    """Brings the programs of Kubernetes on the machines of one cluster to its version."""

    def __init__(self, name: str, store: ResourceStore, nodes: Nodes) -> None:
        self._name = name
        self._store = store
        self._nodes = nodes
        self._last = ""
        self._phase = 0
        self._images: dict[str, dict[str, dict[str, dict[str, str]]]] = {}

    async def reconcile(self, machines: Mapping[str, Host], masters: frozenset[str], ready: bool) -> None:
        """Take the next step, and say how far it is."""
        spec = self._store.spec(types.CLUSTER, self._name)
        wanted = f"v{spec.kubernetes_version}" if spec is not None else ""
        if not masters or (self._last, self._phase) == (wanted, DONE):
            return
        if not ready and wanted != self._last:
            self._say(UPGRADING, wanted, "waiting for the cluster to be ready")
            return
        try:
            kubelets = await self._nodes.versions()
        except NotDone:
            return
        runs = {uuid: dict(_running(machine, kubelets)) for uuid, machine in machines.items()}
        missing = [
            f"{machines[uuid].hostname}/{program}"
            for uuid in runs
            for program in (PLACES if uuid in masters else (KUBELET,))
            if program not in runs[uuid]
        ]
        steps = [
            (uuid, program)
            for program in PLACES
            for uuid in sorted(runs, key=lambda uuid: machines[uuid].hostname)
            if runs[uuid].get(program, wanted) != wanted
        ]
        if not steps and not missing:
            self._last = wanted
            self._say(DONE, wanted)
        elif wanted == self._last:
            for uuid, program in steps:
                self._patch(uuid, program, wanted)
            self._say(REVERTING, wanted, "", "reverting the change")
        elif missing:
            self._say(UPGRADING, wanted, f"{', '.join(missing)} not ready")
        else:
            uuid, program = steps[0]
            self._patch(uuid, program, wanted)
            step = f"{machines[uuid].hostname}: updating {program} to {wanted.removeprefix('v')}"
            self._say(UPGRADING, wanted, "waiting for a restart", step)

    def _patch(self, uuid: str, program: str, wanted: str) -> None:
        """Name the images of a program in the machine's configuration, by a patch of Omni's own."""
        images = self._images.setdefault(uuid, {})
        for part, section, image in PLACES[program]:
            images.setdefault(part, {}).setdefault(section, {})["image"] = f"{image}:{wanted}"
        labels = {types.LABEL_CLUSTER: self._name, types.LABEL_MACHINE: uuid, types.LABEL_SYSTEM_PATCH: ""}
        data = pb.ConfigPatchSpec(data=yaml_text.dump(images))
        self._store.put(
            types.CONFIG_PATCH, f"900-cm-{uuid}-kubernetes-upgrade", data, labels=labels, owner=OWNER
        )

    def forget(self, uuid: str) -> None:
        """Forget a machine that has left the cluster."""
        self._images.pop(uuid, None)
        self._store.remove(types.CONFIG_PATCH, f"900-cm-{uuid}-kubernetes-upgrade")

    def _say(self, phase: int, wanted: str, status: str = "", step: str = "") -> None:
        self._phase = phase
        spec = pb.KubernetesUpgradeStatusSpec(
            phase=phase,
            status=status,
            step=step,
            last_upgrade_version=self._last.removeprefix("v"),
            current_upgrade_version=wanted.removeprefix("v") if phase == UPGRADING else "",
        )
        self._store.put(types.KUBERNETES_UPGRADE_STATUS, self._name, spec)


def _running(machine: Host, kubelets: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Give the version of each program that runs on a machine and is ready."""
    if machine.hostname in kubelets:
        yield KUBELET, kubelets[machine.hostname]
    for spec in machine.store.specs(STATIC_POD_STATUS).values():
        for container in spec.pod_status["containerStatuses"]:
            yield str(container["name"]), str(container["image"]).rpartition(":")[2]
