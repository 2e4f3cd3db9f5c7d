"""The emulated Omni's cluster controller, which configures machines, bootstraps etcd, tears down resources and
publishes status.

A cluster's nodes are grouped in machine sets. A Link is the resource for a machine's tunnel to Omni.
"""

import asyncio
import hashlib
import time
from dataclasses import replace
from typing import Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.omni.clusters.ca_rotation import CaRotationController
from meshlab.emulate.omni.clusters.etcd_audit import EtcdAudit
from meshlab.emulate.omni.clusters.kubernetes_upgrade import KubernetesUpgradeController
from meshlab.emulate.omni.clusters.nodes import OmniNodeClient
from meshlab.emulate.omni.clusters.talos_upgrade import TalosUpgradeController
from meshlab.emulate.omni.kubernetes_proxy import KubernetesBackend
from meshlab.emulate.omni.machine_classes import allocate
from meshlab.emulate.omni.machines import FINALIZER, MachineRegistry
from meshlab.emulate.omni.validation import is_cluster_locked, is_machine_locked
from meshlab.emulate.omni.versions import read_release
from meshlab.emulate.talos.api.config_calls import list_changes_needing_reboot
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.emulate.talos.request import LifecycleRequest
from meshlab.live import yaml_text
from meshlab.live._generated import omni_specs_pb2
from meshlab.live.omni import resources as types
from meshlab.live.talos.config_schema.documents import OMNI_KINDS, split_v1alpha1
from meshlab.live.talos.config_schema.minors import get_nearest_minor
from meshlab.live.talos.config_schema.validation import ConfigError
from meshlab.live.talos.machine_config import generate_machine_config
from meshlab.live.talos.patch import apply_patches
from meshlab.live.talos.resources import ResourceType
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.settings import ClusterSettings, NodeSettings

pb: Any = omni_specs_pb2

MACHINE_STAGE_CODES = {
    "booting": 1,
    "installing": 2,
    "maintenance": 3,
    "running": 4,
    "rebooting": 7,
    "shutting down": 8,
    "resetting": 5,
    "upgrading": 6,
    "off": 11,
}
CLUSTER_PHASE_SCALING_UP = 1
CLUSTER_PHASE_RUNNING = 3
CLUSTER_PHASE_DESTROYING = 4
MACHINE_SET_PHASE_SCALING_UP = 1
MACHINE_SET_PHASE_RUNNING = 3
REMOVAL_GRACE_S = 1.0
"""How long Omni keeps trying to reach a machine whose Link was removed (10 s in real Omni)."""


