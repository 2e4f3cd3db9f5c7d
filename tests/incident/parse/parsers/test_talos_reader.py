"""Parsing of Talos logs and talosctl output."""

from __future__ import annotations

import io
import json
from typing import Any

import pytest
from hypothesis import given

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.parsers.talos import TalosParser
from meshlab.incident.parse.records import FileParser

NODE = "10.8.0.4"
KERNEL = f"{NODE}: user: warning: [2026-05-02T03:04:05.250118Z]: [talos] "


def read_located(text: str) -> list[LocatedRecord]:
    parser = FileParser(READERS)
    records = list(parser.read(io.BytesIO(text.encode())))
    assert parser.counts.listed == []
    return records


def read(text: str) -> list[LogRecord]:
    return [located.record for located in read_located(text)]


@pytest.mark.parametrize(
    ("message", "kind"),
    [
        ("service[etcd](Running): Health check failed: context deadline exceeded", "unhealthy"),
        ("service[etcd](Running): Started task etcd (PID 71) for container etcd", "started"),
        (
            "service[etcd](Waiting): Error running Containerd(etcd), going to restart forever: exit code 2",
            "crash",
        ),
        ("service[etcd](Waiting): Waiting for time sync", ""),
        (
            "retrying error: etcdserver: can only promote a learner member which is in sync with leader",
            "learner-stuck",
        ),
        ("reboot sequence: 14 phase(s)", "stopped"),
        ("task stopAllPods (1/1): failed: timed out", "crash"),
        ("reboot via API received. actor id: 0c1d", "change"),
        ("booting Talos v1.13.9", "started"),
        ('adjusting time (jump) by -4m2.5s via 10.9.9.9 {"controller": "time.SyncController"}', "clock-step"),
        ('peer address overlap {"this_peer": "a", "other_peer": "b"}', "mesh"),
        ('controller failed {"controller": "x", "error": "dial tcp 10.8.0.5:6443: i/o timeout"}', "timeout"),
    ],
)
def test_messages_are_classified(message: str, kind: str) -> None:
    (record,) = read(KERNEL + message)
    assert (record.kind, record.subject, record.program) == (kind, NODE, "talos")


def test_kernel_priority_of_talos_messages_is_ignored() -> None:
    (record,) = read(KERNEL + "phase var (9/16): 1 tasks(s)")
    assert record.level == "info"


def test_oom_controller_kill_differs_from_kernel_kill() -> None:
    fields = '{"component": "controller-runtime", "controller": "runtime.OOMController", "cgroup": "/kubepods/podx"}'
    killed, kernel = read(
        f"{KERNEL}Sending SIGKILL to cgroup {fields}\n"
        "kern:     err: [2026-05-02T03:04:09.1Z]: Out of memory: Killed process 311 (validator) total-vm:9kB, "
        "anon-rss:8kB\n"
    )
    assert (killed.kind, killed.fields["controller"]) == ("killed", "runtime.OOMController")
    assert (kernel.kind, kernel.fields["process"], kernel.program) == ("oom-kill", "validator", "kernel")
    assert kernel.fields["rss"] == 8192


def test_kernel_escapes_are_decoded() -> None:
    (record,) = read(KERNEL + r'controller failed {"error": "Get \x5c"https://127.0.0.1:7445\x5c": EOF"}')
    assert record.fields["error"] == 'Get "https://127.0.0.1:7445": EOF'


def test_truncated_message_keeps_partial_error() -> None:
    (record,) = read(
        KERNEL + 'controller failed {"controller": "x", "error": "x509: certificate has expired or...'
    )
    assert (record.kind, record.fields["controller"]) == ("certificate", "x")


def test_1970_timestamp_is_discarded() -> None:
    (record,) = read("user: warning: [1970-01-01T00:00:09.25Z]: [talos] setting hostname")
    assert record.timestamp is None


def test_phase_duration_is_extracted() -> None:
    assert read(KERNEL + "phase ephemeral (8/16): done, 1m2.5s")[0].duration_s == 62.5


@pytest.mark.parametrize(
    ("line", "lacks"),
    [
        ("[talos] service[kubelet](Running): Health check successful", None),
        ("[talos] 2026/05/02 03:04:05 service[kubelet](Running): Health check successful", "zone"),
        ("[   13.156938] [talos] service[kubelet](Running): Health check successful", None),
        ("[   13.156938] user: [talos] service[kubelet](Running): Health check successful", None),
    ],
)
def test_machined_timestamp_formats(line: str, lacks: str | None) -> None:
    (record,) = read(line)
    assert record.kind == "healthy"
    assert (record.timestamp.lacks if record.timestamp else None) == lacks


def test_controller_log_keeps_level() -> None:
    (record,) = read(
        '2026-05-02T03:04:05.250Z ERROR controller failed {"controller": "x", "error": "no such file"}'
    )
    assert (record.level, record.text) == ("error", "controller failed: no such file, controller x")


