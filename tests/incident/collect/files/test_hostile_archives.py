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
from hypothesis import example, given, settings
from hypothesis import strategies as st
from made_archives import other, tar_of, zip_of

from meshlab.incident.collect.files import EVIDENCE, opened, store, unfolded
from meshlab.model import InputError
from meshlab.model.parsing import Limits

LOG = b"".join(b"2026-01-12T16:40:%02dZ etcd: %d\n" % (n % 60, n * n) for n in range(4_000))


@pytest.mark.parametrize("make", [tar_of, zip_of])
def test_no_name_leaves_the_folder(make: Callable, case: Path, read: Callable) -> None:
    names = ["../../up.log", "/etc/cron.d/x", "a/../../b.log", "..", "./c.log", "d//e.log", "\x1b[2Jf.log"]
    (case / "a").write_bytes(make({name: name.encode() for name in names}))
    result = read(case)
    sanitized = ["up.log", "etc/cron.d/x", "b.log", "unnamed", "c.log", "d/e.log", "_[2Jf.log"]
    assert result.texts == dict(zip((f"a/{name}" for name in sanitized), names, strict=True))
    folder = case.parent / "incident"
    assert {path.parts[len(folder.parts)] for path in folder.rglob("*")} == {"sources", "sources.json"}
    assert {path.name for path in case.parent.iterdir()} == {"case", "incident"}


def test_links_and_devices_in_an_archive_are_named_and_not_made(case: Path, read: Callable) -> None:
    others = [
        other("passwd", tarfile.SYMTYPE, "/etc/passwd"),
        other("hard", tarfile.LNKTYPE, "../../../etc/passwd"),
        other("null", tarfile.CHRTYPE),
        other("pipe", tarfile.FIFOTYPE),
    ]
    (case / "t.tgz").write_bytes(tar_of({"passwd/x": b"through the link?", "y": b"y"}, *others))
    linked = zipfile.ZipInfo("linked")
    linked.external_attr = 0o120777 << 16
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        archive.writestr(linked, "/etc/passwd")
    (case / "z.zip").write_bytes(out.getvalue())
    result = read(case)
    assert result.texts == {"t.tgz/passwd/x": "through the link?", "t.tgz/y": "y"}
    assert sorted(result.why) == ["t.tgz/hard", "t.tgz/null", "t.tgz/passwd", "t.tgz/pipe", "z.zip/linked"]
    assert not any(path.is_symlink() for path in (case.parent / "incident").rglob("*"))


def test_a_link_that_was_put_into_an_earlier_incident_is_not_written_through(
    case: Path, read: Callable
) -> None:
    (case / "a").mkdir()
    (case / "a" / "x.log").write_text("x")
    read(case)
    copies = case.parent / "incident" / "sources"
    outside = case.parent / "outside"
    outside.mkdir()
    shutil.rmtree(copies / "a")
    (copies / "a").symlink_to(outside)
    assert read(case).texts == {"a/x.log": "x"}
    assert not list(outside.iterdir())


@pytest.mark.parametrize("kept", [0.3, 0.7, 0.9])
@pytest.mark.parametrize("kind", ["tar.gz", "tar", "zip", "zip that was streamed"])
def test_a_cut_archive_gives_what_it_has(kind: str, kept: float, case: Path, read: Callable) -> None:
    files = {f"{n}.log": LOG[: 40_000 + n] for n in range(4)}
    match kind:
        case "tar.gz" | "tar":
            data = tar_of(files, mode="w:gz" if kind == "tar.gz" else "w:")
        case "zip":
            data = zip_of(files)
        case _:
            data = streamed_zip(files)
    (case / "cut").write_bytes(data[: int(len(data) * kept)])
    result = read(case)
    intact = [name for name, data in files.items() if result.texts.get(f"cut/{name}") == data.decode()]
    assert len(intact) >= int(4 * kept) - 1
    last = result.texts.get(f"cut/{len(intact)}.log", "")
    assert LOG.decode().startswith(last)
    assert result.why["cut"].startswith("is incomplete: ")
    if len(intact) < len(files):
        assert last
        assert "intact part" in result.why[f"cut/{len(intact)}.log"]


