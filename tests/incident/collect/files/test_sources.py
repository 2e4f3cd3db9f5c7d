"""Test importing files into an incident folder and reporting skipped inputs."""

from __future__ import annotations

import bz2
import gzip
import hashlib
import json
import lzma
import os
import tracemalloc
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pyarrow
import pytest
from made_archives import tar_of, zip_of

from meshlab.incident.collect.files import opened, opening
from meshlab.model import InputError

LINE = b'{"level":"warn","ts":"2026-03-04T10:26:22.623307Z","msg":"slow fdatasync","took":"2.1s"}\n'


def zstd(data: bytes) -> bytes:
    return pyarrow.compress(data, codec="zstd", asbytes=True)


def lz4(data: bytes) -> bytes:
    return pyarrow.compress(data, codec="lz4", asbytes=True)


def test_files_folders_and_archives_are_named_from_there_on(case: Path, read: Callable) -> None:
    (case / "deep" / "er").mkdir(parents=True)
    (case / "deep" / "er" / "a.log").write_text("a")
    (case / "support.zip").write_bytes(zip_of({"10.20.1.11/dmesg.log": b"z"}))
    (case / "old.tgz").write_bytes(tar_of({"var/log/b.log": b"t"}))
    single = case.parent / "single.txt"
    single.write_text("s")
    result = read(case, single)
    assert result.texts == {
        "deep/er/a.log": "a",
        "support.zip/10.20.1.11/dmesg.log": "z",
        "old.tgz/var/log/b.log": "t",
        "single.txt": "s",
    }
    assert not result.why


def test_a_copy_is_where_its_name_says_and_has_the_digest_that_is_told(case: Path, read: Callable) -> None:
    (case / "etcd-master-1.log").write_bytes(LINE)
    [source] = read(case).sources
    copy = case.parent / "incident" / "sources" / "etcd-master-1.log"
    assert source.path == copy
    assert copy.read_bytes() == LINE
    assert source.digest == hashlib.sha256(LINE).hexdigest()
    assert source.size == len(LINE)
    assert source.about == {"machine": "master-1", "program": "etcd"}


@pytest.mark.parametrize("pack", [gzip.compress, bz2.compress, lzma.compress, zstd, lz4])
def test_a_packed_file_is_known_by_its_bytes_whatever_its_name(
    pack: Callable[[bytes], bytes], case: Path, read: Callable
) -> None:
    (case / "audit.log").write_bytes(pack(LINE) + pack(LINE))  # log rotation can concatenate streams
    (case / "logs.tar").write_bytes(pack(tar_of({"b.log": b"b"}, mode="w:")))
    assert read(case).texts == {"audit.log": (2 * LINE).decode(), "logs.tar/b.log": "b"}


def test_a_packed_file_has_the_name_of_what_is_in_it_unless_that_is_taken(case: Path, read: Callable) -> None:
    (case / "0.log").write_text("new")
    (case / "0.log.gz").write_bytes(gzip.compress(b"old"))
    (case / "1.log.gz").write_bytes(gzip.compress(b"older"))
    assert read(case).texts == {"0.log": "new", "0.log.gz": "old", "1.log": "older"}


def test_files_of_one_name_in_two_folders_are_told_apart(case: Path, read: Callable) -> None:
    for name in ("monday", "tuesday"):
        (case / name).mkdir()
        (case / name / "etcd.log").write_text(name)
        (case / name / "s.zip").write_bytes(zip_of({"x": name.encode() + b" zip"}))
    texts = read(case / "monday", case / "tuesday").texts
    assert texts == {
        "etcd.log": "monday",
        "s.zip/x": "monday zip",
        "tuesday/etcd.log": "tuesday",
        "tuesday/s.zip/x": "tuesday zip",
    }


def test_standard_input_is_read(read: Callable) -> None:
    read_fd, write_fd = os.pipe()
    saved_stdin = os.dup(0)
    try:
        os.dup2(read_fd, 0)
        os.write(write_fd, gzip.compress(LINE))
        os.close(write_fd)
        assert read("-").texts == {"standard-input": LINE.decode()}
    finally:
        os.dup2(saved_stdin, 0)
        os.close(saved_stdin)
        os.close(read_fd)


@pytest.mark.parametrize(
    "data",
    [
        "Zürich → Genève\r\n".encode("utf-16"),
        "Zürich → Genève\r\n".encode("utf-16-le"),
        "Zürich → Genève\r\n".encode("utf-16-be"),
        "Zürich → Genève\r\n".encode(),
    ],
)
def test_text_of_any_encoding_is_copied_as_utf_8(data: bytes, case: Path, read: Callable) -> None:
    (case / "pasted.txt").write_bytes(data)
    assert read(case).sources[0].path.read_bytes().decode() == "Zürich → Genève\r\n"


