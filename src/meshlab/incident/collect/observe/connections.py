"""The connections of an observer: which clients it has, and the probes that it makes of them."""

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
"""A machine that has not answered by then is silent."""


@dataclass
class Connections:
    """What an observer can ask; a part that is None is not looked at.

    Parameters
    ----------
    talos
        Makes a client of a machine, given its name.
    door
        The way to the Kubernetes API.
    omni
        One cheap call to Omni; None in direct mode.
    vault_pods
        Machine by Vault pod.
    ways
        What `talos` and `door` go by; closed with them.
    through_omni
        Whether both lead through Omni.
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
        """Gives the probes of everything that can be asked; where silence counts, each has a connection."""
        found: list[Probe] = []
        masters = {machine.name for machine in self.topology.control_plane}
        if self.talos is not None:
            for machine in self.topology.machines:
                found.append(live.MachineProbe(machine.name, self._line(machine.name)))
                seldom = self._line(machine.name)
                found.append(CallProbe("mesh", machine.name, partial(live.probe_peers, seldom)))
                if any(not disk.system for disk in machine.disks):
                    found.append(CallProbe("disks", machine.name, partial(live.probe_disks, seldom)))
                if machine.name in masters:
                    found.append(live.EtcdProbe(machine.name, self._line(machine.name)))
        if self.door is not None:
            found.append(live.WriteProbe(self.door))
            found.append(CallProbe("nodes", "kubernetes-api", partial(live.probe_nodes, self.door)))
            for name in self.door.servers:
                found.append(CallProbe("api-server", name, partial(live.probe_api_server, self.door, name)))
            found += self._pods(self.door)
        if self.omni is not None:
            found.append(CallProbe("management", "management", partial(live.probe_omni, self.omni)))
        return tuple(found)

    def _pods(self, door: ApiProbeClient) -> Iterable[Probe]:
        for pod, machine in self.vault_pods.items():
            line = PodLine(door, manifests_vault.NAMESPACE, pod, manifests_vault.PORT, "https")
            yield CallProbe("vault", machine, partial(live.probe_vault, line, pod))
        ways: dict[str, PodLine] = {}
        for workload in self.topology.workloads:
            chain = manifests_chains.CHAINS.get(workload.role)
            if chain is not None:
                line = PodLine(door, manifests_chains.NAMESPACE, f"{workload.name}-0", chain.port)
                yield live.ChainProbe(workload.name, workload.role, line)
                ways |= dict.fromkeys(workload.machines[:1], line)
        yield from (CallProbe("width", name, partial(live.probe_width, line)) for name, line in ways.items())

    def _line(self, machine: str) -> TalosLine:
        make = self.talos
        assert make is not None
        line = TalosLine(lambda: make(machine))
        self._lines.append(line)
        return line

    def close(self) -> None:
        """Ends every connection."""
        for line in self._lines:
            line.drop()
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
    """Gives the connections to a cluster that bring-up has made.

    Parameters
    ----------
    anyway
        Whether to give them also where no way leads to any API server yet: it is looked for again and again.

    Raises
    ------
    CheckFailed
        The strongbox has no credentials of it: the cluster was not brought up from here.
    NoWay
        No way leads to any of its API servers.
    """
    config = credentials(topology, strongbox)
    ways = Ways(target, topology.name)
    if config.through_omni:  # its silence must be told from theirs
        omni = omni or management_call(target)

    def talos(machine: str) -> TalosClient:
        return ways.talos(topology.machine(machine).address, config, timeout_s=TIMEOUT_S)

    if strongbox.get(KUBECONFIG) is None:
        note = "no kubeconfig yet: the API and its pods are not probed"
        return Connections(topology, talos, None, omni, {}, (note,), ways, config.through_omni)
    with ExitStack() as opened:  # closed here, unless it is handed on
        opened.callback(ways.close)
        door = door_to(topology, strongbox, ways, anyway=anyway)
        opened.callback(door.close)
        pods, notes = vault_pods(topology, door)
        opened.pop_all()
    return Connections(topology, talos, door, omni, pods, notes, ways, config.through_omni)


def credentials(topology: Topology, strongbox: Strongbox) -> Talosconfig:
    """Gives what a cluster's machines are spoken to with.

    Raises
    ------
    CheckFailed
        The strongbox has none: the cluster was not brought up from here.
    """
    from meshlab.live.talos.talosconfig import Talosconfig

    kept = strongbox.get(TALOSCONFIG)
    if kept is None:
        raise CheckFailed(
            f"no credentials of {topology.name} are in the secret store: bring it up first (`meshlab apply`), or import"
            " its talosconfig"
        )
    return Talosconfig.from_yaml(Secret(kept.reveal_text(), name="talosconfig"))


def door_to(
    topology: Topology,
    strongbox: Strongbox,
    ways: Ways,
    *,
    patience_s: float = PATIENCE_S,
    anyway: bool = False,
) -> ApiProbeClient:
    """Gives the way to the Kubernetes API of a cluster.

    Raises
    ------
    CheckFailed
        The strongbox has no credentials of it.
    StrongboxError
        There is no kubeconfig of it yet.
    NoWay
        No way leads to any of its API servers.
    """
    kubeconfig = Secret(strongbox.need(KUBECONFIG).reveal_text(), name="kubeconfig")
    config = credentials(topology, strongbox)
    if config.through_omni:
        server = urlsplit(Kubeconfig.read(kubeconfig).server)
        at = {"omni": str(server.hostname)}
        return ApiProbeClient(at, kubeconfig, port=server.port or 443, patience_s=patience_s, relay="Omni")
    masters = {machine.name: machine.address for machine in topology.control_plane}
    return ApiProbeClient(masters, kubeconfig, dial=ways.dial, patience_s=patience_s, anyway=anyway)


def vault_pods(topology: Topology, door: ApiProbeClient) -> tuple[dict[str, str], tuple[str, ...]]:
    """Gives the machine of each Vault pod; while the API is away, as the spec places them, with a note."""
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
