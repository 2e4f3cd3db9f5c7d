"""Tests of findings for Talos services, the Talos OOM controller, KubeSpan tunnels and kernel errors."""

from __future__ import annotations

from itertools import permutations

from found_in import faults, found, mentions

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


def test_talos_own_controller_is_told_from_the_kernel() -> None:
    delivered = (
        '{"facility": "user", "priority": "warning", "talos-time": "2026-05-02T03:04:05.25Z", "msg": "[talos] Sending '
        'SIGKILL to cgroup {\\"controller\\": \\"runtime.OOMController\\", \\"cgroup\\": '
        '\\"/sys/fs/cgroup/kubepods/podA\\"}"}\n'
    )
    (finding,) = found(talos.killed, {"talosctl-dmesg-master-1.log": KILLED + VICTIMS, "all.log": delivered})
    assert finding.component == "master-1"
    assert mentions(finding, "runtime.OOMController", "etcd", "master-1", "once", "SIGKILL")


def test_the_kernel_killer_is_not_the_controller() -> None:
    kernel = "kern: err: [2026-05-02T03:04:05.25Z]: Out of memory: Killed process 31 (geth) total-vm:1kB\n"
    assert not found(talos.killed, {"talosctl-dmesg-master-1.log": kernel})


def service(second: int, text: str) -> str:
    return f"192.0.2.1: user: warning: [2026-05-02T03:04:{second:02}Z]: [talos] service[cri]{text}\n"


