"""Decompress gzip, bzip2, xz, zstd and lz4 streams, which are identified by their magic bytes.

Corrupt or truncated input yields its readable prefix. Memory use is bounded regardless of the sizes in the headers.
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
"""The limit for the xz dictionary. The highest preset needs 64 MiB."""
_READ = 1 << 16


class Compression(NamedTuple):
    """A compression format with its magic bytes, file suffixes and decompression function."""

    name: str
    magic: bytes
    endings: tuple[str, ...]
    unpack: Unpack


def gunzipped(source: Stream) -> Iterator[bytes]:
    """Decompress gzip, including the concatenated members that log rotation produces."""
    while source.peek(2) == b"\x1f\x8b":
        yield from inflated(source, zlib.MAX_WBITS | 16)


def inflated(source: Stream, form: int = -zlib.MAX_WBITS) -> Iterator[bytes]:
    """Decompress one deflate stream, leaving any following bytes in `source`."""
    decompressor = zlib.decompressobj(form)
    with _errors():
        while not decompressor.eof:
            compressed = decompressor.unconsumed_tail or source.take(_READ)
            chunk = decompressor.decompress(compressed, PART)
            if chunk:
                yield chunk
            elif not compressed:
                raise Damaged(source.damage or CUT)
    source.back(decompressor.unused_data)


def _bunzipped(source: Stream) -> Iterator[bytes]:
    while source.peek(3) == b"BZh":
        yield from _engine(bz2.BZ2Decompressor(), source)


def _unxz(source: Stream) -> Iterator[bytes]:
    while source.peek(6) == b"\xfd7zXZ\0":
        yield from _engine(lzma.LZMADecompressor(lzma.FORMAT_XZ, _MOST_MEMORY), source)


def _engine(engine: Any, source: Stream) -> Iterator[bytes]:
    with _errors():
        while not engine.eof:
            compressed = source.take(_READ) if engine.needs_input else b""
            if not compressed and engine.needs_input:
                raise Damaged(source.damage or CUT)
            chunk = engine.decompress(compressed, PART)
            if chunk:
                yield chunk
    source.back(engine.unused_data)


def _by_arrow(name: str) -> Unpack:
    """Return a decompressor that uses pyarrow. The standard library has no zstd before Python 3.14."""

    def unpack(source: Stream) -> Iterator[bytes]:
        import pyarrow as pa

        with _errors(), pa.input_stream(_File(source), compression=name) as stream:
            while chunk := stream.read(_READ):
                yield chunk

    return unpack


class _File(io.BufferedIOBase):
    """The minimal file interface that pyarrow needs to read a `ByteStream`."""

    def __init__(self, source: Stream) -> None:
        self._source = source

    def read(self, size: int | None = None) -> bytes:
        return self._source.take(PART if size is None else size)

    def readable(self) -> bool:
        return True


@contextmanager
def _errors() -> Iterator[None]:
    """Convert a decompressor's exceptions to `CorruptStreamError`."""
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
"""Decompressors by zip compression method (APPNOTE 4.4.5)."""
