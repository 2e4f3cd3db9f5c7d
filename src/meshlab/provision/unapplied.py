"""Settings in the spec that a bring-up does not apply."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields

from meshlab.model import Topology
from meshlab.model.observed import without_observed_values
from meshlab.provision.systems.talos.node_metadata import select_labels, select_taints
from meshlab.provision.systems.talos.sizes import format_size_notices

# Space-separated field names by component kind.
_UNAPPLIED_FIELDS = {
    "machine": "unschedulable reserved_cores reserved_memory max_pods spot",
    "workload": "ephemeral_storage extended_resources controller namespace labels node_selector node_affinity "
    "tolerations affinity anti_affinity spread host_ports priority preempts disruption_budget extra_volumes "
    "eviction_delay storage_driver storage_replicas chain_network cluster_dns webhooks storage_medium starts",
}


def describe_unapplied_settings(topology: Topology) -> Iterator[str]:
    """Yield a notice for each set of components that state such settings, and one for undeployed workloads."""
    from meshlab.model.scheduling.redundancy import first_few

    components: dict[str, list[str]] = {}
    for component in topology:
        names = _UNAPPLIED_FIELDS.get(component.kind, "").split()
        customized = [
            field.name
            for field in fields(component)
            if field.name in names and getattr(component, field.name) != field.default
        ]
        if customized:
            components.setdefault(", ".join(customized).replace("_", "-"), []).append(component.name)
    for keys, names in components.items():
        yield f"this plan does not apply these settings of {first_few(names)}: {keys}"
    if topology.networks.pod_mtu and not topology.versions.applies_pod_mtu:
        reason = topology.versions.pod_mtu_limitation or "set it in the CNI's own configuration"
        yield f"this plan does not apply `pod-mtu`: {reason}"
    yield from _describe_node_settings(topology)
    yield from format_size_notices(topology)
    if notice := describe_unencrypted_volumes(topology):
        yield notice
    if topology.applications:
        applications = [workload.name for workload in topology.applications]
        yield f"this plan omits workloads without a role: {first_few(applications)}"


def _describe_node_settings(topology: Topology) -> Iterator[str]:
    from meshlab.model.scheduling.redundancy import first_few

    notices: dict[str, list[str]] = {}
    for machine in map(without_observed_values, topology.machines):
        taints = select_taints(machine, topology)
        machine_notices = []
        if labels := sorted(dict(machine.labels).keys() - select_labels(machine).keys()):
            machine_notices.append(
                f"this plan does not apply the reserved labels {', '.join(labels)}; use `kubectl label`"
            )
        if omitted := [taint for taint in machine.taints if taint not in taints]:
            machine_notices.append(
                f"this plan does not apply the taints {', '.join(omitted)}, which are reserved, repeat a key or would"
                " repel its own pods"
            )
        if taints and machine.role == "worker":
            machine_notices.append(
                "a worker gets its taints only when it first joins; later, use `kubectl taint`"
            )
        for notice in machine_notices:
            notices.setdefault(notice, []).append(machine.name)
    for notice, names in notices.items():
        yield f"{first_few(names)}: {notice}"


def describe_unencrypted_volumes(topology: Topology) -> str:
    """Return a notice that ``disk-encryption: true`` does not encrypt the user volumes that exist already."""
    names = sorted(
        {name for workload in topology.workloads if workload.volume == "local" for name in workload.volumes}
    )
    if not (names and topology.orchestrator and topology.orchestrator.disk_encryption):
        return ""
    return (
        f"`disk-encryption` covers only new user volumes; existing ones stay unencrypted: {', '.join(names)}"
    )
