"""`meshlab incident collect`: how far back, what a person is told, and where it refuses to write."""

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
    """Two holders in place of the live systems: one answers, one is silent. Gives what they were asked with."""
    seen: list[Sources] = []

    @contextmanager
    def reached(topology: Topology, target: object, since: float, **more: Any) -> Iterator[Sources]:
        seen.append(Sources(topology, since, **more))
        yield seen[-1]

    def gone() -> Iterator[Piece]:
        raise Silent("no answer from 10.20.2.11")
        yield

    holders = (
        Holder("master-1", lambda: [Piece("log", "etcd-master-1.log", lambda: [b"said\n"])]),
        Holder("master-2", gone),
    )
    monkeypatch.setattr("meshlab.incident.collect.systems.reached", reached)
    monkeypatch.setattr("meshlab.commands.incidents.collecting.target_of", lambda *_: None)
    monkeypatch.setattr(collecting, "COLLECTORS", (lambda sources: holders,))
    return seen


def test_who_gave_what_and_who_did_not_is_told(
    meshlab: Callable[..., Done], asked: list[Sources], tmp_path: Path
) -> None:
    folder = tmp_path / "bundle"
    done = meshlab("incident", "collect", REFERENCE, "--since", "90m", "-o", str(folder))
    assert done.returncode == 0, done.stderr
    rows = [line.split() for line in done.stdout.splitlines()]
    assert ["master-1", "got", "1", "5", "B"] in rows
    assert ["master-2", "silent", "1", "no", "answer", "from", "10.20.2.11"] in rows
    assert f"meshlab incident ingest {folder}" in done.stdout
    assert asked[0].since == pytest.approx(time.time() - 5400, abs=600)

    again = meshlab("incident", "collect", REFERENCE, "-o", str(folder))
    assert again.returncode == 2 and "not empty" in again.stderr
    whole = meshlab("incident", "collect", REFERENCE, "-o", str(tmp_path / "other"), "--json").document
    assert [one["outcome"] for one in whole["pieces"]] == ["got", "silent"]


def test_a_time_is_taken_as_it_is_written(
    meshlab: Callable[..., Done], asked: list[Sources], tmp_path: Path
) -> None:
    meshlab(
        "incident", "collect", REFERENCE, "--since", "2026-11-28T03:00:00+02:00", "-o", str(tmp_path / "b")
    )
    assert asked[0].since == 1_795_827_600.0


@pytest.mark.parametrize(
    ("since", "why"),
    [
        ("yesterday", "not a duration"),
        ("0s", "positive duration"),
        ("2026-11-28T03:00:00", "no time zone"),
        ("2199-01-01T00:00:00Z", "in the future"),
    ],
)
def test_a_time_that_is_none_is_refused_before_anybody_is_asked(
    meshlab: Callable[..., Done], asked: list[Sources], tmp_path: Path, since: str, why: str
) -> None:
    done = meshlab("incident", "collect", REFERENCE, "--since", since, "-o", str(tmp_path / "b"))
    assert done.returncode == 2 and why in done.stderr
    assert not asked and not (tmp_path / "b").exists()


def test_where_nobody_has_anything_the_live_side_failed(
    meshlab: Callable[..., Done], asked: list[Sources], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(collecting, "COLLECTORS", ())
    done = meshlab("incident", "collect", REFERENCE, "-o", str(tmp_path / "b"))
    assert done.returncode == 3 and "manifest.json" in done.stderr
