"""The read side of the emulated Kubernetes API server's object registry.

Objects and paginated lists come from etcd or from the watch caches, which are in-memory copies of it.
"""

import asyncio
import base64
import json
from collections.abc import Awaitable, Callable

from meshlab.emulate.kubernetes.objects import status
from meshlab.emulate.kubernetes.objects.resources import ApiResource, list_stored_resources
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.kubernetes.storage.events import to_events_v1
from meshlab.emulate.kubernetes.storage.store import (
    KeyValueStorage,
    RevisionCompacted,
    StorageUnavailable,
    StoredEntry,
)
from meshlab.emulate.kubernetes.storage.watchcache import WatchCache, decode, sync_caches
from meshlab.emulate.processes.tasks import cancel_and_wait

Objects = list[Object]


class RegistryReader:
    """Read access to the objects of one API server."""

    def __init__(self, storage: KeyValueStorage) -> None:
        self.storage = storage
        self._caches = {r.prefix: WatchCache() for r in list_stored_resources()}
        self._cache_task: asyncio.Task[None] | None = None

    def get_cache(self, resource: ApiResource) -> WatchCache:
        """Return the watch cache of a resource."""
        return self._caches[resource.prefix]

    def start(self) -> None:
        """Start all watch caches, so that clients can resume watches that they began on another server."""
        if self._cache_task is None:
            self._cache_task = asyncio.create_task(
                sync_caches(self.storage, self._caches), name="watch caches"
            )

    async def close(self) -> None:
        """Stop all watch caches."""
        cache_task, self._cache_task = self._cache_task, None
        await cancel_and_wait(cache_task)

    async def get(self, resource: ApiResource, namespace: str, name: str) -> Object:
        """Read an object from storage.

        Raises
        ------
        ApiError
            404 if it does not exist, 500 if storage is unavailable.
        """
        entry = await self._require_entry(resource, namespace, name)
        return self.to_api_form(resource, decode(entry.value, entry.revision))

    async def find(self, resource: ApiResource, namespace: str, name: str) -> Object | None:
        """Read an object from storage, or return None if it does not exist."""
        entry = await self._get_entry(resource, namespace, name)
        return None if entry is None else self.to_api_form(resource, decode(entry.value, entry.revision))

    def get_cached(self, resource: ApiResource, namespace: str, name: str) -> Object | None:
        """Return an object from the watch cache, or None."""
        return self.get_cache(resource).state.get(resource.build_key(namespace, name))

    async def _get_entry(self, resource: ApiResource, namespace: str, name: str) -> StoredEntry | None:
        return await self._call_storage(self.storage.get(resource.build_key(namespace, name)))

    async def _require_entry(self, resource: ApiResource, namespace: str, name: str) -> StoredEntry:
        entry = await self._get_entry(resource, namespace, name)
        if entry is None:
            raise status.not_found(resource.plural, resource.group, name)
        return entry

    async def _call_storage[T](self, call: Awaitable[T]) -> T:
        """Await a storage call and convert its errors to API errors."""
        try:
            return await call
        except StorageUnavailable:
            raise status.storage_timed_out() from None
        except RevisionCompacted:
            raise status.expired(
                "The provided continue parameter is too old to display a consistent list result. You can start a new "
                "list without the continue parameter."
            ) from None

    async def list(
        self,
        resource: ApiResource,
        namespace: str,
        predicate: Callable[[Object], bool],
        *,
        limit: int = 0,
        token: str = "",
        cached: bool = False,
    ) -> Object:
        """Return a list object. With ``cached`` (resourceVersion=0) and no limit, serve it from the watch cache.

        Raises
        ------
        ApiError
            400 for an invalid continue token, 410 for an expired one, 500 if storage is unavailable.
        """
        metadata: Object = {}
        if cached and not limit:
            cache = self.get_cache(resource)
            await self._call_storage(cache.wait_ready(7.0))
            prefix = resource.build_key(namespace, "") if namespace else resource.prefix
            items = [v for k, v in sorted(cache.state.items()) if k.startswith(prefix)]
            metadata["resourceVersion"] = str(cache.revision)
            items = [self.to_api_form(resource, item) for item in items if predicate(item)]
        else:
            items, metadata = await self._read_page(resource, namespace, predicate, limit, token)
        return {
            "kind": f"{resource.kind}List",
            "apiVersion": resource.api_version,
            "metadata": metadata,
            "items": items,
        }

    async def _read_page(
        self,
        resource: ApiResource,
        namespace: str,
        predicate: Callable[[Object], bool],
        limit: int,
        token: str,
    ) -> tuple[Objects, Object]:
        prefix = resource.build_key(namespace, "") if namespace and resource.namespaced else resource.prefix
        revision, start = _decode_token(token) if token else (0, "")
        items: Objects = []
        while True:
            page = await self._call_storage(
                self.storage.page(prefix, limit=limit, revision=revision, start=start)
            )
            revision = page.revision
            decoded = (decode(entry.value, entry.revision) for entry in page.entries)
            items += [self.to_api_form(resource, item) for item in decoded if predicate(item)]
            metadata: Object = {"resourceVersion": str(revision)}
            if not page.remaining:
                return items, metadata
            # The smallest key after the last one read.
            start = page.entries[-1].key + "\0"
            if len(items) >= limit:
                metadata["continue"] = _encode_token(revision, start)
                metadata["remainingItemCount"] = page.remaining
                return items, metadata

    def to_api_form(self, resource: ApiResource, item: Object) -> Object:
        """Convert a stored object to the resource's API group. Only events.k8s.io needs a conversion."""
        if resource.storage is None:
            return item
        return to_events_v1(item)


def _encode_token(revision: int, start: str) -> str:
    text = json.dumps({"v": "meta.k8s.io/v1", "rv": revision, "start": start})
    return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


def _decode_token(token: str) -> tuple[int, str]:
    try:
        payload = json.loads(base64.urlsafe_b64decode(token + "=" * (-len(token) % 4)))
        return int(payload["rv"]), str(payload["start"])
    except (ValueError, KeyError, TypeError) as error:
        raise status.bad_request(f"continue key is not valid: {error}") from None
