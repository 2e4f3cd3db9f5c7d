"""Parsing of Vault and OpenBao server logs, audit logs and CLI output."""

from __future__ import annotations

import io
import json
from datetime import UTC, datetime
from typing import Any

import pytest
from hypothesis import given

from fakes.spoiled_lines import misfitting, spoiled
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.parsers.vault import Vault
from meshlab.incident.parse.records import Pieces

PEER = "7c1e0d52-0f3a-4b7d-9a41-2f7e6b8c9d10"


def read(text: str) -> list[LogRecord]:
    parser = Pieces(READERS)
    records = [located.said for located in parser.read(io.BytesIO(text.encode()))]
    assert parser.tally.listed == []
    return records


def logged(rest: str, level: str = "INFO ") -> LogRecord:
    (record,) = read(f"2026-05-02T03:04:05.250Z [{level.strip()}]{' ' * (6 - len(level.strip()))}{rest}")
    return record


@pytest.mark.parametrize("fraction", ["", ".2", ".250", ".250123456"])
def test_a_line_is_understood_with_as_much_of_a_second_as_its_collector_left(fraction: str) -> None:
    (record,) = read(f"2026-05-02T03:04:05{fraction}Z [INFO]  core: vault is sealed\n")
    assert record.kind == "sealed" and record.stamp is not None
    base_s = datetime(2026, 5, 2, 3, 4, 5, tzinfo=UTC).timestamp()
    assert record.stamp.seconds == pytest.approx(base_s + float(f"0{fraction}"), abs=1e-6)


@pytest.mark.parametrize(
    ("rest", "kind"),
    [
        (
            "storage.raft: heartbeat timeout reached, starting election: last-leader-addr= last-leader-id=",
            "campaign",
        ),
        (
            "storage.raft: heartbeat timeout reached, starting election: last-leader-addr=v1 last-leader-id=a",
            "leader-lost",
        ),
        ("storage.raft: Election timeout reached, restarting election", "campaign"),
        (
            "storage.raft: rejecting pre-vote request since we have a leader: from=v2:8201 leader=v1:8201",
            "campaign",
        ),
        ("storage.raft: election won: term=9 tally=2", "election"),
        ("storage.raft: failed to contact quorum of nodes, stepping down", "no-quorum"),
        (
            f'storage.raft: peer has newer term, stopping replication: peer="{{Voter {PEER} v2:8201}}"',
            "deposed",
        ),
        ("core: leadership lost, stopping active operation", "deposed"),
        ("storage.raft: not part of stable configuration, aborting election", "membership"),
        ("core: vault is unsealed", "unsealed"),
        ("core: vault is sealed", "sealed"),
        ("core: post-unseal setup complete", "healthy"),
        ("expiration: lease count exceeds warning lease threshold: have=300001 threshold=256000", "expiry"),
        ("http: TLS handshake error from 10.1.1.9:41222: remote error: tls: bad certificate", ""),
        ("core: no such thing was ever said: path=x", ""),
    ],
)
def test_what_vault_says_is_known_by_kind(rest: str, kind: str) -> None:
    assert logged(rest).kind == kind


def test_a_server_is_named_by_id_and_address_however_raft_writes_it() -> None:
    as_text = logged(
        f'storage.raft: failed to appendEntries to: peer="{{Nonvoter {PEER} v2:8201}}" error=EOF'
    )
    as_json = {"@level": "error", "@module": "storage.raft", "@message": "failed to appendEntries to"}
    as_json |= {"@timestamp": "2026-05-02T05:04:05.250000+02:00", "error": "EOF"}
    (record,) = read(json.dumps(as_json | {"peer": {"Suffrage": 1, "ID": PEER, "Address": "v2:8201"}}))
    for parsed in (as_text, record):
        assert (
            parsed.kind,
            parsed.fields["server"],
            parsed.fields["address"],
            parsed.fields["suffrage"],
        ) == (
            "peer-lost",
            PEER,
            "v2:8201",
            "Nonvoter",
        )
    assert as_text.stamp is not None and record.stamp is not None
    assert as_text.stamp.seconds == record.stamp.seconds


