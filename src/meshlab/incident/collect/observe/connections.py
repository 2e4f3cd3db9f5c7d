"""Connect an observer to a cluster and build its probes."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from meshlab.base.parsing.coercion import as_mapping, as_mappings
from meshlab.incident.collect.observe import live_probes as live
from meshlab.incident.collect.observe.api_client import API_TIMEOUT_S, ApiProbeClient
from meshlab.incident.collect.observe.live_probes import PodProxyClient, TalosProbeConnection
from meshlab.incident.collect.observe.probes import CallProbe, NoResponseError, Probe, ProbePathError
from meshlab.incident.collect.observe.readings import list_probed_replicas
from meshlab.live.access.router import AccessRouter
from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.omni.accounts import create_omni_probe
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import CheckFailed, Topology
from meshlab.provision.manifests import vault as manifests_vault
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
from meshlab.provision.state.secret_store import SecretStore

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.talosconfig import Talosconfig

TIMEOUT_S = 2.0
"""The time after which a machine counts as unresponsive."""


@dataclass
class ObserverConnections:
    """The clients of an observer. Systems whose client is None are not probed.

    Parameters
    ----------
    talos
        Creates a Talos client for a machine name.
    api_client
        The Kubernetes API client.
    omni
        Makes one cheap call to Omni. None in direct mode.
    vault_pods
        Machine names by Vault pod.
    routes
        The network routes used by the Talos and Kubernetes clients, closed together with them.
    through_omni
        Whether Omni proxies both clients.
    """

    topology: Topology
    talos: Callable[[str], TalosClient] | None = None
    api_client: ApiProbeClient | None = None
    omni: Callable[[], object] | None = None
    vault_pods: dict[str, str] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    """Limitations of these connections, which the incident lists as missing evidence."""
    routes: AccessRouter | None = None
    through_omni: bool = False
    _talos_connections: list[TalosProbeConnection] = field(default_factory=list, repr=False)

    def build_probes(self) -> tuple[Probe, ...]:
        """Build all available probes. Those that detect unresponsiveness get a dedicated connection."""
        probes: list[Probe] = []
        control_plane = {machine.name for machine in self.topology.control_plane}
        if self.talos is not None:
            for machine in self.topology.machines:
                probes.append(live.MachineProbe(machine.name, self._add_talos_connection(machine.name)))
                shared_connection = self._add_talos_connection(machine.name)
                probes.append(CallProbe("mesh", machine.name, partial(live.probe_peers, shared_connection)))
                if any(not disk.system for disk in machine.disks):
                    probes.append(
                        CallProbe("disks", machine.name, partial(live.probe_disks, shared_connection))
                    )
                if machine.name in control_plane:
                    probes.append(live.EtcdProbe(machine.name, self._add_talos_connection(machine.name)))
        if self.api_client is not None:
            probes.append(live.WriteProbe(self.api_client))
            for name in self.api_client.servers:
                probes.append(
                    CallProbe("api-server", name, partial(live.probe_api_server, self.api_client, name))
                )
            probes += self._build_pod_probes(self.api_client)
        if self.omni is not None:
            probes.append(CallProbe("management", "management", partial(live.probe_omni, self.omni)))
        return tuple(probes)

    def _build_pod_probes(self, api_client: ApiProbeClient) -> Iterable[Probe]:
        # Besides Vault and the blockchain nodes, probe each blockchain machine's path MTU ("width").
        for pod, machine in self.vault_pods.items():
            proxy = PodProxyClient(api_client, manifests_vault.NAMESPACE, pod, manifests_vault.PORT, "https")
            yield CallProbe("vault", machine, partial(live.probe_vault, proxy, pod))
        proxies_by_machine: dict[str, PodProxyClient] = {}
        for component, (workload, machine) in list_probed_replicas(self.topology).items():
            proxies_by_machine[machine] = live.ReplicaProxyClient(api_client, workload.role, machine)
            yield live.ChainProbe(component, workload.role, proxies_by_machine[machine])
        yield from (
            CallProbe("width", name, partial(live.probe_mtu, proxy))
            for name, proxy in proxies_by_machine.items()
        )

    def _add_talos_connection(self, machine: str) -> TalosProbeConnection:
        create_client = self.talos
        assert create_client is not None
        connection = TalosProbeConnection(lambda: create_client(machine))
        self._talos_connections.append(connection)
        return connection

    def close(self) -> None:
        """Close every connection."""
        for connection in self._talos_connections:
            connection.disconnect()
        if self.api_client is not None:
            self.api_client.close()
        if self.routes is not None:
            self.routes.close()

    def __enter__(self) -> ObserverConnections:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def connect(
    topology: Topology,
    target: Target,
    secret_store: SecretStore,
    *,
    omni: Callable[[], object] | None = None,
    allow_unreachable: bool = False,
) -> ObserverConnections:
    """Connect to a provisioned cluster.

    Parameters
    ----------
    allow_unreachable
        Succeed even if no API server has a route yet, and keep looking for one.

    Raises
    ------
    CheckFailed
        The secret store has no credentials because the cluster was provisioned elsewhere.
    NoRouteError
        No API server has a route.
    """
    config = load_talosconfig(topology, secret_store)
    routes = AccessRouter(target, topology.name)
    if config.through_omni:  # probe Omni to distinguish its outages from the cluster's
        omni = omni or create_omni_probe(target)

    def create_talos_client(machine: str) -> TalosClient:
        return routes.talos(topology.machine(machine).address, config, timeout_s=TIMEOUT_S)

    connections = ObserverConnections(
        topology, create_talos_client, omni=omni, routes=routes, through_omni=config.through_omni
    )
    if secret_store.get(KUBECONFIG) is None:
        connections.notes = ("no kubeconfig yet: the API and its pods are not probed",)
        return connections
    with ExitStack() as cleanup:  # closes the clients only on failure
        cleanup.callback(connections.close)
        client = create_api_probe_client(topology, secret_store, routes, allow_unreachable=allow_unreachable)
        connections.api_client = client
        connections.vault_pods, connections.notes = locate_vault_pods(topology, client)
        cleanup.pop_all()
    return connections


def load_talosconfig(topology: Topology, secret_store: SecretStore) -> Talosconfig:
    """Load the cluster's Talos credentials.

    Raises
    ------
    CheckFailed
        The secret store has none because the cluster was provisioned elsewhere.
    """
    from meshlab.live.talos.talosconfig import Talosconfig

    stored = secret_store.get(TALOSCONFIG)
    if stored is None:
        raise CheckFailed(
            f"no credentials of {topology.name} are in the secret store: bring it up first (`meshlab apply`), or import"
            " its talosconfig"
        )
    return Talosconfig.from_yaml(Secret(stored.reveal_text(), name="talosconfig"))


def create_api_probe_client(
    topology: Topology,
    secret_store: SecretStore,
    routes: AccessRouter,
    *,
    timeout_s: float = API_TIMEOUT_S,
    allow_unreachable: bool = False,
) -> ApiProbeClient:
    """Create a Kubernetes API client from the stored credentials.

    Raises
    ------
    CheckFailed
        The secret store has no Talos credentials.
    SecretStoreError
        The secret store has no kubeconfig yet.
    NoRouteError
        No API server has a route.
    """
    kubeconfig = Secret(secret_store.require(KUBECONFIG).reveal_text(), name="kubeconfig")
    config = load_talosconfig(topology, secret_store)
    if config.through_omni:
        server = urlsplit(Kubeconfig.read(kubeconfig).server)
        endpoints = {"omni": str(server.hostname)}
        return ApiProbeClient(
            endpoints, kubeconfig, port=server.port or 443, timeout_s=timeout_s, relay="Omni"
        )
    control_plane = {machine.name: machine.address for machine in topology.control_plane}
    return ApiProbeClient(
        control_plane, kubeconfig, dial=routes.dial, timeout_s=timeout_s, allow_unreachable=allow_unreachable
    )


def locate_vault_pods(
    topology: Topology, api_client: ApiProbeClient
) -> tuple[dict[str, str], tuple[str, ...]]:
    """Return the machine of each Vault pod, and any notes. Fall back to the spec if the API is unreachable."""
    workload = next((workload for workload in topology.workloads if workload.role == "vault"), None)
    if workload is None:
        return {}, ()
    names = manifests_vault.list_pod_names(workload.replicas)
    spec_placement = dict(zip(names, workload.machines, strict=False))
    try:
        reply = api_client.request("GET", f"/api/v1/namespaces/{manifests_vault.NAMESPACE}/pods")
    except NoResponseError, ProbePathError:
        return spec_placement, (
            "the API is unreachable: Vault pods are assumed to be where the spec places them",
        )
    machines = {machine.name for machine in topology.machines}
    actual_placement: dict[str, str] = {}
    for item in as_mappings(reply.data.get("items")):
        name = str(as_mapping(item.get("metadata")).get("name"))
        node = str(as_mapping(item.get("spec")).get("nodeName"))
        if name in names and node in machines:
            actual_placement[name] = node
    return {name: actual_placement.get(name, spec_placement.get(name, name)) for name in names}, ()
