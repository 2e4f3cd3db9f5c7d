"""The operations that label, restart or stop a chain replica, or erase its data.

A replica is one blockchain node, in a StatefulSet with one pod. Its *spares* are the replicas that can answer its
requests, and its *copies* those that hold all of its data. The step's `ReplicaGuard` names both. They can fail after
the plan is made, so a disruptive operation asks them for a new block just before it acts:

- `needed` of the `spares` must follow the chain, so that the Service stays up.
- One of the `copies` must follow it, so that the data survives. An approval with the name `last_copy` lifts this.

An operation that erases or prunes data also needs consent in the approval, and proof that the replica can start again.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from meshlab.base.messages.sanitize import join_names
from meshlab.base.parsing.coercion import dig
from meshlab.base.units import parse_kubernetes_quantity
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.platform.chain_names import get_pod_name
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.data_loss import format_consent
from meshlab.provision.plan.declaration import Declaration, ReplicaGuard, ServiceOutage
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.chains import dry_run
from meshlab.provision.systems.chains.archives import ArchiveCheck, require_planned_archive
from meshlab.provision.systems.chains.deployed import read_chains
from meshlab.provision.systems.chains.head_watch import FreshBlocks
from meshlab.provision.systems.chains.pods import PROXY_PERMISSIONS, is_serving
from meshlab.provision.systems.chains.running import READ_PERMISSIONS, DeployedReplica
from meshlab.provision.systems.chains.stop_delay import LEAVE_PERMISSIONS, has_stop_delay, leave_service
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.kubernetes.calls import is_condition_true, translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.manifest_diff import changes_template
from meshlab.provision.systems.kubernetes.objects import (
    ApplyManifest,
    declare_replica,
    diff_manifest,
    refer_to,
)
from meshlab.provision.systems.kubernetes.ownership import find_existing_object
from meshlab.provision.systems.kubernetes.pod_failures import Pod, PodWatchingOperation
from meshlab.provision.systems.kubernetes.statefulset_rollout import diff_pod_images
from meshlab.provision.systems.kubernetes.waits import get_pod_phase
from meshlab.provision.systems.permissions import Permission, allow_kubernetes, allow_manifest

GUARD_PERMISSIONS = READ_PERMISSIONS | PROXY_PERMISSIONS | allow_kubernetes("list", "nodes")


def changes_pod(manifest: Mapping[str, Any], replica: DeployedReplica) -> bool:
    """Return whether applying a StatefulSet replaces the replica's pod."""
    return bool(replica.image_edits) or changes_template(manifest["spec"]["template"], replica.stateful_set)


def wait_for_spares(
    operation: Operation, context: OperationContext, *, even_if_unready: bool = False
) -> None:
    """Wait until the operation's `replica` can be spared. Its Service can always spare one that is not Ready."""
    declaration = operation.step.declaration
    guard = declaration.replica.guard
    gives_up_data = guard.last_copy in _list_approved_wipes(context)
    if gives_up_data and guard.copies != ():
        return  # The operator has given up on the replicas that the plan counted on.
    fresh_blocks = FreshBlocks(context)

    def check() -> Probe:
        chains = read_chains(context)
        replica = chains.get(declaration.replica.name)
        spares = guard.spares if even_if_unready or (replica and replica.is_ready) else ()
        copies = guard.copies or ()
        following = fresh_blocks.poll(item for item in chains.replicas if item.name in (*spares, *copies))
        serving = {
            item.name
            for item in chains.replicas
            if item.name in following and (replica is None or chains.can_take_requests(item, replica))
        }
        if spares and len(serving.intersection(spares)) < guard.needed:
            awaited = [name for name in spares if name not in serving]
        elif copies and following.isdisjoint(copies):
            awaited = list(copies)
        else:
            return Found()
        hint = "Repair that replica, or remove it from the spec, and apply again"
        return Absent(f"waiting for {join_names(awaited)} to serve a new block first", hint)

    _wait(operation, context, check, context.target.timeouts.replicas_healthy)


