"""Refuse steps that would touch a resource that meshlab does not own, or that Omni has locked.

A resource is owned if the cluster's local state (its journal and secret store) shows that meshlab created or
adopted it. Each step is checked for the resources that it names (`Operation.find_resources`) and for the
cluster that its credentials lead to. The planner and the runner use the same checks.

Bound clients are credentials that the user supplied (`target.clients`), rather than those in the secret store. They
may lead to a foreign cluster: one that this state did not create.
"""

import hashlib
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from meshlab.base.single_flight import SingleFlightCache
from meshlab.model import LiveError
from meshlab.provision.manifests import vault
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import MissingPrerequisiteError, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.state.secret_store import SecretStoreError
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import (
    Operation,
    format_unowned_message,
    require_owned,
)
from meshlab.provision.systems.kubernetes.ownership import find_existing_object, identify_cluster
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.omni.locks import read_locks
from meshlab.provision.systems.omni.ownership import find_omni_cluster
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.workloads import require_same_cluster

_READER_THREADS = 4


class NotOwned(CannotPlan):
    """A plan would touch `resources`, which this state neither created nor adopted."""

    def __init__(self, resources: Sequence[LiveResource]) -> None:
        super().__init__(format_unowned_message(resources))
        self.resources = tuple(resources)


@dataclass(frozen=True)
class StepFindings[T]:
    """A check's findings by step id, and the error for each system that could not be read."""

    by_step: dict[str, list[T]]
    read_errors: dict[str, str]

    @property
    def distinct(self) -> list[T]:
        """Every finding once, in the order of the steps."""
        return list(dict.fromkeys(finding for findings in self.by_step.values() for finding in findings))


def read_cluster_resources(systems: Sequence[str], context: OperationContext) -> list[LiveResource]:
    """Return the cluster that calls to these systems would reach, unless the stored credentials prove it is ours."""
    resources: list[LiveResource] = []
    clients = context.target.clients
    if _is_routed_through_omni(systems, context):
        resources += context.get_cached("Omni cluster", lambda: find_omni_cluster(context))
    elif "talos" in systems and clients and clients.talos and context.connections.is_foreign_cluster:
        digest = hashlib.sha256(clients.talos.ca.encode()).hexdigest()
        resources.append(
            context.ownership.classify(f"Talos cluster with CA {digest[:12]}", f"talos/{digest}")
        )
    if "kubernetes" in systems:
        resources += context.get_cached("Kubernetes cluster", lambda: identify_cluster(context))
    return resources


def find_unowned(steps: Iterable[Step], context: OperationContext) -> StepFindings[LiveResource]:
    """Return the existing resources of these steps that are not owned. Reads only."""

    def list_unowned(operation: Operation, cached_context: OperationContext) -> list[LiveResource]:
        return [resource for resource in _list_resources(operation, cached_context) if not resource.owned]

    return _check_steps(steps, context, list_unowned)


def check_plan(plan: Plan, context: OperationContext) -> None:
    """Refuse a plan before it is approved. Unreachable systems are checked when their steps run.

    Raises
    ------
    NotOwned
        A resource is not owned.
    CannotPlan
        Omni has locked something that the plan would change.
    """
    if context.is_modelled:  # Its state owns everything, and nothing is locked.
        return
    unreachable = {step.id for step in plan.unreachable_steps if not step.runs(SyncOmniCluster)}
    unowned = find_unowned((step for step in plan if step.id not in unreachable), context)
    if unowned.distinct:
        raise NotOwned(unowned.distinct)
    changes = (
        step
        for step in plan.changes
        if step not in plan.unreachable_steps and step.system not in unowned.read_errors
    )
    if locks := _check_steps(changes, context, _list_locks).distinct:
        raise CannotPlan("; ".join(locks))


def check_step(operation: Operation, context: OperationContext, *, writing: bool) -> None:
    """Check a step just before it writes, or before it accepts an existing resource as its result.

    Owned resources are recorded, so that a backup of the secret store proves their ownership without the journal.

    Raises
    ------
    StepFailed
        A resource is not owned or is locked, or that could not be determined.
    """
    resources = _list_resources(operation, context) if writing else operation.find_resources(context)
    require_owned(resources)
    if writing and (locks := _list_locks(operation, context)):
        raise StepFailed("; ".join(locks), "needs-you")
    if resources:
        context.ownership.record(resource.uid for resource in resources)


