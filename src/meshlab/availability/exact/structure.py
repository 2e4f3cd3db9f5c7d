"""The structure function: the service definitions of `model.serving` as formulas over working components."""

from __future__ import annotations

from collections.abc import Iterable

from meshlab.availability.trees.formula import AllOf, Formula, Works, all_of, at_least
from meshlab.model import Component, MachineGroup, Overlay, RaftGroup, Service, Topology, Workload
from meshlab.model.serving import Conditions, raft_available, services_available, workload_available

_COMMON_CAUSES = (MachineGroup, Overlay, RaftGroup, Service, Workload)


class _Formulas(Conditions[Formula]):
    def __init__(self, topology: Topology, complete: bool = False) -> None:
        self.topology = topology
        self._complete = complete
        self._groups = topology.of(MachineGroup)

    def works(self, component: Component) -> Formula:
        included = self._complete or component.reliability or not isinstance(component, _COMMON_CAUSES)
        return Works(component.name) if included else AllOf(())

    def running(self, machine: str) -> Formula:
        m = self.topology.machine(machine)
        groups = (self.works(group) for group in self._groups if machine in group.machines)
        return all_of([*(Works(part) for part in (m.name, m.zone, m.site) if part), *groups])

    def all_of(self, parts: Iterable[Formula]) -> Formula:
        return all_of(parts)

    def at_least(self, k: int, parts: Iterable[Formula]) -> Formula:
        return at_least(k, parts)


def structure(topology: Topology, *, complete: bool = False) -> dict[str, Formula]:
    """Return the formula of every service, keyed by service name.

    Parameters
    ----------
    complete
        Also include common causes that have no failure rate: machine groups, the overlay, and the software of a
        Raft group, service or workload. They do not change any probability, so by default they appear only where
        the spec gives them a rate. Machines, zones, sites, links and Omni always appear.

    Notes
    -----
    The discovery service appears in no formula, because established tunnels do not need it.

    Examples
    --------
    >>> from meshlab.availability.trees.formula import holds
    >>> from meshlab.model.spec import reference
    >>> holds(structure(reference())["mesh"], {"us-east-1--dc-1": False})
    False
    """
    return services_available(_Formulas(topology, complete))


def machine(topology: Topology, name: str) -> Formula:
    """Gives "this machine runs": itself, its zone, its site, the groups that hold it where those can fail."""
    return _Formulas(topology).running(name)


def way(topology: Topology, a: str, b: str) -> Formula:
    """Gives "these two machines reach each other"."""
    return _Formulas(topology).path(a, b)


def raft_group(topology: Topology, group: RaftGroup) -> Formula:
    """Gives "some voter works and reaches enough others for a quorum", and its software does."""
    return raft_available(_Formulas(topology), group)


def chain_node(topology: Topology, workload: Workload) -> Formula:
    """Gives "one of the machines that its replicas are on works"; one that can never join does not count."""
    return workload_available(_Formulas(topology), workload)
