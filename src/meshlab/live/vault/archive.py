"""Verify a Vault Raft snapshot and read its metadata.

The format (hashicorp/raft-snapshot) is a gzipped tar of ``meta.json``, ``state.bin`` and ``SHA256SUMS``. The
data in ``state.bin`` is encrypted with Vault's keys.
"""

import gzip
import hashlib
import io
import json
import tarfile
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

CHUNK_BYTES = 1 << 16


class NotASnapshot(Exception):
    """The data is not a Vault snapshot, or is truncated or corrupt."""


@dataclass(frozen=True)
class VaultSnapshotInfo:
    """A snapshot's Raft index and its Unix creation time."""

    index: int
    created_at: float


def verify_snapshot(chunks: Iterable[bytes]) -> VaultSnapshotInfo:
    """Read a snapshot, verify its checksums and return its metadata. Raise `NotASnapshot` if it is invalid."""
    sums = dict[str, str]()
    checksum_file = b""
    index = 0
    created_at = 0.0
    try:
        compressed = io.BufferedReader(_ChunkReader(iter(chunks)), CHUNK_BYTES)
        with gzip.GzipFile(fileobj=compressed) as stream, tarfile.open(fileobj=stream, mode="r|") as archive:
            for member in archive:
                content = archive.extractfile(member)
                if content is None:
                    continue
                digest = hashlib.sha256()
                first_chunk = b""
                while chunk := content.read(CHUNK_BYTES):
                    digest.update(chunk)
                    first_chunk = first_chunk or chunk
                sums[member.name] = digest.hexdigest()
                if member.name == "meta.json":
                    index, created_at = int(json.loads(first_chunk)["Index"]), float(member.mtime)
                if member.name == "SHA256SUMS":
                    checksum_file = first_chunk
            # gzip checks its CRC at the end of the stream. SHA256SUMS does not cover the other members.
            while stream.read(CHUNK_BYTES):
                pass
    except (tarfile.TarError, EOFError, OSError, zlib.error, ValueError, KeyError, TypeError) as error:
        raise NotASnapshot(f"not a Vault snapshot ({error})") from None
    lines = [line.split() for line in checksum_file.decode(errors="replace").splitlines()]
    expected_sums = {words[-1]: words[0] for words in lines if words}
    if not {"meta.json", "state.bin"} <= expected_sums.keys():
        raise NotASnapshot("not a Vault snapshot, or truncated")
    for name, expected in expected_sums.items():
        if sums.get(name) != expected:
            raise NotASnapshot(f"the snapshot is damaged: checksum mismatch for {name}")
    return VaultSnapshotInfo(index, created_at)


class _ChunkReader(io.RawIOBase):
    """A non-seekable file over an iterator of byte chunks."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._pending = b""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override]
        while not self._pending:
            chunk = next(self._chunks, None)
            if chunk is None:
                return 0
            self._pending = chunk
        size = min(len(buffer), len(self._pending))
        buffer[:size], self._pending = self._pending[:size], self._pending[size:]
        return size
