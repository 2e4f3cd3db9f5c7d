"""Tests of the pipeline from a folder of logs to a stored incident."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fakes.probe_samples import write_leader_failure
from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident.pipeline import SUMMARY_FILE, analyse_files, load_summary, read_incident
from meshlab.incident.record import SAMPLES_FILE, Incident, begin_recording
from meshlab.incident.serialization import to_json
from meshlab.incident.store.events import iter_events
from meshlab.model import InputError
from meshlab.model.spec import reference
from support.log_reports import build_log_report, render_markdown

STATUS_TABLE = """\
+----------------+------------------+---------+---------+-----------+-------------------------------+
|    ENDPOINT    |        ID        | VERSION | DB SIZE | RAFT TERM |            ERRORS             |
+----------------+------------------+---------+---------+-----------+-------------------------------+
| 10.8.0.1:2379  | c1aa0e7f3b52d804 |  3.5.21 |  20 MB  |         9 |                               |
| 10.8.0.2:2379  | 5e7d20b94c16fa33 |  3.5.21 | 8.0 GB  |         9 | memberID:6808634191871670835 alarm:NOSPACE|
+----------------+------------------+---------+---------+-----------+-------------------------------+
"""
MEMBERS = """\
c1aa0e7f3b52d804, started, cp-1, https://10.8.0.1:2380, https://10.8.0.1:2379, false
5e7d20b94c16fa33, started, cp-2, https://10.8.0.2:2380, https://10.8.0.2:2379, false
"""
LOG = "2026-05-01 10:00:07.250000 W | etcdserver: alarm NOSPACE raised by peer 5e7d20b94c16fa33\n"


@pytest.fixture
def input_dir(tmp_path: Path) -> Path:
    folder = tmp_path / "saved"
    folder.mkdir()
    for name, text in (("status.txt", STATUS_TABLE), ("members.txt", MEMBERS), ("etcd-cp-2.log", LOG)):
        (folder / name).write_text(text)
    (folder / "photo.png").write_bytes(b"\x89PNG\r\n\x1a\n" + bytes(200))
    return folder


def test_findings_use_machine_names(input_dir: Path, tmp_path: Path) -> None:
    result = analyse_files([input_dir], tmp_path / "incident")
    (finding,) = [entry for entry in result.findings if entry.kind == "nospace"]
    assert (finding.component, "cp-2" in finding.text, "fragment" in finding.text) == ("etcd", True, True)
    assert finding.start[0] <= 1777629607.25 <= finding.start[1]
    assert {machine.name for machine in result.incident.topology.machines} == {"cp-1", "cp-2"}
    assert [entry for entry in result.incident.not_collected if entry.startswith("photo.png")]


def test_stored_incident_round_trips(input_dir: Path, tmp_path: Path) -> None:
    original = analyse_files([input_dir], tmp_path / "incident").incident
    loaded = Incident.load(tmp_path / "incident")
    assert (loaded.timeline, loaded.rows, loaded.topology.machines) == (
        original.timeline,
        original.rows,
        original.topology.machines,
    )


def test_events_include_original_lines(input_dir: Path, tmp_path: Path) -> None:
    analyse_files([input_dir], tmp_path / "incident")
    all_events = list(iter_events(tmp_path / "incident"))
    (raised,) = [event for event in all_events if event["file"] == "etcd-cp-2.log"]
    assert (raised["raw"], raised["line"], raised["component"]) == (LOG.rstrip(), 1, "cp-2")
    undated = [event for event in all_events if event["from"] is None]
    assert {event["file"] for event in undated} == {"status.txt", "members.txt"}


def test_recording_is_not_overwritten(input_dir: Path, tmp_path: Path) -> None:
    (tmp_path / SAMPLES_FILE).write_text('{"format": "meshlab-samples-1"}\n')
    with pytest.raises(InputError, match="-o FOLDER"):
        analyse_files([input_dir], tmp_path)
    assert [path.name for path in tmp_path.iterdir() if path != input_dir] == [SAMPLES_FILE]


def test_recording_replaces_imported_incident(input_dir: Path, tmp_path: Path) -> None:
    """`observe` and `ingest` share a default output folder."""
    analyse_files([input_dir], tmp_path / "incident")
    begin_recording(tmp_path / "incident", reference(), "night", {})
    incident = read_incident(write_leader_failure(tmp_path / "incident"))
    assert incident.recorded_timeline is not None
    assert {row.source for row in incident.rows} == {"logs/etcd-master-2.log"}


def test_stored_summary_is_read_as_written_despite_keys_of_a_later_release(
    input_dir: Path, tmp_path: Path
) -> None:
    written = analyse_files([input_dir], tmp_path / "incident").summary
    file = tmp_path / "incident" / SUMMARY_FILE
    document = json.loads(file.read_text())
    assert document["findings"] and to_json(load_summary(file.parent)) == document
    file.write_text(json.dumps({**document, "added_later": True}))
    assert load_summary(file.parent) == written


def test_corrupt_summary_raises_input_error(input_dir: Path, tmp_path: Path) -> None:
    analyse_files([input_dir], tmp_path / "incident")
    summary = json.loads((tmp_path / "incident" / SUMMARY_FILE).read_text())
    (tmp_path / "incident" / SUMMARY_FILE).write_text(json.dumps({**summary, "findings": None}))
    with pytest.raises(InputError, match=r"gathered\.json.*: findings .*incident ingest"):
        load_summary(tmp_path / "incident")


def test_clock_contradiction_cites_both_lines(tmp_path: Path) -> None:
    """One member's clock is set back by ten minutes between two elections."""
    for name, member, minutes in (
        ("cp-1", "a1" * 8, "20 14"),
        ("cp-2", "b2" * 8, "20 24"),
        ("cp-3", "c3" * 8, "20 24"),
    ):
        lines = []
        for term, minute in enumerate(minutes.split(), 7):
            log = "[logterm: 6, index: 41"
            vote = f"{log}, vote: 0] cast MsgVote for {'b2' * 8} {log}]"
            message = f"{member} {'became candidate' if name == 'cp-2' else vote} at term {term}"
            lines.append(
                json.dumps({"level": "info", "ts": f"2026-05-01T10:{minute}:00.000Z", "msg": message})
            )
        (tmp_path / f"etcd-{name}.log").write_text("\n".join(lines))
    result = analyse_files(sorted(tmp_path.glob("*.log")), tmp_path / "incident")
    message = result.to_dict()["contradictions"][0]
    assert "etcd-cp-1.log:1" in message and "etcd-cp-1.log:2" in message
    assert "contradicts" in format_diagnosis(result.summary, verbose=True)
    assert "contradicts" in render_markdown(build_log_report(result.incident, result.summary))
