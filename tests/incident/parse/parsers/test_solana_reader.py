"""Parsing of Solana validator messages, datapoints, panics and RPC responses."""

from __future__ import annotations

import io

import pytest
from hypothesis import given

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse.parsers.chains.solana import SolanaParser
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.records import FileParser

PREFIX = "[2026-03-05T07:01:09.250000001Z WARN  solana_core::x] "
LINES = {
    PREFIX + "health check: behind by 77 slots: me=1000, latest cluster=1077": (
        "chain-behind",
        {"behind": 77, "slot": 1000, "head": 1077},
    ),
    PREFIX + "Waiting for 80% of activated stake at slot 1000 to be in gossip...": (
        "chain-stands",
        {"stake": 80, "slot": 1000},
    ),
    PREFIX
    + "Failed to map the data file (size: 640): Cannot allocate memory (os error 12). Please increase": (
        "overload",
        {"size": 640, "error": "Cannot allocate memory (os error 12)", "limit": "vm.max_map_count"},
    ),
    PREFIX + "slot 1000 failed to freeze, bank hash mismatch expected ab computed cd": (
        "bad-block",
        {"slot": 1000},
    ),
    PREFIX + "  vm.max_map_count: recommended=1000000 current=65530, too small": (
        "unhealthy",
        {"limit": "vm.max_map_count", "recommended": 1_000_000, "current": 65_530},
    ),
    PREFIX + "  net.core.rmem_max: recommended=134217728 current=134217728": (
        "state",
        {"current": 134_217_728},
    ),
    PREFIX + 'datapoint: replay-stage-mark_dead_slot error="x y" slot=1000i': (
        "bad-block",
        {"slot": 1000, "error": "x y"},
    ),
    PREFIX + "datapoint: memory-stats total=64i free_percent=1.5": (
        "sample",
        {"point": "memory-stats", "total": 64, "free_percent": 1.5},
    ),
    PREFIX + "Unable to write: No space left on device (os error 28)": ("nospace", {}),
    "⠉ 12 slot(s) ahead (us:1012 them:1000)": ("state", {"behind": -12}),
    "⠉ 12 slot(s) behind (us:1000 them:1012), our node is gaining": ("chain-behind", {"behind": 12}),
}


def parse_line(line: str) -> LogRecord:
    record = SolanaParser().parse_line(line)
    assert record is not None
    return record


@pytest.mark.parametrize(("line", "kind", "fields"), [(line, *expected) for line, expected in LINES.items()])
def test_messages_have_kind_and_fields(line, kind, fields):
    record = parse_line(line)
    assert record.kind == kind
    assert {name: record.fields.get(name) for name in fields} == fields


def test_routine_datapoint_keeps_slot():
    record = parse_line(PREFIX + 'datapoint: bank_frozen slot=1000i hash="ab"')
    assert (record.kind, record.fields, record.program) == ("", {"slot": 1000}, "solana")
    assert record.timestamp == (1_772_694_069.250000001, 1e-9, "")


def test_spelled_duration_is_extracted():
    record = parse_line(
        PREFIX + "ledger processed in 2 minutes, 3 seconds, 500 ms and 9 ns. root slot is 1000, 2 banks: 1"
    )
    assert (record.duration_s, record.fields["slot"]) == (123.5, 1000)


@pytest.mark.parametrize(
    "panic",
    [
        "thread 'solPoh' panicked at 'no luck', core/src/poh.rs:7:9\n",
        "thread 'solPoh' panicked at core/src/poh.rs:7:9:\nno luck\n",
        "thread 'solPoh' (4711) panicked at core/src/poh.rs:7:9:\nno luck\nnote: run with `RUST_BACKTRACE=1`\n",
    ],
)
def test_a_panic_is_one_record_without_a_time(panic):
    text = f"{PREFIX}hm\n\n{panic}stack backtrace:\n   0: rust_begin_unwind\n             at /rustc/x\n{PREFIX}hm\n"
    parser = FileParser([SolanaParser()])
    before, crash, after = parser.read(io.BytesIO(text.encode()))
    assert (before.record.text, after.record.text) == ("hm", "hm")
    assert (crash.record.kind, crash.record.text, crash.record.timestamp) == (
        "crash",
        "panic in solPoh: no luck",
        None,
    )
    assert crash.record.fields["place"] == "core/src/poh.rs:7:9"
    assert parser.counts.not_understood == 0


def test_mmap_failure_names_max_map_count():
    panic = (
        "thread 'main' panicked at 'failed to map the data file: Os { code: 12, kind: Other }', a.rs:1:2\n"
    )
    assert parse_line(panic).fields["limit"] == "vm.max_map_count"


def test_quoted_value_spans_lines():
    text = (
        f'{PREFIX}datapoint: panic program="validator" thread="solPoh" message="at x:\nno luck" version="4"\n'
    )
    (crash,) = FileParser([SolanaParser()]).read(io.BytesIO(text.encode()))
    assert (crash.record.kind, crash.lines, crash.record.fields["error"]) == ("crash", 2, "at x:\nno luck")
    assert crash.record.fields["version"] == 4


RESPONSES = [
    (
        {"error": {"code": -32005, "message": "Node is behind by 9 slots", "data": {"numSlotsBehind": 9}}},
        "chain-behind",
    ),
    ({"error": {"code": -32005, "message": "Node is unhealthy", "data": {}}}, "unhealthy"),
    ({"result": "ok"}, "healthy"),
    ({"result": {"absoluteSlot": 9, "blockHeight": 8, "epoch": 7}}, "state"),
    ({"result": {"solana-core": "4.0.1", "feature-set": 1}}, "state"),
    ({"result": {"current": [], "delinquent": [{"nodePubkey": "x"}]}}, "state"),
    ({"result": 9}, ""),
]


@pytest.mark.parametrize(("answer", "kind"), RESPONSES)
def test_rpc_responses_are_classified_and_undated(answer, kind):
    (record,) = SolanaParser().parse_item({"jsonrpc": "2.0", "id": 1, **answer}) or ()
    assert (record.kind, record.timestamp) == (kind, None)


@given(corrupted_lines([*LINES, "thread 'a' panicked at b.rs:1:2:\nc\nnote: d"]))
def test_malformed_lines_do_not_raise(line):
    SolanaParser().parse_line(line)


@given(mistyped_objects([{"jsonrpc": "2.0", **answer} for answer, _ in RESPONSES]))
def test_malformed_objects_do_not_raise(item):
    list(SolanaParser().parse_item(item) or ())
