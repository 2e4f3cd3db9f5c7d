"""Emulated API servers in a background thread, for tests of synchronous clients."""

from __future__ import annotations

import asyncio
import json
import threading
from typing import Any

from fakes import pki
from fakes.kubelab import Lab, connections, wait_for
from fakes.storm import Storm
from meshlab.emulate.kubernetes.server.apiserver import ApiServer
from meshlab.emulate.kubernetes.storage.store import MemoryStorage
from meshlab.live.kubernetes import KubernetesApi, Timeouts, connect
from meshlab.live.secret import Secret
from support.clock import PATIENCE_S

PATIENT = Timeouts(connect_s=PATIENCE_S, answer_s=PATIENCE_S, watch_silence_s=20.0)
QUICK = Timeouts(connect_s=1.0, answer_s=3.0, watch_silence_s=20.0)
"""Use only where a timeout is expected. On a busy machine, even a healthy server can exceed these."""


class Servers:
    """Two API servers that share in-memory storage."""

    def __init__(self) -> None:
        self.weather = Storm()
        self.storage = MemoryStorage()
        self.authority = pki.authority()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self.servers = [self.run(self._server()) for _ in range(2)]

    def run(self, work: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(PATIENCE_S)

    async def _server(self, storage: MemoryStorage | None = None) -> ApiServer:
        server = ApiServer(
            storage or self.storage, self.authority.serving(), bookmark_every_s=0.5, weather=self.weather
        )
        await server.start()
        await server.wait_ready(PATIENCE_S)
        return server

    def add(self, storage: MemoryStorage | None = None) -> str:
        """Start another server, with no watch history, and return its URL."""
        self.servers.append(self.run(self._server(storage)))
        return self.urls()[-1]

    def urls(self) -> list[str]:
        return [f"https://127.0.0.1:{s.port}" for s in self.servers]

    def kubeconfig(self) -> dict[str, Any]:
        return Lab.kubeconfig(self)  # type: ignore[arg-type]

    def connect(self, *endpoints: str, timeouts: Timeouts = PATIENT) -> KubernetesApi:
        return connect(Secret(json.dumps(self.kubeconfig())), timeouts=timeouts, endpoints=endpoints)

    def close(self) -> None:
        for server in self.servers:
            self.run(server.stop())
        wait_for(lambda: connections(self._loop) == 0, "all connections to be closed")
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(PATIENCE_S)
        self._loop.close()