def test_latin_1_is_read_byte_by_byte_where_the_rest_is_utf_8(case: Path, read: Callable) -> None:
    (case / "mixed.log").write_bytes("Zürich\n".encode("latin-1") + "Genève\n".encode())
    assert read(case).texts == {"mixed.log": "Zürich\nGenève\n"}


def test_a_journal_export_keeps_its_binary_lengths(case: Path, read: Callable) -> None:
    entry = (
        b"__CURSOR=s=1\n__REALTIME_TIMESTAMP=1784016545654000\nMESSAGE\n\xc8"
        + b"\0" * 7
        + b"m" * 200
        + b"\n\n"
    )
    (case / "journal.export").write_bytes(entry)
    assert read(case).sources[0].path.read_bytes() == entry


def test_zeros_that_a_log_has_where_it_was_emptied_are_left_behind(case: Path, read: Callable) -> None:
    (case / "solana.log").write_bytes(b"\0" * 3_000_000 + LINE)
    assert read(case).texts == {"solana.log": LINE.decode()}


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"\x89PNG\r\n\x1a\n" + b"\0" * 50, "is an image"),
        (b"\x7fELF" + b"\2" * 50, "is a program or a core dump"),
        (b"SQLite format 3\0" + b"\0" * 50, "is a database"),
        (b"\0" * 8 + b"\4" + b"\0" * 7 + b"\xed\xda\x0c\xed" + b"\0" * 50, "is a database (bbolt"),
        (b"LPKSHHRH" + b"\0" * 50, "journalctl --file"),
        (b"age-encryption.org/v1\n-> X25519 abc\n", "--no-encryption"),
        (b"PAR1" + b"\0" * 50, "is a Parquet file"),
        (bytes(range(256)) * 20, "binary"),
        (b"", "is empty"),
        (b"\0" * 9_000, "contains only zero bytes"),
        (b'{\n "format": "meshlab-timeline-1"}', "metadata"),
    ],
)
def test_what_is_no_evidence_is_named_with_the_reason(
    data: bytes, why: str, case: Path, read: Callable
) -> None:
    (case / "thing").write_bytes(data)
    (case / "etcd.log").write_bytes(LINE)
    result = read(case)
    assert list(result.texts) == ["etcd.log"]
    assert why in result.why["thing"]


def test_what_cannot_be_opened_is_named_and_the_rest_is_read(case: Path, read: Callable) -> None:
    os.mkfifo(case / "pipe")
    (case / "empty").mkdir()
    (case / "here.log").write_text("here")
    (case / "again.log").symlink_to("here.log")
    (case / "out.log").symlink_to("/etc/hostname")
    (case / "lost.log").symlink_to("nowhere")
    result = read(case, case / "her.log", "/dev/zero")
    assert list(result.texts) == ["here.log"]
    assert result.why == {
        "pipe": "is a named pipe, not a file",
        "empty": "is an empty folder",
        "again.log": "is a link; its target is read separately",
        "out.log": "is a link out of the folder: pass its target instead",
        "lost.log": "is a broken link",
        str(case / "her.log"): f"does not exist: did you mean {case / 'here.log'}?",
        "zero": "is a device, not a file",
    }


def test_one_file_twice_is_read_once_and_said(case: Path, read: Callable) -> None:
    (case / "etcd.log").write_bytes(LINE)
    (case / "etcd copy.log").write_bytes(LINE)
    result = read(case)
    assert list(result.texts) == ["etcd copy.log"]
    assert result.why == {"etcd.log": "is identical to etcd copy.log"}


def test_two_machines_that_say_the_same_are_both_read(case: Path, read: Callable) -> None:
    same = {f"10.20.{n}.11/summary": b"Tag: v1.12.1\n" for n in (1, 2)}
    (case / "support.zip").write_bytes(zip_of(same))
    result = read(case)
    assert [source.about["machine"] for source in result.sources] == ["10.20.1.11", "10.20.2.11"]


def test_an_incident_within_what_is_named_is_not_read_again(case: Path, read: Callable) -> None:
    (case / "etcd.log").write_bytes(LINE)
    earlier = opened([case / "etcd.log"], case / "earlier")
    assert len(list(earlier)) == 1
    result = read(case)
    assert list(result.texts) == ["etcd.log"]
    assert "incident folder" in result.why["earlier"]


def test_what_was_collected_for_an_incident_is_read_where_it_is_named_by_itself(
    case: Path, read: Callable
) -> None:
    (case / "incident.json").write_text('{"format": "meshlab-incident-1"}')
    (case / "samples.jsonl").write_text("{}\n")
    (case / "logs").mkdir()
    (case / "logs" / "etcd-master-1.log").write_bytes(LINE)
    assert list(read(case).texts) == ["samples.jsonl", "logs/etcd-master-1.log"]


