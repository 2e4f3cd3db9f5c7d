"""Connect an observer to a cluster and build its probes."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from meshlab.incident.collect.observe import live_probes as live
from meshlab.incident.collect.observe.api_client import PATIENCE_S, ApiProbeClient
from meshlab.incident.collect.observe.live_probes import PodLine, TalosLine
from meshlab.incident.collect.observe.probes import CallProbe, NoPath, Probe, Silent
from meshlab.live.access.ways import Ways
from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.omni.reach import management_call
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import CheckFailed, Topology
from meshlab.provision.manifests import chains as manifests_chains
from meshlab.provision.manifests import vault as manifests_vault
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG
from meshlab.provision.state.secret_store import Strongbox

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.talosconfig import Talosconfig

TIMEOUT_S = 2.0
"""The time after which a machine counts as unresponsive."""


@dataclass
class Connections:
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
    door: ApiProbeClient | None = None
    omni: Callable[[], object] | None = None
    vault_pods: dict[str, str] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    ways: Ways | None = None
    through_omni: bool = False
    _lines: list[TalosLine] = field(default_factory=list, repr=False)

    def probes(self) -> tuple[Probe, ...]:
        """Build all available probes. Those that detect unresponsiveness get a dedicated connection."""
        probes: list[Probe] = []
        control_plane = {machine.name for machine in self.topology.control_plane}
        if self.talos is not None:
            for machine in self.topology.machines:
                probes.append(live.MachineProbe(machine.name, self._line(machine.name)))
                shared_connection = self._line(machine.name)
                probes.append(CallProbe("mesh", machine.name, partial(live.probe_peers, shared_connection)))
                if any(not disk.system for disk in machine.disks):
                    probes.append(
                        CallProbe("disks", machine.name, partial(live.probe_disks, shared_connection))
                    )
                if machine.name in control_plane:
                    probes.append(live.EtcdProbe(machine.name, self._line(machine.name)))
        if self.door is not None:
            probes.append(live.WriteProbe(self.door))
            probes.append(CallProbe("nodes", "kubernetes-api", partial(live.probe_nodes, self.door)))
            for name in self.door.servers:
                probes.append(CallProbe("api-server", name, partial(live.probe_api_server, self.door, name)))
            probes += self._pods(self.door)
        if self.omni is not None:
            probes.append(CallProbe("management", "management", partial(live.probe_omni, self.omni)))
        return tuple(probes)

    def _pods(self, door: ApiProbeClient) -> Iterable[Probe]:
        for pod, machine in self.vault_pods.items():
            proxy = PodLine(door, manifests_vault.NAMESPACE, pod, manifests_vault.PORT, "https")
            yield CallProbe("vault", machine, partial(live.probe_vault, proxy, pod))
        proxies_by_machine: dict[str, PodLine] = {}
        for workload in self.topology.workloads:
            chain = manifests_chains.CHAINS.get(workload.role)
            if chain is not None:
                proxy = PodLine(door, manifests_chains.NAMESPACE, f"{workload.name}-0", chain.port)
                yield live.ChainProbe(workload.name, workload.role, proxy)
                proxies_by_machine |= dict.fromkeys(workload.machines[:1], proxy)
        yield from (
            CallProbe("width", name, partial(live.probe_width, proxy))
            for name, proxy in proxies_by_machine.items()
        )

    def _line(self, machine: str) -> TalosLine:
        create_client = self.talos
        assert create_client is not None
        connection = TalosLine(lambda: create_client(machine))
        self._lines.append(connection)
        return connection

    def close(self) -> None:
        """Close every connection."""
        for connection in self._lines:
            connection.drop()
        if self.door is not None:
            self.door.close()
        if self.ways is not None:
            self.ways.close()

    def __enter__(self) -> Connections:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def connect(
    topology: Topology,
    target: Target,
    strongbox: Strongbox,
    *,
    omni: Callable[[], object] | None = None,
    anyway: bool = False,
) -> Connections:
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
    config = credentials(topology, strongbox)
    routes = Ways(target, topology.name)
    if config.through_omni:  # probe Omni to distinguish its outages from the cluster's
        omni = omni or management_call(target)

    def create_talos_client(machine: str) -> TalosClient:
        return routes.talos(topology.machine(machine).address, config, timeout_s=TIMEOUT_S)

    if strongbox.get(KUBECONFIG) is None:
        note = "no kubeconfig yet: the API and its pods are not probed"
        return Connections(
            topology, create_talos_client, None, omni, {}, (note,), routes, config.through_omni
        )
    with ExitStack() as cleanup:  # closes the clients only on failure
        cleanup.callback(routes.close)
        api_client = door_to(topology, strongbox, routes, anyway=anyway)
        cleanup.callback(api_client.close)
        pods, notes = vault_pods(topology, api_client)
        cleanup.pop_all()
    return Connections(
        topology, create_talos_client, api_client, omni, pods, notes, routes, config.through_omni
    )


def credentials(topology: Topology, strongbox: Strongbox) -> Talosconfig:
    """Load the cluster's Talos credentials.

    Raises
    ------
    CheckFailed
        The secret store has none because the cluster was provisioned elsewhere.
    """
    from meshlab.live.talos.talosconfig import Talosconfig

    stored = strongbox.get(TALOSCONFIG)
    if stored is None:
        raise CheckFailed(
            f"no credentials of {topology.name} are in the secret store: bring it up first (`meshlab apply`), or import"
            " its talosconfig"
        )
    return Talosconfig.from_yaml(Secret(stored.reveal_text(), name="talosconfig"))


def door_to(
    topology: Topology,
    strongbox: Strongbox,
    ways: Ways,
    *,
    patience_s: float = PATIENCE_S,
    anyway: bool = False,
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
    kubeconfig = Secret(strongbox.need(KUBECONFIG).reveal_text(), name="kubeconfig")
    config = credentials(topology, strongbox)
    if config.through_omni:
        server = urlsplit(Kubeconfig.read(kubeconfig).server)
        endpoints = {"omni": str(server.hostname)}
        return ApiProbeClient(
            endpoints, kubeconfig, port=server.port or 443, patience_s=patience_s, relay="Omni"
        )
    control_plane = {machine.name: machine.address for machine in topology.control_plane}
    return ApiProbeClient(control_plane, kubeconfig, dial=ways.dial, patience_s=patience_s, anyway=anyway)


def vault_pods(topology: Topology, door: ApiProbeClient) -> tuple[dict[str, str], tuple[str, ...]]:
    """Return the machine of each Vault pod, and any notes. Fall back to the spec if the API is unreachable."""
    workload = next((w for w in topology.workloads if w.role == "vault"), None)
    if workload is None:
        return {}, ()
    names = manifests_vault.pods(workload.replicas)
    assumed = dict(zip(names, workload.machines, strict=False))
    try:
        reply = door.ask("GET", f"/api/v1/namespaces/{manifests_vault.NAMESPACE}/pods")
    except (Silent, NoPath):
        return assumed, ("the API is unreachable: Vault pods are assumed to be where the spec places them",)
    machines = {machine.name for machine in topology.machines}
    placed: dict[str, str] = {}
    for item in reply.data.get("items") or ():
        name = str(_get(item, "metadata", "name"))
        node = str(_get(item, "spec", "nodeName"))
        if name in names and node in machines:
            placed[name] = node
    return {name: placed.get(name, assumed.get(name, name)) for name in names}, ()


def _get(item: Any, *keys: str) -> Any:
    for key in keys:
        item = (item or {}).get(key) if isinstance(item, dict) else None
    return item
