"""Describe the periods in which a Prometheus series left its baseline."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.shifts import (
    Quantity,
    apply_unit,
    compute_rate,
    describe_shift,
    find_shifts,
    is_counting,
)
from meshlab.incident.parse.timestamps import ParsedTimestamp
from meshlab.model.tables.metrics import identify_metric

if TYPE_CHECKING:
    import numpy as np

_QUANTITIES = {
    "cpu-of-limit": Quantity("cpu-limit", factor=1.3, min_level=0.75, min_samples=2),
    "transit-time": Quantity("quality", min_samples=2),
    **dict.fromkeys(("latency", "errors", "queue"), Quantity("quality", min_change=0.02)),
    **dict.fromkeys(("used-memory", "process-memory"), Quantity("resource", factor=2.0)),
    **dict.fromkeys(("written-bytes", "sent-bytes", "requests", "responses"), Quantity()),
}
"""By the quantity in the table of metrics. Any other known quantity is a resource."""
_DIRECTIONS = {"higher": (1,), "lower": (-1,), "": ()}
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
    metric = identify_metric(name)
    shown = ", ".join(
        f'{key}="{value}"' for key, value in labels.items() if value and key not in _SCRAPE_LABELS
    )
    series = f"{name}{{{shown}}}" if shown else template.fields["series"]
    if metric.quantity:
        quantity = _QUANTITIES.get(metric.quantity, Quantity("resource"))
        quantity = quantity._replace(directions=_DIRECTIONS[metric.worse])
        unit = metric.base_unit if metric.base_unit in ("seconds", "bytes") else ""
        values = values * metric.scale
    else:
        # These suffixes are reserved for units and counters by the OpenMetrics standard.
        quantity = Quantity()
        unit = next((unit for unit in ("seconds", "bytes") if name.endswith(f"_{unit}")), "")
    is_counter = metric.unit == "count" or name.endswith(("_total", "_count", "_sum"))
    # An export can keep a counter's name for its rate.
    is_cumulative = is_counter and 20 * (values[1:] < values[:-1]).sum() < len(values)
    if is_cumulative or (name and not metric.quantity and unit != "bytes" and is_counting(values)):
        times, values = compute_rate(times, values)
        series = f"the rate of {series}"
        unit = "bytes/s" if name.endswith("_bytes_total") else "a second"

    fields = {"series": template.fields["series"]}
    subject = template.subject or str(labels.get("job", ""))
    if not name.startswith(_MACHINE_PREFIXES):
        subject = next((str(labels[key]) for key in _WORKLOAD_LABELS if labels.get(key)), subject)
        fields |= {key: str(labels[key]) for key in ("pod", "namespace") if labels.get(key)}
    for shift in find_shifts(series, times, values, apply_unit(quantity, unit), unit):
        yield template._replace(
            text=describe_shift(shift),
            timestamp=ParsedTimestamp(shift["end"], 1e-3),
            subject=subject,
            fields={**fields, "shift": shift},
            duration_s=shift["end"] - shift["start"],
        )
