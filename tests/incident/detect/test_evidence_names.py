"""Tests of resolving ids, addresses and hostnames from different files to one machine."""

from __future__ import annotations

import pytest
from found_in import evidence

LISTED = "5be1f0c2a7d94c31, started, north, https://192.0.2.21:2380, https://192.0.2.21:2379, false\n"
SENT = "2026-05-02T03:04:05.250Z [ERROR] storage.raft: failed to heartbeat to: "


def components(files: dict[str, str]) -> set[str]:
    return {row.component for row in evidence(files).rows}


def test_an_id_in_a_log_is_the_machine_that_the_list_of_members_names() -> None:
    log = '{"level":"info","ts":"2026-05-02T03:04:05Z","msg":"starting member","local-member-id":"5be1f0c2a7d94c31"}'
    assert components({"members.txt": LISTED, "etcd.log": log}) == {"north"}


def test_a_talos_machine_asks_the_api_for_itself() -> None:
    dmesg = (
        '192.0.2.21: user: warning: [2026-05-02T03:04:05Z]: [talos] controller failed {"controller": '
        '"k8s.NodeStatusController", "error": "Get \\"https://127.0.0.1:7445/api/v1/nodes/north?timeout=30s\\": EOF"}\n'
        "192.0.2.21: user: warning: [2026-05-02T03:04:06Z]: [talos] reboot requested\n"
    )
    assert components({"paste.txt": dmesg}) == {"north"}


def test_what_is_asked_of_an_address_is_about_that_address_and_not_about_a_program() -> None:
    clocks = (
        "NODE         NTP-SERVER   NODE-TIME                                 NTP-SERVER-TIME\n"
        "192.0.2.21   ntp.example  2026-05-02 03:04:05.250000000 +0000 UTC   2026-05-02 03:04:05.250000000 +0000 UTC\n"
    )
    assert components({"times.txt": clocks}) == {"192.0.2.21"}


@pytest.mark.parametrize("host", ["vault-1.vault-internal", "vault-1.vault-internal.safe.svc.cluster.local"])
def test_a_pod_is_called_by_its_name_however_others_reach_it(host: str) -> None:
    log = SENT + f'peer="{{Voter 7c1e0d52-0f3a-4b7d-9a41-2f7e6b8c9d10 {host}:8201}}" error=EOF\n'
    parsed = evidence({"vault-0.log": log})
    assert [row.component for row in parsed.rows] == ["vault-0"]
    assert parsed.name("7c1e0d52-0f3a-4b7d-9a41-2f7e6b8c9d10") == "vault-1"
    assert parsed.names.machines == {}  # a pod is not a machine


def test_a_server_says_in_its_banner_whose_log_it_is() -> None:
    log = (
        "==> OpenBao server configuration:\n\n         Cluster Address: https://192.0.2.21:8201\n\n"
        "2026-05-02T03:04:05.250Z [INFO]  core: vault is unsealed\n"
    )
    assert components({"members.txt": LISTED, "log-of-the-new-one.txt": log}) == {"north"}


def test_the_lines_of_a_container_do_not_rename_the_machine_that_they_were_saved_on() -> None:
    log = '{"level":"info","ts":"2026-05-02T03:04:05Z","msg":"5be1f0c2a7d94c31 became leader at term 7"}'
    parsed = evidence({"syslog-worker-7.log": f"etcd-1  | {log}\n"})
    assert parsed.name("worker-7") == "worker-7"
    assert parsed.name("5be1f0c2a7d94c31") == "etcd-1"


def test_members_without_a_name_are_not_one_machine() -> None:
    lines = "".join(
        f"{number}be1f0c2a7d94c31, started, default, https://192.0.2.2{number}:2380, , false\n"
        for number in (1, 2)
    )
    assert components({"members.txt": lines}) == {"192.0.2.21", "192.0.2.22"}


def test_a_file_with_a_wrong_name_makes_no_two_machines_one() -> None:
    south = LISTED.replace("5be", "6be").replace("north", "master-2").replace(".21", ".22")
    log = '192.0.2.22: {"level":"warn","ts":"2026-05-02T03:04:05Z","msg":"slow fdatasync","took":"2s"}\n'
    parsed = evidence({"members.txt": LISTED.replace("north", "master-1") + south, "etcd-master-1.log": log})
    assert parsed.name("192.0.2.22") == "master-2"
    assert parsed.name("192.0.2.21") == "master-1"
