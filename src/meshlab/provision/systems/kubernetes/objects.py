"""Apply Kubernetes manifests, and compare them with the live objects.

An operation has three parts: `probe` reads whether its result exists, `perform` creates it, and `undo` runs in a step
whose intent is ``remove``. An exported object came from the files of `meshlab export`, rather than from a run.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, ClassVar

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.coercion import dig
from meshlab.live import yaml_text
from meshlab.live.chains import get_chain_role
from meshlab.model import Topology
from meshlab.provision.manifests.gitops import is_exported, keep_template_sizes
from meshlab.provision.plan.declaration import Declaration, Goal, ReplicaChange, ReplicaGuard, ServiceOutage
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import ActionOperation, Operation
from meshlab.provision.systems.kubernetes.calls import is_condition_true, translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.field_owners import take_over_manual_entries
from meshlab.provision.systems.kubernetes.manifest_diff import annotate_applied, list_accepted_paths
from meshlab.provision.systems.kubernetes.manifest_diff import diff_manifest as diff_manifest
from meshlab.provision.systems.kubernetes.ownership import apply_owned, find_existing_object
from meshlab.provision.systems.kubernetes.statefulset_rollout import (
    find_stuck_pods,
    has_rolling_update,
    is_generation_observed,
    list_outdated_pods,
)
from meshlab.provision.systems.permissions import (
    Permission,
    allow_kubernetes,
    allow_manifest,
    get_resource_name,
)

_NOT_OBSERVED_MESSAGE = "the controller has not observed the latest generation yet"
APPLY_VERBS = "get patch create"
"""RBAC verbs to read and apply an object. Server-side apply is a patch that also needs `create` for new objects."""
_WRITE_TEST_MANIFEST = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "meshlab-writes", "namespace": "kube-system"},
}


def refer_to(api_version: str, kind: str, name: str, namespace: str = "") -> dict[str, Any]:
    """Return a manifest that only identifies an object."""
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata}


def format_path(item: Mapping[str, Any]) -> str:
    """Return an object's ``namespace/name``, or its name if it has no namespace."""
    return "/".join(filter(None, (item["metadata"].get("namespace"), item["metadata"]["name"])))


def declare_replica(
    declaration: Declaration, replica: str, guard: ReplicaGuard | None, outage: ServiceOutage | None = None
) -> Declaration:
    """Add a step's chain replica to its declaration. Only a step that stops a serving replica predicts an outage."""
    change = ReplicaChange(replica, guard or ReplicaGuard(), outage)
    return replace(declaration, replica=change, restarts=(replica,) if replica and outage else ())


