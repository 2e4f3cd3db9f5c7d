"""Changes to the data centre that the design explorer can try. Each ``with_*`` function returns a new topology.

They cover Vault's placement, blockchain node replicas, switches, uplinks, worker memory and spare workers.
"""

import math
import re
from dataclasses import replace
from functools import lru_cache

import numpy as np

from meshlab.base.units import parse_with_unit
from meshlab.capacity.cost.hardware import carry_cost
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_placement import add_server, with_machines, without_vacated_workers
from meshlab.capacity.explore.measures import YEAR_S
from meshlab.capacity.explore.workers import add_worker
from meshlab.model import Distribution, InputError, MachineGroup, Reliability, Topology, Workload
from meshlab.model.chains.recovery import SyncTime, estimate_recovery
from meshlab.model.chains.replicas import get_pod_limit, resize_pod
from meshlab.model.components import Link, Uplink
from meshlab.model.network.internet import get_internet_routes
from meshlab.model.tables.loading import load_exploration_table

_SAMPLE_COUNT = 20_000


def with_vault_on(topology: Topology, role: str) -> Topology:
    """Move Vault's pods to the first control-plane nodes (``masters``) or workers, keeping their number."""
    variant = topology
    machines = topology.control_plane if role == "masters" else topology.workers
    for group in topology.raft_groups:
        if group.engine != "hashicorp":
            continue
        if len(machines) < len(group.voters):
            raise InputError.single(
                f"vault={role}",
                f"Vault's {len(group.voters)} pods need one node each",
                "add nodes or omit this value from --vary",
            )
        names = tuple(m.name for m in machines[: len(group.voters)])
        variant = variant.with_component(replace(group, voters=names))
        for workload in topology.workloads:
            if workload.group == group.name:
                variant = variant.with_component(replace(workload, machines=names))
    return variant


def is_valid_replica_count(value: str) -> bool:
    """Return whether the text is a number from 1 to 99."""
    return bool(re.fullmatch(r"[1-9][0-9]?", value))


def with_blockchain_replicas(topology: Topology, value: str) -> Topology:
    """Set the replica count of each chain's Service, adding a copy of its first machine for each new replica.

    Only the main workload changes, and it keeps at least one replica. A worker that is left idle is removed.
    """
    variant = topology
    for workload in list_blockchain_workloads(topology):
        main, *others = topology.platform.get_group(workload).members
        if workload.name != main.name:
            continue
        replica_count = max(1, int(value) - sum(other.replicas for other in others))
        machine_names = list(workload.machines[:replica_count])
        for _ in range(replica_count - len(machine_names)):
            template = variant.machine(workload.machines[0])
            variant, name = add_server(variant, template)
            machine_names.append(name)
        variant = variant.with_component(with_machines(workload, tuple(machine_names)))
    return without_vacated_workers(topology, variant)


def with_switches(topology: Topology, value: str) -> Topology:
    """Model top-of-rack switches as failure domains: one per site (``shared``) or one per machine.

    The spec models the switch as a link from the site to itself, whose failure only partitions the machines.
    Here, a failed switch makes its machines unavailable. The link keeps its latency but does not fail.
    """
    variant = topology
    for site in topology.sites:
        site_machines = [m.name for m in topology.machines if m.site == site.name]
        if site.is_cloud or not site_machines:
            continue
        local_link = next((link for link in topology.links if link.a == link.b == site.name), None)
        if local_link is not None and local_link.reliability:
            reliability = local_link.reliability
        else:
            reliability = _load_switch_reliability()
        if local_link is not None:
            variant = variant.with_component(replace(local_link, reliability=None))
        source = local_link.source if local_link is not None else reliability.source
        machine_sets = [site_machines] if value == "shared" else [[name] for name in site_machines]
        for number, machines in enumerate(machine_sets, 1):
            name = f"tor-{site.name}" if value == "shared" else f"tor-{site.name}-{number}"
            switch = MachineGroup(name=name, technology="switch", machines=tuple(machines))
            variant = variant.with_component(replace(switch, reliability=reliability, source=source))
    return variant


def _load_switch_reliability() -> Reliability:
    row = load_exploration_table()["switch-fails"]
    repair = load_exploration_table()["switch-repair"]
    duration = Distribution.lognormal(repair.mid, 1.5)  # the median, and the sigma of the logarithm
    return Reliability(row.mid / YEAR_S, duration, row.low / YEAR_S, row.high / YEAR_S, row.source)


def list_internet_links(topology: Topology, site: str) -> list[Uplink | Link]:
    """Return the uplinks and links that carry a site's internet traffic."""
    hops = get_internet_routes(topology).hops[site]
    return [part for hop in hops for part in hop if isinstance(part, Uplink | Link)]


def _list_data_centre_uplinks(topology: Topology) -> list[Uplink | Link]:
    sites = (site.name for site in topology.sites if not site.is_cloud)
    return [link for site in sites for link in list_internet_links(topology, site)]


def with_uplink_bandwidth(topology: Topology, value: str) -> Topology:
    """Set the bandwidth of every data centre uplink, keeping its latency and failure rate."""
    for link in _list_data_centre_uplinks(topology):
        topology = topology.with_component(replace(link, bandwidth=parse_with_unit(value, "rate")))
    return topology


