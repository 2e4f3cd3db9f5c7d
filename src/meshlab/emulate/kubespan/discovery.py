"""The emulated Talos discovery service, through which the machines of a cluster find each other. Talos calls a
machine's entry an affiliate.

The real service (siderolabs/discovery-service v1.1.0) stores encrypted records; this one stores them in plain
form. It reproduces TTL expiry and outages, during which all reads and writes fail.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True)
class Affiliate:
    """The record that a machine publishes about itself.

    Attributes
    ----------
    addresses
        Its addresses inside the mesh, including its KubeSpan address.
    endpoints
        Candidate WireGuard endpoints as ``ip:port``, in the order that peers try them.
    excluded_networks
        Networks that peers must not route through the mesh.
    """

    node_id: str
    hostname: str
    nodename: str
    machine_type: str
    operating_system: str
    addresses: tuple[str, ...]
    api_server_port: int = 0
    kubespan_public_key: str = ""
    kubespan_address: str = ""
    additional_addresses: tuple[str, ...] = ()
    endpoints: tuple[str, ...] = ()
    excluded_networks: tuple[str, ...] = ()


class DiscoveryUnavailable(Exception):
    """The discovery service is down."""


class DiscoveryService:
    """A registry of affiliates by cluster ID.

    Parameters
    ----------
    ttl_s
        The lifetime of an entry that is not renewed.
    clock
        A monotonic clock in seconds.
    """

    def __init__(self, ttl_s: float = 1800.0, clock: Callable[[], float] | None = None) -> None:
        self._ttl_s = ttl_s
        self._clock = clock or time.monotonic
        self._entries: dict[str, dict[str, tuple[Affiliate, float]]] = {}
        """The (affiliate, expiry time) entries, by cluster ID and then node ID."""
        self._listeners: dict[int, tuple[str, Callable[[], None]]] = {}
        self._next_listener_id = 0
        self.up = True

    def stop(self) -> None:
        """Begin an outage. Calls fail until :meth:`start`."""
        self.up = False

    def start(self) -> None:
        """End the outage."""
        self.up = True
        for cluster_id in {cluster_id for cluster_id, _ in self._listeners.values()}:
            self._notify(cluster_id)

    def publish(self, cluster_id: str, affiliate: Affiliate) -> None:
        """Add or renew an entry.

        Raises
        ------
        DiscoveryUnavailable
            The service is down.
        """
        self._require_up()
        entries = self._entries.setdefault(cluster_id, {})
        previous = entries.get(affiliate.node_id)
        entries[affiliate.node_id] = (affiliate, self._clock() + self._ttl_s)
        if previous is None or previous[0] != affiliate:
            self._notify(cluster_id)

    def withdraw(self, cluster_id: str, node_id: str) -> None:
        """Remove an entry, as a reset does."""
        self._require_up()
        if self._entries.get(cluster_id, {}).pop(node_id, None) is not None:
            self._notify(cluster_id)

    def affiliates(self, cluster_id: str) -> dict[str, Affiliate]:
        """Return a cluster's unexpired entries by node ID.

        Raises
        ------
        DiscoveryUnavailable
            The service is down.
        """
        self._require_up()
        now = self._clock()
        entries = self._entries.get(cluster_id, {})
        for node_id in [node_id for node_id, (_, expires_at) in entries.items() if expires_at <= now]:
            del entries[node_id]
        return {node_id: affiliate for node_id, (affiliate, _) in sorted(entries.items())}

    def listen(self, cluster_id: str, on_change: Callable[[], None]) -> Callable[[], None]:
        """Call ``on_change`` whenever a cluster's entries change. Return a function that unsubscribes."""
        listener_id = self._next_listener_id
        self._next_listener_id += 1
        self._listeners[listener_id] = (cluster_id, on_change)

        def stop() -> None:
            self._listeners.pop(listener_id, None)

        return stop

    def _require_up(self) -> None:
        if not self.up:
            raise DiscoveryUnavailable("the discovery service does not answer")

    def _notify(self, cluster_id: str) -> None:
        for subscribed_id, on_change in list(self._listeners.values()):
            if subscribed_id == cluster_id:
                on_change()
