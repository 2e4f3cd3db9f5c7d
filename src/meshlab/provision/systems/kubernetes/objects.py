"""Objects applied to the cluster, and where what is there differs from them."""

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
"""Where people put whatever they like, passwords too: what is there is never shown, what a manifest says is."""
_NOT_TAKEN_UP = "the controller has not observed the latest generation yet"
APPLYING = "get patch create"
"""The verbs of a look and a server-side apply: that is a patch, and takes `create` too where it makes the object."""
_WRITTEN = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "meshlab-writes", "namespace": "kube-system"},
}


class Apply(Operation):
    """One object, by server-side apply: what the manifest says is so, what it does not say is left alone.

    Of a StatefulSet that rolls, no pod stays as it was for not being Ready.
    """

    name = "kubernetes.apply"
    repeatable = True
    marks_resources = True

    def rights(self) -> set[Right]:
        wanted = self.settings["manifest"]
        if self.step.intent == "remove":
            return on_object("get delete", wanted)
        return on_object(APPLYING, wanted) | _beside(wanted)

    def manifest(self, context: Context) -> dict[str, Any]:
        return dict(self.settings["manifest"])

    def resources(self, context: Context) -> list[LiveResource]:
        return existing_object(context, self.step.id, self.manifest(context))

    def probe(self, context: Context) -> Probe:
        wanted = self.manifest(context)
        with kubernetes_errors(self.step.title):
            there = context.connections.kubernetes.read(wanted)
        if there is None or there.get("metadata", {}).get("deletionTimestamp"):
            return Absent()
        edits = _with_author(tuple(differences(wanted, there)), there) or self._not_followed(context, there)
        if fixed := [edit for edit in edits if edit.place.startswith("spec.volumeClaimTemplates")]:
            raise StepFailed(
                f"{self.step.title}: {fixed[0]}. A StatefulSet's volumeClaimTemplates are immutable, so nothing was"
                " changed: restore the original sizes in the spec",
                "needs-you",
            )
        return Found({"name": wanted["metadata"]["name"]}, edits)

    def _not_followed(self, context: Context, there: Mapping[str, Any]) -> tuple[Edit, ...]:
        if not rolls(there):
            return ()
        if not taken_up(there):
            return (Edit("status.observedGeneration", words=_NOT_TAKEN_UP),)
        with kubernetes_errors(self.step.title):
            pods = left_behind(context.connections.kubernetes, there)
        why = "is not Ready and is stuck on an old pod template; it will be recreated"
        return tuple(Edit(f"pod {pod}", words=f"{pod} {why}") for pod in pods)

    def perform(self, context: Context) -> Result:
        wanted = self.manifest(context)
        with kubernetes_errors(self.step.title):
            there = apply_owned(context, wanted)
        if rolls(there):
            self._follow(context, wanted)
        return {"name": wanted["metadata"]["name"]}

    def _follow(self, context: Context, wanted: Mapping[str, Any]) -> None:
        """Ends the pods that the controller leaves behind, in their own time; it makes them anew."""
        api = context.connections.kubernetes
        namespace = wanted["metadata"]["namespace"]

        def ended() -> Probe:
            with kubernetes_errors(self.step.title):
                there = api.get(wanted["apiVersion"], wanted["kind"], wanted["metadata"]["name"], namespace)
                if not taken_up(there):
                    return Absent(_NOT_TAKEN_UP)
                for pod in left_behind(api, there):
                    api.delete("v1", "Pod", pod, namespace)
            return Found()

        context.wait_until(lambda: patiently(ended), context.target.patience.pods_running, self.step.title)

    def undo(self, context: Context) -> Result:
        wanted = self.manifest(context)

        def gone() -> Probe:
            with kubernetes_errors(self.step.title):
                there = context.connections.kubernetes.read(wanted)
            return Absent("the object is not deleted yet") if there is not None else Found()

        with kubernetes_errors(self.step.title):
            context.connections.kubernetes.remove(wanted)
        return context.wait_until(gone, context.target.patience.deletion, self.step.title)


