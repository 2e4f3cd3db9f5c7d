"""The key-value storage interface of the emulated Kubernetes API server. `etcd_store` implements it."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Protocol


class StorageUnavailable(Exception):
    """Storage has no quorum, is unreachable or timed out."""


class KeyExists(Exception):
    """The key to create exists already."""


class KeyChanged(Exception):
    """The key was deleted or does not have the expected revision."""


class RevisionCompacted(Exception):
    """The requested revision has been compacted."""


@dataclass(frozen=True)
class StoredEntry:
    """One key with its value and the revision of its last change."""

    key: str
    value: bytes
    revision: int


@dataclass(frozen=True)
class StorageChange:
    """A change to a key. ``value`` is None for a deletion."""

    key: str
    value: bytes | None
    revision: int


@dataclass(frozen=True)
class StoragePage:
    """A part of a list, the revision it was read at, and how many keys follow."""

    entries: list[StoredEntry]
    revision: int
    remaining: int


class KeyValueStorage(Protocol):
    """A revisioned key-value store with compare-and-swap and watches, like etcd.

    Writes return the new revision. `expected` is the revision that the key must have. A `limit` or `ttl_s` of 0
    means unlimited, and a `revision` of 0 means the latest.
    """

    async def get(self, key: str) -> StoredEntry | None: ...

    async def page(
        self, prefix: str, *, limit: int = 0, revision: int = 0, start: str = ""
    ) -> StoragePage: ...

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> int: ...

    async def update(self, key: str, value: bytes, expected: int, *, ttl_s: int = 0) -> int: ...

    async def delete(self, key: str, expected: int) -> int: ...

    def watch(self, prefix: str, start_revision: int) -> AsyncIterator[list[StorageChange]]: ...

    async def healthy(self) -> bool: ...

    async def close(self) -> None: ...
