"""Access to a machine's Talos API through Omni's proxy.

Operators may make calls such as reads and reboots. Omni manages configuration, bootstrap and reset itself, and
rejects those calls with ``PERMISSION_DENIED``.
"""

from typing import Any

from meshlab.live.errors import NoRouteError
from meshlab.live.omni.addresses import MachineIdResolver
from meshlab.live.omni.connection import open_channel
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.talos.channel import Channel, Metadata
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.errors import TalosError

PROBE_TIMEOUT_S = 2.0
"""Timeout of the probe that distinguishes an unreachable Omni from an unreachable machine."""


class OmniProxyChannel(Channel):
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
        resolver: MachineIdResolver | None = None,
        timeout_s: float,
    ) -> None:
        super().__init__(machine, open_channel(endpoint), timeout_s)
        self._resolver = resolver
        self._endpoint = endpoint
        self._account = account
        self._cluster = cluster

    def build_metadata(self, path: str, node: str | None, extra_metadata: Metadata) -> list[tuple[str, str]]:
        """Return signed metadata that identifies the cluster and machine."""
        is_multi_node = any(key == "nodes" for key, _ in extra_metadata)
        node_header = [] if is_multi_node else [("node", self._resolve_machine(node or self.host))]
        cluster = [("cluster", self._cluster)] if self._cluster else []
        headers = [("runtime", "Talos"), *cluster, *node_header, *extra_metadata]
        return [*headers, *self._account.sign(path, headers)]

    def _resolve_machine(self, machine: str) -> str:
        return self._resolver.resolve(machine, self.timeout_s) if self._resolver else machine

    def translate_error(self, error: Any, method: str, node: str | None) -> TalosError | NoRouteError:
        """Convert a gRPC error, returning `NoRouteError` if Omni itself is unreachable."""
        code = error.code().name
        message = error.details() or code.replace("_", " ").lower()
        unresponsive = code in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
        if unresponsive and not self._is_omni_reachable():
            return NoRouteError(f"Omni does not answer, so the state of {node or self.host} is unknown")
        auth_rejected = code == "UNAUTHENTICATED"
        return TalosError(
            code,
            message,
            node or self.host,
            method,
            unresponsive=unresponsive,
            certificate_rejected=auth_rejected,
        )

    def reconnect_if_stalled(self, sent_at: float) -> None:
        """Do nothing, because Omni manages the connection to the machine."""

    def _is_omni_reachable(self) -> bool:
        """Probe over a new connection, because a broken one briefly still appears ready."""
        import grpc

        with open_channel(self._endpoint, dedicated=True) as channel:
            try:
                grpc.channel_ready_future(channel).result(timeout=PROBE_TIMEOUT_S)
            except grpc.FutureTimeoutError:
                return False
        return True


def connect_through_omni(
    endpoint: str,
    account: ServiceAccount,
    cluster: str,
    machine: str,
    *,
    resolver: MachineIdResolver | None = None,
    timeout_s: float,
) -> TalosClient:
    """Return a Talos client that is proxied by Omni, for use in a `with` block."""
    channel = OmniProxyChannel(endpoint, account, cluster, machine, resolver=resolver, timeout_s=timeout_s)
    return TalosClient(machine, None, channel=channel)
