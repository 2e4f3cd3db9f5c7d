"""`meshlab incident collect`: the time range, the summary and the output directory."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from command_line import CliResult

from meshlab.incident.collect import collection as collecting
from meshlab.incident.collect.collectors.interface import Artifact, ArtifactSource, LiveSources
from meshlab.incident.collect.observe.probes import NoResponseError
from meshlab.model import Topology

REFERENCE = "data/reference.yaml"


@pytest.fixture
def collection_requests(monkeypatch: pytest.MonkeyPatch) -> list[LiveSources]:
    """The requests received by two fake sources, of which one responds and one does not."""
    requests: list[LiveSources] = []

    @contextmanager
    def open_fake_sources(
        topology: Topology, target: object, since: float, **options: Any
    ) -> Iterator[LiveSources]:
        requests.append(LiveSources(topology, since, **options))
        yield requests[-1]

    def fail_to_respond() -> Iterator[Artifact]:
        raise NoResponseError("no answer from 10.20.2.11")
        yield

    fake_sources = (
        ArtifactSource("master-1", lambda: [Artifact("log", "etcd-master-1.log", lambda: [b"said\n"])]),
        ArtifactSource("master-2", fail_to_respond),
    )
    monkeypatch.setattr("meshlab.incident.collect.systems.open_live_sources", open_fake_sources)
    monkeypatch.setattr("meshlab.commands.incidents.collecting.resolve_target", lambda *_: None)
    monkeypatch.setattr(collecting, "COLLECTORS", (lambda sources: fake_sources,))
    return requests


def test_summary_lists_outcome_per_source(
    meshlab: Callable[..., CliResult], collection_requests: list[LiveSources], tmp_path: Path
) -> None:
    folder = tmp_path / "bundle"
    result = meshlab("incident", "collect", REFERENCE, "--since", "90m", "-o", str(folder))
    assert result.returncode == 0, result.stderr
    rows = [line.split() for line in result.stdout.splitlines()]
    assert ["master-1", "got", "1", "5", "B"] in rows
    assert ["master-2", "silent", "1", "no", "answer", "from", "10.20.2.11"] in rows
    assert f"meshlab incident ingest {folder}" in result.stdout
    assert collection_requests[0].since == pytest.approx(time.time() - 5400, abs=600)

    again = meshlab("incident", "collect", REFERENCE, "-o", str(folder))
    assert again.returncode == 2 and "not empty" in again.stderr
    manifest = meshlab("incident", "collect", REFERENCE, "-o", str(tmp_path / "other"), "--json").document
    assert [artifact["outcome"] for artifact in manifest["pieces"]] == ["got", "silent"]


def test_since_accepts_timestamp_with_zone(
    meshlab: Callable[..., CliResult], collection_requests: list[LiveSources], tmp_path: Path
) -> None:
    meshlab(
        "incident", "collect", REFERENCE, "--since", "2026-11-28T03:00:00+02:00", "-o", str(tmp_path / "b")
    )
    assert collection_requests[0].since == 1_795_827_600.0


@pytest.mark.parametrize(
    ("since", "message"),
    [
        ("yesterday", "not a duration"),
        ("0s", "positive duration"),
        ("2026-11-28T03:00:00", "no time zone"),
        ("2199-01-01T00:00:00Z", "in the future"),
    ],
)
def test_invalid_since_is_rejected_before_collecting(
    meshlab: Callable[..., CliResult],
    collection_requests: list[LiveSources],
    tmp_path: Path,
    since: str,
    message: str,
) -> None:
    result = meshlab("incident", "collect", REFERENCE, "--since", since, "-o", str(tmp_path / "b"))
    assert result.returncode == 2 and message in result.stderr
    assert not collection_requests and not (tmp_path / "b").exists()


def test_empty_collection_exits_with_3(
    meshlab: Callable[..., CliResult],
    collection_requests: list[LiveSources],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(collecting, "COLLECTORS", ())
    result = meshlab("incident", "collect", REFERENCE, "-o", str(tmp_path / "b"))
    assert result.returncode == 3 and "manifest.json" in result.stderr