def test_a_cut_file_gives_what_it_has(case: Path, read: Callable) -> None:
    (case / "etcd.log.gz").write_bytes(gzip.compress(LOG)[:-2_000])
    result = read(case)
    assert LOG.decode().startswith(result.texts["etcd.log"])
    assert len(result.texts["etcd.log"]) > len(LOG) // 2
    assert result.why == {"etcd.log": "is incomplete: it is truncated; the intact part was read"}


def test_a_damaged_member_is_said_and_the_others_are_read(case: Path, read: Callable) -> None:
    data = bytearray(zip_of({"a.log": b"a" * 40, "b.log": b"b" * 40}, zipfile.ZIP_STORED))
    data[data.index(b"aaaa")] = ord("X")
    (case / "z.zip").write_bytes(data)
    result = read(case)
    assert result.texts == {"z.zip/a.log": "X" + "a" * 39, "z.zip/b.log": "b" * 40}
    assert "checksum" in result.why["z.zip/a.log"]


def test_an_encrypted_member_says_what_to_do(case: Path, read: Callable) -> None:
    data = bytearray(zip_of({"a.log": b"a"}))
    for signature, offset in ((b"PK\x03\x04", 6), (b"PK\x01\x02", 8)):
        data[data.index(signature) + offset] |= 1
    (case / "z.zip").write_bytes(data)
    assert "with its password" in read(case).why["z.zip/a.log"]


@pytest.mark.parametrize("kind", ["gz", "tar.gz", "zip"])
def test_a_bomb_ends_with_a_word(
    kind: str, case: Path, read: Callable, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unfolded, "SMALL", 1 << 20)
    content = b"a" * (64 << 20)
    compressors = {
        "gz": gzip.compress,
        "tar.gz": lambda raw: tar_of({"a": raw}),
        "zip": lambda raw: zip_of({"a": raw}),
    }
    data = compressors[kind](content)
    (case / "bomb").write_bytes(data)
    (case / "etcd.log").write_bytes(LOG)
    result = read(case)
    assert list(result.texts) == ["etcd.log"]
    assert "1,000 times" in result.why["bomb"]
    assert {path.name for path in (case.parent / "incident" / "sources").rglob("*")} == {"etcd.log"}


