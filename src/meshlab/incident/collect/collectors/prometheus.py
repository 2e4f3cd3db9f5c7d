"""Collect Prometheus series about Raft leaders, disks, clocks, resource use, latency and chain nodes."""

import json
from collections.abc import Iterable, Iterator
from functools import partial

from meshlab.incident.collect.collectors.interface import (
    Artifact,
    ArtifactNotFoundError,
    ArtifactSource,
    LiveSources,
)
from meshlab.live import permission
from meshlab.model.tables.metrics import load_metrics
from meshlab.prometheus.client import Prometheus, QueryResult
from meshlab.prometheus.clusters import BY_CLUSTER, SampledSeries, detect_mixed_clusters
from meshlab.prometheus.selector import selector_text
from meshlab.prometheus.transport import PrometheusError

MAX_POINTS = 2_000
"""Points per series. Prometheus allows up to 11,000 (web/api/v1/api.go)."""
MAX_CONTAINER_POINTS = 500
"""A cluster has thousands of containers."""
SERIES_PER_LINE = 100
"""A file that is cut to size loses only whole lines."""
MIN_STEP_S = 15.0
"""The usual scrape interval."""
TIMEOUT_S = 10.0
_CLUSTER_COUNT_QUERY = (
    f'count by (__name__, {BY_CLUSTER}) ({{__name__=~"etcd_server_has_leader|node_boot_time_seconds|'
    'node_memory_MemAvailable_bytes|kubelet_running_pods|kube_pod_container_status_restarts_total"})'
)
_CLUSTER_POINTS = 50
"""The points per series for `_CLUSTER_COUNT_QUERY`, which detects data from several clusters."""
_P99_QUERY_TEMPLATE = "histogram_quantile(0.99, sum by ({}, le) (rate({}_bucket{{}}[5m])))"
_CPU_LIMIT_RATIO_QUERY = (
    'sum by (namespace, pod, container) (rate(container_cpu_usage_seconds_total{container!=""}[2m]))'
    ' / sum by (namespace, pod, container) (kube_pod_container_resource_limits{resource="cpu"})'
)
_MEAN_QUERY_TEMPLATE = "sum by ({0}) (rate({1}_sum{2}[2m])) / sum by ({0}) (rate({1}_count{2}[2m]))"


def _build_transit_time_query(labels: str, client_metric: str, server_metric: str, *selectors: str) -> str:
    """Build a query for network transit time: mean client latency minus mean server latency."""
    client_selector, server_selector = selectors or ("{}", "{}")
    return (
        f"{_MEAN_QUERY_TEMPLATE.format(labels, client_metric, client_selector)} "
        f"- {_MEAN_QUERY_TEMPLATE.format(labels, server_metric, server_selector)}"
    )


_DERIVED_QUERIES = {
    "vault_core_unsealed": "max without (cluster) (vault_core_unsealed{})",
    **{
        f"{metric.name}:p99": _P99_QUERY_TEMPLATE.format("instance", metric.name)
        for metric in load_metrics()
        if metric.event == "slow-disk"
    },
    "etcd_network_peer_round_trip_time_seconds:p99": _P99_QUERY_TEMPLATE.format(
        "instance, To", "etcd_network_peer_round_trip_time_seconds"
    ),
    "container_cpu_of_limit": _CPU_LIMIT_RATIO_QUERY,
    "container_cpu_usage_cores": (
        'sum by (namespace, pod, container) (rate(container_cpu_usage_seconds_total{container!=""}[2m]))'
    ),
    "container_memory_working_set_bytes": (
        'max by (namespace, pod, container) (container_memory_working_set_bytes{container!=""})'
    ),
    **{
        f"{metric.name}:mean": _MEAN_QUERY_TEMPLATE.format("namespace, pod, instance", metric.name, "{}")
        for metric in load_metrics()
        if (metric.system, metric.quantity) == ("application", "latency")
    },
    "traces_service_graph_request_way_seconds": _build_transit_time_query(
        "client, server",
        "traces_service_graph_request_client_seconds",
        "traces_service_graph_request_server_seconds",
    ),
    "istio_request_way_seconds": "({}) / 1000".format(
        _build_transit_time_query(
            "source_workload, destination_workload",
            *["istio_request_duration_milliseconds"] * 2,
            *['{reporter="source"}', '{reporter="destination"}'],
        )
    ),
}
"""Computed series, keyed by the metric name assigned to the result."""
_FETCHED = [metric for metric in load_metrics() if metric.selector]
_CHAIN_METRICS = "|".join(metric.name for metric in _FETCHED if metric.is_progress)
PERFORMANCE_QUERIES = {
    "chain_nodes": f'{{__name__=~"{_CHAIN_METRICS}"}}',
    "up": 'up{job=~"meshlab-.+"}',
    **{
        metric.name: metric.name + metric.selector
        for metric in _FETCHED
        if metric.system == "volume" or metric.quantity in ("has-leader", "latency")
    },
    **{
        name.partition(":")[0]: f'label_replace({query}, "__name__", "{name}", "", "")'
        for name, query in _DERIVED_QUERIES.items()
    },
}
"""What a snapshot of the cluster cannot show, by file name."""
QUERIES = PERFORMANCE_QUERIES | {
    "ALERTS": "ALERTS{}",
    **{metric.name: metric.name + metric.selector for metric in _FETCHED if not metric.is_progress},
}


def find_prometheus_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield Prometheus as a source, if configured."""
    if sources.prometheus:
        yield ArtifactSource("Prometheus", partial(_list_artifacts, sources))


def _list_artifacts(sources: LiveSources) -> Iterator[Artifact]:
    client = Prometheus.coerce(sources.prometheus)
    period = sources.since, sources.until
    counts = _query(client, period, _CLUSTER_COUNT_QUERY, _CLUSTER_POINTS).series
    sampled = [
        SampledSeries(
            series["metric"].get("__name__", ""), series["metric"], [time for time, _ in series["values"]]
        )
        for series in counts
    ]
    if mixed := detect_mixed_clusters(sampled):
        raise mixed.error(client.address)
    for name, query in QUERIES.items():
        points = MAX_CONTAINER_POINTS if name.startswith("container_") else MAX_POINTS
        fetch = partial(fetch_series, client, period, query, points)
        yield Artifact(f"{name} in Prometheus", f"prometheus/{name}.json", fetch)


def fetch_series(client: Prometheus, period: tuple[float, float], query: str, points: int) -> Iterator[bytes]:
    """Yield the response as JSON lines. Warnings are raised afterwards, which records the data as incomplete."""
    result = _query(client, period, query, points)
    for begin in range(0, len(result.series), SERIES_PER_LINE):
        data = {"resultType": "matrix", "result": result.series[begin : begin + SERIES_PER_LINE]}
        warnings = {"warnings": result.warnings} if result.warnings else {}
        response = {"status": "success", "data": data, **warnings}
        yield json.dumps(response, separators=(",", ":")).encode() + b"\n"
    if result.warnings:
        raise PrometheusError(f"warning from Prometheus: {'; '.join(result.warnings)}", 200)
    if not result.series:
        matching = f" with {selector_text(client.selector)}" if client.selector else ""
        raise ArtifactNotFoundError(f"Prometheus has no such series{matching}")


def _query(client: Prometheus, period: tuple[float, float], query: str, points: int) -> QueryResult:
    since, until = period
    step = max(MIN_STEP_S, (until - since) / points)
    permission.check_allowed()
    return client.query_range(query, since, until, step, timeout_s=TIMEOUT_S)
