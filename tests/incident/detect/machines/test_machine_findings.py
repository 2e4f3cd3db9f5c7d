"""Tests of findings for Talos services, the Talos OOM controller, KubeSpan tunnels and kernel errors."""

from __future__ import annotations

import json
from itertools import permutations

import pytest
from detector_harness import make_detector, mentions, run_detectors

from meshlab.incident.detect import mesh
from meshlab.incident.detect.machines import kills, talos
from meshlab.model import Topology

KILLED = (
    "user: warning: [2026-05-02T03:04:05.25Z]: [talos] Sending SIGKILL to cgroup "
    '{"controller": "runtime.OOMController", "cgroup": "/sys/fs/cgroup/kubepods/podA"}\n'
)
VICTIMS = KILLED.replace("Sending SIGKILL to cgroup", "victim processes:").replace(
    '"cgroup": "/sys/fs/cgroup/kubepods/podA"', '"processes": ["/usr/bin/etcd --name a", "/pause"]'
)


def test_oom_controller_kill_is_reported_once() -> None:
    delivered = (
        '{"facility": "user", "priority": "warning", "talos-time": "2026-05-02T03:04:05.25Z", "msg": "[talos] Sending '
        'SIGKILL to cgroup {\\"controller\\": \\"runtime.OOMController\\", \\"cgroup\\": '
        '\\"/sys/fs/cgroup/kubepods/podA\\"}"}\n'
    )
    (finding,) = run_detectors(
        talos.detect_oom_controller_kills,
        {"talosctl-dmesg-master-1.log": KILLED + VICTIMS, "all.log": delivered},
    )
    assert finding.component == "master-1"
    assert mentions(finding, "runtime.OOMController", "etcd", "master-1", "once", "SIGKILL")


def test_kernel_oom_is_not_attributed_to_controller() -> None:
    kernel = "kern: err: [2026-05-02T03:04:05.25Z]: Out of memory: Killed process 31 (geth) total-vm:1kB\n"
    assert not run_detectors(talos.detect_oom_controller_kills, {"talosctl-dmesg-master-1.log": kernel})


@pytest.mark.parametrize(
    ("messages", "fault"),
    [
        (["Out of memory: Killed process 31 (web) total-vm:1kB"], "oom-kill"),
        (["Memory cgroup out of memory: Killed process 31 (web) total-vm:1kB"], "container-oom"),
        (
            [
                "Memory cgroup out of memory: Kill process 31 (web) score 990 or sacrifice child",
                "Killed process 31 (web) total-vm:9kB, anon-rss:8kB, file-rss:0kB, shmem-rss:0kB",
            ],
            "container-oom",
        ),
    ],
)
def test_container_limit_differs_from_node_memory(messages: list[str], fault: str) -> None:
    log = "".join(f"kern: err: [2026-05-02T03:04:05.25Z]: {message}\n" for message in messages)
    (finding,) = run_detectors(kills.detect_oom_kills, {"dmesg-master-1.log": log})
    assert (finding.kind, finding.fault or finding.kind) == ("oom-kill", fault)


