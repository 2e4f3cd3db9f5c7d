"""Bring running Vault pods to the current pod template, one at a time and the active server last.

The StatefulSet's update strategy is OnDelete, because Kubernetes cannot unseal a pod or wait for it to catch up.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from meshlab.model import State
from meshlab.provision.manifests.vault import NAMESPACE, STATEFUL_SET, Manifest, list_pod_names
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Found, Probe, Result, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect, Step
from meshlab.provision.state.secret_store import SecretStoreError
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import is_condition_true, translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.manifest_diff import changes_template
from meshlab.provision.systems.kubernetes.objects import ApplyManifest
from meshlab.provision.systems.kubernetes.pod_failures import Pod
from meshlab.provision.systems.kubernetes.statefulset_rollout import diff_pod_images, is_generation_observed
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION
from meshlab.provision.systems.permissions import Permission, allow_kubernetes
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.images import (
    ServerImage,
    is_server_running,
    list_images_on_data,
    require_compatible_image,
)
from meshlab.provision.systems.vault.operations import SYSTEMS_CALLED
from meshlab.provision.systems.vault.seal_migration import RestartForSealMigration
from meshlab.provision.systems.vault.snapshots import SaveVaultSnapshot
from meshlab.provision.systems.vault.steps import PODS_STEP, STATEFUL_SET_STEP
from meshlab.provision.systems.vault.tokens import find_token_problem

UPDATE_DURATION = StepDuration(40.0, 0.4, 8.0)
SNAPSHOT_STEP = "vault/save-before-image"
_SNAPSHOT_DURATION = StepDuration(10.0, 0.6, 0.5)
_MIN_REPLICAS = 3
"""With fewer, a restart loses quorum."""
_OUTDATED = FieldDiff("pod template", "previous", "current", "the pod runs an earlier template")
_READ_PERMISSIONS = frozenset(
    allow_kubernetes("get", "statefulsets.apps", NAMESPACE, STATEFUL_SET)
    | allow_kubernetes("list", "pods", NAMESPACE)
)
_STEP_DOWN_CAUTION = (
    "Vault is unavailable for a few seconds while its active server steps down for the update"
)
_NO_SNAPSHOT_CAUTION = "no Vault server is running, so its image changes without a snapshot"
_MANUAL_UPDATE = "delete each pod yourself, and apply again to unseal it"


@dataclass(frozen=True)
class _Servers:
    """Vault's live StatefulSet, and its pods by name."""

    stateful_set: Manifest
    pods: dict[str, Pod]

    @classmethod
    def read(cls, context: OperationContext) -> _Servers:
        with translate_kubernetes_errors("reading Vault's pods"):
            api = context.connections.kubernetes
            stateful_set = api.get("apps/v1", "StatefulSet", STATEFUL_SET, NAMESPACE)
            pods = {pod["metadata"]["name"]: pod for pod in api.list("v1", "Pod", NAMESPACE)}
        names = list_pod_names(stateful_set["spec"]["replicas"])
        return cls(stateful_set, {name: pods[name] for name in names if name in pods})

    def list_outdated(self) -> list[str]:
        """Return the pods that were created from an earlier template, or whose image was set by hand."""
        if not is_generation_observed(self.stateful_set):
            raise StepFailed("the controller has not observed Vault's StatefulSet yet", "retry")
        revision = self.stateful_set["status"]["updateRevision"]
        return [
            name
            for name, pod in self.pods.items()
            if pod["metadata"]["labels"].get("controller-revision-hash") != revision
            or diff_pod_images(self.stateful_set, pod)
        ]

    def is_stopped(self, name: str) -> bool:
        """Return whether a pod's server is not running, so that replacing the pod costs no vote."""
        return not is_server_running(self.pods[name])

    def is_active(self, name: str) -> bool:
        labels = self.pods[name]["metadata"]["labels"]
        return "true" in (labels.get("vault-active"), labels.get("openbao-active"))


@dataclass(kw_only=True)
class UpdateVaultPod(RestartForSealMigration):
    """Restart an outdated pod once the others have caught up, unseal it, and wait until it has caught up too."""

    name = "vault.update"

    def permissions(self) -> set[Permission]:
        return super().permissions() | _READ_PERMISSIONS

    def probe(self, context: OperationContext) -> Probe:
        return Found(differs=(_OUTDATED,))  # a pod that was already replaced may still be sealed

    def _has_outdated_template(self, context: OperationContext) -> bool:
        return self.pod in _Servers.read(context).list_outdated()