@pytest.mark.parametrize("node", [NODE, "fd00:a:b:2::9", "master-3"])
def test_node_prefix_is_a_wrapper(node: str) -> None:
    (located,) = read_located(
        f'{node}: {{"level":"info","ts":"2026-05-02T03:04:05Z","msg":"5d became leader at term 4"}}   '
    )
    assert (located.record.program, located.record.kind, located.wrappers[0].subject) == (
        "etcd",
        "election",
        node,
    )


def test_time_of_day_is_not_a_node_prefix() -> None:
    assert TalosParser().parse_line("08:31:17: something") is None


def test_forwarded_service_line_is_reconstructed() -> None:
    item = {"msg": "slow fdatasync", "caller": "wal/wal.go:805", "took": "2.5s"}
    item |= {"talos-level": "warn", "talos-service": "etcd", "talos-time": "2026-05-02T03:04:05.25Z"}
    (record,) = read(json.dumps(item))
    assert (record.program, record.kind, record.duration_s) == ("etcd", "slow-disk", 2.5)
    assert record.timestamp is not None and record.timestamp.seconds == 1777691045.25


def test_api_call_has_method_and_caller() -> None:
    call = "2026/05/02 03:04:05 OK [/machine.MachineService/Reset] 12ms unary Success"
    (record,) = read(f"{call} (:authority=a;x-forwarded-for=10.9.0.7)")
    assert (record.kind, record.fields["method"], record.fields["from"]) == ("change", "Reset", "10.9.0.7")


def test_talosctl_time_gives_clock_offset() -> None:
    behind, ahead = read(
        "NODE        NTP-SERVER   NODE-TIME                                 NTP-SERVER-TIME\n"
        "10.8.0.4    pool         2026-05-02 03:00:02.75 +0000 UTC          2026-05-02 03:04:05.25 +0000 UTC\n"
        "10.8.0.5    pool         2026-05-02 03:04:05.5 +0000 UTC           2026-05-02 03:04:05.25 +0000 UTC\n"
    )
    assert (behind.kind, behind.subject, behind.fields["difference"], behind.level) == (
        "clock",
        NODE,
        -242.5,
        "warning",
    )
    assert (ahead.fields["difference"], ahead.level) == (0.25, "info")


PEER = """\
node: 10.8.0.4
metadata:
    namespace: kubespan
    type: KubeSpanPeerStatuses.kubespan.talos.dev
    id: a2V5
    updated: 2026-05-02T03:04:05.25Z
spec:
    endpoint: '[fd00::7]:51820'
    label: worker-9
    state: {state}
    receiveBytes: {received}
    transmitBytes: 4096
    lastHandshakeTime: {shaken}
    lastEndpointChange: 2026-05-02T03:01:00Z
"""


def test_zero_handshake_time_means_never() -> None:
    up = PEER.format(state="up", received=77, shaken="2026-05-02T03:03:00Z")
    down, other = read(PEER.format(state="down", received=0, shaken="0001-01-01T00:00:00Z") + "---\n" + up)
    assert (down.kind, down.level, down.fields["pair"]) == ("mesh", "warning", [NODE, "worker-9"])
    assert (down.fields["handshake"], down.fields["received"]) == (None, 0)
    assert "no handshake yet" in down.text
    assert (other.level, other.fields["handshake"]) == ("info", 1777690980.0)


def test_peer_table_row_is_undated() -> None:
    (record,) = read(
        "NODE       NAMESPACE   TYPE                 ID     VERSION   LABEL      ENDPOINT          STATE     RX   TX\n"
        "10.8.0.4   kubespan    KubeSpanPeerStatus   a2V5   12        worker-9   10.8.0.9:51820    unknown   0    148\n"
    )
    assert (record.timestamp, record.fields["state"], record.fields["sent"]) == (None, "unknown", 148)


def test_wg_show_has_handshake_age_and_no_secrets() -> None:
    key = "a" * 43 + "="
    link, alive, never = read(
        "interface: kubespan\n  private key: (hidden)\n  listening port: 51820\n\n"
        f"peer: {key}\n  preshared key: (hidden)\n  endpoint: 10.8.0.9:51820\n"
        "  latest handshake: 1 minute, 12 seconds ago\n  transfer: 1.50 KiB received, 2 B sent\n\n"
        f"peer: {key}\n  endpoint: 10.8.0.8:51820\n"
    )
    assert "hidden" not in f"{link}{alive}"
    assert (alive.fields["state"], alive.fields["handshake_ago"], alive.fields["received"]) == (
        "up",
        72.0,
        1536,
    )
    assert (never.fields["state"], never.fields["handshake_ago"], never.timestamp) == ("down", None, None)


def test_nft_rules_list_mesh_addresses() -> None:
    (record,) = read(
        'table inet talos {\n\tchain kubespan_outgoing {\n\t\toifname "lo" accept\n'
        "\t\tip daddr { 10.8.0.2, 10.8.0.4-10.8.0.6 } meta mark set 0x40 accept\n\t}\n}\n"
    )
    assert (record.kind, record.fields["addresses"]) == ("mesh", ["10.8.0.2", "10.8.0.4-10.8.0.6"])


