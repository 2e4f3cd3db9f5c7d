"""Test that truncated, corrupt and malicious archives are read safely and within limits."""

from __future__ import annotations

import gzip
import io
import shutil
import struct
import tarfile
import tempfile
import zipfile
import zlib
from collections.abc import Callable
from pathlib import Path

import pytest
from archive_builders import make_special_member, make_tar, make_zip
from hypothesis import example, given, settings
from hypothesis import strategies as st

from meshlab.base.parsing import Limits
from meshlab.importers.snapshot.files import read_snapshot
from meshlab.incident.collect.files import EVIDENCE_LIMITS, open_evidence, store, unpacker
from meshlab.model import InputError

LOG = b"".join(b"2026-01-12T16:40:%02dZ etcd: %d\n" % (n % 60, n * n) for n in range(4_000))


@pytest.mark.parametrize("make", [make_tar, make_zip])
def test_member_names_cannot_escape_folder(make: Callable, input_folder: Path, read: Callable) -> None:
    names = ["../../up.log", "/etc/cron.d/x", "a/../../b.log", "..", "./c.log", "d//e.log", "\x1b[2Jf.log"]
    (input_folder / "a").write_bytes(make({name: name.encode() for name in names}))
    result = read(input_folder)
    sanitized = ["up.log", "etc/cron.d/x", "b.log", "unnamed", "c.log", "d/e.log", "_[2Jf.log"]
    assert result.texts == dict(zip((f"a/{name}" for name in sanitized), names, strict=True))
    folder = input_folder.parent / "incident"
    assert {path.parts[len(folder.parts)] for path in folder.rglob("*")} == {"sources", "sources.json"}
    assert {path.name for path in input_folder.parent.iterdir()} == {"case", "incident"}


def test_links_and_devices_are_reported_not_created(input_folder: Path, read: Callable) -> None:
    others = [
        make_special_member("passwd", tarfile.SYMTYPE, "/etc/passwd"),
        make_special_member("hard", tarfile.LNKTYPE, "../../../etc/passwd"),
        make_special_member("null", tarfile.CHRTYPE),
        make_special_member("pipe", tarfile.FIFOTYPE),
    ]
    (input_folder / "t.tgz").write_bytes(make_tar({"passwd/x": b"through the link?", "y": b"y"}, *others))
    linked = zipfile.ZipInfo("linked")
    linked.external_attr = 0o120777 << 16
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        archive.writestr(linked, "/etc/passwd")
    (input_folder / "z.zip").write_bytes(out.getvalue())
    result = read(input_folder)
    assert result.texts == {"t.tgz/passwd/x": "through the link?", "t.tgz/y": "y"}
    assert sorted(result.why) == ["t.tgz/hard", "t.tgz/null", "t.tgz/passwd", "t.tgz/pipe", "z.zip/linked"]
    assert not any(path.is_symlink() for path in (input_folder.parent / "incident").rglob("*"))


@pytest.mark.parametrize("kept", [0.3, 0.7, 0.9])
@pytest.mark.parametrize("kind", ["tar.gz", "tar", "zip", "zip that was streamed"])
def test_truncated_archive_yields_intact_part(
    kind: str, kept: float, input_folder: Path, read: Callable
) -> None:
    files = {f"{n}.log": LOG[: 40_000 + n] for n in range(4)}
    match kind:
        case "tar.gz" | "tar":
            data = make_tar(files, mode="w:gz" if kind == "tar.gz" else "w:")
        case "zip":
            data = make_zip(files)
        case _:
            data = make_streamed_zip(files)
    (input_folder / "cut").write_bytes(data[: int(len(data) * kept)])
    result = read(input_folder)
    intact = [name for name, data in files.items() if result.texts.get(f"cut/{name}") == data.decode()]
    assert len(intact) >= int(4 * kept) - 1
    last = result.texts.get(f"cut/{len(intact)}.log", "")
    assert LOG.decode().startswith(last)
    assert result.why["cut"].startswith("is incomplete: ")
    if len(intact) < len(files):
        assert last
        assert "intact part" in result.why[f"cut/{len(intact)}.log"]


def test_truncated_gzip_yields_intact_part(input_folder: Path, read: Callable) -> None:
    (input_folder / "etcd.log.gz").write_bytes(gzip.compress(LOG)[:-2_000])
    result = read(input_folder)
    assert LOG.decode().startswith(result.texts["etcd.log"])
    assert len(result.texts["etcd.log"]) > len(LOG) // 2
    assert result.why == {"etcd.log": "is incomplete: it is truncated; the intact part was read"}


def test_bad_checksum_is_reported(input_folder: Path, read: Callable) -> None:
    data = bytearray(make_zip({"a.log": b"a" * 40, "b.log": b"b" * 40}, zipfile.ZIP_STORED))
    data[data.index(b"aaaa")] = ord("X")
    (input_folder / "z.zip").write_bytes(data)
    result = read(input_folder)
    assert result.texts == {"z.zip/a.log": "X" + "a" * 39, "z.zip/b.log": "b" * 40}
    assert "checksum" in result.why["z.zip/a.log"]


