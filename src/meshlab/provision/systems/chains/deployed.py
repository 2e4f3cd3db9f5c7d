"""The chain replicas that a cluster has. Plans start from these, so that a replica keeps its name and its data."""

from collections.abc import Sequence
from dataclasses import replace

from meshlab.base.parsing.coercion import dig
from meshlab.model import MeshlabError, Workload
from meshlab.model.chains.replicas import ChainReplica, list_replicas
from meshlab.model.image_names import is_open_release
from meshlab.provision.manifests.gitops import is_exported
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind
from meshlab.provision.systems.chains.running import (
    DeployedChains,
    Object,
    fetch_chains,
)
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.ownership import classify_object
from meshlab.provision.systems.retries import call_with_retries

_CACHE_KEY = "deployed chains"
_LIVE_KEY = "is live plan"
_EXPORTED_KEY = "exported chains"


def read_chains(context: OperationContext, *, with_files: bool = False) -> DeployedChains:
    """Call `fetch_chains` for a step. Raises `StepFailed` if the cluster cannot be read."""
    with translate_kubernetes_errors("reading the chain replicas"):
        return fetch_chains(context.connections.kubernetes, with_files=with_files)


def _add_history(chains: DeployedChains, context: OperationContext, *, report_only: bool) -> DeployedChains:
    def is_owned(item: Object, step_suffix: str) -> bool:
        return classify_object(context, f"kubernetes/{item['metadata']['name']}-{step_suffix}", item).owned

    replicas = [
        replace(item, is_owned=is_owned(item.stateful_set, "statefulset")) for item in chains.replicas
    ]
    budgets = [budget for budget in chains.budgets if is_owned(budget, "budget")]
    # No state owns the Services of an export, but they keep their names too.
    reports_on_export = report_only and any(is_exported(item.stateful_set) for item in replicas)
    services = [service for service in chains.services if reports_on_export or is_owned(service, "service")]
    return DeployedChains(
        replicas=tuple(replicas),
        budgets=tuple(budgets),
        unverified=_list_unverified(context),
        services=tuple(services),
        down_machines=_read_down_machines(context) if chains.replicas else frozenset(),
    )


def _read_down_machines(context: OperationContext) -> frozenset[str]:
    with translate_kubernetes_errors("reading the nodes"):
        nodes = context.connections.kubernetes.list("v1", "Node")
    down = set()
    for node in nodes:
        statuses = {entry["type"]: entry["status"] for entry in dig(node, "status", "conditions") or ()}
        if statuses.get("Ready") == "Unknown":
            down.add(node["metadata"]["name"])
    return frozenset(down)


def _list_unverified(context: OperationContext) -> frozenset[str]:
    names = set()
    for row in context.ownership.current_rows:
        if row.kind is RecordKind.INTENT and step_ids.STATEFUL_SET.matches(row.step):
            names.add(step_ids.STATEFUL_SET.read_subject(row.step))
        elif row.kind in COMPLETION_KINDS and row.step == "verify/claims":
            names.clear()
    return frozenset(names)


def load_deployed(builder: PlanBuilder, context: OperationContext) -> None:
    """Read the cluster's replicas for `get_deployed`, if it has an API yet and the plan can concern chains."""
    builder.cache[_LIVE_KEY] = not context.is_modelled
    had_chains = "kubernetes/chains-namespace" in builder.completed_steps
    if "kubernetes" not in context.connections.systems or not (had_chains or builder.list_chain_workloads()):
        return

    def read() -> DeployedChains:
        if not context.connections.kubernetes.ready():  # Each list would wait for its timeout.
            raise StepFailed("the Kubernetes API is not ready", "retry")
        return _add_history(read_chains(context, with_files=True), context, report_only=builder.report_only)

    try:
        builder.cache[_CACHE_KEY] = call_with_retries(read)
    except MeshlabError as error:
        builder.cache[_CACHE_KEY] = DeployedChains(read_error=str(error))


def is_live_plan(builder: PlanBuilder) -> bool:
    """Return whether the plan may make requests. An offline plan never calls `load_deployed`."""
    return bool(builder.cache.get(_LIVE_KEY))


def is_new_replica(builder: PlanBuilder, name: str) -> bool:
    """Return whether the plan creates a replica. An offline preview does not know, and is never applied."""
    if (exported := get_exported(builder)) is not None:
        return exported.get(name) is None
    deployed = get_deployed(builder)
    if deployed.read_error:
        return step_ids.STATEFUL_SET.format(name) not in builder.completed_steps
    return _LIVE_KEY in builder.cache and deployed.get(name) is None


def require_deployed(builder: PlanBuilder, context: OperationContext) -> DeployedChains:
    """Read the cluster's replicas for a plan that cannot be made without them. Raises `CannotPlan` otherwise."""
    load_deployed(builder, context)
    deployed = get_deployed(builder)
    if deployed.read_error:
        raise CannotPlan(f"cannot read the chain replicas: {deployed.read_error}")
    return deployed


def get_deployed(builder: PlanBuilder) -> DeployedChains:
    """Return what `load_deployed` read; nothing for an offline plan."""
    deployed: DeployedChains = builder.cache.get(_CACHE_KEY, DeployedChains())
    return deployed


def set_exported(builder: PlanBuilder, earlier: DeployedChains) -> None:
    """Make the plan that of an export, which follows these objects of an `earlier` one."""
    replicas = tuple(replace(replica, is_owned=True) for replica in earlier.replicas)
    builder.cache[_EXPORTED_KEY] = replace(earlier, replicas=replicas)


def get_exported(builder: PlanBuilder) -> DeployedChains | None:
    """Return what `set_exported` got; None unless the plan is that of an export."""
    exported: DeployedChains | None = builder.cache.get(_EXPORTED_KEY)
    return exported


def list_planned_replicas(builder: PlanBuilder, workload: Workload) -> Sequence[ChainReplica]:
    """Return a workload's replicas under the names that they have, or will have, in the cluster."""
    deployed = get_deployed(builder)
    replicas = list_replicas(builder.topology, workload, deployed.name_replicas(workload))
    return tuple(_with_running_releases(replica, deployed) for replica in replicas)


def _with_running_releases(replica: ChainReplica, deployed: DeployedChains) -> ChainReplica:
    """Fill in each release that the spec leaves open from the replica's StatefulSet, or else from its workload's."""
    workload = replica.workload
    peers = [item for item in deployed.replicas if item.workload == workload.name]
    candidates = list(filter(None, (deployed.get(replica.name), *peers)))
    for client in replica.deployment.containers:
        if not is_open_release(client.select_image(workload.image, workload.consensus_image)):
            continue
        images = (item.find_image(client) for item in candidates)
        if not (image := next(filter(None, images), "")):
            continue
        # The client is stated, because the name of the running image may not select it.
        if client.is_consensus:
            workload = replace(workload, consensus_image=image, consensus_client=client.program)
        else:
            workload = replace(workload, image=image, client=client.program)
    return replace(replica, workload=workload)
