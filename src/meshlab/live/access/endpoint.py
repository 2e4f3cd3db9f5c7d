"""Access through control-plane nodes that proxy Talos calls, as with `talosctl --endpoints`."""

import socket
import threading
import time
from collections.abc import Callable
from contextlib import closing

from meshlab.live.errors import NoRouteError
from meshlab.live.target import ReachRule, Target

TALOS_API_PORT = 50000
CACHE_TTL_S = 30.0
"""How long a reachable endpoint is reused before it is probed again."""
CONNECT_TIMEOUT_S = 3.0


class EndpointAccess:
    """Connects through the first reachable Talos endpoint."""

    def __init__(
        self, rule: ReachRule, target: Target, cluster: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.hosts = tuple(rule.through.split(","))
        self._target = target
        self._clock = clock
        self._lock = threading.Lock()
        # The cached endpoint and the clock time of its probe.
        self._last_reachable: tuple[str, float] = ("", float("-inf"))

    def select_host(self) -> str:
        """Return an endpoint that accepts connections, or raise `NoRouteError`."""
        with self._lock:
            host, checked_at = self._last_reachable
            if self._clock() - checked_at > CACHE_TTL_S:
                host = next(filter(self._is_reachable, self.hosts), "")
                if not host:
                    raise NoRouteError(
                        f"no endpoint accepts connections on port {TALOS_API_PORT}: {', '.join(self.hosts)}"
                    )
                self._last_reachable = (host, self._clock())
            return host

    def address(self, machine: str) -> str:
        return self._target.dial(self.select_host())

    def _is_reachable(self, host: str) -> bool:
        from meshlab.live.talos.channel import split_endpoint

        name, port = split_endpoint(host)
        try:
            with closing(socket.create_connection((self._target.dial(name), port), CONNECT_TIMEOUT_S)):
                return True
        except OSError:
            return False

    def close(self) -> None:
        pass
