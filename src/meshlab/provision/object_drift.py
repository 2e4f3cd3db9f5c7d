"""Compare the Kubernetes objects of a spec with a cluster that meshlab has no state of, as one run from an export.

The objects are those of a plan's steps, and each step's own probe compares them. Four things differ from a plan:

- The objects themselves show whether they are those of a bring-up and its export, or those of ``--only workloads``.
- A probe reports only what meshlab's apply would change, and that leaves the fields of another tool. So the fields
  that this tool applied and that the spec has dropped are found in a second comparison.
- The objects of an export must also have its safeguards, which meshlab's own objects lack.
- No journal lists the objects of an earlier spec. They are recognized by their labels.

A chain's manifests depend on the objects that it already has, for example through their names and selectors. If those
cannot be read, the manifests that depend on them are not compared. Secrets are never requested.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, cast

from meshlab.base.parsing.coercion import dig
from meshlab.base.single_flight import SingleFlightCache
from meshlab.live.chains import get_chain_role
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.chains.replicas import NAMESPACE as CHAINS_NAMESPACE
from meshlab.provision.bringup import Drift, DriftEntry
from meshlab.provision.manifests import monitoring
from meshlab.provision.manifests.gitops import get_safeguards, is_exported
from meshlab.provision.manifests.vault import NAMESPACE as VAULT_NAMESPACE
from meshlab.provision.manifests.vault import STATEFUL_SET as VAULT_STATEFUL_SET
from meshlab.provision.manifests.vault import Manifest, find_seal
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Found, StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.chains.deployed import get_deployed, load_deployed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.field_owners import MESHLAB, FieldOwners
from meshlab.provision.systems.kubernetes.manifest_diff import diff_manifest
from meshlab.provision.systems.kubernetes.objects import find_manifest, format_path
from meshlab.provision.systems.kubernetes.statefulset_rollout import (
    diff_pod_images,
    find_lost_labels,
    list_outdated_pods,
)
from meshlab.provision.systems.monitoring import add_monitoring_steps
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.workloads import add_object_steps, index_objects, with_shamir_seal

_NAMESPACED_KINDS = {
    "StatefulSet": "apps/v1",
    "Service": "v1",
    "ConfigMap": "v1",
    "PersistentVolumeClaim": "v1",
    "PodDisruptionBudget": "policy/v1",
    "NetworkPolicy": "networking.k8s.io/v1",
}
"""The kinds that a spec can leave behind in the namespaces of its workloads, with their API versions."""
_LAST_APPLIED_ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"
_TOOL_FIELDS = ("metadata.", "spec.updateStrategy")
"""The export and GitOps controllers add these to an object."""
_SELECTING_KINDS = ("Service", "PodDisruptionBudget", "NetworkPolicy", "PodMonitor")
_MONITORING_KINDS = ("PodMonitor", "PrometheusRule")
_DEPENDENT_KINDS = {
    "StatefulSet": (*_NAMESPACED_KINDS, "PersistentVolume", *_MONITORING_KINDS),
    "Pod": _SELECTING_KINDS,
    "Service": _SELECTING_KINDS,
}
"""By the kind of a chain's live objects, the kinds of its manifests whose names or fields depend on them."""
_CERTIFICATE_RULES = "-vault-certificate]"
"""The end of the path of the alert rules that an apply derives from its stored certificate."""


def is_deployed_by_meshlab(item: Mapping[str, Any]) -> bool:
    """Return whether a pod or another object has the labels of meshlab's manifests."""
    labels = dig(dict(item), "metadata", "labels") or {}
    return bool(get_chain_role(item)) or monitoring.LABELS.items() <= labels.items()


def detect_object_drift(topology: Topology, target: Target) -> Drift:
    """Return how a cluster's objects differ from those that the spec's Vault and chains have, and what is unread."""
    with open_context(target, topology.name) as context:
        api = _ListingKubernetes(context.connections.kubernetes)
        return _Comparison(_with_client(context, api), api).run(topology)


def read_configured_seal(topology: Topology, target: Target) -> str:
    """Return the seal in the ConfigMap of meshlab's Vault; empty if there is none. Raises `KubernetesError`."""
    with open_context(target, topology.name) as context:
        if "kubernetes" not in context.connections.systems:
            return ""
        api = _ListingKubernetes(context.connections.kubernetes)
        config = api.find("v1", "ConfigMap", "vault-config", VAULT_NAMESPACE)
    return find_seal([{**config, "kind": "ConfigMap"}]) if config and is_deployed_by_meshlab(config) else ""


