"""The watch caches of the emulated Kubernetes API server.

Each cache holds the current objects and recent changes of one resource. A single storage watch updates all of them.
"""

import asyncio
import contextlib
import json
from collections import deque
from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import dataclass
from typing import Literal

from meshlab.emulate.kubernetes.objects.status import Object, expired
from meshlab.emulate.kubernetes.storage.store import (
    KeyValueStorage,
    RevisionCompacted,
    StorageChange,
    StorageUnavailable,
    StoredEntry,
)

HISTORY_SIZE = 1000
"""The number of changes retained per resource. A watch from an older revision fails with 410."""

_REGISTRY_PREFIX = "/registry/"
_RETRY_S = 1.0


def decode(value: bytes, revision: int) -> Object:
    """Decode a stored object and set its resourceVersion."""
    item: Object = json.loads(value)
    item["metadata"]["resourceVersion"] = str(revision)
    return item


def encode(item: Object) -> bytes:
    """Encode an object for storage, without its resourceVersion."""
    metadata = {k: v for k, v in item["metadata"].items() if k != "resourceVersion"}
    return json.dumps({**item, "metadata": metadata}, separators=(",", ":")).encode()


@dataclass(frozen=True)
class WatchCacheEvent:
    """One change of an object; for a deletion ``item`` is the last state at the revision of the deletion."""

    type: Literal["ADDED", "MODIFIED", "DELETED"]
    item: Object
    previous: Object | None
    revision: int


Subscription = asyncio.Queue[WatchCacheEvent | None]
"""One watcher's events. None means that the cache was reset."""


class WatchCache:
    """State and recent history of the keys under one prefix."""

    def __init__(self, history: int = HISTORY_SIZE) -> None:
        self._history: deque[WatchCacheEvent] = deque(maxlen=history)
        self._oldest_revision = 0
        self._subscriptions: set[Subscription] = set()
        self._ready = asyncio.Event()
        self.state: dict[str, Object] = {}
        """The current objects, by storage key."""
        self.revision = 0

    def load(self, entries: Iterable[StoredEntry], revision: int) -> None:
        """Replace the cache contents with the entries at a revision."""
        self.state = {entry.key: decode(entry.value, entry.revision) for entry in entries}
        self.revision = self._oldest_revision = revision
        self._history.clear()
        self._ready.set()

    def reset(self) -> None:
        """Close all subscriptions after missed changes. The cache is not ready until the next :meth:`load`."""
        self._ready.clear()
        for subscription in self._subscriptions:
            subscription.put_nowait(None)
        self._subscriptions.clear()

    def apply_change(self, change: StorageChange) -> None:
        """Update the cache and notify its subscribers."""
        previous = self.state.get(change.key)
        if change.value is not None:
            item = decode(change.value, change.revision)
            self.state[change.key] = item
            event = WatchCacheEvent(
                "ADDED" if previous is None else "MODIFIED", item, previous, change.revision
            )
        elif previous is None:
            return
        else:
            del self.state[change.key]
            last_state = {
                **previous,
                "metadata": {**previous["metadata"], "resourceVersion": str(change.revision)},
            }
            event = WatchCacheEvent("DELETED", last_state, previous, change.revision)
        self.revision = change.revision
        if len(self._history) == self._history.maxlen:
            self._oldest_revision = self._history[0].revision
        self._history.append(event)
        for subscription in self._subscriptions:
            subscription.put_nowait(event)

    async def wait_ready(self, timeout_s: float) -> None:
        """Wait until the cache is loaded.

        Raises
        ------
        StorageUnavailable
            It was not loaded within ``timeout_s`` seconds.
        """
        try:
            async with asyncio.timeout(timeout_s):
                await self._ready.wait()
        except TimeoutError:
            raise StorageUnavailable("the watch cache is not initialized") from None

    @contextlib.asynccontextmanager
    async def subscribe(self, since: int | None) -> AsyncIterator[tuple[list[Object], Subscription]]:
        """Yield the initial objects and a subscription to later changes.

        If ``since`` is set, there are no initial objects and the subscription replays the changes after that
        revision.

        Raises
        ------
        ApiError
            410 if ``since`` is older than the retained history.
        """
        subscription = Subscription()
        initial_items: list[Object] = []
        if since is None:
            initial_items = list(self.state.values())
        else:
            if since < self._oldest_revision:
                raise expired(f"too old resource version: {since} ({self._oldest_revision})")
            for event in self._history:
                if event.revision > since:
                    subscription.put_nowait(event)
        self._subscriptions.add(subscription)
        try:
            yield initial_items, subscription
        finally:
            self._subscriptions.discard(subscription)


async def sync_caches(storage: KeyValueStorage, caches: Mapping[str, WatchCache]) -> None:
    """Keep the caches, keyed by prefix, in sync with storage until cancelled.

    They share one watch, just as kube-apiserver's caches share a connection. Separate watches would cost a TLS
    handshake per resource and server after each etcd election. On a busy host, that delays etcd's heartbeats
    enough to cause another election.
    """
    revision: int | None = None
    while True:
        try:
            if revision is None:
                page = await storage.page(_REGISTRY_PREFIX)
                for prefix, cache in caches.items():
                    cache.load(
                        (entry for entry in page.entries if entry.key.startswith(prefix)), page.revision
                    )
                revision = page.revision
            async for changes in storage.watch(_REGISTRY_PREFIX, revision + 1):
                for change in changes:
                    if (resource_cache := caches.get(_get_resource_prefix(change.key))) is not None:
                        resource_cache.apply_change(change)
                    revision = change.revision
        except RevisionCompacted:
            revision = None
            for cache in caches.values():
                cache.reset()
        except StorageUnavailable:
            await asyncio.sleep(_RETRY_S)


def _get_resource_prefix(key: str) -> str:
    """Return the ``/registry/GROUP/PLURAL/`` part of a key."""
    return "/".join(key.split("/", 4)[:4]) + "/"
