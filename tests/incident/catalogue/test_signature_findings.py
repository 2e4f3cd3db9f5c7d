"""Tests of signature findings: splitting into bursts, counting, corroboration and advice."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import pytest
from detector_harness import make_detector, run_detectors

from meshlab.incident.advise.actions import build_advice, build_check_command
from meshlab.incident.detect.table import detect_findings

DAY = 86_400


def format_timestamp(second: float) -> str:
    return f"{datetime(2026, 5, 2, tzinfo=UTC) + timedelta(seconds=second):%Y-%m-%dT%H:%M:%S.%f}Z"


def make_dmesg_line(second: float, text: str) -> str:
    return f"{'user' if '[talos]' in text else 'kern'}: warning: [{format_timestamp(second)}]: {text}\n"


def make_etcd_line(second: float, message: str, **fields: str) -> str:
    return (
        json.dumps(
            {
                "level": "warn",
                "ts": format_timestamp(second),
                "caller": "wal/wal.go:1",
                "msg": message,
                **fields,
            }
        )
        + "\n"
    )


@pytest.mark.parametrize("fault", ["connections-full", "slow-disk", "oom-kill"])
def test_lines_days_apart_are_separate_findings(fault: str) -> None:
    line = {
        "connections-full": lambda at: make_dmesg_line(at, "nf_conntrack: table full, dropping packet"),
        "slow-disk": lambda at: make_etcd_line(at, "slow fdatasync", took="1.1s"),
        "oom-kill": lambda at: make_dmesg_line(at, f"Out of memory: Killed process {at + 7} (web)"),
    }[fault]
    bursts = run_detectors(
        make_detector(fault), {"worker-1.log": "".join(map(line, (0, 60, 2 * DAY, 2 * DAY + 200)))}
    )
    assert [finding.last[0] - finding.start[0] for finding in bursts] == pytest.approx([60, 200], abs=2)


def test_a_long_burst_keeps_its_count_and_last_line() -> None:
    log = "".join(
        make_dmesg_line(second, "nf_conntrack: table full, dropping packet") for second in range(700)
    )
    (finding,) = run_detectors(detect_findings, {"worker-1.log": log})
    assert (finding.count, finding.proof[0], finding.proof[-1]) == (700, "worker-1.log:1", "worker-1.log:700")


@pytest.mark.parametrize(("starts", "counts"), [(1, []), (4, [4])])
def test_a_service_start_in_three_logs_counts_once(starts: int, counts: list[int]) -> None:
    def make_log(delay: float) -> str:
        started = "[talos] service[etcd](Running): Started task etcd (PID {}) for container etcd"
        exited = "[talos] service[etcd](Waiting): Error running Containerd(etcd), going to restart forever: exit code 1"
        return "".join(
            make_dmesg_line(9 * number + delay, started.format(90 + number))
            + make_dmesg_line(9 * number + 3 + delay, exited)
            for number in range(starts)
        )

    logs = {
        f"{name}-master-1.log": make_log(0.3 * number)
        for number, name in enumerate(("dmesg", "kernel", "machined"))
    }
    assert [finding.count for finding in run_detectors(make_detector("crash"), logs)] == counts


@pytest.mark.parametrize(
    ("node", "second", "corroborated"),
    [("master-1", 5, True), ("master-2", 5, False), ("master-1", DAY, False)],
)
def test_nearby_line_of_same_node_corroborates(node: str, second: int, corroborated: bool) -> None:
    logs = {
        "dmesg-master-1.log": make_dmesg_line(0, "I/O error, dev sda, sector 64 op 0x1:(WRITE)"),
        f"etcd-{node}.log": make_etcd_line(
            second, "failed to save", error="write /var/lib/etcd/0.wal: input/output error"
        ),
    }
    (finding,) = run_detectors(make_detector("hardware"), logs)
    assert finding.corroborated is corroborated
    assert not build_advice(finding)["destructive"]
    assert build_check_command(finding) == "talosctl -n master-1 dmesg"


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        ("error writing kubelet PKI: open /etc/kubernetes/ca.crt: read-only file system", []),
        ("mkdir /opt/bin: read-only file system", ["io-error"]),
        ("inotify_add_watch /run: no space left on device", ["open-files"]),
        ("write /var/log/a: no space left on device", ["full-disk"]),
    ],
)
def test_operation_disambiguates_error(error: str, expected: list[str]) -> None:
    log = "".join(
        make_dmesg_line(at, f'[talos] controller failed {{"error": "{error}"}}') for at in (0, 5, 10)
    )
    assert [
        finding.fault or finding.kind
        for finding in run_detectors(detect_findings, {"dmesg-worker-1.log": log})
    ] == expected


def test_certificate_finding_quotes_logged_reason() -> None:
    error = "x509: certificate specifies an incompatible key usage"
    lines = [make_etcd_line(second, "rejected connection", error=error) for second in (0, 5, 10)]
    assert not run_detectors(detect_findings, {"etcd.log": lines[0]}), (
        "a single rejection is common when etcd starts"
    )
    (finding,) = run_detectors(detect_findings, {"etcd.log": "".join(lines)})
    assert error in finding.text and "expired" not in finding.text


def test_refused_connection_names_destination() -> None:
    line = "E0502 03:04:0{}.000000 7 scraper.go:1] dial tcp 192.0.2.9:8443: connect: connection refused\n"
    (finding,) = run_detectors(detect_findings, {"kubelet-worker-1.log": line.format(1) + line.format(5)})
    assert (finding.component, build_check_command(finding)) == ("192.0.2.9", "nc -vz 192.0.2.9 8443")


@pytest.mark.parametrize(("age", "pairs"), [(60, []), (300, ["master-1--worker-1"])])
def test_unknown_peer_with_expired_handshake_is_down(age: int, pairs: list[str]) -> None:
    status = f"""node: master-1
metadata:
    namespace: kubespan
    type: KubeSpanPeerStatuses.kubespan.talos.dev
    id: peer
    updated: {format_timestamp(age)}
spec:
    label: worker-1
    state: unknown
    receiveBytes: 4096
    lastHandshakeTime: {format_timestamp(0)}
"""
    assert [
        finding.component
        for finding in run_detectors(make_detector("mesh-pair-down"), {"peers.yaml": status})
    ] == pairs


def test_a_kubelet_line_yields_a_command_for_its_pod() -> None:
    error = "CrashLoopBackOff: back-off 10s restarting failed container=web pod=web-0_shop(ab12)"
    (finding,) = run_detectors(
        detect_findings, {"kubelet-worker-1.log": f"E0502 03:04:05.000000 7 pod_workers.go:1] {error}\n"}
    )
    assert (
        build_check_command(finding)
        == "kubectl -n shop logs web-0 --all-containers --ignore-errors --previous"
    )