class OmniCluster:
    """Reconciles one Omni-managed cluster."""

    def __init__(
        self, name: str, store: ResourceStore, machines: MachineRegistry, nodes: OmniNodeClient
    ) -> None:
        self.name = name
        self.talos_upgrade = TalosUpgradeController(name, store, nodes)
        self.kubernetes_upgrade = KubernetesUpgradeController(name, store, nodes)
        self._audit = EtcdAudit()
        self._initial_talos_version = ""
        self._initial_kubernetes_versions: dict[str, str] = {}
        self._ca_rotation: CaRotationController | None = None
        self._store = store
        self._machines = machines
        self._applied_configs: dict[str, str] = {}
        self._config_cache: dict[str, tuple[tuple[object, ...], str]] = {}
        self._errors: dict[str, str] = {}
        """The last configuration error, by machine UUID."""
        self._cascaded_ids: set[str] = set()
        """IDs of the resources whose teardown Omni started, and which it must therefore destroy."""
        self._former_machine_sets: dict[str, str] = {}
        """The former machine set of each removed machine that is waiting to be reset, by UUID."""
        self._release_deadlines: dict[str, float] = {}
        """The monotonic time at which to release each machine whose Link was removed."""

    @property
    def bundle(self) -> SecretsBundle | None:
        """The cluster's latest secrets; None until they are generated."""
        return self._ca_rotation.bundle if self._ca_rotation else None

    def get_kubernetes_backend(self) -> KubernetesBackend | None:
        """Return the proxy backend, or None if no control-plane node is reachable."""
        roles = self.get_node_roles()
        control_planes = [
            self._machines[uuid]
            for uuid, role in roles.items()
            if role == "controlplane" and uuid in self._machines
        ]
        addresses = [
            machine.hardware.address
            for machine in control_planes
            if machine.powered and machine.siderolink_address
        ]
        return KubernetesBackend(addresses, self.bundle) if self.bundle is not None and addresses else None

    def get_node_roles(self) -> dict[str, str]:
        """Return the role of each machine by UUID, excluding machines that are being removed."""
        roles = {}
        for node in self._list_resources(types.MACHINE_SET_NODE):
            if node.metadata.phase == "running":
                is_control_plane = types.LABEL_CONTROL_PLANE in node.metadata.labels
                roles[node.metadata.id] = "controlplane" if is_control_plane else "worker"
        return roles

    def _list_resources(self, kind: ResourceType) -> list[Any]:
        """Return this cluster's resources of a type."""
        resources = self._store.list("default", kind.name)
        return [
            resource
            for resource in resources
            if resource.metadata.labels.get(types.LABEL_CLUSTER) == self.name
        ]

    @property
    def _is_tearing_down(self) -> bool:
        cluster = self._store.get(types.CLUSTER, self.name)
        return cluster is None or cluster.metadata.phase != "running"

    async def reconcile(self) -> None:
        """Move the machines one step towards the desired state and publish the status."""
        if not self._initial_talos_version and (spec := self._store.spec(types.CLUSTER, self.name)):
            self._initial_talos_version = spec.talos_version
        if self._ca_rotation is None:
            self._ca_rotation = CaRotationController(
                self.name, self._store, await asyncio.to_thread(SecretsBundle.generate)
            )
        if not self._is_tearing_down:
            for machine_set in self._list_resources(types.MACHINE_SET):
                self._cascade_teardown(allocate(self._store, machine_set))
        nodes = self.get_node_roles()
        for uuid, role in nodes.items():
            machine = self._machines.get(uuid) if uuid not in self._machines.former_clusters else None
            if machine is not None and machine.powered and machine.siderolink_address:
                await self._configure(machine, role, nodes)
        if not self._is_tearing_down:
            control_planes = frozenset(uuid for uuid, role in nodes.items() if role == "controlplane")
            joined_machines = {uuid: self._machines[uuid] for uuid in nodes if uuid in self._machines}
            await self.talos_upgrade.reconcile(joined_machines, control_planes)
            self._ca_rotation.reconcile(joined_machines, control_planes)
            await self._audit.reconcile(
                [joined_machines[uuid] for uuid in control_planes if uuid in joined_machines]
            )
            await self.kubernetes_upgrade.reconcile(
                joined_machines, control_planes, self._are_nodes_ready(nodes)
            )
        self._reconcile_teardown()
        self._bootstrap(nodes)
        self._publish(nodes)

    async def stop(self) -> None:
        """Cancel any upgrade in progress. The machines keep running."""
        await self.talos_upgrade.stop()

    def _are_nodes_ready(self, nodes: dict[str, str]) -> bool:
        machines = [self._machines.get(uuid) for uuid in nodes]
        return all(
            machine is not None and machine.stage == "running" and machine.ready for machine in machines
        )

    def _reconcile_teardown(self) -> None:
        """Clean up deleted resources: machines first, then machine sets, then the cluster and its patches."""
        if self._is_tearing_down:
            self._cascade_teardown(self._list_resources(types.MACHINE_SET))
        sets = self._list_resources(types.MACHINE_SET)
        deleted_sets = {resource.metadata.id for resource in sets if resource.metadata.phase != "running"}
        nodes = self._list_resources(types.MACHINE_SET_NODE)
        self._cascade_teardown(
            [node for node in nodes if node.metadata.labels.get(types.LABEL_MACHINE_SET) in deleted_sets]
        )
        for node in self._list_resources(types.MACHINE_SET_NODE):
            if node.metadata.phase != "running":  # the resource is released now, the machine after its reset
                self._former_machine_sets[node.metadata.id] = node.metadata.labels[types.LABEL_MACHINE_SET]
                self._machines.former_clusters[node.metadata.id] = self.name
                self._finalize(types.MACHINE_SET_NODE, node.metadata.id)
        for uuid in list(self._former_machine_sets):
            self._release(uuid)
        occupied_sets = {
            resource.metadata.labels.get(types.LABEL_MACHINE_SET)
            for resource in self._list_resources(types.MACHINE_SET_NODE)
        }
        occupied_sets.update(self._former_machine_sets.values())
        for id in deleted_sets - occupied_sets:
            self._store.remove(types.MACHINE_SET_STATUS, id)
            self._finalize(types.MACHINE_SET, id)
        if self._is_tearing_down and not self._list_resources(types.MACHINE_SET):
            for kind in (types.CONFIG_PATCH, types.EXTENSIONS):
                for resource in self._list_resources(kind):
                    self._store.remove(kind, resource.metadata.id)
            self._finalize(types.CLUSTER, self.name)

    def _cascade_teardown(self, resources: list[Any]) -> None:
        """Tear down dependent resources, which Omni itself destroys after cleanup."""
        for resource in resources:
            if resource.metadata.phase == "running":
                self._cascaded_ids.add(resource.metadata.id)
                self._store.teardown(self._store.kinds[resource.metadata.type], resource.metadata.id)

    def _finalize(self, kind: ResourceType, id: str) -> None:
        """Remove the finalizer. Destroy the resource only if Omni, not a client, started the teardown."""
        self._store.remove_finalizer(kind, id, FINALIZER)
        if id in self._cascaded_ids:
            self._cascaded_ids.discard(id)
            self._store.remove(kind, id)

    def _release(self, uuid: str) -> None:
        """Reset a removed machine. Release it after the reset, or a grace period after its Link is removed."""
        machine = self._machines.get(uuid)
        if machine is None:
            now = time.monotonic()
            deadline = self._release_deadlines.setdefault(uuid, time.monotonic() + REMOVAL_GRACE_S)
            if now < deadline:
                return
        if machine is not None and (machine.config is not None or not machine.siderolink_address):
            if machine.powered and machine.siderolink_address and machine.busy is None:
                removing_all = self._is_tearing_down or not self.get_node_roles()
                wipe = frozenset({"STATE", "EPHEMERAL", "ETCD"})
                machine.request(LifecycleRequest("reset", "omni", graceful=not removing_all, wipe=wipe))
            return
        self._applied_configs.pop(uuid, None)
        self._initial_kubernetes_versions.pop(uuid, None)
        self.kubernetes_upgrade.forget(uuid)
        self._store.remove(types.CLUSTER_MACHINE_STATUS, uuid)
        self._store.remove(types.CONFIG_STATUS, uuid)
        self._machines.former_clusters.pop(uuid, None)
        self._release_deadlines.pop(uuid, None)
        del self._former_machine_sets[uuid]

    def _build_settings(self, nodes: dict[str, str]) -> ClusterSettings | None:
        spec = self._store.spec(types.CLUSTER, self.name)
        bootstrap_node = self._find_bootstrap_node(nodes)
        if spec is None or bootstrap_node is None:
            return None
        return ClusterSettings(
            self.name,
            f"https://{bootstrap_node.hardware.address}:6443",
            talos_version=f"v{spec.talos_version}",
            kubernetes_version=f"v{spec.kubernetes_version}",
            kubespan=None,
        )

    def _find_bootstrap_node(self, nodes: dict[str, str]) -> MachineProtocol | None:
        """Return the control-plane node with the lowest UUID, so that the choice is stable."""
        uuids = sorted(
            uuid for uuid, role in nodes.items() if role == "controlplane" and uuid in self._machines
        )
        return self._machines[uuids[0]] if uuids else None

    async def _configure(self, machine: MachineProtocol, role: Any, nodes: dict[str, str]) -> None:
        settings = self._build_settings(nodes)
        if settings is None or not _accepts_config(machine) or self.talos_upgrade.needs_upgrade(machine):
            return
        uuid = machine.hardware.uuid
        if is_cluster_locked(self._store, self.name):
            return
        if uuid in self._applied_configs and is_machine_locked(self._store, uuid):  # A first config passes.
            return
        # Keep the version that the machine joined with. Upgrades patch its components individually.
        version = self._initial_kubernetes_versions.setdefault(uuid, settings.kubernetes_version)
        settings = replace(settings, kubernetes_version=version)
        selection = self._store.spec(types.INSTALL_DISK, uuid)
        # The installed system boots with its schematic's arguments. From 1.13, Omni adds those for joining.
        if uuid in self._machines.schematics and read_release(self._store) < (1, 13):
            machine.hardware = replace(machine.hardware, kernel_arguments=self._machines.schematics[uuid])
        node = NodeSettings(
            role,
            hostname=machine.name,
            install_disk=selection.disk if selection else f"/dev/{machine.hardware.disks[0].name}",
            install_image=self.talos_upgrade.get_installer(machine),
        )
        try:
            text = await self._get_config(uuid, settings, node)
            if not _accepts_config(machine):
                return
            if self._applied_configs.get(uuid) != text or machine.config is None:
                self._apply_config(machine, text)
            self._errors.pop(uuid, None)
        except (ConfigError, ValueError) as error:
            self._errors[uuid] = str(error)

    def _apply_config(self, machine: MachineProtocol, text: str) -> None:
        """Apply a config in auto mode, without a drain. After a reboot, applying it again confirms it.

        Source: Omni b1ea5df2, ``machineconfig/status.go``.
        """
        uuid = machine.hardware.uuid
        if (
            machine.config is not None
            and get_nearest_minor(machine.talos_version).reboots_to_apply
            and list_changes_needing_reboot(machine.config, machine.validate_config(text))
        ):
            self._applied_configs.pop(uuid, None)
            machine.save_config(text)
            machine.request(LifecycleRequest("reboot", "omni"))
            return
        machine.configure(text)
        self._applied_configs[uuid] = text
        digest = hashlib.sha256(text.encode()).hexdigest()
        status = pb.ClusterMachineConfigStatusSpec(cluster_machine_config_sha256=digest)
        self._store.put(types.CONFIG_STATUS, uuid, status, labels={types.LABEL_CLUSTER: self.name})

    async def _get_config(self, uuid: str, settings: ClusterSettings, node: NodeSettings) -> str:
        """Return a machine's configuration, regenerating it in a thread when its inputs change.

        The event loop carries all emulated traffic, and rendering six configurations in it would exceed etcd's
        election timeout.
        """
        patches = self._list_patches(uuid)
        assert self._ca_rotation is not None
        inputs = (self._ca_rotation.get_bundle(uuid), settings, node, patches, self._initial_talos_version)
        cached = self._config_cache.get(uuid)
        if cached is None or cached[0] != inputs:
            cached = inputs, await asyncio.to_thread(_render_config, *inputs)
            self._config_cache[uuid] = cached
        return cached[1]

    def _list_patches(self, uuid: str) -> list[str]:
        node = self._store.get(types.MACHINE_SET_NODE, uuid)
        set_id = node.metadata.labels.get(types.LABEL_MACHINE_SET) if node is not None else None
        # Omni applies them from the widest scope to the narrowest, and in order of id within a scope.
        resources = self._store.list("default", types.CONFIG_PATCH.name)
        machine_patches = [
            resource
            for resource in resources
            if resource.metadata.labels.get(types.LABEL_OWN_MACHINE) == uuid
        ]
        cluster_patches = []
        for patch in self._list_resources(types.CONFIG_PATCH):
            labels = patch.metadata.labels
            matches_set = labels.get(types.LABEL_MACHINE_SET, set_id) == set_id
            matches_machine = labels.get(types.LABEL_MACHINE, uuid) == uuid
            if types.LABEL_OWN_MACHINE not in labels and matches_set and matches_machine:
                cluster_patches.append(patch)
        narrowest_first = (types.LABEL_MACHINE, types.LABEL_MACHINE_SET)
        cluster_patches.sort(key=lambda patch: [label in patch.metadata.labels for label in narrowest_first])
        return [
            pb.ConfigPatchSpec.FromString(patch.spec.proto_spec).data
            for patch in (*cluster_patches, *machine_patches)
        ]

    def _bootstrap(self, nodes: dict[str, str]) -> None:
        status = self._store.spec(types.CLUSTER_BOOTSTRAP_STATUS, self.name)
        bootstrap_node = self._find_bootstrap_node(nodes)
        if bootstrap_node is None or self._is_tearing_down or (status is not None and status.bootstrapped):
            return
        etcd = bootstrap_node.etcd
        if (
            etcd is not None
            and bootstrap_node.stage in ("booting", "running")
            and not etcd.has_data
            and not etcd.running
        ):
            etcd.bootstrap()
            bootstrap_status = pb.ClusterBootstrapStatusSpec(bootstrapped=True)
            self._store.put(types.CLUSTER_BOOTSTRAP_STATUS, self.name, bootstrap_status)

    def _publish(self, nodes: dict[str, str]) -> None:
        joined_machines = {uuid: self._machines[uuid] for uuid in nodes if uuid in self._machines}
        installed_machines = [
            machine
            for uuid, machine in joined_machines.items()
            if uuid in self._machines.persistent_token_uuids
        ]
        healthy_machines = [
            machine for machine in installed_machines if machine.stage == "running" and machine.ready
        ]
        for uuid, machine in joined_machines.items():
            spec = pb.ClusterMachineStatusSpec(
                ready=machine in healthy_machines,
                stage=MACHINE_STAGE_CODES[machine.stage],
                config_up_to_date=uuid in self._applied_configs
                and uuid not in self._errors
                and not self.talos_upgrade.needs_upgrade(machine),
                last_config_error=self._errors.get(uuid, "") or self.talos_upgrade.errors.get(uuid, ""),
                management_address=machine.hardware.address,
            )
            self._store.put(types.CLUSTER_MACHINE_STATUS, uuid, spec, labels={types.LABEL_CLUSTER: self.name})
        # As in Omni, a cluster briefly reports ready before its machines are counted.
        ready = bool(self._list_resources(types.MACHINE_SET)) and len(healthy_machines) == len(nodes)
        control_planes = [uuid for uuid, role in nodes.items() if role == "controlplane"]
        active_phase = CLUSTER_PHASE_RUNNING if ready else CLUSTER_PHASE_SCALING_UP
        status = pb.ClusterStatusSpec(
            available=any(
                joined_machines[uuid] in healthy_machines
                for uuid in control_planes
                if uuid in joined_machines
            ),
            machines={
                "total": len(nodes),
                "healthy": len(healthy_machines),
                "connected": sum(self._machines.is_connected(uuid) for uuid in joined_machines),
                "requested": len(nodes),
            },
            phase=CLUSTER_PHASE_DESTROYING if self._is_tearing_down else active_phase,
            ready=ready,
            initial_talos_version=self._initial_talos_version,
            controlplaneReady=bool(control_planes)
            and all(joined_machines.get(uuid) in healthy_machines for uuid in control_planes),
        )
        self._store.put(types.CLUSTER_STATUS, self.name, status)
        for machine_set in self._list_resources(types.MACHINE_SET):
            self._publish_set(machine_set, healthy_machines)

    def _publish_set(self, machine_set: Any, healthy_machines: list[MachineProtocol]) -> None:
        """Publish the status of a machine set."""
        id = machine_set.metadata.id
        nodes = self._list_resources(types.MACHINE_SET_NODE)
        members = [
            node.metadata.id for node in nodes if node.metadata.labels.get(types.LABEL_MACHINE_SET) == id
        ]
        healthy_members = [uuid for uuid in members if self._machines.get(uuid) in healthy_machines]
        connected_count = sum(
            uuid in self._machines and self._machines.is_connected(uuid) for uuid in members
        )
        ready = len(healthy_members) == len(members)
        spec = pb.MachineSetStatusSpec(
            phase=MACHINE_SET_PHASE_RUNNING if ready else MACHINE_SET_PHASE_SCALING_UP,
            ready=ready,
            machines={
                "total": len(members),
                "healthy": len(healthy_members),
                "connected": connected_count,
                "requested": len(members),
            },
        )
        self._store.put(types.MACHINE_SET_STATUS, id, spec, labels=dict(machine_set.metadata.labels))


def _render_config(
    bundle: SecretsBundle,
    settings: ClusterSettings,
    node: NodeSettings,
    patches: list[str],
    initial_version: str,
) -> str:
    """Generate a config in the layout of the Talos version that the cluster was created with, and patch it."""
    text = generate_machine_config(bundle, settings, node).reveal()
    if get_nearest_minor(initial_version).generates_kubernetes_documents:
        text = yaml_text.dump_all(split_v1alpha1(yaml_text.load_all(text), OMNI_KINDS))
    return apply_patches(text, patches)


def _accepts_config(machine: MachineProtocol) -> bool:
    in_maintenance = machine.stage == "maintenance"
    is_running = machine.config is not None and machine.stage in ("booting", "running")
    return (in_maintenance or is_running) and machine.busy is None