def test_oom_killed_container_is_not_a_node_fault() -> None:
    terminated = {"exitCode": 137, "reason": "OOMKilled", "finishedAt": "2026-05-02T03:04:05Z"}
    status = {"containerStatuses": [{"name": "app", "lastState": {"terminated": terminated}}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web-0"}, "status": status}
    (finding,) = run_detectors(kills.detect_oom_kills, {"pod.json": json.dumps(pod)})
    assert (finding.fault, finding.component, finding.details["program"]) == ("container-oom", "web-0", "app")


def make_service_line(second: int, text: str) -> str:
    return f"192.0.2.1: user: warning: [2026-05-02T03:04:{second:02}Z]: [talos] service[cri]{text}\n"


def test_restart_loop_is_one_finding() -> None:
    log = "".join(
        make_service_line(10 * attempt, f"(Running): Started task cri (PID {attempt + 1}) for container cri")
        + make_service_line(
            10 * attempt + 5, "(Waiting): Runner Containerd(cri) exited without error, going to restart it"
        )
        for attempt in range(4)
    )
    (finding,) = run_detectors(talos.detect_restart_loops, {"paste.txt": log})
    assert mentions(finding, "cri", "192.0.2.1", "4 times", "35 s", "4 times")
    assert run_detectors(talos.detect_restart_loops, {"paste.txt": log[: len(log) // 2]}), (
        "two unexpected exits are enough"
    )
    assert not run_detectors(talos.detect_restart_loops, {"paste.txt": log[: len(log) // 4]})


def make_peer_status(
    node: str, label: str, state: str, endpoint: str, handshake: str = "0001-01-01T00:00:00Z"
) -> str:
    received = 0 if handshake.startswith("0001") else 9000
    return f"""node: {node}
metadata:
    namespace: kubespan
    type: KubeSpanPeerStatuses.kubespan.talos.dev
    id: key-of-{label}=
    version: 4
    owner: kubespan.ManagerController
    phase: running
    created: 2026-05-02T03:00:00Z
    updated: 2026-05-02T03:09:00Z
spec:
    endpoint: {endpoint}
    label: {label}
    state: {state}
    receiveBytes: {received}
    transmitBytes: 9000
    lastHandshakeTime: {handshake}
    lastUsedEndpoint: {endpoint}
    lastEndpointChange: 2026-05-02T03:08:50Z
"""


RECENT_HANDSHAKE = "2026-05-02T03:08:55Z"


def test_down_pair_lists_working_tunnels_and_nat() -> None:
    files = {
        "peers-a.yaml": "---\n".join(
            (
                make_peer_status("a", "b", "unknown", "192.0.2.2:51820"),
                make_peer_status("a", "c", "up", "203.0.113.7:40001", RECENT_HANDSHAKE),
            )
        ),
        "peers-b.yaml": "---\n".join(
            (
                make_peer_status("b", "a", "down", "192.0.2.1:51820"),
                make_peer_status("b", "c", "up", "192.0.2.3:51820", RECENT_HANDSHAKE),
            )
        ),
    }
    (finding,) = run_detectors(mesh.detect_down_tunnels, files)
    assert finding.component == "a--b"
    assert mentions(finding, "no handshake", "neither", "receiveBytes 0")
    assert mentions(finding, "rotate", "a to c", "b to c")
    assert mentions(finding, "a reaches c", "b", "NAT", "203.0.113.7:40001", "192.0.2.3:51820")


def test_isolated_machine_is_one_finding() -> None:
    statuses = (
        make_peer_status("a", "b", "up", "192.0.2.2:51820", RECENT_HANDSHAKE),
        make_peer_status("a", "c", "down", "192.0.2.3:51820"),
        make_peer_status("b", "c", "down", "192.0.2.3:51820"),
    )
    (finding,) = run_detectors(mesh.detect_down_tunnels, {"peers.yaml": "---\n".join(statuses)})
    assert (finding.component, finding.kind) == ("c", "mesh-down")


def test_site_partition_requires_all_tunnels_down(
    cluster: Topology,
) -> None:
    def detect_outages(*still_up: str) -> set[tuple[str, str]]:
        statuses = (
            make_peer_status(a.name, b.name, "up", f"{b.address}:51820", RECENT_HANDSHAKE)
            if a.site == b.site or {a.name, b.name} == set(still_up)
            else make_peer_status(a.name, b.name, "down", f"{b.address}:51820")
            for a, b in permutations(cluster.machines, 2)
        )
        findings = run_detectors(mesh.detect_down_tunnels, {"peers.yaml": "---\n".join(statuses)}, cluster)
        return {(finding.component, finding.fault) for finding in findings}

    assert detect_outages() == {("dc-1--us-east-1", "cut-apart")}
    assert len(detect_outages("master-1", "worker-1")) == 8


def test_tunnel_is_up_if_either_end_reports_it() -> None:
    statuses = (
        make_peer_status("a", "b", "unknown", "192.0.2.2:51820"),
        make_peer_status("b", "a", "up", "192.0.2.1:51820", RECENT_HANDSHAKE),
    )
    assert not run_detectors(mesh.detect_down_tunnels, {"peers.yaml": "---\n".join(statuses)})


def test_failing_health_check_is_reported() -> None:
    header = "NODE        SERVICE   STATE     HEALTH   LAST CHANGE   LAST EVENT\n"
    failing = (
        header + "192.0.2.1   etcd      Running   Fail     2h5m ago      Health check failed: too late\n"
    )
    (finding,) = run_detectors(talos.detect_unhealthy_services, {"services.txt": failing})
    assert (finding.component, finding.fault) == ("etcd", "etcd-mute")
    assert mentions(finding, "etcd", "192.0.2.1", "too late")
    assert not run_detectors(
        talos.detect_unhealthy_services, {"services.txt": failing.replace("Fail ", "OK   ")}
    )
    learner = failing.replace("too late", "etcdserver: rpc not supported for learner")
    assert not run_detectors(talos.detect_unhealthy_services, {"services.txt": learner})


def test_full_conntrack_table_is_reported() -> None:
    full = "[Sat May  2 03:04:05 2026] nf_conntrack: nf_conntrack: table full, dropping packet\n"
    (finding,) = run_detectors(make_detector("connections-full"), {"dmesg.txt": full * 3})
    assert (finding.component, finding.fault) == ("a machine", "connections-full")
    assert "nf_conntrack" in finding.text


def test_failed_image_gc_is_a_full_disk() -> None:
    error = "failed to garbage collect required amount of images. Wanted to free 900 bytes, but freed 0 bytes"
    (finding,) = run_detectors(
        make_detector("full-disk"), {"kubelet.log": f"E0502 03:04:05.000000 7 kubelet.go:1] {error}\n"}
    )
    assert "nearly full" in finding.text and "freed 0 bytes" in finding.text


def test_wg_show_output_uses_unnamed_machine() -> None:
    def make_peer(key: str, ago: str) -> str:
        return f"peer: {key * 43}=\n  endpoint: 192.0.2.{ord(key)}:51820\n  latest handshake: {ago} ago\n\n"

    output = (
        "interface: kubespan\n  listening port: 51820\n\n"
        + make_peer("A", "9 minutes")
        + make_peer("B", "8 minutes")
    )
    (finding,) = run_detectors(mesh.detect_down_tunnels, {"wg.txt": output})
    assert (finding.kind, finding.component) == ("mesh-down", "a machine")
    (single_pair,) = run_detectors(
        mesh.detect_down_tunnels, {"wg.txt": make_peer("A", "9 minutes, 3 seconds")}
    )
    assert mentions(single_pair, "handshake", "9 min 3 s")
    assert not run_detectors(mesh.detect_down_tunnels, {"wg.txt": output.replace("minutes", "seconds")})


def test_handshake_timeouts_name_both_ends() -> None:
    retry = "wireguard: kubespan: Handshake for peer 7 (192.0.2.9:51820) did not complete after 5 seconds, retrying"
    (finding,) = run_detectors(
        mesh.detect_handshake_timeouts, {"dmesg.txt": f"{retry} (try 2)\n{retry} (try 3)\n"}
    )
    assert (finding.kind, finding.component) == ("timeout", "a machine--192.0.2.9")
    assert not run_detectors(mesh.detect_handshake_timeouts, {"dmesg.txt": f"{retry} (try 2)\n"}), (
        "packets are lost now and then"
    )


def test_panic_after_klog_line_is_quoted() -> None:
    log = "I0502 03:04:05.000000       1 main.go:7] begins\npanic: no watcher: too many open files\n\ngoroutine 1:\n"
    (finding,) = run_detectors(make_detector("open-files"), {"watcher.log": log})
    assert (finding.fault, finding.text.endswith("panic: no watcher: too many open files")) == (
        "open-files",
        True,
    )
    assert not run_detectors(
        make_detector("open-files"), {"watcher.log": log.replace("too many open files", "no idea")}
    )


def test_system_oom_event_has_no_process_name() -> None:
    event = "  Warning  SystemOOM  12m (x4 over 25m)  kubelet, m-1  System OOM encountered\n"
    (finding,) = run_detectors(kills.detect_oom_kills, {"node.txt": event})
    assert mentions(finding, "a process", "m-1", "kernel")


def test_filesystem_corruption_is_not_a_hardware_fault() -> None:
    damaged = "[    6.1] XFS (sda6): Corruption warning: Metadata has LSN ahead. Please unmount and run xfs_repair\n"
    broken = "[    6.200000] I/O error, dev sda, sector 7\n"
    damaged = damaged.replace("6.1]", "6.100000]")
    assert [
        finding.fault
        for finding in run_detectors(make_detector("hardware", "filesystem"), {"dmesg.txt": damaged})
    ] == ["filesystem"]
    assert [
        finding.fault or finding.kind
        for finding in run_detectors(make_detector("hardware", "filesystem"), {"dmesg.txt": damaged + broken})
    ] == ["filesystem", "hardware"]


def test_systemd_restart_loop_reports_counter() -> None:
    template = (
        "Jul 19 20:28:34 m-1 systemd[1]: web.service: Scheduled restart job, restart counter is at {}.\n"
    )
    (finding,) = run_detectors(
        make_detector("crash"), {"journal.txt": template.format(7) + template.format(8)}
    )
    assert mentions(finding, "m-1", "web.service", "7", "8")
    assert not run_detectors(make_detector("crash"), {"journal.txt": template.format(1)})
