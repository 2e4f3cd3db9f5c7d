"""What a change to a design does to each service. The base is the design `before` the change.

Services are compared one by one, so that neither an old problem nor an improvement hides a new problem.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import product

from meshlab.base.messages.sanitize import join_names, join_truncated
from meshlab.capacity.evaluated_design import EvaluatedDesign
from meshlab.capacity.explore.measures import is_worse
from meshlab.model import Topology
from meshlab.model.components import LoadBalancer
from meshlab.model.platform.chain_service import ChainService


@dataclass(frozen=True)
class ServiceChange:
    """The share of a service's time that is lost over a year, or of its requests, `before` and `after` a change.

    Attributes
    ----------
    old_name
        Its name in the base.
    exemption
        Why an increase is no regression although it exceeds the tolerance.
    """

    name: str
    old_name: str
    before: float
    after: float
    exemption: str = ""

    @property
    def is_worse(self) -> bool:
        return is_worse(self.after, self.before)

    @property
    def is_better(self) -> bool:
        return is_worse(self.before, self.after)

    @property
    def is_regression(self) -> bool:
        return self.is_worse and not self.exemption

    @property
    def relative_size(self) -> float:
        """The difference as a share of the larger value."""
        return abs(self.after - self.before) / (max(self.after, self.before) or 1.0)


def list_downtime_changes(before: EvaluatedDesign, after: EvaluatedDesign) -> list[ServiceChange]:
    """Return the downtime of each service that both designs have, unless that of the base is unknown."""
    changes = []
    for name in after.distinct_services:
        old_name = find_old_name(name, before, after)
        if old_name and not before.services[old_name].unknown:
            shares = (before.services[old_name].unavailability, after.services[name].unavailability)
            changes.append(_exempt_new_parts(ServiceChange(name, old_name, *shares), before, after))
    return _exempt_internal_services(changes, before, after)


def list_request_changes(before: EvaluatedDesign, after: EvaluatedDesign) -> list[ServiceChange]:
    """Return the failed requests of each chain for which both designs determine them."""
    changes = []
    for old, new in pair_chains(before, after):
        years = (before.requests.get(old.main.name), after.requests.get(new.main.name))
        old_share, new_share = (year.failed_fraction if year else math.nan for year in years)
        if not math.isnan(old_share + new_share):
            change = ServiceChange(new.main.name, old.main.name, old_share, new_share)
            changes.append(_exempt_new_parts(change, before, after))
    return changes


def _exempt_new_parts(
    change: ServiceChange, before: EvaluatedDesign, after: EvaluatedDesign
) -> ServiceChange:
    """Exempt the outages of DNS if a chain gets its first outside users, and those of its first proxy."""
    old, new = before.services[change.old_name], after.services[change.name]
    shares = {
        "DNS": 0.0 if old.dns_unavailability else new.dns_unavailability,
        "a proxy": 0.0 if old.proxy_unavailability else new.proxy_unavailability,
    }
    if not change.is_worse or is_worse(change.after - sum(shares.values()), change.before):
        return change
    return replace(change, exemption=f"it newly needs {join_names(part for part in shares if shares[part])}")


def _exempt_internal_services(
    changes: list[ServiceChange], before: EvaluatedDesign, after: EvaluatedDesign
) -> list[ServiceChange]:
    """Exempt etcd, the API, the mesh and Omni if a workload gains at least as much as they lose."""
    internal = _list_internal_services(after.topology)
    workloads = (c for c in changes if c.name not in internal and not after.services[c.name].unknown)
    gain = max((change.before - change.after for change in workloads), default=0.0)
    old_sites, new_sites = ({m.site for m in design.topology.machines} for design in (before, after))
    meshes = [service.name for service in after.topology.services if service.role == "mesh"]

    def exempt(change: ServiceChange) -> ServiceChange:
        if change.name not in internal or not change.is_worse:
            return change
        if change.name in meshes and new_sites > old_sites:
            return replace(change, exemption="it connects more sites")
        is_outweighed = change.after - change.before <= gain
        return replace(change, exemption="a workload gains more") if is_outweighed else change

    return list(map(exempt, changes))


def _list_internal_services(topology: Topology) -> set[str]:
    return {
        *(group.name for group in topology.raft_groups if group.engine == "etcd"),
        *(service.name for service in (*topology.services, *topology.get_components(LoadBalancer))),
    }


def find_old_name(name: str, before: EvaluatedDesign, after: EvaluatedDesign) -> str:
    """Return the base's name for a service; empty if it is new.

    A chain workload that joins or takes over a Kubernetes Service is compared with that Service's earlier workload.
    """
    members = after.topology.platform.list_service_members(name)
    predecessors = [old.main.name for old, new in pair_chains(before, after) if name in new.workload_names]
    return next((old for old in (name, *members, *predecessors) if old in before.services), "")


def pair_chains(before: EvaluatedDesign, after: EvaluatedDesign) -> list[tuple[ChainService, ChainService]]:
    """Return the Services that both designs have, with the same address and data."""
    pairs = product(before.topology.platform.chain_services, after.topology.platform.chain_services)
    return [(old, new) for old, new in pairs if (old.name, old.data) == (new.name, new.data)]


def list_predecessors(name: str, before: EvaluatedDesign, after: EvaluatedDesign) -> list[str]:
    """Return what a machine or a workload is compared with: itself, or else those of the chain that it joins."""
    for old, new in pair_chains(before, after):
        if name in new.machines and name not in old.machines:
            return list(old.machines)
        if name in new.workload_names and name not in old.workload_names:
            return list(old.workload_names)
    return [name]


def describe_service_changes(before: EvaluatedDesign, after: EvaluatedDesign) -> Iterator[str]:
    """Say which Services get other workloads, and which services are removed or new."""
    lasting: set[str] = set()
    for old, new in pair_chains(before, after):
        lasting.update(old.workload_names, new.workload_names)
        if old.workload_names != new.workload_names:
            yield (
                f"Service {new.name} sends its requests to {join_names(new.workload_names)}, previously to"
                f" {join_names(old.workload_names)}."
            )
    if removed := [name for name in before.services if name not in after.services and name not in lasting]:
        yield f"Removed services: {join_truncated(removed, 4)}."
    if added := [name for name in after.services if not find_old_name(name, before, after)]:
        yield f"New services, whose downtime cannot fail the check: {join_truncated(added, 4)}."
