"""An in-memory implementation of the emulated API server's storage interface."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from meshlab.emulate.kubernetes.storage.store import (
    KeyChanged,
    KeyExists,
    RevisionCompacted,
    StorageChange,
    StoragePage,
    StorageUnavailable,
    StoredEntry,
)


class MemoryStorage:
    """In-memory storage for testing the API without etcd. Clear ``available`` to simulate an outage."""

    def __init__(self) -> None:
        self.available = True
        self.revision = 1
        self.compacted = 0
        self._entries: dict[str, StoredEntry] = {}
        self._history: list[StorageChange] = []
        self._changed = asyncio.Condition()

    async def _check_available(self) -> None:
        if not self.available:
            raise StorageUnavailable("storage is switched off")

    async def get(self, key: str) -> StoredEntry | None:
        await self._check_available()
        return self._entries.get(key)

    async def page(self, prefix: str, *, limit: int = 0, revision: int = 0, start: str = "") -> StoragePage:
        await self._check_available()
        if revision and revision <= self.compacted:
            raise RevisionCompacted(str(revision))
        entries = (
            dict(self._entries) if not revision or revision >= self.revision else self._replay_to(revision)
        )
        keys = sorted(k for k in entries if k.startswith(prefix) and k >= start)
        page_keys = keys[:limit] if limit else keys
        return StoragePage(
            [entries[k] for k in page_keys], revision or self.revision, len(keys) - len(page_keys)
        )

    def _replay_to(self, revision: int) -> dict[str, StoredEntry]:
        entries: dict[str, StoredEntry] = {}
        for change in self._history:
            if change.revision > revision:
                break
            if change.value is None:
                entries.pop(change.key, None)
            else:
                entries[change.key] = StoredEntry(change.key, change.value, change.revision)
        return entries

    async def _write(self, key: str, value: bytes | None) -> int:
        async with self._changed:
            self.revision += 1
            if value is None:
                del self._entries[key]
            else:
                self._entries[key] = StoredEntry(key, value, self.revision)
            self._history.append(StorageChange(key, value, self.revision))
            self._changed.notify_all()
            return self.revision

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> int:
        await self._check_available()
        if key in self._entries:
            raise KeyExists(key)
        return await self._write(key, value)

    async def update(self, key: str, value: bytes, expected: int, *, ttl_s: int = 0) -> int:
        await self._check_available()
        self._check_revision(key, expected)
        return await self._write(key, value)

    async def delete(self, key: str, expected: int) -> int:
        await self._check_available()
        self._check_revision(key, expected)
        return await self._write(key, None)

    def _check_revision(self, key: str, expected: int) -> None:
        entry = self._entries.get(key)
        if entry is None or entry.revision != expected:
            raise KeyChanged(key)

    def compact(self, revision: int) -> None:
        """Make all revisions up to this one unreadable, like etcd compaction."""
        self.compacted = revision

    async def watch(self, prefix: str, start_revision: int) -> AsyncIterator[list[StorageChange]]:
        if start_revision <= self.compacted:
            raise RevisionCompacted(str(start_revision))
        position = next(
            (i for i, change in enumerate(self._history) if change.revision >= start_revision),
            len(self._history),
        )
        while True:
            async with self._changed:
                while len(self._history) <= position:
                    await self._changed.wait()
                fresh = self._history[position:]
                position = len(self._history)
            batch = [
                change
                for change in fresh
                if change.key.startswith(prefix) and change.revision >= start_revision
            ]
            if batch:
                yield batch

    async def healthy(self) -> bool:
        return self.available

    async def close(self) -> None:
        """Do nothing, so that the next server can reuse the data."""
