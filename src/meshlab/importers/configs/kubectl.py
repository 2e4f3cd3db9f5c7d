"""Import Kubernetes objects: manifests, rendered Helm and Kustomize output, and the output of kubectl."""

from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.importers.configs.kubernetes.completeness import coverage_gaps, is_running_cluster
from meshlab.importers.configs.kubernetes.controllers import CONTROLLERS, OPERATORS, pod_sets
from meshlab.importers.configs.kubernetes.nodes import import_nodes
from meshlab.importers.configs.kubernetes.objects import (
    Index,
    UnresolvedVariableError,
    format_location,
    has_name,
    parse_quantity,
    report_malformed,
)
from meshlab.importers.configs.kubernetes.software import detect_cidrs, detect_cni
from meshlab.importers.configs.kubernetes.webhooks import has_webhook_configurations
from meshlab.importers.configs.kubernetes.workloads import import_workloads
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.importers.snapshot import Outcome, Record, Snapshot
from meshlab.importers.snapshot.files import snapshot_from_exports
from meshlab.importers.snapshot.files.documents import HELM_HINT
from meshlab.importers.snapshot.files.export import Export
from meshlab.importers.snapshot.files.kubectl import has_objects, parse_export
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS, SYSTEM_KINDS, WORKLOAD_KINDS
from meshlab.model.assumptions.scope import ADMISSION, ASSUMED, WORKLOADS
from meshlab.model.components import MachineGroup

_ARGO_HINT = "render it with `argocd app manifests NAME` and import the output"
_RENDER_HINTS_BY_KIND = {
    "HelmRelease": HELM_HINT,
    "HelmChart": HELM_HINT,
    "Kustomization": "render it with `kubectl kustomize --enable-helm DIR` and import the output",
    "Application": _ARGO_HINT,
    "ApplicationSet": _ARGO_HINT,
}
_IMPORTED_KINDS = {*WORKLOAD_KINDS, *CONTROLLERS, "ScaledObject", "VerticalPodAutoscaler", "NodePool"}
_SILENTLY_SKIPPED_KINDS = {*KUBERNETES_KINDS, *SYSTEM_KINDS, *_RENDER_HINTS_BY_KIND, "ConfigMap"}


class Kubectl:
    """Nodes, and the workloads that run on them."""

    name = "Kubernetes manifests or kubectl output"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the text contains Kubernetes objects."""
        return has_objects(text)

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Import one file; see `import_snapshot`."""
        snapshot = snapshot_from_exports([parse_intact_export(text, file)])
        partial_spec = import_snapshot(snapshot)
        if not partial_spec.components and (releases := find_unrendered(snapshot)):
            raise unrendered_error(releases)
        return partial_spec


def parse_intact_export(text: str, file: str) -> Export:
    """Parse a file that the user named; raise `InputError` if it is damaged."""
    export = parse_export(text, file)
    if export.errors:
        raise export.errors[0]
    return export


def import_snapshot(snapshot: Snapshot, *, running: bool = False) -> PartialSpec:
    """Return the machines and workloads of a snapshot. Anything that was not read is noted in `gaps`.

    `running` declares that the snapshot is of a running cluster, even if none of its objects shows that.

    Raises
    ------
    InputError
        An object is malformed.
    """
    index = Index(snapshot)
    groups = pod_sets(index)
    nodes = import_nodes(index)
    workloads = import_workloads(index, groups)
    running = running or is_running_cluster(snapshot)
    gaps = [*nodes.gaps, *(coverage_gaps(index, groups) if running else ())]
    if running and groups and not has_webhook_configurations(index):
        gaps.append(f"{ADMISSION}: their configurations were not read, so only well-known ones are modelled")
    notes = [*snapshot.source_notes, *nodes.left_out, *index.notes, *_skipped_objects(snapshot)]
    releases = find_unrendered(snapshot)
    for kind, count in Counter(release.kind for release in releases).items():
        first = next(release for release in releases if release.kind == kind)
        notes.append(
            f"{format_location(first)}{f' and {count - 1} more' * (count > 1)}: {_rendering_hint(kind)}"
        )
    if releases:
        gaps.append(
            f"{WORKLOADS}: {describe_unrendered(releases)} (`meshlab init --from-cluster` reads their pods)"
        )
    elif declared := [
        one for kind in _RENDER_HINTS_BY_KIND for one in snapshot.get_records(kind) if not one.live
    ]:
        gaps.append(f"{ASSUMED}: {describe_unrendered(declared)}, so only their running pods are counted")
    return replace(
        nodes,
        components=(*nodes.components, *workloads, *import_node_pools(index)),
        versions={**nodes.versions, **({"cni": cni} if (cni := detect_cni(index)) else {})},
        networks=detect_cidrs(index),
        left_out=tuple(notes),
        gaps=tuple(gaps),
        field_locations={**nodes.field_locations, **dict.fromkeys(("cni", "pods", "services"), "Kubernetes")},
        name=normalize_name(snapshot.name),
        running=running,
    )


