"""Prometheus: what its API answers, and the text that a program offers to it.

A series is told in stretches: one piece for as long as it keeps its value or its direction, and stays on one side of
the mark from which on its metric says something of note. Where samples are missing
nothing is known: that is a gap, and no sign that anything was down. What the metrics mean is taken from their own help
texts (etcd 3.4 to 3.6, Kubernetes 1.25 to 1.34, node_exporter 1.x) and, for limits, from the alerts of etcd's mixin.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from meshlab.incident.parse.parsers.interface import Family, Item, LogRecord, objects, within
from meshlab.incident.parse.timestamps import Stamp, full

MISSING = 2.0
"""A gap is where the next sample comes after more than so many usual steps."""
_LONG = 4
"""Samples that must go one way before turning begins a new stretch; what turns sooner only varies."""

WAYS = {
    "etcd_network_peer_round_trip_time_seconds": ("instance", "To"),
    "traces_service_graph_request_way_seconds": ("client", "server"),
    "istio_request_way_seconds": ("source_workload", "destination_workload"),
}
"""Metrics that say how long things are on their way between two ends, and the labels that name these."""
_MEANS: dict[str, tuple[str, str, str, str]] = {
    "up": ("zero", "unhealthy", "warning", "Prometheus could not scrape it"),
    "probe_success": ("zero", "unhealthy", "warning", "a probe failed"),
    "etcd_server_has_leader": ("zero", "no-leader", "error", "etcd has no leader"),
    "etcd_server_leader_changes_seen_total": ("rises", "leader-known", "warning", "the etcd leader changed"),
    "etcd_server_proposals_failed_total": ("rises", "unhealthy", "warning", "proposals to etcd failed"),
    "etcd_server_heartbeat_send_failures_total": (
        "rises",
        "overload",
        "warning",
        "etcd's heartbeats were late",
    ),
    "etcd_server_slow_apply_total": ("rises", "slow", "warning", "etcd applied slowly"),
    "etcd_server_slow_read_indexes_total": ("rises", "slow", "warning", "etcd read slowly"),
    "etcd_server_health_failures": ("rises", "unhealthy", "warning", "etcd failed its health check"),
    "etcd_server_learner_promote_failures": ("rises", "learner-stuck", "error", "a learner was not promoted"),
    "etcd_network_disconnected_peers_total": ("rises", "peer-lost", "warning", "etcd lost a peer"),
    "etcd_disk_wal_fsync_duration_seconds": ("above 0.5", "slow-disk", "warning", "etcd's disk is slow"),
    "etcd_disk_backend_commit_duration_seconds": (
        "above 0.25",
        "slow-disk",
        "warning",
        "etcd's disk is slow",
    ),
    "apiserver_request_terminations_total": (
        "rises",
        "overload",
        "warning",
        "the API server terminated requests",
    ),
    "apiserver_flowcontrol_rejected_requests_total": (
        "rises",
        "overload",
        "warning",
        "the API server refused requests",
    ),
    "kube_pod_container_status_restarts_total": (
        "rises",
        "started",
        "notice",
        "a container restarted",
    ),
    "process_start_time_seconds": ("time", "started", "notice", "the process started"),
    "node_boot_time_seconds": ("time", "booted", "notice", "the machine booted"),
    "node_vmstat_oom_kill": ("rises", "oom-kill", "error", "the kernel OOM-killed a process"),
    "node_filesystem_avail_bytes": ("zero", "nospace", "critical", "no space is left on a file system"),
    "node_filesystem_readonly": ("one", "hardware", "error", "a file system is read-only"),
    "node_timex_sync_status": ("zero", "clock", "warning", "the clock is not synchronised"),
    "node_network_up": ("zero", "unhealthy", "warning", "a network interface is down"),
    "vault_core_unsealed": ("zero", "sealed", "error", "Vault is sealed"),
    "container_cpu_of_limit": ("above usual", "throttled", "warning", "its CPU is saturated"),
    **dict.fromkeys(WAYS, ("above usual", "slow", "notice", "outgoing packets are queued")),
}
"""When a metric says something of note (``zero``, ``one``, ``rises``, ``above …``; ``time``: always), and what."""
NEARLY_ALL = 0.75
"""Who uses so much of a limit stands still at times; who always does so does not do it for a fault."""
LONGER, AT_LEAST_S = 3.0, 0.05
"""A way is slow where it takes so many times as long as usual, and half a heartbeat of etcd more."""

_SAMPLE = re.compile(
    r"([A-Za-z_:][\w:]*)(\{[^}]*(?:\}[^}]*)*\})? +(?:=> )?([-+]?(?:\d[\d.]*(?:[eE][-+]?\d+)?|Inf|NaN))"
    r"(?: +(?:@\[)?(\d{9,13}(?:\.\d+)?)\]?)?(?: # \{.*)?$"
)
_LABEL = re.compile(r'([A-Za-z_]\w*)="((?:[^"\\]|\\.)*)"')
_ABOUT = re.compile(r"# (?:(HELP|TYPE|UNIT) ([A-Za-z_:][\w:]*) ?(.*)|EOF$)")
_ALERT = "ALERTS"
_ABOUT_WHOM = ("instance", "node", "pod", "server", "destination_workload")


@dataclass
class _Stretch:
    """Samples of a series that go one way; `before` is the value that the series had before them."""

    begin: float
    end: float
    first: float
    last: float
    low: float
    high: float
    way: str = ""
    count: int = 1
    before: float | None = None

    def add(self, time: float, value: float, way: str) -> None:
        self.end, self.last, self.way, self.count = time, value, way, self.count + 1
        self.low, self.high = min(self.low, value), max(self.high, value)

    @property
    def rise(self) -> float:
        """How much the series rose, from the value before this stretch on."""
        return self.last - (self.first if self.before is None else self.before)


class Prometheus(Family):
    """Metrics, as Prometheus answers them and as programs offer them."""

    name = "prometheus"

    def line(self, text: str) -> LogRecord | None:
        if text[:2] == "# ":
            about = _ABOUT.match(text)
            told = f"{about[2] or 'the end of'} {about[3] or 'metrics'}" if about else ""
            return LogRecord(told, level="debug", program="prometheus") if about else None
        match = _SAMPLE.match(text)
        if match is None or not ("_" in match[1] or match[2] or match[1] == "up"):
            return None
        labels = {"__name__": match[1], **dict(_LABEL.findall(match[2] or ""))}
        time = float(match[4]) if match[4] else None
        if time is not None and time > 1e11:
            time /= 1000
        value = _value(match[3])
        stretch = _Stretch(time or 0.0, time or 0.0, value, value, value, value)
        return _told(labels, stretch, _mark(match[1], [value]))

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        if "metric" in item and ("values" in item or "value" in item):
            return list(_series(item))
        if "startsAt" in item and isinstance(item.get("labels"), dict):
            return (_alert(item["labels"], item.get("startsAt"), "firing"),)
        if item.get("status") == "error" and "errorType" in item:
            text = f"Prometheus could not answer: {item.get('error')}"
            return (LogRecord(text, None, "error", "prometheus", fields={"error": item.get("error")}),)
        data = within(item.get("data") if item.get("status") == "success" else None)
        if isinstance(data.get("result"), list):
            return [said for one in objects(data["result"]) for said in _series(one)]
        if "alerts" in data:
            return [
                _alert(within(one.get("labels")), one.get("activeAt"), str(one.get("state")))
                for one in objects(data["alerts"])
            ]
        if "activeTargets" in data:
            return [_target(one) for one in objects(data["activeTargets"])]
        return None


def stretches(samples: Sequence[tuple[float, float]], mark: float = math.inf) -> Iterator[_Stretch]:
    """Gives the stretches in which a series keeps its value, rises, falls, or varies without a direction.

    None of them has samples both above and below `mark`.
    """
    run: _Stretch | None = None
    for time, value in samples:
        if run is None:
            run = _Stretch(time, time, value, value, value, value)
        elif (value > mark) == (run.last > mark) and (way := _way(run, value)):
            run.add(time, value, way)
        else:
            yield run
            begin = run.end if value == run.last else time
            run = _Stretch(begin, time, value, value, value, value, before=run.last)
    if run is not None:
        yield run


def _way(run: _Stretch, value: float) -> str:
    """Gives how a stretch goes with one more value; nothing where that value begins a new one."""
    last = run.last
    if value == last or (math.isnan(value) and math.isnan(last)):
        way = "same"
    elif math.isnan(value) or math.isnan(last):
        return ""
    else:
        way = "rises" if value > last else "falls"
    if run.count == 1 or run.way == way:
        return way
    if "same" in (way, run.way) or (run.way != "varies" and run.count >= _LONG):
        return ""
    return "varies"


def _series(one: Mapping[str, Any]) -> Iterator[LogRecord]:
    """Gives what a series says: its stretches, and the gaps between its samples."""
    labels = within(one.get("metric"))
    raw = one["values"] if "values" in one else [one.get("value")]
    samples = [
        (float(pair[0]), _value(str(pair[1])))
        for pair in (raw if isinstance(raw, list) else ())
        if isinstance(pair, (list, tuple)) and len(pair) == 2 and isinstance(pair[0], (int, float))
    ]
    if not samples:
        return
    steps = sorted(after[0] - one[0] for one, after in pairwise(samples))
    step = steps[(len(steps) - 1) // 2] if steps else math.inf
    mark = _mark(_name(labels), [value for _, value in samples])
    block = [samples[0]]
    before = None
    for sample in [*samples[1:], None]:
        if sample is not None and sample[0] - block[-1][0] <= MISSING * step:
            block.append(sample)
            continue
        for place, stretch in enumerate(stretches(block, mark)):
            if place == 0:
                stretch.before = before
            yield _told(labels, stretch, mark)
        if sample is not None:
            if labels.get("__name__") != _ALERT:  # no sample of an alert means that it did not fire
                yield _gap(labels, block[-1][0], sample[0], step)
            before = block[-1][1]
            block = [sample]


def _mark(name: str, values: Iterable[float]) -> float:
    """Gives the value above which a series says something of note; infinity where there is none.

    What is usual is taken from the calmest quarter of its own samples: trouble may fill most of what was saved.
    """
    when = _means(name)[0]
    if when != "above usual":
        return float(when[6:]) if when.startswith("above ") else math.inf
    known = sorted(value for value in values if math.isfinite(value))
    usual = known[len(known) // 4] if known else math.inf
    if (
        name.partition(":")[0] in WAYS
    ):  # less than nothing is no time, and shows how far off the others may be
        return max(LONGER * max(usual, -known[0] if known else 0.0), usual + AT_LEAST_S)
    return max(NEARLY_ALL, (usual + 1.0) / 2)


def _means(name: str) -> tuple[str, str, str, str]:
    return _MEANS.get(name.partition(":")[0], ("", "", "", ""))


def _gap(labels: Mapping[str, str], begin: float, end: float, step: float) -> LogRecord:
    text = f"no samples of {_title(labels)} for {end - begin:g} s: the state in that period is unknown"
    fields = {**_whose(labels), "missing_s": end - begin, "step_s": step}
    return LogRecord(text, Stamp(end, 1e-3), "notice", "prometheus", _of(labels), "gap", fields, end - begin)


def _told(labels: Mapping[str, str], run: _Stretch, mark: float = math.inf) -> LogRecord:
    """Gives a stretch in words; what decides has a kind of its own."""
    name = _name(labels)
    stamp = Stamp(run.end, 1e-3) if run.end else None
    took = run.end - run.begin
    if name == _ALERT:
        return _alert(labels, run.end, labels.get("alertstate", ""))._replace(stamp=stamp, took=took)
    fields: dict[str, Any] = _whose(labels)
    if math.isnan(run.last):
        text = f"{_title(labels)} has no value (NaN)"
        return LogRecord(text, stamp, "info", "prometheus", _of(labels), "gap", fields, took)
    fields |= {"value": run.last, "first": run.first if run.before is None else run.before}
    fields |= {"low": run.low, "high": run.high}
    if run.way in ("rises", "falls"):
        value = f"{run.way} from {run.first:.12g} to {run.last:.12g}"
    elif run.way == "varies":
        value = f"is between {run.low:.12g} and {run.high:.12g}"
    else:
        value = f"is {run.last:.12g}"
        if run.before is not None and math.isfinite(run.before) and run.before != run.last:
            value += f" (it was {run.before:.12g})"
    text = f"{_title(labels)} {value}"
    when, kind, level, words = _means(name)
    if when == "time" and run.last > 0:
        return LogRecord(
            f"{words}: {text}", Stamp(run.last, 1.0), level, "prometheus", _of(labels), kind, fields
        )
    if not _holds(when, run, mark):
        kind = "sample"
        level = "info"
        words = ""
    if words:
        text = f"{words}: {text}"
    return LogRecord(text, stamp, level, "prometheus", _of(labels), kind, fields, took)


def _holds(when: str, run: _Stretch, mark: float) -> bool:
    if when == "zero":
        return run.low == 0
    if when == "one":
        return run.high == 1
    if when == "rises":
        return run.rise > 0
    return when.startswith("above ") and mark < run.high < math.inf


def _alert(labels: Mapping[str, Any], since: object, state: str) -> LogRecord:
    """Gives an alert: what a rule made of the metrics, which may be wrong."""
    name = str(labels.get("alertname", "?"))
    stamp = Stamp(since, 1e-3) if isinstance(since, float) else full(str(since)) if since else None
    firing = state in ("firing", "active")
    fields = {"alert": name, "state": state, "severity": labels.get("severity", ""), "target": _of(labels)}
    if labels.get("job"):
        fields["job"] = str(labels["job"])
    text = f"the alert {name} {'fires' if firing else 'is ' + (state or 'there')}"
    kind, level = ("unhealthy", "warning") if firing else ("sample", "info")
    return LogRecord(text, stamp, level, "prometheus", _of(labels), kind, fields)


def _target(one: Mapping[str, Any]) -> LogRecord:
    """Gives a target of ``/api/v1/targets``: whether Prometheus could read from it."""
    labels = within(one.get("labels"))
    error = str(one.get("lastError") or "")
    well = one.get("health") == "up"
    of = _of(labels) or str(one.get("scrapeUrl", ""))
    text = f"Prometheus scrapes {of}" if well else f"Prometheus could not scrape {of}: {error}"
    kind, level = ("healthy", "info") if well else ("unhealthy", "warning")
    return LogRecord(
        text, full(str(one.get("lastScrape", ""))), level, "prometheus", of, kind, {"error": error}
    )


def _value(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return math.nan


def _whose(labels: Mapping[str, Any]) -> dict[str, Any]:
    """Gives which series it is, what it measures, and from where it is read."""
    target = _of(labels)
    job = str(labels.get("job", ""))
    fields = {"metric": _name(labels), "series": _title(labels), "target": target, "job": job}
    ends = [str(labels[end]) for end in WAYS.get(fields["metric"].partition(":")[0], ()) if labels.get(end)]
    return {**fields, "ends": ends} if len(ends) == 2 else fields


def _name(labels: Mapping[str, Any]) -> str:
    return str(labels.get("__name__", ""))


def _of(labels: Mapping[str, Any]) -> str:
    """Gives what a series is about: its instance, else its node or pod, else who is called."""
    return str(next((labels[name] for name in _ABOUT_WHOM if labels.get(name)), ""))


def _title(labels: Mapping[str, Any]) -> str:
    """Gives a series as PromQL writes it."""
    inner = ", ".join(f'{key}="{value}"' for key, value in labels.items() if key != "__name__")
    return _name(labels) + (f"{{{inner}}}" if inner else "") or "a series"
