"""Tests of the detector for unexplained SIGKILLs."""

from __future__ import annotations

import json

import pytest
from detector_harness import build_evidence

from meshlab.incident.detect.table import detect_findings

KILLED = (
    "2026-05-02T03:00:10+0000 m-1 systemd[1]: etcd.service: Main process exited, code=killed, status=9/KILL\n"
)


def find_kills(files: dict[str, str]) -> list[tuple[str, str]]:
    return [
        (finding.component, finding.text)
        for finding in detect_findings(build_evidence(files))
        if finding.fault == "killed"
    ]


def make_pod_file(**ended: str) -> dict[str, str]:
    status = {"name": "geth", "lastState": {"terminated": {"exitCode": 137, "reason": "Error", **ended}}}
    manifest = {
        "metadata": {"name": "geth-0"},
        "spec": {"nodeName": "w-1"},
        "status": {"containerStatuses": [status]},
    }
    return {"pod.json": json.dumps({"apiVersion": "v1", "kind": "Pod", **manifest})}


def test_systemd_sigkill_is_reported() -> None:
    text = "etcd on m-1 was killed with SIGKILL once; the logs show no OOM kill"
    assert find_kills({"journal.log": KILLED}) == [("m-1", text)]


def test_exit_code_137_requires_timestamp() -> None:
    assert [name for name, _ in find_kills(make_pod_file(finishedAt="2026-05-02T03:00:10Z"))] == ["ethereum"]
    assert not find_kills(make_pod_file())


@pytest.mark.parametrize(
    ("other", "count"),
    [
        ("03:00:09+0000 m-1 kernel: Out of memory: Killed process 4211 (etcd) total-vm:7kB, anon-rss:6kB", 0),
        ("03:00:09+0000 m-2 kernel: Out of memory: Killed process 4211 (etcd) total-vm:7kB, anon-rss:6kB", 1),
        ("03:02:00+0000 m-1 systemd[1]: systemd 255 running in system mode", 0),
    ],
)
def test_oom_or_boot_on_same_machine_explains_sigkill(other: str, count: int) -> None:
    assert len(find_kills({"journal.log": KILLED, "other.log": f"2026-05-02T{other}\n"})) == count
