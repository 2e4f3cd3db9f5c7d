"""The user's patches as Omni config patches. They are kept out of the cluster template, which holds no secret."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from meshlab.live.omni import machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.template import DesiredResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.talos.patches.references import read_patch_texts

# Omni applies cluster patches before machine patches, each in the order of their IDs. meshlab's own have 200 and 400.
_CLUSTER_WEIGHT = 300
_MACHINE_WEIGHT = 500


def build_patches(
    context: OperationContext, settings: Mapping[str, Any], machines: Mapping[str, str]
) -> list[DesiredResource]:
    """Return the patches of a cluster step. `machines` has the UUID of each machine, by name."""
    texts = {name: read_patch_texts(node, context.secret_store) for name, node in settings["nodes"].items()}
    return build_patch_resources(settings, machines, texts)


def build_patch_resources(
    settings: Mapping[str, Any], machines: Mapping[str, str], texts: Mapping[str, Sequence[str]]
) -> list[DesiredResource]:
    """Return cluster patches for those that all machines start with, and machine patches for the rest."""
    cluster = settings["cluster"]["name"]
    references = {name: node.get("patches", ()) for name, node in settings["nodes"].items()}
    shared_count = _count_shared(list(references.values()))
    patches = {}
    for name, uuid in machines.items():
        for index, (reference, text) in enumerate(zip(references[name], texts[name], strict=True)):
            labels = {types.LABEL_CLUSTER: cluster, machine_labels.CLUSTER_LABEL: cluster}
            if index < shared_count:
                patch_id = f"{_CLUSTER_WEIGHT + index}-cluster-{cluster}-user-meshlab"
            else:
                patch_id = f"{_MACHINE_WEIGHT + index - shared_count}-cm-{uuid}-user-meshlab"
                labels[types.LABEL_MACHINE] = uuid
            patch = machine_labels.build_patch(cluster, uuid, text)
            patches[patch_id] = replace(
                patch, id=patch_id, labels=labels, annotations={"name": reference["source"]}
            )
    return list(patches.values())


def _count_shared(references_by_machine: Sequence[Sequence[Mapping[str, Any]]]) -> int:
    """Count the leading patches that the spec gives to the whole cluster, and that are equal on all machines."""
    count = 0
    for references in zip(*references_by_machine, strict=False):
        if not all(
            entry.get("shared") and entry["digest"] == references[0]["digest"] for entry in references
        ):
            break
        count += 1
    return count