@dataclass(kw_only=True)
class ReplaceStoppedVaultPod(Operation):
    """Delete an outdated pod whose server is not running, for example because its image does not exist."""

    name = "vault.replace-stopped"
    repeatable = True
    systems = SYSTEMS_CALLED
    destroys = Destroys.POD_SCRATCH

    pod: str

    def declare(self) -> Declaration:
        return replace(super().declare(), restarts=(self.pod,))

    def permissions(self) -> set[Permission]:
        return allow_kubernetes("delete", "pods", NAMESPACE, self.pod) | _READ_PERMISSIONS

    def probe(self, context: OperationContext) -> Probe:
        return Found(differs=(_OUTDATED,))

    def perform(self, context: OperationContext) -> Result:
        def replace_pod() -> Probe:
            servers = _Servers.read(context)
            if self.pod not in servers.list_outdated() or not servers.is_stopped(self.pod):
                return Found()
            with translate_kubernetes_errors(self.step.title):
                context.connections.kubernetes.delete("v1", "Pod", self.pod, NAMESPACE)
            return self.probe(context)

        return self.wait_until(context, replace_pod, context.target.timeouts.pods_running)


def add_vault_rollout(builder: PlanBuilder, context: OperationContext, *, report_only: bool = False) -> None:
    """Add a step for each pod that is outdated, or will be once the plan has applied the StatefulSet.

    Raises
    ------
    CannotPlan
        The spec's image must not open the existing data, or no snapshot can precede the change of image.
        With `report_only`, the StatefulSet's step reports the image as a difference instead.
    """
    try:
        _add_rollout(builder, context)
    except CannotPlan:
        if not report_only:
            raise


def _add_rollout(builder: PlanBuilder, context: OperationContext) -> None:
    steps = {step.id: step for step in builder.steps}
    was_deployed = STATEFUL_SET_STEP in builder.completed_steps or keys.INIT_REPLY in context.secret_store
    if STATEFUL_SET_STEP not in steps or not was_deployed:
        return
    desired = ApplyManifest.from_step(steps[STATEFUL_SET_STEP]).manifest["spec"]
    image = ServerImage.from_pod(desired["template"])
    try:
        with translate_kubernetes_errors("reading Vault's pods"):
            if not context.connections.kubernetes.ready():  # each read would wait for its timeout
                return
            pods = context.connections.kubernetes.list("v1", "Pod", NAMESPACE)
        # Pods can outlive their StatefulSet, so they are checked before it is read.
        names = list_pod_names(desired["replicas"])
        images_on_data = list_images_on_data([pod for pod in pods if pod["metadata"]["name"] in names])
        require_compatible_image(image, images_on_data)
        servers = _Servers.read(context)
        will_change = changes_template(desired["template"], servers.stateful_set)
        outdated = list(servers.pods) if will_change else servers.list_outdated()
    except StepFailed, SecretStoreError:  # the StatefulSet's own step reports this
        return
    _require_quorum_of_voters(desired["replicas"], servers.stateful_set["spec"]["replicas"])
    previous = ServerImage.from_pod(servers.stateful_set["spec"]["template"])
    if not servers.pods:  # scaled to zero, so only the template says what wrote the data
        require_compatible_image(image, [previous])
    changes_image = previous.reference != image.reference
    stopped = list(filter(servers.is_stopped, outdated))
    running = [name for name in outdated if name not in stopped]
    if stopped:
        caution = _NO_SNAPSHOT_CAUTION if changes_image and not running else ""
        _add_replacements(builder, steps[PODS_STEP], stopped, caution)
    blocker = _find_blocker(builder, context, servers, desired["replicas"]) if running else ""
    step = steps[STATEFUL_SET_STEP]
    runs_other_image = running and any(current.reference != image.reference for current in images_on_data)
    # The image reaches the data if this plan puts it in the template, or restarts the pods with an earlier change.
    if runs_other_image and (changes_image or not blocker):
        _add_snapshot(builder, context, servers, (image, *images_on_data))
        if changes_image:  # from then on, any pod that is recreated runs the new image
            step = replace(step, needs=(*step.needs, SNAPSHOT_STEP))
    if blocker:
        step = replace(
            step, caution=f"the pod template of {', '.join(running)} stays outdated, because {blocker}"
        )
    builder.steps[builder.steps.index(steps[STATEFUL_SET_STEP])] = step
    if not blocker:
        _add_updates(builder, servers, running)


def _require_quorum_of_voters(desired: int, current: int) -> None:
    """A removed pod stays a voter in Vault's Raft configuration."""
    if desired <= current // 2:
        raise CannotPlan(
            f"Vault would keep {desired} of its {current} voters, which is no quorum. Restore `replicas`. Or first"
            " remove the last pods with `vault operator raft remove-peer`, and scale the StatefulSet down"
        )


