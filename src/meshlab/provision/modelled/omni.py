"""The Omni account of a modelled cluster. A machine's id in Omni is its address."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any, cast

from meshlab.live.omni import install_disks
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.secret import Secret
from meshlab.live.talos.resources import Resource, ResourceType
from meshlab.model import Versions
from meshlab.provision.modelled.cluster import ModelledCluster
from meshlab.provision.modelled.kubernetes import OWNER_ID
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.omni.ownership import add_owner_annotation
from meshlab.provision.systems.omni.rendering import get_machine_set_name
from meshlab.provision.systems.results import MachineResult


class EmptyOmni:
    """The reads of `OmniClient` that planning needs, before a template was synced. It offers the `versions`."""

    def __init__(self, cluster: ModelledCluster, versions: Versions) -> None:
        self._cluster = cluster
        self._versions = versions

    def resources(self, kind: ResourceType, labels: Mapping[str, str] | None = None) -> list[Resource]:
        return []

    def find(self, kind: ResourceType, id: str) -> Resource | None:
        if kind is types.SYS_VERSION:
            return _build(kind, id, backend_api_version=types.INSTALL_DISK_API_VERSION)
        if kind is types.TALOS_VERSION:
            kubernetes = self._versions.kubernetes.removeprefix("v")
            return _build(kind, id, compatible_kubernetes_versions=[kubernetes])
        if kind is types.CLUSTER_STATUS:
            return _build(kind, id, initial_talos_version=self._cluster.initial_talos_version)
        if kind is types.TALOS_EXTENSIONS:  # The catalog is unknown, so no extension is refused.
            return None
        return next((item for item in self.resources(kind) if item.id == id), None)

    get = find

    def machines(self) -> list[Resource]:
        roles = types.MACHINE_STATUS.spec_class
        return [
            _build(
                types.MACHINE_STATUS,
                address,
                cluster=self._cluster.topology.name,
                role=roles.WORKER if running.machine.role == "worker" else roles.CONTROL_PLANE,
                connected=True,
                network={"hostname": running.machine.name, "addresses": [address]},
                schematic={"extensions": running.image.extensions},
            )
            for address, running in self._cluster.machines_by_address.items()
        ]

    def join_config(self) -> Secret[str]:
        return Secret("kind: SideroLinkConfig\napiUrl: https://omni.invalid")

    def audit_log(self, start_date: object) -> tuple[()]:
        return ()


class ModelledOmni(EmptyOmni):
    """An account that has the template of the cluster's last plan."""

    def __init__(self, cluster: ModelledCluster, versions: Versions, context: OperationContext) -> None:
        super().__init__(cluster, versions)
        self._context = context

    def resources(self, kind: ResourceType, labels: Mapping[str, str] | None = None) -> list[Resource]:
        selector = (labels or {}).items()
        return [item for item in self._synced if item.type == kind.name and selector <= item.labels.items()]

    @cached_property
    def _synced(self) -> list[Resource]:
        """What syncing the template to an empty account writes, without the resources of retired machines."""
        steps = self._cluster.steps
        sync: SyncOmniCluster = steps["omni/cluster"].read_operation()
        ids = {name: steps[join_step].declaration.address for name, join_step in sync.joined_by.items()}
        results = {sync.joined_by[name]: MachineResult(uuid=address) for name, address in ids.items()}
        empty = cast(OmniClient, EmptyOmni(self._cluster, self._versions))
        resources = list(self._iter_class_members(sync, ids))
        for change in sync.diff_template(self._context.with_changes(results=results), empty):
            desired = add_owner_annotation(change, OWNER_ID).desired
            assert desired is not None
            written = {"spec": desired.spec, "labels": desired.labels, "annotations": desired.annotations}
            resources.append(replace(_build(change.kind, change.id), **written))
        retired = {address for name, address in ids.items() if name not in self._cluster.machines}
        return [
            item for item in resources if retired.isdisjoint((item.id, install_disks.get_patch_machine(item)))
        ]

    def _iter_class_members(self, sync: SyncOmniCluster, ids: Mapping[str, str]) -> Iterator[Resource]:
        """Omni itself adds the machines of a class to their machine set."""
        cluster = self._cluster.topology.name
        for name, group in sync.template.classes.items():
            labels = {
                types.LABEL_CLUSTER: cluster,
                types.LABEL_MACHINE_SET: f"{cluster}-{get_machine_set_name(group)}",
                types.LABEL_BY_CLASS: "",
            }
            yield replace(_build(types.MACHINE_SET_NODE, ids[name]), labels=labels)


def _build(kind: ResourceType, id: str, **spec: Any) -> Resource:
    return Resource(
        namespace=kind.namespace,
        type=kind.name,
        id=id,
        version="1",
        phase="running",
        spec=kind.spec_class(**spec),
    )
