"""Emulated API servers in a background thread, for tests of synchronous clients."""

from __future__ import annotations

import asyncio
import json
import threading
from typing import Any

from fakes import pki
from fakes.kubelab import KubeLab, count_connections, wait_for, wait_until_ready
from fakes.memory_storage import MemoryStorage
from fakes.scripted_faults import ScriptedFaultInjector
from meshlab.emulate.kubernetes.server.apiserver import ApiServer
from meshlab.live.kubernetes import KubernetesApi, Timeouts, connect
from meshlab.live.secret import Secret
from support.clock import WAIT_TIMEOUT_S

LONG_TIMEOUTS = Timeouts(connect_s=WAIT_TIMEOUT_S, answer_s=WAIT_TIMEOUT_S)
SHORT_TIMEOUTS = Timeouts(connect_s=1.0, answer_s=3.0)
"""Use only where a timeout is expected. On a busy machine, even a healthy server can exceed these."""


class ApiServerGroup:
    """Two API servers that share in-memory storage."""

    def __init__(self) -> None:
        self.fault_injector = ScriptedFaultInjector()
        self.storage = MemoryStorage()
        self.authority = pki.get_shared_ca()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self.servers = [self.run(self._start_server()) for _ in range(2)]

    def run(self, work: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(WAIT_TIMEOUT_S)

    async def _start_server(self, storage: MemoryStorage | None = None) -> ApiServer:
        server = ApiServer(
            storage or self.storage,
            self.authority.issue_serving_tls(),
            bookmark_every_s=0.5,
            fault_injector=self.fault_injector,
        )
        await server.start()
        await wait_until_ready(server)
        return server

    def add(self, storage: MemoryStorage | None = None) -> str:
        """Start another server, with no watch history, and return its URL."""
        self.servers.append(self.run(self._start_server(storage)))
        return self.urls()[-1]

    def urls(self) -> list[str]:
        return [f"https://127.0.0.1:{s.port}" for s in self.servers]

    def kubeconfig(self) -> dict[str, Any]:
        return KubeLab.kubeconfig(self)  # type: ignore[arg-type]

    def connect(self, *endpoints: str, timeouts: Timeouts = LONG_TIMEOUTS) -> KubernetesApi:
        return connect(Secret(json.dumps(self.kubeconfig())), timeouts=timeouts, endpoints=endpoints)

    def close(self) -> None:
        for server in self.servers:
            self.run(server.stop())
        wait_for(lambda: count_connections(self._loop) == 0, "all connections to be closed")
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(WAIT_TIMEOUT_S)
        self._loop.close()
