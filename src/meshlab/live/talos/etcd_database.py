"""Validate an etcd backup: a snapshot with a trailing hash, or a member's raw database file."""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Literal

EtcdBackupKind = Literal["snapshot", "database"]

_PAGE_BYTES = 512
"""The database size is a multiple of this. A snapshot adds a 32-byte hash (etcd v3.6, etcdutl/snapshot)."""
_HASH_BYTES = 32
_BBOLT_MAGIC = (0xED0CDAED).to_bytes(4, "little")
"""bbolt's magic number, 16 bytes into the file (go.etcd.io/bbolt v1.4 db.go)."""


class InvalidEtcdBackupError(ValueError):
    """The data is not an etcd backup, or is truncated or corrupt."""


@dataclass
class EtcdBackupStream:
    """An iterable that hashes a backup's chunks while passing them through. Read `kind` after consuming it."""

    chunks: Iterable[bytes]
    size: int = 0

    def __post_init__(self) -> None:
        self._digest = hashlib.sha256()
        # The last 32 bytes so far. They are not hashed yet, because they may be the snapshot's own hash.
        self._tail = b""
        # The first 20 bytes, which end with `_BBOLT_MAGIC`.
        self._head = b""

    def __iter__(self) -> Iterator[bytes]:
        for chunk in self.chunks:
            self.size += len(chunk)
            self._head = (self._head + chunk)[:20] if len(self._head) < 20 else self._head
            buffered = self._tail + chunk
            self._tail = buffered[-_HASH_BYTES:]
            self._digest.update(buffered[: len(buffered) - len(self._tail)])
            yield chunk

    @property
    def kind(self) -> EtcdBackupKind:
        """The backup format. Raises `InvalidEtcdBackupError` for an unknown format or a hash mismatch."""
        if self._head[16:20] != _BBOLT_MAGIC:
            raise InvalidEtcdBackupError("not an etcd snapshot: create one with `talosctl etcd snapshot`")
        if self.size % _PAGE_BYTES == 0:
            return "database"
        if self.size % _PAGE_BYTES != _HASH_BYTES or self._digest.digest() != self._tail:
            raise InvalidEtcdBackupError("the etcd snapshot is truncated or altered: hash mismatch")
        return "snapshot"