def _list_approved_wipes(context: OperationContext) -> frozenset[str]:
    return context.journal.approved_wipes() if context.journal else frozenset()


def _require_consent(step: Step, context: OperationContext) -> None:
    """Raise `StepFailed` unless the approval names the data that a step erases, and its last copy if it is that."""
    names, guard = set(step.declaration.erases), step.declaration.replica.guard
    copies = guard.spares if guard.copies is None else guard.copies
    if guard.last_copy and not copies:
        names.add(guard.last_copy)
    if missing := names - _list_approved_wipes(context):
        words = format_consent(sorted(missing))
        raise StepFailed(f"{step.title}: approve again, and add to the phrase: {words}", "needs-you")


def _require_capacity(step: Step, context: OperationContext, stateful_set: Mapping[str, Any]) -> None:
    """Do not stop a pod whose successor could never be scheduled, as before ordered memory is installed."""
    machine = step.declaration.machine
    allocatable = dig(_find_ready_node(context, machine), "status", "allocatable") or {}
    containers = stateful_set["spec"]["template"]["spec"]["containers"]
    for resource, key in (("memory", "memory"), ("cpu", "cores")):
        requests = (container["resources"]["requests"][resource] for container in containers)
        requested = sum(parse_kubernetes_quantity(request) or 0.0 for request in requests)
        if requested > (parse_kubernetes_quantity(allocatable.get(resource)) or requested):
            raise StepFailed(
                f"{step.title}: the new pod requests more {resource} than Node {machine} can allocate"
                f" ({allocatable[resource]}), so the old pod was not stopped. Upgrade the machine first, or"
                f" lower `{key}`",
                "needs-you",
            )


def _require_replacement(step: Step, context: OperationContext, safeguards: Safeguards) -> None:
    """Raise `StepFailed` if the replica that a resync erases could not start again."""
    if safeguards.archive is not None:
        require_planned_archive(step, context, safeguards.archive)
    manifests = safeguards.replacements
    if not manifests:  # The replica is removed, or the plan is from an earlier release.
        return
    for manifest in manifests:
        if manifest["kind"] == "StatefulSet":
            _require_capacity(step, context, manifest)
    with translate_kubernetes_errors(step.title):
        live = context.connections.kubernetes.get(
            "apps/v1", "StatefulSet", step.declaration.replica.name, NAMESPACE
        )
    dry_run.require_accepted(step, context, manifests, live)


def _wait(
    operation: Operation, context: OperationContext, check: Callable[[], Probe], timeout_s: float
) -> Result:
    def check_once() -> Probe:
        with translate_kubernetes_errors(operation.step.title):
            return check()

    return operation.poll(context, check_once, timeout_s)


def _find_ready_node(context: OperationContext, machine: str) -> Mapping[str, Any] | None:
    with translate_kubernetes_errors(f"reading Node {machine}"):
        nodes = context.connections.kubernetes.list("v1", "Node", fields=f"metadata.name={machine}")
    return next((node for node in nodes if is_condition_true(node, "Ready")), None)


def _refer_to_replica(name: str) -> dict[str, Any]:
    return refer_to("apps/v1", "StatefulSet", name, NAMESPACE)


def _find_stateful_set(context: OperationContext, name: str) -> list[LiveResource]:
    return find_existing_object(context, step_ids.STATEFUL_SET.format(name), _refer_to_replica(name))


@dataclass(frozen=True, kw_only=True)
class Safeguards:
    """What the steps that stop a replica and erase its data check first.

    Attributes
    ----------
    guard
        The other replicas that must follow the head.
    leaves
        Whether the replica is removed for good, so that its machine need not be Ready.
    archive
        Set if the empty replica starts from `initial-data`.
    replacements
        The objects that the API server must accept in a dry run.
    """

    guard: ReplicaGuard | None = setting(default=None, inline=True)
    leaves: bool = False
    archive: ArchiveCheck | None = None
    replacements: tuple[dict[str, Any], ...] = ()