def find_unrendered(snapshot: Snapshot) -> list[Record]:
    """Return the Helm releases and overlays whose pods are not in the snapshot."""
    if _has_running_pods(snapshot) and snapshot.covers("Pod"):
        return []
    records = (*snapshot, *snapshot.superseded)
    return [record for kind in _RENDER_HINTS_BY_KIND for record in records if record.kind == kind]


def describe_unrendered(releases: list[Record]) -> str:
    """Count releases by kind: ``80 HelmReleases, 2 Kustomizations were not rendered``."""
    counts = Counter(record.kind for record in releases)
    kinds = ", ".join(f"{count} {kind}{'s' * (count > 1)}" for kind, count in counts.items())
    return f"{kinds} {'was' if len(releases) == 1 else 'were'} not rendered"


def unrendered_error(releases: list[Record]) -> InputError:
    """Return the error for an input that has nothing but releases."""
    first = releases[0]
    message = f"{describe_unrendered(releases)}, so the pods are unknown"
    return InputError.single(first.file, message, _rendering_hint(first.kind), first.line)


def _rendering_hint(kind: str) -> str:
    """Return how to import the pods of a release or overlay."""
    return f"read the running cluster with `meshlab init --from-cluster`, or {_RENDER_HINTS_BY_KIND[kind]}"


def _has_running_pods(snapshot: Snapshot) -> bool:
    return any(pod.node and pod.live for pod in snapshot.get_records("Pod"))


def _skipped_objects(snapshot: Snapshot) -> Iterator[str]:
    for read in snapshot.reads:
        if read.kind in WORKLOAD_KINDS and read.outcome in (Outcome.DENIED, Outcome.FAILED):
            yield f"{Path(read.source).name}: cannot list {read.kind} objects: {read.detail or read.outcome}"
    for record in filter(_is_supported, snapshot.superseded):
        preferred = snapshot.find(*record.key)
        if preferred and preferred.detail == record.detail and preferred.get("spec") != record.get("spec"):
            yield f"{format_location(record)}: also defined in {Path(preferred.file).name}; using the first"
    unsupported_counts: Counter[str] = Counter()
    for record in snapshot:
        if _is_supported(record):
            if not has_name(record):
                yield f"{format_location(record)}: has no name"
        elif record.kind not in _SILENTLY_SKIPPED_KINDS:
            unsupported_counts[normalize_name(record.kind)] += 1
    if unsupported_counts:
        kinds = ", ".join(f"{kind} ({count})" for kind, count in sorted(unsupported_counts.items()))
        pods = "" if _has_running_pods(snapshot) else " and any pods that they create"
        yield f"unsupported kinds{pods}: {kinds}"


def _is_supported(record: Record) -> bool:
    return record.kind in _IMPORTED_KINDS or (record.api_group, record.kind) in OPERATORS


def import_node_pools(index: Index) -> Iterator[PartialComponent]:
    """Yield a group for each NodePool that has nodes."""
    for pool in index.get_records("NodePool"):
        machines = tuple(
            normalize_name(node.name)
            for node in index.get_records("Node")
            if node.labels.get("karpenter.sh/nodepool") == pool.name
        )
        if not machines:
            continue
        fields: dict[str, Any] = {"machines": machines, "autoscaler": "karpenter"}
        with report_malformed(pool), suppress(UnresolvedVariableError):
            fields["max_cores"] = parse_quantity(pool.get("spec", "limits", "cpu"))
            fields["max_memory"] = parse_quantity(pool.get("spec", "limits", "memory"))
            fields["max_nodes"] = int(parse_quantity(pool.get("spec", "limits", "nodes")))
        yield PartialComponent(MachineGroup, normalize_name(pool.name), fields, format_location(pool))
