"""Parsing of Solana validator messages, datapoints, panics and RPC responses."""

from __future__ import annotations

import io

import pytest
from hypothesis import given

from fakes.spoiled_lines import misfitting, spoiled
from meshlab.incident.parse.parsers.chains.solana import Solana
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.records import Pieces

BEGIN = "[2026-03-05T07:01:09.250000001Z WARN  solana_core::x] "
LINES = {
    BEGIN + "health check: behind by 77 slots: me=1000, latest cluster=1077": (
        "chain-behind",
        {"behind": 77, "slot": 1000, "head": 1077},
    ),
    BEGIN + "Waiting for 80% of activated stake at slot 1000 to be in gossip...": (
        "chain-stands",
        {"stake": 80, "slot": 1000},
    ),
    BEGIN
    + "Failed to map the data file (size: 640): Cannot allocate memory (os error 12). Please increase": (
        "overload",
        {"size": 640, "error": "Cannot allocate memory (os error 12)", "limit": "vm.max_map_count"},
    ),
    BEGIN + "slot 1000 failed to freeze, bank hash mismatch expected ab computed cd": (
        "bad-block",
        {"slot": 1000},
    ),
    BEGIN + "  vm.max_map_count: recommended=1000000 current=65530, too small": (
        "unhealthy",
        {"limit": "vm.max_map_count", "recommended": 1_000_000, "current": 65_530},
    ),
    BEGIN + "  net.core.rmem_max: recommended=134217728 current=134217728": (
        "state",
        {"current": 134_217_728},
    ),
    BEGIN + 'datapoint: replay-stage-mark_dead_slot error="x y" slot=1000i': (
        "bad-block",
        {"slot": 1000, "error": "x y"},
    ),
    BEGIN + "datapoint: memory-stats total=64i free_percent=1.5": (
        "sample",
        {"point": "memory-stats", "total": 64, "free_percent": 1.5},
    ),
    BEGIN + "Unable to write: No space left on device (os error 28)": ("nospace", {}),
    "⠉ 12 slot(s) ahead (us:1012 them:1000)": ("state", {"behind": -12}),
    "⠉ 12 slot(s) behind (us:1000 them:1012), our node is gaining": ("chain-behind", {"behind": 12}),
}


def said(line: str) -> LogRecord:
    record = Solana().line(line)
    assert record is not None
    return record


@pytest.mark.parametrize(("line", "kind", "fields"), [(line, *expected) for line, expected in LINES.items()])
def test_what_decides_has_a_kind_and_its_numbers(line, kind, fields):
    record = said(line)
    assert record.kind == kind
    assert {name: record.fields.get(name) for name in fields} == fields


def test_a_measurement_of_no_note_still_says_where_the_node_is():
    record = said(BEGIN + 'datapoint: bank_frozen slot=1000i hash="ab"')
    assert (record.kind, record.fields, record.program) == ("", {"slot": 1000}, "solana")
    assert record.stamp == (1_772_694_069.250000001, 1e-9, "")


def test_what_took_long_began_so_long_before():
    record = said(
        BEGIN + "ledger processed in 2 minutes, 3 seconds, 500 ms and 9 ns. root slot is 1000, 2 banks: 1"
    )
    assert (record.took, record.fields["slot"]) == (123.5, 1000)


@pytest.mark.parametrize(
    "panic",
    [
        "thread 'solPoh' panicked at 'no luck', core/src/poh.rs:7:9\n",
        "thread 'solPoh' panicked at core/src/poh.rs:7:9:\nno luck\n",
        "thread 'solPoh' (4711) panicked at core/src/poh.rs:7:9:\nno luck\nnote: run with `RUST_BACKTRACE=1`\n",
    ],
)
def test_a_panic_is_one_record_without_a_time(panic):
    text = f"{BEGIN}hm\n\n{panic}stack backtrace:\n   0: rust_begin_unwind\n             at /rustc/x\n{BEGIN}hm\n"
    parser = Pieces([Solana()])
    before, crash, after = parser.read(io.BytesIO(text.encode()))
    assert (before.said.text, after.said.text) == ("hm", "hm")
    assert (crash.said.kind, crash.said.text, crash.said.stamp) == ("crash", "panic in solPoh: no luck", None)
    assert crash.said.fields["place"] == "core/src/poh.rs:7:9"
    assert parser.tally.not_understood == 0


def test_memory_that_cannot_be_mapped_is_a_limit_on_maps():
    panic = (
        "thread 'main' panicked at 'failed to map the data file: Os { code: 12, kind: Other }', a.rs:1:2\n"
    )
    assert said(panic).fields["limit"] == "vm.max_map_count"


def test_a_value_goes_on_over_the_end_of_a_line():
    text = (
        f'{BEGIN}datapoint: panic program="validator" thread="solPoh" message="at x:\nno luck" version="4"\n'
    )
    (crash,) = Pieces([Solana()]).read(io.BytesIO(text.encode()))
    assert (crash.said.kind, crash.lines, crash.said.fields["error"]) == ("crash", 2, "at x:\nno luck")
    assert crash.said.fields["version"] == 4


ANSWERS = [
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


@pytest.mark.parametrize(("answer", "kind"), ANSWERS)
def test_an_answer_of_the_api_has_no_time(answer, kind):
    (record,) = Solana().item({"jsonrpc": "2.0", "id": 1, **answer}) or ()
    assert (record.kind, record.stamp) == (kind, None)


@given(spoiled([*LINES, "thread 'a' panicked at b.rs:1:2:\nc\nnote: d"]))
def test_no_line_is_too_spoiled_to_be_read(line):
    Solana().line(line)


@given(misfitting([{"jsonrpc": "2.0", **answer} for answer, _ in ANSWERS]))
def test_no_object_is_too_spoiled_to_be_read(item):
    list(Solana().item(item) or ())
