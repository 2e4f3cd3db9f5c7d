"""Find the running machines that a change to Omni's config patches can interrupt.

A `TemplateChange` writes one Omni resource. Its `existing` is None for a creation, and its `desired` for a deletion.
A node is a ``MachineSetNode``: the resource that puts a machine into a machine set. In a rollout, machines take turns:
one gets its new config and must be healthy before the next does.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from meshlab.live.omni import install_disks
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.clusters import TemplateChange
from meshlab.live.omni.template import DesiredResource
from meshlab.live.talos.resources import Resource
from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.systems.talos.config_drift import diff_patch


def list_running_nodes(omni: OmniClient, cluster: str, uuids: Mapping[str, str]) -> dict[str, Resource]:
    """Return the ``MachineSetNode`` of each configured machine. Both `uuids` and the result are keyed by name."""
    nodes = {
        resource.id: resource
        for resource in omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: cluster})
    }
    configured = nodes.keys() & {resource.id for resource in omni.machines() if not resource.spec.maintenance}
    return {name: nodes[uuid] for name, uuid in uuids.items() if uuid in configured}


def affects(change: TemplateChange, node: Resource) -> bool:
    """Return whether a change reconfigures, reinstalls or removes the machine of a ``MachineSetNode``."""
    if change.kind is types.CONFIG_PATCH:
        return any(
            applies_to(patch, node) for patch in (change.desired, change.existing) if patch is not None
        )
    if change.kind is types.MACHINE_SET:
        return change.desired is None and change.id == node.labels[types.LABEL_MACHINE_SET]
    if change.kind is types.EXTENSIONS:
        return change.id in (f"schematic-{node.id}", f"schematic-{node.labels[types.LABEL_CLUSTER]}")
    return change.id == node.id


def applies_to(patch: DesiredResource | Resource, node: Resource) -> bool:
    """Return whether a patch of the cluster applies to the machine of a ``MachineSetNode``."""
    in_set = patch.labels.get(types.LABEL_MACHINE_SET) in (None, node.labels[types.LABEL_MACHINE_SET])
    return in_set and install_disks.get_patch_machine(patch) in ("", node.id)


def diff_by_machine(
    change: TemplateChange, nodes: Mapping[str, Resource]
) -> dict[str, tuple[FieldDiff, ...]]:
    """Return the Talos settings that a change alters on each of the `nodes` that it reaches."""
    if change.kind is not types.CONFIG_PATCH:
        return {}

    def get_patch_text(patch: DesiredResource | Resource | None, node: Resource) -> str | None:
        """Return a patch's text; empty if it does not apply to the node, and None if it is compressed."""
        if patch is None or not applies_to(patch, node):
            return ""
        return None if patch.spec.compressed_data else str(patch.spec.data)

    by_node = {
        name: (get_patch_text(change.desired, node), get_patch_text(change.existing, node))
        for name, node in nodes.items()
        if affects(change, node)
    }
    unreadable = (
        FieldDiff("compressed patch", description="its content is compressed", effect=SettingEffect.UNKNOWN),
    )
    edits_by_texts: dict[tuple[str | None, str | None], tuple[FieldDiff, ...]] = {}
    for new, old in set(by_node.values()):
        edits_by_texts[new, old] = unreadable if new is None or old is None else diff_patch(new, old)
    return {name: edits_by_texts[texts] for name, texts in by_node.items()}


def is_only_for(machines: Sequence[str], change: TemplateChange, nodes: Mapping[str, Resource]) -> bool:
    """Return whether a change alters a patch that reaches exactly one node, which is among these machines."""
    reached = list(diff_by_machine(change, nodes))
    return len(reached) == 1 and reached[0] in machines


def needs_turn(edits: Iterable[FieldDiff]) -> bool:
    """Return whether these differences must prove harmless on one machine before they reach the next."""
    harmless = (SettingEffect.IMMEDIATE, SettingEffect.NEXT_INSTALL, SettingEffect.MANIFEST_SYNC)
    return any(edit.effect not in harmless for edit in edits)


def without_turns(changes: Sequence[TemplateChange], nodes: Mapping[str, Resource]) -> list[TemplateChange]:
    """Leave out every patch change that reaches a machine which needs a turn, or which shares a change with others.

    That machine's harmless changes wait too, because they could remove a setting that moves to another patch.
    """
    diffs = [diff_by_machine(change, nodes) for change in changes]
    texts = [_get_text(change) if diff else "" for change, diff in zip(changes, diffs, strict=True)]
    copies = Counter(texts)
    waiting = {
        name
        for text, diff in zip(texts, diffs, strict=True)
        for name, edits in diff.items()
        if needs_turn(edits) or copies[text] > 1
    }
    return [change for change, diff in zip(changes, diffs, strict=True) if waiting.isdisjoint(diff)]


def _get_text(change: TemplateChange) -> str:
    """Return the text of the patch that a change writes or deletes."""
    patch = change.desired or change.existing
    return str(patch.spec.data) if patch else ""
