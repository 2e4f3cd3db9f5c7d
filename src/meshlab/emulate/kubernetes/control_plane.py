"""Run the API server, controller manager and scheduler of one control-plane node."""

from typing import Protocol

from meshlab.emulate.kubernetes.client.client import BalancerTimes, KubeClient
from meshlab.emulate.kubernetes.controllers.managers import EmulatedManagers, ManagerTimes
from meshlab.emulate.kubernetes.server.credentials import (
    ClientKeyPair,
    ControlPlaneTls,
    create_client_context,
)
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.emulated_network import EmulatedNetwork

API_PORT = 6443


class ControlPlaneComponent(Protocol):
    """A real or emulated component. ``stop`` shuts it down gracefully; ``kill`` simulates a power loss."""

    async def start(self) -> None: ...

    async def stop(self) -> None: ...

    async def kill(self) -> None: ...


class ApiServerComponent(ControlPlaneComponent, Protocol):
    """An API server on an internal port of 127.0.0.1. The port is known after ``start``."""

    port: int


def create_emulated_managers(
    name: str,
    address: str,
    tls: ControlPlaneTls,
    *,
    times: ManagerTimes | None = None,
    balancer: BalancerTimes | None = None,
) -> EmulatedManagers:
    """Create a controller manager and scheduler that connect to the node's API server from the node's address."""
    host = loopback(address)

    def create_client(pair: ClientKeyPair, agent: str) -> KubeClient:
        context = create_client_context(tls.serving.client_ca, pair)
        return KubeClient(
            [f"https://{host}:{API_PORT}"], context, local_addr=host, agent=agent, times=balancer
        )

    manager = create_client(tls.manager, "kube-controller-manager")
    scheduler = create_client(tls.scheduler, "kube-scheduler")
    return EmulatedManagers(manager, scheduler, name, tls.ca_pem, times)


class ControlPlane:
    """The API server, controller manager and scheduler of one machine, started and stopped together.

    Parameters
    ----------
    name
        The machine name.
    server
        The API server, which is exposed on port 6443 of the machine.
    managers
        The controller manager and scheduler.
    network
        Forwards ports on the machine's address to internal ports.
    """

    def __init__(
        self, name: str, server: ApiServerComponent, managers: ControlPlaneComponent, network: EmulatedNetwork
    ) -> None:
        self._name = name
        self._server = server
        self._managers = managers
        self._network = network

    async def start(self) -> None:
        """Start all components. The managers retry until the API server is reachable."""
        await self._server.start()
        await self._network.expose(self._name, API_PORT, ("127.0.0.1", self._server.port))
        await self._managers.start()

    async def stop(self) -> None:
        """Stop the managers, then the API server."""
        await self._managers.stop()
        await self._network.withdraw(self._name, API_PORT)
        await self._server.stop()

    async def kill(self) -> None:
        """Kill all components to simulate a power loss."""
        await self._managers.kill()
        await self._network.withdraw(self._name, API_PORT)
        await self._server.kill()
