"""`meshlab incident collect`: the time range, the summary and the output directory."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from command_line import Done

from meshlab.incident.collect import collection as collecting
from meshlab.incident.collect.collectors.interface import Holder, Piece, Sources
from meshlab.incident.collect.observe.probes import Silent
from meshlab.model import Topology

REFERENCE = "data/reference.yaml"


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[Sources]:
    """The requests received by two fake sources, of which one responds and one does not."""
    requests: list[Sources] = []

    @contextmanager
    def open_fake_sources(topology: Topology, target: object, since: float, **more: Any) -> Iterator[Sources]:
        requests.append(Sources(topology, since, **more))
        yield requests[-1]

    def fail_to_respond() -> Iterator[Piece]:
        raise Silent("no answer from 10.20.2.11")
        yield

    fake_sources = (
        Holder("master-1", lambda: [Piece("log", "etcd-master-1.log", lambda: [b"said\n"])]),
        Holder("master-2", fail_to_respond),
    )
    monkeypatch.setattr("meshlab.incident.collect.systems.reached", open_fake_sources)
    monkeypatch.setattr("meshlab.commands.incidents.collecting.target_of", lambda *_: None)
    monkeypatch.setattr(collecting, "COLLECTORS", (lambda sources: fake_sources,))
    return requests


def test_who_gave_what_and_who_did_not_is_told(
    meshlab: Callable[..., Done], asked: list[Sources], tmp_path: Path
) -> None:
    folder = tmp_path / "bundle"
    result = meshlab("incident", "collect", REFERENCE, "--since", "90m", "-o", str(folder))
    assert result.returncode == 0, result.stderr
    rows = [line.split() for line in result.stdout.splitlines()]
    assert ["master-1", "got", "1", "5", "B"] in rows
    assert ["master-2", "silent", "1", "no", "answer", "from", "10.20.2.11"] in rows
    assert f"meshlab incident ingest {folder}" in result.stdout
    assert asked[0].since == pytest.approx(time.time() - 5400, abs=600)

    again = meshlab("incident", "collect", REFERENCE, "-o", str(folder))
    assert again.returncode == 2 and "not empty" in again.stderr
    manifest = meshlab("incident", "collect", REFERENCE, "-o", str(tmp_path / "other"), "--json").document
    assert [artifact["outcome"] for artifact in manifest["pieces"]] == ["got", "silent"]


def test_a_time_is_taken_as_it_is_written(
    meshlab: Callable[..., Done], asked: list[Sources], tmp_path: Path
) -> None:
    meshlab(
        "incident", "collect", REFERENCE, "--since", "2026-11-28T03:00:00+02:00", "-o", str(tmp_path / "b")
    )
    assert asked[0].since == 1_795_827_600.0


@pytest.mark.parametrize(
    ("since", "message"),
    [
        ("yesterday", "not a duration"),
        ("0s", "positive duration"),
        ("2026-11-28T03:00:00", "no time zone"),
        ("2199-01-01T00:00:00Z", "in the future"),
    ],
)
def test_a_time_that_is_none_is_refused_before_anybody_is_asked(
    meshlab: Callable[..., Done], asked: list[Sources], tmp_path: Path, since: str, message: str
) -> None:
    result = meshlab("incident", "collect", REFERENCE, "--since", since, "-o", str(tmp_path / "b"))
    assert result.returncode == 2 and message in result.stderr
    assert not asked and not (tmp_path / "b").exists()


def test_where_nobody_has_anything_the_live_side_failed(
    meshlab: Callable[..., Done], asked: list[Sources], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(collecting, "COLLECTORS", ())
    result = meshlab("incident", "collect", REFERENCE, "-o", str(tmp_path / "b"))
    assert result.returncode == 3 and "manifest.json" in result.stderr
