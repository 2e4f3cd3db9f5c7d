"""Match the Services of a spec with the replicas that run, and choose the labels that select each one's pods.

A change of a pod's template restarts it. So a selector uses the first of these that tells its pods from all others:

1. The role (the chain, such as ``ethereum``), which the pods of every release have.
2. The workload, if the Service has only one.
3. `SERVICE_LABEL`. Running pods get it before the selector changes, and their templates in a rollout afterwards.

A label that is in use stays in use, so that the plan after a removal is empty.

An export always uses `SERVICE_LABEL`. The pods of a former spec keep running beside it, so a selector must not depend
on which other workloads the spec has.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from itertools import count

from meshlab.base.parsing.coercion import dig
from meshlab.model.chains.replicas import as_designed
from meshlab.model.platform.chain_data import find_files_folder
from meshlab.model.platform.chain_service import ChainService, group_workloads
from meshlab.model.profiles.deployment import SERVICE_LABEL, WORKLOAD_LABEL
from meshlab.provision.manifests.chains import NETWORK_LABEL
from meshlab.provision.manifests.endpoints import ALIAS_ANNOTATION, ServiceSelection
from meshlab.provision.manifests.gitops import is_exported
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.chains.deployed import get_deployed, get_exported, list_planned_replicas
from meshlab.provision.systems.chains.running import DeployedChains, DeployedReplica


@dataclass(frozen=True)
class PlannedService(ServiceSelection):
    """A Service with the replicas that already exist.

    Attributes
    ----------
    staying
        Those that the spec has.
    departing
        Those that the spec has dropped, the unready ones first. They serve until they are removed.
    """

    staying: tuple[DeployedReplica, ...] = ()
    departing: tuple[DeployedReplica, ...] = ()

    @property
    def existing(self) -> tuple[DeployedReplica, ...]:
        return (*self.staying, *self.departing)


def plan_services(builder: PlanBuilder) -> list[PlannedService]:
    """Return the Services that the cluster needs."""
    if (exported := get_exported(builder)) is not None:
        return _plan_exported_services(builder, exported)
    deployed = get_deployed(builder)
    matched = _match_replicas(builder, deployed)
    services = [members.service for members in matched]
    planned: list[PlannedService] = []
    for members in matched:
        service = members.service
        shares_role = any(other.role == service.role and other is not service for other in services)
        taken = [
            other.labels.get(SERVICE_LABEL, "") for other in planned if other.service.role == service.role
        ]
        labels = _choose_labels(deployed, members, taken, shares_role=shares_role)
        planned.append(replace(members, labels=labels))
    return planned


def _plan_exported_services(builder: PlanBuilder, earlier: DeployedChains) -> list[PlannedService]:
    """Return the Services of a new cluster, with the names and label values of an earlier export."""
    matched = _match_replicas(builder, earlier)
    # Two Services can have the same data. The one with the role's name chooses first, whatever the spec's order.
    by_precedence = sorted(
        matched, key=lambda item: (item.service.name != item.service.role, item.service.name)
    )
    values: dict[str, dict[str, str]] = {}
    for members in by_precedence:
        role_values = values.setdefault(members.service.role, {})
        role_values[members.service.name] = _choose_service_label(earlier, members, role_values.values())
        _require_selected_pod(members, role_values[members.service.name])
    return [
        PlannedService(
            item.service, item.replicas, {SERVICE_LABEL: values[item.service.role][item.service.name]}
        )
        for item in matched
    ]


def _require_selected_pod(planned: PlannedService, label: str) -> None:
    """A plan relabels running pods before it changes a selector, but a controller cannot.

    `operate.sh prepare` labels only the pods that have no such label.
    """
    labels = {replica.labels.get(SERVICE_LABEL, label) for replica in planned.existing}
    if labels and label not in labels:
        raise CannotPlan(
            f"Service {planned.service.name} would select none of the replicas that run, because an export cannot move"
            f" them to another Service. Restore the mode and `expose` of {planned.service.main.name}, and add a"
            " workload on other machines"
        )


def _match_replicas(builder: PlanBuilder, deployed: DeployedChains) -> list[PlannedService]:
    """Return the spec's Services with their replicas, but without labels."""
    services = _name_services(builder, deployed)
    departing = deployed.list_departing(builder.list_chain_workloads())
    matched = []
    for service in services:
        replicas = [replica for item in service.workloads for replica in list_planned_replicas(builder, item)]
        staying = filter(None, (deployed.get(replica.name) for replica in replicas))
        replaced = (item for item in departing if _find_successor(deployed, item, services) is service)
        members = PlannedService(
            service=service,
            replicas=tuple(replicas),
            labels={},
            staying=tuple(staying),
            departing=tuple(replaced),
        )
        matched.append(members)
    return matched


def find_service(services: Sequence[PlannedService], replica: DeployedReplica) -> PlannedService | None:
    """Return the Service in which a running replica stays or is replaced; None if its Service is removed."""
    return next((planned for planned in services if replica in planned.existing), None)


def list_lasting_copies(
    services: Sequence[PlannedService], original: DeployedReplica, awaited: Collection[str] = ()
) -> dict[str, str]:
    """Return the machine of each other replica that holds all data of the `original` after the plan, by name.

    A copy is Ready now, or is one of the replicas that the plan has `awaited` by then.
    """
    copies = {}
    for planned in services:
        running = {replica.name: replica for replica in planned.staying}
        for replica in planned.replicas:
            current = running.get(replica.name)
            if current is original or not replica.data.holds(original.data):
                continue
            if current and current.has_data and not current.gapless_data.holds(original.data):
                continue
            if replica.name in awaited or (current and current.is_ready):
                copies[replica.name] = replica.machine
    return copies


