"""Test that a source that hangs, raises or returns garbage does not disrupt collection from others."""

from __future__ import annotations

import json
import os
import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest

from meshlab.incident.collect import collection as collecting
from meshlab.incident.collect.collection import MANIFEST, CollectedEvidence, FetchOutcome, FetchResult
from meshlab.incident.collect.collectors.interface import (
    Artifact,
    ArtifactNotFoundError,
    ArtifactSource,
    LiveSources,
)
from meshlab.incident.collect.files import open_evidence
from meshlab.incident.collect.observe.probes import NoResponseError, ProbeRefusedError
from meshlab.model import Topology
from support.clock import WAIT_TIMEOUT_S

Fetch = Callable[[], Iterable[bytes]]


def hang_forever() -> Iterator[bytes]:
    threading.Event().wait()
    yield b"late"


def prepend_first_line(end: Fetch) -> Fetch:
    """Return a fetch function that yields one line and then delegates to `end`."""

    def fetch() -> Iterator[bytes]:
        yield b"first line\n"
        yield from end()

    return fetch


def fail_with(error: Exception) -> Fetch:
    def fetch() -> Iterator[bytes]:
        raise error
        yield b""

    return fetch


def make_source(name: str, **pieces: Fetch) -> ArtifactSource:
    return ArtifactSource(
        name,
        lambda: [
            Artifact(description, f"{name}/{description}.log", fetch) for description, fetch in pieces.items()
        ],
    )