def discount_unread_replicas(drift: Drift, topology: Topology, target: Target) -> Drift:
    """Return the drift of a plan with the chains' objects as not checked, if their replicas cannot be read.

    The plan then has the objects of a new cluster, from which those of a running one may rightly differ.
    """
    if not drift.differences:
        return drift
    builder = PlanBuilder(with_shamir_seal(topology), target, report_only=True)
    with open_context(target, topology.name) as context:
        load_deployed(builder, context)
        if not (error := get_deployed(builder).read_error):
            return drift
        add_object_steps(builder, is_own_cluster=True)
        add_monitoring_steps(builder, context)
    steps = {step.id for step in builder.steps if _depends_on_chains(find_manifest(step) or {})}
    steps |= {step.id for step in builder.steps if step.system == "chains"}
    differences, unread = [], []
    for entry in drift.differences:
        if entry.step in steps or entry.step == "workloads":  # The latter are objects that the plan lacks.
            unread.append(replace(entry, action="unreachable", text=error))
        else:
            differences.append(entry)
    return replace(drift, differences=tuple(differences), unreachable=(*drift.unreachable, *unread))


class _ListingKubernetes:
    """A client that finds objects in one list of each kind. The role of `snapshot --print-role` cannot get them."""

    def __init__(self, api: KubernetesApi) -> None:
        self._api = api
        self._lists = SingleFlightCache()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._api, name)

    def list(self, api_version: str, kind: str, namespace: str | None = None) -> Sequence[Manifest]:
        key = api_version, kind, namespace or ""
        return self._lists.get_or_compute(key, lambda: self._api.list(api_version, kind, namespace))

    def find(self, api_version: str, kind: str, name: str, namespace: str | None = None) -> Manifest | None:
        try:
            items = self.list(api_version, kind, namespace)
        except KubernetesError as error:
            if error.status not in (403, 404):
                raise
            return self._api.find(api_version, kind, name, namespace)
        return next((item for item in items if item["metadata"]["name"] == name), None)

    def read(self, manifest: Mapping[str, Any]) -> Manifest | None:
        metadata = manifest["metadata"]
        return self.find(
            manifest["apiVersion"], manifest["kind"], metadata["name"], metadata.get("namespace")
        )


class _ReadableKubernetes:
    """A client that treats what it cannot read as absent, and records the reason by kind in `errors`."""

    def __init__(self, api: _ListingKubernetes) -> None:
        self._api = api
        self.errors: dict[str, str] = {}

    def ready(self) -> bool:
        return True

    def list(self, api_version: str, kind: str, namespace: str | None = None) -> Sequence[Manifest]:
        try:
            return self._api.list(api_version, kind, namespace)
        except KubernetesError as error:
            self.errors[kind] = str(error)
            return []

    def find(self, api_version: str, kind: str, name: str, namespace: str | None = None) -> Manifest | None:
        try:
            return self._api.find(api_version, kind, name, namespace)
        except KubernetesError as error:
            self.errors[kind] = str(error)
            return None


@dataclass(frozen=True)
class _OnlyKubernetes:
    """The part of `Connections` that the steps of objects use."""

    kubernetes: _ListingKubernetes | _ReadableKubernetes
    systems: tuple[str, ...] = ("kubernetes",)


def _with_client(
    context: OperationContext, api: _ListingKubernetes | _ReadableKubernetes
) -> OperationContext:
    return context.with_changes(connections=cast(Connections, _OnlyKubernetes(api)))


