"""When signals begin and end, how severe they are, and how the capture is dated."""

from __future__ import annotations

import json
import math
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from meshlab.incident.episodes.selection import select
from meshlab.incident.pipeline import analyse_files
from meshlab.incident.serialization import from_json
from meshlab.incident.store.ingest import ingest
from meshlab.incident.summary.records import Summary

CAPTURE = datetime(2026, 3, 14, 10, tzinfo=UTC).timestamp()
HOUR = 3600
DAY = 24 * HOUR


def format_time(age_s: float) -> str:
    """Return the timestamp of a moment before the capture."""
    return datetime.fromtimestamp(CAPTURE - age_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def measure_age(timestamp: str) -> int:
    return math.ceil(CAPTURE - datetime.fromisoformat(timestamp).timestamp())


def make_list(kind: str, *items: Mapping[str, Any]) -> str:
    return json.dumps({"kind": f"{kind}List", "apiVersion": "v1", "items": items}, indent=4)


READY = {"type": "Ready", "status": "True", "lastHeartbeatTime": format_time(0)}
NODES = make_list("Node", {"metadata": {"name": "cp-1"}, "status": {"conditions": [READY]}})


def make_event(
    reason: str, message: str, first_age_s: float, last_age_s: float, count: int
) -> dict[str, Any]:
    return {
        "metadata": {"name": "web-0.1", "namespace": "shop"},
        "involvedObject": {"kind": "Pod", "name": "web-0", "namespace": "shop"},
        "type": "Warning",
        "reason": reason,
        "message": message,
        "firstTimestamp": format_time(first_age_s),
        "lastTimestamp": format_time(last_age_s),
        "count": count,
    }


def make_dmesg(ages_s: Iterable[float], text: str, priority: str = "kern: err") -> str:
    return "".join(f"{priority}: [{format_time(age_s)}]: {text}\n" for age_s in ages_s)


def make_slow_syncs(ages_s: Iterable[float]) -> str:
    record = {"level": "warn", "caller": "wal/wal.go:805", "msg": "slow fdatasync", "took": "2.5s"}
    return "".join(f"{json.dumps({**record, 'ts': format_time(age_s)})}\n" for age_s in sorted(ages_s)[::-1])


def write_files(folder: Path, files: Mapping[str, str]) -> list[Path]:
    for name, text in files.items():
        (folder / "logs" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "logs" / name).write_text(text)
    return [folder / "logs"]


def triage(folder: Path, files: Mapping[str, str]) -> dict[str, Any]:
    return analyse_files(write_files(folder, files), folder / "incident").to_dict()


@pytest.mark.parametrize(("last_age_s", "ongoing"), [(280, True), (DAY, False)])
def test_crash_loop_is_one_interval_and_ongoing_in_back_off(
    tmp_path: Path, last_age_s: int, ongoing: bool
) -> None:
    event = make_event("BackOff", "Back-off restarting failed container", 11 * DAY, last_age_s, 68_000)
    clock = make_dmesg([0], "eth0: renamed from veth1", "kern: info")
    files = {"events.json": make_list("Event", event), "dmesg-cp-1.log": clock}
    (episode,) = triage(tmp_path, files)["episodes"]
    assert (measure_age(episode["from"]), measure_age(episode["to"])) == (11 * DAY, last_age_s)
    assert (episode["resolved"] is False) is ongoing


def test_unclassified_event_is_one_interval(tmp_path: Path) -> None:
    event = make_event("FailedDaemonPod", "Found failed daemon pod", HOUR, 0, 300)
    (episode,) = triage(tmp_path, {"events.json": make_list("Event", event)})["episodes"]
    assert (measure_age(episode["from"]), measure_age(episode["to"])) == (HOUR, 0)


def test_rare_event_is_counted_instead_of_lasting(tmp_path: Path) -> None:
    event = make_event("Unhealthy", "Readiness probe failed", 3 * DAY, DAY, 12)
    (episode,) = triage(tmp_path, {"events.json": make_list("Event", event)})["episodes"]
    assert episode["count"] == 12


@pytest.mark.parametrize("restarted", [False, True])
def test_exited_container_waits_for_its_restart(tmp_path: Path, restarted: bool) -> None:
    log = "support/cp-1/kubernetes-logs/kube-system/kube-scheduler"
    files = {
        "support/cp-1/service-logs/kubelet.state": "ID       kubelet\nSTATE    Running\nHEALTH   OK\n",
        "support/cp-1/dmesg.log": make_dmesg([0], "eth0: renamed from veth1", "kern: info"),
        "support/cp-1/service-logs/cri.state": "ID       cri\nSTATE    Running\nHEALTH   Fail\n",
        f"{log}-exited.log": "F0314 09:56:00.000000 1 server.go:1] the profile list is empty\n",
    }
    if restarted:
        files[f"{log}.log"] = "I0314 09:57:00.000000 1 server.go:1] Starting Kubernetes Scheduler\n"
    summary = triage(tmp_path, files)
    (index,) = (n for n, finding in enumerate(summary["findings"]) if finding["fault"] == "ended")
    ongoing = [episode for episode in summary["episodes"] if episode["resolved"] is False]
    assert any(index in episode["findings"] for episode in ongoing) is not restarted


@pytest.mark.parametrize(
    ("message", "episodes"),
    [
        ("failed to probe the boot partition", 1),
        ('[talos] controller failed {"controller": "a.BController", "error": "the spec is stale"}', 1),
        ("all pre-flight checks successful", 0),
    ],
)
def test_talos_level_comes_from_the_message(tmp_path: Path, message: str, episodes: int) -> None:
    summary = triage(tmp_path, {"dmesg-cp-1.log": make_dmesg([0], message, "user: warning")})
    assert len(summary["episodes"]) == episodes


def test_installer_error_outranks_a_transient_symptom(tmp_path: Path) -> None:
    lookup = (
        '[talos] error serving dns request {"error": "read udp 192.0.2.1:5000->192.0.2.2:53: i/o timeout"}'
    )
    log = make_dmesg([9 * HOUR], lookup, "user: warning")
    log += make_dmesg([HOUR], "Error: failed to mount the boot partition", "user: warning")
    summary = triage(tmp_path, {"nodes.json": NODES, "dmesg-cp-1.log": log})
    assert summary["ranking"]["causes"][0]["fault"] == "install-failed"


def test_dump_of_an_old_kubectl_is_not_read_as_log_lines(tmp_path: Path) -> None:
    event = {
        "name": "web-0.1",
        "selfLink": "/api/v1/namespaces/shop/events/web-0.1",
        "InvolvedObject": {"Kind": "Pod", "Namespace": "shop", "Name": "web-0"},
        "Type": "Warning",
        "Reason": "BackOff",
        "Message": "Back-off restarting failed container",
        "FirstTimestamp": format_time(DAY),
        "LastTimestamp": format_time(0),
        "Count": 900,
    }
    files = {
        f"shop/{resource}.json": json.dumps({"selfLink": f"/api/v1/{resource}", "Items": items}, indent=4)
        for resource, items in (("events", [event]), ("pods", []))
    }
    summary = triage(tmp_path, files)
    (episode,) = summary["episodes"]
    assert (measure_age(episode["from"]), summary["not_understood"]) == (DAY, {})


def test_completed_pod_is_no_error(tmp_path: Path) -> None:
    condition = {"type": "Ready", "status": "False", "reason": "PodCompleted"}
    status = {"phase": "Succeeded", "conditions": [{**condition, "lastTransitionTime": format_time(HOUR)}]}
    pods = make_list("Pod", {"metadata": {"name": "backup-1"}, "status": status})
    assert triage(tmp_path, {"nodes.json": NODES, "pods.json": pods})["episodes"] == []


def test_recurring_fault_is_one_episode_and_outranks_a_blip(tmp_path: Path) -> None:
    kills = "".join(
        make_dmesg([hours * HOUR], f"Memory cgroup out of memory: Killed process {hours} (web) total-vm:1kB")
        for hours in range(60, 0, -9)
    )
    blip = make_dmesg([2 * HOUR], "e1000e 0000:00:1f.6 eth0: Detected Hardware Unit Hang:") * 3
    summary = triage(tmp_path, {"nodes.json": NODES, "dmesg-cp-1.log": kills + blip})
    recurring, brief = summary["episodes"]
    assert brief["severity"] > recurring["severity"]
    assert (summary["episode"], recurring["count"], len(recurring["occurrences"])) == (0, 7, 7)
    assert (summary["ongoing"], recurring["causes"][0]["fault"]) == (False, "container-oom")
    assert select(from_json(Summary, summary), at=CAPTURE - 2 * HOUR - 300).episode == 1


def test_surge_is_separate_from_the_usual_occurrences(tmp_path: Path) -> None:
    ages_s = [*range(30, 2 * DAY, 4 * HOUR), *range(10 * HOUR, 10 * HOUR + 300, 10)]
    summary = triage(tmp_path, {"nodes.json": NODES, "etcd-cp-1.log": make_slow_syncs(ages_s)})
    assert ([episode["count"] for episode in summary["episodes"]], summary["ongoing"]) == ([12, 1], False)


KUBELET_LINE = (
    'Mar 14 {0}:00:00 cp-1 kubelet[8]: E0314 {0}:00:00.100000 8 scope.go:117] "the cache is stale"\n'
)
CONTAINERD_LINE = (
    'Mar 14 18:00:00 cp-1 containerd[6]: time="2026-03-14T18:00:00.1+08:00" level=info msg="done"\n'
)


@pytest.mark.parametrize("hour", ["18", "10"], ids=["local time", "exported in UTC"])
def test_neighbouring_log_gives_the_time_zone(tmp_path: Path, hour: str) -> None:
    summary = triage(tmp_path, {"kubelet.log": KUBELET_LINE.format(hour), "containerd.log": CONTAINERD_LINE})
    assert (measure_age(summary["episodes"][0]["from"]), measure_age(summary["capture"]["at"])) == (0, 0)


@pytest.mark.parametrize(
    ("timestamp", "age_s"), [("0314 17:20:00", 0), ("0314 10:05:00", -300), ("0316 10:00:00", -2 * DAY)]
)
def test_timestamp_that_may_be_local_does_not_date_the_capture(
    tmp_path: Path, timestamp: str, age_s: int
) -> None:
    files = {"nodes.json": NODES, "kubelet.log": f"I{timestamp}.000000 8 scope.go:117] done\n"}
    ingested = ingest(write_files(tmp_path, files), tmp_path / "incident", year=2026)
    assert round(CAPTURE - ingested.captured_at) == age_s
