"""Decompress gzip, bzip2, xz, zstd and lz4 streams, which are identified by their magic bytes.

Corrupt or truncated input yields its readable prefix. Memory use is bounded regardless of the sizes in the headers.
"""

import bz2
import io
import lzma
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from meshlab.base.parsing.streams import STREAM_CHUNK_BYTES, TRUNCATED_REASON, ByteStream, CorruptStreamError

Unpack = Callable[[ByteStream], Iterator[bytes]]
_XZ_MEMORY_LIMIT_BYTES = 256 << 20
"""The limit for the xz dictionary. The highest preset needs 64 MiB."""
_READ_BYTES = 1 << 16


class Compression(NamedTuple):
    """A compression format with its magic bytes, file suffixes and decompression function."""

    name: str
    magic: bytes
    suffixes: tuple[str, ...]
    unpack: Unpack


def decompress_gzip(source: ByteStream) -> Iterator[bytes]:
    """Decompress gzip, including the concatenated members that log rotation produces."""
    while source.peek(2) == b"\x1f\x8b":
        yield from decompress_deflate(source, zlib.MAX_WBITS | 16)  # 16 selects the gzip header.


def decompress_deflate(source: ByteStream, wbits: int = -zlib.MAX_WBITS) -> Iterator[bytes]:
    """Decompress one deflate stream, leaving any following bytes in `source`."""
    decompressor = zlib.decompressobj(wbits)
    with _translate_errors():
        while not decompressor.eof:
            compressed = decompressor.unconsumed_tail or source.take(_READ_BYTES)
            chunk = decompressor.decompress(compressed, STREAM_CHUNK_BYTES)
            if chunk:
                yield chunk
            elif not compressed:
                raise CorruptStreamError(source.damage or TRUNCATED_REASON)
    source.push_back(decompressor.unused_data)


def _decompress_bzip2(source: ByteStream) -> Iterator[bytes]:
    while source.peek(3) == b"BZh":
        yield from _run_decompressor(bz2.BZ2Decompressor(), source)


def _decompress_xz(source: ByteStream) -> Iterator[bytes]:
    while source.peek(6) == b"\xfd7zXZ\0":
        yield from _run_decompressor(lzma.LZMADecompressor(lzma.FORMAT_XZ, _XZ_MEMORY_LIMIT_BYTES), source)


def _run_decompressor(decompressor: Any, source: ByteStream) -> Iterator[bytes]:
    with _translate_errors():
        while not decompressor.eof:
            compressed = source.take(_READ_BYTES) if decompressor.needs_input else b""
            if not compressed and decompressor.needs_input:
                raise CorruptStreamError(source.damage or TRUNCATED_REASON)
            chunk = decompressor.decompress(compressed, STREAM_CHUNK_BYTES)
            if chunk:
                yield chunk
    source.push_back(decompressor.unused_data)


def _make_arrow_decompressor(name: str) -> Unpack:
    """Return a decompressor that uses pyarrow."""

    def unpack(source: ByteStream) -> Iterator[bytes]:
        import pyarrow as pa

        with _translate_errors(), pa.input_stream(_StreamFileAdapter(source), compression=name) as stream:
            while chunk := stream.read(_READ_BYTES):
                yield chunk

    return unpack


class _StreamFileAdapter(io.BufferedIOBase):
    """The minimal file interface that pyarrow needs to read a `ByteStream`."""

    def __init__(self, source: ByteStream) -> None:
        self._source = source

    def read(self, size: int | None = None) -> bytes:
        return self._source.take(STREAM_CHUNK_BYTES if size is None else size)

    def readable(self) -> bool:
        return True


@contextmanager
def _translate_errors() -> Iterator[None]:
    """Convert a decompressor's exceptions to `CorruptStreamError`."""
    try:
        yield
    except (zlib.error, lzma.LZMAError, OSError, ValueError) as error:
        if isinstance(error, lzma.LZMAError) and "limit" in str(error).lower():
            raise CorruptStreamError("it takes more than 256 MiB of memory to unpack") from None
        raise CorruptStreamError(
            TRUNCATED_REASON if "truncated" in str(error).lower() else "the remaining data is damaged"
        ) from None


COMPRESSION_FORMATS = (
    Compression("gzip", b"\x1f\x8b", (".gz", ".gzip"), decompress_gzip),
    Compression("bzip2", b"BZh", (".bz2",), _decompress_bzip2),
    Compression("xz", b"\xfd7zXZ\0", (".xz",), _decompress_xz),
    Compression("zstd", b"\x28\xb5\x2f\xfd", (".zst", ".zstd"), _make_arrow_decompressor("zstd")),
    Compression("lz4", b"\x04\x22\x4d\x18", (".lz4",), _make_arrow_decompressor("lz4")),
)
ZIP_DECOMPRESSORS: dict[int, Unpack] = {
    0: ByteStream.iter_chunks,
    8: decompress_deflate,
    12: _decompress_bzip2,
    93: _make_arrow_decompressor("zstd"),
    95: _decompress_xz,
}
"""Decompressors by zip compression method (APPNOTE 4.4.5)."""
