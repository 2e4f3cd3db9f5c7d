"""Network faults: partitions, degraded paths and MTU black holes.

Each kind of fault parses its entry in a scenario file (`read`), validates it against a cluster (`check_*`), and adds
its effects to a simulation (`inject`). `fault.groups` holds the sides of the fault, each a tuple of location names.
"""

from collections.abc import Iterator
from itertools import combinations
from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.model.components import Component, Host, Machine, MachineGroup, Site, Zone
from meshlab.model.network.internet import find_link_sites, get_internet_routes
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import (
    INTERNET,
    Effects,
    FaultArguments,
    FaultEntry,
    FaultKind,
    FaultProblem,
    InternetFault,
    PathFault,
)

LOCATION_TYPES = (Site, Zone, Host, Machine, MachineGroup)


class NetworkFaultKind(FaultKind):
    """Base class for faults of the network paths between locations."""

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if isinstance(component, LOCATION_TYPES):
            return None
        return (
            f"{component.name!r} is a {component.kind}, not a network location",
            "name sites, zones, hosts, machines or groups",
        )


class Partition(NetworkFaultKind):
    """Groups of locations cannot reach each other. A one-way partition blocks only the first group's packets."""

    name = "partition"
    keys = ("direction", "for")
    """The keys that a scenario file may add to this fault. "for" is its duration."""

    def read(self, item: FaultEntry) -> dict[str, Any] | None:
        groups = self._parse_groups(item)
        direction = str(item.values.get("direction", "both"))
        if direction not in ("both", "forward"):
            suggestion = "; did you mean 'forward'?" if direction in ("one-way", "forwards") else ""
            item.problem("direction", f"direction must be both or forward, got {direction!r}{suggestion}")
        if direction == "forward" and len(groups) != 2:
            item.problem(self.name, "a one-way partition needs two sides", "name two groups of machines")
        return {"groups": groups, "direction": "forward" if direction == "forward" else "both"}

    def _parse_groups(self, item: FaultEntry) -> tuple[tuple[str, ...], ...]:
        entries = item.values[self.name]
        if not isinstance(entries, list) or len(entries) < 2:
            item.problem(
                self.name,
                "a partition needs at least two groups of machines",
                "write partition: [[us-east-1], [dc-1]]",
            )
            return ()
        groups = []
        for entry in entries:
            names = entry if isinstance(entry, list) else [entry]
            groups.append(tuple(map(str, names)))
        return tuple(groups)

    def check_arguments(self, fault: FaultArguments, topology: Topology) -> Iterator[FaultProblem]:
        if not all(fault.groups):
            yield "a side of the partition is empty", "name a site, zone or machine"
        sides = [_collect_machines(topology, group) for group in fault.groups]
        for side, other_side in combinations(sides, 2):
            if side & other_side:
                overlap = ", ".join(sorted(side & other_side))
                yield f"both sides of the partition contain {overlap}", "put each machine on one side"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        forward = fault.direction == "forward"
        sides = [", ".join(group) for group in fault.groups]
        if forward:
            text = f"one-way partition from {sides[0]} to {' and '.join(sides[1:])}"
        else:
            text = f"partition between {' and '.join(sides)}"
        window = (fault.at, fault.until, f"{text} since {humanize_duration(fault.at)}")
        effects.paths.append(PathFault(fault.groups, forward, latency=0.0, loss=1.0, window=window))

    def describe(self, fault: FaultArguments) -> str:
        sides = " | ".join(", ".join(group) for group in fault.groups)
        arrow = " (one-way, from the first to the second)" if fault.direction == "forward" else ""
        return f"partition between {sides}{arrow}"


def _collect_machines(topology: Topology, names: tuple[str, ...]) -> set[str]:
    locations = [name for name in names if isinstance(topology[name], LOCATION_TYPES)]
    return {machine.name for location in locations for machine in topology.machines_in(location)}


