"""Measure triage on incidents placed inside a healthy cluster's support bundle.

    python scripts/bundle_accuracy.py BUNDLE CASES... [--seed N]

BUNDLE is an unpacked `talosctl support` bundle. Each CASES folder holds one folder per incident, with its files and a
``case.json``. Cases that bring their own bundle or node status describe another cluster, and are left out.

Kernel, service and container logs go where `talosctl support` writes them, and are merged into the bundle's own logs.
Each service gets a ``.state`` file, each container a pod, and each further node a Ready Node. Talos collects only
kube-system, so applications are placed there too. Command output, cloud events and journals stay beside the bundle.

Each case is placed twice:

- past: at a random time, with passing status checks. Triage runs with and without that time (`--at`).
- current: ending at the capture. Each service or pod whose added lines contain an error word fails its check.

The baseline is `grep -iE` for error words, from five minutes before the onset, in chronological order. It gets 30
lines of output, like the default screen of triage.
"""

from __future__ import annotations

import argparse
import json
import math
import random
import re
import shutil
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import yaml

from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident.episodes.selection import select
from meshlab.incident.pipeline import analyse_files
from meshlab.incident.summary.causes import Cause
from meshlab.incident.summary.records import Summary

SCREEN_LINES = 30
GREP = re.compile(r"(?i:err|fail|fatal|panic|warn|crit|kill)|\b[EWF]\d{4} | [EWC] \|")
DECISIVE = {
    "01": "sync duration of",
    "04": "only in v3store",
    "05": "NOSPACE|database space exceeded",
    "06": "is not yet valid: current time",
    "08": "newer term|heartbeat timeout reached",
    "09": "Attempting removal of failed server",
    "10": "audit.log: no space left on device",
    "11": "8201: i/o timeout",
    "12": "permanently removed",
    "14": "rpc not supported for learner|rejecting promote learner",
    "15": "Sending SIGKILL to cgroup",
    "18": "100% packet loss",
    "21": "tls: bad certificate",
    "23": 'DeletingNode|Deleting [Nn]ode|"verb":"delete"',
    "24": "launched to balance instances",
    "25": "Out of memory: Killed process",
    "27": "Unclean shutdown detected|with signal SIGKILL",
    "28": "UnknownFork",
    "30": "Bad chain parameter id",
}
"""A pattern for the log line that proves the cause (the decisive line), by case number.

These are model-labelled, for the cases without a `key_line`. Cases 16 and 31 have no single such line.
"""
_TIME_OF_DAY_PATTERN = r"\d\d:\d\d:\d\d"
_TIME_FORMAT_BY_PATTERN = {
    rf"20\d\d-\d\d-\d\dT{_TIME_OF_DAY_PATTERN}": "%Y-%m-%dT%H:%M:%S",
    rf"20\d\d-\d\d-\d\d {_TIME_OF_DAY_PATTERN}": "%Y-%m-%d %H:%M:%S",
    rf"20\d\d/\d\d/\d\d {_TIME_OF_DAY_PATTERN}": "%Y/%m/%d %H:%M:%S",
    rf"(?<=[IWEF])\d{{4}} {_TIME_OF_DAY_PATTERN}": "%m%d %H:%M:%S",
    rf"\b[JFMASOND][a-z]{{2}} [ \d]\d {_TIME_OF_DAY_PATTERN}": "%b %d %H:%M:%S",
    rf"\d\d-\d\d\|{_TIME_OF_DAY_PATTERN}": "%m-%d|%H:%M:%S",
    r"^\d?\d:\d\d:\d\d(?=\.\d{3} )": "%H:%M:%S",
    r"(?<![\w.])1[5-8]\d{8}(?=(?:\d{3}){0,3}\b)": "",
}
_TIMESTAMP_PATTERN = re.compile("|".join(f"({pattern})" for pattern in _TIME_FORMAT_BY_PATTERN), re.MULTILINE)
_SERVICES = ("etcd", "kubelet")
_STATIC_PODS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
_APPLICATIONS = ("vault", "openbao", "geth", "agave", "tron", "ccm")
_LOG_NAME_PATTERN = re.compile(
    rf"(?:talosctl-(?:logs-)?)?(?P<program>{'|'.join(('dmesg', *_SERVICES, *_STATIC_PODS, *_APPLICATIONS))})"
    r"(?:-(?P<node>(?:master|worker)-\d)|-(?P<replica>\d|leader|follower))?(?:-json)?\.(?:log|txt|jsonl)"
)
_CLUSTER_STATUS_FILES = ("nodes.json", "nodes.txt", "cluster-info-dump.txt")
_NODES_FILE = "kubernetesResources/nodes.yaml"
_PODS_FILE = "kubernetesResources/systemPods.yaml"
_COLUMNS = (
    "Past: cause first",
    "Past: line quoted",
    "Past, no --at: cause first",
    "Past: line by grep",
    "Current: cause first",
    "Current: line quoted",
    "Current: line by grep",
)


