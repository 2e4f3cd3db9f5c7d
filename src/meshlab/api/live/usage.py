"""Read a cluster's CPU, memory and storage usage for capacity forecasts.

History comes from the cluster's Prometheus, and current use from the Kubernetes metrics API. Prometheus is
reached through the API server's service proxy, so no port forwarding is needed.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from meshlab.base.errors import LiveError, MeshlabError
from meshlab.base.folders import hold_folder, replace_file
from meshlab.base.parsing.coercion import as_mappings, as_string
from meshlab.capacity.inputs import DEFAULT_HISTORY_S
from meshlab.capacity.progress import Progress
from meshlab.capacity.usage.current import current_usage
from meshlab.capacity.usage.prometheus import query_usage
from meshlab.capacity.usage.series import Usage, format_series
from meshlab.importers.snapshot import Snapshot
from meshlab.prometheus.client import Prometheus
from meshlab.prometheus.clusters import BY_CLUSTER, SampledSeries, detect_mixed_clusters
from meshlab.prometheus.selector import selector_text
from meshlab.prometheus.services import find_services
from meshlab.prometheus.transport import PrometheusError, read_body

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

USAGE_FILE = "usage.json"
QUERY_TIMEOUT_S = 30.0
_PROBE_TIMEOUT_S = 5.0
_MAX_SERVICES = 5
"""How many discovered Prometheus Services are tried."""
_MAX_SAMPLES = 1_000_000
"""The limit on samples in a history. Larger clusters get a coarser step, so that the saved file can still be loaded."""
_STEP_HOURS = (1, 2, 3, 4, 6, 8, 12, 24)
_NODES_QUERY = (
    f"count by (__name__, node, nodename, instance, {BY_CLUSTER}) "
    '({__name__=~"container_memory_working_set_bytes|node_memory_MemTotal_bytes|etcd_server_has_leader"})'
)
"""A Prometheus that has only the exported scrape configuration knows the nodes from etcd's series."""


def read_usage(
    snapshot: Snapshot,
    api: KubernetesApi | None,
    prometheus: str | Prometheus | Literal[False] | None = None,
    *,
    within_s: float = QUERY_TIMEOUT_S,
    progress: Progress | None = None,
) -> Usage:
    """Return usage for ``with_inputs(usage=...)``. A denied, absent or slow source becomes a note.

    Parameters
    ----------
    api
        The connection for the service proxy; None for a saved snapshot.
    prometheus
        A URL, ``namespace/service:port`` or a client. None discovers the Service, and False skips the history.
    within_s
        The time limit for all queries together.

    Raises
    ------
    InputError
        `prometheus` is malformed.
    """
    deadline = time.monotonic() + within_s
    end = snapshot.at or time.time()
    history = Usage()
    if prometheus is not False:
        history = _read_history(
            snapshot, api, Prometheus.coerce(prometheus or ""), end=end, deadline=deadline, progress=progress
        )
    current = current_usage(snapshot, end)
    notes = [*history.notes, *current.notes]
    if current.series:
        qualifier = ", where there is no history" if history.series else ""
        notes.append(f"current CPU and memory use comes from the metrics API{qualifier}")
    return Usage((*history.series, *current.series), tuple(notes))


def save_usage(usage: Usage, folder: str | Path) -> Path | None:
    """Write ``usage.json`` for ``--usage`` into a folder and return its path; None if there are no series."""
    if not usage.series:
        return None
    path = Path(folder).expanduser() / USAGE_FILE
    with hold_folder(path.parent):
        replace_file(path, format_series(usage))
    return path


def _read_history(
    snapshot: Snapshot,
    api: KubernetesApi | None,
    requested_server: Prometheus,
    end: float,
    deadline: float,
    progress: Progress | None,
) -> Usage:
    """Return the history from the first server that has this cluster's metrics."""
    try:
        candidates = _find_candidate_servers(snapshot, api, requested_server)
    except LiveError as error:
        return Usage(notes=(f"no usage history: {error}",))
    step_hours = _choose_step_hours(snapshot)
    failures: list[str] = []
    denials: list[str] = []
    for candidate in candidates:
        try:
            client = _scope_to_cluster(
                candidate, snapshot, end, deadline, discovered=not requested_server.address
            )
            usage = query_usage(
                client, end, DEFAULT_HISTORY_S, progress, min_step_hours=step_hours, deadline=deadline
            )
        except MeshlabError as error:
            denied = isinstance(error, PrometheusError) and error.status == 403
            (denials if denied else failures).append(f"no usage history: {error}")
            continue
        if usage.series:
            selector_note = f" with {selector_text(client.selector)}" if client.selector else ""
            source = f"usage history comes from {client.address}{selector_note}, in steps of {step_hours} h"
            return Usage(usage.series, (source, *usage.notes))
        failures += usage.notes
    return Usage(notes=tuple(dict.fromkeys((*denials[:1], *failures))))


