"""Serve a Kubernetes watch request as newline-delimited JSON events.

Besides changes, a watch can send the existing objects first, and bookmarks, which only tell the client the
current resource version.
"""

import asyncio
import json
import math
import random
from collections.abc import Callable

from aiohttp import web

from meshlab.emulate.kubernetes.objects.status import ApiError, Object, expired
from meshlab.emulate.kubernetes.server import tables
from meshlab.emulate.kubernetes.server.requestinfo import RequestInfo
from meshlab.emulate.kubernetes.storage.registry import ObjectRegistry
from meshlab.emulate.kubernetes.storage.watchcache import WatchCacheEvent
from meshlab.emulate.network.api_faults import ApiFault, ApiFaultInjector

BOOKMARK_EVERY_S = 60.0
_MIN_TIMEOUT_S = 1800.0
INITIAL_EVENTS_END = "k8s.io/initial-events-end"


class WatchStream:
    """One client's watch of one kind. `table_include` is the ``includeObject`` policy, or None for no Table output."""

    def __init__(
        self,
        registry: ObjectRegistry,
        info: RequestInfo,
        predicate: Callable[[Object], bool],
        table_include: str | None,
        bookmark_every_s: float = BOOKMARK_EVERY_S,
        fault_injector: ApiFaultInjector | None = None,
    ) -> None:
        self._fault_injector = fault_injector or ApiFaultInjector()
        self._registry = registry
        self._info = info
        self._predicate = predicate
        self._table_include = table_include
        self._with_columns = True
        """Whether to send the column definitions, which only the first Table carries."""
        self._bookmark_every_s = bookmark_every_s

    def _is_in_namespace(self, item: Object) -> bool:
        namespace = self._info.namespace
        return not namespace or item["metadata"].get("namespace") == namespace

    def _encode_line(self, event_type: str, item: Object) -> bytes:
        resource = self._info.resource
        if event_type not in ("ERROR", "BOOKMARK"):
            item = self._registry.to_api_form(resource, item)
        if self._table_include is not None and event_type != "ERROR":
            rows = [] if event_type == "BOOKMARK" else [item]
            metadata = {"resourceVersion": item["metadata"]["resourceVersion"]}
            if event_type == "BOOKMARK":
                metadata = item["metadata"]
            item = tables.build_table(
                resource, rows, metadata, self._table_include, columns=self._with_columns
            )
            self._with_columns = False
        return json.dumps({"type": event_type, "object": item}, separators=(",", ":")).encode() + b"\n"

    def _encode_bookmark(self, revision: int, *, initial_end: bool = False) -> bytes:
        resource = self._info.resource
        metadata: Object = {"resourceVersion": str(revision), "creationTimestamp": None}
        if initial_end:
            metadata["annotations"] = {INITIAL_EVENTS_END: "true"}
        item: Object = {"kind": resource.kind, "apiVersion": resource.api_version, "metadata": metadata}
        return self._encode_line("BOOKMARK", item)

    def _encode_event(self, event: WatchCacheEvent) -> bytes | None:
        """Encode an event relative to the selector: an object that starts or stops matching is ADDED or DELETED."""
        if not self._is_in_namespace(event.item):
            return None
        matches_now = event.type != "DELETED" and self._predicate(event.item)
        matched_before = event.previous is not None and self._predicate(event.previous)
        if matches_now:
            return self._encode_line("MODIFIED" if matched_before else "ADDED", event.item)
        if matched_before:
            last_state = event.item
            if event.type != "DELETED" and event.previous is not None:
                metadata = {**event.previous["metadata"], "resourceVersion": str(event.revision)}
                last_state = {**event.previous, "metadata": metadata}
            return self._encode_line("DELETED", last_state)
        return None

    async def serve(self, response: web.StreamResponse, query: Object) -> None:
        """Write events until the watch times out, the client disconnects or the cache is reset.

        Raises
        ------
        ConnectionError
            The client disconnected, or an injected fault requires dropping the connection.
        """
        cache = self._registry.get_cache(self._info.resource)
        await cache.wait_ready(7.0)
        version = query.get("resourceVersion", "")
        send_initial = query.get("sendInitialEvents", "").lower() in ("1", "true")
        start_revision = None if version in ("", "0") or send_initial else int(version)
        send_bookmarks = query.get("allowWatchBookmarks", "").lower() in ("1", "true")
        timeout_s = float(query.get("timeoutSeconds") or 0) or _MIN_TIMEOUT_S * (1 + random.random())
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_s
        try:
            async with cache.subscribe(start_revision) as (initial_items, subscription):
                last_revision = start_revision or cache.revision
                for item in sorted(initial_items, key=lambda i: int(i["metadata"]["resourceVersion"])):
                    if self._is_in_namespace(item) and self._predicate(item):
                        await response.write(self._encode_line("ADDED", item))
                if send_initial and send_bookmarks:
                    await response.write(self._encode_bookmark(last_revision, initial_end=True))
                next_bookmark_at = loop.time() + self._bookmark_every_s if send_bookmarks else math.inf
                while (now := loop.time()) < deadline:
                    try:
                        wait_s = min(deadline, next_bookmark_at) - now
                        async with asyncio.timeout(max(0.0, wait_s)):
                            event = await subscription.get()
                    except TimeoutError:
                        if loop.time() >= next_bookmark_at and subscription.empty():
                            await response.write(self._encode_bookmark(max(last_revision, cache.revision)))
                            next_bookmark_at = loop.time() + self._bookmark_every_s
                        continue
                    # The cache has closed the subscription.
                    if event is None:
                        return
                    line = self._encode_event(event)
                    if line is not None:
                        self._maybe_inject_fault(last_revision, event.revision)
                        await response.write(line)
                    last_revision = max(last_revision, event.revision)
                if send_bookmarks and subscription.empty():
                    await response.write(self._encode_bookmark(max(last_revision, cache.revision)))
        except ApiError as error:
            await response.write(self._encode_line("ERROR", error.status))

    def _maybe_inject_fault(self, last_revision: int, revision: int) -> None:
        """Fail the watch before an event with a simulated compaction or dropped connection, if a fault is drawn."""
        if self._fault_injector.should_inject("kubernetes", ApiFault.WATCH_EXPIRED):
            raise expired(f"too old resource version: {last_revision} ({revision})")
        if self._fault_injector.should_inject("kubernetes", ApiFault.STREAM_CLOSED):
            raise ConnectionAbortedError
