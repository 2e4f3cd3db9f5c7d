"""Render a topology as an Omni cluster template, in the format of ``omnictl cluster template``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.omni import machine_labels
from meshlab.live.omni.template import DesiredResource
from meshlab.live.talos.config_schema.documents import adapt_cluster_patches, adapt_patch
from meshlab.live.talos.config_schema.minors import get_nearest_minor
from meshlab.live.talos.machine_config import (
    build_flannel_patch,
)
from meshlab.live.talos.patch import apply_patch_document
from meshlab.provision.plan.machine_settings import PlannedCluster, PlannedNode
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.omni.extensions import SystemExtensions
from meshlab.provision.systems.talos.patches.generated import (
    build_cluster_patch,
    build_control_plane_patch,
    build_machine_patch,
)

Document = dict[str, Any]
USER_PATCH_NAME = "user-meshlab"
"""The end of the id of each of the user's patches in Omni."""


@dataclass(frozen=True, kw_only=True)
class ClusterTemplate:
    """What a cluster in Omni is made from.

    Attributes
    ----------
    cluster, nodes
        The same settings as in direct mode. The nodes are by name.
    disk_encryption
        Whether the system volumes are encrypted, with keys that Omni stores.
    backup_every_s
        The interval of etcd backups; 0 if there are none.
    workers_at_once
        How many workers Omni may update together; 0 for its default of one.
    classes
        The group of each worker that is in a machine class.
    """

    cluster: PlannedCluster
    disk_encryption: bool
    backup_every_s: int = setting(key="backup_every", default=0)
    workers_at_once: int = 0
    extensions: SystemExtensions = setting(inline=True, default_factory=SystemExtensions)
    classes: dict[str, str] = field(default_factory=dict)
    nodes: dict[str, PlannedNode]

    @property
    def groups(self) -> list[str]:
        """The groups that have a machine class."""
        return sorted(set(self.classes.values()))

    @property
    def layout_version(self) -> str:
        """The Talos version in whose layout Omni generates the machine configs."""
        return self.cluster.initial_talos_version or self.cluster.talos_version


def render_template(
    template: ClusterTemplate,
    machines: Mapping[str, str],
    config_contract: str = "",
    user_patches: Mapping[str, Sequence[str]] | None = None,
) -> str:
    """Return the cluster template as YAML. `machines` has the Omni UUID of each machine, by name.

    A `config_contract`, such as ``v1.14``, makes Omni 1.15 or later generate the configs in that version's layout.
    `user_patches` has the texts of each machine's patches, by name. The members of a class must have the same ones.
    """
    user_patches = user_patches or {}
    cluster = template.cluster.to_talos()
    nodes = {name: node.to_talos() for name, node in template.nodes.items() if name not in template.classes}

    def list_uuids(role: str) -> list[str]:
        return [machines[name] for name, node in nodes.items() if node.role == role]

    initial_version = template.layout_version
    cluster_patch, control_plane_patch = adapt_cluster_patches(
        build_cluster_patch(cluster), build_control_plane_patch(cluster), initial_version
    )
    for document in build_flannel_patch(cluster):
        if not get_nearest_minor(initial_version).generates_kubernetes_documents:
            raise StepFailed(
                f"Omni keeps the config layout of Talos {initial_version}, with which it created this cluster. That"
                " layout cannot set flannel's MTU: remove `networks.pod-mtu`",
                "needs-you",
            )
        control_plane_patch = apply_patch_document(control_plane_patch, document)
    strategies: Document = {}
    if template.workers_at_once:
        strategies = {
            f"{action}Strategy": {"type": "Rolling", "rolling": {"maxParallelism": template.workers_at_once}}
            for action in ("update", "upgrade")
        }
    documents: list[Document] = [
        _build_cluster_document(template, config_contract) | _build_inline_patches(cluster_patch),
        {
            "kind": "ControlPlane",
            "machines": list_uuids("controlplane"),
            **_build_inline_patches(control_plane_patch),
        },
        {"kind": "Workers", "machines": list_uuids("worker"), **strategies},
    ]
    for group in template.groups:
        machine_class = {"name": f"{cluster.name}-{group}", "size": "unlimited"}
        member = next(name for name, other in template.classes.items() if other == group)
        documents.append(
            {
                "kind": "Workers",
                "name": get_machine_set_name(group),
                "machineClass": machine_class,
                **strategies,
                **_build_inline_patches([], user_patches.get(member, ())),
            }
        )
    for name, node in nodes.items():
        machine: Document = {"kind": "Machine", "name": machines[name]}
        # Cloud images are preinstalled, so Omni finds the disk regardless of its name in the spec.
        if node.install_disk:
            machine["install"] = {"disk": node.install_disk}
        if name in template.extensions.by_machine:
            machine["systemExtensions"] = list(template.extensions.by_machine[name])
        patch = adapt_patch(build_machine_patch(node), initial_version)
        documents.append(machine | _build_inline_patches(patch, user_patches.get(name, ())))
    return yaml_text.dump_all(documents)


def _build_cluster_document(template: ClusterTemplate, config_contract: str) -> Document:
    document: Document = {
        "kind": "Cluster",
        "name": template.cluster.name,
        "kubernetes": {"version": template.cluster.kubernetes_version},
        "talos": {"version": template.cluster.talos_version},
    }
    if config_contract:
        document["talos"]["configContract"] = config_contract
    features: Document = {}
    if template.disk_encryption:
        features["diskEncryption"] = True
    if template.backup_every_s:
        features["backupConfiguration"] = {"interval": f"{template.backup_every_s}s"}
    if features:
        document["features"] = features
    if template.extensions.shared:
        document["systemExtensions"] = list(template.extensions.shared)
    return document


def get_machine_set_name(group: str) -> str:
    """Return the template's name for the worker set of a machine class."""
    return f"class-{group}"


def build_extra_resources(template: ClusterTemplate, machines: Mapping[str, str]) -> list[DesiredResource]:
    """Return the machine classes, patches and labels that a template cannot express. See `render_template`."""
    cluster = template.cluster.name
    resources = [
        machine_labels.build_machine_class(cluster, f"{cluster}-{group}") for group in template.groups
    ]
    for name, uuid in machines.items():
        machine_class = ""
        if name in template.classes:
            machine_class = f"{cluster}-{template.classes[name]}"
            node = template.nodes[name].to_talos()
            documents = build_machine_patch(node)
            if node.install_disk:
                documents[0]["machine"]["install"] = {"disk": node.install_disk}
            text = yaml_text.dump_all(adapt_patch(documents, template.layout_version))
            resources.append(machine_labels.build_patch(cluster, uuid, text))
        resources.append(machine_labels.build_labels(cluster, uuid, name, machine_class))
    return resources


def _build_inline_patches(documents: list[Document], user_patches: Sequence[str] = ()) -> Document:
    """Return meshlab's patch and the user's, serialized, because another tool might serialize them differently."""
    patches = [{"name": "meshlab", "inline": yaml_text.dump_all(documents)}] if documents else []
    patches += [{"name": USER_PATCH_NAME, "inline": text} for text in user_patches]
    return {"patches": patches} if patches else {}
