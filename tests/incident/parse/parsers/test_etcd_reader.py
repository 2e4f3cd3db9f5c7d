"""Parsing of membership changes, alarms and slow-disk warnings in etcd's text and JSON logs."""

from __future__ import annotations

import io
import json
from typing import Any

import pytest
from hypothesis import given

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import FileParser

LOCAL_ID = "5be1f0c2a7d94c31"
PEER_ID = "c21d07e5a8439b6f"
STORED_MEMBER = (
    f"{{ID:{PEER_ID} RaftAttributes:{{PeerURLs:[https://192.0.2.7:2380] IsLearner:false}} "
    "Attributes:{Name:gone ClientURLs:[]}}"
)


def read(text: str) -> LogRecord:
    parser = FileParser(READERS)
    (located,) = parser.read(io.BytesIO(text.encode()))
    return located.record


def parse_text_log(text: str, level: str = "W") -> LogRecord:
    return read(f"2026-05-02 03:04:05.250001 {level} | {text}\n")


def parse_json_log(message: str, **fields: Any) -> LogRecord:
    line = {"level": "warn", "ts": "2026-05-02T03:04:05.250001Z", "msg": message, **fields}
    return read(json.dumps(line) + "\n")


@pytest.mark.parametrize(
    ("record", "change", "learner"),
    [
        (
            parse_text_log(
                f"etcdserver/membership: added member {PEER_ID} [https://192.0.2.7:2380] to cluster 1f"
            ),
            "added",
            False,
        ),
        (
            parse_json_log(
                "added member",
                **{"added-peer-id": PEER_ID, "added-peer-peer-urls": ["https://192.0.2.7:2380"]},
                **{"added-peer-is-learner": True},
            ),
            "added",
            True,
        ),
        (
            parse_text_log(f"etcdserver/membership: removed member {PEER_ID} from cluster 1f"),
            "removed",
            False,
        ),
        (parse_json_log("removed member", **{"removed-remote-peer-id": PEER_ID}), "removed", False),
        (parse_text_log(f"etcdserver/membership: promote member {PEER_ID} in cluster 1f"), "promoted", False),
        (parse_json_log("promote member", **{"promoted-member-id": PEER_ID}), "promoted", False),
        (
            parse_json_log("Detected member only in v3store but missing in v2store", member=STORED_MEMBER),
            "returned",
            False,
        ),
        (parse_json_log("Removing zombie member from v3store", member=STORED_MEMBER), "removed", False),
        (
            parse_text_log(f"rafthttp: rejected the stream from peer {PEER_ID} since it was removed"),
            "refused",
            False,
        ),
        (
            parse_json_log("rejected Raft message from removed member", **{"removed-member-id": PEER_ID}),
            "refused",
            False,
        ),
        (
            parse_json_log("recovered/added member from store", **{"recovered-remote-peer-id": PEER_ID}),
            "found",
            False,
        ),
    ],
    ids=lambda value: value.text[:40] if isinstance(value, LogRecord) else str(value),
)
def test_membership_changes_are_normalized(record: LogRecord, change: str, learner: bool) -> None:
    assert record.kind == "membership"
    assert (record.fields["change"], record.fields["member"], record.fields["learner"]) == (
        change,
        PEER_ID,
        learner,
    )


def test_stored_member_has_name_and_peer_urls() -> None:
    fields = parse_json_log(
        "Detected member only in v3store but missing in v2store", member=STORED_MEMBER
    ).fields
    assert (fields["name"], fields["peers"]) == ("gone", "https://192.0.2.7:2380")


@pytest.mark.parametrize(
    ("record", "kind"),
    [
        (parse_text_log(f"etcdserver: alarm NOSPACE raised by peer {PEER_ID}"), "nospace"),
        (parse_json_log("alarm raised", alarm="NOSPACE", **{"from": PEER_ID}), "nospace"),
        (parse_text_log(f"etcdserver: alarm CORRUPT raised by peer {PEER_ID}"), "corrupt"),
        (parse_json_log("alarm raised", alarm="CORRUPT", **{"from": PEER_ID}), "corrupt"),
        (parse_json_log("alarm disarmed", alarm="NOSPACE", **{"from": PEER_ID}), "healthy"),
    ],
    ids=lambda value: value.text[:40] if isinstance(value, LogRecord) else str(value),
)
def test_alarm_has_kind_and_member(record: LogRecord, kind: str) -> None:
    assert record.kind == kind
    assert record.fields["member"] == PEER_ID


