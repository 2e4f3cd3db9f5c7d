"""The Talos API of a machine through Omni, as its talosconfigs have it (facts: talos-omni-kubespan §6.4).

Omni lets operators read, reboot and the like. Configurations, bootstrap and resets are its own affair: such calls end
in ``PERMISSION_DENIED``.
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
"""How long Omni may take to let us in, where a machine did not answer: whose silence it is."""


class OmniDoor(Channel):
    """Calls to one machine of a cluster, signed and sent to Omni, which passes them on.

    Parameters
    ----------
    machine
        By its name, its id, or any address that `known` has; of itself Omni finds it by the first one of its node.
    cluster
        Whose machine it is; empty for an unallocated machine in maintenance mode.
    known
        The addresses of the cluster's machines.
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
        """Name the cluster and the machine, and sign it all."""
        several = any(key == "nodes" for key, _ in more)
        whom = [] if several else [("node", self._called(node or self.host))]
        cluster = [("cluster", self._cluster)] if self._cluster else []
        said = [("runtime", "Talos"), *cluster, *whom, *more]
        return [*said, *self._account.sign(path, said)]

    def _called(self, machine: str) -> str:
        return self._known.called(machine, self.timeout_s) if self._known else machine

    def failure(self, error: Any, method: str, node: str | None) -> TalosError | NoWay:
        """Say what a gRPC error means; where Omni itself does not answer, nothing is known of the machine."""
        code = error.code().name
        message = error.details() or code.replace("_", " ").lower()
        silent = code in ("UNAVAILABLE", "DEADLINE_EXCEEDED")
        if silent and not self._omni_answers():
            return NoWay(f"Omni does not answer, so the state of {node or self.host} is unknown")
        distrust = code == "UNAUTHENTICATED"
        return TalosError(code, message, node or self.host, method, silent=silent, distrust=distrust)

    def dial_anew(self, asked: float) -> None:
        """Do nothing: the connection is to Omni, which has its own to the machine."""

    def _omni_answers(self) -> bool:
        """Says whether Omni lets us in now: a connection that was just cut still passes for ready for a moment."""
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
    """Give a client of one machine's Talos API that goes through Omni, to be used in a `with` block."""
    door = OmniDoor(endpoint, account, cluster, machine, known=known, timeout_s=timeout_s)
    return TalosClient(machine, None, channel=door)
