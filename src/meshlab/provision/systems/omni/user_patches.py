"""The user's patches as Omni config patches. `apply` keeps them out of the template, which a plan stores.

Omni reconfigures machines after every single write (b1ea5df2, ``clustermachine/patches.go``). A patch therefore keeps
its id for life, and settings are added before any is removed. Each machine has its own copy of a patch, so that
machines can change one at a time.

A patch's id is ``WEIGHT-SCOPE``, where the scope names one machine. Omni applies the patches of a scope
in the order of their ids. A desired patch *continues* the live one whose settings are most similar, and takes its id.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Any, NamedTuple

from meshlab.live.omni import machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.clusters import TemplateChange
from meshlab.live.omni.template import DesiredResource
from meshlab.live.talos.patch import get_document_name, parse_documents
from meshlab.live.talos.resources import Resource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.rendering import USER_PATCH_NAME, ClusterTemplate
from meshlab.provision.systems.talos.patches.references import read_patch_texts

_ID_PATTERN = re.compile(rf"\d{{3}}(?:\.\d+)?-.*-{USER_PATCH_NAME}")
"""A weight and a scope. Decimal weights sort as text in numeric order, so there is always room between two patches."""
# Omni applies a machine's patches in the order of their IDs. meshlab's own have 200 and 400.
_MACHINE_WEIGHT = 500
_WEIGHTS_PER_SCOPE = 100


class _Similarity(NamedTuple):
    """How alike two patches are. Earlier fields count more, and larger values are better."""

    is_equal: bool
    shared_values: int
    shared_paths: int
    negative_distance: int


def build_patches(
    context: OperationContext,
    template: ClusterTemplate,
    machines: Mapping[str, str],
    live: Sequence[Resource] = (),
) -> list[DesiredResource]:
    """Return a cluster's patches, continuing the `live` ones. `machines` has the UUIDs by name."""
    texts = {name: read_patch_texts(node, context.secret_store) for name, node in template.nodes.items()}
    return keep_live_ids(build_patch_resources(template, machines, texts), live)


def build_patch_resources(
    template: ClusterTemplate, machines: Mapping[str, str], texts: Mapping[str, Sequence[str]]
) -> list[DesiredResource]:
    """Return the patches of each machine, with the ids of a new cluster."""
    cluster = template.cluster.name
    patches = []
    for name, uuid in machines.items():
        labels = {
            types.LABEL_CLUSTER: cluster,
            machine_labels.CLUSTER_LABEL: cluster,
            types.LABEL_MACHINE: uuid,
        }
        for index, (reference, text) in enumerate(
            zip(template.nodes[name].patches, texts[name], strict=True)
        ):
            patch = machine_labels.build_patch(cluster, uuid, text)
            patch_id = f"{_MACHINE_WEIGHT + index}-cm-{uuid}-{USER_PATCH_NAME}"
            patches.append(replace(patch, id=patch_id, labels=labels, annotations={"name": reference.source}))
    return patches


def keep_live_ids(patches: Sequence[DesiredResource], live: Sequence[Resource]) -> list[DesiredResource]:
    """Give each patch the id that it has in Omni, and each new one an unused id between its neighbours."""
    result = []
    for scope in dict.fromkeys(_get_scope(patch) for patch in patches):
        desired = [patch for patch in patches if _get_scope(patch) == scope]
        existing = _list_in_scope(live, scope)
        kept = _match_patches(desired, existing)
        taken = set(map(_get_weight, existing))
        first = _get_weight(desired[0])
        end = first - 1 + _WEIGHTS_PER_SCOPE
        weight = Decimal(math.ceil(min({first, *taken})) - 1)  # An exported template has lower weights.
        for index, patch in enumerate(desired):
            if index in kept:
                weight = kept[index]
            else:
                next_kept_weight = min((kept[later] for later in kept if later > index), default=end)
                weight = _choose_weight(low=weight, high=next_kept_weight, taken=taken)
            result.append(replace(patch, id=f"{weight}-{scope}"))
    return result


