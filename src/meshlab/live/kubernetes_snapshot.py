"""Fill a snapshot from the Kubernetes API. Only reads are sent, and none for Secrets."""

import time
from collections.abc import Callable, Iterable
from typing import Any
from urllib.parse import quote

from meshlab.importers.snapshot import Coverage, Outcome, Record, Snapshot, kubernetes_record
from meshlab.importers.snapshot.config_maps import CONFIG_MAP
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.live.kubernetes import KubernetesApi, KubernetesError

SOURCE = "Kubernetes"
ROLE_NAME = "meshlab-reader"
_COMPARED_RESOURCES = {
    "": ("configmaps", "serviceaccounts"),
    "monitoring.coreos.com": ("podmonitors", "prometheusrules"),
    "networking.k8s.io": ("networkpolicies",),
    "rbac.authorization.k8s.io": ("clusterrolebindings", "rolebindings", "roles"),
}
"""By API group, what `drift` lists and a snapshot does not."""

Progress = Callable[[str, int], None]
"""Called after each page with the kind and the number of its objects read so far."""


def read_kubernetes(api: KubernetesApi, kinds: Iterable[str] = KUBERNETES_KINDS) -> Snapshot:
    """List some of `KUBERNETES_KINDS`, one after the other. A failed list is recorded in the coverage, not raised."""
    snapshots = [list_kind(api, kind) for kind in kinds]
    return Snapshot(
        (record for snapshot in snapshots for record in snapshot),
        (coverage for snapshot in snapshots for coverage in snapshot.reads),
    )


def list_kind(
    api: KubernetesApi, kind: str, namespace: str = "", progress: Progress | None = None, *, node: str = ""
) -> Snapshot:
    """List one kind, in one namespace or in all. A list that fails on a later page yields no records.

    `node` selects the pods of one node. The scope of that read is ``node/NAME``.
    """
    namespace = namespace or KUBERNETES_KINDS[kind].only_in
    scope = f"node/{node}" if node else namespace
    try:
        try:
            records = _list_records(api, kind, namespace, node, progress)
        except KubernetesError as error:
            if error.code != 410:
                raise
            # etcd compacted the revision of the continue token.
            records = _list_records(api, kind, namespace, node, progress)
    except KubernetesError as error:
        return Snapshot((), [_describe_error(kind, scope, error)])
    return Snapshot(records, [Coverage(kind, Outcome.READ, scope, time.time(), SOURCE)])


def _list_records(
    api: KubernetesApi, kind: str, namespace: str, node: str, progress: Progress | None
) -> list[Record]:
    resource = KUBERNETES_KINDS[kind]
    path = f"/apis/{resource.api_version}" if resource.group else f"/api/{resource.api_version}"
    if namespace:
        path += f"/namespaces/{namespace}"
    records: list[Record] = []
    selectors = {"fieldSelector": f"spec.nodeName={node}"} if node else {}
    for page in api.pages(f"{path}/{resource.plural}", selectors):
        records += [kubernetes_record(kind, item, SOURCE) for item in page["items"] or ()]
        if progress is not None:
            progress(kind, len(records))
    return records


def read_config_maps(api: KubernetesApi, namespace: str, names: Iterable[str]) -> Snapshot:
    """Get ConfigMaps by name. One that is missing or unreadable has a coverage with the scope ``NAMESPACE/NAME``."""
    records = []
    reads = []
    for name in names:
        path = f"/api/v1/namespaces/{quote(namespace, safe='')}/configmaps/{quote(name, safe='')}"
        try:
            records.append(kubernetes_record(CONFIG_MAP, api.request("GET", path), SOURCE))
        except KubernetesError as error:
            reads.append(_describe_error(CONFIG_MAP, f"{namespace}/{name}", error))
    return Snapshot(records, reads)


def _describe_error(kind: str, scope: str, error: KubernetesError) -> Coverage:
    detail = str(error).removeprefix(f"{SOURCE}: ")[:400]
    return Coverage(kind, _classify_error(kind, error), scope, time.time(), SOURCE, detail)


def _classify_error(kind: str, error: KubernetesError) -> Outcome:
    if error.code in (401, 403):
        return Outcome.DENIED
    # Every cluster serves nodes and pods, so a 404 for them is a failure.
    if error.code == 404 and kind not in ("Node", "Pod"):
        return Outcome.READ if kind == CONFIG_MAP else Outcome.NOT_SERVED
    return Outcome.FAILED


def reader_role() -> dict[str, Any]:
    """Return the ClusterRole that a complete snapshot needs, and a comparison of meshlab's objects with the spec."""
    resources = {group: list(names) for group, names in _COMPARED_RESOURCES.items()}
    for resource in KUBERNETES_KINDS.values():
        resources.setdefault(resource.group, []).append(resource.plural)
    rules = [
        {"apiGroups": [group], "resources": sorted(names), "verbs": ["list"]}
        for group, names in resources.items()
    ]
    return {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRole",
        "metadata": {"name": ROLE_NAME},
        "rules": [*rules, {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]}],
    }
