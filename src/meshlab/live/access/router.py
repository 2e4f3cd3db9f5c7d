"""Route connections to each machine through the access method that the target specifies."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from meshlab.live.access.endpoint import EndpointAccess
from meshlab.live.access.interface import AccessMethod
from meshlab.live.access.table import ACCESS_METHODS
from meshlab.live.errors import NoRouteError
from meshlab.live.target import ReachRule, Target

if TYPE_CHECKING:
    from meshlab.live.omni.addresses import MachineIdResolver
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.talosconfig import Talosconfig


class AccessRouter:
    """Selects the access method for each machine and opens it on first use."""

    def __init__(self, target: Target, cluster: str) -> None:
        self._target = target
        self._cluster = cluster
        self._lock = threading.Lock()
        self._methods: dict[ReachRule, AccessMethod] = {}
        self._omni_addresses: MachineIdResolver | None = None
        self._closed = False

    def dial(self, machine: str) -> str:
        """Return the address to dial for a machine. Raise `NoRouteError` if the path is unusable or closed."""
        return self._get_method(machine).address(machine)

    def _get_method(self, machine: str, endpoints: Sequence[str] = ()) -> AccessMethod:
        """Return the machine's access method. If no `reach` rule matches, use the Talos `endpoints`, if any."""
        rule = self._target.get_reach_rule(machine)
        if endpoints and rule not in self._target.reach:
            rule = ReachRule(rule.source, "endpoint", ",".join(endpoints))
        with self._lock:
            if self._closed:  # a late request would open a tunnel that is never closed
                raise NoRouteError(f"the connections to {self._cluster} were closed")
            if rule not in self._methods:
                self._methods[rule] = ACCESS_METHODS[rule.by](rule, self._target, self._cluster)
            return self._methods[rule]

    def talos(
        self, machine: str, credentials: Talosconfig | None, *, timeout_s: float, fingerprint: str = ""
    ) -> TalosClient:
        """Return a Talos client for one machine, for use in a `with` block.

        Parameters
        ----------
        machine
            The cluster address.
        credentials
            None for maintenance mode. With an Omni talosconfig, calls go through Omni.
        fingerprint
            The pinned certificate fingerprint. Empty disables pinning.
        """
        from meshlab.live.omni.accounts import require_account
        from meshlab.live.omni.addresses import MachineIdResolver
        from meshlab.live.omni.talos_proxy import connect_through_omni
        from meshlab.live.talos.client import TalosClient

        if credentials is not None and credentials.through_omni:
            omni_arguments = credentials.endpoints[0], require_account(self._target), credentials.cluster
            with self._lock:
                self._omni_addresses = self._omni_addresses or MachineIdResolver(*omni_arguments)
            return connect_through_omni(
                *omni_arguments, machine, resolver=self._omni_addresses, timeout_s=timeout_s
            )
        # The user's talosconfig is used as talosctl uses it, through its endpoints, unless the target has a rule.
        is_user_talosconfig = self._target.clients is not None and credentials is self._target.clients.talos
        method = self._get_method(
            machine, credentials.endpoints if credentials and is_user_talosconfig else ()
        )
        if isinstance(method, EndpointAccess):
            if credentials is None:
                raise NoRouteError(
                    f"{machine} is in maintenance mode, so Talos endpoints cannot proxy calls to it"
                )
            is_endpoint = machine in method.hosts
            host, node = (machine, None) if is_endpoint else (method.select_host(), machine)
            return TalosClient(host, credentials, node=node, timeout_s=timeout_s, dial=self._target.dial)
        return TalosClient(machine, credentials, timeout_s=timeout_s, dial=self.dial, fingerprint=fingerprint)

    def api_servers(self, control_plane_addresses: Iterable[str]) -> list[str]:
        """Return the API server URLs of the control-plane nodes.

        Nodes behind a Talos endpoint are omitted. With no URLs, clients use the server in the kubeconfig.
        """
        return [
            f"https://{address}:6443"
            for address in control_plane_addresses
            if self._target.get_reach_rule(address).by != "endpoint"
        ]

    def close(self) -> None:
        """Close all open access methods."""
        with self._lock:
            self._closed = True
            methods = list(self._methods.values())
            self._methods = {}
        for method in methods:
            method.close()
