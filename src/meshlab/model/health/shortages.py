"""Find the chain replicas that fall behind because a disk or a network is too slow.

Such a replica is stale, like one without peers. A shortage that rests on an assumed value causes no outage.
A `Load` compares one disk, interface or uplink with the needs of its `users`, which are workloads. A `Hop` is one stage
of a site's route to the internet, and works while any of its components does.
"""

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.health.loads import Load, list_loads, list_slow_uplinks
from meshlab.model.network.internet import Hop, get_internet_routes
from meshlab.model.topology import Topology
from meshlab.model.topology_cache import cache_per_topology


class ChainShortages:
    """The chain outages that slow hardware causes in one topology.

    Attributes
    ----------
    loads
        The loads in which a chain has a share.
    stale
        By workload and machine, the load because of which the replica never keeps up.
    narrowed_hops
        By site, each hop of its route that has a component that is too slow, and what remains of that hop.
    notes
        A sentence for each shortage that counts as an outage, or for a table that cannot be read.
    """

    def __init__(self, topology: Topology) -> None:
        self.loads: list[Load] = []
        self.stale: dict[tuple[str, str], Load] = {}
        self.narrowed_hops: dict[str, dict[Hop, Hop]] = {}
        self.notes: list[str] = []
        chains = {workload.name for workload in topology.workloads if workload.is_blockchain}
        try:
            if chains:
                self.loads = [load for load in list_loads(topology) if chains.intersection(load.users)]
        except InputError as error:
            # A stored design may have lost its tables, and must still be usable during an incident.
            self.notes.append(f"Whether the disks and uplinks are fast enough is unknown: {error}")
        for load in self.loads:
            if load.is_short and not load.is_assumed and load.quantity != "backup uplink":
                self._add_stale_replicas(topology, load, chains)
            if load.quantity == "uplink":
                self._narrow_hops(topology, load)
        if reasons := list(dict.fromkeys(load.describe() for load in self.stale.values())):
            others = f"; `review` lists {len(reasons) - 3} more" if len(reasons) > 3 else ""
            self.notes.append(
                f"Replicas that cannot keep up count as down: {'; '.join(reasons[:3])}{others}."
            )

    def _add_stale_replicas(self, topology: Topology, load: Load, chains: set[str]) -> None:
        gateways = get_internet_routes(topology).gateways
        for chain in (topology.workload(name) for name in load.users if name in chains):
            for machine in map(topology.machine, chain.machines[: chain.replicas]):
                if load.subject in (machine.name, machine.site, gateways[machine.site]):
                    self.stale.setdefault((chain.name, machine.name), load)

    def _narrow_hops(self, topology: Topology, load: Load) -> None:
        slow = list_slow_uplinks(topology, load)
        if load.is_short or not slow:
            return
        for site, hops in get_internet_routes(topology).hops.items():
            for hop in hops:
                remaining = self.narrowed_hops.get(site, {}).get(hop, hop)
                narrowed = tuple(part for part in remaining if part not in slow)
                if narrowed and narrowed != remaining:
                    self.narrowed_hops.setdefault(site, {})[hop] = narrowed
        self.notes.append(
            f"Too slow to back up the uplink of {load.subject}: {join_truncated([link.name for link in slow])}; "
            f"the traffic of {join_truncated(load.users)} needs {load.format_amount(load.needed)}."
        )


get_chain_shortages = cache_per_topology(ChainShortages)
