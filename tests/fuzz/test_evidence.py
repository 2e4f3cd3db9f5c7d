"""Tests that malformed log lines never abort ingestion. `evidence.py` fuzzes this at scale."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from evidence import collect_valid_samples, generate_file, ingest

from meshlab.importers.snapshot import Detail
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.pipeline import analyse_files
from meshlab.incident.store.events import iter_events

VALID_RECORD = {
    "level": "warn",
    "ts": "2026-03-04T10:26:22.6Z",
    "caller": "wal/wal.go:805",
    "msg": "slow fdatasync",
}


def test_mutated_logs_are_ingested() -> None:
    assert collect_valid_samples().keys() >= {reader.name for reader in READERS}
    assert ingest(b"".join(generate_file(reader.name, 0, size=5_000) for reader in READERS))


@pytest.mark.parametrize(
    "line",
    [
        json.dumps(VALID_RECORD | {"ts": 1e18}),
        json.dumps(VALID_RECORD | {"ts": "9999-12-31T23:59:59.9Z"}),
        json.dumps(VALID_RECORD | {"took": "9" * 30 + "s"}),
        json.dumps(VALID_RECORD | {"took": "9" * 400 + ".5ms"}),
        f"2026-02-11 10:33:15.822471 I | raft: 3b9c6f21d07e5a84 became leader at term {'9' * 30}",
        f"2026-02-11 10:33:15.822471 I | raft: 3b9c6f21d07e5a84 became leader at term {'9' * 5000}",
    ],
    ids=["seconds", "year", "took", "took more than floats hold", "term", "term longer than Python reads"],
)
def test_extreme_number_does_not_skew_other_timestamps(line: str, tmp_path: Path) -> None:
    (tmp_path / "etcd.log").write_text(f"{json.dumps(VALID_RECORD)}\n" + f"{line}\n" * 3)
    summary = analyse_files([tmp_path / "etcd.log"], tmp_path / "incident").to_dict()
    assert "2026-02" < summary["from"] <= summary["to"] < "2026-04"
    (first,) = (event for event in iter_events(tmp_path / "incident") if event["line"] == 1)
    assert "2026-03-04T10:26:20" < first["from"] <= first["to"] < "2026-03-04T10:26:25"


@pytest.mark.parametrize("value", [["a"], {"a": 1}], ids=["list", "mapping"])
def test_a_collection_in_place_of_a_string_is_ingested(value: object) -> None:
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "backup", "controller": True}
    metadata = {"name": "backup-x", "namespace": "vault", "ownerReferences": [owner]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": {"phase": value}}
    member = {"metadata": {"name": "master-1"}, "status": {"listed": True, "id": value}}
    record = {"kind": "EtcdMember", "file": "", "line": 1, "detail": max(Detail).value, "data": member}
    assert ingest(json.dumps(pod).encode())
    assert ingest(json.dumps(record).encode())
