"""Query a Prometheus server for the usage of volumes, nodes, pods and etcd, and for writes, traffic and requests."""

import math
import time
from collections.abc import Iterator
from dataclasses import replace

from meshlab.base.errors import InputError, MeshlabError
from meshlab.capacity.progress import Progress, StepCounter
from meshlab.capacity.usage.matching import CPU_BURSTS
from meshlab.capacity.usage.rates import PHYSICAL_INTERFACES
from meshlab.capacity.usage.selection import require_one_cluster
from meshlab.capacity.usage.series import Series, Usage, from_result
from meshlab.model.alerts import format_job
from meshlab.model.profiles import CHAINS
from meshlab.model.tables.metrics import load_metrics
from meshlab.prometheus.client import TIMEOUT_S, Prometheus, QueryResult
from meshlab.prometheus.clusters import BY_CLUSTER, CLUSTER_LABELS, REPLICA_LABELS
from meshlab.prometheus.selector import selector_text
from meshlab.prometheus.transport import PrometheusError

_TARGET_POINT_COUNT = 720
"""Samples per series: hourly for 30 days."""
_REQUESTS_PER_QUERY = 6
_VOLUME_USED_METRIC = "kubelet_volume_stats_used_bytes"
_CLAIM_LABELS = ("namespace", "persistentvolumeclaim", *CLUSTER_LABELS)
_NODE_LABELS = f"instance, node, nodename, {BY_CLUSTER}"
_CONTAINER_LABELS = f"namespace, pod, container, {BY_CLUSTER}"
_MOUNT_LABELS = f"{_NODE_LABELS}, device, mountpoint"
_DISK_SELECTOR = '{fstype=~"xfs|ext.|btrfs|zfs",mountpoint!~"/var/lib/kubelet/.+|/system/.+"}'
_CONTAINER_SELECTOR = '{container!="",container!="POD",pod!=""}'
_DATABASE_SIZE = "client storage used"
_DATABASE_NOTE = (
    "chain storage is the size that the clients report for their main databases, which is a lower bound; "
    "scrape the kubelet to measure whole volumes"
)


def _select_client_series(quantity: str) -> str:
    """Return a selector for a quantity of the chain clients. An exporter would report its own use."""
    names = "|".join(metric.name for metric in load_metrics() if metric.quantity == quantity)
    jobs = "|".join(format_job(role) for role, chain in CHAINS.items() if not chain.deployment.exporter)
    return f'{{__name__=~"{names}",job=~"{jobs}"}}'


QUERIES = {
    # Unknown labels are kept here, because any of them may distinguish two claims of the same name.
    _VOLUME_USED_METRIC: f"max without (instance, node, {', '.join(REPLICA_LABELS)}) "
    f"(max_over_time({_VOLUME_USED_METRIC}{{}}[STEP]))",
    **{
        metric: f"{aggregation} by ({labels}) ({aggregation}_over_time({metric}{selector}[STEP]))"
        for metric, aggregation, labels, selector in (
            ("kubelet_volume_stats_capacity_bytes", "max", ", ".join(_CLAIM_LABELS), "{}"),
            ("node_filesystem_size_bytes", "min", _MOUNT_LABELS, _DISK_SELECTOR),
            ("node_filesystem_avail_bytes", "min", _MOUNT_LABELS, _DISK_SELECTOR),
            ("node_memory_MemTotal_bytes", "min", _NODE_LABELS, "{}"),
            ("node_memory_MemAvailable_bytes", "min", _NODE_LABELS, "{}"),
            ("etcd_server_quota_backend_bytes", "min", BY_CLUSTER, "{}"),
            ("etcd_mvcc_db_total_size_in_bytes", "max", BY_CLUSTER, "{}"),
            ("apiserver_storage_size_bytes", "max", BY_CLUSTER, "{}"),
        )
    },
    "container_memory_working_set_bytes": f"max by ({_CONTAINER_LABELS}) "
    f"(max_over_time(container_memory_working_set_bytes{_CONTAINER_SELECTOR}[STEP]))",
    "pod cpu cores": f"max by ({_CONTAINER_LABELS}) "
    f"(rate(container_cpu_usage_seconds_total{_CONTAINER_SELECTOR}[STEP]))",
    "node cpu cores": f"sum by ({_NODE_LABELS}) (max by ({_NODE_LABELS}, cpu, mode) "
    '(rate(node_cpu_seconds_total{mode!~"idle|iowait|steal"}[STEP])))',
    # A Prometheus that has only the exported scrape jobs has these instead of the kubelet's series.
    "client cpu cores": f"max by ({_CONTAINER_LABELS}) (rate({_select_client_series('process-cpu-time')}[STEP]))",
    _DATABASE_SIZE: f"max_over_time(sum by (namespace, pod, {BY_CLUSTER}) "
    f"(max by (__name__, {_CONTAINER_LABELS}) ({_select_client_series('database-size')}))[STEP:RESOLUTION])",
    "node disk written bytes/s": f"max by ({_NODE_LABELS}, device) (rate(node_disk_written_bytes_total{{}}[STEP]))",
    "node network transmitted bytes/s": f"max by ({_NODE_LABELS}, device) "
    f'(rate(node_network_transmit_bytes_total{{device=~"{PHYSICAL_INTERFACES}"}}[STEP]))',
    "client requests/s": f"max by (namespace, pod, {BY_CLUSTER}) "
    "(max_over_time(rate(rpc_requests{}[5m])[STEP:RESOLUTION]))",
    # The most expensive query comes last, so that a time limit drops it first.
    CPU_BURSTS: f"max by ({_CONTAINER_LABELS}) (quantile_over_time(0.95, "
    f"irate(container_cpu_usage_seconds_total{_CONTAINER_SELECTOR}[5m])[STEP:RESOLUTION]))",
}
"""PromQL queries, keyed by the name given to their result. Each `max by` counts HA replicas once.

`query_usage` replaces ``STEP`` with the time between samples, and ``RESOLUTION`` with the step of a subquery.
"""


