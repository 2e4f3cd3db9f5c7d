"""Access to a machine's Talos API through Omni's proxy.

Operators may make calls such as reads and reboots. Omni manages configuration, bootstrap and reset itself, and
rejects those calls with ``PERMISSION_DENIED``.
"""

from __future__ import annotations

from typing import Any

from meshlab.live.errors import NoWay
from meshlab.live.omni.addresses import Addresses
from meshlab.live.omni.connection import connected
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.talos.channel import Channel, Metadata
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.errors import TalosError

ANSWERS_S = 2.0
"""Timeout of the probe that distinguishes an unreachable Omni from an unreachable machine."""


class OmniDoor(Channel):
    """A channel that signs Talos calls and sends them to Omni for forwarding.

    Parameters
    ----------
    machine
        The machine's name, ID or address. Without `resolver`, Omni recognizes only the node's first address.
    cluster
        The cluster name. Empty for an unallocated machine in maintenance mode.
    resolver
        Maps addresses to machine IDs.
    """

    def __init__(
        self,
        endpoint: str,
        account: ServiceAccount,
        cluster: str,
        machine: str,
        *,
        known: Addresses | None = None,
        timeout_s: float,
    ) -> None:
        super().__init__(machine, connected(endpoint), timeout_s)
        self._known = known
        self._endpoint = endpoint
        self._account = account
        self._cluster = cluster

    def metadata(self, path: str, node: str | None, more: Metadata) -> list[tuple[str, str]]:
        """Return signed metadata that identifies the cluster and machine."""
        is_multi_node = any(key == "nodes" for key, _ in more)
        node_header = [] if is_multi_node else [("node", self._called(node or self.host))]
        cluster = [("cluster", self._cluster)] if self._cluster else []
        headers = [("runtime", "Talos"), *cluster, *node_header, *more]
        return [*headers, *self._account.sign(path, headers)]

    def _called(self, machine: str) -> str:
        return self._known.called(machine, self.timeout_s) if self._known else machine

    def failure(self, error: Any, method: str, node: str | None) -> TalosError | NoWay:
        """Convert a gRPC error, returning `NoRouteError` if Omni itself is unreachable."""
        code = error.code().name
        message = error.details() or code.replace("_", " ").lower()
        silent = code in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
        if silent and not self._omni_answers():
            return NoWay(f"Omni does not answer, so the state of {node or self.host} is unknown")
        distrust = code == "UNAUTHENTICATED"
        return TalosError(code, message, node or self.host, method, silent=silent, distrust=distrust)

    def dial_anew(self, asked: float) -> None:
        """Do nothing, because Omni manages the connection to the machine."""

    def _omni_answers(self) -> bool:
        """Probe over a new connection, because a broken one briefly still appears ready."""
        import grpc

        with connected(self._endpoint, of_its_own=True) as channel:
            try:
                grpc.channel_ready_future(channel).result(timeout=ANSWERS_S)
            except grpc.FutureTimeoutError:
                return False
        return True


def through_omni(
    endpoint: str,
    account: ServiceAccount,
    cluster: str,
    machine: str,
    *,
    known: Addresses | None = None,
    timeout_s: float,
) -> TalosClient:
    """Return a Talos client that is proxied by Omni, for use in a `with` block."""
    channel = OmniDoor(endpoint, account, cluster, machine, known=known, timeout_s=timeout_s)
    return TalosClient(machine, None, channel=channel)
