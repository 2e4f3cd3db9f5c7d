"""The system extensions of a cluster in Omni.

A machine's own ``ExtensionsConfiguration`` replaces the cluster's, and any change makes Omni reinstall the machines
(Omni b1ea5df2, ``controllers/omni/machine_extensions.go``).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.clusters import TemplateChange
from meshlab.live.omni.template import DesiredResource, build_extensions
from meshlab.model import Topology
from meshlab.model.spec.talos_options import list_cluster_extensions, resolve_talos_options
from meshlab.provision.plan.settings import setting


@dataclass(frozen=True)
class SystemExtensions:
    """The extensions of the whole cluster, and the complete list of each machine that has more."""

    shared: list[str] = setting(key="extensions", default_factory=list)
    by_machine: dict[str, list[str]] = setting(key="machine_extensions", default_factory=dict)

    @classmethod
    def from_topology(cls, topology: Topology) -> SystemExtensions:
        shared = list_cluster_extensions(topology)
        by_machine = {
            machine.name: list(extensions)
            for machine in topology.machines
            if (extensions := resolve_talos_options(topology, machine).extensions) != shared
        }
        return cls(list(shared), by_machine)


def list_all_extensions(topology: Topology) -> list[str]:
    """Return every extension that the spec gives to any machine."""
    options = (resolve_talos_options(topology, machine) for machine in topology.machines)
    return list(dict.fromkeys(name for option in options for name in option.extensions))


def build_machine_resources(
    cluster: str, extensions: SystemExtensions, uuids: Mapping[str, str]
) -> list[DesiredResource]:
    """Return the configuration of each machine with extensions of its own. `uuids` has the known machines by name."""
    return [
        build_extensions(cluster, names, uuids[machine])
        for machine, names in extensions.by_machine.items()
        if machine in uuids
    ]


def diff_extensions(
    omni: OmniClient, cluster: str, extensions: SystemExtensions, uuids: Mapping[str, str]
) -> list[TemplateChange]:
    """Return the changes that give these machines the spec's extensions. Where it lists none, nothing changes."""
    existing = {item.id: item for item in omni.resources(types.EXTENSIONS, {types.LABEL_CLUSTER: cluster})}
    desired = {item.id: item for item in build_machine_resources(cluster, extensions, uuids)}
    if shared := extensions.shared:
        # A configuration that is left over from an earlier spec would override the cluster's.
        overrides = (build_extensions(cluster, shared, uuid) for uuid in uuids.values())
        desired = {item.id: item for item in overrides if item.id in existing} | desired
        cluster_resource = build_extensions(cluster, shared)
        desired[cluster_resource.id] = cluster_resource
    return [
        TemplateChange(types.EXTENSIONS, item.id, item, existing.get(item.id))
        for item in desired.values()
        if item.id not in existing or set(existing[item.id].spec.extensions) != set(item.spec.extensions)
    ]