def get_uplink_bandwidth(topology: Topology) -> str | None:
    """Return the internet bandwidth of the fastest data centre in spec notation, such as ``10Gbps``."""
    sites = (site.name for site in topology.sites if not site.is_cloud)
    bandwidth = max(map(get_internet_routes(topology).compute_bandwidth, sites), default=0.0)
    return f"{bandwidth / 1e9:g}Gbps" if bandwidth else None


def with_worker_memory(topology: Topology, value: str) -> Topology:
    """Multiply the memory of blockchain nodes and of their workers by a factor such as ``1.5x``."""
    variant = topology
    factor = float(value.removesuffix("x"))
    workers = {machine.name for machine in topology.workers}
    for workload in topology.workloads:
        if factor > 1 and get_pod_limit(workload, "memory") and workers.issuperset(workload.machines):
            variant = variant.with_component(resize_pod(workload, "memory", factor * workload.memory))
    sampler = PriceSampler(1, 0, topology=topology)
    blockchain_machines = {
        name for workload in list_blockchain_workloads(topology) for name in workload.machines
    }
    for machine in topology.workers:
        if machine.name in blockchain_machines:
            larger = replace(machine, memory=factor * machine.memory)
            variant = variant.with_component(carry_cost(machine, larger, topology, sampler))
    return variant


def with_spare_workers(topology: Topology, value: str) -> Topology:
    """Add idle copies of the largest worker, to which a blockchain node can fail over.

    Notes
    -----
    When a chain node's machine fails, an operator moves and resyncs it, provided that a spare is free and this
    is faster than the repair. The probability that no spare is free is Erlang's loss probability B: failures
    arrive at the workers' combined rate and occupy a spare until the repair ends.

    The mean repair time becomes (1 - B) E[min(repair, takeover + resync)] + B E[repair]. The exact engine uses
    only this mean. A Vault pod on the failed worker is assumed to be recreated on the spare in the same time.
    """
    count = int(value)
    replicas = [(w, name) for w in list_blockchain_workloads(topology) for name in w.machines[: w.replicas]]
    hosts = [m for m in dict.fromkeys(topology.machine(name) for _, name in replicas) if m.reliability]
    if not count or not hosts:
        return topology
    offered_load = sum(m.reliability.rate * m.reliability.repair.mean for m in hosts if m.reliability)
    blocking_probability = erlang_loss(count, offered_load)
    variant = topology
    for workload, name in replicas:
        machine = topology.machine(name)
        if machine.reliability:
            resync = estimate_recovery(topology, workload, name).resync
            repair = _fit_repair_with_spare(
                workload.role, machine.reliability.repair, resync, blocking_probability
            )
            reliability = replace(machine.reliability, repair=repair)
            variant = variant.with_component(replace(machine, reliability=reliability))
    largest_worker = max(topology.workers, key=lambda m: (m.cores, m.memory))
    for _ in range(count):
        variant, _name = add_worker(variant, largest_worker)
    return variant


def erlang_loss(servers: int, offered_load: float) -> float:
    """Return the probability that all servers are busy (Erlang B), for any service time distribution."""
    blocking = 1.0
    for k in range(1, servers + 1):
        blocking = offered_load * blocking / (k + offered_load * blocking)
    return blocking


@lru_cache(maxsize=64)
def _fit_repair_with_spare(
    role: str, repair: Distribution, resync: SyncTime, blocking_probability: float
) -> Distribution:
    """Fit a lognormal to the outage duration when a spare can take over, matching mean and variance."""
    row = load_exploration_table()["takeover"]
    rng = np.random.default_rng([0, *role.encode()])
    repair_s = np.asarray(repair.sample(rng, _SAMPLE_COUNT))
    takeover_s = rng.triangular(row.low, row.mid, row.high, _SAMPLE_COUNT)
    with_spare_s = np.minimum(repair_s, takeover_s + resync.sample(rng, _SAMPLE_COUNT))
    outage_s = np.where(rng.random(_SAMPLE_COUNT) < blocking_probability, repair_s, with_spare_s)
    mean = float(outage_s.mean())
    deviation = float(outage_s.std())
    sigma = math.sqrt(math.log1p((deviation / mean) ** 2))
    source = f"{repair.source}; with a spare: {row.source}; {resync.client.source}".strip("; ")
    return Distribution.lognormal(mean / math.exp(sigma**2 / 2), sigma, source=source)


def list_blockchain_workloads(topology: Topology) -> tuple[Workload, ...]:
    """Return the blockchain nodes that have a machine. They are the workloads outside any Raft group."""
    return tuple(w for w in topology.workloads if not w.group and w.machines)


def get_vault_placement(topology: Topology) -> str | None:
    """Return ``masters`` or ``workers``; None if Vault is absent or runs on both."""
    for group in topology.raft_groups:
        if group.engine == "hashicorp":
            roles = {topology.machine(name).role for name in group.voters}
            if len(roles) != 1:
                return None
            return {"control-plane": "masters", "worker": "workers"}[roles.pop()]
    return None
