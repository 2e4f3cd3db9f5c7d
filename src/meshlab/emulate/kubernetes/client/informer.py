"""Local object caches, kept up to date by list and watch like client-go's informers."""

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable
from typing import Any

from meshlab.emulate.kubernetes.client.client import KubeClient, KubeError
from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import RESOURCES_BY_PATH, ApiResource
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.processes.tasks import cancel_and_wait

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
        self._listeners: list[Callable[[Object], None]] = []
        self._task: asyncio.Task[None] | None = None

    def add_listener(self, listener: Callable[[Object], None]) -> None:
        """Call the listener with every object that is added, modified or deleted."""
        self._listeners.append(listener)

    def start(self) -> None:
        """Start watching, unless already started."""
        if self._task is None:
            self._task = asyncio.create_task(self._run(), name=f"informer of {self.resource.plural}")

    async def stop(self) -> None:
        """Stop watching."""
        await cancel_and_wait(self._task)

    def get(self, namespace: str, name: str) -> Object | None:
        """Return the cached object, or None."""
        return self.items.get(f"{namespace}/{name}" if namespace else name)

    def values(self) -> list[Object]:
        """Return the cached objects in a list, which stays valid while the cache changes."""
        return list(self.items.values())

    def put(self, item: Object) -> Object:
        """Cache an object unless a newer version is cached, and return it.

        The writes below do this, so that a controller sees their result before the watch delivers it.
        """
        key = meta.get_key(item)
        cached = self.items.get(key)
        if cached is None or _get_resource_version(cached) <= _get_resource_version(item):
            self.items[key] = item
        return item

    async def create(self, body: Object) -> Object:
        """Create an object. The body needs no ``apiVersion`` or ``kind``."""
        return self.put(await self._client.create(self.resource, body))

    async def update(self, item: Object, **fields: Any) -> Object:
        """Replace top-level fields of an object, such as ``spec``. Fail with 409 if it has changed."""
        return self.put(await self._client.update(self.resource, item | fields))

    async def set_status(self, item: Object, status: Object) -> Object:
        """Replace an object's status, unless it is already the same. Fail with 409 if it has changed."""
        if item.get("status") == status:
            return item
        return self.put(await self._client.update(self.resource, item | {"status": status}, "status"))

    async def patch(self, item: Object, body: Object, subresource: str = "") -> Object:
        """Apply a strategic merge patch. The result is not cached."""
        namespace, name = meta.get_namespace(item), meta.get_name(item)
        return await self._client.patch(self.resource, namespace, name, body, subresource)

    async def remove_finalizers(self, item: Object, *names: str) -> None:
        """Remove finalizers from an object that has them. The result is not cached, because it may be gone."""
        finalizers = item["metadata"].get("finalizers") or []
        remaining = [name for name in finalizers if name not in names]
        if remaining != finalizers:
            metadata = item["metadata"] | {"finalizers": remaining}
            await self._client.update(self.resource, item | {"metadata": metadata})

    async def delete(self, item: Object, **options: Any) -> None:
        """Delete an object, but not a later one of the same name. `options` are fields of DeleteOptions."""
        options["preconditions"] = {"uid": item["metadata"]["uid"]}
        await self._client.delete(self.resource, meta.get_namespace(item), meta.get_name(item), options)

    def _notify(self, item: Object) -> None:
        for listener in self._listeners:
            listener(item)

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
            previous = previous_items.get(key)
            if previous is None or _get_resource_version(previous) != _get_resource_version(item):
                self._notify(item)
        for key, item in previous_items.items():
            if key not in self.items:
                self._notify(item)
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
            async with contextlib.aclosing(stream):
                async for event_type, item in stream:
                    version = item["metadata"]["resourceVersion"]
                    if event_type == "BOOKMARK":
                        continue
                    if event_type == "DELETED":
                        self.items.pop(meta.get_key(item), None)
                    else:
                        self.put(item)
                    self._notify(item)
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

    def get_informer(self, plural: str, group: str = "") -> Informer:
        """Return the informer for a resource, starting it on first use."""
        if plural not in self._informers:
            informer = Informer(self.client, RESOURCES_BY_PATH[(group, "v1", plural)])
            informer.start()
            self._informers[plural] = informer
        return self._informers[plural]

    async def stop(self) -> None:
        """Stop all informers."""
        await asyncio.gather(*(informer.stop() for informer in self._informers.values()))
