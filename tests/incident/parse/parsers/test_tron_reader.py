"""Parsing of java-tron messages, stack traces, peer lists and API responses."""

from __future__ import annotations

import io

import pytest
from hypothesis import given

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.chains.tron import TronParser
from meshlab.incident.parse.records import FileParser

PREFIX = "07:01:09.250 ERROR [main] [net](A.java:7) "
LINES = {
    "Process sync block Num:600,ID:00ab failed, type: 10, bad block": (
        "bad-block",
        {"block": 600, "error": "bad block"},
    ),
    "Process sync block Num:600,ID:00ab failed.": ("bad-block", {"block": 600}),
    "Process block failed, Num:600,ID:00ab, reason: not supported": (
        "bad-block",
        {"error": "not supported", "too_old": None},
    ),
    "Process block failed, Num:600,ID:00ab, reason: Does not support code : 77": (
        "bad-block",
        {"too_old": "rule"},
    ),
    "end to init txs cache. trx ids:7, block count:9, empty block count:1, cost:88": ("started", {}),
    "Database /data/x corrupted, please delete database directory(/data/x) and restart.": (
        "corrupt",
        {"database": "/data/x"},
    ),
    "Shutting down with code: LEVELDB_INIT(1).": ("crash", {"code": "LEVELDB_INIT(1)"}),
    "Success process block Num:600,ID:00ab": ("", {"block": 600}),
}


def read(text: str) -> list[LocatedRecord]:
    return list(FileParser([TronParser()]).read(io.BytesIO(text.encode())))


@pytest.mark.parametrize(("text", "kind", "fields"), [(text, *expected) for text, expected in LINES.items()])
def test_messages_have_kind_and_fields(text, kind, fields):
    ((record, *_),) = read(PREFIX + text)
    assert (record.kind, record.text) == (kind, text)
    assert {name: record.fields.get(name) for name in fields} == fields


def test_a_line_has_a_time_of_day_and_no_date():
    ((record, *_),) = read(PREFIX + "hm")
    assert record.timestamp is not None
    assert (record.timestamp.seconds % 86400, record.timestamp.lacks) == (7 * 3600 + 69.25, "date")


def test_cause_is_extracted_from_stack_trace():
    trace = "java.lang.RuntimeException: a\r\n\tat b.C.d(C.java:1)\r\nCaused by: e.F: g\r\n\t... 2 more\r\n"
    located, after = read(f"{PREFIX}hm\r\n{trace}07:01:10.250 INFO  [main] [net](A.java:7) next\r\n")
    assert (located.lines, located.record.fields["cause"], after.record.text) == (5, "e.F: g", "next")
    assert "C.java" not in located.record.text
    ((record, *_),) = read(PREFIX + "hm\njava.lang.OutOfMemoryError: Java heap space\n\tat b.C.d(C.java:1)")
    assert (record.kind, record.level) == ("overload", "critical")


def test_peer_list_is_one_record_with_lag():
    peer = "Peer /10.9.0.{0}:18888\nneedSyncFromPeer:true\nremainNum:{0}00\nblockInProcess:0\n\n"
    text = (
        "07:01:09.250 INFO  [peerClient] [net](PeerManager.java:156) \n\n"
        "============ Peer stats: all 2, active 1, passive 1\n\n\n"
        f"{peer.format(1)}{peer.format(3)}"
    )
    (located,) = read(text)
    assert (located.record.kind, located.record.fields) == (
        "chain-behind",
        {"peers": 2, "behind": 300, "time_of_day_s": 25_269.25},
    )


NODE = {
    "beginSyncNum": 601,
    "block": "Num:600,ID:00ab",
    "solidityBlock": "Num:580,ID:00aa",
    "currentConnectCount": 9,
    "configNodeInfo": {"codeVersion": "4.8.0"},
    "peerList": [{"host": "10.9.0.1", "remainNum": 40}],
    "currentTimeMillis": 1_772_694_069_250,
}
HEAD = {"blockID": "00ab", "block_header": {"raw_data": {"number": 600, "timestamp": 1_772_694_066_000}}}


def test_node_info_has_request_time():
    (record,) = TronParser().parse_item(NODE) or ()
    assert record.timestamp is not None
    assert (record.kind, record.timestamp.seconds) == ("chain-behind", 1_772_694_069.25)
    assert {name: record.fields[name] for name in ("block", "behind", "peers", "version")} == {
        "block": 600,
        "behind": 40,
        "peers": 9,
        "version": "4.8.0",
    }


def test_block_time_is_not_record_timestamp():
    (record,) = TronParser().parse_item(HEAD) or ()
    assert (record.timestamp, record.fields) == (None, {"block": 600, "block_time_s": 1_772_694_066})


@given(corrupted_lines([PREFIX + text for text in LINES]))
def test_malformed_lines_do_not_raise(line):
    TronParser().parse_line(line)


@given(mistyped_objects([NODE, HEAD]))
def test_malformed_objects_do_not_raise(item):
    list(TronParser().parse_item(item) or ())
