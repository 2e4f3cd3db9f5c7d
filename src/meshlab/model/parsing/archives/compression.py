"""Packed streams unpacked: gzip, bzip2, xz, zstd and lz4, each known by its first bytes, whatever its name.

What is damaged or cut gives what it has. Memory stays small whatever a file claims of itself.
"""

from __future__ import annotations

import bz2
import io
import lzma
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from meshlab.model.parsing.streams import CUT, PART, Damaged, Stream

Unpack = Callable[[Stream], Iterator[bytes]]
_MOST_MEMORY = 256 << 20
"""Of a dictionary: xz's own highest level takes 64 MiB."""
_READ = 1 << 16


class Compression(NamedTuple):
    """One way to pack a stream: its first bytes, the endings of names that say so, and how it is undone."""

    name: str
    magic: bytes
    endings: tuple[str, ...]
    unpack: Unpack


def gunzipped(source: Stream) -> Iterator[bytes]:
    """Gives what gzip packed; several files in one, as log rotation makes them, are one."""
    while source.peek(2) == b"\x1f\x8b":
        yield from inflated(source, zlib.MAX_WBITS | 16)


def inflated(source: Stream, form: int = -zlib.MAX_WBITS) -> Iterator[bytes]:
    """Gives what deflate packed; what follows it stays in the source."""
    engine = zlib.decompressobj(form)
    with _errors():
        while not engine.eof:
            packed = engine.unconsumed_tail or source.take(_READ)
            part = engine.decompress(packed, PART)
            if part:
                yield part
            elif not packed:
                raise Damaged(source.damage or CUT)
    source.back(engine.unused_data)


def _bunzipped(source: Stream) -> Iterator[bytes]:
    while source.peek(3) == b"BZh":
        yield from _engine(bz2.BZ2Decompressor(), source)


def _unxz(source: Stream) -> Iterator[bytes]:
    while source.peek(6) == b"\xfd7zXZ\0":
        yield from _engine(lzma.LZMADecompressor(lzma.FORMAT_XZ, _MOST_MEMORY), source)


def _engine(engine: Any, source: Stream) -> Iterator[bytes]:
    with _errors():
        while not engine.eof:
            packed = source.take(_READ) if engine.needs_input else b""
            if not packed and engine.needs_input:
                raise Damaged(source.damage or CUT)
            part = engine.decompress(packed, PART)
            if part:
                yield part
    source.back(engine.unused_data)


def _by_arrow(name: str) -> Unpack:
    """Python has zstd from 3.14 on only; pyarrow, which keeps our rows, has it everywhere."""

    def unpack(source: Stream) -> Iterator[bytes]:
        import pyarrow as pa

        with _errors(), pa.input_stream(_File(source), compression=name) as stream:
            while part := stream.read(_READ):
                yield part

    return unpack


class _File(io.BufferedIOBase):
    """As much of a file as pyarrow asks for."""

    def __init__(self, source: Stream) -> None:
        self._source = source

    def read(self, size: int | None = None) -> bytes:
        return self._source.take(PART if size is None else size)

    def readable(self) -> bool:
        return True


@contextmanager
def _errors() -> Iterator[None]:
    """Report the errors of a decompressor as damage."""
    try:
        yield
    except (zlib.error, lzma.LZMAError, OSError, ValueError) as error:
        if isinstance(error, lzma.LZMAError) and "limit" in str(error).lower():
            raise Damaged("it takes more than 256 MiB of memory to unpack") from None
        raise Damaged(CUT if "truncated" in str(error).lower() else "the remaining data is damaged") from None


PACKINGS = (
    Compression("gzip", b"\x1f\x8b", (".gz", ".gzip"), gunzipped),
    Compression("bzip2", b"BZh", (".bz2",), _bunzipped),
    Compression("xz", b"\xfd7zXZ\0", (".xz",), _unxz),
    Compression("zstd", b"\x28\xb5\x2f\xfd", (".zst", ".zstd"), _by_arrow("zstd")),
    Compression("lz4", b"\x04\x22\x4d\x18", (".lz4",), _by_arrow("lz4")),
)
IN_ZIP: dict[int, Unpack] = {
    0: Stream.parts,
    8: inflated,
    12: _bunzipped,
    93: _by_arrow("zstd"),
    95: _unxz,
}
"""Methods of a zip file's members (APPNOTE 4.4.5)."""