@dataclass(kw_only=True)
class ApplyManifest(Operation):
    """Apply one object with server-side apply, leaving the fields of other writers unchanged.

    Fields that meshlab set and the manifest omits are removed, as are fields and list entries that were added by hand.
    In a rolling update of a StatefulSet, unready pods that are stuck on the old template are recreated.

    Attributes
    ----------
    machine, replica, guard, outage
        For a chain's StatefulSet or Service; see `ReplicaChange`.
    released_machines
        The machines whose config may drop a chain's volumes once this step has deleted its object.
    """

    name = "kubernetes.apply"
    repeatable = True
    marks_resources = True
    systems: ClassVar[tuple[str, ...]] = ("kubernetes",)
    destroys = Destroys.POD_SCRATCH
    destroys_when_undone = Destroys.OBJECTS

    manifest: dict[str, Any]
    machine: str = ""
    replica: str = ""
    guard: ReplicaGuard | None = setting(default=None, inline=True)
    outage: ServiceOutage | None = None
    released_machines: tuple[str, ...] = setting(key="releases", default=())

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,) if self.machine else ()

    def name_resource(self) -> str:
        return f"{self.manifest['kind']} {format_path(self.manifest)}"

    def declare(self) -> Declaration:
        return declare_replica(super().declare(), self.replica, self.guard, self.outage)

    def describe_goal(self) -> Goal:
        return Goal(json.dumps(self.manifest, sort_keys=True), is_complete=True)

    def render(self, topology: Topology) -> str:
        return yaml_text.dump(self.manifest)

    def export(self, export: Export) -> None:
        export.objects.append(self.manifest)

    def list_objects(self) -> list[dict[str, Any]]:
        """Return a reference to the object, and to each claim that it creates if it is a StatefulSet."""
        name = self.manifest["metadata"]["name"]
        namespace = self.manifest["metadata"].get("namespace", "")
        objects = [refer_to(self.manifest["apiVersion"], self.manifest["kind"], name, namespace)]
        spec = self.manifest.get("spec", {})
        for template in spec.get("volumeClaimTemplates", ()):
            for ordinal in range(spec["replicas"]):
                claim = f"{template['metadata']['name']}-{name}-{ordinal}"
                objects.append(refer_to("v1", "PersistentVolumeClaim", claim, namespace))
        return objects

    def permissions(self) -> set[Permission]:
        if self.step.intent == "remove":
            return allow_manifest("get delete", self.manifest)
        return allow_manifest(APPLY_VERBS, self.manifest) | _get_related_permissions(self.manifest)

    def get_manifest(self, context: OperationContext) -> dict[str, Any]:
        return dict(self.manifest)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        return find_existing_object(context, self.step.id, self.get_manifest(context))

    def probe(self, context: OperationContext) -> Probe:
        desired = self.get_manifest(context)
        with translate_kubernetes_errors(self.step.title):
            live = context.connections.kubernetes.read(desired)
        if live is None or live.get("metadata", {}).get("deletionTimestamp"):
            return Absent()
        if self.step.intent == "remove":
            # The manifest may only name the object, so every other field would count as a removed one.
            return Found(_build_result(desired, live))
        if is_exported(live):
            desired = keep_template_sizes(desired, live)
            if _holds_pods(live):  # kubectl may have applied the export.
                desired["spec"]["updateStrategy"] = {"type": "OnDelete"}
        edits = _add_last_writer(tuple(diff_manifest(desired, live)), live)
        edits = edits or self._find_rollout_diffs(context, live)
        if immutable := [edit for edit in edits if edit.path.startswith("spec.volumeClaimTemplates")]:
            raise StepFailed(
                f"{self.step.title}: {immutable[0]}. A StatefulSet's volumeClaimTemplates are immutable, so nothing was"
                " changed: restore the original sizes in the spec",
                "needs-you",
            )
        return Found(_build_result(desired, live), edits)

    def _find_rollout_diffs(
        self, context: OperationContext, live: Mapping[str, Any]
    ) -> tuple[FieldDiff, ...]:
        """Return the pods of a StatefulSet that do not follow its template, although the object itself matches."""
        if _holds_pods(live):
            reason = "runs an earlier template than its StatefulSet: run the export's `sh operate.sh restart`"
            with translate_kubernetes_errors(self.step.title):
                outdated = list_outdated_pods(context.connections.kubernetes, live)
            names = (pod["metadata"]["name"] for pod in outdated)
            return tuple(FieldDiff(f"pod {name}", description=f"{name} {reason}") for name in names)
        if not has_rolling_update(live):
            return ()
        if not is_generation_observed(live):
            return (FieldDiff("status.observedGeneration", description=_NOT_OBSERVED_MESSAGE),)
        with translate_kubernetes_errors(self.step.title):
            pods = find_stuck_pods(context.connections.kubernetes, live)
        reason = "is not Ready and is stuck on an old pod template; it will be recreated"
        return tuple(FieldDiff(f"pod {pod}", description=f"{pod} {reason}") for pod in pods)

    def _take_over_exported(self, context: OperationContext, desired: dict[str, Any]) -> dict[str, Any]:
        """Let the controller replace the pod of an exported StatefulSet again. Return the manifest that fits it."""
        api = context.connections.kubernetes
        live = api.read(desired)
        if live is None:
            return desired
        if _holds_pods(live) and not _holds_pods(desired):
            # No guard covers a restart that the plan did not predict.
            if any(is_condition_true(pod, "Ready") for pod in list_outdated_pods(api, live)):
                raise StepFailed(
                    f"{self.step.title}: first run the export's `sh operate.sh restart`", "needs-you"
                )
            api.merge(desired, {"spec": {"updateStrategy": {"type": "RollingUpdate"}}})
        return keep_template_sizes(desired, live) if is_exported(live) else desired

    def perform(self, context: OperationContext) -> Result:
        desired = self.get_manifest(context)
        with translate_kubernetes_errors(self.step.title):
            if desired["kind"] == "StatefulSet":
                desired = self._take_over_exported(context, desired)
            prepare_removals(context, desired)
            live = apply_owned(context, annotate_applied(desired))
        if has_rolling_update(live):
            self._recreate_stuck_pods(context, desired)
        return _build_result(desired, live)

    def _recreate_stuck_pods(self, context: OperationContext, desired: Mapping[str, Any]) -> None:
        """Gracefully delete the pods that are stuck on an old template, so that the controller recreates them."""
        api = context.connections.kubernetes
        namespace = desired["metadata"]["namespace"]

        def delete_stuck_pods() -> Probe:
            with translate_kubernetes_errors(self.step.title):
                live = api.get(desired["apiVersion"], desired["kind"], desired["metadata"]["name"], namespace)
                if not is_generation_observed(live):
                    return Absent(_NOT_OBSERVED_MESSAGE)
                for pod in find_stuck_pods(api, live):
                    api.delete("v1", "Pod", pod, namespace)
            return Found()

        self.poll(context, delete_stuck_pods, context.target.timeouts.pods_running)

    def undo(self, context: OperationContext) -> Result:
        desired = self.get_manifest(context)

        def check_deleted() -> Probe:
            with translate_kubernetes_errors(self.step.title):
                live = context.connections.kubernetes.read(desired)
            return Absent("the object is not deleted yet") if live is not None else Found()

        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.remove(desired)
        return context.wait_until(check_deleted, context.target.timeouts.deletion, self.step.title)


