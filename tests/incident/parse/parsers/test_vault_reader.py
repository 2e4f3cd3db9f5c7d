"""Parsing of Vault and OpenBao server logs, audit logs and CLI output."""

from __future__ import annotations

import io
import json
from datetime import UTC, datetime
from typing import Any

import pytest
from hypothesis import given

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.parsers.vault import VaultParser
from meshlab.incident.parse.records import FileParser

PEER = "7c1e0d52-0f3a-4b7d-9a41-2f7e6b8c9d10"


def read(text: str) -> list[LogRecord]:
    parser = FileParser(READERS)
    records = [located.record for located in parser.read(io.BytesIO(text.encode()))]
    assert parser.counts.listed == []
    return records


def parse_message(rest: str, level: str = "INFO ") -> LogRecord:
    (record,) = read(f"2026-05-02T03:04:05.250Z [{level.strip()}]{' ' * (6 - len(level.strip()))}{rest}")
    return record


@pytest.mark.parametrize("fraction", ["", ".2", ".250", ".250123456"])
def test_timestamp_fraction_may_have_any_length(fraction: str) -> None:
    (record,) = read(f"2026-05-02T03:04:05{fraction}Z [INFO]  core: vault is sealed\n")
    assert record.kind == "sealed" and record.timestamp is not None
    base_s = datetime(2026, 5, 2, 3, 4, 5, tzinfo=UTC).timestamp()
    assert record.timestamp.seconds == pytest.approx(base_s + float(f"0{fraction}"), abs=1e-6)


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
def test_messages_are_classified(rest: str, kind: str) -> None:
    assert parse_message(rest).kind == kind


