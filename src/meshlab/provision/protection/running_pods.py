"""Read the running workloads when a plan is made, so that its predictions start from them."""

from contextlib import suppress
from dataclasses import replace

from meshlab.importers.snapshot.kinds import WORKLOAD_KINDS
from meshlab.live.kubernetes_snapshot import read_kubernetes
from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology, Workload
from meshlab.provision.drain_preview import iter_batches
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.protection.running_chains import CHAIN_KINDS, find_running_chains, with_chain_services
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.reading import read_kinds


def may_have_chains(builder: PlanBuilder) -> bool:
    """Return whether the spec has a chain, or had one in an earlier run."""
    return bool(builder.list_chain_workloads()) or "kubernetes/chains-namespace" in builder.completed_steps


def read_running_chains(builder: PlanBuilder, context: OperationContext) -> list[Workload]:
    """Return the chains with their live replicas, or the spec's if Kubernetes cannot be read."""
    with suppress(MeshlabError):
        if may_have_chains(builder) and context.connections.kubernetes.ready():
            snapshot = read_kinds(context, "reading the chain replicas", *CHAIN_KINDS)
            return list(find_running_chains(builder.topology, with_chain_services(context, snapshot)))
    return list(builder.list_chain_workloads())


def with_running_pods(plan: Plan, topology: Topology, target: Target) -> Plan:
    """Return the plan with the cluster's workloads for its preview; unchanged if a part of them cannot be read."""
    from meshlab.provision.protection.applications import RunningApplications
    from meshlab.provision.systems.session import open_context

    if not any(iter_batches(plan, topology)):
        return plan
    try:
        with open_context(target, topology.name) as context:
            api = context.connections.kubernetes
            if not api.ready():  # each list would wait for its timeout
                return plan
            # The Services of other namespaces only add dependencies, so the preview can do without them.
            snapshot = with_chain_services(context, read_kubernetes(api, (*WORKLOAD_KINDS, "Service")))
        if not all(snapshot.covers(kind) for kind in WORKLOAD_KINDS):
            return plan
        return replace(plan, observed_topology=RunningApplications.from_snapshot(topology, snapshot).topology)
    except MeshlabError:  # a reboot must be possible without Kubernetes; the preview names its source
        return plan
