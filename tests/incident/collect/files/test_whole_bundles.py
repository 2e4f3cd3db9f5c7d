"""Support bundles and cluster dumps, from files to stored rows. All lines are invented."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path

import pyarrow.parquet as parquet
import pytest

from meshlab.incident.store.events import iter_evidence_rows
from meshlab.incident.store.ingest import IngestResult, ingest
from meshlab.incident.store.lines import read_original_lines
from meshlab.incident.store.spans import estimate_capture_time, read_log_spans
from meshlab.incident.store.store import ENTRIES_FILE, RESOLUTIONS_FILE
from meshlab.incident.store.templates import build_templates
from meshlab.incident.summary.evidence import CapturedState, CheckResult, RaftMembers

BASE_TIME = datetime(2026, 5, 4, 10, tzinfo=UTC).timestamp()
UUID = "4c4c4544-0000-4000-8000-0123456789ab"
STARTED = "Started task kubelet (PID 7) for container kubelet"
CALL = "2026/05/04 11:00:00.000000 machined OK [/machine.MachineService/Logs] 1ms stream Success (a=b)\n"
STATE = f"""ID       kubelet
STATE    Running
HEALTH   Fail
EVENTS   [Running]: Health check failed: connection refused (10m0s ago)
         [Running]: {STARTED} (59m50s ago)
"""
PODS = """items:
- metadata:
    managedFields:
    - manager: kubelet
    name: agent-a
  spec:
    containers:
    - args: |
        set -e

        echo failed
  status:
    phase: Succeeded
- metadata:
    name: agent-b
  spec:
    containers: []
  status:
    conditions:
    - {type: PodScheduled, status: "False", message: Insufficient memory}
    phase: Pending
