"""Test importing files into an incident folder and reporting skipped inputs."""

from __future__ import annotations

import bz2
import gzip
import hashlib
import json
import lzma
import os
import tracemalloc
from collections.abc import Callable
from pathlib import Path

import pyarrow
import pytest
from archive_builders import make_tar, make_zip

from meshlab.incident.collect.files import open_evidence

LINE = b'{"level":"warn","ts":"2026-03-04T10:26:22.623307Z","msg":"slow fdatasync","took":"2.1s"}\n'


def compress_zstd(data: bytes) -> bytes:
    return pyarrow.compress(data, codec="zstd", asbytes=True)


def compress_lz4(data: bytes) -> bytes:
    return pyarrow.compress(data, codec="lz4", asbytes=True)


def test_names_are_relative_to_input(input_folder: Path, read: Callable) -> None:
    (input_folder / "deep" / "er").mkdir(parents=True)
    (input_folder / "deep" / "er" / "a.log").write_text("a")
    (input_folder / "support.zip").write_bytes(make_zip({"10.20.1.11/dmesg.log": b"z"}))
    (input_folder / "old.tgz").write_bytes(make_tar({"var/log/b.log": b"t"}))
    single = input_folder.parent / "single.txt"
    single.write_text("s")
    result = read(input_folder, single)
    assert result.texts == {
        "deep/er/a.log": "a",
        "support.zip/10.20.1.11/dmesg.log": "z",
        "old.tgz/var/log/b.log": "t",
        "single.txt": "s",
    }
    assert not result.why


def test_copy_has_expected_path_and_metadata(input_folder: Path, read: Callable) -> None:
    (input_folder / "etcd-master-1.log").write_bytes(LINE)
    [source] = read(input_folder).sources
    copy = input_folder.parent / "incident" / "sources" / "etcd-master-1.log"
    assert source.path == copy
    assert copy.read_bytes() == LINE
    assert source.digest == hashlib.sha256(LINE).hexdigest()
    assert source.size == len(LINE)
    assert source.origin == {"machine": "master-1", "program": "etcd"}


@pytest.mark.parametrize("pack", [gzip.compress, bz2.compress, lzma.compress, compress_zstd, compress_lz4])
def test_compression_is_detected_by_content(
    pack: Callable[[bytes], bytes], input_folder: Path, read: Callable
) -> None:
    (input_folder / "audit.log").write_bytes(pack(LINE) + pack(LINE))  # log rotation can concatenate streams
    (input_folder / "logs.tar").write_bytes(pack(make_tar({"b.log": b"b"}, mode="w:")))
    assert read(input_folder).texts == {"audit.log": (2 * LINE).decode(), "logs.tar/b.log": "b"}


def test_compression_extension_is_dropped_unless_taken(input_folder: Path, read: Callable) -> None:
    (input_folder / "0.log").write_text("new")
    (input_folder / "0.log.gz").write_bytes(gzip.compress(b"old"))
    (input_folder / "1.log.gz").write_bytes(gzip.compress(b"older"))
    assert read(input_folder).texts == {"0.log": "new", "0.log.gz": "old", "1.log": "older"}


def test_name_collisions_use_folder_prefix(input_folder: Path, read: Callable) -> None:
    for name in ("monday", "tuesday"):
        (input_folder / name).mkdir()
        (input_folder / name / "etcd.log").write_text(name)
        (input_folder / name / "s.zip").write_bytes(make_zip({"x": name.encode() + b" zip"}))
    texts = read(input_folder / "monday", input_folder / "tuesday").texts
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


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_wide_text_is_skipped_with_advice(encoding: str, input_folder: Path, read: Callable) -> None:
    (input_folder / "pasted.txt").write_text("Zürich → Genève\r\n", encoding=encoding)
    result = read(input_folder)
    assert result.texts == {}
    assert "save the file as UTF-8" in result.why["pasted.txt"]


def test_log_keeps_its_lines_around_invalid_bytes(input_folder: Path, read: Callable) -> None:
    (input_folder / "mixed.log").write_bytes("Zürich\n".encode("latin-1") + "Genève\n".encode())
    result = read(input_folder)
    assert result.texts == {"mixed.log": "Z\ufffdrich\nGenève\n"}
    assert result.why["mixed.log"].endswith("1 invalid byte; save the file as UTF-8")


def test_character_across_two_chunks_is_intact(input_folder: Path, read: Callable) -> None:
    text = "→ \ufffd\n" * 200_000
    (input_folder / "long.log").write_bytes(b"." + text.encode())
    result = read(input_folder)
    assert (result.texts, result.why) == ({"long.log": "." + text}, {})


def test_journal_export_keeps_binary_lengths(input_folder: Path, read: Callable) -> None:
    entry = (
        b"__CURSOR=s=1\n__REALTIME_TIMESTAMP=1784016545654000\nMESSAGE\n\xc8"
        + b"\0" * 7
        + b"m" * 200
        + b"\n\n"
    )
    (input_folder / "journal.export").write_bytes(entry)
    assert read(input_folder).sources[0].path.read_bytes() == entry


