"""Review rules for pod scheduling, replica placement, dependencies and disruption budgets."""

import math
from collections import Counter
from collections.abc import Iterator, Sequence

from meshlab.base.messages.sanitize import format_count
from meshlab.model.components import Workload
from meshlab.model.constraints import DisruptionBudget
from meshlab.model.health.serving import HealthyCluster
from meshlab.model.network.reachability import describe_missing_path
from meshlab.model.platform.pod_replacement import REASONS, find_failover_blocker
from meshlab.model.topology import Topology
from meshlab.review.interface import (
    Finding,
    is_specified,
    join_names,
    report,
    report_error,
    report_warning,
    review_rule,
)


@review_rule(
    "budget-allows-outage", sources=["https://kubernetes.io/docs/tasks/run-application/configure-pdb/"]
)
def check_budget_allows_outage(topology: Topology) -> Iterator[Finding]:
    """Flag disruption budgets that keep fewer pods than the workload needs to serve."""
    for workload in topology.all_workloads:
        budget = topology.platform.get_budget(workload)
        group = topology.platform.get_group(workload)
        if workload.name != group.name or len(topology.platform.list_budget_members(workload)) != len(
            group.members
        ):
            continue
        replicas = group.replicas
        required_pods = max(group.min_ready, topology.pods_needed(workload))
        if budget and replicas - budget.count_allowed_evictions(replicas) < required_pods < replicas:
            owner = _find_budget_owner(group.members)
            yield report_warning(
                (workload.name,),
                f"the disruption budget of {workload.name} allows evicting "
                f"{budget.count_allowed_evictions(replicas)} of {replicas} "
                f"pods, but it needs {required_pods} to serve",
                "Draining several nodes at once can stop the workload without violating its budget.",
                f"workloads {owner.name}: disruption-budget, replicas {replicas}",
                f"Replace the budget's limit with `min-available: {required_pods}`.",
            )


def _find_budget_owner(members: Sequence[Workload]) -> Workload:
    """Return the workload that states a shared budget. In a chain's Service, the strictest statement counts."""
    if not members[0].is_designed_chain:
        return members[0]
    replicas = sum(len(member.machines) for member in members)
    return max(
        members, key=lambda w: w.disruption_budget.count_desired_pods(replicas) if w.disruption_budget else -1
    )


def _suggest_drain_fix(budget: DisruptionBudget, replicas: int, running: int) -> str:
    if running < replicas and budget.count_allowed_evictions(replicas):
        return "Get every pod running, or relax the budget so that one more pod may be unavailable."
    if running == replicas and budget.count_allowed_evictions(replicas + 1):
        return "Add a replica, or relax the budget so that one pod may be unavailable."
    return "Relax the budget so that one more pod may be unavailable."


@review_rule(
    "budget-blocks-drain", sources=["https://kubernetes.io/docs/tasks/run-application/configure-pdb/"]
)
def check_budget_blocks_drain(topology: Topology) -> Iterator[Finding]:
    """Flag disruption budgets that allow no eviction and therefore block node drains."""
    from meshlab.model.scheduling import place

    for workload in topology.all_workloads:
        budget = topology.platform.get_budget(workload)
        # Only a stated budget can be relaxed. That of a chain blocks a drain only while a replica is down.
        if not (budget and workload.disruption_budget) or workload.controller in ("daemonset", "static"):
            continue
        members = topology.platform.list_budget_members(workload)
        if workload is not _find_budget_owner(members):
            continue
        replicas = sum(len(member.bound) for member in members)
        running = sum(place(topology).running(member.name) for member in members)
        if running and not budget.count_allowed_evictions(replicas, running):
            yield report_warning(
                tuple(member.name for member in members),
                f"the disruption budget of {workload.name} allows no eviction with {running} of {replicas} pods ready",
                "Draining its nodes for an upgrade or reboot waits until it times out.",
                f"workloads {workload.name}: disruption-budget, replicas {replicas}",
                _suggest_drain_fix(workload.disruption_budget, replicas, running),
            )


@review_rule(
    "placement-violates-constraints",
    sources=["https://kubernetes.io/docs/concepts/scheduling-eviction/assign-pod-node/"],
)
def check_placement_violates_constraints(topology: Topology) -> Iterator[Finding]:
    """Flag pods that run on a node where their constraints would not let them be scheduled again."""
    from meshlab.model.scheduling import place
    from meshlab.model.scheduling.placement import CAUSES

    for workload, machines, cause in place(topology).violations():
        yield report_warning(
            (workload, *machines),
            f"{workload} is placed on {'a node' if len(machines) == 1 else 'nodes'} {CAUSES[cause]}: "
            f"{join_names(machines)}",
            "kube-scheduler will not put a replacement pod there. A pod with a local volume then stays Pending.",
            f"workloads {workload}: machines, {cause}",
            "Correct `machines`, the constraint, or the node's labels and taints.",
        ).downgrade_if_assumed((topology[workload], "machines"))


