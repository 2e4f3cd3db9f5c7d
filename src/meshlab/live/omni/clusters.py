"""Compare an Omni cluster with its template, sync it, or delete it.

Settings are written first, then machines are allocated, and deletions come last.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from meshlab.live import yaml_text
from meshlab.live.omni import install_disks, machine_labels, template
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.talos.resources import Resource, ResourceType

CHILD_TYPES = (types.MACHINE_SET_NODE, types.MACHINE_SET, types.CONFIG_PATCH)
"""The resource types that belong to a cluster, in deletion order."""
CREATION_ORDER = (
    types.CLUSTER,
    types.CONFIG_PATCH,
    types.INSTALL_DISK,
    types.EXTENSIONS,
    types.MACHINE_CLASS,
    types.MACHINE_SET,
    types.MACHINE_SET_NODE,
    types.MACHINE_LABELS,
)
"""Patches precede machine allocation, or a machine would be configured without them."""
Wait = Callable[[Callable[[], list[str]]], None]
"""A function that polls a callback until it returns no remaining resources."""


@dataclass(frozen=True)
class TemplateChange:
    """A resource that differs from the template, with its desired and current state. None means absent."""

    kind: ResourceType
    id: str
    desired: template.DesiredResource | None
    existing: Resource | None

    @property
    def verb(self) -> Literal["create", "update", "delete"]:
        if self.existing is None:
            return "create"
        return "update" if self.desired else "delete"

    def __str__(self) -> str:
        return f"{self.verb} {self.kind.plural} {self.id}"


def diff_resources(
    client: OmniClient,
    resources: Sequence[template.DesiredResource],
    patches: Sequence[Resource] | None = None,
) -> list[TemplateChange]:
    """Return the ordered changes that give a cluster these resources, of which the ``Cluster`` is the first.

    `patches` stand in for the config patches that Omni has.
    """
    desired_resources = list({(item.kind.name, item.id): item for item in resources}.values())
    if install_disks.uses_resources(client):
        desired_resources = list(install_disks.extract_disk_resources(desired_resources))
    cluster_name = desired_resources[0].id
    live = [*list_cluster_resources(client, cluster_name), *machine_labels.list_managed(client, cluster_name)]
    if patches is not None:
        live = [item for item in live if item.type != types.CONFIG_PATCH.name]
        live += [patch for patch in patches if not patch.owner]
    existing_resources = {(item.type, item.id): item for item in live}
    differences = []
    for item in desired_resources:
        current = existing_resources.pop((item.kind.name, item.id), None)
        # Keep extensions that the template omits: removing them would make Omni reinstall every machine.
        if current is None and item.kind in (types.EXTENSIONS, types.MACHINE_LABELS, types.INSTALL_DISK):
            current = client.find(item.kind, item.id)
        desired = (
            machine_labels.merge_labels(item, current)
            if current and item.kind is types.MACHINE_LABELS
            else item
        )
        if current is None or not is_up_to_date(desired, current):
            differences.append(TemplateChange(item.kind, item.id, desired, current))
    differences += [_plan_removal(item) for item in existing_resources.values()]
    # Omni does not release a machine that has lost its class label.
    if any(item.kind is types.MACHINE_LABELS for item in resources):
        class_members = {item.id for item in resources if machine_labels.CLASS_LABEL in item.labels}
        allocated_nodes = client.resources(
            types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: cluster_name, types.LABEL_BY_CLASS: ""}
        )
        differences += [_plan_removal(node) for node in allocated_nodes if node.id not in class_members]
    return sorted(differences, key=_change_sort_key)


def _plan_removal(item: Resource) -> TemplateChange:
    kind = types.OMNI_TYPES[item.type]
    return TemplateChange(
        kind,
        item.id,
        machine_labels.strip_managed_labels(item) if kind is types.MACHINE_LABELS else None,
        item,
    )


def _change_sort_key(change: TemplateChange) -> tuple[bool, int]:
    """Order by kind, updates included: a machine allocated before its install disk is updated loses the wrong disk."""
    return change.verb == "delete", CREATION_ORDER.index(change.kind)


def list_cluster_resources(client: OmniClient, name: str) -> list[Resource]:
    """Return a cluster and its user-created resources, in deletion order."""
    selector = {types.LABEL_CLUSTER: name}
    children = [item for kind in CHILD_TYPES for item in client.resources(kind, selector)]
    cluster = client.find(types.CLUSTER, name)
    user_created = [item for item in children if not item.owner and types.LABEL_BY_CLASS not in item.labels]
    return [*user_created, *([cluster] if cluster else [])]


def is_up_to_date(desired: template.DesiredResource, existing: Resource) -> bool:
    """Return whether a resource needs no update."""
    return (
        existing.phase == "running"
        and (bool(existing.spec == desired.spec) or _is_equivalent_patch(desired, existing))
        and dict(existing.labels) == dict(desired.labels)
        and dict(existing.annotations) == dict(desired.annotations)
    )


def _is_equivalent_patch(desired: template.DesiredResource, existing: Resource) -> bool:
    """Compare patches as parsed YAML, because omnictl sorts and indents differently."""
    if desired.kind is not types.CONFIG_PATCH:
        return False
    return bool(yaml_text.load_all(desired.spec.data) == yaml_text.load_all(existing.spec.data))


def sync(client: OmniClient, changes: Sequence[TemplateChange], wait: Wait) -> None:
    """Apply the changes from `diff_resources`.

    Raises
    ------
    meshlab.live.omni.client.OmniError
        Omni refuses one of the changes; those before it were made.
    """
    for change in changes:
        if change.desired is not None:
            _create_or_update(client, change.desired, change.existing)
    _remove(
        client, [change.existing for change in changes if change.desired is None and change.existing], wait
    )


def _create_or_update(client: OmniClient, item: template.DesiredResource, existing: Resource | None) -> None:
    if existing is None:
        client.create(item.kind, item.id, item.spec, item.labels, item.annotations)
        return
    try:
        if item.kind is types.MACHINE_LABELS and machine_labels.CLUSTER_LABEL not in item.labels:
            install_disks.release(client, item.id)
        client.update(existing, item.spec, item.labels, item.annotations)
    except OmniError as error:
        # Omni may have removed the machine since it was read, which also removes its labels.
        if (
            error.code != "NOT_FOUND"
            or item.kind is not types.MACHINE_LABELS
            or item != machine_labels.strip_managed_labels(existing)
        ):
            raise


def delete(client: OmniClient, name: str, wait: Wait) -> None:
    """Delete a cluster and its resources. Omni resets the machines and makes them available again."""
    wait(lambda: [] if client.remove(types.CLUSTER, name) else [f"Clusters {name}"])
    sync(client, [_plan_removal(item) for item in machine_labels.list_managed(client, name)], wait)


def release(
    client: OmniClient, cluster: str, machine: str, owned: Callable[[Resource], bool] = lambda _: True
) -> list[str]:
    """Advance a machine's removal from its cluster, patches last. Return the resources still being torn down.

    Only the patches that `owned` accepts are deleted.
    """
    labels = client.find(types.MACHINE_LABELS, machine)
    if labels is not None and labels.labels.get(machine_labels.CLUSTER_LABEL) == cluster:
        _create_or_update(
            client, machine_labels.strip_managed_labels(labels), labels
        )  # or its class would take it again
    node = client.find(types.MACHINE_SET_NODE, machine)
    is_member = node is not None and node.labels.get(types.LABEL_CLUSTER) == cluster
    if is_member and not client.remove(types.MACHINE_SET_NODE, machine):
        return [f"{types.MACHINE_SET_NODE.plural} {machine}"]
    patches = client.resources(
        types.CONFIG_PATCH, {types.LABEL_CLUSTER: cluster, types.LABEL_MACHINE: machine}
    )
    patches += client.resources(
        types.CONFIG_PATCH, {machine_labels.CLUSTER_LABEL: cluster, types.LABEL_OWN_MACHINE: machine}
    )
    patch_ids = [patch.id for patch in patches if not patch.owner and owned(patch)]
    return [
        f"{types.CONFIG_PATCH.plural} {id}" for id in patch_ids if not client.remove(types.CONFIG_PATCH, id)
    ]


def _remove(client: OmniClient, items: Iterable[Resource], wait: Wait) -> None:
    """Remove machine sets and nodes first, then the other resources. Removing a set also removes its nodes."""
    to_remove = [(types.OMNI_TYPES[item.type], item) for item in items]
    machine_set_ids = {item.id for kind, item in to_remove if kind is types.MACHINE_SET}
    explicit_removals = [
        (kind, item)
        for kind, item in to_remove
        if item.labels.get(types.LABEL_MACHINE_SET) not in machine_set_ids or kind is types.MACHINE_SET
    ]
    sets_and_nodes = [
        (kind, item)
        for kind, item in explicit_removals
        if kind in (types.MACHINE_SET, types.MACHINE_SET_NODE)
    ]
    for phase in (sets_and_nodes, [entry for entry in explicit_removals if entry not in sets_and_nodes]):
        remaining = [(kind, item.id) for kind, item in phase]

        def retry_removal(remaining: list[tuple[ResourceType, str]] = remaining) -> list[str]:
            remaining[:] = [entry for entry in remaining if not client.remove(*entry)]
            return [f"{kind.plural} {id}" for kind, id in remaining]

        if remaining:
            wait(retry_removal)
