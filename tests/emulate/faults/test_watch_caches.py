"""API server watch caches share one storage watch and deliver each change once, even after storage errors."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from fakes.memory_storage import MemoryStorage
from meshlab.emulate.kubernetes.storage import watchcache
from meshlab.emulate.kubernetes.storage.store import (
    RevisionCompacted,
    StorageChange,
    StorageUnavailable,
)
from meshlab.emulate.kubernetes.storage.watchcache import WatchCache, sync_caches
from meshlab.emulate.processes.tasks import cancel_and_wait
from support.clock import WAIT_TIMEOUT_S

PODS = "/registry/core/pods/"
TEMPLATES = "/registry/core/podtemplates/"
VALUE = b'{"metadata": {}}'


class FailingWatchStorage(MemoryStorage):
    """A storage whose first watch raises an error after its first batch."""

    def __init__(self, error: Exception) -> None:
        super().__init__()
        self.error = error
        self.watches = 0

    async def watch(self, prefix: str, start_revision: int) -> AsyncIterator[list[StorageChange]]:
        self.watches += 1
        async for changes in super().watch(prefix, start_revision):
            yield changes
            if self.watches == 1:
                raise self.error


async def create_and_watch_two_pods(
    storage: FailingWatchStorage,
) -> tuple[list[int | None], dict[str, list[str]]]:
    caches = {PODS: WatchCache(), TEMPLATES: WatchCache()}
    await storage.create(f"{TEMPLATES}a/old", VALUE)
    feed_task = asyncio.create_task(sync_caches(storage, caches))
    await caches[PODS].wait_ready(WAIT_TIMEOUT_S)
    revisions = []
    async with asyncio.timeout(WAIT_TIMEOUT_S), caches[PODS].subscribe(None) as (_, subscription):
        for name in ("one", "two"):
            await storage.create(f"/registry/others/{name}", b"no object")
            await storage.create(f"{PODS}a/{name}", VALUE)
            event = await subscription.get()
            revisions.append(event and event.revision)
    await cancel_and_wait(feed_task)
    return revisions, {prefix: list(cache.state) for prefix, cache in caches.items()}


def test_watch_resumes_after_election_without_loss(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watchcache, "_RETRY_S", 0.0)
    storage = FailingWatchStorage(StorageUnavailable("no leader"))
    revisions, cached_keys = asyncio.run(create_and_watch_two_pods(storage))
    assert (revisions, storage.watches) == ([4, 6], 2)
    assert cached_keys == {PODS: [f"{PODS}a/one", f"{PODS}a/two"], TEMPLATES: [f"{TEMPLATES}a/old"]}


def test_compaction_forces_watchers_to_relist() -> None:
    revisions, cached_keys = asyncio.run(
        create_and_watch_two_pods(FailingWatchStorage(RevisionCompacted("4")))
    )
    assert revisions == [4, None] and f"{PODS}a/one" in cached_keys[PODS]
