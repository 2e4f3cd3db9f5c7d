"""The etcd storage backend of the emulated Kubernetes API server. It connects to a single etcd member."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator

from meshlab.emulate.etcd.client import EtcdClient
from meshlab.emulate.etcd.wire import Compacted, EtcdError, EtcdUnavailable, KeyValue, prefix_end
from meshlab.emulate.kubernetes.storage.store import (
    KeyChanged,
    KeyExists,
    RevisionCompacted,
    StorageChange,
    StoragePage,
    StorageUnavailable,
    StoredEntry,
)

REQUEST_TIMEOUT_S = 7.0
"""etcd's request timeout: 5 s plus two election timeouts of 1 s."""

_LEASE_REUSE_S = 60.0
"""Objects with a TTL that are written within this period share an etcd lease, as in kube-apiserver."""


def _to_stored_entry(kv: KeyValue) -> StoredEntry:
    return StoredEntry(kv.key.decode(), kv.value or b"", kv.mod_revision)


class EtcdStorage:
    """A :class:`~.store.KeyValueStorage` on one etcd member. Instances on the same cluster are consistent.

    :meth:`close` closes the client.
    """

    def __init__(self, client: EtcdClient) -> None:
        self._client = client
        self._leases: dict[int, tuple[int, float]] = {}
        """The (lease ID, monotonic grant time) to reuse, by TTL."""

    @contextlib.asynccontextmanager
    async def _guard_request(self) -> AsyncIterator[None]:
        """Apply the request timeout and convert etcd errors to storage errors."""
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S + 0.5):
                yield
        except (EtcdUnavailable, TimeoutError) as error:
            raise StorageUnavailable(str(error)) from None
        except Compacted as error:
            raise RevisionCompacted(error.message) from None
        except EtcdError as error:
            raise StorageUnavailable(error.message) from None

    async def get(self, key: str) -> StoredEntry | None:
        async with self._guard_request():
            response = await self._client.range(key.encode())
        return _to_stored_entry(response.kvs[0]) if response.kvs else None

    async def page(self, prefix: str, *, limit: int = 0, revision: int = 0, start: str = "") -> StoragePage:
        async with self._guard_request():
            first_key = max(prefix, start).encode()
            response = await self._client.range(
                first_key, prefix_end(prefix.encode()), limit=limit, revision=revision
            )
        remaining = response.count - len(response.kvs)
        return StoragePage(
            [_to_stored_entry(kv) for kv in response.kvs], revision or response.revision, remaining
        )

    async def _get_lease(self, ttl_s: int) -> int:
        if not ttl_s:
            return 0
        lease, granted_at = self._leases.get(ttl_s, (0, 0.0))
        if not lease or time.monotonic() - granted_at > _LEASE_REUSE_S:
            lease = await self._client.lease_grant(ttl_s + int(_LEASE_REUSE_S))
            self._leases[ttl_s] = (lease, time.monotonic())
        return lease

    async def _swap(self, key: str, expected: int, value: bytes | None, ttl_s: int = 0) -> int:
        async with self._guard_request():
            lease = await self._get_lease(ttl_s)
            revision = await self._client.compare_and_swap(key.encode(), expected, value, lease=lease)
        if revision is None:
            raise KeyChanged(key) if expected else KeyExists(key)
        return revision

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> int:
        return await self._swap(key, 0, value, ttl_s)

    async def update(self, key: str, value: bytes, expected: int, *, ttl_s: int = 0) -> int:
        return await self._swap(key, expected, value, ttl_s)

    async def delete(self, key: str, expected: int) -> int:
        return await self._swap(key, expected, None)

    async def watch(self, prefix: str, start_revision: int) -> AsyncIterator[list[StorageChange]]:
        try:
            async with contextlib.aclosing(self._client.watch(prefix.encode(), start_revision)) as stream:
                async for batch in stream:
                    yield [StorageChange(kv.key.decode(), kv.value, kv.mod_revision) for kv in batch]
        except Compacted as error:
            raise RevisionCompacted(error.message) from None
        except (EtcdUnavailable, EtcdError) as error:
            raise StorageUnavailable(str(error)) from None

    async def healthy(self) -> bool:
        try:
            async with asyncio.timeout(2.0):
                return await self._client.can_read(b"/registry/health")
        except TimeoutError:
            return False

    async def close(self) -> None:
        """Close the etcd client."""
        await self._client.close()
