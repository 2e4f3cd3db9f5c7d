"""Apply Kubernetes manifests, and compare them with the live objects."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from meshlab.live.secret import Secret
from meshlab.model.units import quantity
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.kubernetes.ownership import apply_owned, existing_object
from meshlab.provision.systems.kubernetes.rolling import left_behind, rolls, taken_up
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import Right, on_kubernetes, on_object, resource_of
from meshlab.provision.systems.talos.cluster_operations import patiently

_CONTENT = ("data", "stringData")
_FREE = re.compile(r"^(data|stringData)\.|\.(env\[\d+\]\.value|args\[\d+\]|command\[\d+\])$")
"""Fields that may contain passwords. A diff masks their live values."""
_NOT_TAKEN_UP = "the controller has not observed the latest generation yet"
APPLYING = "get patch create"
"""RBAC verbs to read and apply an object. Server-side apply is a patch that also needs `create` for new objects."""
_WRITTEN = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "meshlab-writes", "namespace": "kube-system"},
}


class Apply(Operation):
    """Apply one object with server-side apply, leaving fields that the manifest omits unchanged.

    In a rolling update of a StatefulSet, unready pods that are stuck on the old template are recreated.
    """

    name = "kubernetes.apply"
    repeatable = True
    marks_resources = True

    def rights(self) -> set[Right]:
        desired = self.settings["manifest"]
        if self.step.intent == "remove":
            return on_object("get delete", desired)
        return on_object(APPLYING, desired) | _beside(desired)

    def manifest(self, context: Context) -> dict[str, Any]:
        return dict(self.settings["manifest"])

    def resources(self, context: Context) -> list[LiveResource]:
        return existing_object(context, self.step.id, self.manifest(context))

    def probe(self, context: Context) -> Probe:
        desired = self.manifest(context)
        with kubernetes_errors(self.step.title):
            live = context.connections.kubernetes.read(desired)
        if live is None or live.get("metadata", {}).get("deletionTimestamp"):
            return Absent()
        edits = _with_author(tuple(differences(desired, live)), live) or self._not_followed(context, live)
        if immutable := [edit for edit in edits if edit.place.startswith("spec.volumeClaimTemplates")]:
            raise StepFailed(
                f"{self.step.title}: {immutable[0]}. A StatefulSet's volumeClaimTemplates are immutable, so nothing was"
                " changed: restore the original sizes in the spec",
                "needs-you",
            )
        return Found({"name": desired["metadata"]["name"]}, edits)

    def _not_followed(self, context: Context, there: Mapping[str, Any]) -> tuple[Edit, ...]:
        if not rolls(there):
            return ()
        if not taken_up(there):
            return (Edit("status.observedGeneration", words=_NOT_TAKEN_UP),)
        with kubernetes_errors(self.step.title):
            pods = left_behind(context.connections.kubernetes, there)
        reason = "is not Ready and is stuck on an old pod template; it will be recreated"
        return tuple(Edit(f"pod {pod}", words=f"{pod} {reason}") for pod in pods)

    def perform(self, context: Context) -> Result:
        desired = self.manifest(context)
        with kubernetes_errors(self.step.title):
            live = apply_owned(context, desired)
        if rolls(live):
            self._follow(context, desired)
        return {"name": desired["metadata"]["name"]}

    def _follow(self, context: Context, wanted: Mapping[str, Any]) -> None:
        """Gracefully delete the pods that are stuck on an old template, so that the controller recreates them."""
        api = context.connections.kubernetes
        namespace = wanted["metadata"]["namespace"]

        def delete_stuck_pods() -> Probe:
            with kubernetes_errors(self.step.title):
                live = api.get(wanted["apiVersion"], wanted["kind"], wanted["metadata"]["name"], namespace)
                if not taken_up(live):
                    return Absent(_NOT_TAKEN_UP)
                for pod in left_behind(api, live):
                    api.delete("v1", "Pod", pod, namespace)
            return Found()

        context.wait_until(
            lambda: patiently(delete_stuck_pods), context.target.patience.pods_running, self.step.title
        )

    def undo(self, context: Context) -> Result:
        desired = self.manifest(context)

        def check_deleted() -> Probe:
            with kubernetes_errors(self.step.title):
                live = context.connections.kubernetes.read(desired)
            return Absent("the object is not deleted yet") if live is not None else Found()

        with kubernetes_errors(self.step.title):
            context.connections.kubernetes.remove(desired)
        return context.wait_until(check_deleted, context.target.patience.deletion, self.step.title)


def _with_author(edits: tuple[Edit, ...], there: Mapping[str, Any]) -> tuple[Edit, ...]:
    """Append the latest field manager and its write time to the last diff, unless that manager is meshlab."""
    writers = [entry for entry in there["metadata"].get("managedFields", ()) if not entry.get("subresource")]
    last = max(
        writers, key=lambda entry: (entry.get("time", ""), entry["manager"] != "meshlab"), default=None
    )
    if not edits or last is None or last["manager"] == "meshlab":
        return edits
    return (
        *edits[:-1],
        replace(edits[-1], words=f"{edits[-1]}: changed by {last['manager']} at {last.get('time')}"),
    )


def _beside(wanted: Mapping[str, Any]) -> set[Right]:
    """Return the permissions that applying an object needs beyond `APPLY_VERBS`.

    Granting permissions that the caller lacks requires `escalate` or `bind` (Kubernetes, "Using RBAC
    Authorization").
    """
    metadata = wanted["metadata"]
    kind = wanted["kind"]
    namespace = metadata.get("namespace", "")
    if kind in ("Role", "ClusterRole"):
        return on_object("escalate", wanted)
    if role := wanted.get("roleRef"):
        return on_kubernetes("bind", resource_of(role["kind"], role["apiGroup"]), namespace, role["name"])
    if kind == "StatefulSet" and wanted["spec"].get("updateStrategy", {}).get("type") != "OnDelete":
        pods = [f"{metadata['name']}-{number}" for number in range(wanted["spec"]["replicas"])]
        return on_kubernetes("list", "pods", namespace) | on_kubernetes("delete", "pods", namespace, *pods)
    return set()


def differences(wanted: Mapping[str, Any], there: Mapping[str, Any]) -> Iterator[Edit]:
    """Yield the fields in which a live object differs from a manifest, ignoring fields that the server added."""
    for key, value in wanted.items():
        if key not in ("apiVersion", "kind"):
            secret = wanted.get("kind") == "Secret" and key in _CONTENT
            yield from _differences(value, there.get(key), key, secret=secret)


def _differences(wanted: Any, there: Any, path: str, *, secret: bool) -> Iterator[Edit]:
    if there is None:
        if wanted not in (None, "", [], {}, False, 0):  # the server omits empty values
            yield Edit(path, None, _hidden(wanted) if secret else wanted)
    elif isinstance(wanted, Mapping) and isinstance(there, Mapping):
        for key, value in wanted.items():
            yield from _differences(value, there.get(key), f"{path}.{key}", secret=secret)
    elif isinstance(wanted, (list, tuple)) and isinstance(there, (list, tuple)):
        if len(wanted) != len(there):
            entries = f"{len(there)} entries", f"{len(wanted)} entries"
            yield Edit(path, *entries, words=f"{path} has {entries[0]}, not {len(wanted)}")
            return
        for number, (desired_item, live_item) in enumerate(zip(wanted, there, strict=True)):
            yield from _differences(desired_item, live_item, f"{path}[{number}]", secret=secret)
    elif wanted != there and _FREE.search(path):
        new_value = _hidden(wanted) if secret else _new(wanted, str(there))
        yield Edit(path, _hidden(there), new_value, words=f"{path} differs")
    elif wanted != there and (quantity(wanted) is None or quantity(wanted) != quantity(there)):
        yield Edit(path, _hidden(there) if isinstance(there, (Mapping, list)) else there, wanted)


def _new(wanted: str, there: str) -> str | None:
    """Return the lines of `desired` that `live` lacks. A single-line value is returned as it is."""
    live_lines = there.splitlines() if "\n" in wanted else ()
    return "\n".join(line for line in wanted.splitlines() if line not in live_lines) or None


def _hidden(value: Any) -> Secret[str]:
    return Secret(str(value), name="a part of a Kubernetes object")


class Writes(Operation):
    """Write and delete a test object. Reads can still succeed when etcd is full or has lost quorum."""

    name = "kubernetes.writes"
    repeatable = True

    def rights(self) -> set[Right]:
        return on_object("get patch create delete", _WRITTEN)

    def resources(self, context: Context) -> list[LiveResource]:
        return existing_object(context, self.step.id, _WRITTEN)

    def probe(self, context: Context) -> Probe:
        return Absent()

    def perform(self, context: Context) -> Result:
        manifest = _WRITTEN | {"data": {"written": context.token}}
        with kubernetes_errors(self.step.title):
            context.connections.kubernetes.apply(manifest)
            context.connections.kubernetes.remove(manifest)
        return {}


OPERATIONS = (Apply, Writes)
