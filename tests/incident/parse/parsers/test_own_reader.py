"""Parsing of the samples, journals and Talos events that meshlab writes."""

from __future__ import annotations

import io
import json
from pathlib import Path
from typing import Any

from hypothesis import given

from fakes.spoiled_lines import misfitting
from meshlab.incident.collect.observe.samples import Sample, SampleLog
from meshlab.incident.parse.parsers.own import Own
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import Piece, Pieces


def pieces(data: bytes) -> list[Piece]:
    parser = Pieces(READERS)
    records = list(parser.read(io.BytesIO(data)))
    assert parser.tally.listed == []
    return records


def test_samples_count_from_the_moment_that_their_file_names(tmp_path: Path) -> None:
    for epoch in (1_777_000_000.0, 1_778_000_000.0):
        with SampleLog(tmp_path / "s", epoch=epoch, interval=0.5, topology="hybrid") as log:
            log.append(Sample("etcd", "master-1", 1.0, 3.5, "silent", error="no answer within 2 s"))
            log.close(9.0)
        started, sample, ended = (located.said for located in pieces((tmp_path / "s").read_bytes()))
        assert [record.stamp and record.stamp.seconds - epoch for record in (started, sample, ended)] == [
            0.0,
            3.5,
            9.0,
        ]
        assert (sample.kind, sample.of, sample.level, sample.took) == ("sample", "master-1", "warning", 2.5)
        assert sample.text == "etcd of master-1 silent: no answer within 2 s"


def test_a_sample_without_its_files_first_line_has_no_time() -> None:
    line = {
        "probe": "etcd",
        "component": "a",
        "sent_s": 1.0,
        "got_s": 2.0,
        "outcome": "answered",
        "answer": {"term": 4},
    }
    (located,) = pieces(json.dumps(line).encode())
    assert (located.said.stamp, located.said.text) == (None, "etcd of a answered: term 4")


def record(kind: str, time: float, text: str = "") -> dict[str, Any]:
    return {
        "run": "r1",
        "step": "reboot/master-1",
        "kind": kind,
        "time": time,
        "text": text,
        "request_id": "q",
    }


def test_steps_of_the_journal_stand_at_their_own_lines() -> None:
    records = [record("intent", 5.25), record("progress", 6.0, "waiting"), record("failed", 7.0, "no quorum")]
    started, waiting, failed = pieces(json.dumps(records, indent=0).encode())
    assert (started.said.text, started.said.kind, started.line) == ("step reboot/master-1 begun", "step", 2)
    assert (waiting.said.kind, waiting.line) == ("", 10)
    assert (failed.said.level, failed.said.text) == ("error", "step reboot/master-1 failed: no quorum")
    assert started.said.stamp is not None and started.said.stamp.seconds == 5.25


def event(kind: str, data: object) -> dict[str, Any]:
    return {"id": "9m4e2mr0ui3e8a215n4g", "actor_id": "0c1d", "type": kind, "data": data}


def test_collected_events_of_a_machine_are_known_to_the_second_of_their_id() -> None:
    conditions = [{"name": "services", "reason": "etcd not healthy"}, {"name": "time", "reason": ""}]
    status = {"stage": "RUNNING", "status": {"ready": False, "unmet_conditions": conditions}}
    service = {"service": "etcd", "action": "FAILED", "message": "exit code 2", "health": {}}
    items = [event("MachineStatusEvent", status), event("ServiceStateEvent", service)]
    state, failed = (located.said for located in pieces(json.dumps({"items": items}, indent=1).encode()))
    assert state.stamp is not None
    assert (state.stamp.seconds, state.stamp.resolution) == (0x4D88E15B, 1.0)
    assert state.text == (
        "MachineStatus stage RUNNING status ready False, unmet conditions name services, reason etcd not healthy;"
        " name time, asked for by 0c1d"
    )
    assert (failed.kind, failed.fields["service"]) == ("crash", "etcd")


ITEMS: tuple[dict[str, Any], ...] = (
    record("intent", 5.0),
    event("SequenceEvent", {"sequence": "boot", "action": "START", "error": {"message": "x"}}),
    event(
        "MachineStatusEvent",
        {"stage": "RUNNING", "status": {"ready": False, "unmet_conditions": [{"name": "a"}]}},
    ),
    event("AddressEvent", {"hostname": "a", "addresses": ["b"]}),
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


@given(misfitting(ITEMS))
def test_no_object_breaks_the_reader(item: dict[str, Any]) -> None:
    list(Own().item(item) or ())
