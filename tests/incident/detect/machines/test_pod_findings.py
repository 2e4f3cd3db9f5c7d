"""Tests of findings for pending, evicted and crashing pods, failing webhooks and hung container runtimes."""

from __future__ import annotations

import json

import pytest
from found_in import faults, found, mentions

from meshlab.model import Topology


def event(reason: str, pod: str, message: str) -> str:
    head = "LAST SEEN   TYPE      REASON   OBJECT   MESSAGE\n"
    return f"{head}11s         Warning   {reason}   pod/{pod}   {message}\n"


def klog(second: int, text: str, file: str = "dispatcher.go:142") -> str:
    return f"E0502 03:04:{second:02}.120301    2077 {file}] {text}\n"


WAITING = faults(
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
def test_what_a_pod_waits_for_is_told(reason: str, message: str, fault: str) -> None:
    (finding,) = found(WAITING, {"events.txt": event(reason, "geth-0", message)})
    assert (finding.component, finding.fault) == ("geth-0", fault)


def told(second: int, reason: str, name: str, uid: str = "a") -> str:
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
def test_a_pod_that_is_placed_at_once_or_when_a_node_joins_met_no_fault(
    others: list[tuple[int, str, str]], fault: str
) -> None:
    events = told(60, "FailedScheduling", "geth-0") + "".join(told(*arguments) for arguments in others)
    (finding,) = found(WAITING, {"events.json": events})
    assert (finding.kind, finding.fault) == ("pending" if fault else "false-alarm", fault)


def test_the_pods_of_a_workload_are_not_lost_among_others_that_wait(cluster: Topology) -> None:
    names = ("ethereum-0", "tron-0", "tron-1", "web-0", "web-1")
    events = "".join(told(60, "FailedScheduling", name) for name in names)
    waiting = found(WAITING, {"events.json": events}, cluster)
    assert sorted(finding.component for finding in waiting) == ["ethereum-0", "pods", "tron"]


def test_a_pod_that_was_sent_away_names_what_its_node_was_low_on() -> None:
    low = event(
        "Evicted", "geth-0", "The node was low on resource: ephemeral-storage. Container geth used 9Ki"
    )
    (finding,) = found(faults("evicted"), {"events.txt": low})
    assert mentions(finding, "geth-0", "ephemeral-storage")
    assert not found(faults("evicted"), {"events.txt": event("Evicted", "geth-0", "drained by ada")})


def test_a_pod_that_is_started_again_and_again_is_a_sign_and_no_cause() -> None:
    back_off = event("BackOff", "geth-0", "Back-off restarting failed container geth in pod geth-0_chains")
    (finding,) = found(faults("ends-again"), {"events.txt": back_off})
    assert finding.fault == "ends-again"
    assert not found(
        faults("ends-again"), {"events.txt": event("BackOff", "geth-0", "Back-off pulling image")}
    )


def test_webhooks_without_an_answer_are_one_fact_with_their_names() -> None:
    log = "".join(
        klog(second, f'failed calling webhook "{name}": Post "https://hook.example/?timeout=3s": EOF')
        for second, name in ((1, "b.example"), (2, "a.example"), (3, "a.example"))
    )
    (finding,) = found(faults("webhook"), {"kube-apiserver.log": log})
    assert mentions(finding, "3 times", "b.example", "EOF", "a.example")


def test_a_controller_without_its_lease_is_told_from_a_kubelet() -> None:
    lost = klog(1, "failed to renew lease kube-system/kube-scheduler: timed out", "leaderelection.go:283")
    (finding,) = found(faults("leads-no-more"), {"kube-scheduler.log": lost})
    assert finding.fault == "leads-no-more"
    kubelet = klog(1, "failed to update lease, error: timed out", "kubelet.go:187")
    assert not found(faults("leads-no-more"), {"kubelet.log": kubelet})


def renews(second: int, why: str) -> str:
    return klog(
        second,
        f'Error updating node status, will retry: Get "https://api": {why}',
        "kubelet_node_status.go:4",
    )


def test_a_kubelet_on_a_closed_connection_needs_no_forty_seconds_to_be_known() -> None:
    closed = "write tcp 192.0.2.7:39668->192.0.2.9:6443: use of closed network connection"
    (finding,) = found(
        faults("stale-connection", "lease"), {"kubelet.log": renews(1, closed) + renews(2, closed)}
    )
    assert finding.fault == "stale-connection"
    refused = "dial tcp 192.0.2.9:6443: connect: connection refused"
    log = {"kubelet.log": renews(1, refused) + renews(2, refused)}
    assert not found(faults("stale-connection", "lease"), log)
    (unreachable,) = found(faults("api-away"), log)
    assert mentions(unreachable, "192.0.2.9:6443", "refused")


def test_a_runtime_that_was_never_heard_yet_is_just_starting() -> None:
    skips = "skipping pod synchronization - [PLEG is not healthy: pleg "
    hangs = klog(1, f"{skips}was last seen active 3m5.3s ago; threshold is 3m0s]", "kubelet.go:1778")
    (finding,) = found(faults("runtime-hangs"), {"kubelet-m-1.log": hangs})
    assert mentions(finding, "3m5.3s")
    starts = klog(1, f"{skips}has yet to be successful]", "kubelet.go:1778")
    assert not found(faults("runtime-hangs"), {"kubelet-m-1.log": starts})


def test_a_node_without_a_network_plugin_is_told_as_such() -> None:
    log = klog(
        1, '"Container runtime network not ready" networkReady="NetworkReady=false"', "kubelet.go:2855"
    )
    (finding,) = found(faults("network-plugin"), {"kubelet.log": log})
    assert finding.fault == "network-plugin"


def test_a_plugin_that_gets_no_range_of_addresses_says_so() -> None:
    refused = 'failed to register network: failed to acquire lease: node "m-1" pod cidr not assigned'
    (finding,) = found(
        faults("network-plugin"), {"flannel.log": f"E0502 03:04:05.000000 1 network.go:102] {refused}\n"}
    )
    assert (finding.component, finding.text.endswith(refused)) == ("m-1", True)


def test_an_event_that_was_copied_without_its_pod_names_nobody() -> None:
    copied = (
        "Events:\n  Type     Reason              Age   From                     Message\n"
        "  ----     ------              ----  ----                     -------\n"
        '  Warning  FailedAttachVolume  15s   attachdetach-controller  Multi-Attach error for volume "pvc-1"\n'
    )
    (finding,) = found(WAITING, {"describe.txt": copied})
    assert (finding.component, finding.details) == ("pods", {})


def test_a_volume_that_came_a_little_later_was_no_fault() -> None:
    failure = """\
Events:
  Type     Reason                  Age   From                     Message
  ----     ------                  ----  ----                     -------
  Warning  FailedAttachVolume      71s   attachdetach-controller  Multi-Attach error for volume "pvc-1" Volume is in use
"""
    success = (
        '  Normal   SuccessfulAttachVolume  55s   attachdetach-controller  succeeded for volume "pvc-{}"\n'
    )
    assert [finding.kind for finding in found(WAITING, {"pod.txt": failure + success.format(1)})] == [
        "false-alarm"
    ]
    assert [finding.fault for finding in found(WAITING, {"pod.txt": failure + success.format(2)})] == [
        "volume-held"
    ]


def test_a_reserved_name_tells_of_a_runtime_that_is_still_busy() -> None:
    event = '  Warning  Failed  12m (x2 over 12m)  kubelet  Error: failed to reserve container name "web_0"'
    (finding,) = found(faults("runtime-hangs"), {"pod.txt": f"{event}\n"})
    assert (finding.component, finding.fault) == ("a machine", "runtime-hangs")


def test_conditions_of_a_node_are_read_without_their_heading() -> None:
    node = """\
Name:               m-1
Roles:              worker
  Type   Status  LastHeartbeatTime                LastTransitionTime               Reason           Message
  ----   ------  -----------------                ------------------               ------           -------
  Ready  False   Sat, 02 May 2026 13:54:18 +0000  Sat, 02 May 2026 03:04:05 +0000  KubeletNotReady  PLEG is not\
 healthy: pleg was last seen active 10h50m13s ago; threshold is 3m0s
"""
    (finding,) = found(faults("runtime-hangs"), {"node.txt": node})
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
def test_tables_tell_who_ends_again_and_again(table: str) -> None:
    (finding,) = found(faults("ends-again"), {"pods.txt": table})
    assert (finding.component, finding.count) == ("web-1", 7)


def test_a_runtime_that_does_not_say_how_its_containers_are_hangs() -> None:
    error = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"
    status_timeout = klog(
        5, f'ContainerStatus "0a1b" from runtime service failed: {error}', "remote_runtime.go:278"
    )
    assert found(faults("runtime-hangs"), {"kubelet.log": status_timeout})[0].fault == "runtime-hangs"
    sandbox_timeout = status_timeout.replace("ContainerStatus", "RunPodSandbox")
    assert not found(faults("runtime-hangs"), {"kubelet.log": sandbox_timeout}), (
        "RunPodSandbox also waits for CNI"
    )


def test_probes_that_fail_many_times_are_told_and_a_few_are_not() -> None:
    failed = "  Warning  Unhealthy  6m (x{} over 2d)  kubelet  Readiness probe failed: connection refused\n"
    (finding,) = found(faults("probes-fail"), {"pod.txt": failed.format(113)})
    assert (finding.fault, "113 times" in finding.text) == ("probes-fail", True)
    assert not found(faults("probes-fail"), {"pod.txt": failed.format(3)})


def test_an_eviction_manager_needs_not_say_what_was_low() -> None:
    evicted = 'I0502 03:04:05.120301    2077 eviction_manager.go:627] "Eviction manager: pod is evicted successfully"'
    (finding,) = found(faults("evicted"), {"kubelet.log": f'{evicted} pod="chains/geth-0"\n'})
    assert finding.component == "geth-0"
    refused = klog(
        7, "Failed to admit pod geth-1_chains(b63b) - node has conditions: [DiskPressure]", "e.go:159"
    )
    (finding,) = found(faults("evicted"), {"kubelet.log": refused})
    assert finding.component == "geth-1" and mentions(finding, "Failed to admit", "DiskPressure")
