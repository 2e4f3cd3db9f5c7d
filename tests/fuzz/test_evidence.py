"""Tests that malformed log lines never abort ingestion. `evidence.py` fuzzes this at scale."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from evidence import file_of, sound, take

from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.pipeline import gather
from meshlab.incident.store.events import events

SOUND = {"level": "warn", "ts": "2026-03-04T10:26:22.6Z", "caller": "wal/wal.go:805", "msg": "slow fdatasync"}


def test_a_spoiled_file_of_each_reader_is_read() -> None:
    assert sound().keys() >= {reader.name for reader in READERS}
    assert take(b"".join(file_of(reader.name, 0, size=5_000) for reader in READERS))


@pytest.mark.parametrize(
    "line",
    [
        json.dumps(SOUND | {"ts": 1e18}),
        json.dumps(SOUND | {"ts": "9999-12-31T23:59:59.9Z"}),
        json.dumps(SOUND | {"took": "9" * 30 + "s"}),
        json.dumps(SOUND | {"took": "9" * 400 + ".5ms"}),
        f"2026-02-11 10:33:15.822471 I | raft: 3b9c6f21d07e5a84 became leader at term {'9' * 30}",
        f"2026-02-11 10:33:15.822471 I | raft: 3b9c6f21d07e5a84 became leader at term {'9' * 5000}",
    ],
    ids=["seconds", "year", "took", "took more than floats hold", "term", "term longer than Python reads"],
)
def test_a_number_that_cannot_be_costs_no_other_line_its_time(line: str, tmp_path: Path) -> None:
    (tmp_path / "etcd.log").write_text(f"{json.dumps(SOUND)}\n" + f"{line}\n" * 3)
    summary = gather([tmp_path / "etcd.log"], tmp_path / "incident").known
    assert "2026-02" < summary["from"] <= summary["to"] < "2026-04"
    (first,) = (event for event in events(tmp_path / "incident") if event["line"] == 1)
    assert "2026-03-04T10:26:20" < first["from"] <= first["to"] < "2026-03-04T10:26:25"
