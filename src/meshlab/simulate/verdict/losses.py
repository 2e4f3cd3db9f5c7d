"""The single losses of a design, and the levels of survival that they belong to."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Sequence
from enum import IntEnum
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.components import Workload
from meshlab.model.health.serving import list_dependency_edges
from meshlab.model.network.reachability import network_classes
from meshlab.model.site_providers import list_provider_sites, list_site_providers
from meshlab.model.tables.chain_clients import list_client_workloads, list_running_clients
from meshlab.simulate.requests.model import list_modelled_services
from meshlab.simulate.scenario.kinds.table import KINDS

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.model.platform.chain_service import ChainService
    from meshlab.simulate.paths.state import SettledState


class Level(IntEnum):
    """The largest single loss that a chain survives. Each level includes the lower ones."""

    NONE = 0
    MACHINE = 1
    SITE = 2
    PROVIDER = 3

    def __str__(self) -> str:
        return self.name.lower()


_LEVEL_BY_KIND = {
    "": Level.NONE,
    "machine": Level.MACHINE,
    "host": Level.MACHINE,
    "zone": Level.SITE,
    "group": Level.SITE,
    "site": Level.SITE,
    "uplink": Level.SITE,
    "link": Level.SITE,
    "provider": Level.PROVIDER,
}
"""A host is the machine under several virtual ones. Zones, groups and connections are parts of a site."""
_COMPONENT_KINDS = (*_LEVEL_BY_KIND, "raft-group", "orchestrator")


class Loss(NamedTuple):
    """The loss of one thing, such as a machine, a provider, a client or a proxy. `NO_LOSS` has no kind or name."""

    kind: str
    name: str

    @property
    def level(self) -> Level | None:
        """The lowest level that covers it; None for software, against which no spare machine helps."""
        return _LEVEL_BY_KIND.get(self.kind)

    def __str__(self) -> str:
        return f"{self.kind} {self.name}" if self.kind else self.name


NO_LOSS = Loss("", "")


def list_proxies(topology: Topology) -> dict[str, ChainService]:
    """Return the Services that have a `proxy`, by its name, such as ``tron-proxy``. A component keeps that name."""
    services = (service for service in topology.platform.chain_services if get_caller_settings(service).proxy)
    proxies = {f"{service.main.name}-proxy": service for service in services}
    return {name: service for name, service in proxies.items() if name not in topology}


def list_failed_components(topology: Topology, names: Iterable[str]) -> tuple[str, ...]:
    """Return the components that fail.

    A client stands for the workloads that run it, a proxy for those behind it, and a provider for its sites.
    """
    proxies = list_proxies(topology)
    components: list[str] = []
    for name in names:
        workloads = proxies[name].workload_names if name in proxies else list_client_workloads(topology, name)
        components += workloads or list_provider_sites(topology, name) or [name]
    return tuple(dict.fromkeys(components))


def group_losses(healthy: SettledState) -> list[Sequence[Loss]]:
    """Return every single loss, smallest first, in groups that do the same to each chain.

    `healthy` is the cluster without failures.
    """
    topology = healthy.topology
    roles = [_classify_machines(healthy, service) for service in list_modelled_services(topology)]
    classes = network_classes(
        topology, topology.machines, lambda name: tuple(role.get(name) for role in roles)
    )
    class_by_machine = {machine.name: number for number, members in enumerate(classes) for machine in members}
    groups: dict[Hashable, list[Loss]] = {}
    for loss in _iter_losses(topology):
        effect: Hashable = loss
        if loss.kind in ("machine", "host"):
            effect = (loss.kind, *sorted(class_by_machine[m.name] for m in topology.machines_in(loss.name)))
        groups.setdefault(effect, []).append(loss)
    return list(groups.values())


def _classify_machines(healthy: SettledState, service: ChainService) -> dict[str, int]:
    """Number the machines that matter to a Service, so that those with one number can take each other's place."""
    topology = healthy.topology
    workloads = {machine: member.name for member in service.workloads for machine in member.machines}
    serving = {replica.current for replica in healthy.list_replicas(service.main)}
    unique = {machine.name for machine in topology.control_plane}
    for _, name in list_dependency_edges(topology, service.main):
        if isinstance(needed := topology[name], Workload):
            unique.update(node for _, node in healthy.place_pods(needed))

    def get_role(name: str) -> Hashable:
        if name in unique:
            return name
        return workloads[name], name in serving, topology.machine(name).network_rate

    machines = (
        machine for machine in topology.machines if machine.name in workloads or machine.name in unique
    )
    classes = network_classes(topology, machines, get_role)
    return {machine.name: number for number, members in enumerate(classes) for machine in members}


def _iter_losses(topology: Topology) -> Iterator[Loss]:
    yield NO_LOSS
    for kind in _COMPONENT_KINDS:
        for component in (component for component in topology if component.kind == kind):
            is_modelled = not KINDS["fail"].check_target(component, topology)
            # The machines of a node pool share a purpose, and no cause of failure.
            if is_modelled and getattr(component, "technology", "") != "pool":
                yield Loss(kind, component.name)
    yield from (Loss("provider", name) for name in list_site_providers(topology))
    yield from (Loss("client", name) for name in list_running_clients(topology))
    yield from (Loss("proxy", name) for name in list_proxies(topology))