@dataclass(frozen=True)
class Case:
    """An incident's files and expected answer. `time` is its onset in Unix seconds, or NaN without timestamps."""

    name: str
    files: Mapping[str, str]
    time: float
    kinds: tuple[str, ...]
    decisive: str


class NodeLog(NamedTuple):
    """A file of a case that Talos would collect. `node` is the case's name for its node."""

    file: str
    program: str
    node: str
    replica: str


def _read(path: Path) -> str:
    return path.read_bytes().decode("latin-1")


def _parse_timestamp(match: re.Match[str], reference_time: float) -> tuple[datetime, str]:
    """Return a timestamp and its format. A missing year or date is taken from `reference_time`."""
    layout = list(_TIME_FORMAT_BY_PATTERN.values())[(match.lastindex or 1) - 1]
    if not layout:
        return datetime.fromtimestamp(int(match[0]), UTC), layout
    if "%Y" in layout:
        missing_layout = ""
    elif "%d" in layout:
        missing_layout = "%Y "
    else:
        missing_layout = "%Y-%m-%d "
    text = datetime.fromtimestamp(reference_time, UTC).strftime(missing_layout) + match[0]
    return datetime.strptime(text, missing_layout + layout).replace(tzinfo=UTC), layout


def shift_timestamps(text: str, reference_time: float, seconds: int) -> str:
    """Return text with every timestamp moved by `seconds`."""

    def move(match: re.Match[str]) -> str:
        time, layout = _parse_timestamp(match, reference_time)
        time += timedelta(seconds=seconds)
        return time.strftime(layout) if layout else str(int(time.timestamp()))

    shifted_text = _TIMESTAMP_PATTERN.sub(move, text)
    return re.sub(
        r"(?m)^(\d\d)(:\S+) AM",
        lambda m: f"{int(m[1]) % 12 or 12}{m[2]} {'AP'[int(m[1]) > 11]}M",
        shifted_text,
    )


def iter_timed_lines(text: str, reference_time: float) -> Iterator[tuple[float, str]]:
    """Yield each line with its first timestamp, or that of the line before."""
    time = -math.inf
    for line in text.removesuffix("\n").split("\n"):
        if match := _TIMESTAMP_PATTERN.search(line):
            time = _parse_timestamp(match, reference_time)[0].timestamp()
        yield time, line


def load_cases(folders: list[Path]) -> Iterator[Case]:
    """Yield the cases that describe a fault and can be placed in another cluster's bundle."""
    for path in sorted(path for folder in folders for path in folder.glob("*/case.json")):
        expect = json.loads(path.read_text(encoding="utf-8"))["expect"]
        name = path.parent.name
        paths = sorted(file for file in path.parent.iterdir() if file.name not in ("case.json", "check"))
        if any(file.is_dir() or file.name in _CLUSTER_STATUS_FILES for file in paths):
            print(f"{name} is left out: it has its own cluster status")
            continue
        files = {file.name: _read(file) for file in paths}
        if "window_utc" in expect:
            time = datetime.fromisoformat(expect["window_utc"][0]).timestamp()
            yield Case(name, files, time, (expect["kind"],), DECISIVE.get(name[:2], ""))
        elif not expect["healthy"]:
            year = re.search(r"(20\d\d)-\d\d-\d\d", "".join(files.values()))
            reference_time = datetime(int(year[1]) if year else 2024, 1, 1, tzinfo=UTC).timestamp()
            time = min(
                line_time
                for text in files.values()
                for line_time, line in iter_timed_lines(text, reference_time)
                if expect["key_line"] in line
            )
            time = time if math.isfinite(time) else math.nan
            yield Case(name, files, time, tuple(expect["kinds"]), re.escape(expect["key_line"]))


def measure_duration(case: Case) -> float:
    """Return the seconds from a case's onset to the last timestamp in its logs."""
    if not math.isfinite(case.time):
        return 0.0
    texts = [case.files[log.file] for log in list_node_logs(case)] or case.files.values()
    last_time = max(time for text in texts for time, _ in iter_timed_lines(text, case.time))
    return max(last_time - case.time, 0.0)


def list_node_logs(case: Case) -> list[NodeLog]:
    """Return the kernel, service and container logs of a case. Each replica of an application has its own node."""
    matches = [match for name in case.files if (match := _LOG_NAME_PATTERN.fullmatch(name))]
    default_node = min((match["node"] for match in matches if match["node"]), default="master-1")
    return [
        NodeLog(
            match[0],
            match["program"],
            match["node"] or (f"worker-{match['replica']}" if match["replica"] else default_node),
            match["replica"] or "0",
        )
        for match in matches
    ]


