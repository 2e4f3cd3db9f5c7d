"""Plan steps for the PodDisruptionBudgets of the chains. Each Service has at most one."""

from collections.abc import Mapping, Sequence

from meshlab.model import Workload
from meshlab.model.chains.replicas import NAMESPACE, as_designed
from meshlab.model.platform.chain_data import find_files_folder
from meshlab.model.platform.chain_service import ChainService, group_workloads
from meshlab.model.profiles.deployment import WORKLOAD_LABEL
from meshlab.provision.manifests import endpoints
from meshlab.provision.manifests.chains import build_labels
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.chains.deployed import get_deployed
from meshlab.provision.systems.chains.membership import PlannedService, plan_services
from meshlab.provision.systems.kubernetes.objects import refer_to
from meshlab.provision.systems.kubernetes.steps import add_apply_step, add_delete_step


def add_budget_step(
    builder: PlanBuilder, service: ChainService, selector: Mapping[str, str], *prerequisites: str
) -> list[str]:
    """Add the step that applies a Service's PodDisruptionBudget, if it has one."""
    if not (budget := endpoints.build_disruption_budget(service, selector)):
        return []
    reason = (
        "A drain cannot evict a synced replica while another is down. A syncing one can always be evicted."
    )
    return [add_apply_step(builder, f"{service.main.name}-budget", budget, reason, *prerequisites)]


def add_budget_removals(
    builder: PlanBuilder, services: Sequence[ChainService], *prerequisites: str
) -> list[str]:
    """Delete the budgets that no Service has any more. With one replica left, a budget would block every drain."""
    wanted = {service.main.name for service in services if service.budget}
    names = (budget["metadata"]["name"] for budget in get_deployed(builder).budgets)
    unwanted = [
        refer_to("policy/v1", "PodDisruptionBudget", name, NAMESPACE) for name in names if name not in wanted
    ]
    return [
        add_delete_step(builder, budget, "No Service has this budget any more.", *prerequisites)
        for budget in unwanted
    ]


def add_running_budgets(builder: PlanBuilder, chains: Sequence[Workload]) -> list[str]:
    """Add the budgets for the replicas that run now, before an upgrade in which Omni drains the nodes."""
    services = group_workloads(map(as_designed, chains), find_files_folder(builder.topology.origin))
    planned_by_name = {planned.service.main.name: planned for planned in plan_services(builder)}
    removals = add_budget_removals(builder, services)
    steps = list(removals)
    for service in services:
        selector = build_labels(service.role)
        if planned := planned_by_name.get(service.main.name):
            selector = planned.selector
            if not all(selector.items() <= item.template_labels.items() for item in planned.existing):
                raise CannotPlan(
                    f"the pods of {service.main.name} lack the labels for their disruption budget: apply the spec first"
                )
            _require_same_members(planned, service, services)
        elif sum(other.role == service.role for other in services) > 1:
            selector[WORKLOAD_LABEL] = service.main.name
        steps += add_budget_step(builder, service, selector, *removals)
    return steps


def _require_same_members(
    planned: PlannedService, service: ChainService, services: Sequence[ChainService]
) -> None:
    """Refuse a budget whose selector, which is the spec's, would count other pods than the running Service has."""
    running = {machine for other in services if other.role == service.role for machine in other.machines}
    counted = running.intersection(replica.machine for replica in planned.existing)
    if counted and counted != set(service.machines):
        raise CannotPlan(
            f"the running Service of {service.main.name} has other replicas than that of the spec: apply the spec first"
        )