def test_text_and_json_identify_same_server() -> None:
    as_text = parse_message(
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
    assert as_text.timestamp is not None and record.timestamp is not None
    assert as_text.timestamp.seconds == record.timestamp.seconds


def test_failed_contact_duration_is_extracted() -> None:
    assert (
        parse_message(f"storage.raft: failed to contact: server-id={PEER} time=19.75s", "WARN").duration_s
        == 19.75
    )
    as_json = {
        "@level": "warn",
        "@module": "storage.raft",
        "@message": "failed to contact",
        "server-id": PEER,
    }
    (record,) = read(json.dumps(as_json | {"@timestamp": "2026-05-02T03:04:05.250000Z", "time": 19750000000}))
    assert record.duration_s == 19.75


def test_server_removal_is_membership_change() -> None:
    servers = "[{Suffrage:Voter ID:a Address:v1:8201} {Suffrage:Voter ID:b Address:v3:8201}]"
    record = parse_message(
        f'storage.raft: updating configuration: command=RemoveServer server-id=c server-addr= servers="{servers}"'
    )
    assert (record.kind, record.fields["change"], record.fields["server"]) == ("membership", "removed", "c")
    assert [server["id"] for server in record.fields["servers"]] == ["a", "b"]
    record = parse_message(
        "storage.raft.autopilot: Attempting removal of failed server node: id=c name=c address=v2:8201"
    )
    assert (record.fields["change"], record.fields["server"], record.fields["address"]) == (
        "removed",
        "c",
        "v2:8201",
    )


def test_multiline_error_is_joined() -> None:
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


def test_banner_has_configuration_but_no_timestamp() -> None:
    configuration, started = read(
        "==> Vault server configuration:\n\nAdministrative Namespace:\n".replace(
            "Administrative Namespace:\n", ""
        )
        + "             Api Address: http://10.1.1.5:8200\n"
        "         Cluster Address: https://vault-1.internal:8201\n"
        "                 Version: Vault v1.15.1, built 2023-10-20T19:16:11Z\n\n"
        "==> Vault server started! Log data will stream in below:\n"
    )
    assert (configuration.kind, configuration.timestamp) == ("", None)
    assert configuration.fields["cluster_address"] == "https://vault-1.internal:8201"
    assert configuration.fields["version"].startswith("Vault v1.15.1")
    assert (started.kind, started.timestamp) == ("started", None)


def make_audit_line(kind: str, operation: str, path: str, **more: object) -> str:
    auth = {
        "client_token": "hmac-sha256:aa11",
        "accessor": "hmac-sha256:bb22",
        "display_name": "kubernetes-app",
    }
    request = {"id": "r1", "operation": operation, "path": path, "client_token": "hmac-sha256:aa11"}
    return json.dumps(
        {"time": "2026-05-02T03:04:05.250123Z", "type": kind, "auth": auth, "request": request, **more}
    )


def test_audit_entry_has_actor_and_no_hmac() -> None:
    (record,) = read(make_audit_line("request", "read", "kv/data/app"))
    assert record.text == "kubernetes-app asked: read kv/data/app"
    assert "hmac" not in f"{record.text}{record.fields}"


@pytest.mark.parametrize(
    ("line", "kind"),
    [
        (make_audit_line("response", "update", "sys/policies/acl/app"), "change"),
        (make_audit_line("request", "update", "sys/policies/acl/app"), ""),
        (make_audit_line("response", "update", "sys/policies/acl/app", error="permission denied"), ""),
        (make_audit_line("request", "update", "sys/step-down"), "change"),
        (make_audit_line("response", "update", "kv/data/app"), ""),
    ],
)
def test_successful_admin_write_counts_once(line: str, kind: str) -> None:
    assert read(line)[0].kind == kind


def test_truncated_audit_line_keeps_actor() -> None:
    (record,) = read(
        make_audit_line("request", "read", "kv/data/app").partition('"accessor"')[0]
        + '"display_name":"app","x":['
    )
    assert record.text == "app asked: unknown request (truncated line)"


def test_status_table_reports_seal_state() -> None:
    table = "Key                Value\n---                -----\nSeal Type          shamir\nInitialized        true\n"
    (sealed,) = read(table + "Sealed             true\nUnseal Progress    1/3\nVersion            1.15.2\n")
    assert (sealed.kind, sealed.text) == ("sealed", "Vault is sealed, 1/3 keys given, version 1.15.2")
    (active,) = read(table + "Sealed             false\nHA Mode            active\n")
    assert (active.kind, active.fields["ha_mode"]) == ("state", "active")


def test_printed_secret_values_are_omitted() -> None:
    (record,) = read("Key         Value\n---         -----\npassword    correct horse\n")
    assert "password" in record.text
    assert "horse" not in f"{record.text}{record.fields}"


def test_peer_table_and_json_give_same_record() -> None:
    (table,) = read(
        "Node       Address              State       Voter\n"
        "----       -------              -----       -----\n"
        "vault-0    vault-0.int:8201     follower    true\n"
    )
    server = {"node_id": "vault-0", "address": "vault-0.int:8201", "leader": False, "voter": True}
    (from_json,) = read(json.dumps({"request_id": "1", "data": {"config": {"servers": [server]}}}, indent=2))
    assert table == from_json
    assert table.kind == "membership"


def test_autopilot_state_flags_unhealthy_server() -> None:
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
    json.loads(make_audit_line("request", "update", "sys/seal", error="no")),
    {"initialized": True, "sealed": True, "t": 3, "progress": 1, "version": "1", "server_time_utc": 5},
    {"request_id": "1", "data": {"config": {"servers": [{"node_id": "a", "address": "b", "voter": True}]}}},
    {"Healthy": True, "FailureTolerance": 1, "Leader": "v1", "Voters": ["v1"], "Servers": {"v1": SERVER}},
    {"Key": "Value", "---": "-----", "Sealed": "false", "HA Mode": "active"},
)


@given(corrupted_lines(LINES))
def test_malformed_lines_do_not_raise(line: str) -> None:
    VaultParser().parse_line(line)


@given(mistyped_objects(ITEMS))
def test_malformed_objects_do_not_raise(item: dict[str, Any]) -> None:
    list(VaultParser().parse_item(item) or ())


@pytest.mark.parametrize("prefix", ["Error reading the raft cluster configuration: ", ""])
def test_leaderless_standby_error_is_leader_lost(prefix: str) -> None:
    """`operator raft list-peers` and `operator members` of HashiCorp Vault 2.0.1, without a quorum."""
    (record,) = read(
        f"{prefix}Error making API request.\n\nURL: GET https://127.0.0.1:8200/v1/sys/ha-status\nCode: 500. Errors:\n\n"
        "* local node not active but active cluster node not found\n"
    )
    assert record.kind == "leader-lost"
