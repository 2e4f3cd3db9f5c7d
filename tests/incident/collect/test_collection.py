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
from meshlab.incident.collect.collection import MANIFEST, Collected, Outcome, Result
from meshlab.incident.collect.collectors.interface import Holder, Nothing, Piece, Sources
from meshlab.incident.collect.files import opened
from meshlab.incident.collect.observe.probes import Refused, Silent
from meshlab.model import Topology
from support.clock import PATIENCE_S

Fetch = Callable[[], Iterable[bytes]]


def never() -> Iterator[bytes]:
    threading.Event().wait()
    yield b"late"


def beginning(end: Fetch) -> Fetch:
    """Return a fetch function that yields one line and then delegates to `end`."""

    def fetch() -> Iterator[bytes]:
        yield b"first line\n"
        yield from end()

    return fetch


def raising(error: Exception) -> Fetch:
    def fetch() -> Iterator[bytes]:
        raise error
        yield b""

    return fetch


def holder(name: str, **pieces: Fetch) -> Holder:
    return Holder(
        name,
        lambda: [
            Piece(description, f"{name}/{description}.log", fetch) for description, fetch in pieces.items()
        ],
    )


@pytest.fixture
def gather(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Callable[..., dict[str, Result]]:
    """A function that collects into `tmp_path` and returns the results by artifact."""

    def run(*holders: Holder, within_s: float = 60.0) -> dict[str, Result]:
        monkeypatch.setattr(collecting, "COLLECTORS", (lambda sources: holders,))
        results: Collected = collecting.collect(Sources(cluster), tmp_path, within_s=within_s)
        return {result.what: result for result in results.results}

    return run


def test_who_hangs_is_left_behind_and_all_others_complete(gather, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(collecting, "ANSWER_S", 0.3)
    results = gather(
        holder("master-1", hangs=never, breaks_off=beginning(never), dmesg=lambda: [b"linux\n"]),
        Holder("master-2", lambda: never()),  # type: ignore[arg-type, return-value]
        holder("master-3", etcd=lambda: [b"a leader\n"]),
    )
    assert results["hangs"].outcome is Outcome.SILENT
    assert results["breaks_off"].outcome is Outcome.CUT_SHORT
    assert (tmp_path / "master-1/breaks_off.log").read_bytes() == b"first line\n"
    assert results["all of master-2"].outcome is Outcome.SILENT
    assert results["dmesg"].outcome is results["etcd"].outcome is Outcome.GOT


@pytest.mark.parametrize(
    ("fetch", "outcome", "why"),
    [
        (raising(ValueError("bad protobuf")), Outcome.REFUSED, "ValueError: bad protobuf"),
        (raising(Refused("HTTP 403")), Outcome.REFUSED, "HTTP 403"),
        (raising(Silent("no answer in time")), Outcome.SILENT, "no answer in time"),
        (raising(Nothing("it never ran")), Outcome.EMPTY, "it never ran"),
        (lambda: [], Outcome.EMPTY, ""),
        (lambda: [b""], Outcome.EMPTY, ""),
        (beginning(raising(Silent("gone"))), Outcome.CUT_SHORT, "gone"),
        (lambda: 7, Outcome.REFUSED, "TypeError: 'int' object is not iterable"),
        (lambda: ["text"], Outcome.REFUSED, "TypeError"),
    ],
)
def test_whatever_an_answer_ends_in_is_named(gather, fetch: Fetch, outcome: Outcome, why: str) -> None:
    results = gather(holder("one", asked=fetch, other=lambda: [b"said\n"]))
    assert (results["asked"].outcome, results["other"].outcome) == (outcome, Outcome.GOT)
    assert why in results["asked"].why


def test_of_a_long_log_the_end_is_kept_for_that_is_when_it_happened(gather, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(collecting, "MOST", 10)
    monkeypatch.setattr(collecting, "LONGEST", 4)
    results = gather(holder("one", log=lambda: [b"one\n", b"two\n", b"three\n", b"four\n"]))["log"]
    assert results.outcome is Outcome.CUT_SHORT and "only its last" in results.why
    assert (tmp_path / "one/log.log").read_bytes() == b"four\n"


def test_of_a_secret_whose_beginning_was_left_out_nothing_is_kept(gather, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(collecting, "MOST", 30)
    monkeypatch.setattr(collecting, "LONGEST", 60)
    key = [b"-----BEGIN PRIVATE KEY-----\n", *[b"MC4CAQAwBQYDK2VwBCIE\n"] * 3, b"-----END PRIVATE KEY-----\n"]
    size = gather(holder("one", log=lambda: [*key, *[b"said\n"] * 6]))["log"].size
    content = (tmp_path / "one/log.log").read_bytes()
    assert set(content.splitlines()) == {b"said"} and len(content) == size


def test_what_a_holder_told_of_before_it_fell_silent_is_asked_for(gather) -> None:
    def pieces() -> Iterator[Piece]:
        yield Piece("early", "early.log", lambda: [b"said\n"])
        raise Silent("gone")

    results = gather(Holder("master-1", pieces))
    assert results["early"].outcome is Outcome.GOT
    assert results["the rest of master-1"] == Result(
        "master-1", "the rest of master-1", "", Outcome.CUT_SHORT, why="gone"
    )


@pytest.mark.timeout(PATIENCE_S)
def test_all_of_it_ends_in_time_though_everybody_hangs(gather, monkeypatch: pytest.MonkeyPatch) -> None:
    # waiting for any request would time out the test
    monkeypatch.setattr(collecting, "ANSWER_S", 2 * PATIENCE_S)
    results = gather(
        *(holder(f"m{n}", **{f"log{n}-{i}": never for i in range(9)}) for n in range(9)), within_s=0.5
    )
    assert {result.outcome for result in results.values()} == {Outcome.SILENT, Outcome.CUT_SHORT}
    assert "skipped: the time limit was reached" in {result.why for result in results.values()}


def test_an_interrupt_keeps_what_has_come(gather, tmp_path) -> None:
    started = threading.Event()

    def interrupts() -> Iterator[bytes]:
        started.wait()
        os.kill(os.getpid(), signal.SIGINT)
        yield from never()

    def slow() -> Iterator[bytes]:
        yield b"first line\n"
        started.set()
        yield from never()

    results = gather(holder("one", slow=slow), holder("two", interrupts=interrupts))
    assert (results["slow"].outcome, results["slow"].why) == (Outcome.CUT_SHORT, "interrupted")
    assert (tmp_path / "one/slow.log").read_bytes() == b"first line\n"
    assert (tmp_path / MANIFEST).exists()


def test_secrets_are_masked_in_files_and_in_reasons(gather, tmp_path) -> None:
    secret = "correct-horse-4711"
    results = gather(
        holder(
            "one",
            config=lambda: [b"pass", b"word: correct-horse", b"-4711\nport: 1\n"],
            refuses=raising(Refused(f"GET https://me:{secret}@example.org/ is forbidden")),
        )
    )
    assert (tmp_path / "one/config.log").read_bytes() == b"password: xxxxxxxxxxxxxxxxxx\nport: 1\n"
    assert dict(results["config"].masked) == {"password": 1}
    assert not any(secret.encode() in file.read_bytes() for file in tmp_path.rglob("*") if file.is_file())


def test_a_name_from_the_live_side_leads_out_of_the_folder_nowhere(gather, tmp_path) -> None:
    gather(Holder("one", lambda: [Piece("log", "../../etc/passwd", lambda: [b"x\n"])]))
    assert (tmp_path / "etc/passwd").read_bytes() == b"x\n"


def test_a_disk_that_is_full_is_said(gather, tmp_path) -> None:
    (tmp_path / "one").write_text("a file where a folder must be")
    results = gather(holder("one", log=lambda: [b"x\n"]), holder("two", log2=lambda: [b"x\n"]))
    assert results["log"].outcome is Outcome.REFUSED and "cannot be written" in results["log"].why
    assert results["log2"].outcome is Outcome.GOT


def test_the_manifest_tells_of_each_piece_and_is_no_evidence_itself(gather, tmp_path) -> None:
    gather(holder("one", log=lambda: [b"said\n"], gone=raising(Silent("no answer"))))
    manifest = json.loads((tmp_path / MANIFEST).read_text())
    assert [
        (result["file"], result["outcome"], result["size"], result["why"]) for result in manifest["pieces"]
    ] == [
        ("one/gone.log", "silent", 0, "no answer"),
        ("one/log.log", "got", 5, ""),
    ]
    sources = opened([tmp_path], tmp_path.parent / "incident")
    assert [source.name for source in sources] == ["one/log.log"]
    assert sources.not_read == [("one", "did not respond when asked for gone: no answer")]


def test_who_gave_nothing_is_missing_once_for_each_reason(gather, tmp_path) -> None:
    silent = raising(Silent("no answer"))
    cut = beginning(raising(Silent("gone")))
    gather(holder("one", a=silent, b=silent, c=raising(Refused("no rights")), d=cut, e=lambda: []))
    sources = opened([tmp_path], tmp_path.parent / "lacking")
    assert [source.name for source in sources] == ["one/d.log"]
    assert [result.why.partition(":")[0] for result in sources.not_read] == [
        "did not respond when asked for a and 1 more",
        "refused when asked for c",
        "was cut short when asked for d",
    ]


@pytest.mark.parametrize(
    "pieces", ["", "1}", "[1]}", '[{"outcome": []}]}', '[{"outcome": "silent"}]}', "[" * 9999], ids=len
)
def test_a_spoiled_manifest_is_said_to_be(pieces: str, tmp_path) -> None:
    (tmp_path / MANIFEST).write_text('{"format": "meshlab-collection-1", "pieces": ' + pieces)
    sources = opened([tmp_path / MANIFEST], tmp_path / "incident")
    assert list(sources) == []
    assert sources.not_read == [(MANIFEST, "is damaged, so gaps in the collection cannot be listed")]