metadata: {}
"""


def ingest_files(tmp_path: Path, files: dict[str, str], only: str = "") -> IngestResult:
    for name, text in files.items():
        (tmp_path / "in" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "in" / name).write_bytes(text.encode())
    return ingest([tmp_path / "in" / only], tmp_path / "out", year=2026)


def format_dmesg(second: int, text: str) -> str:
    return f"user: warning: [2026-05-04T10:00:{second:02}.25Z]: [talos] {text}\n"


def format_klog(second: int, text: str) -> str:
    return f"E0504 10:00:{second:02}.000000       1 main.go:9] {text}\n"


def format_etcd(second: int, text: str, **fields: str) -> str:
    return (
        json.dumps({"level": "warn", "ts": f"2026-05-04T10:00:{second:02}.000Z", "msg": text, **fields})
        + "\n"
    )


def format_resource(kind: str, spec: str, name: str = "x") -> str:
    return f"metadata:\n  type: {kind}\n  id: {name}\n  updated: 2026-05-04T10:10:00Z\nspec:\n  {spec}\n"


def format_node_list(**addresses: str) -> str:
    ready = [{"type": "Ready", "status": "True", "lastHeartbeatTime": "2026-05-04T12:00:00Z"}]
    items = [
        {
            "metadata": {"name": name},
            "status": {"conditions": ready, "addresses": [{"type": "InternalIP", "address": ip}]},
        }
        for name, ip in addresses.items()
    ]
    return (
        json.dumps({"kind": "NodeList", "apiVersion": "v1", "metadata": {}, "items": items}, indent=2) + "\n"
    )


@pytest.mark.parametrize("node", ["10.0.0.5", "oak", UUID])
@pytest.mark.parametrize(("logs", "resources"), [("service-logs/", "resources"), ("", "talosResources")])
def test_both_layouts_give_node_state_and_history(
    tmp_path: Path, node: str, logs: str, resources: str
) -> None:
    event = f"service[kubelet](Running): {STARTED}"
    files = {
        "dmesg.log": format_dmesg(0, event),
        f"{logs}machined.log": f"2026/05/04 10:00:01.000000 [talos] {event}\n{CALL}",
        f"{logs}machined.state": "ID       machined\nSTATE    Running\nHEALTH   OK\n",
        f"{logs}kubelet.state": STATE,
        f"{logs}cri.log": "something unknown\n",
        f"{resources}/nodenames.yaml": format_resource("Nodenames.kubernetes.talos.dev", "nodename: oak"),
        f"{resources}/etcfilespecs.files.talos.dev.yaml": "spec:\n  contents:\n  - 104\n",
    }
    result = ingest_files(tmp_path, {f"{node}/{name}": text for name, text in files.items()})
    notable_rows = list(iter_evidence_rows(result.folder))
    all_rows = list(iter_evidence_rows(result.folder, classified_only=False))
    assert {row.component for row in all_rows} == {"oak"}
    assert [row.actor for row in all_rows if row.source.endswith("cri.log")] == ["containerd"]
    state = {row.keys["name"]: row.keys["healthy"] for row in notable_rows if "capture" in row.keys}
    assert state == {"kubelet": False, "machined": True}
    assert [sum(row.kind == "started" for row in subset) for subset in (all_rows, notable_rows)] == [3, 1]
    (failed,) = (row for row in notable_rows if row.kind == "unhealthy" and row.dated)
    assert (failed.line, round(failed.time - BASE_TIME)) == (4, 3000)
    assert ["etcfilespecs" in entry.name for entry in result.not_read] == [True]
    assert not list(result.folder.rglob("etcfilespecs*"))


def test_repetitions_and_other_nodes_are_not_duplicates(tmp_path: Path) -> None:
    event = "service[etcd](Running): Health check failed: timeout"
    logs = {
        "10.0.0.1/dmesg.log": (0, 2),
        "10.0.0.1/service-logs/kernel.log": (1, 3, 40),
        "10.0.0.2/dmesg.log": (0,),
    }
    result = ingest_files(
        tmp_path, {name: "".join(format_dmesg(n, event) for n in times) for name, times in logs.items()}
    )
    assert [row.component for row in iter_evidence_rows(result.folder)] == 3 * ["10.0.0.1"] + ["10.0.0.2"]


def test_omni_machine_logs_get_the_hostname(tmp_path: Path) -> None:
    kind = "MachineStatuses.omni.sidero.dev"
    line = {
        "facility": "user",
        "msg": "[talos] machine is running and ready\n",
        "talos-time": "2026-05-04T10:00:00Z",
    }
    files = {
        f"omni/machine-logs/{UUID}.log": json.dumps(line),
        f"omni/resources/{kind}-{UUID}.yaml": format_resource(
            kind, "connected: false\n  network: {hostname: elm}", UUID
        ),
    }
    log, status = iter_evidence_rows(ingest_files(tmp_path, files).folder)
    assert (log.component, log.keys["ready"], status.component, status.keys["healthy"]) == (
        "elm",
        True,
        "elm",
        False,
    )


@pytest.mark.parametrize(("handshake", "age", "healthy"), [("10:05:00", 300, False), ("10:09:00", 60, None)])
def test_unknown_tunnel_state_goes_by_handshake_age(
    tmp_path: Path, handshake: str, age: int, healthy: bool | None
) -> None:
    spec = f"state: unknown\n  lastHandshakeTime: 2026-05-04T{handshake}Z"
    (row,) = iter_evidence_rows(
        ingest_files(
            tmp_path, {"p.yaml": format_resource("KubeSpanPeerStatuses.kubespan.talos.dev", spec)}
        ).folder
    )
    assert (row.keys["age"], row.keys["healthy"]) == (age, healthy)


def test_pods_in_a_yaml_list_keep_their_lines(tmp_path: Path) -> None:
    result = ingest_files(tmp_path, {"pods.yaml": PODS})
    assert result.tallies["pods.yaml"].not_understood == 0
    assert [(row.line, row.keys["healthy"]) for row in iter_evidence_rows(result.folder)] == [
        (2, True),
        (14, False),
    ]
    assert "Insufficient memory" in read_original_lines(result.folder, ["pods.yaml:14"])["pods.yaml:14"]


def test_dump_sections_have_their_own_pod_and_program(tmp_path: Path) -> None:
    def section(container: str, pod: str, log: str) -> str:
        title = f"logs for container {container} of pod kube-system/{pod} ====\n"
        return f"==== START {title}{log}==== END {title}"

    dump = format_node_list(oak="10.0.2.15", elm="10.0.2.15") + format_node_list()
    dump += section("kube-scheduler", "kube-scheduler-oak", format_klog(50, "first"))
    dump += section("dns", "dns-0", format_klog(1, "second") + "no final newline")
    result = ingest_files(tmp_path, {"dump.txt": dump})
    assert [
        (entry.component, entry.program, entry.text, round(entry.times[0] - BASE_TIME))
        for entry in build_templates(result.folder)
    ] == [
        ("oak", "kube-scheduler", "first", 50),
        ("dns-0", "dns", "second", 1),
        ("dns-0", "dns", "no final newline", 1),
    ]
    assert set(result.names.machines) == {"oak", "elm"}
    assert result.tallies["dump.txt"].not_understood == 1
    assert estimate_capture_time(result.folder) == BASE_TIME + 7200


REASON = "x509: certificate specifies an incompatible key usage"


@pytest.mark.parametrize(
    "line",
    [
        f'2026-05-04T10:00:00.000Z [WARN]  core: call failed: error="Put "https://a": {REASON}" retry=2s',
        f"2026-05-04T10:00:00.000Z [WARN]  core: call failed: error=Put https://a: {REASON}",
        format_klog(0, f'"Call failed" err="Put "https://a": {REASON}"'),
        f'time="2026-05-04T10:00:00Z" level=error msg="call failed" error="Put "https://a": {REASON}" n=1',
        format_dmesg(0, f'controller failed {{"controller": "a", "error": "Put "https://a": {REASON}"}}'),
        format_etcd(0, "rejected connection", error=REASON),
        f"<<agent>> handshake => {REASON}",
    ],
)
def test_the_reason_at_the_end_of_a_line_is_kept(tmp_path: Path, line: str) -> None:
    (row,) = iter_evidence_rows(ingest_files(tmp_path, {"a.log": line}).folder)
    assert row.kind == "certificate"
    assert REASON in row.text
    assert "incompatible key usage" in row.keys["reason"]


def test_templates_ignore_identifiers_and_keep_reasons_apart(tmp_path: Path) -> None:
    long = "while syncing " * 100
    reasons = ["i/o timeout", "i/o timeout", "permission denied", "i/o timeout"]
    log = "".join(
        format_klog(n, f"web-{n * 7919:x} at 10.0.0.{n * 50} {long}: {reason}")
        for n, reason in enumerate(reasons)
    )
    common, rare = build_templates(ingest_files(tmp_path, {"a.log": log}).folder)
    assert (common.lines.tolist(), rare.lines.tolist()) == ([1, 2, 4], [3])
    assert rare.text.endswith("permission denied")


def test_quoted_lines_are_original_but_masked(tmp_path: Path) -> None:
    token = "hvs." + "Ab3" * 10
    folder = ingest_files(
        tmp_path, {"a.log": format_klog(0, "one") + format_klog(1, f"\x1b[31mbad token {token}")}
    ).folder
    actual = read_original_lines(folder, ["a.log:1", "a.log:2", "a.log:3", "b.log:1", "../sources.json:1"])
    assert list(actual) == ["a.log:1", "a.log:2"]
    assert actual["a.log:1"] == format_klog(0, "one").strip()
    assert "] bad token" in actual["a.log:2"]
    assert "Ab3" not in actual["a.log:2"]


def test_a_quote_includes_the_result_on_later_lines(tmp_path: Path) -> None:
    loss = "3 packets transmitted, 0 received, 100% packet loss, time 2040ms"
    ping = f"PING 10.0.0.9 (10.0.0.9) 56(84) bytes of data.\n\n--- 10.0.0.9 ping statistics ---\n{loss}\n"
    folder = ingest_files(
        tmp_path, {"a.txt": ping, "b.log": format_klog(0, "sync failed:") + "  disk full\n"}
    ).folder
    actual = read_original_lines(folder, ["a.txt:1", "b.log:1"])
    assert actual["a.txt:1"].endswith(loss)
    assert actual["b.log:1"] == format_klog(0, "sync failed: disk full").strip()


def test_a_quote_includes_an_uncaught_exception_after_a_routine_line(tmp_path: Path) -> None:
    routine = "10:09:57.210 INFO  [peer-3] [DB](Manager.java:1390) PushBlock block number: 88000199"
    error = 'Exception in thread "sync" java.lang.OutOfMemoryError: Java heap space'
    folder = ingest_files(tmp_path, {"tron.log": f"{routine}\n{error}\n"}).folder
    assert read_original_lines(folder, ["tron.log:1"])["tron.log:1"].endswith(error)


def test_a_log_that_begins_inside_a_line_is_wrapped(tmp_path: Path) -> None:
    log = format_etcd(1, "one") + format_etcd(9, "two")
    spans = read_log_spans(ingest_files(tmp_path, {"whole.log": log, "cut.log": log[20:]}).folder)
    actual = {
        name: (round(span.first - BASE_TIME), round(span.last - BASE_TIME), span.wrapped)
        for name, span in spans.items()
    }
    assert actual == {"whole.log": (1, 9, False), "cut.log": (9, 9, True)}


@pytest.mark.parametrize(("old", "new"), [("\n", "\r"), ("\n", "\r\n"), (" ", "\xa0")])
def test_line_endings_and_spaces(tmp_path: Path, old: str, new: str) -> None:
    folder = ingest_files(
        tmp_path, {"a.log": (format_klog(0, "one") + format_klog(1, "two")).replace(old, new)}
    ).folder
    assert [(row.line, row.text) for row in iter_evidence_rows(folder, classified_only=False)] == [
        (1, "one"),
        (2, "two"),
    ]


@pytest.mark.parametrize(
    ("name", "component"),
    [
        ("oak/service-logs/etcd.log", "oak"),
        ("10.0.0.5/etcd.log", "10.0.0.5"),
        ("master-2/etcd.log", "master-2"),
        ("ticket-42/etcd.log", "etcd"),
    ],
)
def test_a_single_file_keeps_the_node_of_its_folder(tmp_path: Path, name: str, component: str) -> None:
    (row,) = iter_evidence_rows(
        ingest_files(tmp_path, {name: format_etcd(0, "slow fdatasync")}, only=name).folder
    )
    assert row.component == component


@pytest.mark.parametrize("skew", [7, 30])
def test_a_one_sided_clock_bound_stays_near_the_timestamps(tmp_path: Path, skew: int) -> None:
    files = {
        "etcd-master-1.log": format_etcd(40, "aaaaaaaaa1 became leader at term 5"),
        "etcd-master-2.log": format_etcd(
            40 - skew, "raft.node: bbbbbbbbb2 elected leader aaaaaaaaa1 at term 5"
        ),
    }
    result = ingest_files(tmp_path, files)
    elected, noticed = iter_evidence_rows(result.folder)
    assert elected.t_lo <= noticed.t_hi
    assert all(BASE_TIME - 60 < row.t_lo <= row.t_hi < BASE_TIME + 120 for row in (elected, noticed))
    assert result.contradictions


def test_dmesg_is_not_corrected_twice_for_a_clock_step(tmp_path: Path) -> None:
    log = (
        format_dmesg(1, "before")
        + format_dmesg(4, "adjusting time (jump) by 2h0m0s via 10.0.0.9, state TIME_OK")
        + format_dmesg(6, "after")
    )
    actual = iter_evidence_rows(
        ingest_files(tmp_path, {"10.0.0.5/dmesg.log": log}).folder, classified_only=False
    )
    assert [row.time - BASE_TIME for row in actual] == pytest.approx([1, 4, 6], abs=1.5)


def test_a_store_without_the_added_columns_opens(tmp_path: Path) -> None:
    folder = ingest_files(tmp_path, {"etcd-master-1.log": format_etcd(0, "slow fdatasync")}).folder
    before = list(iter_evidence_rows(folder))
    for file, added in ((ENTRIES_FILE, ["form", "writer"]), (RESOLUTIONS_FILE, ["node", "duplicate"])):
        parquet.write_table(parquet.read_table(folder / file).drop_columns(added), folder / file)
    assert list(iter_evidence_rows(folder)) == before
    assert [entry.component for entry in build_templates(folder)] == ["master-1"]


def test_metric_descriptions_are_not_log_messages(tmp_path: Path) -> None:
    metrics = "# HELP checks_total The number of failed checks\n# TYPE checks_total counter\nchecks_total 0\n"
    assert [
        entry.lines.tolist()
        for entry in build_templates(ingest_files(tmp_path, {"metrics.txt": metrics}).folder)
    ] == [[3]]


def test_a_voter_without_a_status_counts_in_the_total() -> None:
    from meshlab.incident.report.from_logs.content import state
    from support.summaries import make_summary

    checks = tuple(CheckResult("etcd", name, name, True, "", None, ()) for name in "ab")
    members = (RaftMembers("etcd", ("a", "b", "c"), (), "", ()),)
    (totals,) = state(make_summary(capture=CapturedState(checks=checks), members=members))
    assert totals.text.startswith("2/3 ")