class Bundle:
    """A copy of a support bundle to which logs and their status can be added."""

    def __init__(self, folder: Path, captured_at: float) -> None:
        self._folder = folder
        self._captured_at = captured_at
        self._nodes = yaml.load(_read(folder / _NODES_FILE), yaml.CSafeLoader)
        self._pods = yaml.load(_read(folder / _PODS_FILE), yaml.CSafeLoader)

    def place(self, case: Case, onset: float, *, current: bool) -> None:
        """Add a case so that it begins at the Unix time `onset`. With `current`, what logs errors fails its check."""
        texts = dict(case.files)
        if math.isfinite(case.time):
            shift_s = round(onset - case.time)
            texts = {name: shift_timestamps(text, case.time, shift_s) for name, text in texts.items()}
        logs = list_node_logs(case)
        locations = self._assign_nodes(sorted({log.node for log in logs}))
        for log in logs:
            text = texts.pop(log.file)
            healthy = not (current and GREP.search(text))
            folder, node = locations[log.node]
            if log.program == "dmesg":
                target = folder / "dmesg.log"
            elif log.program in _SERVICES:
                target = folder / "service-logs" / f"{log.program}.log"
                _write_service_state(target.with_suffix(".state"), healthy)
            else:
                target = folder / "kubernetes-logs" / "kube-system" / f"{log.program}.log"
                self._set_pod_status(log, node, healthy, onset)
            _merge_log(target, text, onset)
        for name, text in texts.items():
            (self._folder / name).write_bytes(text.encode("latin-1"))
        for name, objects in ((_NODES_FILE, self._nodes), (_PODS_FILE, self._pods)):
            (self._folder / name).write_bytes(yaml.dump(objects, Dumper=yaml.CSafeDumper).encode("latin-1"))

    def _assign_nodes(self, names: Sequence[str]) -> dict[str, tuple[Path, str]]:
        """Return the folder and Node name for each node of a case.

        A single node becomes the bundle's first. Several nodes name each other in their logs, so they are added.
        """
        if len(names) == 1:
            folder = min(self._folder.glob("*/dmesg.log")).parent
            return {names[0]: (folder, self._find_node_name(folder.name))}
        for name in names:
            ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": _format_time(self._captured_at)}
            self._nodes["items"].append({"metadata": {"name": name}, "status": {"conditions": [ready]}})
            _write_service_state(self._folder / name / "service-logs" / "kubelet.state", healthy=True)
        return {name: (self._folder / name, name) for name in names}

    def _find_node_name(self, address: str) -> str:
        for node in self._nodes["items"]:
            if any(entry["address"] == address for entry in node["status"].get("addresses", ())):
                return str(node["metadata"]["name"])
        return address

    def _set_pod_status(self, log: NodeLog, node: str, healthy: bool, onset: float) -> None:
        name = f"{log.program}-{node if log.program in _STATIC_PODS else log.replica}"
        ready = {"type": "Ready", "status": str(healthy)}
        if not healthy:
            ready["lastTransitionTime"] = _format_time(onset)
        container = {"name": log.program, "ready": healthy, "restartCount": 0, "state": {"running": {}}}
        pod = {
            "metadata": {"name": name, "namespace": "kube-system"},
            "spec": {"nodeName": node, "containers": [{"name": log.program}]},
            "status": {"phase": "Running", "conditions": [ready], "containerStatuses": [container]},
        }
        others = [other for other in self._pods["items"] if other["metadata"]["name"] != name]
        self._pods["items"] = [*others, pod]


