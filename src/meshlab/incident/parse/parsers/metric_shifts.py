"""Describe the periods in which a Prometheus series left its baseline."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.shifts import (
    Quantity,
    compute_rate,
    describe_shift,
    find_shifts,
    identify_quantity,
    is_counting,
)
from meshlab.incident.parse.timestamps import ParsedTimestamp

if TYPE_CHECKING:
    import numpy as np

PATH_LATENCY_METRICS = {
    "etcd_network_peer_round_trip_time_seconds": ("instance", "To"),
    "traces_service_graph_request_way_seconds": ("client", "server"),
    "istio_request_way_seconds": ("source_workload", "destination_workload"),
}
"""Metrics of network latency, and the labels that name the two endpoints."""
_KNOWN_QUANTITIES = {
    "container_cpu_of_limit": Quantity("cpu-limit", (1,), factor=1.3, min_level=0.75, min_samples=2),
    **dict.fromkeys(PATH_LATENCY_METRICS, Quantity("quality", (1,), min_samples=2)),
}
"""The scale of these series is known, so fewer samples suffice."""
_WORKLOAD_LABELS = (
    *("destination_workload", "pod", "pod_name", "deployment", "statefulset", "workload"),
    *("service", "service_name", "app", "container"),
)
_MACHINE_PREFIXES = ("node_", "etcd_", "kubelet_")
"""The ``pod`` and ``service`` labels of these metrics name the exporter."""
_SCRAPE_LABELS = ("__name__", "id", "image", "uid", "endpoint", "metrics_path", "prometheus", "job")


def parse_shifts(
    template: LogRecord, labels: Mapping[str, Any], times: np.ndarray, values: np.ndarray
) -> Iterator[LogRecord]:
    """Yield a record for each shift. `template` has the fields and the scrape target of the series."""
    name = template.fields["metric"]
    metric = name.partition(":")[0]
    shown = ", ".join(
        f'{key}="{value}"' for key, value in labels.items() if value and key not in _SCRAPE_LABELS
    )
    series = f"{name}{{{shown}}}" if shown else template.fields["series"]
    unit = next((unit for unit in ("seconds", "bytes") if metric.endswith(f"_{unit}")), "")
    quantity = _KNOWN_QUANTITIES.get(metric) or identify_quantity(name, unit)
    # An export can keep a counter's name for its rate.
    is_counter = name.endswith(("_total", "_count", "_sum")) and 20 * (values[1:] < values[:-1]).sum() < len(
        values
    )
    if is_counter or (name and quantity.name == "activity" and not unit and is_counting(values)):
        times, values = compute_rate(times, values)
        series = f"the rate of {series}"
        unit = "bytes/s" if "_bytes" in name else "a second"
        quantity = Quantity() if name.endswith("seconds_count") else identify_quantity(name, unit)

    fields = {key: template.fields[key] for key in ("series", "ends") if key in template.fields}
    subject = template.subject or str(labels.get("job", ""))
    if not name.startswith(_MACHINE_PREFIXES):
        subject = next((str(labels[key]) for key in _WORKLOAD_LABELS if labels.get(key)), subject)
        fields |= {key: str(labels[key]) for key in ("pod", "namespace") if labels.get(key)}
    for shift in find_shifts(series, times, values, quantity, unit):
        yield template._replace(
            text=describe_shift(shift),
            timestamp=ParsedTimestamp(shift["end"], 1e-3),
            subject=subject,
            fields={**fields, "shift": shift},
            duration_s=shift["end"] - shift["start"],
        )
