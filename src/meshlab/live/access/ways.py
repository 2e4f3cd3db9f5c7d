"""All ways of one target together: where to connect for any machine's cluster address."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from meshlab.live.access.endpoint import Endpoint
from meshlab.live.access.interface import Way
from meshlab.live.access.table import WAYS
from meshlab.live.errors import NoWay
from meshlab.live.target import ReachRule, Target

if TYPE_CHECKING:
    from meshlab.live.omni.addresses import Addresses
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.talosconfig import Talosconfig


class Ways:
    """Takes, for each machine, the way that the target names; opened when first asked for."""

    def __init__(self, target: Target, cluster: str) -> None:
        self._target = target
        self._cluster = cluster
        self._lock = threading.Lock()
        self._open: dict[ReachRule, Way] = {}
        self._in_omni: Addresses | None = None
        self._closed = False

    def dial(self, machine: str) -> str:
        """Gives the address to connect to for a machine's cluster address.

        Raises
        ------
        NoWay
            The way cannot be gone, or all were closed.
        """
        return self._way(machine).address(machine)

    def _way(self, machine: str, endpoints: Sequence[str] = ()) -> Way:
        rule = self._target.way_to(machine)
        if endpoints and rule not in self._target.reach:
            rule = ReachRule(rule.source, "endpoint", ",".join(endpoints))
        with self._lock:
            if self._closed:  # a question still open then would open one that nobody closes
                raise NoWay(f"the connections to {self._cluster} were closed")
            if rule not in self._open:
                self._open[rule] = WAYS[rule.by](rule, self._target, self._cluster)
            return self._open[rule]

    def talos(
        self, machine: str, credentials: Talosconfig | None, *, timeout_s: float, fingerprint: str = ""
    ) -> TalosClient:
        """Gives a client of one machine's Talos API, to be used in a `with` block.

        Parameters
        ----------
        machine
            Its cluster address.
        credentials
            None: without any, as a machine without a configuration is spoken to. Those of Omni lead through it.
        fingerprint
            Of the one certificate that it may show; empty: any.
        """
        from meshlab.live.omni.addresses import Addresses
        from meshlab.live.omni.door import through_omni
        from meshlab.live.omni.reach import account_for
        from meshlab.live.talos.client import TalosClient

        if credentials is not None and credentials.through_omni:
            omni = credentials.endpoints[0], account_for(self._target), credentials.cluster
            with self._lock:
                self._in_omni = self._in_omni or Addresses(*omni)
            return through_omni(*omni, machine, known=self._in_omni, timeout_s=timeout_s)
        # The user's talosconfig is used as talosctl uses it, through its endpoints, unless the target has a rule.
        bound = self._target.clients is not None and credentials is self._target.clients.talos
        way = self._way(machine, credentials.endpoints if credentials and bound else ())
        if isinstance(way, Endpoint):
            if credentials is None:
                raise NoWay(f"{machine} is in maintenance mode, so Talos endpoints cannot proxy calls to it")
            own = machine in way.hosts
            host, node = (machine, None) if own else (way.host(), machine)
            return TalosClient(host, credentials, node=node, timeout_s=timeout_s, dial=self._target.dial)
        return TalosClient(machine, credentials, timeout_s=timeout_s, dial=self.dial, fingerprint=fingerprint)

    def api_servers(self, masters: Iterable[str]) -> list[str]:
        """Gives the URLs of the API servers of control planes; none where only calls of Talos lead to these.

        People then reach the API where their kubeconfig says.
        """
        return [f"https://{one}:6443" for one in masters if self._target.way_to(one).by != "endpoint"]

    def close(self) -> None:
        """Ends what was opened on the way."""
        with self._lock:
            self._closed = True
            ways = list(self._open.values())
            self._open = {}
        for way in ways:
            way.close()
