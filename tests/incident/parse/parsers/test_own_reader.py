"""Parsing of the samples, journals and Talos events that meshlab writes."""

from __future__ import annotations

import io
import json
from pathlib import Path
from typing import Any

from hypothesis import given

from fakes.malformed_input import mistyped_objects
from meshlab.incident.collect.observe.samples import ProbeSample, SampleLog
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.meshlab_files import MeshlabFileParser
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import FileParser


def read_located(data: bytes) -> list[LocatedRecord]:
    parser = FileParser(READERS)
    records = list(parser.read(io.BytesIO(data)))
    assert parser.counts.listed == []
    return records


def test_sample_times_are_relative_to_file_epoch(tmp_path: Path) -> None:
    for epoch in (1_777_000_000.0, 1_778_000_000.0):
        with SampleLog(tmp_path / "s", epoch=epoch, interval=0.5, topology="hybrid") as log:
            log.append(ProbeSample("etcd", "master-1", 1.0, 3.5, "silent", error="no answer within 2 s"))
            log.close(9.0)
        started, sample, ended = (located.record for located in read_located((tmp_path / "s").read_bytes()))
        assert [
            record.timestamp and record.timestamp.seconds - epoch for record in (started, sample, ended)
        ] == [
            0.0,
            3.5,
            9.0,
        ]
        assert (sample.kind, sample.subject, sample.level, sample.duration_s) == (
            "sample",
            "master-1",
            "warning",
            2.5,
        )
        assert sample.text == "etcd of master-1 silent: no answer within 2 s"


def test_sample_without_header_has_no_timestamp() -> None:
    line = {
        "probe": "etcd",
        "component": "a",
        "sent_s": 1.0,
        "got_s": 2.0,
        "outcome": "answered",
        "answer": {"term": 4},
    }
    (located,) = read_located(json.dumps(line).encode())
    assert (located.record.timestamp, located.record.text) == (None, "etcd of a answered: term 4")


def make_journal_entry(kind: str, time: float, text: str = "") -> dict[str, Any]:
    return {
        "run": "r1",
        "step": "reboot/master-1",
        "kind": kind,
        "time": time,
        "text": text,
        "request_id": "q",
    }


def test_journal_steps_keep_line_numbers() -> None:
    records = [
        make_journal_entry("intent", 5.25),
        make_journal_entry("progress", 6.0, "waiting"),
        make_journal_entry("failed", 7.0, "no quorum"),
    ]
    started, waiting, failed = read_located(json.dumps(records, indent=0).encode())
    assert (started.record.text, started.record.kind, started.line) == (
        "step reboot/master-1 begun",
        "step",
        2,
    )
    assert (waiting.record.kind, waiting.line) == ("", 10)
    assert (failed.record.level, failed.record.text) == ("error", "step reboot/master-1 failed: no quorum")
    assert started.record.timestamp is not None and started.record.timestamp.seconds == 5.25


def make_event(kind: str, data: object) -> dict[str, Any]:
    return {"id": "9m4e2mr0ui3e8a215n4g", "actor_id": "0c1d", "type": kind, "data": data}


def test_talos_event_is_dated_by_its_id() -> None:
    conditions = [{"name": "services", "reason": "etcd not healthy"}, {"name": "time", "reason": ""}]
    status = {"stage": "RUNNING", "status": {"ready": False, "unmet_conditions": conditions}}
    service = {"service": "etcd", "action": "FAILED", "message": "exit code 2", "health": {}}
    items = [make_event("MachineStatusEvent", status), make_event("ServiceStateEvent", service)]
    state, failed = (
        located.record for located in read_located(json.dumps({"items": items}, indent=1).encode())
    )
    assert state.timestamp is not None
    assert (state.timestamp.seconds, state.timestamp.resolution) == (0x4D88E15B, 1.0)
    assert state.text == (
        "MachineStatus stage RUNNING status ready False, unmet conditions name services, reason etcd not healthy;"
        " name time, asked for by 0c1d"
    )
    assert (failed.kind, failed.fields["service"]) == ("crash", "etcd")


ITEMS: tuple[dict[str, Any], ...] = (
    make_journal_entry("intent", 5.0),
    make_event("SequenceEvent", {"sequence": "boot", "action": "START", "error": {"message": "x"}}),
    make_event(
        "MachineStatusEvent",
        {"stage": "RUNNING", "status": {"ready": False, "unmet_conditions": [{"name": "a"}]}},
    ),
    make_event("AddressEvent", {"hostname": "a", "addresses": ["b"]}),
    {"format": "meshlab-samples-1", "epoch": 5.0, "interval_s": 1, "topology": "a"},
    {
        "probe": "etcd",
        "component": "a",
        "sent_s": 1.0,
        "got_s": 2.0,
        "outcome": "answered",
        "answer": {"a": [1]},
    },
    {"ended_s": 5.0},
)


@given(mistyped_objects(ITEMS))
def test_malformed_objects_do_not_raise(item: dict[str, Any]) -> None:
    list(MeshlabFileParser().parse_item(item) or ())