def _get_changed_systems(operation: Operation) -> tuple[str, ...]:
    """Return the systems through which an operation changes the cluster."""
    return operation.systems if operation.changed_systems is None else operation.changed_systems


def _is_routed_through_omni(systems: Sequence[str], context: OperationContext) -> bool:
    """Omni routes Talos calls by cluster name. Its Kubernetes tokens are bound to one cluster's UUID."""
    if "talos" not in systems:
        return "omni" in systems
    bound_talosconfig = context.target.clients.talos if context.target.clients else None
    return bool(bound_talosconfig.through_omni if bound_talosconfig else context.connections.through_omni)


def _list_resources(operation: Operation, context: OperationContext) -> list[LiveResource]:
    """Return everything that must be owned before an operation writes: its own resources, and usually the cluster."""
    if uid := operation.step.declaration.cluster_uid:
        require_same_cluster(context, uid)
        return operation.find_resources(context)
    has_bound_clients = context.target.clients is not None
    runs_without_state = Trait.RUNS_WITHOUT_STATE in operation.traits
    if has_bound_clients and runs_without_state and context.connections.is_foreign_cluster:
        return []
    is_vault_step = operation.step.operation.startswith("vault.")
    if has_bound_clients and is_vault_step and (own_vault := _find_own_vault(context)):
        return [*own_vault, *operation.find_resources(context)]
    return [
        *read_cluster_resources(_get_changed_systems(operation), context),
        *operation.find_resources(context),
    ]


def _find_own_vault(context: OperationContext) -> list[LiveResource]:
    """Return the namespace of the Vault that this state deployed to someone else's cluster, if it did."""
    if not (context.connections.is_foreign_cluster and VAULT_AUTHORITY in context.secret_store):
        return []
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": vault.NAMESPACE}}
    return [resource for resource in find_existing_object(context, "", namespace) if resource.owned]


def _list_locks(operation: Operation, context: OperationContext) -> list[str]:
    if Trait.RUNS_WHILE_LOCKED in operation.traits:
        return []
    if not _is_routed_through_omni(_get_changed_systems(operation), context):
        return []
    locks = context.get_cached("Omni locks", lambda: read_locks(context))
    if locks.cluster:
        return [locks.cluster]
    addresses = locks.addresses
    # The locks of an upgrade hold back only Omni, and the upgrade itself lifts them.
    if operation.step.declaration.disruption.upgrades or "omni" not in _get_changed_systems(operation):
        addresses = {uuid: value for uuid, value in addresses.items() if uuid not in locks.awaiting_upgrade}
    affected = operation.affected_machines(context, addresses) if addresses else ()
    return [locks.machines[uuid] for uuid in sorted(affected)]


def _check_steps[T](
    steps: Iterable[Step], context: OperationContext, check: Callable[[Operation, OperationContext], list[T]]
) -> StepFindings[T]:
    """Run a check on all steps concurrently. A system that did not respond is not called again."""
    cached_context = context.with_changes(query_cache=SingleFlightCache())
    clients = context.target.clients
    read_errors = {"aws": "no AWS session is bound"} if clients and clients.aws is None else {}

    def run_check(step: Step) -> list[T]:
        if step.system in read_errors:
            return []
        try:
            return check(create_operation(step), cached_context)
        except MissingPrerequisiteError, SecretStoreError:
            return []  # No credentials for the system have been issued yet.
        except LiveError as error:
            if isinstance(error, StepFailed) and not (error.unresponsive or error.reaction == "retry"):
                raise
            read_errors[step.system] = str(error)
            return []

    step_list = list(steps)
    with context.connections.probe_session(), ThreadPoolExecutor(_READER_THREADS) as pool:
        by_step = {
            step.id: findings
            for step, findings in zip(step_list, pool.map(run_check, step_list), strict=True)
        }
    systems = {step.system for step in step_list}
    return StepFindings(
        by_step, {system: read_errors[system] for system in sorted(systems & read_errors.keys())}
    )
