"""The Kubernetes side of one control-plane machine: its API server, controller manager and scheduler together."""

from __future__ import annotations

from typing import Protocol

from meshlab.emulate.etcd.member import Exposure
from meshlab.emulate.kubernetes.client.client import BalancerTimes, KubeClient
from meshlab.emulate.kubernetes.controllers.managers import Controllers, ManagerTimes
from meshlab.emulate.kubernetes.server.credentials import ControlPlaneTls, Pair, client_context
from meshlab.emulate.network.addresses import loopback

API_PORT = 6443


class Programs(Protocol):
    """Programs of a control plane, real or emulated: they are stopped in order, or killed as by a loss of power."""

    async def start(self) -> None: ...

    async def stop(self) -> None: ...

    async def kill(self) -> None: ...


class Server(Programs, Protocol):
    """An API server: it listens on a hidden port of 127.0.0.1, which is known once it is started."""

    port: int


def emulated_managers(
    name: str,
    address: str,
    tls: ControlPlaneTls,
    *,
    times: ManagerTimes | None = None,
    balancer: BalancerTimes | None = None,
) -> Controllers:
    """Stand-ins for a machine's controller manager and scheduler: clients of its API server, from its own address."""
    host = loopback(address)

    def client(pair: Pair, agent: str) -> KubeClient:
        context = client_context(tls.serving.client_ca, pair)
        return KubeClient(
            [f"https://{host}:{API_PORT}"], context, local_addr=host, agent=agent, times=balancer
        )

    manager = client(tls.manager, "kube-controller-manager")
    scheduler = client(tls.scheduler, "kube-scheduler")
    return Controllers(manager, scheduler, name, tls.authority, times)


class ControlPlane:
    """API server, controller manager and scheduler of one machine, started and stopped together.

    Parameters
    ----------
    name
        The machine.
    server
        Its API server; the fabric serves it at port 6443 of the machine.
    managers
        Its controller manager and scheduler.
    fabric
        Serves hidden ports at the machine's own address.
    """

    def __init__(self, name: str, server: Server, managers: Programs, fabric: Exposure) -> None:
        self._name = name
        self._server = server
        self._managers = managers
        self._fabric = fabric

    async def start(self) -> None:
        """Starts all three; the managers retry until their API server is reachable."""
        await self._server.start()
        await self._fabric.expose(self._name, API_PORT, ("127.0.0.1", self._server.port))
        await self._managers.start()

    async def stop(self) -> None:
        """Stops all three in order."""
        await self._managers.stop()
        await self._fabric.withdraw(self._name, API_PORT)
        await self._server.stop()

    async def kill(self) -> None:
        """Ends all three at once, as a loss of power does."""
        await self._managers.kill()
        await self._fabric.withdraw(self._name, API_PORT)
        await self._server.kill()
