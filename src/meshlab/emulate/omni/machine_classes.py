"""Allocate free machines to machine sets in the Omni emulator.

A machine set is a group of a cluster's nodes. It can take its machines from a machine class, which selects them
by label. Source: Omni v1.10.4, controllers/omni/machine_set_node.go.

Only the selector terms ``key``, ``!key``, ``key = value`` and ``key != value`` are supported.
"""

import re
from collections.abc import Mapping
from typing import Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.omni.machines import FINALIZER
from meshlab.live.omni import resources as types
from meshlab.review.compatibility import parse_version

UNLIMITED_ALLOCATION = 1
"""The ``allocation_type`` that takes every matching machine instead of a fixed count."""
_SELECTOR_TERM_PATTERN = re.compile(r"\s*(!?)([\w./-]+)\s*(?:(!?)==?\s*([\w./-]+)\s*)?")


def is_valid_selector(selector: str) -> bool:
    return all(_SELECTOR_TERM_PATTERN.fullmatch(term) for term in selector.split(","))


def selector_matches(selector: str, labels: Mapping[str, str]) -> bool:
    """Return whether the labels satisfy every term of a selector."""
    for term in selector.split(","):
        match = _SELECTOR_TERM_PATTERN.fullmatch(term)
        if match is None:
            continue
        not_exists, key, not_equal, value = match.groups()
        matched = key in labels if value is None else labels.get(key) == value
        negated = bool(not_exists or not_equal)
        if matched == negated:
            return False
    return True


def find_version_conflict(store: ResourceStore, uuid: str, cluster: str) -> str:
    """Return why a machine's Talos version keeps it out of a cluster, or an empty string (``version_compat.go``)."""
    machine = store.get(types.MACHINE_STATUS, uuid)
    cluster_spec = store.spec(types.CLUSTER, cluster)
    if machine is None or cluster_spec is None:
        return ""
    labels = machine.metadata.labels
    machine_version = parse_version(labels[f"{types.PREFIX}talos-version"])[:2]
    cluster_version = parse_version(cluster_spec.talos_version)[:2]
    if machine_version > cluster_version:
        return "the machine has a newer Talos version installed: downgrade is not allowed"
    if (
        machine_version == cluster_version
        or machine_version >= (1, 13)
        or f"{types.PREFIX}installed" in labels
    ):
        return ""
    return "the machine running from ISO or PXE must have the same major and minor version as the cluster"


def allocate(store: ResourceStore, machine_set: Any) -> list[Any]:
    """Add free machines to a machine set. Return the nodes to remove: surplus ones and those of deleted machines."""
    id = machine_set.metadata.id
    labels = dict(machine_set.metadata.labels)
    allocation = types.MACHINE_SET.spec_class.FromString(machine_set.spec.proto_spec).machine_allocation
    machine_class = store.spec(types.MACHINE_CLASS, allocation.name) if allocation.name else None
    if machine_class is None or machine_set.metadata.phase != "running":
        return []
    nodes = store.list("default", types.MACHINE_SET_NODE.name)
    members = [node for node in nodes if node.metadata.labels.get(types.LABEL_MACHINE_SET) == id]
    free_machine_ids = [
        resource.metadata.id
        for resource in store.list("default", types.MACHINE_STATUS.name)
        if {f"{types.PREFIX}available", f"{types.PREFIX}connected"} <= set(resource.metadata.labels)
        and store.get(types.MACHINE_SET_NODE, resource.metadata.id) is None
        and not find_version_conflict(store, resource.metadata.id, labels.get(types.LABEL_CLUSTER, ""))
        and any(
            selector_matches(selector, resource.metadata.labels) for selector in machine_class.match_labels
        )
    ]
    target_count = (
        len(members) + len(free_machine_ids)
        if allocation.allocation_type == UNLIMITED_ALLOCATION
        else allocation.machine_count
    )
    for uuid in free_machine_ids[: max(0, target_count - len(members))]:
        node_labels = labels | {types.LABEL_MACHINE_SET: id, types.LABEL_BY_CLASS: ""}
        store.put(types.MACHINE_SET_NODE, uuid, types.MACHINE_SET_NODE.spec_class(), labels=node_labels)
        store.add_finalizer(types.MACHINE_SET_NODE, uuid, FINALIZER)
    return [
        resource
        for index, resource in enumerate(members)
        if index >= target_count or store.get(types.MACHINE, resource.metadata.id) is None
    ]
