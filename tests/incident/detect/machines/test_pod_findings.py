"""Tests of findings for pending, evicted and crashing pods, failing webhooks and hung container runtimes."""

from __future__ import annotations

import json

import pytest
from detector_harness import make_detector, mentions, run_detectors

from meshlab.model import Topology


def make_event_table(reason: str, pod: str, message: str) -> str:
    head = "LAST SEEN   TYPE      REASON   OBJECT   MESSAGE\n"
    return f"{head}11s         Warning   {reason}   pod/{pod}   {message}\n"


def make_klog_line(second: int, text: str, file: str = "dispatcher.go:142") -> str:
    return f"E0502 03:04:{second:02}.120301    2077 {file}] {text}\n"


PENDING_DETECTOR = make_detector(
    "network-plugin",
    "addresses-used-up",
    "volume-held",
    "volume",
    "image",
    "no-place",
    "pod-security",
    "false-alarm",
)
SANDBOX = "Failed to create pod sandbox: rpc error: failed to setup network for sandbox: "


@pytest.mark.parametrize(
    ("reason", "message", "fault"),
    [
        (
            "FailedCreatePodSandBox",
            f'{SANDBOX}plugin type="flannel" failed (add): no subnet',
            "network-plugin",
        ),
        ("FailedCreatePodSandBox", f'{SANDBOX}plugin type="host-local": range is full', "addresses-used-up"),
        ("FailedAttachVolume", 'Multi-Attach error for volume "pvc-1" Volume is already used', "volume-held"),
        ("FailedMount", "MountVolume.SetUp failed for volume: not found", "volume"),
        ("Failed", 'Failed to pull image "registry.example/geth:1"', "image"),
        ("FailedScheduling", "0/3 nodes are available: 3 Insufficient cpu", "no-place"),
        (
            "FailedCreate",
            'pods "geth-0" is forbidden: violates PodSecurity "restricted:latest"',
            "pod-security",
        ),
    ],
)
def test_pending_reason_determines_fault(reason: str, message: str, fault: str) -> None:
    (finding,) = run_detectors(PENDING_DETECTOR, {"events.txt": make_event_table(reason, "geth-0", message)})
    assert (finding.component, finding.fault) == ("geth-0", fault)


def make_event_json(second: int, reason: str, name: str, uid: str = "a") -> str:
    message = {"FailedScheduling": "0/3 nodes are available: 3 node(s) had untolerated taint(s)"}
    record = {
        "kind": "Event",
        "apiVersion": "v1",
        "metadata": {"name": f"{name}.{second}"},
        "involvedObject": {"kind": "Node" if reason.startswith("Node") else "Pod", "name": name, "uid": uid},
        "reason": reason,
        "message": message.get(reason, reason),
        "lastTimestamp": f"2026-05-02T03:{second // 60:02}:{second % 60:02}Z",
    }
    return json.dumps(record) + "\n"


@pytest.mark.parametrize(
    ("others", "fault"),
    [
        ([(70, "Scheduled", "geth-0")], ""),
        ([(290, "NodeReady", "w-1"), (300, "Scheduled", "geth-0")], ""),
        ([(300, "Scheduled", "geth-0")], "no-place"),
        ([(5, "NodeNotReady", "w-1"), (290, "NodeReady", "w-1"), (300, "Scheduled", "geth-0")], "no-place"),
        ([(70, "NodeReady", "w-1")], "no-place"),
        ([(50, "Scheduled", "geth-0")], "no-place"),
        ([(70, "Scheduled", "geth-0", "its successor")], "no-place"),
    ],
)
def test_normal_scheduling_delay_is_a_false_alarm(others: list[tuple[int, str, str]], fault: str) -> None:
    events = make_event_json(60, "FailedScheduling", "geth-0") + "".join(
        make_event_json(*arguments) for arguments in others
    )
    (finding,) = run_detectors(PENDING_DETECTOR, {"events.json": events})
    assert (finding.kind, finding.fault) == ("pending" if fault else "false-alarm", fault)


def test_pending_pods_are_grouped_by_workload(cluster: Topology) -> None:
    names = ("ethereum-0", "tron-0", "tron-1", "web-0", "web-1")
    events = "".join(make_event_json(60, "FailedScheduling", name) for name in names)
    waiting = run_detectors(PENDING_DETECTOR, {"events.json": events}, cluster)
    assert sorted(finding.component for finding in waiting) == ["ethereum-0", "pods", "tron"]


