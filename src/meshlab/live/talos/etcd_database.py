"""What a copy of etcd is: a snapshot, which has its hash at the end, or the bare database file of a member."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Literal

Kind = Literal["snapshot", "database"]

_PAGE = 512
"""etcd's database is a number of whole pages; a snapshot has 32 bytes more (etcd v3.6, etcdutl/snapshot)."""
_HASH = 32
_BOLT = (0xED0CDAED).to_bytes(4, "little")
"""bbolt's magic number, 16 bytes into the file (go.etcd.io/bbolt v1.4 db.go)."""


class NotEtcd(ValueError):
    """It is no copy of etcd, or one that was cut off or altered; says which."""


@dataclass
class Examined:
    """Pieces of a copy, looked at as they pass by; `kind` is known when all have passed."""

    pieces: Iterable[bytes]
    size: int = 0

    def __post_init__(self) -> None:
        self._digest = hashlib.sha256()
        self._tail = b""
        self._head = b""

    def __iter__(self) -> Iterator[bytes]:
        for piece in self.pieces:
            self.size += len(piece)
            self._head = (self._head + piece)[:20] if len(self._head) < 20 else self._head
            held = self._tail + piece
            self._tail = held[-_HASH:]
            self._digest.update(held[: len(held) - len(self._tail)])
            yield piece

    @property
    def kind(self) -> Kind:
        """What it is.

        Raises
        ------
        NotEtcd
            It is neither, or a snapshot whose hash is another.
        """
        if self._head[16:20] != _BOLT:
            raise NotEtcd("not an etcd snapshot: create one with `talosctl etcd snapshot`")
        if self.size % _PAGE == 0:
            return "database"
        if self.size % _PAGE != _HASH or self._digest.digest() != self._tail:
            raise NotEtcd("the etcd snapshot is truncated or altered: hash mismatch")
        return "snapshot"