def query_usage(
    server: str | Prometheus,
    end: float,
    history: float,
    progress: Progress | None = None,
    *,
    min_step_hours: int = 1,
    deadline: float = math.inf,
) -> Usage:
    """Run `QUERIES` over the `history` seconds before the Unix time `end`.

    With a `deadline` (a `time.monotonic` value), queries that fail or do not finish become notes.
    A failed query for CPU bursts is always a note.

    Raises
    ------
    InputError
        The URL is invalid, or the server has none of the metrics, or it has those of several clusters.
    LiveError
        The server cannot be reached or refuses a query.
    """
    client = Prometheus.coerce(server)
    step = 3_600 * max(min_step_hours, round(history / 3_600 / _TARGET_POINT_COUNT))
    points = range(int(end) - int(history // step) * step, int(end) + 1, step)
    steps = StepCounter(len(QUERIES), progress)
    all_series: list[Series] = []
    notes: list[str] = []
    failures: dict[str, list[str]] = {}
    for name, query in QUERIES.items():
        steps.begin(name)
        series: list[Series] = []
        # The extra second keeps the samples from always missing work that starts on the minute.
        query = query.replace("STEP", f"{step}s").replace("RESOLUTION", f"{step // 60 + 1}s")
        try:
            for result in _query_in_chunks(client, query, points, deadline):
                series += from_result(result.series, client.address, name)
                notes += [f"warning from {client.address}: {warning}" for warning in result.warnings]
        except MeshlabError as error:
            if deadline == math.inf and name != CPU_BURSTS:
                raise
            failures.setdefault(str(error), []).append(name)
        if name == _DATABASE_SIZE and series:
            series = _drop_pods_with_measured_volumes(series, all_series)
            notes += [_DATABASE_NOTE] if series else []
        require_one_cluster(series)
        all_series += map(_with_claim_labels, series) if name == _VOLUME_USED_METRIC else series
    steps.end()
    require_one_cluster(all_series)
    notes += [f"incomplete history of {', '.join(names)}: {reason}" for reason, names in failures.items()]
    usage = Usage(tuple(all_series), tuple(dict.fromkeys(notes)))
    if not all_series and not failures:
        message = "; ".join([f"no usage metrics in the {history / 86_400:.3g} days queried", *usage.notes])
        hint = "it must scrape the kubelet, node_exporter or etcd"
        if client.selector:
            hint = f"check the selector {selector_text(client.selector)}; omit it to list the clusters"
        raise InputError.single(client.address, message, hint)
    return usage


def _drop_pods_with_measured_volumes(series: list[Series], earlier: list[Series]) -> list[Series]:
    """Drop the series of pods whose claims are measured. A StatefulSet's claim ends with the name of its pod."""
    claims = {one.labels.get("persistentvolumeclaim", "") for one in earlier}
    pods = {one.labels.get("pod", "") for one in series}
    measured = {pod for pod in pods if any(claim.endswith(f"-{pod}") for claim in claims)}
    return [one for one in series if one.labels.get("pod", "") not in measured]


def _query_in_chunks(client: Prometheus, query: str, points: range, deadline: float) -> Iterator[QueryResult]:
    """Query the period in parts, newest first, so that an incomplete history still ends at the present."""
    chunk_size = math.ceil(len(points) / _REQUESTS_PER_QUERY)
    for stop in range(len(points), 0, -chunk_size):
        chunk = points[max(stop - chunk_size, 0) : stop]
        timeout_s = min(TIMEOUT_S, deadline - time.monotonic())
        if timeout_s <= 0:
            raise PrometheusError("the time limit was reached")
        yield client.query_range(query, chunk[0], chunk[-1], points.step, timeout_s=timeout_s)


def _with_claim_labels(series: Series) -> Series:
    labels = {label: value for label, value in series.labels.items() if label in _CLAIM_LABELS}
    return replace(series, labels=labels)
