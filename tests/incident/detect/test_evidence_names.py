"""Tests of resolving ids, addresses and hostnames from different files to one machine."""

from __future__ import annotations

import pytest
from detector_harness import build_evidence

MEMBER_LIST = "5be1f0c2a7d94c31, started, north, https://192.0.2.21:2380, https://192.0.2.21:2379, false\n"
HEARTBEAT_ERROR = "2026-05-02T03:04:05.250Z [ERROR] storage.raft: failed to heartbeat to: "


def get_components(files: dict[str, str]) -> set[str]:
    return {row.component for row in build_evidence(files).rows}


def test_member_id_resolves_through_member_list() -> None:
    log = '{"level":"info","ts":"2026-05-02T03:04:05Z","msg":"starting member","local-member-id":"5be1f0c2a7d94c31"}'
    assert get_components({"members.txt": MEMBER_LIST, "etcd.log": log}) == {"north"}


def test_node_status_request_names_talos_machine() -> None:
    dmesg = (
        '192.0.2.21: user: warning: [2026-05-02T03:04:05Z]: [talos] controller failed {"controller": '
        '"k8s.NodeStatusController", "error": "Get \\"https://127.0.0.1:7445/api/v1/nodes/north?timeout=30s\\": EOF"}\n'
        "192.0.2.21: user: warning: [2026-05-02T03:04:06Z]: [talos] reboot requested\n"
    )
    assert get_components({"paste.txt": dmesg}) == {"north"}


def test_table_row_is_attributed_to_its_address() -> None:
    clocks = (
        "NODE         NTP-SERVER   NODE-TIME                                 NTP-SERVER-TIME\n"
        "192.0.2.21   ntp.example  2026-05-02 03:04:05.250000000 +0000 UTC   2026-05-02 03:04:05.250000000 +0000 UTC\n"
    )
    assert get_components({"times.txt": clocks}) == {"192.0.2.21"}


@pytest.mark.parametrize("host", ["vault-1.vault-internal", "vault-1.vault-internal.safe.svc.cluster.local"])
def test_pod_hostnames_resolve_to_pod_name(host: str) -> None:
    log = HEARTBEAT_ERROR + f'peer="{{Voter 7c1e0d52-0f3a-4b7d-9a41-2f7e6b8c9d10 {host}:8201}}" error=EOF\n'
    parsed = build_evidence({"vault-0.log": log})
    assert [row.component for row in parsed.rows] == ["vault-0"]
    assert parsed.resolve_name("7c1e0d52-0f3a-4b7d-9a41-2f7e6b8c9d10") == "vault-1"
    assert parsed.names.machines == {}  # a pod is not a machine


def test_startup_banner_identifies_server() -> None:
    log = (
        "==> OpenBao server configuration:\n\n         Cluster Address: https://192.0.2.21:8201\n\n"
        "2026-05-02T03:04:05.250Z [INFO]  core: vault is unsealed\n"
    )
    assert get_components({"members.txt": MEMBER_LIST, "log-of-the-new-one.txt": log}) == {"north"}


def test_container_prefix_does_not_rename_host() -> None:
    log = '{"level":"info","ts":"2026-05-02T03:04:05Z","msg":"5be1f0c2a7d94c31 became leader at term 7"}'
    parsed = build_evidence({"syslog-worker-7.log": f"etcd-1  | {log}\n"})
    assert parsed.resolve_name("worker-7") == "worker-7"
    assert parsed.resolve_name("5be1f0c2a7d94c31") == "etcd-1"


def test_members_named_default_stay_separate() -> None:
    lines = "".join(
        f"{number}be1f0c2a7d94c31, started, default, https://192.0.2.2{number}:2380, , false\n"
        for number in (1, 2)
    )
    assert get_components({"members.txt": lines}) == {"192.0.2.21", "192.0.2.22"}


def test_misnamed_file_does_not_merge_machines() -> None:
    south = MEMBER_LIST.replace("5be", "6be").replace("north", "master-2").replace(".21", ".22")
    log = '192.0.2.22: {"level":"warn","ts":"2026-05-02T03:04:05Z","msg":"slow fdatasync","took":"2s"}\n'
    parsed = build_evidence(
        {"members.txt": MEMBER_LIST.replace("north", "master-1") + south, "etcd-master-1.log": log}
    )
    assert parsed.resolve_name("192.0.2.22") == "master-2"
    assert parsed.resolve_name("192.0.2.21") == "master-1"