def test_a_service_that_ends_again_and_again_is_told_once() -> None:
    log = "".join(
        service(10 * attempt, f"(Running): Started task cri (PID {attempt + 1}) for container cri")
        + service(
            10 * attempt + 5, "(Waiting): Runner Containerd(cri) exited without error, going to restart it"
        )
        for attempt in range(4)
    )
    (finding,) = found(talos.restarted, {"paste.txt": log})
    assert mentions(finding, "cri", "192.0.2.1", "4 times", "35 s", "4 times")
    assert found(talos.restarted, {"paste.txt": log[: len(log) // 2]}), "two unexpected exits are enough"
    assert not found(talos.restarted, {"paste.txt": log[: len(log) // 4]})


def peer(node: str, label: str, state: str, endpoint: str, shaken: str = "0001-01-01T00:00:00Z") -> str:
    received = 0 if shaken.startswith("0001") else 9000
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
    lastHandshakeTime: {shaken}
    lastUsedEndpoint: {endpoint}
    lastEndpointChange: 2026-05-02T03:08:50Z
"""


SHAKEN = "2026-05-02T03:08:55Z"


def test_one_pair_without_a_tunnel_is_told_with_what_its_ends_reach() -> None:
    files = {
        "peers-a.yaml": "---\n".join(
            (
                peer("a", "b", "unknown", "192.0.2.2:51820"),
                peer("a", "c", "up", "203.0.113.7:40001", SHAKEN),
            )
        ),
        "peers-b.yaml": "---\n".join(
            (peer("b", "a", "down", "192.0.2.1:51820"), peer("b", "c", "up", "192.0.2.3:51820", SHAKEN))
        ),
    }
    (finding,) = found(mesh.pair_down, files)
    assert finding.component == "a--b"
    assert mentions(finding, "no handshake", "neither", "receiveBytes 0")
    assert mentions(finding, "rotate", "a to c", "b to c")
    assert mentions(finding, "a reaches c", "b", "NAT", "203.0.113.7:40001", "192.0.2.3:51820")


def test_a_machine_without_any_tunnel_is_no_matter_of_pairs() -> None:
    statuses = (
        peer("a", "b", "up", "192.0.2.2:51820", SHAKEN),
        peer("a", "c", "down", "192.0.2.3:51820"),
        peer("b", "c", "down", "192.0.2.3:51820"),
    )
    (finding,) = found(mesh.pair_down, {"peers.yaml": "---\n".join(statuses)})
    assert (finding.component, finding.kind) == ("c", "mesh-down")


def test_two_sites_without_a_tunnel_between_them_are_one_fact_and_one_tunnel_refutes_it(
    cluster: Topology,
) -> None:
    def detect_outages(*still_up: str) -> set[tuple[str, str]]:
        statuses = (
            peer(a.name, b.name, "up", f"{b.address}:51820", SHAKEN)
            if a.site == b.site or {a.name, b.name} == set(still_up)
            else peer(a.name, b.name, "down", f"{b.address}:51820")
            for a, b in permutations(cluster.machines, 2)
        )
        findings = found(mesh.pair_down, {"peers.yaml": "---\n".join(statuses)}, cluster)
        return {(finding.component, finding.fault) for finding in findings}

    assert detect_outages() == {("dc-1--us-east-1", "cut-apart")}
    assert len(detect_outages("master-1", "worker-1")) == 8


def test_a_tunnel_that_one_end_finds_up_is_up() -> None:
    statuses = (peer("a", "b", "unknown", "192.0.2.2:51820"), peer("b", "a", "up", "192.0.2.1:51820", SHAKEN))
    assert not found(mesh.pair_down, {"peers.yaml": "---\n".join(statuses)})


def test_a_service_that_fails_its_check_when_it_is_last_heard_of() -> None:
    header = "NODE        SERVICE   STATE     HEALTH   LAST CHANGE   LAST EVENT\n"
    failing = (
        header + "192.0.2.1   etcd      Running   Fail     2h5m ago      Health check failed: too late\n"
    )
    (finding,) = found(talos.unwell, {"services.txt": failing})
    assert (finding.component, finding.fault) == ("etcd", "etcd-mute")
    assert mentions(finding, "etcd", "192.0.2.1", "too late")
    assert not found(talos.unwell, {"services.txt": failing.replace("Fail ", "OK   ")})
    learner = failing.replace("too late", "etcdserver: rpc not supported for learner")
    assert not found(talos.unwell, {"services.txt": learner})


def test_a_kernel_without_room_for_connections_says_which_table_is_full() -> None:
    full = "[Sat May  2 03:04:05 2026] nf_conntrack: nf_conntrack: table full, dropping packet\n"
    (finding,) = found(faults("connections-full"), {"dmesg.txt": full * 3})
    assert (finding.component, finding.fault) == ("a machine", "connections-full")
    assert "nf_conntrack" in finding.text


def test_images_that_are_deleted_in_vain_leave_a_disk_full() -> None:
    error = "failed to garbage collect required amount of images. Wanted to free 900 bytes, but freed 0 bytes"
    (finding,) = found(
        faults("full-disk"), {"kubelet.log": f"E0502 03:04:05.000000 7 kubelet.go:1] {error}\n"}
    )
    assert "nearly full" in finding.text and "freed 0 bytes" in finding.text


def test_tunnels_of_wg_show_are_those_of_a_machine_without_a_name() -> None:
    def make_peer(key: str, ago: str) -> str:
        return f"peer: {key * 43}=\n  endpoint: 192.0.2.{ord(key)}:51820\n  latest handshake: {ago} ago\n\n"

    output = (
        "interface: kubespan\n  listening port: 51820\n\n"
        + make_peer("A", "9 minutes")
        + make_peer("B", "8 minutes")
    )
    (finding,) = found(mesh.pair_down, {"wg.txt": output})
    assert (finding.kind, finding.component) == ("mesh-down", "a machine")
    (single_pair,) = found(mesh.pair_down, {"wg.txt": make_peer("A", "9 minutes, 3 seconds")})
    assert mentions(single_pair, "handshake", "9 min 3 s")
    assert not found(mesh.pair_down, {"wg.txt": output.replace("minutes", "seconds")})


def test_handshakes_that_nobody_answers_tell_of_both_ends_and_blame_none() -> None:
    retry = "wireguard: kubespan: Handshake for peer 7 (192.0.2.9:51820) did not complete after 5 seconds, retrying"
    (finding,) = found(mesh.handshakes, {"dmesg.txt": f"{retry} (try 2)\n{retry} (try 3)\n"})
    assert (finding.kind, finding.component) == ("timeout", "a machine--192.0.2.9")
    assert not found(mesh.handshakes, {"dmesg.txt": f"{retry} (try 2)\n"}), "packets are lost now and then"


def test_a_panic_below_a_line_of_klog_is_the_last_word_of_its_program() -> None:
    log = "I0502 03:04:05.000000       1 main.go:7] begins\npanic: no watcher: too many open files\n\ngoroutine 1:\n"
    (finding,) = found(faults("open-files"), {"watcher.log": log})
    assert (finding.fault, finding.text.endswith("panic: no watcher: too many open files")) == (
        "open-files",
        True,
    )
    assert not found(faults("open-files"), {"watcher.log": log.replace("too many open files", "no idea")})


def test_a_node_without_memory_names_no_process() -> None:
    event = "  Warning  SystemOOM  12m (x4 over 25m)  kubelet, m-1  System OOM encountered\n"
    (finding,) = found(kills.by_kernel, {"node.txt": event})
    assert mentions(finding, "a process", "m-1", "kernel")


def test_a_damaged_file_system_is_no_broken_disk() -> None:
    damaged = "[    6.1] XFS (sda6): Corruption warning: Metadata has LSN ahead. Please unmount and run xfs_repair\n"
    broken = "[    6.200000] I/O error, dev sda, sector 7\n"
    damaged = damaged.replace("6.1]", "6.100000]")
    assert [finding.fault for finding in found(faults("hardware", "filesystem"), {"dmesg.txt": damaged})] == [
        "filesystem"
    ]
    assert [
        finding.fault or finding.kind
        for finding in found(faults("hardware", "filesystem"), {"dmesg.txt": damaged + broken})
    ] == ["filesystem", "hardware"]


def test_a_service_that_systemd_starts_again_and_again_is_told_with_its_count() -> None:
    template = (
        "Jul 19 20:28:34 m-1 systemd[1]: web.service: Scheduled restart job, restart counter is at {}.\n"
    )
    (finding,) = found(faults("crash"), {"journal.txt": template.format(7) + template.format(8)})
    assert mentions(finding, "m-1", "web.service", "7", "8")
    assert not found(faults("crash"), {"journal.txt": template.format(1)})
