"""Read current CPU and memory use from the Kubernetes metrics API objects in a cluster snapshot."""

from collections.abc import Iterator
from contextlib import suppress

import numpy as np

from meshlab.base.parsing import cells
from meshlab.base.parsing.coercion import as_mappings, as_string, dig
from meshlab.base.units import parse_kubernetes_quantity
from meshlab.capacity.usage.series import METRICS_API, Series, Usage
from meshlab.importers.snapshot import Record, Snapshot

_SERIES_NAMES = {
    "NodeMetrics": {"cpu": "node cpu cores", "memory": "node_memory_working_set_bytes"},
    "PodMetrics": {"cpu": "pod cpu cores", "memory": "container_memory_working_set_bytes"},
}


def current_usage(snapshot: Snapshot, default_time: float) -> Usage:
    """Return one sample per node, pod and resource. `default_time` applies if no record has a timestamp."""
    # All samples get the same time. Otherwise the pods of a workload would not add up, and would look like a history.
    sample_time = max(_parse_timestamps(snapshot), default=default_time)
    series: list[Series] = []
    notes = []
    for kind, noun in (("NodeMetrics", "node"), ("PodMetrics", "pod")):
        records = list(snapshot.get_records(kind))
        invalid_count = 0
        for record in records:
            samples = list(_extract_series(record, sample_time))
            series += samples
            if len(samples) < len(_SERIES_NAMES[kind]):
                invalid_count += 1
        if invalid_count:
            notes.append(f"{invalid_count} of {len(records)} {kind} objects lack a valid CPU or memory value")
        if reason := snapshot.why_unread(kind):
            notes.append(f"current use of {'some ' if records else ''}{noun}s is unknown: {reason}")
        elif not records:
            notes.append(
                f"current use of {noun}s is unknown: no {kind} objects; is metrics-server installed?"
            )
    measured_nodes = {sample.labels["node"] for sample in series if "node" in sample.labels}
    missing = [node.name for node in snapshot.get_records("Node") if node.name not in measured_nodes]
    if measured_nodes and missing:
        notes.append(f"the metrics API has no sample for {len(missing)} of the nodes, such as {missing[0]}")
    return Usage(tuple(series), tuple(notes))


def _parse_timestamps(snapshot: Snapshot) -> Iterator[float]:
    records = (record for kind in _SERIES_NAMES for record in snapshot.get_records(kind))
    for timestamp in {as_string(record.get("timestamp")) for record in records}:
        with suppress(ValueError):
            yield cells.parse_date_cell(timestamp).timestamp()


def _extract_series(record: Record, sample_time: float) -> Iterator[Series]:
    if record.kind == "NodeMetrics":
        labels = {"node": record.name, "job": METRICS_API}
        usage_entries = [record.data]
    else:
        labels = {"namespace": record.namespace, "pod": record.name, "job": METRICS_API}
        usage_entries = as_mappings(record.get("containers"))
    for resource, name in _SERIES_NAMES[record.kind].items():
        amounts = [parse_kubernetes_quantity(dig(entry, "usage", resource)) for entry in usage_entries]
        valid_amounts = [amount for amount in amounts if amount is not None and amount >= 0]
        if valid_amounts and len(valid_amounts) == len(amounts):
            yield Series(name, labels, np.array([sample_time]), np.array([sum(valid_amounts)]), "metrics API")
