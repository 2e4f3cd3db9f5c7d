"""Settings in the spec that a bring-up does not apply, and the answers of analyses that rely on them."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import fields

from meshlab.model import Component, MeshlabError, Topology, Workload
from meshlab.model.assumptions.observed import without_observed_values
from meshlab.model.chains.replicas import NAMESPACE, as_designed, list_replicas
from meshlab.model.hardware.volume_layout import list_client_volumes
from meshlab.model.platform.budgets import VAULT_BUDGET
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.systems.chains.running import DeployedReplica
from meshlab.provision.systems.kubernetes.objects import find_manifest
from meshlab.provision.systems.talos.node_metadata import select_labels, select_taints
from meshlab.provision.systems.talos.sizes import format_size_notices

_PLACEMENT = "where pods fit (capacity, fail)"
_DRAINS = "what a drain or a lost node interrupts (simulate, availability)"
_STORAGE = "disk space, storage cost and recovery from a lost disk (capacity, cost, simulate)"
_ANSWERS = {
    "machine": {
        _PLACEMENT: "unschedulable reserved_cores reserved_memory max_pods",
        "its price (cost)": "spot",
    },
    "workload": {
        _PLACEMENT: "ephemeral_storage extended_resources namespace labels node_selector node_affinity tolerations "
        "affinity anti_affinity spread host_ports priority preempts",
        _DRAINS: "controller tolerations disruption_budget eviction_delay min_ready startup "
        "cluster_dns webhooks object",
        _STORAGE: "volume extra_volumes storage_driver storage_replicas storage_medium",
        "when it needs capacity, because it is deployed now (capacity)": "starts",
    },
}
"""By component kind, each answer that no longer holds, and the space-separated fields that it relies on."""


def _is_applied(topology: Topology, component: Component, field: str) -> bool:
    """Return whether the stated value of a field in `_ANSWERS` is deployed after all."""
    if not isinstance(component, Workload):
        return False
    if field == "min_ready":
        if not component.is_blockchain:
            return VAULT_BUDGET.count_desired_pods(component.replicas) >= component.min_ready
        # No budget protects a Service that needs all of its replicas.
        return topology.platform.get_service(component).replica_count > component.min_ready
    if not component.is_blockchain:
        return field == "object"
    used_volumes = [volume for volume in list_client_volumes(as_designed(component)) if not volume.shared]
    if field == "extra_volumes":
        return len(used_volumes) == len(component.extra_volumes)
    if field == "disruption_budget":
        budget = component.disruption_budget
        return not (budget and budget.blocked)
    if field == "starts":
        return not component.machines
    return field == "tolerations"


def describe_unapplied_settings(topology: Topology) -> Iterator[str]:
    """Yield a notice for each set of components that state such settings, and one for undeployed workloads."""
    from meshlab.model.scheduling.redundancy import first_few

    components: dict[tuple[str, str], list[str]] = {}
    for component in topology:
        fields_by_answer = {answer: text.split() for answer, text in _ANSWERS.get(component.kind, {}).items()}
        relevant_fields = {name for names in fields_by_answer.values() for name in names}
        unapplied = []
        for field in fields(component):
            is_stated = field.name in relevant_fields and getattr(component, field.name) != field.default
            if is_stated and not _is_applied(topology, component, field.name):
                unapplied.append(field.name)
        answers = [answer for answer, names in fields_by_answer.items() if set(names) & set(unapplied)]
        if answers:
            keys = ", ".join(unapplied).replace("_", "-")
            components.setdefault((keys, "; ".join(answers)), []).append(component.name)
    for (keys, lost_answers), owners in components.items():
        yield (
            f"this plan does not apply these settings of {first_few(owners)}: {keys}. "
            f"These answers no longer hold: {lost_answers}"
        )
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


def describe_missing_chain_inputs(topology: Topology) -> Iterator[str]:
    """Yield what each chain still lacks to follow its network."""
    for workload in (workload for workload in topology.workloads if workload.is_blockchain):
        for replica in list_replicas(topology, workload)[:1]:
            with suppress(MeshlabError):  # Planning reports these. A stored run has no access to the files.
                yield from (f"{workload.name}: {note}" for note in replica.configuration.notes)


def describe_unused_replica_names(plan: Plan, topology: Topology) -> Iterator[str]:
    """Yield a notice for each new replica that cannot have its name from `replica-names`."""
    stated = {
        (item.name, machine): name for item in topology.workloads for machine, name in item.replica_names
    }
    for step in plan.changes:
        manifest = find_manifest(step) if plan.actions.get(step.id) is Action.CREATE else None
        if (
            not manifest
            or manifest["kind"] != "StatefulSet"
            or manifest["metadata"]["namespace"] != NAMESPACE
        ):
            continue
        replica = DeployedReplica(manifest)
        name = stated.get((replica.workload, replica.machine), replica.name)
        if name != replica.name:
            yield (
                f"the replica on {replica.machine} is named {replica.name}, because {name} is still in use. Set"
                f" `{replica.machine}: {replica.name}` in `replica-names`"
            )


def _describe_node_settings(topology: Topology) -> Iterator[str]:
    from meshlab.model.scheduling.redundancy import first_few

    notices: dict[str, list[str]] = {}
    regions = {site.name for site in topology.sites if site.place == "aws-region"}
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
        ec2_keys = {"elastic-ip": machine.elastic_ip, "detailed-monitoring": machine.detailed_monitoring}
        if machine.site not in regions:
            stated = (key for key, is_set in ec2_keys.items() if is_set)
            machine_notices += [f"this plan does not apply `{key}`, which is only for EC2" for key in stated]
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
