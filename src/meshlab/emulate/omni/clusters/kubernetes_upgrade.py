"""Kubernetes upgrades by Omni: one component on one machine at a time, API servers first.

Based on v1.10.4 ``omni/controllers/omni/kubernetes_upgrade_status.go`` and ``internal/kubernetes/upgrade.go``.
The emulator does not pre-pull images. Like Omni, it leaves the kube-proxy DaemonSet unchanged.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.omni.clusters.nodes import NodeOperationError, OmniNodeClient
from meshlab.emulate.omni.validation import is_machine_locked
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.live import yaml_text
from meshlab.live._generated import omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.talos.config_schema.documents import adapt_patch
from meshlab.live.talos.resources import STATIC_POD_STATUS

pb: Any = omni_specs_pb2
OWNER = "KubernetesUpgradeStatusController"
KUBELET = "kubelet"
COMPONENT_IMAGES: Mapping[str, tuple[tuple[str, str, str], ...]] = {
    "kube-apiserver": (
        ("cluster", "apiServer", "registry.k8s.io/kube-apiserver"),
        ("cluster", "proxy", "registry.k8s.io/kube-proxy"),
    ),
    "kube-controller-manager": (("cluster", "controllerManager", "registry.k8s.io/kube-controller-manager"),),
    "kube-scheduler": (("cluster", "scheduler", "registry.k8s.io/kube-scheduler"),),
    KUBELET: (("machine", "kubelet", "ghcr.io/siderolabs/kubelet"),),
}
"""The images of each component as (configuration key, section, repository), in upgrade order."""
PHASE_UPGRADING = 1
PHASE_DONE = 2
PHASE_REVERTING = 4


class KubernetesUpgradeController:
    """Upgrades a cluster's Kubernetes components to the version in its spec."""

    def __init__(self, name: str, store: ResourceStore, nodes: OmniNodeClient) -> None:
        self._name = name
        self._store = store
        self._nodes = nodes
        self._last_completed_version = ""
        self._phase = 0
        self._images: dict[str, dict[str, dict[str, dict[str, str]]]] = {}
        """The config patch that sets each machine's images, by UUID."""

    async def reconcile(
        self, machines: Mapping[str, MachineProtocol], control_planes: frozenset[str], ready: bool
    ) -> None:
        """Advance the upgrade by one step and publish its status."""
        spec = self._store.spec(types.CLUSTER, self._name)
        target_version = f"v{spec.kubernetes_version}" if spec is not None else ""
        if not control_planes or (self._last_completed_version, self._phase) == (target_version, PHASE_DONE):
            return
        if not ready and target_version != self._last_completed_version:
            self._publish_status(PHASE_UPGRADING, target_version, "waiting for the cluster to be ready")
            return
        try:
            kubelets = await self._nodes.versions()
        except NodeOperationError:
            return
        versions = {
            uuid: dict(_iter_component_versions(machine, kubelets)) for uuid, machine in machines.items()
        }
        missing_components = [
            f"{machines[uuid].hostname}/{component}"
            for uuid in versions
            for component in (COMPONENT_IMAGES if uuid in control_planes else (KUBELET,))
            if component not in versions[uuid]
        ]
        steps = [
            (uuid, component)
            for component in COMPONENT_IMAGES
            for uuid in sorted(versions, key=lambda uuid: machines[uuid].hostname)
            if versions[uuid].get(component, target_version) != target_version
        ]
        unlocked_steps = [step for step in steps if not is_machine_locked(self._store, step[0])]
        if not steps and not missing_components:
            self._last_completed_version = target_version
            self._publish_status(PHASE_DONE, target_version)
        elif target_version == self._last_completed_version:
            for uuid, component in steps:
                self._patch(uuid, component, target_version)
            self._publish_status(PHASE_REVERTING, target_version, "", "reverting the change")
        elif missing_components:
            self._publish_status(
                PHASE_UPGRADING, target_version, f"{', '.join(missing_components)} not ready"
            )
        elif not unlocked_steps:
            self._publish_status(PHASE_UPGRADING, target_version, "waiting for a machine to be unlocked")
        else:
            uuid, component = unlocked_steps[0]
            self._patch(uuid, component, target_version)
            step = f"{machines[uuid].hostname}: updating {component} to {target_version.removeprefix('v')}"
            self._publish_status(PHASE_UPGRADING, target_version, "waiting for a restart", step)

    def _patch(self, uuid: str, component: str, target_version: str) -> None:
        """Set a component's images through the machine's system config patch."""
        images = self._images.setdefault(uuid, {})
        for part, section, image in COMPONENT_IMAGES[component]:
            images.setdefault(part, {}).setdefault(section, {})["image"] = f"{image}:{target_version}"
        labels = {types.LABEL_CLUSTER: self._name, types.LABEL_MACHINE: uuid, types.LABEL_SYSTEM_PATCH: ""}
        status = self._store.spec(types.CLUSTER_STATUS, self._name)
        documents = adapt_patch([images], status.initial_talos_version if status else "")
        data = pb.ConfigPatchSpec(data=yaml_text.dump_all(documents))
        self._store.put(
            types.CONFIG_PATCH, f"900-cm-{uuid}-kubernetes-upgrade", data, labels=labels, owner=OWNER
        )

    def forget(self, uuid: str) -> None:
        """Remove the patch of a machine that has left the cluster."""
        self._images.pop(uuid, None)
        self._store.remove(types.CONFIG_PATCH, f"900-cm-{uuid}-kubernetes-upgrade")

    def _publish_status(self, phase: int, target_version: str, status: str = "", step: str = "") -> None:
        self._phase = phase
        spec = pb.KubernetesUpgradeStatusSpec(
            phase=phase,
            status=status,
            step=step,
            last_upgrade_version=self._last_completed_version.removeprefix("v"),
            current_upgrade_version=target_version.removeprefix("v") if phase == PHASE_UPGRADING else "",
        )
        self._store.put(types.KUBERNETES_UPGRADE_STATUS, self._name, spec)


def _iter_component_versions(
    machine: MachineProtocol, kubelets: Mapping[str, str]
) -> Iterator[tuple[str, str]]:
    """Yield the name and version of a machine's kubelet, if ready, and of its static pods."""
    if machine.hostname in kubelets:
        yield KUBELET, kubelets[machine.hostname]
    for spec in machine.store.specs(STATIC_POD_STATUS).values():
        for container in spec.pod_status["containerStatuses"]:
            yield str(container["name"]), str(container["image"]).rpartition(":")[2]
