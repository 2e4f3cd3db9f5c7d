"""Local object caches, kept up to date by list and watch like client-go's informers."""

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable, Iterable

from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH, ApiResource
from meshlab.emulate.kubernetes.objects.status import Object

log = logging.getLogger(__name__)

_INITIAL_BACKOFF_S = 0.8
_MAX_BACKOFF_S = 30.0
"""client-go's reflector back-off."""


class Informer:
    """A cache of all objects of one resource, keyed by ``namespace/name``, that notifies listeners of changes."""

    def __init__(
        self, client: KubeClient, resource: ApiResource, query: dict[str, str] | None = None
    ) -> None:
        self.resource = resource
        self.items: dict[str, Object] = {}
        self.synced = asyncio.Event()
        self._client = client
        self._query = query or {}
        self._listeners: list[Callable[[str, Object], None]] = []
        self._task: asyncio.Task[None] | None = None

    def add_listener(self, listener: Callable[[str, Object], None]) -> None:
        """Call ``listener(event_type, object)`` on every future change."""
        self._listeners.append(listener)

    def start(self) -> None:
        """Start watching, unless already started."""
        if self._task is None:
            self._task = asyncio.create_task(self._run(), name=f"informer of {self.resource.plural}")

    async def stop(self) -> None:
        """Stop watching."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
            self._task = None

    def get(self, namespace: str, name: str) -> Object | None:
        """Return the cached object, or None."""
        return self.items.get(f"{namespace}/{name}" if namespace else name)

    def put(self, item: Object) -> None:
        """Cache an object unless a newer version is cached.

        Controllers call this after a write so that they see the result before the watch delivers it.
        """
        key = meta.get_key(item)
        cached = self.items.get(key)
        if cached is None or _get_resource_version(cached) <= _get_resource_version(item):
            self.items[key] = item

    def _notify(self, event_type: str, item: Object) -> None:
        for listener in self._listeners:
            listener(event_type, item)

    async def _run(self) -> None:
        backoff_s = _INITIAL_BACKOFF_S
        version = ""
        while True:
            try:
                if not version:
                    version = await self._list()
                    backoff_s = _INITIAL_BACKOFF_S
                version = await self._watch(version)
            except KubeError as error:
                log.debug("informer of %s: %s", self.resource.plural, error)
                # 410 Gone: the resource version has expired, so list again.
                if error.code == 410:
                    version = ""
                    continue
                await asyncio.sleep(backoff_s * (1 + random.random()))
                backoff_s = min(backoff_s * 2, _MAX_BACKOFF_S)

    async def _list(self) -> str:
        # Version "0" lets the API server answer from its cache.
        listing = await self._client.list(self.resource, query={**self._query, "resourceVersion": "0"})
        previous_items = self.items
        self.items = {meta.get_key(i): i for i in listing["items"]}
        self.synced.set()
        for key, item in self.items.items():
            if key not in previous_items:
                self._notify("ADDED", item)
            elif _get_resource_version(previous_items[key]) != _get_resource_version(item):
                self._notify("MODIFIED", item)
        for key, item in previous_items.items():
            if key not in self.items:
                self._notify("DELETED", item)
        return str(listing["metadata"]["resourceVersion"])

    async def _watch(self, version: str) -> str:
        query = {
            **self._query,
            "resourceVersion": version,
            "allowWatchBookmarks": "true",
            "timeoutSeconds": str(random.randrange(300, 600)),
        }
        stream = self._client.watch(self.resource, query=query)
        try:
            async with contextlib.aclosing(stream):  # type: ignore[type-var]
                async for event_type, item in stream:
                    version = item["metadata"]["resourceVersion"]
                    if event_type == "BOOKMARK":
                        continue
                    if event_type == "DELETED":
                        self.items.pop(meta.get_key(item), None)
                    else:
                        self.put(item)
                    self._notify(event_type, item)
        except KubeError as error:
            if error.code == 410:
                raise
            await asyncio.sleep(_INITIAL_BACKOFF_S * (1 + random.random()))
        return version


def _get_resource_version(item: Object) -> int:
    return int(item["metadata"].get("resourceVersion") or 0)


class InformerFactory:
    """Shared informers on one client, one per resource."""

    def __init__(self, client: KubeClient) -> None:
        self.client = client
        self._informers: dict[str, Informer] = {}

    def get_informer(self, plural: str, group: str = "", version: str = "v1") -> Informer:
        """Return the informer for a resource, starting it on first use."""
        if plural not in self._informers:
            informer = Informer(self.client, RESOURCES_BY_PATH[(group, version, plural)])
            informer.start()
            self._informers[plural] = informer
        return self._informers[plural]

    async def wait_for_sync(self, informers: Iterable[Informer]) -> None:
        """Wait until each informer has completed its initial list."""
        for informer in informers:
            await informer.synced.wait()

    async def stop(self) -> None:
        """Stop all informers."""
        await asyncio.gather(*(informer.stop() for informer in self._informers.values()))
