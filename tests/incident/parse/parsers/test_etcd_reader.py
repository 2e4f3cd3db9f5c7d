"""Parsing of membership changes, alarms and slow-disk warnings in etcd's text and JSON logs."""

from __future__ import annotations

import io
import json
from typing import Any

import pytest
from hypothesis import given

from fakes.spoiled_lines import misfitting, spoiled
from meshlab.incident.parse.parsers.etcd import Etcd
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import Pieces

ONE = "5be1f0c2a7d94c31"
OTHER = "c21d07e5a8439b6f"
STORED = (
    f"{{ID:{OTHER} RaftAttributes:{{PeerURLs:[https://192.0.2.7:2380] IsLearner:false}} "
    "Attributes:{Name:gone ClientURLs:[]}}"
)


def read(text: str) -> LogRecord:
    parser = Pieces(READERS)
    (located,) = parser.read(io.BytesIO(text.encode()))
    return located.said


def old(text: str, level: str = "W") -> LogRecord:
    return read(f"2026-05-02 03:04:05.250001 {level} | {text}\n")


def new(message: str, **fields: Any) -> LogRecord:
    line = {"level": "warn", "ts": "2026-05-02T03:04:05.250001Z", "msg": message, **fields}
    return read(json.dumps(line) + "\n")


@pytest.mark.parametrize(
    ("record", "change", "learner"),
    [
        (
            old(f"etcdserver/membership: added member {OTHER} [https://192.0.2.7:2380] to cluster 1f"),
            "added",
            False,
        ),
        (
            new(
                "added member",
                **{"added-peer-id": OTHER, "added-peer-peer-urls": ["https://192.0.2.7:2380"]},
                **{"added-peer-is-learner": True},
            ),
            "added",
            True,
        ),
        (old(f"etcdserver/membership: removed member {OTHER} from cluster 1f"), "removed", False),
        (new("removed member", **{"removed-remote-peer-id": OTHER}), "removed", False),
        (old(f"etcdserver/membership: promote member {OTHER} in cluster 1f"), "promoted", False),
        (new("promote member", **{"promoted-member-id": OTHER}), "promoted", False),
        (new("Detected member only in v3store but missing in v2store", member=STORED), "returned", False),
        (new("Removing zombie member from v3store", member=STORED), "removed", False),
        (old(f"rafthttp: rejected the stream from peer {OTHER} since it was removed"), "refused", False),
        (new("rejected Raft message from removed member", **{"removed-member-id": OTHER}), "refused", False),
        (new("recovered/added member from store", **{"recovered-remote-peer-id": OTHER}), "found", False),
    ],
    ids=lambda value: value.text[:40] if isinstance(value, LogRecord) else str(value),
)
def test_a_change_of_the_members_says_who_became_what(record: LogRecord, change: str, learner: bool) -> None:
    assert record.kind == "membership"
    assert (record.fields["change"], record.fields["member"], record.fields["learner"]) == (
        change,
        OTHER,
        learner,
    )


def test_a_member_that_is_found_in_the_store_is_told_with_name_and_address() -> None:
    fields = new("Detected member only in v3store but missing in v2store", member=STORED).fields
    assert (fields["name"], fields["peers"]) == ("gone", "https://192.0.2.7:2380")


@pytest.mark.parametrize(
    ("record", "kind"),
    [
        (old(f"etcdserver: alarm NOSPACE raised by peer {OTHER}"), "nospace"),
        (new("alarm raised", alarm="NOSPACE", **{"from": OTHER}), "nospace"),
        (old(f"etcdserver: alarm CORRUPT raised by peer {OTHER}"), "corrupt"),
        (new("alarm raised", alarm="CORRUPT", **{"from": OTHER}), "corrupt"),
        (new("alarm disarmed", alarm="NOSPACE", **{"from": OTHER}), "healthy"),
    ],
    ids=lambda value: value.text[:40] if isinstance(value, LogRecord) else str(value),
)
def test_an_alarm_is_told_by_what_it_is_for_and_whose_it_is(record: LogRecord, kind: str) -> None:
    assert record.kind == kind
    assert record.fields["member"] == OTHER


def test_a_slow_sync_lasted_and_a_late_heartbeat_says_by_how_much() -> None:
    assert old("wal: sync duration of 2.5s, expected less than 1s").took == 2.5
    assert new("slow fdatasync", took="2.5s", **{"expected-duration": "1s"}).took == 2.5
    late = old(
        f"etcdserver: failed to send out heartbeat on time (exceeded the 100ms timeout for 1.5s, to {OTHER})"
    )
    assert (late.fields["late"], late.took) == (1.5, 0.0)
    message = "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
    assert new(message, to=OTHER, **{"exceeded-duration": "1.5s"}).fields["late"] == 1.5


@pytest.mark.parametrize(
    "record",
    [
        old(f"rafthttp: peer {OTHER} became inactive (message send to peer failed)"),
        old(f"rafthttp: lost the TCP streaming connection with peer {OTHER} (stream Message reader)"),
        new("lost TCP streaming connection with remote peer", **{"remote-peer-id": OTHER}),
        new("peer became inactive (message send to peer failed)", **{"peer-id": OTHER}),
        old(f"rafthttp: health check for peer {OTHER} could not connect: EOF"),
    ],
    ids=lambda record: record.text[:40],
)
def test_a_lost_peer_is_named(record: LogRecord) -> None:
    assert (record.kind, record.fields["peer"]) == ("peer-lost", OTHER)


def test_a_refused_certificate_says_which_side_of_its_time_it_is_on() -> None:
    text = (
        'embed: rejected connection from "192.0.2.9:4" (error "tls: failed to verify certificate: x509: certificate '
        'has expired or is not yet valid: current time 2026-05-02T03:04:05Z is before 2026-05-02T03:09:05Z", '
        'ServerName "one")'
    )
    fields = old(text, "I").fields
    assert (fields["way"], fields["now"], fields["limit"]) == (
        "before",
        "2026-05-02T03:04:05Z",
        "2026-05-02T03:09:05Z",
    )
    assert fields["server-name"] == "one"


@pytest.mark.parametrize(
    "line",
    [
        f"raft2026/05/02 03:04:05 INFO: {ONE} became leader at term 7",
        f"May  2 03:04:05 north etcd[91]: {ONE} became leader at term 7",
        f"2026-05-02 03:04:05.250001 I | raft: {ONE} became leader at term 7",
    ],
)
def test_raft_says_the_same_in_every_log_that_etcd_ever_wrote(line: str) -> None:
    record = read(line + "\n")
    assert (record.program, record.kind, record.fields["term"]) == ("etcd", "election", 7)


LINES = [
    f'{{"level":"info","ts":"2026-05-02T03:04:05Z","msg":"added member","added-peer-id":"{OTHER}"}}',
    f"2026-05-02 03:04:05.250001 W | etcdserver: alarm NOSPACE raised by peer {OTHER}",
    f"{ONE}, started, one, https://192.0.2.1:2380, https://192.0.2.1:2379, false",
]


@given(spoiled(LINES))
def test_spoiled_lines_are_read_or_not_but_never_raise(text: str) -> None:
    Etcd().line(text)


ITEMS = [
    json.loads(LINES[0]),
    {"header": {}, "members": [{"ID": 7, "name": "one", "peerURLs": ["https://192.0.2.1:2380"]}]},
    {"header": {}, "alarms": [{"memberID": 7, "alarm": 1}]},
]


@given(misfitting(ITEMS))
def test_values_of_another_type_never_raise(item: dict[str, Any]) -> None:
    records = Etcd().item(item)
    assert records is None or all(isinstance(record.text, str) for record in records)