def _name_services(builder: PlanBuilder, deployed: DeployedChains) -> list[ChainService]:
    """Return the spec's Services under the names that their clients already use."""
    # A workload that is planned for a later date may have no machine yet.
    workloads = [as_designed(workload) for workload in builder.list_chain_workloads() if workload.machines]
    incumbents = [
        workload.name
        for workload in workloads
        if any(replica.machine in workload.machines for replica in deployed.list_members(workload.role))
    ]
    services = group_workloads(workloads, find_files_folder(builder.topology.origin), incumbents)
    services = tuple(
        replace(service, name=service.main.name)
        if _would_mislead_callers(deployed, service, incumbents)
        else service
        for service in services
    )
    main_names = {service.name for service in services}
    named = []
    for service in services:
        in_use = (name for name in service.workload_names if deployed.get_service(name))
        named.append(replace(service, aliases=tuple(sorted({*service.aliases, *in_use} - main_names))))
    return named


def _would_mislead_callers(
    deployed: DeployedChains, service: ChainService, incumbents: Collection[str]
) -> bool:
    """Return whether a Service would take over its role's name from another network.

    Once that network has left, the name is free, but a Service with a name of its own still does not take it: the
    callers of that network would get answers from another. An alias shows that the name was this Service's before.
    """
    if service.name != service.role or not set(incumbents).isdisjoint(service.workload_names):
        return False
    if holders := deployed.list_members(service.role):
        return not any(replica.data.shares_network(service.data) for replica in holders)
    own = deployed.get_service(service.main.name)
    return bool(own) and dig(own, "metadata", "annotations", ALIAS_ANNOTATION) != service.role


def _find_successor(
    deployed: DeployedChains, replica: DeployedReplica, services: Sequence[ChainService]
) -> ChainService | None:
    """Return the Service that takes over the clients of a departing replica."""
    on_network = [service for service in services if service.data.shares_network(replica.data)]
    if names := deployed.list_service_names(replica):
        candidates = [service for service in on_network if not names.isdisjoint(service.names)]
    else:
        candidates = [service for service in on_network if service.data == replica.data]
    own = [service for service in on_network if replica.workload in service.workload_names]
    return next(iter([*own, *candidates]), None)


def _choose_labels(
    deployed: DeployedChains, planned: PlannedService, taken: Collection[str], *, shares_role: bool
) -> dict[str, str]:
    """Return the labels that a Service's selector has besides the role.

    `shares_role` means that the spec has another Service of the same role. `taken` are the values of `SERVICE_LABEL`
    that such Services have so far.
    """
    service, workload = planned.service, planned.service.main.name
    outsiders = [
        replica
        for replica in deployed.replicas
        if replica.role == service.role and replica not in planned.existing
    ]
    on_other_networks = [item for item in outsiders if not item.data.shares_network(service.data)]
    workload_selects_members = all(
        member.labels.get(WORKLOAD_LABEL, workload) == workload for member in planned.existing
    )
    # The network label, which is added below, excludes the replicas on other networks.
    workload_selects_outsiders = any(
        item.labels.get(WORKLOAD_LABEL) == workload for item in outsiders if item not in on_other_networks
    )
    workload_suffices = (
        len(service.workloads) == 1 and workload_selects_members and not workload_selects_outsiders
    )
    role_suffices = not (shares_role or outsiders)
    has_service_label = any(SERVICE_LABEL in item.labels for item in planned.existing)

    labels = {}
    if has_service_label or not (role_suffices or workload_suffices):
        labels[SERVICE_LABEL] = _choose_service_label(deployed, planned, taken)
    elif workload_suffices and (not role_suffices or WORKLOAD_LABEL in deployed.get_selector(service.name)):
        labels[WORKLOAD_LABEL] = workload
    # The next plan drops this label again, because a resync can change the network.
    if any(labels.items() <= item.labels.items() for item in on_other_networks):
        labels[NETWORK_LABEL] = service.data.network_label
    return labels


def _choose_service_label(deployed: DeployedChains, planned: PlannedService, taken: Collection[str]) -> str:
    """Return a value such as ``mainnet-full-1``.

    It names the data, so that no selector matches other data while the labels change. A value that the pods have is
    kept, because a pod is out of its Service between its new label and the new selector. An exported Service
    also keeps it when its mode changes, unless another Service's pods have it too.
    """
    data = planned.service.data
    prefix = f"{data.network_label}-{data.mode}-"
    outsiders = [
        item for item in deployed.replicas if item.role == data.role and item not in planned.existing
    ]
    others_values = {item.labels.get(SERVICE_LABEL) for item in outsiders}
    for replica in planned.existing:
        value = replica.labels.get(SERVICE_LABEL, "")
        is_alone_in_export = is_exported(replica.stateful_set) and value not in others_values
        kept_prefix = f"{data.network_label}-" if is_alone_in_export else prefix
        if value.startswith(kept_prefix) and value not in taken:
            return value
    used = {*taken, *(item.labels.get(SERVICE_LABEL) for item in deployed.replicas if item.role == data.role)}
    candidates = (f"{prefix}{number}" for number in count(1))
    return next(value for value in candidates if value not in used)