@dataclass(kw_only=True)
class ApplyReplica(ApplyManifest):
    """Update a replica's StatefulSet. If that replaces its pod, return only once the old pod is out of service.

    Attributes
    ----------
    pruned_claims
        The claims from which the new settings delete data, as the approval must name them.
    resync_subject
        The ``WORKLOAD@MACHINE[:CLIENT]`` whose resync this step completes.
    """

    name = "chains.replica"
    traits = Trait.APPLIES_REPLICA

    pruned_claims: tuple[str, ...] | None = setting(key="erases", default=None)
    machine_is_down: bool = False
    resync_subject: str = setting(key="resync", default="")

    def declare(self) -> Declaration:
        return replace(super().declare(), erases=self.pruned_claims or ())

    def permissions(self) -> set[Permission]:
        dry_runs = dry_run.list_permissions(()) if self.step.declaration.erases else set()
        return super().permissions() | GUARD_PERMISSIONS | LEAVE_PERMISSIONS | dry_runs

    def probe(self, context: OperationContext) -> Probe:
        probe = super().probe(context)
        if not isinstance(probe, Found):
            return probe
        pod = self._find_pod(context)
        with translate_kubernetes_errors(self.step.title):
            live = context.connections.kubernetes.read(self.manifest)
        image_edits = diff_pod_images(live, pod) if live and pod else ()
        return replace(probe, differs=(*probe.differs, *image_edits))

    def _find_pod(self, context: OperationContext) -> Pod | None:
        with translate_kubernetes_errors(self.step.title):
            pods = context.connections.kubernetes.list("v1", "Pod", NAMESPACE)
        return next((pod for pod in pods if pod["metadata"]["name"] == get_pod_name(self.replica)), None)

    def perform(self, context: OperationContext) -> Result:
        replica = read_chains(context).get(self.replica)
        if replica is None:
            return super().perform(context)
        if changes_pod(self.manifest, replica):
            if self.step.declaration.erases:
                _require_consent(self.step, context)
                dry_run.require_accepted(self.step, context, (self.manifest,), replica.stateful_set)
            _require_capacity(self.step, context, self.manifest)
            wait_for_spares(self, context)
            self._stop_pod_without_delay(context)
        result = super().perform(context)
        if replica.image_edits and replica.pod:
            self._delete_pod(context, replica.pod)

        def check_replaced() -> Probe:
            current = read_chains(context).get(replica.name)
            is_outdated = current and current.is_ready and not current.is_settled
            return Absent("the controller has not replaced the pod yet") if is_outdated else Found()

        _wait(self, context, check_replaced, context.target.timeouts.pods_running)
        return result

    def _stop_pod_without_delay(self, context: OperationContext) -> None:
        """Delete a pod that has no stop delay once its spares take its requests.

        This precedes the apply, whose wait for the controller would give the kubelet time to make the pod Ready again.
        """
        pod = self._find_pod(context)
        has_spares = self.step.declaration.replica.guard.needed > 0
        if pod and has_spares and is_serving(pod) and not has_stop_delay(pod):
            leave_service(context, pod)
            self._delete_pod(context, pod)

    def _delete_pod(self, context: OperationContext, old: Pod) -> None:
        pod = self._find_pod(context)
        if pod and pod["metadata"]["uid"] == old["metadata"]["uid"]:
            with translate_kubernetes_errors(self.step.title):
                context.connections.kubernetes.delete("v1", "Pod", pod["metadata"]["name"], NAMESPACE)