@dataclass
class _Comparison:
    """The comparison of a cluster with one set of objects."""

    context: OperationContext
    api: _ListingKubernetes
    differences: list[DriftEntry] = field(default_factory=list)
    unread: list[DriftEntry] = field(default_factory=list)
    list_errors: dict[str, str] = field(default_factory=dict)
    """By kind, why the chains' live objects could not be read."""
    runs_export: bool = False

    def run(self, topology: Topology) -> Drift:
        is_own_cluster = _has_objects_of_bring_up(_ReadableKubernetes(self.api), topology)
        if not is_own_cluster:
            topology = with_shamir_seal(topology)
        builder = PlanBuilder(
            topology, self.context.target, report_only=True, only_workloads=not is_own_cluster
        )
        readable = _ReadableKubernetes(self.api)
        load_deployed(builder, _with_client(self.context, readable))
        self.list_errors = readable.errors
        stateful_sets = _list_stateful_sets(_ReadableKubernetes(self.api))
        self.runs_export = any(
            is_exported(item) and not _is_applied_by_meshlab(item) for item in stateful_sets
        )
        add_object_steps(builder, is_own_cluster=is_own_cluster)
        add_monitoring_steps(builder, self.context, has_etcd=is_own_cluster)
        steps = [step for step in builder.steps if step.intent == "ensure"]
        for step in steps:
            if manifest := find_manifest(step):
                self._compare(step, manifest)

        # The monitors are planned only where the Prometheus Operator's objects can be read.
        kinds = [(kind, space) for kind in _NAMESPACED_KINDS for space in (CHAINS_NAMESPACE, VAULT_NAMESPACE)]
        kinds.append(("PersistentVolume", ""))
        if topology.monitoring and any(step_ids.ALERT_RULES.matches(step.id) for step in steps):
            kinds.append(("PodMonitor", topology.monitoring.namespace))
        elif topology.monitoring:
            self._find_unread_monitors(topology.monitoring.namespace)
        planned = index_objects(steps)
        for kind, namespace in kinds:
            self._find_leftovers(kind, namespace, planned)
        return Drift(tuple(self.differences), tuple(self.unread))

    def _compare(self, step: Step, manifest: Manifest) -> None:
        name = _describe(manifest)
        if reason := self._explain_unknown_manifest(manifest):
            self._add_unread(step.id, name, reason)
            return
        try:
            probe = create_operation(step).probe(self.context)
            live = self.api.read(manifest)
            if not (live and isinstance(probe, Found)):
                self.differences.append(DriftEntry(step.id, name, "create", "does not exist"))
                return
            edits = [edit for edit in probe.differs if not edit.path.endswith(_CERTIFICATE_RULES)]
            reported = {edit.path for edit in probe.differs}
            others = list(_iter_dropped_fields(manifest, live))
            if self.runs_export:
                others += _diff_safeguards(live)
            outdated_pods = ""
            try:
                others += self._iter_pod_edits(live)
                outdated_pods = self._describe_outdated_pods(live)
            except KubernetesError as error:
                self._add_unread(step.id, f"the pods of {name}", str(error))
            edits += [edit for edit in others if edit.path not in reported]
            text = "; ".join(map(str, edits)) or outdated_pods
        except (KubernetesError, StepFailed) as error:
            text = str(error).removeprefix(f"{step.title}: ")
            differs_immutably = isinstance(error, StepFailed) and error.reaction == "needs-you"
            if not differs_immutably:
                self._add_unread(step.id, name, text)
                return
        if text:
            self.differences.append(DriftEntry(step.id, name, "change", text))

    def _explain_unknown_manifest(self, item: Manifest) -> str:
        """Return why it is unknown whether and how the spec has an object; empty if that is known."""
        if not _depends_on_chains(item):
            return ""
        inputs = (kind for kind, dependents in _DEPENDENT_KINDS.items() if item["kind"] in dependents)
        return next((self.list_errors[kind] for kind in inputs if kind in self.list_errors), "")

    def _iter_pod_edits(self, live: Manifest) -> Iterator[FieldDiff]:
        """Pods are found by name, because a StatefulSet releases one that has lost a label of its selector."""
        if live["kind"] != "StatefulSet":
            return
        metadata = live["metadata"]
        for ordinal in range(live["spec"]["replicas"]):
            name = f"{metadata['name']}-{ordinal}"
            if pod := self.api.find("v1", "Pod", name, metadata["namespace"]):
                yield from diff_pod_images(live, pod)
                for key, value in find_lost_labels(live, pod).items():
                    yield FieldDiff(f"pod {name} labels.{key}", pod["metadata"]["labels"].get(key), value)

    def _describe_outdated_pods(self, live: Manifest) -> str:
        """A StatefulSet can match while its pods still run an earlier template, such as the last client release."""
        if live["kind"] != "StatefulSet":
            return ""
        pods = list_outdated_pods(cast(KubernetesApi, self.api), live)
        hint = ": run the export's `sh operate.sh restart`" if is_exported(live) else ""
        return "; ".join(f"{pod['metadata']['name']} runs an earlier template{hint}" for pod in pods)

    def _find_unread_monitors(self, namespace: str) -> None:
        try:
            for kind in _MONITORING_KINDS:
                self.api.list(monitoring.API_VERSION, kind, namespace)
            self.api.find("v1", "Namespace", namespace)
        except KubernetesError as error:
            if error.status != 404:  # Without the operator, Prometheus gets the export's plain files.
                self._add_unread("kubernetes/monitoring", "the monitors and alert rules", str(error))

    def _find_leftovers(self, kind: str, namespace: str, planned: Mapping[str, Manifest]) -> None:
        api_version = {**_NAMESPACED_KINDS, "PodMonitor": monitoring.API_VERSION}.get(kind, "v1")
        try:
            items = self.api.list(api_version, kind, namespace)
        except KubernetesError as error:
            place = f" in {namespace}" if namespace else ""
            self._add_unread("kubernetes/left-over", f"other objects of kind {kind}{place}", str(error))
            return
        for item in items:
            is_deleted = "deletionTimestamp" in item["metadata"]
            is_meshlabs = is_deployed_by_meshlab(item) or _is_replica_volume(item)
            if not is_meshlabs or is_deleted or _describe(item) in planned:
                continue
            if reason := self._explain_unknown_manifest(item):
                self._add_unread("kubernetes/left-over", _describe(item), reason)
            else:
                entry = DriftEntry("kubernetes/left-over", _describe(item), "extra", "no longer in the spec")
                self.differences.append(entry)

    def _add_unread(self, step: str, title: str, reason: str) -> None:
        self.unread.append(DriftEntry(step, title, "unreachable", reason))