def _list_in_scope(live: Sequence[Resource], scope: str) -> list[Resource]:
    patches = (patch for patch in live if _ID_PATTERN.fullmatch(patch.id) and _get_scope(patch) == scope)
    return sorted(patches, key=_get_weight)


def _get_scope(patch: DesiredResource | Resource) -> str:
    return patch.id.partition("-")[2]


def _get_weight(patch: DesiredResource | Resource) -> Decimal:
    return Decimal(patch.id.partition("-")[0])


def _choose_weight(low: Decimal, high: Decimal, taken: set[Decimal]) -> Decimal:
    """Return the shortest unused weight between two others."""
    step = Decimal(1)
    while True:
        weight = (math.floor(low / step) + 1) * step
        while weight in taken:
            weight += step
        if weight < high:
            return weight
        step /= 10


def _match_patches(desired: Sequence[DesiredResource], existing: Sequence[Resource]) -> dict[int, Decimal]:
    """Return the weight of the existing patch that each desired one continues, by index, keeping their order.

    Patches are recognized by their settings, because the name of an inline patch is only its position.
    """
    old_settings = [_read_settings(patch) for patch in existing]
    candidates = []
    for index, patch in enumerate(desired):
        new = _read_settings(patch)
        for position, (other, old) in enumerate(zip(existing, old_settings, strict=True)):
            shared_paths = {path for path, _ in new} & {path for path, _ in old}
            is_unreadable_duplicate = not old and other.annotations.get("name") == patch.annotations["name"]
            if other.phase == "running" and (shared_paths or is_unreadable_duplicate):
                similarity = _Similarity(
                    is_equal=new == old,
                    shared_values=len(new & old),
                    shared_paths=len(shared_paths),
                    negative_distance=-abs(index - position),
                )
                candidates.append((similarity, index, _get_weight(other)))
    kept: dict[int, Decimal] = {}
    for _, index, weight in sorted(candidates, reverse=True):
        # The product is positive if two patches have the same order by index and by weight.
        keeps_order = all((index - other) * (weight - kept[other]) > 0 for other in kept)
        if keeps_order:
            kept[index] = weight
    return kept


def _read_settings(patch: DesiredResource | Resource | None) -> set[tuple[str, str]]:
    return list_settings(parse_documents(patch.spec.data if patch else ""))


def list_settings(documents: Sequence[Any]) -> set[tuple[str, str]]:
    """Return the path and value of each scalar in a patch, without list indexes. The values can be secrets."""

    def flatten(value: Any, path: str) -> Iterator[tuple[str, str]]:
        if value and isinstance(value, Mapping):
            for key, child in value.items():
                yield from flatten(child, f"{path}.{key}")
        elif value and isinstance(value, list):
            for child in value:
                yield from flatten(child, path)
        else:
            yield path, str(value)

    mappings = (document for document in documents if isinstance(document, Mapping))
    return {setting for document in mappings for setting in flatten(document, get_document_name(document))}


def order_patch_writes(changes: Sequence[TemplateChange]) -> list[TemplateChange]:
    """Order the patch writes so that a setting that moves reaches its new patch before it leaves the old one."""
    writes = {change.id: change for change in changes if change.kind is types.CONFIG_PATCH and change.desired}
    added, removed = {}, {}
    for patch_id, change in writes.items():
        new, old = _read_settings(change.desired), _read_settings(change.existing)
        added[patch_id], removed[patch_id] = new - old, old - new
    ordered = []
    for change in changes:
        if change.kind is not types.CONFIG_PATCH or change.desired is None:
            ordered.append(change)
            continue
        # This place goes to the remaining write that removes the fewest settings which another has yet to add.
        not_yet_added = {setting for patch_id in writes for setting in added[patch_id]}
        risks = {
            patch_id: (len(removed[patch_id] & not_yet_added), len(removed[patch_id])) for patch_id in writes
        }
        ordered.append(writes.pop(min(risks, key=risks.__getitem__)))
    return ordered