@dataclass(kw_only=True)
class LabelReplica(Operation):
    """Give the running pod of a `replica` these `labels`, without restarting it."""

    name = "chains.label"
    repeatable = True
    systems = ("kubernetes",)
    destroys = Destroys.NOTHING

    replica: str
    labels: dict[str, str]

    def declare(self) -> Declaration:
        return declare_replica(super().declare(), self.replica, guard=None)

    @property
    def _pod(self) -> dict[str, Any]:
        return refer_to("v1", "Pod", get_pod_name(self.replica), NAMESPACE)

    def permissions(self) -> set[Permission]:
        stateful_set = _refer_to_replica(self.replica)
        return allow_manifest("get patch", self._pod) | allow_manifest("get", stateful_set)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        return _find_stateful_set(context, self.replica)

    def probe(self, context: OperationContext) -> Probe:
        with translate_kubernetes_errors(self.step.title):
            pod = context.connections.kubernetes.read(self._pod)
        desired = {"metadata": {"labels": self.labels}}
        return Found(differs=tuple(diff_manifest(desired, {"metadata": pod["metadata"]}))) if pod else Found()

    def perform(self, context: OperationContext) -> Result:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.merge(self._pod, {"metadata": {"labels": self.labels}})
        return Result()


@dataclass(kw_only=True)
class _SafeguardedOperation(Operation):
    """An operation on the `replica` on a `machine`, which checks its `safeguards` before it disrupts anything."""

    repeatable = True
    systems = ("kubernetes",)

    replica: str
    safeguards: Safeguards = setting(default=Safeguards(), inline=True)
    outage: ServiceOutage | None = None
    machine: str

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,)

    def declare(self) -> Declaration:
        return declare_replica(super().declare(), self.replica, self.safeguards.guard, self.outage)

    def permissions(self) -> set[Permission]:
        replacements = self.safeguards.replacements
        dry_runs = dry_run.list_permissions(replacements) if replacements else set()
        return super().permissions() | dry_runs | GUARD_PERMISSIONS

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        return _find_stateful_set(context, self.replica)

    def _leaves_dead_machine(self, context: OperationContext) -> bool:
        return self.safeguards.leaves and not _find_ready_node(context, self.machine)


@dataclass(kw_only=True)
class ScaleReplica(_SafeguardedOperation):
    """Stop a replica, or start it again, by setting its StatefulSet's `count` of pods.

    Attributes
    ----------
    resync_subject
        The ``WORKLOAD@MACHINE[:CLIENT]`` whose resync this step completes.
    grace_s
        How long the pod may take to stop.
    """

    name = "chains.scale"
    traits = Trait.SCALES_REPLICA
    destroys = Destroys.POD_SCRATCH

    resync_subject: str = setting(key="resync", default="")
    count: int
    grace_s: int | None = None

    @property
    def _reference(self) -> dict[str, Any]:
        return _refer_to_replica(self.replica)

    def permissions(self) -> set[Permission]:
        pod = allow_kubernetes("delete", "pods", NAMESPACE, get_pod_name(self.replica))
        return super().permissions() | allow_manifest("get patch", self._reference) | pod

    def probe(self, context: OperationContext) -> Probe:
        replica = read_chains(context).get(self.replica)
        if self.count:
            return Found() if replica and replica.is_started else Absent()
        if replica and (replica.is_started or replica.pod):
            return Found(differs=(FieldDiff("spec.replicas", 1, 0, f"{replica.name} has not stopped yet"),))
        return Found()

    def perform(self, context: OperationContext) -> Result:
        api, count = context.connections.kubernetes, self.count
        if not count:
            wait_for_spares(self, context)
            _require_replacement(self.step, context, self.safeguards)
        with translate_kubernetes_errors(self.step.title):
            api.merge(self._reference, {"spec": {"replicas": count}})
            if not count and self._leaves_dead_machine(context):
                # No kubelet would confirm the deletion. Nothing else will run with this pod's identity.
                api.delete("v1", "Pod", get_pod_name(self.replica), NAMESPACE, grace_s=0)
        timeout_s = context.target.timeouts.pods_running + (self.grace_s or 0)
        return _wait(self, context, lambda: self.probe(context), timeout_s)