def test_members_that_share_their_bytes_are_one_bomb(
    case: Path, read: Callable, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each member is small but the total is huge. See D. Fifield, "A better zip bomb" (2019)."""
    monkeypatch.setattr(unfolded, "SMALL", 1 << 20)
    (case / "bomb.zip").write_bytes(overlapping_zip(b"a" * 500_000, members=2_000))
    assert "1,000 times" in read(case).why["bomb.zip"]


def test_archives_within_each_other_are_opened_twice_and_no_further(case: Path, read: Callable) -> None:
    data = b"deep"
    for number in range(4):
        data = zip_of({f"{number}.zip" if number else "x.log": data, f"beside-{number}.log": b"%d" % number})
    (case / "top.zip").write_bytes(data)
    result = read(case)
    assert result.texts == {"top.zip/beside-3.log": "3", "top.zip/3.zip/beside-2.log": "2"}
    assert result.why == {"top.zip/3.zip/2.zip": "is nested inside 2 archives: unpack it and pass the folder"}


def test_a_file_packed_over_and_over_is_given_up(case: Path, read: Callable) -> None:
    data = LOG
    for _ in range(5):
        data = gzip.compress(data)
    (case / "x.gz").write_bytes(data)
    assert "is compressed more than 2 times" in read(case).why["x.gz"]


def test_thousands_of_members_of_one_name_are_told_apart(case: Path, read: Callable) -> None:
    """talosctl writes duplicate names for two pods of one Deployment on a machine."""
    name = "10.20.1.11/kubernetes-logs/kube-system/coredns.log"
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for number in range(3_000):
            member = tarfile.TarInfo(name)
            member.size = 4
            tar.addfile(member, io.BytesIO(b"%04d" % number))
    (case / "s.tar").write_bytes(out.getvalue())
    result = read(case)
    assert result.texts[f"s.tar/{name}"] == "0000"
    assert result.texts[f"s.tar/{name}~3000"] == "2999"
    assert {source.about["machine"] for source in result.sources} == {"10.20.1.11"}


def test_more_files_than_the_limit_are_said_once(case: Path, read: Callable) -> None:
    (case / "a.zip").write_bytes(zip_of({f"{n}.log": b"%d" % n for n in range(30)}))
    for number in range(5):
        (case / f"{number}.txt").write_text(f"text {number}")
    result = read(case, limits=Limits(size=1e6, depth=2, values=10))
    assert len(result.texts) == 10
    assert result.why == {str(case): "exceeds the limit of 10 files: --limits values=100"}


def test_what_is_beyond_the_size_is_left_out_and_smaller_files_are_read(case: Path, read: Callable) -> None:
    (case / "1-large.log").write_bytes(LOG)
    (case / "2-packed.log.gz").write_bytes(gzip.compress(LOG))
    (case / "3-small.log").write_text("small")
    result = read(case, limits=Limits(size=50_000, depth=2, values=10))
    assert result.texts == {"3-small.log": "small"}
    assert set(result.why) == {"1-large.log", "2-packed.log.gz"}
    assert all(
        "48.83 KiB" in reason and reason.endswith("--limits size=1GB") for reason in result.why.values()
    )
    assert "136.1 KiB" in result.why["1-large.log"]


def test_the_word_for_limits_raises_them_and_never_lowers_them(
    case: Path, read: Callable, monkeypatch: pytest.MonkeyPatch
) -> None:
    (case / "etcd.log").write_bytes(LOG)
    low_limits = Limits(size=1_000, depth=2, values=10)
    assert not read(case, limits=low_limits).texts
    monkeypatch.setenv("MESHLAB_LIMITS", "size=1MB")
    assert read(case, limits=low_limits).texts
    monkeypatch.setenv("MESHLAB_LIMITS", "size=10B")
    assert read(case, limits=EVIDENCE).texts


def test_a_full_disk_is_said_before_anything_is_copied(case: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (case / "etcd.log").write_bytes(LOG)
    usage = shutil.disk_usage(case)._replace(free=store.RESERVE + 1_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    with pytest.raises(InputError, match="256 MiB"):
        opened([case], case.parent / "incident")


def test_a_disk_too_small_for_what_is_packed_is_said(
    case: Path, read: Callable, monkeypatch: pytest.MonkeyPatch
) -> None:
    (case / "a.zip").write_bytes(zip_of({"big.log": LOG, "small.log": b"small"}))
    usage = shutil.disk_usage(case)._replace(free=store.RESERVE + 50_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    result = read(case)
    assert result.texts == {"a.zip/small.log": "small"}
    assert "256 MiB" in result.why["a.zip/big.log"]


ARCHIVES = {
    "t.tgz": tar_of({"a.log": LOG[:3_000], "b/c.log": LOG[5_000:9_000]}),
    "t.tar": tar_of({"a.log": LOG[:3_000], "b" * 150: LOG[5_000:9_000]}, mode="w:"),
    "z.zip": zip_of({"a.log": LOG[:3_000], "b/c.log": LOG[5_000:9_000]}),
}


@settings(max_examples=150)
@given(
    st.sampled_from(sorted(ARCHIVES)),
    st.lists(st.tuples(st.integers(0, 20_000), st.binary(min_size=1, max_size=8)), min_size=1, max_size=5),
    st.booleans(),
)
@example("z.zip", [(1364, b"\5")], False)  # a member that begins before the file does
@example("z.zip", [(ARCHIVES["z.zip"].rindex(b"a.log"), b"\0")], False)  # a member without a name
def test_a_spoiled_archive_never_raises(name: str, changes: list[tuple[int, bytes]], cut: bool) -> None:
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
        result = opened([path], Path(top, "incident"))
        assert len(list(result)) + len(result.not_read) >= 1
        assert {entry.name for entry in Path(top).iterdir()} == {"case", "incident"}


def streamed_zip(files: dict[str, bytes]) -> bytes:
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


def overlapping_zip(flat: bytes, members: int) -> bytes:
    """Build a zip whose directory entries all point to the same data."""
    compressor = zlib.compressobj(9, zlib.DEFLATED, -15)
    compressed = compressor.compress(flat) + compressor.flush()
    sizes = struct.pack("<LLL", zlib.crc32(flat), len(compressed), len(flat))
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
