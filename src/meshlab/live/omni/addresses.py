"""Resolve any address of a machine to its Omni machine ID."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress

from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.omni.signature import ServiceAccount

CACHE_TTL_S = 5.0
"""Short, because a replacement machine has the same address but a new ID."""


class MachineIdResolver:
    """A cached mapping from addresses to the IDs of a cluster's machines.

    Omni finds a machine by its id, its name, or the first address of its node, and by no other
    (siderolabs/omni v1.10.4 ``internal/backend/dns/service.go``); a spec may name any of them.
    """

    def __init__(
        self,
        endpoint: str,
        account: ServiceAccount,
        cluster: str,
        *,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._endpoint = endpoint
        self._account = account
        self._cluster = cluster
        self._clock = clock
        self._lock = threading.Lock()
        self._ids: dict[str, str] = {}
        self._expires_at = float("-inf")

    def resolve(self, address: str, timeout_s: float) -> str:
        """Return the ID of the machine at an address, or the address itself if it is unknown."""
        with self._lock:
            if self._clock() >= self._expires_at:
                with suppress(OmniError):  # the subsequent Talos call reports the error
                    self._ids = self._fetch_ids_by_address(timeout_s)
                self._expires_at = self._clock() + CACHE_TTL_S
            return self._ids.get(address, address)

    def _fetch_ids_by_address(self, timeout_s: float) -> dict[str, str]:
        with OmniClient(self._endpoint, self._account, timeout_s=timeout_s) as omni:
            machines = omni.resources(types.MACHINE_STATUS, {types.LABEL_CLUSTER: self._cluster})
        machines.sort(
            key=lambda status: bool(status.spec.connected)
        )  # a connected machine wins a shared address
        return {
            address.partition("/")[0]: machine.id
            for machine in machines
            for address in machine.spec.network.addresses
        }