def _with_author(edits: tuple[Edit, ...], there: Mapping[str, Any]) -> tuple[Edit, ...]:
    """Says with the last difference which program has written the object after us, and when, as the API keeps that."""
    writers = [one for one in there["metadata"].get("managedFields", ()) if not one.get("subresource")]
    last = max(writers, key=lambda one: (one.get("time", ""), one["manager"] != "meshlab"), default=None)
    if not edits or last is None or last["manager"] == "meshlab":
        return edits
    return (
        *edits[:-1],
        replace(edits[-1], words=f"{edits[-1]}: changed by {last['manager']} at {last.get('time')}"),
    )


def _beside(wanted: Mapping[str, Any]) -> set[Right]:
    """Gives the rights that an object takes beside those on itself.

    Nobody gives rights that he has not, unless he may `escalate` or `bind` (Kubernetes, "Using RBAC Authorization").
    """
    own = wanted["metadata"]
    kind = wanted["kind"]
    namespace = own.get("namespace", "")
    if kind in ("Role", "ClusterRole"):
        return on_object("escalate", wanted)
    if role := wanted.get("roleRef"):
        return on_kubernetes("bind", resource_of(role["kind"], role["apiGroup"]), namespace, role["name"])
    if kind == "StatefulSet" and wanted["spec"].get("updateStrategy", {}).get("type") != "OnDelete":
        pods = [f"{own['name']}-{number}" for number in range(wanted["spec"]["replicas"])]
        return on_kubernetes("list", "pods", namespace) | on_kubernetes("delete", "pods", namespace, *pods)
    return set()


def differences(wanted: Mapping[str, Any], there: Mapping[str, Any]) -> Iterator[Edit]:
    """Gives where a live object does not carry what a manifest says; what the server added does not matter."""
    for key, value in wanted.items():
        if key not in ("apiVersion", "kind"):
            secret = wanted.get("kind") == "Secret" and key in _CONTENT
            yield from _differences(value, there.get(key), key, secret=secret)


def _differences(wanted: Any, there: Any, path: str, *, secret: bool) -> Iterator[Edit]:
    if there is None:
        if wanted not in (None, "", [], {}, False, 0):  # an empty value and none are the same to the server
            yield Edit(path, None, _hidden(wanted) if secret else wanted)
    elif isinstance(wanted, Mapping) and isinstance(there, Mapping):
        for key, value in wanted.items():
            yield from _differences(value, there.get(key), f"{path}.{key}", secret=secret)
    elif isinstance(wanted, (list, tuple)) and isinstance(there, (list, tuple)):
        if len(wanted) != len(there):
            entries = f"{len(there)} entries", f"{len(wanted)} entries"
            yield Edit(path, *entries, words=f"{path} has {entries[0]}, not {len(wanted)}")
            return
        for number, (mine, theirs) in enumerate(zip(wanted, there, strict=True)):
            yield from _differences(mine, theirs, f"{path}[{number}]", secret=secret)
    elif wanted != there and _FREE.search(path):
        now = _hidden(wanted) if secret else _new(wanted, str(there))
        yield Edit(path, _hidden(there), now, words=f"{path} differs")
    elif wanted != there and (quantity(wanted) is None or quantity(wanted) != quantity(there)):
        yield Edit(path, _hidden(there) if isinstance(there, (Mapping, list)) else there, wanted)


def _new(wanted: str, there: str) -> str | None:
    """Gives of a longer text the lines that are not there yet."""
    known = there.splitlines() if "\n" in wanted else ()
    return "\n".join(line for line in wanted.splitlines() if line not in known) or None


def _hidden(value: Any) -> Secret[str]:
    return Secret(str(value), name="a part of a Kubernetes object")


class Writes(Operation):
    """An object is written and taken away again: reads go on where etcd is full or has lost its quorum."""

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
