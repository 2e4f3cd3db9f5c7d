"""What an API server remembers of each resource kind: its state and recent changes, all fed by one storage watch."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections import deque
from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import dataclass
from typing import Literal

from meshlab.emulate.kubernetes.objects.status import Object, expired
from meshlab.emulate.kubernetes.storage.store import (
    Change,
    RevisionCompacted,
    Storage,
    StorageUnavailable,
    Stored,
)

HISTORY = 1000
"""Changes kept per kind; a watch from before them is told that its resource version is too old."""

_ALL = "/registry/"
_RETRY_S = 1.0


def decode(value: bytes, revision: int) -> Object:
    """An object from storage with its resource version filled in."""
    item: Object = json.loads(value)
    item["metadata"]["resourceVersion"] = str(revision)
    return item


def encode(item: Object) -> bytes:
    """An object as storage keeps it, without its resource version."""
    metadata = {k: v for k, v in item["metadata"].items() if k != "resourceVersion"}
    return json.dumps({**item, "metadata": metadata}, separators=(",", ":")).encode()


@dataclass(frozen=True)
class Event:
    """One change of an object; for a deletion ``item`` is the last state at the revision of the deletion."""

    type: Literal["ADDED", "MODIFIED", "DELETED"]
    item: Object
    previous: Object | None
    revision: int


class Subscription:
    """One watcher's queue of events; None in the queue says that the cache had to start over."""

    def __init__(self) -> None:
        self.queue: asyncio.Queue[Event | None] = asyncio.Queue()


class WatchCache:
    """State and recent history of the keys under one prefix."""

    def __init__(self, history: int = HISTORY) -> None:
        self._history: deque[Event] = deque(maxlen=history)
        self._oldest = 0
        self._subscriptions: set[Subscription] = set()
        self._ready = asyncio.Event()
        self.state: dict[str, Object] = {}
        self.revision = 0

    def load(self, entries: Iterable[Stored], revision: int) -> None:
        """Begins with all that is stored at a revision."""
        self.state = {e.key: decode(e.value, e.revision) for e in entries}
        self.revision = self._oldest = revision
        self._history.clear()
        self._ready.set()

    def start_over(self) -> None:
        """Tells its watchers that changes were missed; it is not ready until it is loaded again."""
        self._ready.clear()
        for subscription in self._subscriptions:
            subscription.queue.put_nowait(None)
        self._subscriptions.clear()

    def take(self, change: Change) -> None:
        """Enters the next change, and hands it to its watchers."""
        previous = self.state.get(change.key)
        if change.value is not None:
            item = decode(change.value, change.revision)
            self.state[change.key] = item
            event = Event("ADDED" if previous is None else "MODIFIED", item, previous, change.revision)
        elif previous is None:
            return
        else:
            del self.state[change.key]
            gone = {**previous, "metadata": {**previous["metadata"], "resourceVersion": str(change.revision)}}
            event = Event("DELETED", gone, previous, change.revision)
        self.revision = change.revision
        if len(self._history) == self._history.maxlen:
            self._oldest = self._history[0].revision
        self._history.append(event)
        for subscription in self._subscriptions:
            subscription.queue.put_nowait(event)

    async def ready(self, timeout_s: float) -> None:
        """Waits until the first list is in.

        Raises
        ------
        StorageUnavailable
            It is not within ``timeout_s`` seconds.
        """
        try:
            async with asyncio.timeout(timeout_s):
                await self._ready.wait()
        except TimeoutError:
            raise StorageUnavailable("the watch cache is not initialized") from None

    @contextlib.asynccontextmanager
    async def subscribe(self, since: int | None) -> AsyncIterator[tuple[list[Object], Subscription]]:
        """The objects to begin with (when ``since`` is None) and the subscription to what follows.

        With ``since`` the changes after that revision come first through the subscription.

        Raises
        ------
        ApiError
            410, when changes after ``since`` are no longer all remembered.
        """
        subscription = Subscription()
        initial: list[Object] = []
        if since is None:
            initial = list(self.state.values())
        else:
            if since < self._oldest:
                raise expired(f"too old resource version: {since} ({self._oldest})")
            for event in self._history:
                if event.revision > since:
                    subscription.queue.put_nowait(event)
        self._subscriptions.add(subscription)
        try:
            yield initial, subscription
        finally:
            self._subscriptions.discard(subscription)


async def feed(storage: Storage, caches: Mapping[str, WatchCache]) -> None:
    """Keeps caches, by their prefixes, up with storage until cancelled.

    All share one watch, as those of a real server share a connection. With one each, every election of etcd cost a TLS
    handshake for each kind and server; on a busy host that delayed etcd's heartbeats until the next election.
    """
    revision: int | None = None
    while True:
        try:
            if revision is None:
                page = await storage.page(_ALL)
                for prefix, cache in caches.items():
                    cache.load((e for e in page.entries if e.key.startswith(prefix)), page.revision)
                revision = page.revision
            async for changes in storage.watch(_ALL, revision + 1):
                for change in changes:
                    if (own := caches.get(_prefix_of(change.key))) is not None:
                        own.take(change)
                    revision = change.revision
        except RevisionCompacted:
            revision = None
            for cache in caches.values():
                cache.start_over()
        except StorageUnavailable:
            await asyncio.sleep(_RETRY_S)


def _prefix_of(key: str) -> str:
    """Gives ``/registry/GROUP/PLURAL/``."""
    return "/".join(key.split("/", 4)[:4]) + "/"
