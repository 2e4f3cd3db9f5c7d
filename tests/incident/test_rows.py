"""Tests of evidence rows: machine names, citations, time bounds and storage."""

from __future__ import annotations

import json
import math
from pathlib import Path

import pytest

from meshlab.incident.pipeline import analyse_files
from meshlab.incident.store.rows import EvidenceRow, read_rows, sort_rows, to_timeline_events, write_rows

MEMBERS = {"8e9e05c52164694d": "master-1", "3b9c6f21d07e5a84": "master-2"}


def make_raft_line(msg: str) -> str:
    return (
        json.dumps({"level": "info", "ts": "2026-11-23T19:00:00.250Z", "logger": "raft", "msg": msg}) + "\n"
    )


def read_logs(logs: Path) -> tuple[EvidenceRow, ...]:
    return analyse_files([logs], logs.parent / "incident", aliases=MEMBERS).incident.rows


@pytest.fixture
def logs(tmp_path: Path) -> Path:
    folder = tmp_path / "logs"
    folder.mkdir()
    (folder / "etcd-master-2.log").write_text(
        make_raft_line("hello")
        + make_raft_line("raft.node: 3b9c6f21d07e5a84 elected leader 8e9e05c52164694d at term 3")
    )
    return folder


def test_row_resolves_names_and_cites_its_line(logs: Path) -> None:
    [row] = read_logs(logs)
    assert (row.kind, row.component, row.keys["term"]) == ("leader-known", "master-2", 3)
    assert row.text == "raft.node: master-2 elected leader master-1 at term 3"
    assert row.evidence == "etcd-master-2.log:2"
    assert row.t_lo <= 1795460400.25 <= row.t_hi


def test_events_preserve_time_bounds(logs: Path, tmp_path: Path) -> None:
    rows = read_logs(logs)
    (event,) = to_timeline_events(rows, 1795460390.0)
    assert event.time == pytest.approx(10.25, abs=0.01)
    assert event.span == pytest.approx((rows[0].t_lo - 1795460390.0, rows[0].t_hi - 1795460390.0))
    write_rows(rows, tmp_path / "rows.jsonl")
    assert read_rows(tmp_path / "rows.jsonl") == rows == sort_rows(rows)


def test_undated_row_round_trips(tmp_path: Path) -> None:
    row = EvidenceRow(-math.inf, math.inf, "", "etcd", "nospace", "alarm NOSPACE", "status.txt", 4)
    write_rows([row], tmp_path / "rows.jsonl")
    assert read_rows(tmp_path / "rows.jsonl") == (row,)
    assert (row.dated, to_timeline_events([row], 0.0)) == (False, ())
