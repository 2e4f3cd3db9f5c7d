"""Apply Kubernetes manifests, and compare them with the live objects."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from meshlab.live.secret import MASK, Secret
from meshlab.model.units import parse_kubernetes_quantity
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.ownership import apply_owned, find_existing_object
from meshlab.provision.systems.kubernetes.statefulset_rollout import (
    find_stuck_pods,
    has_rolling_update,
    is_generation_observed,
)
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.permissions import (
    Permission,
    allow_kubernetes,
    allow_manifest,
    get_resource_name,
)
from meshlab.provision.systems.talos.cluster_operations import tolerate_transient_errors

_SECRET_DATA_KEYS = ("data", "stringData")
_FREE_FORM_PATH_PATTERN = re.compile(
    r"^(data|stringData)\.|\.(env\[\d+\]\.value|args\[\d+\]|command\[\d+\])$"
)
"""Fields that may contain passwords. A diff masks their live values."""
_URL_LOGIN_PATTERN = re.compile(r"(?<=://)[^\s/]+(?=@)")
_URL_QUERY_PATTERN = re.compile(r"(https?://[^\s?]+\?)\S+", re.IGNORECASE)
_EXPLICIT_ZERO_FIELDS = frozenset(
    {
        "allowPrivilegeEscalation",
        "automountServiceAccountToken",
        "enableServiceLinks",
        "hostUsers",
        "runAsUser",
        "runAsGroup",
        "fsGroup",
    }
)
"""Optional pod fields that the server stores even if they are false or 0, and that mean something else when unset."""
_SELECTOR_PATHS = ("spec.selector", "spec.selector.matchLabels", "spec.podSelector.matchLabels")
"""An additional label in a selector changes its meaning."""
_NOT_OBSERVED_MESSAGE = "the controller has not observed the latest generation yet"
APPLY_VERBS = "get patch create"
"""RBAC verbs to read and apply an object. Server-side apply is a patch that also needs `create` for new objects."""
_WRITE_TEST_MANIFEST = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "meshlab-writes", "namespace": "kube-system"},
}


class ApplyManifest(Operation):
    """Apply one object with server-side apply, leaving fields that the manifest omits unchanged.

    In a rolling update of a StatefulSet, unready pods that are stuck on the old template are recreated.
    """

    name = "kubernetes.apply"
    repeatable = True
    marks_resources = True

    def permissions(self) -> set[Permission]:
        desired = self.settings["manifest"]
        if self.step.intent == "remove":
            return allow_manifest("get delete", desired)
        return allow_manifest(APPLY_VERBS, desired) | _get_related_permissions(desired)

    def get_manifest(self, context: OperationContext) -> dict[str, Any]:
        return dict(self.settings["manifest"])

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        return find_existing_object(context, self.step.id, self.get_manifest(context))

    def probe(self, context: OperationContext) -> Probe:
        desired = self.get_manifest(context)
        with translate_kubernetes_errors(self.step.title):
            live = context.connections.kubernetes.read(desired)
        if live is None or live.get("metadata", {}).get("deletionTimestamp"):
            return Absent()
        edits = _add_last_writer(tuple(diff_manifest(desired, live)), live) or self._find_rollout_diffs(
            context, live
        )
        if immutable := [edit for edit in edits if edit.path.startswith("spec.volumeClaimTemplates")]:
            raise StepFailed(
                f"{self.step.title}: {immutable[0]}. A StatefulSet's volumeClaimTemplates are immutable, so nothing was"
                " changed: restore the original sizes in the spec",
                "needs-you",
            )
        return Found({"name": desired["metadata"]["name"]}, edits)

    def _find_rollout_diffs(
        self, context: OperationContext, live: Mapping[str, Any]
    ) -> tuple[FieldDiff, ...]:
        if not has_rolling_update(live):
            return ()
        if not is_generation_observed(live):
            return (FieldDiff("status.observedGeneration", description=_NOT_OBSERVED_MESSAGE),)
        with translate_kubernetes_errors(self.step.title):
            pods = find_stuck_pods(context.connections.kubernetes, live)
        reason = "is not Ready and is stuck on an old pod template; it will be recreated"
        return tuple(FieldDiff(f"pod {pod}", description=f"{pod} {reason}") for pod in pods)

    def perform(self, context: OperationContext) -> Result:
        desired = self.get_manifest(context)
        with translate_kubernetes_errors(self.step.title):
            live = apply_owned(context, desired)
        if has_rolling_update(live):
            self._recreate_stuck_pods(context, desired)
        return {"name": desired["metadata"]["name"]}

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

        context.wait_until(
            lambda: tolerate_transient_errors(delete_stuck_pods),
            context.target.timeouts.pods_running,
            self.step.title,
        )

    def undo(self, context: OperationContext) -> Result:
        desired = self.get_manifest(context)

        def check_deleted() -> Probe:
            with translate_kubernetes_errors(self.step.title):
                live = context.connections.kubernetes.read(desired)
            return Absent("the object is not deleted yet") if live is not None else Found()

        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.remove(desired)
        return context.wait_until(check_deleted, context.target.timeouts.deletion, self.step.title)


def _add_last_writer(edits: tuple[FieldDiff, ...], live: Mapping[str, Any]) -> tuple[FieldDiff, ...]:
    """Append the latest field manager and its write time to the last diff, unless that manager is meshlab."""
    writers = [entry for entry in live["metadata"].get("managedFields", ()) if not entry.get("subresource")]
    last_writer = max(
        writers, key=lambda entry: (entry.get("time", ""), entry["manager"] != "meshlab"), default=None
    )
    if not edits or last_writer is None or last_writer["manager"] == "meshlab":
        return edits
    return (
        *edits[:-1],
        replace(
            edits[-1],
            description=f"{edits[-1]}: changed by {last_writer['manager']} at {last_writer.get('time')}",
        ),
    )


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


def diff_manifest(desired: Mapping[str, Any], live: Mapping[str, Any]) -> Iterator[FieldDiff]:
    """Yield the fields in which a live object differs from a manifest, ignoring fields that the server added."""
    for key, value in desired.items():
        if key not in ("apiVersion", "kind"):
            secret = desired.get("kind") == "Secret" and key in _SECRET_DATA_KEYS
            yield from _diff_values(value, live.get(key), key, secret=secret)


def _diff_values(desired: Any, live: Any, path: str, *, secret: bool) -> Iterator[FieldDiff]:
    if live is None:
        is_explicit = desired is not None and path.rpartition(".")[2] in _EXPLICIT_ZERO_FIELDS
        if is_explicit or desired not in (None, "", [], {}, False, 0):  # the server omits other empty values
            yield FieldDiff(path, None, _mask(desired) if secret else _mask_urls(desired))
    elif isinstance(desired, Mapping) and isinstance(live, Mapping):
        for key, value in desired.items():
            yield from _diff_values(value, live.get(key), f"{path}.{key}", secret=secret)
        if path in _SELECTOR_PATHS:
            for key in sorted(live.keys() - desired.keys()):
                yield FieldDiff(f"{path}.{key}", live[key], description=f"{path} also has {key}")
    elif isinstance(desired, (list, tuple)) and isinstance(live, (list, tuple)):
        if len(desired) != len(live):
            entries = f"{len(live)} entries", f"{len(desired)} entries"
            yield FieldDiff(path, *entries, description=f"{path} has {entries[0]}, not {len(desired)}")
            return
        for number, (desired_item, live_item) in enumerate(zip(desired, live, strict=True)):
            yield from _diff_values(desired_item, live_item, f"{path}[{number}]", secret=secret)
    elif desired != live and _FREE_FORM_PATH_PATTERN.search(path):
        new_value = _mask(desired) if secret else _mask_urls(_find_added_lines(desired, str(live)))
        yield FieldDiff(path, _mask(live), new_value, description=f"{path} differs")
    elif desired != live and (
        parse_kubernetes_quantity(desired) is None
        or parse_kubernetes_quantity(desired) != parse_kubernetes_quantity(live)
    ):
        yield FieldDiff(path, _mask(live) if isinstance(live, (Mapping, list)) else live, desired)


def _find_added_lines(desired: str, live: str) -> str | None:
    """Return the lines of `desired` that `live` lacks. A single-line value is returned as it is."""
    live_lines = live.splitlines() if "\n" in desired else ()
    return "\n".join(line for line in desired.splitlines() if line not in live_lines) or None


def _mask_urls(value: Any) -> Any:
    """Return a part of a manifest without the logins and queries of its URLs, which may grant access."""
    if isinstance(value, Mapping):
        return {key: _mask_urls(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(_mask_urls, value))
    if not isinstance(value, str):
        return value
    return _URL_QUERY_PATTERN.sub(rf"\1{MASK}", _URL_LOGIN_PATTERN.sub(MASK, value))


def _mask(value: Any) -> Secret[str]:
    return Secret(str(value), name="a part of a Kubernetes object")


class VerifyApiWrites(Operation):
    """Write and delete a test object. Reads can still succeed when etcd is full or has lost quorum."""

    name = "kubernetes.writes"
    repeatable = True

    def permissions(self) -> set[Permission]:
        return allow_manifest("get patch create delete", _WRITE_TEST_MANIFEST)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        return find_existing_object(context, self.step.id, _WRITE_TEST_MANIFEST)

    def probe(self, context: OperationContext) -> Probe:
        return Absent()

    def perform(self, context: OperationContext) -> Result:
        manifest = _WRITE_TEST_MANIFEST | {"data": {"written": context.token}}
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.apply(manifest)
            context.connections.kubernetes.remove(manifest)
        return {}


OPERATIONS = (ApplyManifest, VerifyApiWrites)
