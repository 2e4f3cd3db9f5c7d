"""What a Prometheus kept: the numbers that tell of leaders, disks, clocks and memory."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from functools import partial

from meshlab.incident.collect.collectors.interface import Holder, Nothing, Piece, Sources

POINTS = 2_000
"""Of each series at most: Prometheus gives 11,000 (web/api/v1/api.go)."""
FINEST_S = 15.0
"""The usual time between two samples."""
_P99 = "histogram_quantile(0.99, sum by ({}, le) (rate({}_bucket[5m])))"
_OF_LIMIT = (
    'sum by (namespace, pod, container) (rate(container_cpu_usage_seconds_total{container!=""}[2m]))'
    ' / sum by (namespace, pod, container) (kube_pod_container_resource_limits{resource="cpu"})'
)
_MEAN = "sum by ({0}) (rate({1}_sum{2}[2m])) / sum by ({0}) (rate({1}_count{2}[2m]))"


def _way(ends: str, caller: str, called: str, *where: str) -> str:
    """Gives what callers wait beyond the time in which they are answered: that long all was on its way."""
    here, there = where or ("", "")
    return f"{_MEAN.format(ends, caller, here)} - {_MEAN.format(ends, called, there)}"


_MADE = {
    "etcd_disk_wal_fsync_duration_seconds:p99": _P99.format(
        "instance", "etcd_disk_wal_fsync_duration_seconds"
    ),
    "etcd_disk_backend_commit_duration_seconds:p99": _P99.format(
        "instance", "etcd_disk_backend_commit_duration_seconds"
    ),
    "etcd_network_peer_round_trip_time_seconds:p99": _P99.format(
        "instance, To", "etcd_network_peer_round_trip_time_seconds"
    ),
    "container_cpu_of_limit": _OF_LIMIT,
    "traces_service_graph_request_way_seconds": _way(
        "client, server",
        "traces_service_graph_request_client_seconds",
        "traces_service_graph_request_server_seconds",
    ),
    "istio_request_way_seconds": "({}) / 1000".format(
        _way(
            "source_workload, destination_workload",
            *["istio_request_duration_milliseconds"] * 2,
            *['{reporter="source"}', '{reporter="destination"}'],
        )
    ),
}
"""What is computed, and has no name by itself."""
QUERIES = {
    name: name
    for name in (
        "up",
        "etcd_server_has_leader",
        "etcd_server_leader_changes_seen_total",
        "etcd_server_proposals_failed_total",
        "etcd_server_heartbeat_send_failures_total",
        "etcd_server_slow_apply_total",
        "etcd_mvcc_db_total_size_in_bytes",
        "etcd_network_disconnected_peers_total",
        "process_start_time_seconds",
        "node_boot_time_seconds",
        "node_vmstat_oom_kill",
        "node_timex_sync_status",
        "node_timex_offset_seconds",
        "node_memory_MemAvailable_bytes",
        "node_filesystem_avail_bytes",
        "node_filesystem_readonly",
        "kube_pod_container_status_restarts_total",
        "vault_core_unsealed",
        "ALERTS",
    )
} | {
    name.partition(":")[0]: f'label_replace({query}, "__name__", "{name}", "", "")'
    for name, query in _MADE.items()
}


def prometheus(sources: Sources) -> Iterable[Holder]:
    """Gives the Prometheus that was named."""
    if sources.prometheus:
        yield Holder("Prometheus", partial(_pieces, sources))


def _pieces(sources: Sources) -> Iterator[Piece]:
    from meshlab.live.metrics import query_range

    list(query_range(sources.prometheus, "vector(1)", sources.until, sources.until, 1.0))  # is anybody there?
    for name, query in QUERIES.items():
        yield Piece(f"{name} in Prometheus", f"prometheus/{name}.json", partial(_series, sources, query))


def _series(sources: Sources, query: str) -> Iterator[bytes]:
    """Gives what Prometheus answers, as it came: one line, which only the whole of it makes."""
    from meshlab.live.metrics import query_range

    step = max(FINEST_S, (sources.until - sources.since) / POINTS)
    answer = b"".join(query_range(sources.prometheus, query, sources.since, sources.until, step))
    if not (json.loads(answer).get("data") or {}).get("result"):
        raise Nothing("Prometheus has no such series")
    yield answer.rstrip() + b"\n"
