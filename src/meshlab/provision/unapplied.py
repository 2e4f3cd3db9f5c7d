"""Scheduling settings that the analyses use but a bring-up does not apply."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields

from meshlab.model import Topology

_FIELDS = {
    "machine": "labels taints unschedulable reserved_cores reserved_memory max_pods",
    "workload": "ephemeral_storage extended_resources controller namespace labels node_selector node_affinity "
    "tolerations affinity anti_affinity spread host_ports priority preempts disruption_budget extra_volumes "
    "eviction_delay",
}


def unapplied_settings(topology: Topology) -> Iterator[str]:
    """Yield a notice for each set of components that state such settings, and one for undeployed workloads."""
    from meshlab.model.scheduling.redundancy import first_few

    components: dict[str, list[str]] = {}
    for component in topology:
        names = _FIELDS.get(component.kind, "").split()
        stated = [
            f.name for f in fields(component) if f.name in names and getattr(component, f.name) != f.default
        ]
        if stated:
            components.setdefault(", ".join(stated).replace("_", "-"), []).append(component.name)
    for keys, names in components.items():
        yield f"this plan does not apply these settings of {first_few(names)}: {keys}"
    if topology.applications:
        yield f"this plan omits workloads without a role: {first_few([w.name for w in topology.applications])}"
