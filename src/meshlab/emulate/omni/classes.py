"""Machine classes: a machine set takes free machines by their labels (v1.10.4 controllers/omni/machine_set_node.go).

Of selectors ``key``, ``!key``, ``key = value`` and ``key != value`` are understood; others are refused.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from meshlab.emulate.cosi.store import ResourceStore
from meshlab.emulate.omni.machines import HOLDER
from meshlab.live.omni import resources as types
from meshlab.review.versions.compatibility import numbers

UNLIMITED = 1
_TERM = re.compile(r"\s*(!?)([\w./-]+)\s*(?:(!?)==?\s*([\w./-]+)\s*)?")


def understood(selector: str) -> bool:
    """Whether a selector can be read."""
    return all(_TERM.fullmatch(term) for term in selector.split(","))


def chooses(selector: str, labels: Mapping[str, str]) -> bool:
    """Whether labels meet every term of a selector."""
    terms = (found.groups() for term in selector.split(",") if (found := _TERM.fullmatch(term)))
    return all(
        (key in labels if value is None else labels.get(key) == value) != bool(absent or other)
        for absent, key, other, value in terms
    )


def version_conflict(store: ResourceStore, uuid: str, cluster: str) -> str:
    """Return why a machine's Talos version keeps it out of a cluster, or an empty string (``version_compat.go``)."""
    machine = store.get(types.MACHINE_STATUS, uuid)
    wanted = store.spec(types.CLUSTER, cluster)
    if machine is None or wanted is None:
        return ""
    labels = machine.metadata.labels
    has = numbers(labels[f"{types.PREFIX}talos-version"])[:2]
    needs = numbers(wanted.talos_version)[:2]
    if has > needs:
        return "the machine has a newer Talos version installed: downgrade is not allowed"
    if has == needs or has >= (1, 13) or f"{types.PREFIX}installed" in labels:
        return ""
    return "the machine running from ISO or PXE must have the same major and minor version as the cluster"


def allocate(store: ResourceStore, machine_set: Any) -> list[Any]:
    """Give a set the machines that it lacks; gives its nodes that are to go: forgotten ones, and those too many."""
    id = machine_set.metadata.id
    labels = dict(machine_set.metadata.labels)
    wish = types.MACHINE_SET.spec_class.FromString(machine_set.spec.proto_spec).machine_allocation
    chosen = store.spec(types.MACHINE_CLASS, wish.name) if wish.name else None
    if chosen is None or machine_set.metadata.phase != "running":
        return []
    nodes = store.list("default", types.MACHINE_SET_NODE.name)
    has = [node for node in nodes if node.metadata.labels.get(types.LABEL_MACHINE_SET) == id]
    free = [
        one.metadata.id
        for one in store.list("default", types.MACHINE_STATUS.name)
        if {f"{types.PREFIX}available", f"{types.PREFIX}connected"} <= set(one.metadata.labels)
        and store.get(types.MACHINE_SET_NODE, one.metadata.id) is None
        and not version_conflict(store, one.metadata.id, labels.get(types.LABEL_CLUSTER, ""))
        and any(chooses(selector, one.metadata.labels) for selector in chosen.match_labels)
    ]
    most = len(has) + len(free) if wish.allocation_type == UNLIMITED else wish.machine_count
    for uuid in free[: max(0, most - len(has))]:
        of = labels | {types.LABEL_MACHINE_SET: id, types.LABEL_BY_CLASS: ""}
        store.put(types.MACHINE_SET_NODE, uuid, types.MACHINE_SET_NODE.spec_class(), labels=of)
        store.hold(types.MACHINE_SET_NODE, uuid, HOLDER)
    return [
        one for at, one in enumerate(has) if at >= most or store.get(types.MACHINE, one.metadata.id) is None
    ]