def find_manifest(step: Step) -> dict[str, Any] | None:
    """Return the manifest that a step applies or deletes, if it has one."""
    operation = step.read_operation()
    return operation.manifest if isinstance(operation, ApplyManifest) else None


def list_manifests(steps: Iterable[Step]) -> list[dict[str, Any]]:
    """Return the manifests that these steps apply or delete."""
    return list(filter(None, map(find_manifest, steps)))


def _holds_pods(live: Mapping[str, Any]) -> bool:
    """Return whether an object is a chain replica whose pod keeps its template until it is deleted, as in an export."""
    return bool(get_chain_role(live)) and dig(live, "spec", "updateStrategy", "type") == "OnDelete"


def prepare_removals(context: OperationContext, desired: Mapping[str, Any]) -> None:
    """Take over from manual writers what the next apply of a manifest must remove."""
    api = context.connections.kubernetes
    live = api.read(desired)
    if live is None:
        return
    has_surplus = any(edit.desired is None for edit in diff_manifest(desired, live))
    if has_surplus and not live["metadata"].get("managedFields"):
        # The first apply gives all fields to the manager before-first-apply, even if it sets none.
        identity = {key: value for key, value in desired["metadata"].items() if key in ("name", "namespace")}
        live = api.apply({"apiVersion": desired["apiVersion"], "kind": desired["kind"], "metadata": identity})
    removals = [edit.path for edit in diff_manifest(desired, live) if edit.desired is None]
    if managed_fields := take_over_manual_entries(desired, live, removals):
        # A write between the read and this patch would lose its owner, so the version makes it a conflict.
        metadata = {"managedFields": managed_fields, "resourceVersion": live["metadata"]["resourceVersion"]}
        api.merge(desired, {"metadata": metadata})


def _build_result(desired: Mapping[str, Any], live: Mapping[str, Any]) -> Result:
    message = ""
    if accepted := list_accepted_paths(desired, live):
        paths = join_truncated([path.removeprefix("spec.template.spec.") for path in accepted], 5)
        message = f"kept what a controller or a webhook set: {paths}"
    return Result(message=message, details={"name": desired["metadata"]["name"]})


def _add_last_writer(edits: tuple[FieldDiff, ...], live: Mapping[str, Any]) -> tuple[FieldDiff, ...]:
    """Append the latest field manager and its write time to the last diff, unless that manager is meshlab."""
    writers = [entry for entry in live["metadata"].get("managedFields", ()) if not entry.get("subresource")]
    # If the times are equal, another writer counts as later than meshlab.
    last_writer = max(
        writers, key=lambda entry: (entry.get("time", ""), entry["manager"] != "meshlab"), default=None
    )
    if not edits or last_writer is None or last_writer["manager"] == "meshlab":
        return edits
    *earlier, last = edits
    description = f"{last}: changed by {last_writer['manager']} at {last_writer.get('time')}"
    return (*earlier, replace(last, description=description))


def _get_related_permissions(desired: Mapping[str, Any]) -> set[Permission]:
    """Return the permissions that applying an object needs beyond `APPLY_VERBS`.

    Granting permissions that the caller lacks requires `escalate` or `bind` (Kubernetes, "Using RBAC
    Authorization").
    """
    metadata = desired["metadata"]
    kind = desired["kind"]
    namespace = metadata.get("namespace", "")
    if kind in ("Role", "ClusterRole"):
        return allow_manifest("escalate", desired)
    if role := desired.get("roleRef"):
        return allow_kubernetes(
            "bind", get_resource_name(role["kind"], role["apiGroup"]), namespace, role["name"]
        )
    if kind == "StatefulSet" and desired["spec"].get("updateStrategy", {}).get("type") != "OnDelete":
        pods = [f"{metadata['name']}-{number}" for number in range(desired["spec"]["replicas"])]
        return allow_kubernetes("list", "pods", namespace) | allow_kubernetes(
            "delete", "pods", namespace, *pods
        )
    return set()


@dataclass(kw_only=True)
class VerifyApiWrites(ActionOperation):
    """Write and delete a test object. Reads can still succeed when etcd is full or has lost quorum."""

    name = "kubernetes.writes"
    repeatable = True
    systems = ("kubernetes",)
    destroys = Destroys.NOTHING

    def permissions(self) -> set[Permission]:
        return allow_manifest("get patch create delete", _WRITE_TEST_MANIFEST)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        return find_existing_object(context, self.step.id, _WRITE_TEST_MANIFEST)

    def perform(self, context: OperationContext) -> Result:
        manifest = _WRITE_TEST_MANIFEST | {"data": {"written": context.token}}
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.apply(manifest)
            context.connections.kubernetes.remove(manifest)
        return Result()