@review_rule(
    "pods-pending-after-loss", sources=["https://kubernetes.io/docs/setup/best-practices/multiple-zones/"]
)
def check_pods_pending_after_loss(topology: Topology) -> Iterator[Finding]:
    """Check that the remaining nodes can run the pods of any one lost node, host or zone (N+1)."""
    from meshlab.model.scheduling import Loss, Pending, iter_losses
    from meshlab.model.scheduling.placement import place_on_ready_nodes
    from meshlab.model.scheduling.redundancy import first_few

    if all(workload.mobility == "none" for workload in topology.all_workloads):
        return  # No pod can move, so spare capacity does not matter.
    # Other rules report pods that are already Pending and losses of quorum.
    already_pending = set(place_on_ready_nodes(topology, reschedule=True).pending)
    losses_by_kind: dict[tuple[str, bool], list[tuple[Loss, list[Pending]]]] = {}
    for loss in iter_losses(topology):
        pending = [entry for entry in loss.pending if entry not in already_pending]
        if pending and loss.quorum:
            lacks_capacity = any(entry.insufficient for entry in pending)
            losses_by_kind.setdefault((loss.domain, lacks_capacity), []).append((loss, pending))
    for (domain, lacks_capacity), rows in losses_by_kind.items():
        worst_loss, pending = max(rows, key=lambda row: sum(entry.pods for entry in row[1]))
        lost_domains = [loss.name for loss, _ in rows]
        workloads = sorted({entry.workload for _, pods in rows for entry in pods})
        other_domains = [name for name in lost_domains if name != worst_loss.name]
        grounds = [
            (topology[entry.workload], resource) for entry in pending for resource in entry.insufficient
        ]
        yield report_warning(
            (*lost_domains, *workloads),
            f"losing {domain} {worst_loss.name} leaves pods Pending: {first_few(pending)}"
            + (f"; so does losing {first_few(other_domains)}" if other_domains else ""),
            f"These workloads run with fewer replicas until the {domain} is back.",
            f"the N+1 table of `meshlab capacity`: {first_few(lost_domains)}",
            f"Add capacity outside that {domain}, or lower the requests."
            if lacks_capacity
            else "Add a suitable node or relax the constraint. Topology spread counts a lost node's domain "
            "unless nodeTaintsPolicy is Honor.",
        ).downgrade_if_assumed(*grounds)


@review_rule(
    "pods-unschedulable", sources=["https://kubernetes.io/docs/concepts/scheduling-eviction/kube-scheduler/"]
)
def check_pods_unschedulable(topology: Topology) -> Iterator[Finding]:
    """Flag pods whose requests and constraints no node satisfies."""
    from meshlab.model.scheduling import place

    for pending in place(topology).pending:
        workload = topology.workload(pending.workload)
        causes = ", ".join(cause for cause, _ in pending.causes)
        yield report_error(
            (workload.name,),
            f"cannot schedule {pending}",
            "These pods stay Pending even when every node is up.",
            f"workloads {workload.name}: {causes}",
            "Add a node, or lower the requests."
            if pending.insufficient
            else "Add a suitable node, or relax the constraint.",
        ).downgrade_if_assumed(*((workload, resource) for resource in pending.insufficient))


@review_rule(
    "replicas-share-failure-domain",
    sources=["https://kubernetes.io/docs/concepts/scheduling-eviction/topology-spread-constraints/"],
)
def check_replicas_share_failure_domain(topology: Topology) -> Iterator[Finding]:
    """Flag workloads with too many replicas on one node, host or zone to survive its loss."""
    zones = {machine.place for machine in topology.workers or topology.machines}
    domains = {"node": "name", "host": "host"} | ({"zone": "zone"} if len(zones) > 1 else {})
    for group in topology.platform.groups:
        workload = group.members[0]
        pods = [node for member in group.members for node in member.bound]
        spare_replicas = len(pods) - group.min_ready
        names = join_names([member.name for member in group.members])
        if spare_replicas < 1 or workload.group or workload.controller not in ("deployment", "statefulset"):
            continue
        machines = [topology.machine(name) for name in pods if name in topology]
        for domain, field in domains.items():
            counts = Counter(getattr(machine, field) for machine in machines)
            if shared := next(
                (name for name, count in counts.items() if name and count > spare_replicas), ""
            ):
                nodes = (*topology.workers, *machines)
                available = len({getattr(machine, field) or machine.name for machine in nodes})
                missing = math.ceil(len(pods) / spare_replicas) - available
                addition = f"Add {format_count(missing, domain)} for these pods. " if missing > 0 else ""
                yield report_warning(
                    (workload.name, shared),
                    f"{domain} {shared} runs {counts[shared]} of the {len(pods)} pods of {names}",
                    f"Losing that {domain} stops the workload until its pods return or are replaced.",
                    f"workloads {workload.name}: machines, min-ready {group.min_ready}",
                    f"{addition}Spread the pods across {domain}s with a topology spread constraint.",
                ).downgrade_if_assumed((workload, "machines"), *((machine, domain) for machine in machines))
                break


