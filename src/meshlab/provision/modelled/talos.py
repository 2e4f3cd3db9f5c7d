"""The Talos API of one machine of a modelled cluster."""

from collections.abc import Iterator
from contextlib import suppress
from types import SimpleNamespace
from typing import Any, NamedTuple

from meshlab.base.units import parse_kubernetes_quantity
from meshlab.live.secret import Secret
from meshlab.live.talos import image_factory
from meshlab.live.talos.extensions import SCHEMATIC_ENTRY, parse_schematic_id
from meshlab.live.talos.patch import Document, PatchError, apply_patch_document
from meshlab.live.talos.resources import EXTENSION_STATUS, VOLUME_STATUS, ResourceType
from meshlab.live.talos.volume_formats import read_volume_formats
from meshlab.model.chains.replicas import list_replicas
from meshlab.provision.modelled.cluster import ModelledCluster
from meshlab.provision.plan.machine_settings import PlannedNode
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.talos.patches.generated import build_machine_patch
from meshlab.provision.systems.talos.patches.references import list_node_documents

_ETCD_PEER_PORT = 2380


class _Resource(NamedTuple):
    """The parts of a Talos resource that the planner reads."""

    id: str
    data: dict[str, Any]


class ModelledTalos:
    """The reads of `TalosClient` that planning needs. A machine that is not a member yet has empty disks, and has
    booted the cluster's Talos version.
    """

    def __init__(self, cluster: ModelledCluster, address: str, context: OperationContext) -> None:
        self._cluster = cluster
        self._address = address
        self._context = context

    def talos_version(self) -> str:
        running = self._cluster.machines_by_address.get(self._address)
        return running.talos_version if running else self._cluster.topology.versions.talos

    def machine_configuration(self) -> Secret[str]:
        name = self._cluster.machines_by_address[self._address].machine.name
        step = self._cluster.steps.get(f"talos/{name}-config")
        return step.read_operation().generate_config(self._context) if step else Secret("")

    def etcd_status(self) -> Any:
        return SimpleNamespace(
            leader=self._cluster.topology.control_plane[0].address, member_id=self._address
        )

    def etcd_member_list(self, *, query_local: bool) -> Any:
        machines = (running.machine for running in self._cluster.machines.values())
        return [
            SimpleNamespace(
                id=number,
                hostname=machine.name,
                peer_urls=[f"https://{machine.address}:{_ETCD_PEER_PORT}"],
                is_learner=False,
            )
            for number, machine in enumerate(machines)
            if machine.role == "control-plane"
        ]

    def etcd_alarms(self) -> tuple[()]:
        return ()

    def mounts(self) -> tuple[()]:
        return ()

    def list_directory(self, path: str) -> dict[str, bool]:
        """The only data on a machine is that of its PersistentVolumes."""
        return {}

    def list(self, kind: ResourceType) -> tuple[_Resource, ...]:
        running = self._cluster.machines_by_address.get(self._address)
        if running is None:
            return ()
        if kind is VOLUME_STATUS and running.node:
            return tuple(self._iter_volumes(running.node))
        if kind is not EXTENSION_STATUS:
            return ()
        schematic = parse_schematic_id(running.image.installer_image)
        if running.image.extensions and not schematic:
            schematic = image_factory.compute_schematic_id(running.image.extensions)
        return (_Resource(SCHEMATIC_ENTRY, {"metadata": {"name": SCHEMATIC_ENTRY, "version": schematic}}),)

    def _iter_volumes(self, node: PlannedNode) -> Iterator[_Resource]:
        """Yield the status of each volume that the machine's config has created."""
        documents: list[Document] = []
        for document in (*build_machine_patch(node.to_talos()), *list_node_documents([node])):
            # A patch can delete one of Talos's defaults, which these documents lack.
            with suppress(PatchError):
                documents = apply_patch_document(documents, document)
        sizes = self._list_partition_sizes(node)
        for volume, volume_format in read_volume_formats(documents).items():
            status = {
                "phase": "ready",
                "size": sizes.get(volume.removeprefix("u-"), 0),
                "filesystem": volume_format.filesystem,
                "type": volume_format.type,
            }
            # Omni adds its keys itself: to the system volumes, and to the user volumes of the spec.
            has_omni_key = node.encrypt_volumes and (volume.isupper() or volume.removeprefix("u-") in sizes)
            if volume_format.encrypted or has_omni_key:
                key_types = [key.type for key in volume_format.keys] or ["kms"]
                status |= {"encryptionProvider": "luks2", "configuredEncryptionKeys": key_types}
            yield _Resource(volume, status)

    def _list_partition_sizes(self, node: PlannedNode) -> dict[str, int]:
        """Return the bytes of the spec's user volumes by name. One without a limit has filled its disk."""
        topology = self._cluster.topology
        disk_sizes: dict[str, float] = {}
        for workload in topology.workloads:
            if not (workload.is_blockchain and node.hostname in workload.machines):
                continue
            replica = next(
                item for item in list_replicas(topology, workload) if item.machine == node.hostname
            )
            disk_sizes |= {volume.user_volume: volume.disk.size for volume in replica.volumes if volume.disk}
        sizes = {}
        for volume in node.user_volumes:
            limit = parse_kubernetes_quantity((volume.max_size or "").removesuffix("B"))
            sizes[volume.name] = int(limit or disk_sizes.get(volume.name, 0))
        return sizes