def test_encrypted_member_gets_a_hint(input_folder: Path, read: Callable) -> None:
    data = bytearray(make_zip({"a.log": b"a"}))
    for signature, offset in ((b"PK\x03\x04", 6), (b"PK\x01\x02", 8)):
        data[data.index(signature) + offset] |= 1
    (input_folder / "z.zip").write_bytes(data)
    assert "with its password" in read(input_folder).why["z.zip/a.log"]


@pytest.mark.parametrize("kind", ["gz", "tar.gz", "zip"])
def test_decompression_bomb_is_rejected(
    kind: str, input_folder: Path, read: Callable, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unpacker, "EXPANSION_CHECK_BYTES", 1 << 20)
    content = b"a" * (16 << 20)
    compressors = {
        "gz": gzip.compress,
        "tar.gz": lambda raw: make_tar({"a": raw}),
        "zip": lambda raw: make_zip({"a": raw}),
    }
    data = compressors[kind](content)
    (input_folder / "bomb").write_bytes(data)
    (input_folder / "etcd.log").write_bytes(LOG)
    result = read(input_folder)
    assert list(result.texts) == ["etcd.log"]
    assert "1,000 times" in result.why["bomb"]
    assert {path.name for path in (input_folder.parent / "incident" / "sources").rglob("*")} == {"etcd.log"}