def _format_time(time: float) -> str:
    return datetime.fromtimestamp(time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _write_service_state(path: Path, healthy: bool) -> None:
    """Write the output of ``talosctl service`` for a running service."""
    health, event = ("OK", "Health check successful") if healthy else ("Fail", "Health check failed")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(
        f"ID       {path.stem}\nSTATE    Running\nHEALTH   {health}\nEVENTS   [Running]: {event} (1s ago)\n",
        encoding="utf-8",
    )


def _merge_log(path: Path, text: str, reference_time: float) -> None:
    """Add lines to a log in chronological order, creating the log if necessary."""
    added_lines = list(iter_timed_lines(text, reference_time))
    lines = []
    for time, line in iter_timed_lines(_read(path), reference_time) if path.exists() else ():
        while added_lines and added_lines[0][0] < time:
            lines.append(added_lines.pop(0)[1])
        lines.append(line)
    lines += [line for _, line in added_lines]
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes("\n".join([*lines, ""]).encode("latin-1"))


@cache
def _find_error_lines(text: str, day: float) -> list[tuple[float, str]]:
    return list(iter_timed_lines("\n".join(filter(GREP.search, text.split("\n"))), day))


def grep(bundle: Path, case: Case, onset: float) -> str:
    """Return the first error lines from five minutes before `onset`. Untimed lines of the case come first."""
    case_lines = {line for text in case.files.values() for line in text.split("\n")}
    errors = []
    for path in sorted(bundle.rglob("*")):
        if path.suffix == ".log" or path.name in case.files:
            errors += [
                (time, line)
                for time, line in _find_error_lines(_read(path), onset - onset % 86400)
                if time >= onset - 300 or (math.isinf(time) and line in case_lines)
            ]
    return "\n".join(line for _, line in sorted(errors)[:SCREEN_LINES])


def score(case: Case, report: Summary) -> tuple[bool, bool | None]:
    """Return whether the right cause is first, and whether the decisive line is on the first screen.

    For a case without an expected kind, the first cause is right if it quotes the decisive line.
    """
    top_cause = report.first_cause or Cause("", "")
    quote = top_cause.quote.text if top_cause.quote else ""
    is_correct = top_cause.kind in case.kinds if case.kinds else bool(re.search(case.decisive, quote))
    return is_correct, _has_decisive_line(case, format_diagnosis(report))


def _has_decisive_line(case: Case, output: str) -> bool | None:
    return bool(re.search(case.decisive, " ".join(output.split()))) if case.decisive else None


def run_case(
    case: Case, bundle: Path, onset: float, captured_at: float, *, current: bool
) -> tuple[Summary, bool | None]:
    """Return the diagnosis of a bundle with a case added, and whether grep shows the decisive line."""
    with TemporaryDirectory() as scratch:
        copy = Path(shutil.copytree(bundle, Path(scratch) / "support"))
        Bundle(copy, captured_at).place(case, onset, current=current)
        report = analyse_files([copy], Path(scratch) / "incident").summary
        return report, _has_decisive_line(case, grep(copy, case, onset))


def score_case(case: Case, bundle: Path, period: tuple[float, float], seed: int) -> tuple[bool | None, ...]:
    """Return one result for each of `_COLUMNS`. `period` is the time that the bundle covers, in Unix seconds."""
    start, captured_at = period
    latest_onset = captured_at - measure_duration(case)
    # A past incident ends at least an hour before the capture.
    latest_past_onset = latest_onset - 3600
    earliest_onset = min(max(start, captured_at - 7 * 86400), latest_past_onset)
    onset = random.Random(f"{seed} {case.name}").uniform(earliest_onset, latest_past_onset)
    past, past_by_grep = run_case(case, bundle, onset, captured_at, current=False)
    current, current_by_grep = run_case(case, bundle, latest_onset, captured_at, current=True)
    selected = select(past, at=onset) if math.isfinite(case.time) else past
    return *score(case, selected), score(case, past)[0], past_by_grep, *score(case, current), current_by_grep


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("bundle", type=Path)
    parser.add_argument("cases", type=Path, nargs="+")
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    for pattern in (_NODES_FILE, _PODS_FILE, "*/dmesg.log"):
        if not any(options.bundle.glob(pattern)):
            parser.error(f"{options.bundle} is not an unpacked support bundle: it has no {pattern}")
    cases = list(load_cases(options.cases))
    if not cases:
        parser.error("found no cases: expected folders that contain CASE/case.json")
    with TemporaryDirectory() as scratch:
        healthy_report = analyse_files([options.bundle], Path(scratch) / "incident").summary
    destructive = any(item.destructive for episode in healthy_report.episodes for item in episode.advice)
    print(f"Bundle alone: ongoing {healthy_report.ongoing}, destructive advice {destructive}\n")
    start, captured_at = (
        datetime.fromisoformat(time).timestamp() for time in (healthy_report.start, healthy_report.capture.at)
    )
    print(f"| Case | Files in node folders | {' | '.join(_COLUMNS)} |")
    print("|---" * (len(_COLUMNS) + 2) + "|")
    results = []
    for case in cases:
        results.append(score_case(case, options.bundle, (start, captured_at), options.seed))
        marks = ({True: "yes", False: "NO", None: "-"}[item] for item in results[-1])
        placed = f"{len(list_node_logs(case))} of {len(case.files)}"
        print(f"| {case.name} | {placed} | {' | '.join(marks)} |", flush=True)
    totals = [(column.count(True), len(column) - column.count(None)) for column in zip(*results, strict=True)]
    print(f"| Total | | {' | '.join(f'{hits}/{count}' for hits, count in totals)} |")
    targets_met = totals[0][0] >= 0.85 * totals[0][1] and totals[1][0] >= 0.95 * totals[1][1]
    return 0 if targets_met and healthy_report["ongoing"] is False and not destructive else 1


if __name__ == "__main__":
    raise SystemExit(main())