@pytest.fixture
def run_collection(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Callable[..., dict[str, FetchResult]]:
    """A function that collects into `tmp_path` and returns the results by artifact."""

    def run(*artifact_sources: ArtifactSource, within_s: float = 60.0) -> dict[str, FetchResult]:
        monkeypatch.setattr(collecting, "COLLECTORS", (lambda sources: artifact_sources,))
        results: CollectedEvidence = collecting.collect(LiveSources(cluster), tmp_path, within_s=within_s)
        return {result.what: result for result in results.results}

    return run


def test_hung_source_does_not_block_others(run_collection, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(collecting, "REQUEST_TIMEOUT_S", 0.3)
    results = run_collection(
        make_source(
            "master-1",
            hangs=hang_forever,
            breaks_off=prepend_first_line(hang_forever),
            dmesg=lambda: [b"linux\n"],
        ),
        ArtifactSource("master-2", lambda: hang_forever()),  # type: ignore[arg-type, return-value]
        make_source("master-3", etcd=lambda: [b"a leader\n"]),
    )
    assert results["hangs"].outcome is FetchOutcome.SILENT
    assert results["breaks_off"].outcome is FetchOutcome.CUT_SHORT
    assert (tmp_path / "master-1/breaks_off.log").read_bytes() == b"first line\n"
    assert results["all of master-2"].outcome is FetchOutcome.SILENT
    assert results["dmesg"].outcome is results["etcd"].outcome is FetchOutcome.GOT


@pytest.mark.parametrize(
    ("fetch", "outcome", "why"),
    [
        (fail_with(ValueError("bad protobuf")), FetchOutcome.REFUSED, "ValueError: bad protobuf"),
        (fail_with(ProbeRefusedError("HTTP 403")), FetchOutcome.REFUSED, "HTTP 403"),
        (fail_with(NoResponseError("no answer in time")), FetchOutcome.SILENT, "no answer in time"),
        (fail_with(ArtifactNotFoundError("it never ran")), FetchOutcome.EMPTY, "it never ran"),
        (lambda: [], FetchOutcome.EMPTY, ""),
        (lambda: [b""], FetchOutcome.EMPTY, ""),
        (prepend_first_line(fail_with(NoResponseError("gone"))), FetchOutcome.CUT_SHORT, "gone"),
        (lambda: 7, FetchOutcome.REFUSED, "TypeError: 'int' object is not iterable"),
        (lambda: ["text"], FetchOutcome.REFUSED, "TypeError"),
    ],
)
def test_fetch_outcomes_are_classified(run_collection, fetch: Fetch, outcome: FetchOutcome, why: str) -> None:
    results = run_collection(make_source("one", asked=fetch, other=lambda: [b"said\n"]))
    assert (results["asked"].outcome, results["other"].outcome) == (outcome, FetchOutcome.GOT)
    assert why in results["asked"].why


def test_long_log_keeps_its_end(run_collection, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(collecting, "MAX_ARTIFACT_BYTES", 10)
    monkeypatch.setattr(collecting, "MAX_SECRET_BYTES", 4)
    results = run_collection(make_source("one", log=lambda: [b"one\n", b"two\n", b"three\n", b"four\n"]))[
        "log"
    ]
    assert results.outcome is FetchOutcome.CUT_SHORT and "only its last" in results.why
    assert (tmp_path / "one/log.log").read_bytes() == b"four\n"


def test_truncation_does_not_leak_partial_secret(run_collection, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(collecting, "MAX_ARTIFACT_BYTES", 30)
    monkeypatch.setattr(collecting, "MAX_SECRET_BYTES", 60)
    key = [b"-----BEGIN PRIVATE KEY-----\n", *[b"MC4CAQAwBQYDK2VwBCIE\n"] * 3, b"-----END PRIVATE KEY-----\n"]
    size = run_collection(make_source("one", log=lambda: [*key, *[b"said\n"] * 6]))["log"].size
    content = (tmp_path / "one/log.log").read_bytes()
    assert set(content.splitlines()) == {b"said"} and len(content) == size


def test_artifacts_listed_before_failure_are_fetched(run_collection) -> None:
    def pieces() -> Iterator[Artifact]:
        yield Artifact("early", "early.log", lambda: [b"said\n"])
        raise NoResponseError("gone")

    results = run_collection(ArtifactSource("master-1", pieces))
    assert results["early"].outcome is FetchOutcome.GOT
    assert results["the rest of master-1"] == FetchResult(
        "master-1", "the rest of master-1", "", FetchOutcome.CUT_SHORT, why="gone"
    )


@pytest.mark.timeout(WAIT_TIMEOUT_S)
def test_deadline_holds_when_all_sources_hang(run_collection, monkeypatch: pytest.MonkeyPatch) -> None:
    # waiting for any request would time out the test
    monkeypatch.setattr(collecting, "REQUEST_TIMEOUT_S", 2 * WAIT_TIMEOUT_S)
    results = run_collection(
        *(make_source(f"m{n}", **{f"log{n}-{i}": hang_forever for i in range(9)}) for n in range(9)),
        within_s=0.5,
    )
    assert {result.outcome for result in results.values()} == {FetchOutcome.SILENT, FetchOutcome.CUT_SHORT}
    assert "skipped: the time limit was reached" in {result.why for result in results.values()}


def test_interrupt_keeps_partial_data(run_collection, tmp_path) -> None:
    started = threading.Event()

    def interrupts() -> Iterator[bytes]:
        started.wait()
        os.kill(os.getpid(), signal.SIGINT)
        yield from hang_forever()

    def slow() -> Iterator[bytes]:
        yield b"first line\n"
        started.set()
        yield from hang_forever()

    results = run_collection(make_source("one", slow=slow), make_source("two", interrupts=interrupts))
    assert (results["slow"].outcome, results["slow"].why) == (FetchOutcome.CUT_SHORT, "interrupted")
    assert (tmp_path / "one/slow.log").read_bytes() == b"first line\n"
    assert (tmp_path / MANIFEST).exists()


def test_secrets_are_masked_in_files_and_in_reasons(run_collection, tmp_path) -> None:
    secret = "correct-horse-4711"
    results = run_collection(
        make_source(
            "one",
            config=lambda: [b"pass", b"word: correct-horse", b"-4711\nport: 1\n"],
            refuses=fail_with(ProbeRefusedError(f"GET https://me:{secret}@example.org/ is forbidden")),
        )
    )
    assert (tmp_path / "one/config.log").read_bytes() == b"password: xxxxxxxxxxxxxxxxxx\nport: 1\n"
    assert dict(results["config"].masked) == {"password": 1}
    assert not any(secret.encode() in file.read_bytes() for file in tmp_path.rglob("*") if file.is_file())


def test_artifact_path_cannot_escape_folder(run_collection, tmp_path) -> None:
    run_collection(ArtifactSource("one", lambda: [Artifact("log", "../../etc/passwd", lambda: [b"x\n"])]))
    assert (tmp_path / "etc/passwd").read_bytes() == b"x\n"


def test_write_failure_is_reported(run_collection, tmp_path) -> None:
    (tmp_path / "one").write_text("a file where a folder must be")
    results = run_collection(
        make_source("one", log=lambda: [b"x\n"]), make_source("two", log2=lambda: [b"x\n"])
    )
    assert results["log"].outcome is FetchOutcome.REFUSED and "cannot be written" in results["log"].why
    assert results["log2"].outcome is FetchOutcome.GOT


def test_manifest_lists_artifacts_and_is_not_imported(run_collection, tmp_path) -> None:
    run_collection(make_source("one", log=lambda: [b"said\n"], gone=fail_with(NoResponseError("no answer"))))
    manifest = json.loads((tmp_path / MANIFEST).read_text())
    assert [
        (result["file"], result["outcome"], result["size"], result["why"]) for result in manifest["pieces"]
    ] == [
        ("one/gone.log", "silent", 0, "no answer"),
        ("one/log.log", "got", 5, ""),
    ]
    sources = open_evidence([tmp_path], tmp_path.parent / "incident")
    assert [source.name for source in sources] == ["one/log.log"]
    assert sources.not_read == [("one", "did not respond when asked for gone: no answer")]


def test_missing_evidence_is_grouped_by_reason(run_collection, tmp_path) -> None:
    silent = fail_with(NoResponseError("no answer"))
    cut = prepend_first_line(fail_with(NoResponseError("gone")))
    run_collection(
        make_source(
            "one", a=silent, b=silent, c=fail_with(ProbeRefusedError("no rights")), d=cut, e=lambda: []
        )
    )
    sources = open_evidence([tmp_path], tmp_path.parent / "lacking")
    assert [source.name for source in sources] == ["one/d.log"]
    assert [result.reason.partition(":")[0] for result in sources.not_read] == [
        "did not respond when asked for a and 1 more",
        "refused when asked for c",
        "was cut short when asked for d",
    ]


@pytest.mark.parametrize(
    "pieces", ["", "1}", "[1]}", '[{"outcome": []}]}', '[{"outcome": "silent"}]}', "[" * 9999], ids=len
)
def test_corrupt_manifest_is_reported(pieces: str, tmp_path) -> None:
    (tmp_path / MANIFEST).write_text('{"format": "meshlab-collection-1", "pieces": ' + pieces)
    sources = open_evidence([tmp_path / MANIFEST], tmp_path / "incident")
    assert list(sources) == []
    assert sources.not_read == [(MANIFEST, "is damaged, so gaps in the collection cannot be listed")]