def test_who_was_not_reached_for_so_long_was_lost_so_long_ago() -> None:
    assert logged(f"storage.raft: failed to contact: server-id={PEER} time=19.75s", "WARN").took == 19.75
    as_json = {
        "@level": "warn",
        "@module": "storage.raft",
        "@message": "failed to contact",
        "server-id": PEER,
    }
    (record,) = read(json.dumps(as_json | {"@timestamp": "2026-05-02T03:04:05.250000Z", "time": 19750000000}))
    assert record.took == 19.75


def test_a_server_that_autopilot_removes_is_said_to_be_removed() -> None:
    servers = "[{Suffrage:Voter ID:a Address:v1:8201} {Suffrage:Voter ID:b Address:v3:8201}]"
    record = logged(
        f'storage.raft: updating configuration: command=RemoveServer server-id=c server-addr= servers="{servers}"'
    )
    assert (record.kind, record.fields["change"], record.fields["server"]) == ("membership", "removed", "c")
    assert [server["id"] for server in record.fields["servers"]] == ["a", "b"]
    record = logged(
        "storage.raft.autopilot: Attempting removal of failed server node: id=c name=c address=v2:8201"
    )
    assert (record.fields["change"], record.fields["server"], record.fields["address"]) == (
        "removed",
        "c",
        "v2:8201",
    )


def test_an_error_of_several_lines_is_told_whole() -> None:
    (record,) = read(
        "2026-05-02T03:04:05.250Z [ERROR] core: failed to audit request: path=kv/data/app\n"
        "  error=\n"
        "  | 2 errors occurred:\n"
        "  | \t* event not processed by enough 'sink' nodes\n"
        "  | \t* write /audit/log: no space left on device\n"
        "  | \n"
        "  \n"
    )
    assert (record.kind, record.level, record.fields["path"]) == ("audit-blocked", "critical", "kv/data/app")
    assert record.text.endswith("'sink' nodes; write /audit/log: no space left on device")


def test_the_banner_is_no_event_and_has_no_time() -> None:
    configuration, started = read(
        "==> Vault server configuration:\n\nAdministrative Namespace:\n".replace(
            "Administrative Namespace:\n", ""
        )
        + "             Api Address: http://10.1.1.5:8200\n"
        "         Cluster Address: https://vault-1.internal:8201\n"
        "                 Version: Vault v1.15.1, built 2023-10-20T19:16:11Z\n\n"
        "==> Vault server started! Log data will stream in below:\n"
    )
    assert (configuration.kind, configuration.stamp) == ("", None)
    assert configuration.fields["cluster_address"] == "https://vault-1.internal:8201"
    assert configuration.fields["version"].startswith("Vault v1.15.1")
    assert (started.kind, started.stamp) == ("started", None)


def audited(kind: str, operation: str, path: str, **more: object) -> str:
    auth = {
        "client_token": "hmac-sha256:aa11",
        "accessor": "hmac-sha256:bb22",
        "display_name": "kubernetes-app",
    }
    request = {"id": "r1", "operation": operation, "path": path, "client_token": "hmac-sha256:aa11"}
    return json.dumps(
        {"time": "2026-05-02T03:04:05.250123Z", "type": kind, "auth": auth, "request": request, **more}
    )


def test_the_audit_log_says_who_did_what_and_no_hash() -> None:
    (record,) = read(audited("request", "read", "kv/data/app"))
    assert record.text == "kubernetes-app asked: read kv/data/app"
    assert "hmac" not in f"{record.text}{record.fields}"


@pytest.mark.parametrize(
    ("line", "kind"),
    [
        (audited("response", "update", "sys/policies/acl/app"), "change"),
        (audited("request", "update", "sys/policies/acl/app"), ""),
        (audited("response", "update", "sys/policies/acl/app", error="permission denied"), ""),
        (audited("request", "update", "sys/step-down"), "change"),
        (audited("response", "update", "kv/data/app"), ""),
    ],
)
def test_a_change_of_vault_counts_once_and_only_when_it_was_made(line: str, kind: str) -> None:
    assert read(line)[0].kind == kind


def test_an_audit_line_that_the_full_disk_has_cut_still_says_who() -> None:
    (record,) = read(
        audited("request", "read", "kv/data/app").partition('"accessor"')[0] + '"display_name":"app","x":['
    )
    assert record.text == "app asked: unknown request (truncated line)"