def find_server(
    snapshot: Snapshot, api: KubernetesApi | None, requested_server: Prometheus, at: float, deadline: float
) -> Prometheus:
    """Return the first server that has this cluster's metrics, or raise the error of the first candidate."""
    errors = []
    for candidate in _find_candidate_servers(snapshot, api, requested_server):
        try:
            return _scope_to_cluster(
                candidate, snapshot, at, deadline, discovered=not requested_server.address
            )
        except MeshlabError as error:
            errors.append(error)
    raise errors[0]


def _find_candidate_servers(
    snapshot: Snapshot, api: KubernetesApi | None, requested_server: Prometheus
) -> list[Prometheus]:
    if requested_server.url:
        return [requested_server]
    if api is None:
        raise LiveError("without a cluster connection, the prometheus option needs a URL")
    services = (
        [requested_server.service]
        if requested_server.service
        else find_services(record.data for record in snapshot.get_records("Service"))
    )
    if not services:
        reason = snapshot.why_unread("Service") or "no Prometheus Service was found"
        raise LiveError(f"{reason}; the prometheus option takes a URL or namespace/service:port")
    return [
        requested_server.with_proxy(service, partial(_proxy_get, api)) for service in services[:_MAX_SERVICES]
    ]


def _proxy_get(
    api: KubernetesApi, path: str, headers: Mapping[str, str], timeout_s: float
) -> tuple[int, bytes]:
    from urllib3.exceptions import HTTPError

    deadline = time.monotonic() + timeout_s
    try:
        # Each API server is tried in turn, so they share the time.
        response = api.open_get(path, headers, timeout_s / len(api.hosts))
        try:
            with closing(response):
                return response.status, read_body(partial(response.read1, decode_content=True), deadline)
        finally:
            response.release_conn()
    except LiveError, HTTPError:
        raise OSError("no complete response from the API server's service proxy in time") from None


def _scope_to_cluster(
    client: Prometheus, snapshot: Snapshot, at: float, deadline: float, *, discovered: bool
) -> Prometheus:
    """Return the client, with a selector if the server is shared and exactly one cluster has our nodes.

    More than half of that cluster's nodes must be ours. A `discovered` server is one that the user did not
    name: it gets a short timeout, and must have metrics of our nodes at Unix time `at`.
    """
    remaining_s = deadline - time.monotonic()
    if remaining_s <= 0:
        raise LiveError("the time limit was reached")
    timeout_s = min(_PROBE_TIMEOUT_S, remaining_s) if discovered else remaining_s
    result = client.query_range(_NODES_QUERY, at, at, 60, timeout_s=timeout_s)
    targets = [series["metric"] for series in result.series]
    cluster_nodes = _collect_node_identifiers(snapshot)
    cluster_conflict = detect_mixed_clusters(
        [SampledSeries(labels.get("__name__", ""), labels, [at]) for labels in targets]
    )
    if cluster_conflict is None:
        if discovered and not any(_get_series_node(labels) in cluster_nodes for labels in targets):
            raise LiveError(f"{client!r} has no recent metrics of this cluster's nodes")
        return client
    nodes_by_cluster: dict[str, set[str]] = {}
    for labels in targets:
        nodes_by_cluster.setdefault(labels.get(cluster_conflict.label, ""), set()).add(
            _get_series_node(labels)
        )
    matching_clusters = [value for value, names in nodes_by_cluster.items() if names & cluster_nodes]
    if len(matching_clusters) == 1:
        [cluster] = matching_clusters
        nodes = nodes_by_cluster[cluster]
        if len(nodes & cluster_nodes) > len(nodes) / 2:
            return client.with_selector({cluster_conflict.label: cluster})
    raise cluster_conflict.error(client.address)


def _collect_node_identifiers(snapshot: Snapshot) -> set[str]:
    nodes = snapshot.get_records("Node")
    addresses = {
        as_string(entry.get("address"))
        for node in nodes
        for entry in as_mappings(node.status.get("addresses"))
    }
    return {node.name for node in nodes} | addresses


def _get_series_node(labels: Mapping[str, str]) -> str:
    """Return the node name of a series, or else the host of its scrape target."""
    return (
        labels.get("node")
        or labels.get("nodename")
        or labels.get("instance", "").rsplit(":", 1)[0].strip("[]")
    )


def _choose_step_hours(snapshot: Snapshot) -> int:
    series_per_object = {"Pod": 4, "PersistentVolumeClaim": 2, "Node": 8}
    series_count = sum(count * len(snapshot.get_records(kind)) for kind, count in series_per_object.items())
    min_step_hours = series_count * DEFAULT_HISTORY_S / 3_600 / _MAX_SAMPLES
    return next((hours for hours in _STEP_HOURS if hours >= min_step_hours), _STEP_HOURS[-1])
