"""Which replicas the callers of a chain are sent to at one instant, and which of those answer.

A caller does not know which replicas work. kube-proxy on its node picks any pod that the Service lists, and that list
changes only through the control plane. So a replica can be listed but dead, or healthy but not listed.

An origin is a group of callers: outside users, the pods of one site or, if it `is_assumed`, pods of unknown location
that are taken to run beside each replica. Replicas are identified by their machines.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model.components import Link, Uplink
from meshlab.simulate.layers.traffic import Traffic
from meshlab.simulate.requests.origins import Origin, list_replica_machines

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.model.platform.chain_service import ChainService
    from meshlab.simulate.paths.state import SettledState


class Endpoint(NamedTuple):
    """A replica that gets requests. `failure` says why they fail, and is empty if they do not.

    `delay_s` and `loss` are what faults add to the round trip, and to the packet loss in each direction. A failed
    replica that `is_unresponsive` lets its callers time out; any other refuses them at once. One that `is_removed` from
    the Service still gets requests from a proxy.
    """

    machine: str
    failure: str = ""
    delay_s: float = 0.0
    loss: float = 0.0
    is_unresponsive: bool = False
    is_removed: bool = False


class View(NamedTuple):
    """The endpoints of one origin. `client` is the machine that calls, if the origin names any."""

    client: str
    endpoints: tuple[Endpoint, ...]
    is_calling: bool = True


class ServiceState(NamedTuple):
    """Everything that decides the fate of a request at one instant. Equal states are evaluated once.

    Attributes
    ----------
    views
        One for each origin.
    outage
        Why every request fails; empty while the Service is available.
    failed_links
        The uplinks and links that are down.
    syncing_sites
        The site of each replica, of any chain, that downloads blocks.
    traffic
        The faults that change the load, or the answers of replicas that serve.
    """

    views: tuple[View, ...]
    outage: str = ""
    failed_links: frozenset[str] = frozenset()
    syncing_sites: tuple[str, ...] = ()
    traffic: Traffic = Traffic()


class ServiceInstant(ABC):
    """One Service at one instant. Subclasses read the steady state or a simulation."""

    def __init__(self, topology: Topology, service: ChainService) -> None:
        self.topology = topology
        self.service = service
        self.machines = list_replica_machines(service)

    @abstractmethod
    def is_available(self) -> bool:
        """Return whether `fail` or `simulate` reports that the Service serves."""

    @abstractmethod
    def serves(self, machine: str) -> bool:
        """Return whether the replica on a machine runs and is in sync."""

    @abstractmethod
    def is_running(self, machine: str) -> bool:
        """Return whether a machine is running."""

    @abstractmethod
    def has_contact(self, machine: str) -> bool:
        """Return whether a machine runs and reaches a control-plane node."""

    @abstractmethod
    def has_control_plane(self) -> bool:
        """Return whether the API and the controller-manager work."""

    @abstractmethod
    def is_listed(self, machine: str, client: str) -> bool:
        """Return whether kube-proxy on `client` sends requests to the replica on `machine`."""

    @abstractmethod
    def is_offered(self, machine: str, origin: Origin) -> bool:
        """Return whether outside users are sent to the replica on a machine."""

    @abstractmethod
    def find_path(self, client: str, machine: str) -> tuple[float, float] | None:
        """Return the `delay_s` and `loss` of an `Endpoint`, or None if pods on the machines are not connected."""

    @abstractmethod
    def works(self, link: Uplink | Link) -> bool:
        """Return whether an uplink or a link works."""

    def list_syncing_sites(self) -> tuple[str, ...]:
        """Return `ServiceState.syncing_sites`. Nothing syncs in a steady state."""
        return ()

    def get_traffic(self) -> Traffic:
        """Return `ServiceState.traffic`. Only a scenario changes it."""
        return Traffic()

    @abstractmethod
    def has_exited(self, machine: str) -> bool:
        """Return whether the process of a replica that does not serve has ended, on a machine that runs."""

    @cached_property
    def _links(self) -> list[Uplink | Link]:
        return [*self.topology.get_components(Uplink), *self.topology.links]

    @cached_property
    def _machines_by_site(self) -> dict[str, list[str]]:
        machines = defaultdict(list)
        for name in self.machines:
            machines[self.topology.machine(name).site].append(name)
        return machines

    def build_state(self, origins: Sequence[Origin], proxied: Sequence[str] = ()) -> ServiceState:
        """Return what these origins see. Outside users reach the `proxied` machines through a proxy in each site."""
        if not self.is_available():
            return ServiceState(
                views=(), outage=f"{self.service.main.name} is unavailable", traffic=self.get_traffic()
            )
        failed_links = frozenset(link.name for link in self._links if not self.works(link))
        # Outside users differ only in how soon they leave a failed site.
        outside = {origin.failover_s: origin for origin in origins if origin.is_outside}
        outside_views = {key: self._build_outside_view(origin, proxied) for key, origin in outside.items()}
        views = tuple(outside_views[o.failover_s] if o.is_outside else self._build_view(o) for o in origins)
        return ServiceState(
            views,
            failed_links=failed_links,
            syncing_sites=self.list_syncing_sites(),
            traffic=self.get_traffic(),
        )

    def _build_outside_view(self, origin: Origin, proxied: Sequence[str]) -> View:
        offered = {m: self._build_endpoint(m) for m in self.machines if self.is_offered(m, origin)}
        sites = {self.topology.machine(machine).site for machine in offered} if proxied else set()
        # A proxy calls each machine's node port, whatever the Service lists.
        removed = [m for m in proxied if m not in offered and self.topology.machine(m).site in sites]
        return View(client="", endpoints=(*offered.values(), *map(self._build_removed_endpoint, removed)))

    def _build_removed_endpoint(self, machine: str) -> Endpoint:
        failure = f"the proxy still sends requests to {machine}, which has left the Service"
        is_unresponsive = self.serves(machine) or not self.has_exited(machine)
        return Endpoint(machine, failure, is_unresponsive=is_unresponsive, is_removed=True)

    def _build_view(self, origin: Origin) -> View:
        can_call = self.serves if origin.is_assumed else self.is_running
        # Kubernetes moves the pods of a node that it cannot reach, if another node is left.
        client = next((node for node in origin.nodes if can_call(node) and self.has_contact(node)), "")
        client = client or next(filter(can_call, origin.nodes), "")
        if not client:
            return View(client="", endpoints=(), is_calling=False)
        if origin.is_assumed:
            # The callers beside a serving replica use its own node's list.
            listed = (m for m in self.machines if self.is_listed(m, m if self.serves(m) else client))
            return View(
                client="", endpoints=tuple(self._build_endpoint(machine, client) for machine in listed)
            )
        listed = (machine for machine in self.machines if self.is_listed(machine, client))
        return View(client, tuple(self._build_remote_endpoint(machine, client) for machine in listed))

    def _build_endpoint(self, machine: str, client: str = "") -> Endpoint:
        if failure := self._explain(machine, client):
            return Endpoint(machine, failure, is_unresponsive=not self.has_exited(machine))
        return Endpoint(machine)

    def _build_remote_endpoint(self, machine: str, client: str) -> Endpoint:
        if (endpoint := self._build_endpoint(machine, client)).failure:
            return endpoint
        if (path := self.find_path(client, machine)) is None:
            place = self.topology.machine(client).place
            return Endpoint(
                machine, f"no network path from {place} to {self.service.main.name}", is_unresponsive=True
            )
        delay_s, loss = path
        return Endpoint(machine, delay_s=delay_s, loss=loss)

    def _list_serving_neighbours(self, machine: str) -> list[str]:
        site = self.topology.machine(machine).site
        return list(filter(self.serves, self._machines_by_site[site]))

    def _explain(self, machine: str, client: str = "") -> str:
        """Return why the requests to a listed replica fail, or an empty string."""
        if self.serves(machine):
            return ""
        neighbours = self._list_serving_neighbours(machine)
        if not (client or neighbours):
            return f"users have not yet left {self.topology.machine(machine).site}, where no replica serves"
        routing_nodes = [client] if client else neighbours
        if self.has_control_plane() and any(map(self.has_contact, routing_nodes)):
            return f"the replica on {machine} does not serve, but is still in the Service"
        return f"the replica on {machine} does not serve, and stays in the Service without the control plane"


class SettledInstant(ServiceInstant):
    """The steady state after failures that all happened at once.

    If the control plane is among them, or a node has lost contact with it, the lists of that time remain.
    """

    def __init__(self, state: SettledState, service: ChainService) -> None:
        super().__init__(state.topology, service)
        self._state = state
        self._conditions = state.conditions

    @cached_property
    def _serving(self) -> set[str]:
        return {replica.current for replica in self._state.list_replicas(self.service.main)}

    @cached_property
    def _listed_before(self) -> set[str]:
        return {replica.current for replica in self._state.before_failures.list_replicas(self.service.main)}

    def build_state(self, origins: Sequence[Origin], proxied: Sequence[str] = ()) -> ServiceState:
        # The state does not depend on the rate, so the requests of every hour and day share it.
        key = (type(self), self.service.main.name, tuple(origins), tuple(proxied))
        if key not in self._state.memo:
            self._state.memo[key] = super().build_state(origins, proxied)
        state: ServiceState = self._state.memo[key]
        return state

    def is_available(self) -> bool:
        return self._state.is_available(self.service.main.name)

    def serves(self, machine: str) -> bool:
        return machine in self._serving

    def is_running(self, machine: str) -> bool:
        return self._state.running(machine)

    def has_contact(self, machine: str) -> bool:
        return self._state.has_contact(machine)

    def has_control_plane(self) -> bool:
        return self._conditions.can_schedule

    def is_listed(self, machine: str, client: str) -> bool:
        if self.has_control_plane() and self.has_contact(client):
            return self.serves(machine) and self.has_contact(machine)
        return machine in self._listed_before

    def is_offered(self, machine: str, origin: Origin) -> bool:
        if self.serves(machine):
            return True
        # A site without a serving replica fails its health check. Within a site, only Kubernetes removes a replica.
        neighbours = self._list_serving_neighbours(machine)
        return bool(neighbours) and all(self.is_listed(machine, neighbour) for neighbour in neighbours)

    def find_path(self, client: str, machine: str) -> tuple[float, float] | None:
        return (0.0, 0.0) if self._state.connected(client, machine) else None

    def works(self, link: Uplink | Link) -> bool:
        return self._state.works(link)

    def has_exited(self, machine: str) -> bool:
        members = (member for member in self.service.workloads if machine in member.machines)
        return self.is_running(machine) and not all(map(self._state.works, members))


class UnnoticedInstant(SettledInstant):
    """The moment after the failures, before Kubernetes or a health check has noticed them."""

    def is_listed(self, machine: str, client: str) -> bool:
        return machine in self._listed_before

    def is_offered(self, machine: str, origin: Origin) -> bool:
        return machine in self._listed_before