class Degrade(NetworkFaultKind):
    """The path between two locations has added latency or packet loss in both directions.

    One endpoint may be ``internet``. That degrades a site's internet connection, which carries the traffic of
    outside users, of blockchain peers, and of the links between sites that are not `routed` (private).
    """

    name = "degrade"
    keys = ("latency", "loss", "for")

    def read(self, item: FaultEntry) -> dict[str, Any] | None:
        endpoints = item.values[self.name]
        if not isinstance(endpoints, list) or len(endpoints) != 2:
            item.problem(self.name, "'degrade' needs two endpoints", "write degrade: [us-east-1, dc-1]")
            return None
        latency, loss = item.duration("latency"), item.share("loss")
        if "latency" not in item.values and "loss" not in item.values:
            item.problem("", "'degrade' needs latency or loss", "add latency: +50ms or loss: 2%")
        return {"groups": ((str(endpoints[0]),), (str(endpoints[1]),)), "latency": latency, "loss": loss}

    def check_arguments(self, fault: FaultArguments, topology: Topology) -> Iterator[FaultProblem]:
        if len(set(fault.groups)) == 1:
            text = f"both endpoints of the network path are {fault.groups[0][0]!r}"
            yield text, "name two different sites, zones or machines"
        elif (end := _find_internet_end(fault, topology)) and not isinstance(topology[end], Site):
            sites = ", ".join(site.name for site in topology.sites)
            yield (
                f"only a site has a way to the internet, and {end!r} is a {topology[end].kind}",
                f"sites: {sites}",
            )

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        latency = humanize_duration(fault.latency)
        cause = f"slow path since {humanize_duration(fault.at)}: +{latency}, {fault.loss:.3g} loss"
        window = (fault.at, fault.until, cause)
        groups = fault.groups
        if site := _find_internet_end(fault, topology):
            gateways = get_internet_routes(topology).gateways
            sites_behind = [name for name, gateway in gateways.items() if gateway == site]
            sites = (site, *sites_behind)
            effects.internet.append(InternetFault(sites, fault.latency, fault.loss, window))
            groups = ((site,), _list_tunnelled_sites(topology, site))
        if all(groups):  # A site may have no tunnels across the internet.
            path = PathFault(groups, forward=False, latency=fault.latency, loss=fault.loss, window=window)
            effects.paths.append(path)

    def describe(self, fault: FaultArguments) -> str:
        ends = [group[0] for group in fault.groups if group != (INTERNET,)]
        if len(ends) == 1:
            delay = f", and adds {humanize_duration(fault.latency)}" if fault.latency else ""
            return (
                f"the way from {ends[0]} to the internet loses {100 * fault.loss:.3g}% of its packets{delay}"
            )
        sides = " | ".join(", ".join(group) for group in fault.groups)
        return f"slow path {sides} (+{humanize_duration(fault.latency)}, {fault.loss:.3g} loss)"


def _find_internet_end(fault: FaultArguments, topology: Topology) -> str:
    """Return the location whose internet connection is degraded; empty for a path between two locations."""
    ends = [group[0] for group in fault.groups]
    is_component_name = INTERNET in topology
    if is_component_name or INTERNET not in ends:
        return ""
    return next((end for end in ends if end != INTERNET), "")


def _list_tunnelled_sites(topology: Topology, site: str) -> tuple[str, ...]:
    """Return the other sites that a site reaches across the internet, for lack of a routed link."""
    private = {site}
    for link in topology.links:
        if link.routed and site in (ends := find_link_sites(topology, link)):
            private.update(ends)
    return tuple(other.name for other in topology.sites if other.name not in private)


class MtuBlackHole(NetworkFaultKind):
    """The path between two locations drops large packets and passes small ones (RFC 2923).

    WireGuard handshakes are small, so tunnels stay up. TCP connections stall at their first large segment, and
    new TLS connections fail. A kubelet uses one connection for everything and its node status is large, so it
    loses contact with the control plane at its next status update.
    """

    name = "narrow"

    def read(self, item: FaultEntry) -> dict[str, Any] | None:
        endpoints = item.values[self.name]
        if not isinstance(endpoints, list) or len(endpoints) != 2:
            item.problem(
                self.name, "'narrow' (MTU black hole) needs two endpoints", "write narrow: [us-east-1, dc-1]"
            )
            return None
        return {"groups": ((str(endpoints[0]),), (str(endpoints[1]),))}

    def check_arguments(self, fault: FaultArguments, topology: Topology) -> Iterator[FaultProblem]:
        a, b = (group[0] for group in fault.groups)
        if not find_remote_workers(a, b, topology):
            yield (
                f"cannot simulate an MTU black hole between {a} and {b}",
                "one endpoint must contain the whole control plane and the other only workers without Raft voters; "
                "otherwise use a partition as the worst case",
            )

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        a, b = (group[0] for group in fault.groups)
        cause = f"large packets are lost between {a} and {b} since {humanize_duration(fault.at)}"
        for machine in find_remote_workers(a, b, topology):
            effects.mtu_black_holes.setdefault(machine, []).append((fault.at, fault.until, cause))

    def describe(self, fault: FaultArguments) -> str:
        return f"large packets are lost between {' and '.join(group[0] for group in fault.groups)}"


def find_remote_workers(a: str, b: str, topology: Topology) -> tuple[str, ...]:
    """Return the machines at one endpoint if the other contains the whole control plane.

    The result is empty if they include a Raft voter or the endpoints overlap.
    """
    control_plane = {machine.name for machine in topology.control_plane}
    voters = {voter for group in topology.raft_groups for voter in group.voters}
    if not all(isinstance(topology[end], LOCATION_TYPES) for end in (a, b)):
        return ()
    at_a, at_b = ([machine.name for machine in topology.machines_in(end)] for end in (a, b))
    for local_machines, remote_machines in ((at_a, at_b), (at_b, at_a)):
        must_be_local = voters | control_plane | set(local_machines)
        if control_plane.issubset(local_machines) and must_be_local.isdisjoint(remote_machines):
            return tuple(remote_machines)
    return ()