@dataclass(kw_only=True)
class EraseVolumes(_SafeguardedOperation, PodWatchingOperation):
    """Run the `pod` that empties some claims of a replica. If it leaves a machine that is not Ready, the files stay.

    Attributes
    ----------
    erased_claims
        The claims, as the approval must name them.
    """

    name = "chains.erase"
    namespace = NAMESPACE
    destroys = Destroys.CHAIN_DATA

    erased_claims: tuple[str, ...] = setting(key="erases")
    pod: dict[str, Any]

    def declare(self) -> Declaration:
        return replace(super().declare(), erases=self.erased_claims)

    def permissions(self) -> set[Permission]:
        stateful_set = allow_manifest("get", _refer_to_replica(self.replica))
        pod = allow_manifest("get patch create delete", self.pod)
        return super().permissions() | stateful_set | pod

    def watches(self, pod: Pod) -> bool:
        return bool(pod["metadata"]["name"] == self.pod["metadata"]["name"])

    def probe(self, context: OperationContext) -> Probe:
        return Found(differs=(FieldDiff("files", "chain data", None, "the volumes are emptied"),))

    def perform(self, context: OperationContext) -> Result:
        _require_consent(self.step, context)
        wait_for_spares(self, context, even_if_unready=True)
        if self._leaves_dead_machine(context):
            return Result(message=f"{self.machine} is not Ready, so the files stay on its disk")
        timeouts = context.target.timeouts
        self._delete_pod(context)  # One that an earlier attempt left proves nothing about the data now.
        _wait(self, context, lambda: self._check_unused(context), timeouts.pods_running)
        _require_replacement(self.step, context, self.safeguards)
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.apply(self.pod)
        try:
            _wait(self, context, lambda: self._check_finished(context), timeouts.replicas_healthy)
        finally:
            self._delete_pod(context)
        return Result()

    def _delete_pod(self, context: OperationContext) -> None:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.remove(self.pod)

    def _check_unused(self, context: OperationContext) -> Probe:
        claims = _list_claims(self.pod)
        pods = context.connections.kubernetes.list("v1", "Pod", NAMESPACE)
        users = [pod["metadata"]["name"] for pod in pods if claims & _list_claims(pod)]
        return Absent(f"the data is still used by pod {join_names(users)}") if users else Found()

    def _check_finished(self, context: OperationContext) -> Probe:
        phase = get_pod_phase(context.connections.kubernetes.read(self.pod))
        return Found() if phase == "Succeeded" else Absent(f"the pod that erases the data is {phase}")


def _list_claims(pod: Pod) -> set[str]:
    claims = (
        dig(volume, "persistentVolumeClaim", "claimName") for volume in pod["spec"].get("volumes") or ()
    )
    return set(filter(None, claims))


@dataclass(kw_only=True)
class ConfirmReplicas(WaitOperation):
    """Stop a plan that was made without Kubernetes if the cluster has a replica, or data, that it does not know.

    Attributes
    ----------
    machines, digests
        The planned machine of each replica, and the digest of its data, by name.
    """

    name = "chains.as-planned"
    systems = ("kubernetes",)

    machines: dict[str, str] = setting(key="replicas")
    digests: dict[str, str] = setting(key="data", default_factory=dict, always=True)

    def permissions(self) -> set[Permission]:
        return set(READ_PERMISSIONS)

    def check(self, context: OperationContext) -> Probe:
        others = []
        for replica in read_chains(context, with_files=True).replicas:
            has_other_data = self.digests.get(replica.name, replica.data.digest) != replica.data.digest
            if self.machines.get(replica.name) != replica.machine or has_other_data:
                others.append(replica.name)
        if others:
            raise StepFailed(
                f"this plan was made while Kubernetes could not be read, so it does not know {join_names(others)}."
                " No replica was changed: apply again",
                "needs-you",
            )
        return Found()
