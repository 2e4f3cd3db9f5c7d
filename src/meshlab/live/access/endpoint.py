"""Access through control-plane nodes that proxy Talos calls, as with `talosctl --endpoints`."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable
from contextlib import closing

from meshlab.live.errors import NoWay
from meshlab.live.target import ReachRule, Target

PORT = 50000
FRESH_S = 30.0
"""How long a reachable endpoint is reused before it is probed again."""
CONNECT_S = 3.0


class Endpoint:
    """Connects through the first reachable Talos endpoint."""

    def __init__(
        self, rule: ReachRule, target: Target, cluster: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.hosts = tuple(rule.through.split(","))
        self._target = target
        self._clock = clock
        self._lock = threading.Lock()
        self._good: tuple[str, float] = ("", float("-inf"))

    def host(self) -> str:
        """Return an endpoint that accepts connections, or raise `NoRouteError`."""
        with self._lock:
            host, since = self._good
            if self._clock() - since > FRESH_S:
                host = next(filter(self._open, self.hosts), "")
                if not host:
                    raise NoWay(f"no endpoint accepts connections on port {PORT}: {', '.join(self.hosts)}")
                self._good = (host, self._clock())
            return host

    def address(self, machine: str) -> str:
        return self._target.dial(self.host())

    def _open(self, host: str) -> bool:
        from meshlab.live.talos.channel import split_endpoint

        name, port = split_endpoint(host)
        try:
            with closing(socket.create_connection((self._target.dial(name), port), CONNECT_S)):
                return True
        except OSError:
            return False

    def close(self) -> None:
        pass
