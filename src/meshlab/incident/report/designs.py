"""Carry an incident's faults over to another design, and find what speaks against that design."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import join_names
from meshlab.incident.rank.scenario import SharedCauses
from meshlab.model import Topology
from meshlab.model.profiles.clients import get_deployment
from meshlab.simulate.scenario.checks import check_faults
from meshlab.simulate.scenario.scenario import Fault, Scenario


class Drawbacks(NamedTuple):
    """What a replay cannot show about a design. One with `errors` is never recommended."""

    errors: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


class _Peer(NamedTuple):
    """A machine or an uplink, or a component's process on a `machine`."""

    component: str
    machine: str = ""

    def is_hit_by(self, fault: Fault) -> bool:
        """A process is hit whether a fault names it or its machine."""
        if fault.machine:
            return fault.machine == self.machine and self.component in fault.targets
        return (self.machine or self.component) in fault.targets

    def copy_fault(self, fault: Fault) -> Fault:
        if fault.machine:
            return replace(fault, targets=(self.component,), machine=self.machine)
        return replace(fault, targets=(self.machine or self.component,))


def adapt_faults(
    topology: Topology, actual: Scenario, design: Topology, shared: SharedCauses | None = None
) -> Scenario:
    """Return the faults of an incident on another design.

    A fault of a client or of KMS is dropped if the design does not use it. A replica's fault stays on its machine,
    whichever workload of that chain runs there, and the fault of a whole chain also hits the clients that the design
    adds. Anything else that it adds is spared, unless a `shared` cause hit all its peers, such as all replicas of its
    chain. It then fails with the last of them.
    """
    faults = [_move_to_replica(fault, topology, design) for fault in actual.faults]
    faults = [
        fault
        for fault in faults
        if not _is_spared(fault, design)
        if any(name in topology for name in fault.names)
        or not any(check_faults(replace(actual, faults=(fault,), initial={}), design))
    ]
    faults += _extend_to_added_clients(actual.faults, topology, design)
    for related in (shared or {}).values():
        faults += dict.fromkeys(_spread(related, topology, design))
    return replace(actual, faults=tuple(sorted(faults, key=lambda fault: fault.at)))


def needs_independence(
    topology: Topology, actual: Scenario, design: Topology, shared: SharedCauses | None
) -> bool:
    """Return whether a design adds to a group of which faults without a `shared` cause hit every member in turn."""
    attributed = [fault for related in (shared or {}).values() for fault in related]
    others = [fault for fault in actual.faults if fault not in attributed]
    return any(_spread(others, topology, design, min_peers=2))


def _extend_to_added_clients(
    faults: Sequence[Fault], topology: Topology, design: Topology
) -> Iterator[Fault]:
    """Yield the faults of a whole chain for the workloads that a design adds to it. A load is the Service's already."""
    for service in topology.platform.chain_services:
        members = service.workload_names
        if service.main.name not in design:
            continue
        added = [
            name for name in design.platform.list_service_members(service.main.name) if name not in members
        ]
        for fault in faults:
            is_of_chain = fault.targets == (service.main.name,) and not fault.machine and fault.kind != "load"
            if is_of_chain and all(replace(fault, targets=(name,)) in faults for name in members):
                yield from (replace(fault, targets=(name,)) for name in added)


def _is_spared(fault: Fault, design: Topology) -> bool:
    """Return whether the design keeps the machine of a failed pod, but runs that pod elsewhere."""
    workloads = [workload for workload in design.workloads if workload.name in fault.targets]
    is_moved = any(workload.machines and fault.machine not in workload.machines for workload in workloads)
    return bool(fault.machine) and fault.machine in design and is_moved


def _spread(
    related: Sequence[Fault], topology: Topology, design: Topology, min_peers: int = 1
) -> Iterator[Fault]:
    """Yield the faults of the peers that a design adds to a group in which none was spared."""
    design_peers = _group_peers(design)
    for key, peers in _group_peers(topology).items():
        first_faults = [next(filter(peer.is_hit_by, related), None) for peer in peers]
        if len(peers) >= min_peers and all(first_faults):
            last = max(filter(None, first_faults), key=lambda fault: fault.at)
            known = {peer.machine or peer.component for peer in peers}
            added = (peer for peer in design_peers[key] if (peer.machine or peer.component) not in known)
            yield from (peer.copy_fault(last) for peer in added)


def find_blocker(topology: Topology, adapted: Scenario, design: Topology) -> str:
    """Return why the result of `adapt_faults` cannot be simulated on its design; empty if it can."""
    machines = {machine.name for machine in topology.machines}
    is_split = any(machines <= {name for side in fault.groups for name in side} for fault in adapted.faults)
    if is_split and len(design.machines) > len(machines):
        return "its added machines would be on neither side of the partition"
    if problem := next(check_faults(replace(adapted, initial={}), design), None):
        return f"a fault does not apply to it ({problem.message})"
    return ""


def find_drawbacks(topology: Topology, design: Topology) -> Drawbacks:
    """Return the review findings that a design adds, and what its price or meshlab's deployment leaves out."""
    from meshlab.review import review

    known = {(finding.rule, finding.severity) for finding in review(topology)}
    added = [finding for finding in review(design) if (finding.rule, finding.severity) not in known]
    messages = group_by(added, lambda finding: finding.severity)
    errors, warnings = (
        [finding.message.rstrip(".") for finding in messages[severity]] for severity in ("error", "warning")
    )
    errors = [f"its review has an error: {message}" for message in errors]
    return Drawbacks(tuple(errors), (*_list_omissions(topology, design), *warnings))


def _list_omissions(topology: Topology, design: Topology) -> Iterator[str]:
    used = {site.name for site in topology.sites}
    sites = (site for site in design.sites if site.name not in used and not site.is_cloud)
    if unpriced := [site.name for site in sites if not site.monthly_cost]:
        yield f"the price omits the rent of {join_names(unpriced)}"
    clients = [
        client
        for workload in design.workloads
        if workload.is_blockchain and workload not in topology.workloads
        for client in (workload.client, workload.consensus_client)
        if client and client not in get_deployment(workload).programs
    ]
    if clients:
        yield f"meshlab does not deploy {join_names(dict.fromkeys(clients))}"


def _group_peers(topology: Topology) -> dict[tuple[str, str], list[_Peer]]:
    """Return each role's machines, each site's uplinks, etcd's members, and the pods of each Service."""
    groups: dict[tuple[str, str], list[_Peer]] = defaultdict(list)
    for machine in topology.machines:
        groups["role", machine.role].append(_Peer(machine.name))
    for uplink in (component for component in topology if component.kind == "uplink"):
        groups["site", getattr(uplink, "site", "")].append(_Peer(uplink.name))
    for etcd in (group for group in topology.raft_groups if group.engine == "etcd"):
        groups["etcd", etcd.name] += [_Peer(etcd.name, voter) for voter in etcd.voters]
    for workload in topology.workloads:
        main = topology.platform.get_service(workload).main if workload.is_blockchain else workload
        groups["workload", main.name] += [_Peer(workload.name, machine) for machine in workload.machines]
    return groups


def _move_to_replica(fault: Fault, topology: Topology, design: Topology) -> Fault:
    hit = (workload for workload in topology.workloads if workload.name in fault.targets)
    roles = {workload.role for workload in hit if workload.is_blockchain}
    names = [one.name for one in design.workloads if one.role in roles and fault.machine in one.machines]
    return replace(fault, targets=(names[0],)) if names and fault.targets[0] not in names else fault
