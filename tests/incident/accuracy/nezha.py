"""Convert labelled faults from Nezha (Yu et al., FSE 2023; MIT) to incidents. The data set is not bundled.

Its measurements become Prometheus responses, as `meshlab incident collect` saves them. Each incident spans four
minutes on either side of a fault. The fault's time and type are withheld from the analysis.
"""

from __future__ import annotations

import csv
import json
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

from meshlab.importers.defaults import complete
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model import Topology
from meshlab.model.components import Machine

HALF_WINDOW_S = 240.0
STEP_S = 30.0
INJECTOR = "10.0.0.1"
Series = dict[tuple[tuple[str, str], ...], list[tuple[float, float]]]
"""Times and values, by their labels."""


class LabelledFault(NamedTuple):
    """A fault from the injector's log. `at` comes from its date string and `unix_time` from its numeric field."""

    day: Path
    service: str
    kind: str
    at: float
    unix_time: float


def load_faults(root: Path) -> Iterator[LabelledFault]:
    """Yield the faults of all days in ``rca_data``."""
    for file in sorted(root.glob("rca_data/*/*-fault_list.json")):
        for entry in (entry for hour in json.loads(file.read_text()).values() for entry in hour):
            at = datetime.fromisoformat(entry["inject_time"]).replace(tzinfo=UTC).timestamp()
            unix_time = float(entry["inject_timestamp"])
            yield LabelledFault(
                file.parent, _parse_service_name(entry["inject_pod"]), entry["inject_type"], at, unix_time
            )


def build_topology(day: Path) -> Topology:
    """Build a topology with one worker per service."""
    services = sorted({_parse_service_name(file.stem) for file in day.glob("metric/*_metric.csv")})
    roles = {"control-plane": "control-plane", **dict.fromkeys(services, "worker")}
    parts = (PartialComponent(Machine, name, {"role": role}, "Nezha") for name, role in roles.items())
    return complete(PartialSpec(tuple(parts)), "nezha", "Nezha")


def write_incident(fault: LabelledFault, file: Path) -> None:
    """Write the metrics recorded around a fault."""
    start = fault.at - HALF_WINDOW_S
    end = fault.at + HALF_WINDOW_S
    series = {
        labels: [(time, value) for time, value in points if start <= time <= end and math.isfinite(value)]
        for labels, points in (_load_cpu_series(fault.day) | _load_mesh_transit_times(fault.day)).items()
    }
    if not _load_mesh_transit_times(
        fault.day
    ):  # traces exist only for fault minutes and one fault-free minute
        baseline_traces = sorted(fault.day.parents[1].glob(f"construct_data/{fault.day.name}/trace/*.csv"))
        traces = sorted(fault.day.glob("trace/*.csv"))
        series |= _load_trace_transit_times(
            [*baseline_traces, *(entry for entry in traces if start <= _parse_trace_time(entry) <= end)]
        )
    _write(series, file)


def write_clock(faults: Sequence[LabelledFault], folder: Path) -> None:
    """Write the injector's log using its Unix times, and a clock metric that relates them to its dates."""
    labels = (("__name__", "node_time_seconds"), ("instance", INJECTOR))
    folder.mkdir()
    _write({labels: [(entry.at, entry.unix_time) for entry in faults]}, folder / "clock.json")
    timestamps = (datetime.fromtimestamp(entry.unix_time, UTC).isoformat() for entry in faults)
    records = ({"level": "info", "ts": at, "msg": "injected"} for at in timestamps)
    (folder / "injector.log").write_text("".join(f"{INJECTOR}: {json.dumps(entry)}\n" for entry in records))


def _write(series: Series, file: Path) -> None:
    result = [
        {"metric": dict(labels), "values": [[time, str(value)] for time, value in sorted(points)]}
        for labels, points in series.items()
        if points
    ]
    file.write_text(json.dumps({"status": "success", "data": {"resultType": "matrix", "result": result}}))


def _parse_service_name(pod: str) -> str:
    return pod.rsplit("-", 2)[0]


def _parse_trace_time(trace: Path) -> float:
    hour, minute, _ = trace.name.split("_")
    return datetime.fromisoformat(f"{trace.parents[1].name}T{hour}:{minute}Z").timestamp()


def _read_csv(file: Path) -> list[dict[str, Any]]:
    with file.open(encoding="utf-8") as text:
        return list(csv.DictReader(text))


@cache
def _load_cpu_series(day: Path) -> Series:
    return {
        (("__name__", "container_cpu_of_limit"), ("pod", _parse_service_name(file.stem))): [
            (float(row["TimeStamp"]), float(row["CpuUsageRate(%)"] or "nan") / 100) for row in _read_csv(file)
        ]
        for file in sorted(day.glob("metric/*_metric.csv"))
    }


@cache
def _load_mesh_transit_times(day: Path) -> Series:
    """Return median client latency minus median server latency from the service mesh metrics."""
    if not (day / "metric/source_50.csv").exists():
        return {}
    series: Series = defaultdict(list)
    ends = (_read_csv(day / f"metric/{end}_50.csv") for end in ("source", "destination"))
    for caller, callee in zip(*ends, strict=True):
        for pair in sorted(caller.keys() & callee.keys() - {"time", "timestamp"}):
            labels = zip(("source_workload", "destination_workload"), pair.split("_"), strict=True)
            transit_s = float(caller[pair] or "nan") - float(callee[pair] or "nan")
            series[("__name__", "istio_request_way_seconds"), *labels].append(
                (float(caller["timestamp"]), transit_s)
            )
    return dict(series)


def _load_trace_transit_times(traces: Iterable[Path]) -> Series:
    """Return mean transit times from spans whose parent is in another pod."""
    transit_times: dict[tuple[str, str, float], list[float]] = defaultdict(list)
    for file in traces:
        spans = {row["SpanID"]: row for row in _read_csv(file)}
        for span in spans.values():
            caller = spans.get(span["ParentID"])
            if caller and caller["PodName"] != span["PodName"]:
                time = STEP_S * (int(span["StartTimeUnixNano"]) / 1e9 // STEP_S)
                transit_s = (int(caller["Duration"]) - int(span["Duration"])) / 1e6
                transit_times[
                    _parse_service_name(caller["PodName"]), _parse_service_name(span["PodName"]), time
                ].append(transit_s)
    series: Series = defaultdict(list)
    for (client, server, time), values in transit_times.items():
        name = ("__name__", "traces_service_graph_request_way_seconds")
        series[name, ("client", client), ("server", server)].append((time, fmean(values)))
    return series