def _list_stateful_sets(api: _ReadableKubernetes) -> list[Manifest]:
    namespaces = (CHAINS_NAMESPACE, VAULT_NAMESPACE)
    return [item for namespace in namespaces for item in api.list("apps/v1", "StatefulSet", namespace)]


def _has_objects_of_bring_up(api: _ReadableKubernetes, topology: Topology) -> bool:
    """Return whether the objects are those of a bring-up or its export, and not those of ``--only workloads``.

    The latter know no control plane: they place Vault by node name, and do not monitor etcd.
    """
    stateful_sets = _list_stateful_sets(api)
    if not stateful_sets or any(map(is_exported, stateful_sets)):
        return True
    if vault := api.find("apps/v1", "StatefulSet", VAULT_STATEFUL_SET, VAULT_NAMESPACE):
        pod = vault["spec"]["template"]["spec"]
        return "topologySpreadConstraints" in pod or not dig(pod, "affinity", "nodeAffinity")
    if topology.monitoring is None:
        return False
    return bool(api.find(monitoring.API_VERSION, "PodMonitor", "meshlab-etcd", topology.monitoring.namespace))


def _depends_on_chains(item: Mapping[str, Any]) -> bool:
    """Return whether an object belongs to a chain's replicas, or monitors them."""
    namespaces = (dig(item, "metadata", "namespace"), dig(item, "spec", "claimRef", "namespace"))
    return CHAINS_NAMESPACE in namespaces or item.get("kind") in _MONITORING_KINDS


def _describe(item: Mapping[str, Any]) -> str:
    return f"{item['kind']} {format_path(item)}"


def _is_replica_volume(item: Manifest) -> bool:
    """meshlab's local volumes have no labels. Each is named after its folder and node, and reserved for a claim."""
    if dig(item, "spec", "claimRef", "namespace") != CHAINS_NAMESPACE:
        return False
    path = dig(item, "spec", "local", "path") or ""
    return bool(path) and item["metadata"]["name"].startswith(f"{path.rpartition('/')[2]}-")


def _is_applied_by_meshlab(live: Manifest) -> bool:
    owners = FieldOwners.of_object(live)
    return owners is not None and owners.includes_meshlab


def _diff_safeguards(live: Manifest) -> Iterator[FieldDiff]:
    """Yield the safeguards of an export that an object has lost. It needs none once meshlab has applied it."""
    if _is_applied_by_meshlab(live):
        return
    for path, value in get_safeguards(live["kind"]).items():
        if (current := dig(live, *path)) != value:
            yield FieldDiff(".".join(path), current, value)


def _iter_dropped_fields(manifest: Manifest, live: Manifest) -> Iterator[FieldDiff]:
    """Yield what another tool has applied to an object, although the manifest does not have it."""
    for applied in _iter_applied_versions(live):
        for edit in diff_manifest(manifest, applied):
            is_dropped = edit.desired is None and edit.current is not None
            # Flux fills in the default protocol of each port before it applies an object.
            is_default = edit.path.endswith(".protocol") and edit.current == "TCP"
            if is_dropped and not is_default and not edit.path.startswith(_TOOL_FIELDS):
                yield edit


def _iter_applied_versions(live: Manifest) -> Iterator[Manifest]:
    """Yield the object in a form in which the comparison takes another tool's fields for meshlab's own."""
    metadata = live["metadata"]
    appliers = [entry for entry in metadata.get("managedFields", ()) if entry.get("operation") == "Apply"]
    appliers = [entry for entry in appliers if not entry.get("subresource")]
    if appliers:
        # Server-side apply, as by Flux. A controller that applies a few fields of its own has the smaller set.
        main = max(appliers, key=lambda entry: len(json.dumps(entry.get("fieldsV1"))))
        if main["manager"] != MESHLAB[0]:
            yield {**live, "metadata": {**metadata, "managedFields": [{**main, "manager": MESHLAB[0]}]}}
        return
    # Client-side apply, as by kubectl and Argo CD, keeps the whole manifest in an annotation.
    with suppress(ValueError):
        last_applied = json.loads(dig(live, "metadata", "annotations", _LAST_APPLIED_ANNOTATION) or "")
        if isinstance(last_applied, dict):
            yield last_applied