def test_overlapping_zip_bomb_is_rejected(
    input_folder: Path, read: Callable, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each member is small but the total is huge. See D. Fifield, "A better zip bomb" (2019)."""
    monkeypatch.setattr(unpacker, "EXPANSION_CHECK_BYTES", 1 << 20)
    (input_folder / "bomb.zip").write_bytes(make_overlapping_zip(b"a" * 500_000, members=300))
    assert "1,000 times" in read(input_folder).why["bomb.zip"]


def test_archive_nesting_is_limited(input_folder: Path, read: Callable) -> None:
    data = b"deep"
    for number in range(6):
        data = make_zip(
            {f"{number}.zip" if number else "x.log": data, f"beside-{number}.log": b"%d" % number}
        )
    (input_folder / "top.zip").write_bytes(data)
    result = read(input_folder)
    assert sorted(result.texts.values()) == ["2", "3", "4", "5"]
    assert result.why == {
        "top.zip/5.zip/4.zip/3.zip/2.zip": "is nested inside 4 archives: unpack it and pass the folder"
    }


@pytest.mark.parametrize("layers", ["ggg", "zzzz", "ggzggzgg"])
def test_snapshots_and_incidents_unpack_the_same_layers(
    layers: str, input_folder: Path, read: Callable
) -> None:
    text = "NAME   STATUS   ROLES    AGE   VERSION\ncp-1   Ready    <none>   1d    v1.34.1\n"
    data = text.encode()
    for layer in layers:
        data = gzip.compress(data) if layer == "g" else make_zip({"nodes.txt": data})
    (input_folder / "nodes").write_bytes(data)
    assert list(read(input_folder).texts.values()) == [text]
    assert [record.name for record in read_snapshot(input_folder / "nodes")] == ["cp-1"]


def test_compression_layers_are_limited(input_folder: Path, read: Callable) -> None:
    data = LOG
    for _ in range(5):
        data = gzip.compress(data)
    (input_folder / "x.gz").write_bytes(data)
    assert "is compressed more than 4 times" in read(input_folder).why["x.gz"]


def test_duplicate_member_names_are_numbered(input_folder: Path, read: Callable) -> None:
    """talosctl writes duplicate names for two pods of one Deployment on a machine."""
    name = "10.20.1.11/kubernetes-logs/kube-system/coredns.log"
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for number in range(3_000):
            member = tarfile.TarInfo(name)
            member.size = 4
            tar.addfile(member, io.BytesIO(b"%04d" % number))
    (input_folder / "s.tar").write_bytes(out.getvalue())
    result = read(input_folder)
    assert result.texts[f"s.tar/{name}"] == "0000"
    assert result.texts[f"s.tar/{name}~3000"] == "2999"
    assert {source.origin["machine"] for source in result.sources} == {"10.20.1.11"}


def test_file_count_limit_is_reported_once(input_folder: Path, read: Callable) -> None:
    (input_folder / "a.zip").write_bytes(make_zip({f"{n}.log": b"%d" % n for n in range(30)}))
    for number in range(5):
        (input_folder / f"{number}.txt").write_text(f"text {number}")
    result = read(input_folder, limits=Limits(size=1e6, depth=2, values=10))
    assert len(result.texts) == 10
    assert result.why == {str(input_folder): "exceeds the limit of 10 files: --limits values=100"}


def test_size_limit_skips_only_large_files(input_folder: Path, read: Callable) -> None:
    (input_folder / "1-large.log").write_bytes(LOG)
    (input_folder / "2-packed.log.gz").write_bytes(gzip.compress(LOG))
    (input_folder / "3-small.log").write_text("small")
    result = read(input_folder, limits=Limits(size=50_000, depth=2, values=10))
    assert result.texts == {"3-small.log": "small"}
    assert set(result.why) == {"1-large.log", "2-packed.log.gz"}
    assert all(
        "48.83 KiB" in reason and reason.endswith("--limits size=1GB") for reason in result.why.values()
    )
    assert "136.1 KiB" in result.why["1-large.log"]


def test_environment_can_only_raise_limits(
    input_folder: Path, read: Callable, monkeypatch: pytest.MonkeyPatch
) -> None:
    (input_folder / "etcd.log").write_bytes(LOG)
    low_limits = Limits(size=1_000, depth=2, values=10)
    assert not read(input_folder, limits=low_limits).texts
    monkeypatch.setenv("MESHLAB_LIMITS", "size=1MB")
    assert read(input_folder, limits=low_limits).texts
    monkeypatch.setenv("MESHLAB_LIMITS", "size=10B")
    assert read(input_folder, limits=EVIDENCE_LIMITS).texts


def test_full_disk_is_reported_before_copying(input_folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (input_folder / "etcd.log").write_bytes(LOG)
    usage = shutil.disk_usage(input_folder)._replace(free=store.RESERVED_BYTES + 1_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    with pytest.raises(InputError, match="256 MiB"):
        open_evidence([input_folder], input_folder.parent / "incident")


def test_member_too_large_for_disk_is_reported(
    input_folder: Path, read: Callable, monkeypatch: pytest.MonkeyPatch
) -> None:
    (input_folder / "a.zip").write_bytes(make_zip({"big.log": LOG, "small.log": b"small"}))
    usage = shutil.disk_usage(input_folder)._replace(free=store.RESERVED_BYTES + 50_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    result = read(input_folder)
    assert result.texts == {"a.zip/small.log": "small"}
    assert "256 MiB" in result.why["a.zip/big.log"]


ARCHIVES = {
    "t.tgz": make_tar({"a.log": LOG[:3_000], "b/c.log": LOG[5_000:9_000]}),
    "t.tar": make_tar({"a.log": LOG[:3_000], "b" * 150: LOG[5_000:9_000]}, mode="w:"),
    "z.zip": make_zip({"a.log": LOG[:3_000], "b/c.log": LOG[5_000:9_000]}),
}


@settings(max_examples=150)
@given(
    st.sampled_from(sorted(ARCHIVES)),
    st.lists(st.tuples(st.integers(0, 20_000), st.binary(min_size=1, max_size=8)), min_size=1, max_size=5),
    st.booleans(),
)
@example("z.zip", [(1364, b"\5")], False)  # a member that begins before the file does
@example("z.zip", [(ARCHIVES["z.zip"].rindex(b"a.log"), b"\0")], False)  # a member without a name
def test_corrupt_archive_never_raises(name: str, changes: list[tuple[int, bytes]], cut: bool) -> None:
    data = bytearray(ARCHIVES[name])
    for offset, change in changes:
        offset %= len(data)
        data[offset : offset + len(change)] = change
    if cut:
        del data[changes[0][0] % len(data) :]
    with tempfile.TemporaryDirectory() as top:
        path = Path(top, "case", name)
        path.parent.mkdir()
        path.write_bytes(data)
        result = open_evidence([path], Path(top, "incident"))
        assert len(list(result)) + len(result.not_read) >= 1
        assert {entry.name for entry in Path(top).iterdir()} == {"case", "incident"}


def make_streamed_zip(files: dict[str, bytes]) -> bytes:
    """Build a zip with sizes stored after each member, as Go and talosctl write it."""
    out = io.BytesIO()

    class Pipe(io.RawIOBase):
        def writable(self) -> bool:
            return True

        def write(self, data: bytes) -> int:  # type: ignore[override]
            return out.write(data)

    with zipfile.ZipFile(Pipe(), "w", zipfile.ZIP_DEFLATED) as archive:  # type: ignore[arg-type]
        for name, data in files.items():
            archive.writestr(name, data)
    return out.getvalue()


def make_overlapping_zip(content: bytes, members: int) -> bytes:
    """Build a zip whose directory entries all point to the same data."""
    compressor = zlib.compressobj(9, zlib.DEFLATED, -15)
    compressed = compressor.compress(content) + compressor.flush()
    sizes = struct.pack("<LLL", zlib.crc32(content), len(compressed), len(content))
    body = (
        b"PK\x03\x04"
        + struct.pack("<5H", 20, 0, 8, 0, 0x21)
        + sizes
        + struct.pack("<HH", 4, 0)
        + b"same"
        + compressed
    )
    entry = (
        b"PK\x01\x02"
        + struct.pack("<6H", 20, 20, 0, 8, 0, 0x21)
        + sizes
        + struct.pack("<5H2L", 4, 0, 0, 0, 0, 0, 0)
    )
    directory = (entry + b"same") * members
    end = b"PK\x05\x06" + struct.pack("<4H2LH", 0, 0, members, members, len(directory), len(body), 0)
    return body + directory + end
