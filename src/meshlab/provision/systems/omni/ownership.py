"""Decide which Omni resources meshlab owns, and sync a cluster template without undoing other people's changes.

A "state" is a cluster's local journal and secret store. Each has an owner id that marks the resources it creates.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from copy import deepcopy
from dataclasses import replace
from typing import Any

from meshlab.live.omni import machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.clusters import TemplateChange, is_up_to_date
from meshlab.live.omni.template import DesiredResource
from meshlab.live.talos.resources import Resource
from meshlab.provision.state.ownership import OWNER_ANNOTATION, LiveResource, Ownership
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.calls import connect_to_omni
from meshlab.provision.systems.omni.rendering import ClusterTemplate, get_machine_set_name

OWNED_TYPES = {
    types.CLUSTER.name: "cluster",
    types.CONFIG_PATCH.name: "config patch",
    types.MACHINE_SET.name: "machine set",
    types.MACHINE_CLASS.name: "machine class",
    types.EXTENSIONS.name: "extensions configuration",
    types.INSTALL_DISK.name: "install disk selection",
}
"""The types that carry an owner id. A node belongs to its machine set, and machine labels are shared by key."""
_MANAGED_FIELDS = {
    types.CLUSTER.name: ("talos_version", "kubernetes_version", "backup_configuration"),
    types.MACHINE_SET.name: (
        "machine_allocation",
        "update_strategy",
        "update_strategy_config",
        "upgrade_strategy",
        "upgrade_strategy_config",
    ),
}
"""The fields that meshlab manages, for the types whose other fields it must preserve."""
_SCOPE_LABELS = (types.LABEL_MACHINE_SET, types.LABEL_MACHINE, types.LABEL_CONTROL_PLANE, types.LABEL_WORKER)


def classify(ownership: Ownership, item: Resource) -> LiveResource:
    """Decide whether a resource is owned. Omni's ids are names, so the creation time is part of the unique id."""
    created = int(item.created.timestamp() * 1000) if item.created else ""
    return ownership.classify(
        f"Omni {OWNED_TYPES[item.type]} {item.id}",
        f"{item.type}/{item.id}@{created}",
        item.annotations.get(OWNER_ANNOTATION, ""),
        legacy=ownership.created_by_legacy_step("omni/cluster", item.created),
    )


def get_cluster_names(context: OperationContext) -> list[str]:
    """Return the cluster's name in the spec and, if it differs, in a bound talosconfig."""
    bound = context.target.clients.talos if context.target.clients else None
    return sorted({context.cluster, bound.cluster if bound and bound.cluster else context.cluster})


def find_omni_cluster(context: OperationContext) -> list[LiveResource]:
    """Return the cluster that calls to or through Omni would reach, if it exists."""
    with connect_to_omni(context, "reading the cluster in Omni") as omni:
        resources = [omni.find(types.CLUSTER, name) for name in get_cluster_names(context)]
    return [classify(context.ownership, cluster) for cluster in resources if cluster is not None]


def find_template_resources(
    context: OperationContext, omni: OmniClient, template: ClusterTemplate
) -> list[LiveResource]:
    """Return the existing resources with the ids that a sync writes. This works before any machine has joined."""
    name = context.cluster
    groups = template.groups
    keys = [(types.CLUSTER, name)]
    keys += [
        (types.MACHINE_SET, f"{name}-{suffix}")
        for suffix in ("control-planes", "workers", *map(get_machine_set_name, groups))
    ]
    keys += [(types.MACHINE_CLASS, f"{name}-{group}") for group in groups]
    if template.extensions.shared:
        keys.append((types.EXTENSIONS, f"schematic-{name}"))
    resources = [omni.find(kind, id) for kind, id in keys]
    for label in (types.LABEL_CLUSTER, machine_labels.CLUSTER_LABEL):
        patches = omni.resources(types.CONFIG_PATCH, {label: name})
        resources += [patch for patch in patches if machine_labels.is_generated_patch(patch)]
    if template.extensions.by_machine:
        configurations = omni.resources(types.EXTENSIONS, {types.LABEL_CLUSTER: name})
        resources += [item for item in configurations if types.LABEL_MACHINE in item.labels]
    ownership = context.ownership
    return [classify(ownership, item) for item in resources if item is not None]


def preserve_unmanaged(
    context: OperationContext, changes: Iterable[TemplateChange]
) -> Iterator[TemplateChange]:
    """Reduce a template's changes so that other people's resources, labels, annotations and settings are kept."""
    ownership = context.ownership
    for change in changes:
        live = change.existing
        if live is None or change.kind is types.MACHINE_LABELS:
            yield change
        elif change.desired is None:
            if may_delete(ownership, live):
                yield change
        elif change.kind is not types.INSTALL_DISK or live.spec != change.desired.spec:
            merged = _merge_resource(change.desired, live)
            if not is_up_to_date(merged, live):
                yield replace(change, desired=merged)


def add_owner_annotation(change: TemplateChange, owner: str) -> TemplateChange:
    """Return a change that also writes the owner id. An adopted resource keeps the id of the state that created it."""
    if change.desired is None or change.kind.name not in OWNED_TYPES:
        return change
    annotations = {OWNER_ANNOTATION: owner, **change.desired.annotations}
    return replace(change, desired=replace(change.desired, annotations=annotations))


def may_delete(ownership: Ownership, item: Resource) -> bool:
    """Return whether a part of the cluster that the spec no longer needs was generated by this state."""
    if item.type == types.MACHINE_SET_NODE.name:  # a precondition refuses all but replaced instances
        return True
    if item.type == types.CONFIG_PATCH.name and not machine_labels.is_generated_patch(item):
        return False
    if item.type == types.MACHINE_SET.name:
        prefix = f"{item.labels[types.LABEL_CLUSTER]}-{get_machine_set_name('')}"
        return item.id.startswith(prefix) and classify(ownership, item).owned
    return classify(ownership, item).owned


def _merge_resource(desired: DesiredResource, live: Resource) -> DesiredResource:
    labels = {key: value for key, value in live.labels.items() if key not in _SCOPE_LABELS}
    return replace(
        desired,
        spec=_merge_spec(desired, live),
        labels={**labels, **desired.labels},
        annotations={**desired.annotations, **live.annotations},
    )


def _merge_spec(desired: DesiredResource, live: Resource) -> Any:
    if live.type not in _MANAGED_FIELDS:
        return desired.spec
    spec = deepcopy(live.spec)
    for name in _MANAGED_FIELDS[live.type]:
        spec.ClearField(name)
    if desired.kind is types.CLUSTER:
        spec.features.ClearField("disk_encryption")
    spec.MergeFrom(desired.spec)
    return spec
