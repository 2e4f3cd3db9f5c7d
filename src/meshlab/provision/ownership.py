"""Refuse steps that would touch a resource which this state neither created nor adopted, or which Omni has locked.

Each step is checked for the resources that it names (`Operation.resources`) and for the cluster that its credentials
lead to. The planner and the runner use the same checks.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Generic, TypeVar

from meshlab.model import LiveError
from meshlab.once import Once
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.bound import systems_of
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.state.secret_store import StrongboxError
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting, require_owned, unowned_message
from meshlab.provision.systems.kubernetes.ownership import kubernetes_cluster
from meshlab.provision.systems.omni.locks import cluster_locks
from meshlab.provision.systems.omni.ownership import omni_cluster
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import NothingToAsk, StepFailed

T = TypeVar("T")
WITHOUT_STATE = frozenset(
    {
        "kubernetes.drain",
        "kubernetes.uncordon",
        "talos.forfeit",
        "talos.reboot",
        "talos.save-etcd",
        "vault.save",
        "vault.unseal",
    }
)
"""Reboots and snapshots change no configuration or data. Binding one's own credentials is enough for them."""
_OTHER_SCOPES = {
    "omni.join-token": (),
    "omni.token-revoked": (),
    "omni.forgotten": (),
    "kubernetes.version": ("talos", "kubernetes"),
    "strongbox.followed": ("talos",),
    "verify.claims": ("kubernetes",),
}
_ALLOWED_WHILE_LOCKED = ("omni.talosconfig", "omni.kubeconfig", "talos.save-etcd")
_READERS = 4


class NotOwned(CannotPlan):
    """A plan would touch `resources`, which this state neither created nor adopted."""

    def __init__(self, resources: Sequence[LiveResource]) -> None:
        super().__init__(unowned_message(resources))
        self.resources = tuple(resources)


@dataclass(frozen=True)
class Findings(Generic[T]):
    """A check's findings by step id, and the error for each system that could not be read."""

    by_step: dict[str, list[T]]
    unread: dict[str, str]

    @property
    def distinct(self) -> list[T]:
        """Every finding once, in the order of the steps."""
        return list(dict.fromkeys(finding for findings in self.by_step.values() for finding in findings))


def cluster_resources(systems: Sequence[str], context: Context) -> list[LiveResource]:
    """Return the cluster that calls to these systems would reach, unless the stored credentials prove it is ours."""
    resources: list[LiveResource] = []
    clients = context.target.clients
    if _through_omni(systems, context):
        resources += context.shared("Omni cluster", lambda: omni_cluster(context))
    elif "talos" in systems and clients and clients.talos and context.connections.foreign:
        digest = hashlib.sha256(clients.talos.ca.encode()).hexdigest()
        resources.append(
            context.ownership.classify(f"Talos cluster with CA {digest[:12]}", f"talos/{digest}")
        )
    if "kubernetes" in systems:
        resources += context.shared("Kubernetes cluster", lambda: kubernetes_cluster(context))
    return resources


def find_unowned(steps: Iterable[Step], context: Context) -> Findings[LiveResource]:
    """Return the existing resources of these steps that are not owned. Reads only."""

    def list_unowned(operation: Operation, shared: Context) -> list[LiveResource]:
        return [resource for resource in _resources(operation, shared) if not resource.owned]

    return _inspect(steps, context, list_unowned)


def check_plan(plan: Plan, context: Context) -> None:
    """Refuse a plan before it is approved. Unreachable systems are checked when their steps run.

    Raises
    ------
    NotOwned
        A resource is not owned.
    CannotPlan
        Omni has locked something that the plan would change.
    """
    unreachable = {step.id for step in plan.unseen if step.operation != "omni.cluster"}
    unowned = find_unowned((step for step in plan if step.id not in unreachable), context)
    if unowned.distinct:
        raise NotOwned(unowned.distinct)
    changes = (step for step in plan.changes if step not in plan.unseen and step.system not in unowned.unread)
    if locks := _inspect(changes, context, _locks).distinct:
        raise CannotPlan("; ".join(locks))


def check_step(operation: Operation, context: Context, *, writing: bool) -> None:
    """Check a step just before it writes, or before it accepts an existing resource as its result.

    Owned resources are recorded, so that a backup of the secret store proves their ownership without the journal.

    Raises
    ------
    StepFailed
        A resource is not owned or is locked, or that could not be determined.
    """
    resources = _resources(operation, context) if writing else operation.resources(context)
    require_owned(resources)
    if writing and (locks := _locks(operation, context)):
        raise StepFailed("; ".join(locks), "needs-you")
    if resources:
        context.ownership.record(resource.uid for resource in resources)


def _scopes(operation: Operation) -> tuple[str, ...]:
    """Return the systems through which an operation changes the cluster. By default that follows from its name."""
    if isinstance(operation, Waiting):
        return ()
    return _OTHER_SCOPES.get(operation.step.operation, systems_of(operation.step))


def _through_omni(systems: Sequence[str], context: Context) -> bool:
    """Omni routes Talos calls by cluster name. Its Kubernetes tokens are bound to one cluster's UUID."""
    if "talos" not in systems:
        return "omni" in systems
    bound = context.target.clients.talos if context.target.clients else None
    return bool(bound.through_omni if bound else context.connections.through_omni)


def _resources(operation: Operation, context: Context) -> list[LiveResource]:
    bound = context.target.clients is not None
    if bound and operation.step.operation in WITHOUT_STATE and context.connections.foreign:
        return []
    return [*cluster_resources(_scopes(operation), context), *operation.resources(context)]


def _locks(operation: Operation, context: Context) -> list[str]:
    step = operation.step
    if step.operation in _ALLOWED_WHILE_LOCKED or not _through_omni(_scopes(operation), context):
        return []
    locks = context.shared("Omni locks", lambda: cluster_locks(context))
    if locks.cluster:
        return [locks.cluster]
    affected = operation.affected_machines(context, locks.addresses) if locks.machines else ()
    return [locks.machines[uuid] for uuid in sorted(affected)]


def _inspect(
    steps: Iterable[Step], context: Context, check: Callable[[Operation, Context], list[T]]
) -> Findings[T]:
    """Run a check on all steps concurrently. A system that did not respond is not called again."""
    shared = context.within(look=Once())
    clients = context.target.clients
    unread = {"aws": "no AWS session is bound"} if clients and clients.aws is None else {}

    def run_check(step: Step) -> list[T]:
        if step.system in unread:
            return []
        try:
            return check(operation_for(step), shared)
        except (NothingToAsk, StrongboxError):  # no credentials for the system have been issued yet
            return []
        except LiveError as error:
            if isinstance(error, StepFailed) and not (error.silent or error.reaction == "retry"):
                raise
            unread[step.system] = str(error)
            return []

    step_list = list(steps)
    with context.connections.one_look(), ThreadPoolExecutor(_READERS) as pool:
        by_step = {
            step.id: findings
            for step, findings in zip(step_list, pool.map(run_check, step_list), strict=True)
        }
    systems = {step.system for step in step_list}
    return Findings(by_step, {system: unread[system] for system in sorted(systems & unread.keys())})