def test_leading_zeros_are_skipped(input_folder: Path, read: Callable) -> None:
    (input_folder / "solana.log").write_bytes(b"\0" * 3_000_000 + LINE)
    assert read(input_folder).texts == {"solana.log": LINE.decode()}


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
def test_unsupported_files_are_reported(data: bytes, why: str, input_folder: Path, read: Callable) -> None:
    (input_folder / "thing").write_bytes(data)
    (input_folder / "etcd.log").write_bytes(LINE)
    result = read(input_folder)
    assert list(result.texts) == ["etcd.log"]
    assert why in result.why["thing"]


def test_unreadable_paths_are_reported(input_folder: Path, read: Callable) -> None:
    os.mkfifo(input_folder / "pipe")
    (input_folder / "empty").mkdir()
    (input_folder / "here.log").write_text("here")
    (input_folder / "again.log").symlink_to("here.log")
    (input_folder / "out.log").symlink_to("/etc/hostname")
    (input_folder / "lost.log").symlink_to("nowhere")
    result = read(input_folder, input_folder / "her.log", "/dev/zero")
    assert list(result.texts) == ["here.log"]
    assert result.why == {
        "pipe": "is a named pipe, not a file",
        "empty": "is an empty folder",
        "again.log": "is a link; its target is read separately",
        "out.log": "is a link out of the folder: pass its target instead",
        "lost.log": "is a broken link",
        str(input_folder / "her.log"): f"does not exist: did you mean {input_folder / 'here.log'}?",
        "zero": "is a device, not a file",
    }


def test_duplicate_file_is_skipped(input_folder: Path, read: Callable) -> None:
    (input_folder / "etcd.log").write_bytes(LINE)
    (input_folder / "etcd copy.log").write_bytes(LINE)
    result = read(input_folder)
    assert list(result.texts) == ["etcd copy.log"]
    assert result.why == {"etcd.log": "is identical to etcd copy.log"}


def test_identical_logs_of_two_pods_are_kept(input_folder: Path, read: Callable) -> None:
    names = ["api-6f7b8c9d54-c5d7f.log", "api-6f7b8c9d54-k2m4x.log", "db-0.log", "db-1.log"]
    for name in names:
        (input_folder / name).write_bytes(LINE)
    assert list(read(input_folder).texts) == names


def test_custom_resource_definitions_are_not_evidence(input_folder: Path, read: Callable) -> None:
    files = {"cluster-resources/custom-resource-definitions.json": b'{"description": "error"}', "a.log": LINE}
    (input_folder / "bundle.zip").write_bytes(make_zip(files))
    assert list(read(input_folder).texts) == ["bundle.zip/a.log"]


def test_identical_files_from_two_machines_are_kept(input_folder: Path, read: Callable) -> None:
    same = {f"10.20.{n}.11/summary": b"Tag: v1.12.1\n" for n in (1, 2)}
    (input_folder / "support.zip").write_bytes(make_zip(same))
    result = read(input_folder)
    assert [source.origin["machine"] for source in result.sources] == ["10.20.1.11", "10.20.2.11"]


def test_nested_incident_folder_is_skipped(input_folder: Path, read: Callable) -> None:
    (input_folder / "etcd.log").write_bytes(LINE)
    earlier = open_evidence([input_folder / "etcd.log"], input_folder / "earlier")
    assert len(list(earlier)) == 1
    result = read(input_folder)
    assert list(result.texts) == ["etcd.log"]
    assert "incident folder" in result.why["earlier"]


def test_incident_folder_is_read_when_passed_directly(input_folder: Path, read: Callable) -> None:
    (input_folder / "incident.json").write_text('{"format": "meshlab-incident-1"}')
    (input_folder / "samples.jsonl").write_text("{}\n")
    (input_folder / "logs").mkdir()
    (input_folder / "logs" / "etcd-master-1.log").write_bytes(LINE)
    assert list(read(input_folder).texts) == ["samples.jsonl", "logs/etcd-master-1.log"]


def test_index_lists_masked_secrets_and_skipped_files(input_folder: Path, read: Callable) -> None:
    (input_folder / "talosconfig").write_text("token: 7q8vsj.8pmz5v3sf5ge1yaq\n")
    (input_folder / "photo").write_bytes(b"\x89PNG\r\n\x1a\n")
    [source] = read(input_folder).sources
    assert source.path.read_text() == "token: xxxxxxxxxxxxxxxxxxxxxxx\n"
    index = json.loads((input_folder.parent / "incident" / "sources.json").read_text())
    assert index["sources"][0]["masked"] == source.masked == {"token": 1}
    assert index["not_read"] == [{"name": "photo", "why": "is an image"}]


def test_long_line_uses_bounded_memory(input_folder: Path) -> None:
    with (input_folder / "dump.json").open("wb") as file:
        for _ in range(96):
            file.write(b"x" * (1 << 20))
    tracemalloc.start()
    try:
        [source] = open_evidence([input_folder], input_folder.parent / "incident")
        assert source.size == 96 << 20
        # The masking's windows take about 48 MiB for a line of any length. One copy of this line would take 96.
        assert tracemalloc.get_traced_memory()[1] < 72 << 20
    finally:
        tracemalloc.stop()