def test_eviction_names_exhausted_resource() -> None:
    low = make_event_table(
        "Evicted", "geth-0", "The node was low on resource: ephemeral-storage. Container geth used 9Ki"
    )
    (finding,) = run_detectors(make_detector("evicted"), {"events.txt": low})
    assert mentions(finding, "geth-0", "ephemeral-storage")
    assert not run_detectors(
        make_detector("evicted"), {"events.txt": make_event_table("Evicted", "geth-0", "drained by ada")}
    )


def test_restart_back_off_is_a_crash_loop() -> None:
    back_off = make_event_table(
        "BackOff", "geth-0", "Back-off restarting failed container geth in pod geth-0_chains"
    )
    (finding,) = run_detectors(make_detector("ends-again"), {"events.txt": back_off})
    assert finding.fault == "ends-again"
    assert not run_detectors(
        make_detector("ends-again"),
        {"events.txt": make_event_table("BackOff", "geth-0", "Back-off pulling image")},
    )


def test_webhook_failures_are_one_finding() -> None:
    log = "".join(
        make_klog_line(
            second, f'failed calling webhook "{name}": Post "https://hook.example/?timeout=3s": EOF'
        )
        for second, name in ((1, "b.example"), (2, "a.example"), (3, "a.example"))
    )
    (finding,) = run_detectors(make_detector("webhook"), {"kube-apiserver.log": log})
    assert mentions(finding, "3 times", "b.example", "EOF", "a.example")


def test_leader_lease_differs_from_node_lease() -> None:
    lost = make_klog_line(
        1, "failed to renew lease kube-system/kube-scheduler: timed out", "leaderelection.go:283"
    )
    (finding,) = run_detectors(make_detector("leads-no-more"), {"kube-scheduler.log": lost})
    assert finding.fault == "leads-no-more"
    kubelet = make_klog_line(1, "failed to update lease, error: timed out", "kubelet.go:187")
    assert not run_detectors(make_detector("leads-no-more"), {"kubelet.log": kubelet})


def make_status_error(second: int, error: str) -> str:
    return make_klog_line(
        second,
        f'Error updating node status, will retry: Get "https://api": {error}',
        "kubelet_node_status.go:4",
    )


def test_stale_connection_is_reported_immediately() -> None:
    closed = "write tcp 192.0.2.7:39668->192.0.2.9:6443: use of closed network connection"
    (finding,) = run_detectors(
        make_detector("stale-connection", "lease"),
        {"kubelet.log": make_status_error(1, closed) + make_status_error(2, closed)},
    )
    assert finding.fault == "stale-connection"
    refused = "dial tcp 192.0.2.9:6443: connect: connection refused"
    log = {"kubelet.log": make_status_error(1, refused) + make_status_error(2, refused)}
    assert not run_detectors(make_detector("stale-connection", "lease"), log)
    (unreachable,) = run_detectors(make_detector("api-away"), log)
    assert mentions(unreachable, "192.0.2.9:6443", "refused")


def test_pleg_at_startup_is_not_a_hang() -> None:
    skips = "skipping pod synchronization - [PLEG is not healthy: pleg "
    hangs = make_klog_line(
        1, f"{skips}was last seen active 3m5.3s ago; threshold is 3m0s]", "kubelet.go:1778"
    )
    (finding,) = run_detectors(make_detector("runtime-hangs"), {"kubelet-m-1.log": hangs})
    assert mentions(finding, "3m5.3s")
    starts = make_klog_line(1, f"{skips}has yet to be successful]", "kubelet.go:1778")
    assert not run_detectors(make_detector("runtime-hangs"), {"kubelet-m-1.log": starts})


def test_missing_cni_plugin_is_detected() -> None:
    log = make_klog_line(
        1, '"Container runtime network not ready" networkReady="NetworkReady=false"', "kubelet.go:2855"
    )
    (finding,) = run_detectors(make_detector("network-plugin"), {"kubelet.log": log})
    assert finding.fault == "network-plugin"


def test_unassigned_pod_cidr_is_detected() -> None:
    refused = 'failed to register network: failed to acquire lease: node "m-1" pod cidr not assigned'
    (finding,) = run_detectors(
        make_detector("network-plugin"),
        {"flannel.log": f"E0502 03:04:05.000000 1 network.go:102] {refused}\n"},
    )
    assert (finding.component, finding.text.endswith(refused)) == ("m-1", True)


def test_event_without_pod_name_has_no_details() -> None:
    copied = (
        "Events:\n  Type     Reason              Age   From                     Message\n"
        "  ----     ------              ----  ----                     -------\n"
        '  Warning  FailedAttachVolume  15s   attachdetach-controller  Multi-Attach error for volume "pvc-1"\n'
    )
    (finding,) = run_detectors(PENDING_DETECTOR, {"describe.txt": copied})
    assert (finding.component, finding.details) == ("pods", {})


