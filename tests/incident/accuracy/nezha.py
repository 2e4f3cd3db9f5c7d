"""Makes incidents of the labelled faults of Nezha (Yu et al., FSE 2023; MIT), whose data are no part of this project.

Its measurements become the answers that `meshlab incident collect` gets of a Prometheus. An incident is four minutes
to either side of a fault's minute; when within them it came, and what it was, is not told.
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
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model import Topology
from meshlab.model.components import Machine

AROUND_S = 240.0
STEP_S = 30.0
INJECTOR = "10.0.0.1"
Series = dict[tuple[tuple[str, str], ...], list[tuple[float, float]]]
"""Times and values, by their labels."""


class Labelled(NamedTuple):
    """A fault as its injector wrote it down: `at` by its date, `stamp` by its Unix time."""

    day: Path
    service: str
    kind: str
    at: float
    stamp: float


def labelled(root: Path) -> Iterator[Labelled]:
    """Gives the faults of all days in ``rca_data``."""
    for file in sorted(root.glob("rca_data/*/*-fault_list.json")):
        for one in (one for hour in json.loads(file.read_text()).values() for one in hour):
            at = datetime.fromisoformat(one["inject_time"]).replace(tzinfo=UTC).timestamp()
            stamp = float(one["inject_timestamp"])
            yield Labelled(file.parent, _service(one["inject_pod"]), one["inject_type"], at, stamp)


def topology_of(day: Path) -> Topology:
    """Gives a design with a worker for each service."""
    services = sorted({_service(file.stem) for file in day.glob("metric/*_metric.csv")})
    roles = {"control-plane": "control-plane", **dict.fromkeys(services, "worker")}
    parts = (Part(Machine, name, {"role": role}, "Nezha") for name, role in roles.items())
    return complete(Stated(tuple(parts)), "nezha", "Nezha")


def write_incident(fault: Labelled, file: Path) -> None:
    """Writes what was measured around a fault."""
    start = fault.at - AROUND_S
    end = fault.at + AROUND_S
    series = {
        labels: [(time, value) for time, value in own if start <= time <= end and math.isfinite(value)]
        for labels, own in (_processors(fault.day) | _meshed(fault.day)).items()
    }
    if not _meshed(fault.day):  # spans were kept of the minutes of faults, and of one minute without any
        calm = sorted(fault.day.parents[1].glob(f"construct_data/{fault.day.name}/trace/*.csv"))
        traces = sorted(fault.day.glob("trace/*.csv"))
        series |= _spanned([*calm, *(one for one in traces if start <= _minute(one) <= end)])
    _write(series, file)


def write_clock(faults: Sequence[Labelled], folder: Path) -> None:
    """Writes the injector's log by its Unix times, and what these were at its dates, as a clock is scraped."""
    labels = (("__name__", "node_time_seconds"), ("instance", INJECTOR))
    folder.mkdir()
    _write({labels: [(one.at, one.stamp) for one in faults]}, folder / "clock.json")
    stamps = (datetime.fromtimestamp(one.stamp, UTC).isoformat() for one in faults)
    said = ({"level": "info", "ts": at, "msg": "injected"} for at in stamps)
    (folder / "injector.log").write_text("".join(f"{INJECTOR}: {json.dumps(one)}\n" for one in said))


def _write(series: Series, file: Path) -> None:
    result = [
        {"metric": dict(labels), "values": [[time, str(value)] for time, value in sorted(own)]}
        for labels, own in series.items()
        if own
    ]
    file.write_text(json.dumps({"status": "success", "data": {"resultType": "matrix", "result": result}}))


def _service(pod: str) -> str:
    return pod.rsplit("-", 2)[0]


def _minute(trace: Path) -> float:
    hour, minute, _ = trace.name.split("_")
    return datetime.fromisoformat(f"{trace.parents[1].name}T{hour}:{minute}Z").timestamp()


def _rows(file: Path) -> list[dict[str, Any]]:
    with file.open(encoding="utf-8") as text:
        return list(csv.DictReader(text))


@cache
def _processors(day: Path) -> Series:
    return {
        (("__name__", "container_cpu_of_limit"), ("pod", _service(file.stem))): [
            (float(row["TimeStamp"]), float(row["CpuUsageRate(%)"] or "nan") / 100) for row in _rows(file)
        ]
        for file in sorted(day.glob("metric/*_metric.csv"))
    }


@cache
def _meshed(day: Path) -> Series:
    """Gives by how much callers waited longer than they were served, by the medians of a service mesh."""
    if not (day / "metric/source_50.csv").exists():
        return {}
    found: Series = defaultdict(list)
    ends = (_rows(day / f"metric/{end}_50.csv") for end in ("source", "destination"))
    for caller, called in zip(*ends, strict=True):
        for pair in sorted(caller.keys() & called.keys() - {"time", "timestamp"}):
            labels = zip(("source_workload", "destination_workload"), pair.split("_"), strict=True)
            way = float(caller[pair] or "nan") - float(called[pair] or "nan")
            found[("__name__", "istio_request_way_seconds"), *labels].append(
                (float(caller["timestamp"]), way)
            )
    return dict(found)


def _spanned(traces: Iterable[Path]) -> Series:
    """Gives the same by spans whose parent is of another pod."""
    ways: dict[tuple[str, str, float], list[float]] = defaultdict(list)
    for file in traces:
        spans = {row["SpanID"]: row for row in _rows(file)}
        for span in spans.values():
            caller = spans.get(span["ParentID"])
            if caller and caller["PodName"] != span["PodName"]:
                time = STEP_S * (int(span["StartTimeUnixNano"]) / 1e9 // STEP_S)
                way = (int(caller["Duration"]) - int(span["Duration"])) / 1e6
                ways[_service(caller["PodName"]), _service(span["PodName"]), time].append(way)
    found: Series = defaultdict(list)
    for (client, server, time), each in ways.items():
        name = ("__name__", "traces_service_graph_request_way_seconds")
        found[name, ("client", client), ("server", server)].append((time, fmean(each)))
    return found