def test_the_folder_may_lie_in_what_is_named(case: Path) -> None:
    (case / "etcd.log").write_bytes(LINE)
    for _ in range(2):
        result = opened([case], case / "incident")
        assert [source.name for source in result] == ["etcd.log"]
        assert not result.not_read


def test_a_folder_with_files_of_others_is_never_written_to(case: Path) -> None:
    (case / "etcd.log").write_bytes(LINE)
    unrelated = case.parent / "theirs"
    (unrelated / "sources").mkdir(parents=True)
    (unrelated / "sources" / "thesis.txt").write_text("dear")
    with pytest.raises(InputError, match="contains files that meshlab did not write"):
        opened([case], unrelated)
    (unrelated / "incident.json").write_text('{"format": "meshlab-incident-1"}')
    with pytest.raises(InputError, match="contains files that meshlab did not write"):
        opened([case], unrelated)
    assert (unrelated / "sources" / "thesis.txt").read_text() == "dear"
    assert not (unrelated / "sources.json").exists()


def test_what_lies_in_the_folder_itself_is_refused_before_anything_is_lost(case: Path) -> None:
    (case / "etcd.log").write_bytes(LINE)
    folder = case.parent / "incident"
    list(opened([case], folder))
    with pytest.raises(InputError, match="inside the output folder"):
        opened([folder / "sources"], folder)
    assert (folder / "sources" / "etcd.log").exists()


def test_a_run_that_was_stopped_is_known_and_made_anew(case: Path, read: Callable) -> None:
    for name in ("a.log", "b.log", "c.log"):
        (case / name).write_text(name)
    folder = case.parent / "incident"
    stopped = iter(opened([case], folder))
    next(stopped)
    del stopped
    assert json.loads((folder / "sources.json").read_text())["unfinished"]
    assert list(read(case).texts) == ["a.log", "b.log", "c.log"]
    assert "unfinished" not in json.loads((folder / "sources.json").read_text())


def test_ctrl_c_in_the_middle_of_a_file_leaves_no_half_of_it(
    case: Path, read: Callable, monkeypatch: pytest.MonkeyPatch
) -> None:
    (case / "a.log").write_text("a")
    (case / "b.log").write_text("b")

    def interrupt_masking(parts: Iterable[bytes], found: object) -> Iterator[bytes]:
        yield b"half"
        raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(opening, "masked", interrupt_masking)
        read(case)
    assert [path.name for path in (case.parent / "incident").iterdir()] == ["sources.json"]
    assert read(case).texts == {"a.log": "a", "b.log": "b"}


def test_a_second_run_leaves_only_its_own_copies(case: Path, read: Callable) -> None:
    (case / "old").mkdir()
    (case / "old" / "a.log").write_text("a")
    (case / "b").write_text("was a file")
    read(case)
    (case / "old" / "a.log").unlink()
    (case / "old").rmdir()
    (case / "b").unlink()
    (case / "b").mkdir()
    (case / "b" / "c.log").write_text("is a folder")
    notes = case.parent / "incident" / "notes.md"
    notes.write_text("mine")
    assert read(case).texts == {"b/c.log": "is a folder"}
    copies = {path.relative_to(notes.parent).as_posix() for path in notes.parent.rglob("*")}
    assert copies == {"notes.md", "sources.json", "sources", "sources/b", "sources/b/c.log"}


def test_the_list_says_what_was_masked_and_what_is_missing(case: Path, read: Callable) -> None:
    (case / "talosconfig").write_text("token: 7q8vsj.8pmz5v3sf5ge1yaq\n")
    (case / "photo").write_bytes(b"\x89PNG\r\n\x1a\n")
    [source] = read(case).sources
    assert source.path.read_text() == "token: xxxxxxxxxxxxxxxxxxxxxxx\n"
    index = json.loads((case.parent / "incident" / "sources.json").read_text())
    assert index["sources"][0]["masked"] == source.masked == {"token": 1}
    assert index["not_read"] == [{"name": "photo", "why": "is an image"}]


def test_a_file_of_one_long_line_takes_little_memory(case: Path) -> None:
    with (case / "dump.json").open("wb") as file:
        for _ in range(96):
            file.write(b"x" * (1 << 20))
    tracemalloc.start()
    try:
        [source] = opened([case], case.parent / "incident")
        assert source.size == 96 << 20
        assert tracemalloc.get_traced_memory()[1] < 48 << 20
    finally:
        tracemalloc.stop()