def test_volume_attached_later_is_a_false_alarm() -> None:
    failure = """\
Events:
  Type     Reason                  Age   From                     Message
  ----     ------                  ----  ----                     -------
  Warning  FailedAttachVolume      71s   attachdetach-controller  Multi-Attach error for volume "pvc-1" Volume is in use
"""
    success = (
        '  Normal   SuccessfulAttachVolume  55s   attachdetach-controller  succeeded for volume "pvc-{}"\n'
    )
    assert [
        finding.kind for finding in run_detectors(PENDING_DETECTOR, {"pod.txt": failure + success.format(1)})
    ] == ["false-alarm"]
    assert [
        finding.fault for finding in run_detectors(PENDING_DETECTOR, {"pod.txt": failure + success.format(2)})
    ] == ["volume-held"]


def test_reserved_container_name_is_a_runtime_hang() -> None:
    event = '  Warning  Failed  12m (x2 over 12m)  kubelet  Error: failed to reserve container name "web_0"'
    (finding,) = run_detectors(make_detector("runtime-hangs"), {"pod.txt": f"{event}\n"})
    assert (finding.component, finding.fault) == ("a machine", "runtime-hangs")


def test_node_conditions_are_read_without_heading() -> None:
    node = """\
Name:               m-1
Roles:              worker
  Type   Status  LastHeartbeatTime                LastTransitionTime               Reason           Message
  ----   ------  -----------------                ------------------               ------           -------
  Ready  False   Sat, 02 May 2026 13:54:18 +0000  Sat, 02 May 2026 03:04:05 +0000  KubeletNotReady  PLEG is not\
 healthy: pleg was last seen active 10h50m13s ago; threshold is 3m0s
"""
    (finding,) = run_detectors(make_detector("runtime-hangs"), {"node.txt": node})
    assert finding.component == "m-1" and mentions(finding, "10h50m13s")


@pytest.mark.parametrize(
    "table",
    [
        """\
NAME    READY   STATUS             RESTARTS      AGE
web-1   0/1     CrashLoopBackOff   7 (2m ago)    9m
web-2   1/1     Running            0             9m
""",
        """\
CONTAINER       IMAGE           CREATED          STATE     NAME   ATTEMPT   POD ID          POD
57ddd4f47b64e   a8a176a5d5d69   33 seconds ago   Exited    web    7         0d34b291e38fe   web-1
b604b8cc7f6b6   4d2edfd10d3e3   3 minutes ago    Running   web    0         71afbd3295ecc   web-2
""",
    ],
)
def test_crash_loop_is_detected_in_tables(table: str) -> None:
    (finding,) = run_detectors(make_detector("ends-again"), {"pods.txt": table})
    assert (finding.component, finding.count) == ("web-1", 7)


def test_container_status_timeout_is_a_runtime_hang() -> None:
    error = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"
    status_timeout = make_klog_line(
        5, f'ContainerStatus "0a1b" from runtime service failed: {error}', "remote_runtime.go:278"
    )
    assert (
        run_detectors(make_detector("runtime-hangs"), {"kubelet.log": status_timeout})[0].fault
        == "runtime-hangs"
    )
    sandbox_timeout = status_timeout.replace("ContainerStatus", "RunPodSandbox")
    assert not run_detectors(make_detector("runtime-hangs"), {"kubelet.log": sandbox_timeout}), (
        "RunPodSandbox also waits for CNI"
    )


def test_only_frequent_probe_failures_are_reported() -> None:
    failed = "  Warning  Unhealthy  6m (x{} over 2d)  kubelet  Readiness probe failed: connection refused\n"
    (finding,) = run_detectors(make_detector("probes-fail"), {"pod.txt": failed.format(113)})
    assert (finding.fault, "113 times" in finding.text) == ("probes-fail", True)
    assert not run_detectors(make_detector("probes-fail"), {"pod.txt": failed.format(3)})


def test_eviction_without_resource_is_detected() -> None:
    evicted = 'I0502 03:04:05.120301    2077 eviction_manager.go:627] "Eviction manager: pod is evicted successfully"'
    (finding,) = run_detectors(make_detector("evicted"), {"kubelet.log": f'{evicted} pod="chains/geth-0"\n'})
    assert finding.component == "geth-0"
    refused = make_klog_line(
        7, "Failed to admit pod geth-1_chains(b63b) - node has conditions: [DiskPressure]", "e.go:159"
    )
    (finding,) = run_detectors(make_detector("evicted"), {"kubelet.log": refused})
    assert finding.component == "geth-1" and mentions(finding, "Failed to admit", "DiskPressure")
