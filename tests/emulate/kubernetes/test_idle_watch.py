"""An idle watch sleeps until its next bookmark or its timeout."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import AsyncMock, Mock, patch

from meshlab.emulate.kubernetes.objects.resources import get_resource
from meshlab.emulate.kubernetes.server.requestinfo import RequestInfo
from meshlab.emulate.kubernetes.server.watching import WatchStream
from meshlab.emulate.kubernetes.storage.watchcache import WatchCache


def serve_idle_watch(*, bookmarks: bool, timeout_s: float) -> tuple[list[str], int]:
    """Serve a watch for ten bookmark intervals. Return its event types and how often it waited for an event."""
    cache = WatchCache()
    cache.load([], revision=1)
    info = RequestInfo(
        get_resource("pods"), namespace="", name="", subresource="", tail="", method="GET", watch=True
    )
    registry = Mock(get_cache=lambda resource: cache)
    stream = WatchStream(
        registry, info, lambda item: True, table_include=None, bookmark_every_s=timeout_s / 10
    )
    response = AsyncMock()
    query = {"timeoutSeconds": str(timeout_s), "allowWatchBookmarks": str(bookmarks)}
    with patch.object(asyncio.Queue, "get", autospec=True, side_effect=asyncio.Queue.get) as get:
        asyncio.run(stream.serve(response, query))
    return [json.loads(call.args[0])["type"] for call in response.write.await_args_list], get.await_count


def test_watch_without_bookmarks_sleeps_until_its_timeout() -> None:
    events, waits = serve_idle_watch(bookmarks=False, timeout_s=0.1)
    assert events == []
    assert 1 <= waits <= 2  # A timer can fire one clock tick early.


def test_watch_with_bookmarks_wakes_once_per_bookmark() -> None:
    events, waits = serve_idle_watch(bookmarks=True, timeout_s=1)
    assert set(events) == {"BOOKMARK"}
    assert len(events) >= 2
    assert waits <= 2 * len(events)
