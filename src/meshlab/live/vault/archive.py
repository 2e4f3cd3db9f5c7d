"""A snapshot of Vault's raft group as a file: what it says of itself, and whether it is whole.

Source: hashicorp/raft-snapshot: a gzipped tar with ``meta.json``, ``state.bin`` and their checksums, ``SHA256SUMS``.
What is in ``state.bin`` is encrypted with Vault's own keys.
"""

from __future__ import annotations

import hashlib
import io
import json
import tarfile
import zlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

PIECE = 1 << 16
"""Bytes of a snapshot that are read at once."""


class NotASnapshot(Exception):
    """It is no snapshot of Vault, or not a whole one; the text says why."""


@dataclass(frozen=True)
class Snapshot:
    """What a snapshot says of itself: its place in raft's log, and when it was made (Unix time)."""

    index: int
    made: float


def examined(pieces: Iterable[bytes]) -> Snapshot:
    """Reads a snapshot to its end and gives what it says of itself.

    Raises
    ------
    NotASnapshot
        It is none, was cut off, or is not as it was written.
    """
    sums = dict[str, str]()
    told = b""
    index = 0
    made = 0.0
    try:
        with tarfile.open(fileobj=io.BufferedReader(_Pieces(iter(pieces)), PIECE), mode="r|gz") as archive:
            for member in archive:
                content = archive.extractfile(member)
                if content is None:
                    continue
                digest = hashlib.sha256()
                start = b""
                while piece := content.read(PIECE):
                    digest.update(piece)
                    start = start or piece
                sums[member.name] = digest.hexdigest()
                if member.name == "meta.json":
                    index, made = int(json.loads(start)["Index"]), float(member.mtime)
                if member.name == "SHA256SUMS":
                    told = start
    except (tarfile.TarError, EOFError, OSError, zlib.error, ValueError, KeyError, TypeError) as error:
        raise NotASnapshot(f"not a Vault snapshot ({error})") from None
    lines = [line.split() for line in told.decode(errors="replace").splitlines()]
    listed = {words[-1]: words[0] for words in lines if words}
    if not {"meta.json", "state.bin"} <= listed.keys():
        raise NotASnapshot("not a Vault snapshot, or truncated")
    for name, wanted in listed.items():
        if sums.get(name) != wanted:
            raise NotASnapshot(f"the snapshot is damaged: checksum mismatch for {name}")
    return Snapshot(index, made)


class _Pieces(io.RawIOBase):
    """Pieces of bytes as a file that is read once."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = pieces
        self._left = b""

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override]
        while not self._left:
            piece = next(self._pieces, None)
            if piece is None:
                return 0
            self._left = piece
        size = min(len(buffer), len(self._left))
        buffer[:size], self._left = self._left[:size], self._left[size:]
        return size