def test_sync_duration_and_heartbeat_delay_are_parsed() -> None:
    assert parse_text_log("wal: sync duration of 2.5s, expected less than 1s").duration_s == 2.5
    assert parse_json_log("slow fdatasync", took="2.5s", **{"expected-duration": "1s"}).duration_s == 2.5
    late = parse_text_log(
        f"etcdserver: failed to send out heartbeat on time (exceeded the 100ms timeout for 1.5s, to {PEER_ID})"
    )
    assert (late.fields["late"], late.duration_s) == (1.5, 0.0)
    message = "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
    assert parse_json_log(message, to=PEER_ID, **{"exceeded-duration": "1.5s"}).fields["late"] == 1.5


@pytest.mark.parametrize(
    "record",
    [
        parse_text_log(f"rafthttp: peer {PEER_ID} became inactive (message send to peer failed)"),
        parse_text_log(
            f"rafthttp: lost the TCP streaming connection with peer {PEER_ID} (stream Message reader)"
        ),
        parse_json_log("lost TCP streaming connection with remote peer", **{"remote-peer-id": PEER_ID}),
        parse_json_log("peer became inactive (message send to peer failed)", **{"peer-id": PEER_ID}),
        parse_text_log(f"rafthttp: health check for peer {PEER_ID} could not connect: EOF"),
    ],
    ids=lambda record: record.text[:40],
)
def test_a_lost_peer_is_named(record: LogRecord) -> None:
    assert (record.kind, record.fields["peer"]) == ("peer-lost", PEER_ID)


def test_certificate_error_has_validity_bounds() -> None:
    text = (
        'embed: rejected connection from "192.0.2.9:4" (error "tls: failed to verify certificate: x509: certificate '
        'has expired or is not yet valid: current time 2026-05-02T03:04:05Z is before 2026-05-02T03:09:05Z", '
        'ServerName "one")'
    )
    fields = parse_text_log(text, "I").fields
    assert (fields["way"], fields["now"], fields["limit"]) == (
        "before",
        "2026-05-02T03:04:05Z",
        "2026-05-02T03:09:05Z",
    )
    assert fields["server-name"] == "one"


@pytest.mark.parametrize(
    "line",
    [
        f"raft2026/05/02 03:04:05 INFO: {LOCAL_ID} became leader at term 7",
        f"May  2 03:04:05 north etcd[91]: {LOCAL_ID} became leader at term 7",
        f"2026-05-02 03:04:05.250001 I | raft: {LOCAL_ID} became leader at term 7",
    ],
)
def test_election_is_parsed_in_all_text_formats(line: str) -> None:
    record = read(line + "\n")
    assert (record.program, record.kind, record.fields["term"]) == ("etcd", "election", 7)


LINES = [
    f'{{"level":"info","ts":"2026-05-02T03:04:05Z","msg":"added member","added-peer-id":"{PEER_ID}"}}',
    f"2026-05-02 03:04:05.250001 W | etcdserver: alarm NOSPACE raised by peer {PEER_ID}",
    f"{LOCAL_ID}, started, one, https://192.0.2.1:2380, https://192.0.2.1:2379, false",
]


@given(corrupted_lines(LINES))
def test_malformed_lines_do_not_raise(text: str) -> None:
    EtcdParser().parse_line(text)


ITEMS = [
    json.loads(LINES[0]),
    {"header": {}, "members": [{"ID": 7, "name": "one", "peerURLs": ["https://192.0.2.1:2380"]}]},
    {"header": {}, "alarms": [{"memberID": 7, "alarm": 1}]},
]


@given(mistyped_objects(ITEMS))
def test_malformed_objects_do_not_raise(item: dict[str, Any]) -> None:
    records = EtcdParser().parse_item(item)
    assert records is None or all(isinstance(record.text, str) for record in records)