def test_secret_resource_contents_are_omitted() -> None:
    (record,) = read(
        "metadata:\n    type: EtcdRootSecrets.secrets.talos.dev\n    id: etcd\nspec:\n    etcdCA: hush\n    key: hush\n"
    )
    assert "hush" not in f"{record}"


def test_two_line_events_are_joined_and_dated() -> None:
    reboot, stopping = read_located(
        "NODE       ID                     EVENT                                ACTOR   SOURCE   MESSAGE\n"
        "10.8.0.4   d7qvp1adhv4r0a1b2c3d   talos/runtime/machine.SequenceEvent\n"
        "           reboot                 START\n"
        "10.8.0.4   d7qvp1idhv4r0a1b2c3d   talos/runtime/machine.ServiceStateEvent\n"
        "0c1d-22    etcd                   STOPPING: Sending SIGTERM to task etcd\n"
    )
    assert (reboot.record.kind, reboot.record.fields["sequence"], reboot.lines) == ("stopped", "reboot", 2)
    assert reboot.record.timestamp is not None and reboot.record.timestamp.resolution == 1.0
    assert (stopping.record.fields["actor"], stopping.record.fields["state"]) == ("0c1d-22", "Stopping")


def test_service_details_yield_state_and_events() -> None:
    state, failed, started = read(
        "NODE     10.8.0.4\nID       etcd\nSTATE    Running\nHEALTH   Fail\n"
        "EVENTS   [Running]: Health check failed: rpc not supported for learner (1m3s ago)\n"
        "         [Running]: Started task etcd (PID 71) for container etcd (2m ago)\n"
    )
    assert (state.kind, state.subject, state.fields["service"]) == ("unhealthy", NODE, "etcd")
    assert (failed.kind, failed.fields["ago"]) == ("unhealthy", 63.0)
    assert (started.kind, started.fields["pid"]) == ("started", 71)


def test_multiline_health_check_is_one_record() -> None:
    failed, passed = read(
        "◳ waiting for etcd to be healthy: 1 error occurred:\n    * 10.8.0.4: service is not healthy: etcd\n"
        "waiting for apid to be ready: OK\n"
    )
    assert (failed.kind, "10.8.0.4" in failed.text) == ("unhealthy", True)
    assert passed.kind == "healthy"


LINES = (
    KERNEL + 'controller failed {"controller": "x", "error": "dial \\x5c"a\\x5c": EOF"}',
    KERNEL + "adjusting time (slew) by -1.5ms via 10.9.9.9",
    "kern: err: [2026-05-02T03:04:09.1Z]: Out of memory: Killed process 311 (validator) total-vm:9kB",
    "[   13.156938] [talos] boot sequence: done: 12.5s",
    "2026/05/02 03:04:05 OK [/machine.MachineService/Reset] 12ms unary Success (:authority=a;peer=10.9.0.7)",
    "peer: "
    + "a" * 43
    + "=\n  latest handshake: 2 days, 1 second ago\n  transfer: 1.5 KiB received, 2 B sent",
    'fd00:a:b:2::9: time="2026" level=warning',
    "waiting for all k8s nodes to report ready: some nodes are not ready: [a]",
)
RESOURCE = {
    "node": NODE,
    "metadata": {
        "type": "MachineStatuses.runtime.talos.dev",
        "id": "machine",
        "updated": "2026-05-02T03:04:05Z",
    },
    "spec": {
        "stage": "running",
        "status": {"ready": False, "unmetConditions": [{"name": "time", "reason": "x"}]},
    },
}
ITEMS: tuple[dict[str, Any], ...] = (
    {
        "msg": "a",
        "talos-time": "2026-05-02T03:04:05Z",
        "talos-service": "etcd",
        "caller": "a.go:1",
        "talos-level": "x",
    },
    {
        "msg": "[talos] a",
        "talos-time": "2026-05-02T03:04:05Z",
        "facility": "kern",
        "priority": "err",
        "clock": 1,
    },
    RESOURCE,
    RESOURCE | {"metadata": {"type": "KubeSpanPeerStatuses.kubespan.talos.dev", "labels": {"a": None}}},
    RESOURCE | {"metadata": {"type": "EtcdMembers.etcd.talos.dev"}, "spec": {"memberID": "ab"}},
    RESOURCE | {"metadata": {"type": "AdjtimeStatuses.v1alpha1.talos.dev"}, "spec": {"offset": "-1.5ms"}},
    {"NODE": "a", "ID": "etcd", "STATE": "Running", "HEALTH": "OK", "EVENTS": "[Running]: x (5s ago)"},
    {"Client": {}, "Server": {"Tag": "v1", "NODE": "a"}},
)


@given(corrupted_lines(LINES))
def test_malformed_lines_do_not_raise(line: str) -> None:
    TalosParser().parse_line(line)


@given(mistyped_objects(ITEMS))
def test_malformed_objects_do_not_raise(item: dict[str, Any]) -> None:
    list(TalosParser().parse_item(item) or ())