def test_a_status_table_says_whether_vault_is_sealed() -> None:
    table = "Key                Value\n---                -----\nSeal Type          shamir\nInitialized        true\n"
    (sealed,) = read(table + "Sealed             true\nUnseal Progress    1/3\nVersion            1.15.2\n")
    assert (sealed.kind, sealed.text) == ("sealed", "Vault is sealed, 1/3 keys given, version 1.15.2")
    (active,) = read(table + "Sealed             false\nHA Mode            active\n")
    assert (active.kind, active.fields["ha_mode"]) == ("state", "active")


def test_a_secret_that_somebody_printed_is_not_told() -> None:
    (record,) = read("Key         Value\n---         -----\npassword    correct horse\n")
    assert "password" in record.text
    assert "horse" not in f"{record.text}{record.fields}"


def test_the_peers_are_listed_alike_as_a_table_and_as_json() -> None:
    (table,) = read(
        "Node       Address              State       Voter\n"
        "----       -------              -----       -----\n"
        "vault-0    vault-0.int:8201     follower    true\n"
    )
    server = {"node_id": "vault-0", "address": "vault-0.int:8201", "leader": False, "voter": True}
    (from_json,) = read(json.dumps({"request_id": "1", "data": {"config": {"servers": [server]}}}, indent=2))
    assert table == from_json
    assert table.kind == "membership"


def test_autopilot_says_who_is_unhealthy() -> None:
    cluster, good, bad = read(
        "Healthy:                         false\nFailure Tolerance:               0\n"
        "Leader:                          v1\nVoters:\n   v1\n   v2\nServers:\n"
        "   v1\n      Name:              v1\n      Address:           v1:8201\n      Healthy:           true\n"
        "   v2\n      Name:              v2\n      Address:           v2:8201\n      Healthy:           false\n"
        "      Last Contact:      35.5s\n"
    )
    assert (cluster.kind, cluster.fields["tolerance"], cluster.fields["voters"]) == (
        "unhealthy",
        0,
        ["v1", "v2"],
    )
    assert (good.kind, bad.kind, bad.fields["last_contact"]) == ("healthy", "unhealthy", 35.5)


SERVER = {
    "ID": "v1",
    "Address": "v1:8201",
    "Healthy": True,
    "LastContact": "1.5s",
    "LastIndex": 4,
    "Status": "leader",
}
LINES = (
    f'2026-05-02T03:04:05.250Z [WARN]  storage.raft: failed to contact: peer="{{Voter {PEER} v2:8201}}" time=2.5s',
    "2026-05-02T03:04:05.250Z [ERROR] core: failed to audit request: path=a\n  error=\n  | 1 error:\n  | \t* b\n   c=d",
    "==> Vault server configuration:\n  Version: Vault v1.15.1\n  Cgo: disabled",
    "[WARN]  core: vault is sealed: x=[a, b]",
)
ITEMS: tuple[dict[str, Any], ...] = (
    {
        "@level": "warn",
        "@message": "failed to contact",
        "@timestamp": "x",
        "peer": {"Suffrage": 1},
        "time": 5,
    },
    json.loads(audited("request", "update", "sys/seal", error="no")),
    {"initialized": True, "sealed": True, "t": 3, "progress": 1, "version": "1", "server_time_utc": 5},
    {"request_id": "1", "data": {"config": {"servers": [{"node_id": "a", "address": "b", "voter": True}]}}},
    {"Healthy": True, "FailureTolerance": 1, "Leader": "v1", "Voters": ["v1"], "Servers": {"v1": SERVER}},
    {"Key": "Value", "---": "-----", "Sealed": "false", "HA Mode": "active"},
)


@given(spoiled(LINES))
def test_no_line_breaks_the_reader(line: str) -> None:
    Vault().line(line)


@given(misfitting(ITEMS))
def test_no_object_breaks_the_reader(item: dict[str, Any]) -> None:
    list(Vault().item(item) or ())


@pytest.mark.parametrize("prefix", ["Error reading the raft cluster configuration: ", ""])
def test_a_standby_that_knows_no_leader_refuses_in_words_that_say_so(prefix: str) -> None:
    """`operator raft list-peers` and `operator members` of HashiCorp Vault 2.0.1, without a quorum."""
    (record,) = read(
        f"{prefix}Error making API request.\n\nURL: GET https://127.0.0.1:8200/v1/sys/ha-status\nCode: 500. Errors:\n\n"
        "* local node not active but active cluster node not found\n"
    )
    assert record.kind == "leader-lost"