@review_rule(
    "tolerates-lost-node",
    sources=["https://kubernetes.io/docs/concepts/scheduling-eviction/taint-and-toleration/"],
)
def check_tolerates_lost_node(topology: Topology) -> Iterator[Finding]:
    """Flag broad tolerations that also match the taints of an unreachable node."""
    for workload in topology.all_workloads:
        if (
            workload.mobility == "none"
            or workload.is_designed_chain  # It is pinned to its machine.
            or not workload.replicas
            or (workload.evictable and not workload.tolerates_lost_node)
        ):
            continue
        effect = "can be scheduled onto" if workload.evictable else "are never evicted from"
        yield report(
            "warning" if workload.replicas <= workload.min_ready else "info",
            (workload.name,),
            f"the pods of {workload.name} {effect} an unreachable node",
            "They do not run until the node recovers or is deleted, even if other nodes have free capacity.",
            f"workloads {workload.name}: tolerations {', '.join(workload.tolerations)}",
            fix="Tolerate only the taints that the workload needs, by key.",
        )


@review_rule(
    "webhook-blocks-recovery",
    sources=["https://kubernetes.io/docs/concepts/cluster-administration/admission-webhooks-good-practices/"],
)
def check_webhook_blocks_recovery(topology: Topology) -> Iterator[Finding]:
    """Flag fail-closed webhooks whose pods are all on one node and would not be replaced after its loss."""
    for server in topology.platform.webhook_servers:
        group = topology.platform.get_group(server)
        nodes = {node for member in group.members for node in member.machines}
        checks_itself = server.name in topology.admission_webhooks_of(server)
        blocker = "it checks its own pods" if checks_itself else REASONS.get(find_failover_blocker(server))
        if server.name == group.name and len(nodes) == 1 and blocker:
            [node] = nodes
            yield report_warning(
                (server.name, node),
                f"the fail-closed webhook {server.name} runs only on {node}, and is not replaced: {blocker}",
                "While it is down, no pod that it checks can be created, so the other pods of that node stay down too.",
                f"workloads {server.name}: webhooks, machines",
                "Run replicas on several nodes, and exclude the webhook's own namespace from its selector.",
            ).downgrade_if_assumed((server, "webhooks"))


@review_rule(
    "dependency-unreachable",
    sources=["https://kubernetes.io/docs/concepts/services-networking/"],
)
def check_dependency_paths(topology: Topology) -> Iterator[Finding]:
    """Flag pods that have no network path to what they need, even when nothing has failed."""
    from meshlab.model.failover import initial_placement

    if HealthyCluster(topology, {}).network_is_intact:
        return
    paths = HealthyCluster(topology, initial_placement(topology).nodes).pod_paths
    for workload in topology.all_workloads:
        if workload.name != topology.platform.get_group(workload).name:
            continue
        broken_paths = paths.list_broken_paths(workload.name)
        for service in dict.fromkeys(path.service for path in broken_paths):
            machines = [path.machine for path in broken_paths if path.service == service]
            servers = [pod.node for pod in paths.get_instances(service)]
            yield _report_missing_path(topology, workload.name, machines, service, servers)


def _report_missing_path(
    topology: Topology, client: str, machines: list[str], service: str, servers: list[str]
) -> Finding:
    blockers = {server: describe_missing_path(topology, machines[0], server) for server in servers}
    server = next(server for server in servers if blockers[server])
    ends = topology.machine(machines[0]), topology.machine(server)
    grounds = [(end, "site") for end in ends] + [(end, "nat") for end in ends if all(m.nat for m in ends)]
    assumed = [f"{field} of {end.name}" for end, field in grounds if not is_specified(end, field)]
    target = "enough of its peers" if service == client else service
    return report(
        "warning" if assumed else "error",
        tuple(dict.fromkeys((client, service, *machines))),
        f"{client} on {join_names(machines)} has no network path to {target}"
        + (f"; based on assumed values: {join_names(assumed)}" if assumed else ""),
        "A pod serves only if it reaches a replica of everything that it needs, or the primary where there is one.",
        blockers[server],
        fix="Open the path, or keep both in one site with `node-selector`. If the client can serve without the "
        "dependency, list it in `optional-needs`.",
    )