def _add_snapshot(
    builder: PlanBuilder, context: OperationContext, servers: _Servers, images: Sequence[ServerImage]
) -> None:
    """Add the snapshot that precedes a change of image, or raise `CannotPlan` if it cannot be taken."""
    refusal = "Vault's image changes only after a snapshot"
    if problem := find_token_problem(context, list(servers.pods)):
        raise CannotPlan(f"{refusal}, and {problem}")
    ready_count = sum(is_condition_true(pod, "Ready") for pod in servers.pods.values())
    quorum = servers.stateful_set["spec"]["replicas"] // 2 + 1
    if ready_count < quorum:
        current = ServerImage.from_pod(servers.stateful_set["spec"]["template"]).reference
        raise CannotPlan(
            f"{refusal}, and Vault has no quorum: first apply with `image: {current}` to unseal it"
        )
    unversioned = ", ".join(sorted({image.reference for image in images if not image.version}))
    caution = f"the version of {unversioned} is unknown: check that this is not a downgrade"
    builder.add(
        SNAPSHOT_STEP,
        SaveVaultSnapshot(pods=list(servers.pods)),
        title="Take a Vault snapshot before the image changes",
        why="A new version may rewrite the data, so going back needs this snapshot."
        " It is saved in the state directory.",
        duration=_SNAPSHOT_DURATION,
        caution=caution if unversioned else "",
    )


def list_possible_updates(plan: Plan) -> list[Step]:
    """Return the steps that a plan could gain if Vault's pods were outdated, as far as permissions depend on them."""
    step = next((step for step in plan if step.id == STATEFUL_SET_STEP), None)
    if step is None:
        return []
    pods = list_pod_names(ApplyManifest.from_step(step).manifest["spec"]["replicas"])
    operations: list[Operation] = [SaveVaultSnapshot(pods=pods)]
    for pod in pods:
        operations += [UpdateVaultPod(pods=pods, pod=pod), ReplaceStoppedVaultPod(pod=pod)]
    return [step.with_operation(operation) for operation in operations]


def describe_deferred_rollout(plan: Plan) -> str:
    """Return which outdated pods a plan leaves alone, and why; empty if there are none."""
    return next((step.caution for step in plan if step.id == STATEFUL_SET_STEP), "")


def _find_blocker(builder: PlanBuilder, context: OperationContext, servers: _Servers, replicas: int) -> str:
    """Return why running pods must not restart in this plan. A refusal by the guard would also block repairs."""
    if replicas < _MIN_REPLICAS:
        return f"a restart would interrupt Vault: {_MANUAL_UPDATE}"
    if problem := find_token_problem(context, list(servers.pods)):
        return f"meshlab has no Vault token to check replication: {problem}"
    pods = servers.pods.values()
    if len(pods) != replicas or not all(is_condition_true(pod, "Ready") for pod in pods):
        return "not every Vault pod is Ready: apply again after this run"
    if any(pod["spec"]["nodeName"] not in builder.topology for pod in pods):
        return f"a Vault pod runs on a node that is not in the spec: {_MANUAL_UPDATE}"
    return ""


def _add_replacements(builder: PlanBuilder, pods_wait: Step, names: Sequence[str], caution: str) -> None:
    replacements = [
        builder.add(
            f"vault/replace-{name}",
            ReplaceStoppedVaultPod(pod=name),
            title=f"Recreate {name} from the current pod template",
            why="Its server is not running, so this does not affect quorum. Its volumes are kept.",
            duration=APPLY_DURATION,
            needs=[STATEFUL_SET_STEP],
            caution=caution,
        )
        for name in names
    ]
    builder.steps[builder.steps.index(pods_wait)] = replace(
        pods_wait, needs=(*pods_wait.needs, *replacements)
    )


def _add_updates(builder: PlanBuilder, servers: _Servers, names: Sequence[str]) -> None:
    # Unchanged steps complete ahead of their turn, so the leaves alone do not imply the StatefulSet.
    previous = [STATEFUL_SET_STEP, *builder.leaf_steps]
    for name in sorted(names, key=servers.is_active):
        step = builder.add(
            f"vault/update-{name}",
            UpdateVaultPod(pods=list(servers.pods), pod=name),
            title=f"Restart {name} with the current pod template",
            why="Pods restart one at a time, standbys first. Each is unsealed and catches up before the next.",
            duration=UPDATE_DURATION,
            needs=previous,
            preconditions=("all other Vault pods are voters and caught up with the leader",),
            effects=(Effect(servers.pods[name]["spec"]["nodeName"], during=State.SEALED, after=State.UP),),
            only="hashicorp",
            caution=_STEP_DOWN_CAUTION if servers.is_active(name) else "",
        )
        previous = [step]
