"""Extend repair times by the time that a blockchain node then needs to get back in sync.

For such a node, a failure ends only when the node has restarted and caught up. The long-run downtime of a component
depends only on its mean repair time, so the formulas, cut sets and outage counts need no further events.
The rules are those of `simulate.layers.chains`, for a failure that does not interrupt another recovery.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import lru_cache

import numpy as np
from numpy.typing import NDArray

from meshlab.base.units import UNITS
from meshlab.model import Component, Distribution, Machine, MachineGroup, Reliability, Topology, Workload
from meshlab.model.chains.recovery import ChainRecovery, SyncTime, estimate_recovery
from meshlab.model.health.serving import control_plane_available, list_dependency_edges, node_ready
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.network.internet import get_internet_routes
from meshlab.simulate.availability.trees.client_faults import collect_client_faults, list_client_faults
from meshlab.simulate.parameters.overrides import get_distribution
from meshlab.simulate.run.steady_state import PermanentFailures

_INTEGRATION_POINTS = 2**16
"""With a fixed seed. The relative error of a mean recovery time is about 1 %."""


@dataclass(frozen=True)
class ReplicaOutage:
    """One cause that takes a replica out of service: a `stop`, and the recovery that follows it.

    Attributes
    ----------
    start_s
        The seconds until the client starts again, if the stop lasts longer than `restarts_after_s`.
    disk_share
        The fraction of stops that end with an empty disk.
    overlap
        The fraction of a repair in which the replica is cut off. It is below 1 for one of several uplinks.
    """

    speeds: ChainRecovery
    stop: Distribution
    start_s: float = 0.0
    restarts_after_s: float = -math.inf
    disk_share: float = 0.0
    overlap: float = 1.0

    def sample(self) -> tuple[NDArray[np.float64], NDArray[np.float64], NDArray[np.float64]]:
        """Return samples of the seconds of the stop, and of the recovery with the data and without it.

        With the data, the recovery is the restart plus the faster of a replay and a snapshot restore.
        """
        speeds = self.speeds
        stop_s = _sample(self.stop, "repair") * self.overlap
        delay_s = (stop_s > self.restarts_after_s) * (
            self.start_s + _sample(speeds.warm_restart, "warm-restart")
        )
        lag_blocks = np.maximum(0, (stop_s + delay_s) * speeds.block_rate - speeds.health_limit)
        net_rate = np.maximum(_sample(speeds.catch_up, "catch-up") - speeds.block_rate, 1e-12)
        resync_s = _sample(speeds.resync, "resync")
        recovery_s = delay_s + np.minimum(lag_blocks / net_rate, resync_s)
        return stop_s / self.overlap, recovery_s / self.overlap, self.start_s + resync_s


@lru_cache(maxsize=1_000)
def compute_mean_recovery(outage: ReplicaOutage) -> float:
    """Return the mean seconds from the end of the stop until the replica serves."""
    _, with_data_s, without_data_s = outage.sample()
    return float(with_data_s.mean() + outage.disk_share * (without_data_s.mean() - with_data_s.mean()))


def list_needed_chains(topology: Topology, service: str) -> list[Workload]:
    """Return the blockchain workloads among a service and its dependencies, with the others of their Services."""
    workload = topology[service]
    if not isinstance(workload, Workload) or not any(w.is_blockchain for w in topology.workloads):
        return []
    needed = [service, *(name for _, name in list_dependency_edges(topology, workload))]
    names = dict.fromkeys(
        member for name in needed for member in topology.platform.list_service_members(name)
    )
    return [part for name in names if isinstance(part := topology[name], Workload) and part.is_blockchain]


def collect_outages(topology: Topology, service: str) -> dict[str, ReplicaOutage]:
    """Return the components that stop a replica that a service needs, each with its slowest recovery."""
    outages: dict[str, ReplicaOutage] = {}
    for chain in list_needed_chains(topology, service):
        for machine in map(topology.machine, chain.machines[: chain.replicas]):
            for name, outage in _iter_outages(topology, chain, machine):
                if compute_mean_recovery(outage) > (
                    compute_mean_recovery(outages[name]) if name in outages else 0
                ):
                    outages[name] = outage
    return outages


def extend_repairs(topology: Topology, service: str) -> dict[str, Reliability]:
    """Return the components whose failures last longer for a service than their repair, with that duration."""
    return {
        name: replace(reliability, repair=extend_stop(outage))
        for name, outage in collect_outages(topology, service).items()
        if (reliability := collect_client_faults(topology).get(name) or topology[name].reliability)
    }


def extend_stop(outage: ReplicaOutage) -> Distribution:
    """Return the distribution of the stop, scaled so that its mean includes the recovery."""
    recovery_s = compute_mean_recovery(outage)
    stop = outage.stop
    return stop.scaled(1 + recovery_s / stop.mean) if stop.mean else Distribution.constant(recovery_s)


def build_restart(topology: Topology, chain: Workload, machine: str) -> ReplicaOutage:
    """Return the outage of a replica whose pod is restarted."""
    stop = get_distribution(topology, "pod.restart")
    return ReplicaOutage(estimate_recovery(topology, chain, machine), stop)


def _get_reliability(component: Component) -> Reliability | None:
    """Return a component's reliability, or None if it is never down."""
    reliability = component.reliability
    return reliability if reliability and reliability.unavailability else None


def _iter_outages(
    topology: Topology, chain: Workload, machine: Machine
) -> Iterator[tuple[str, ReplicaOutage]]:
    """Yield each component and client fault that stops one replica."""
    speeds = estimate_recovery(topology, chain, machine.name)
    for event in list_client_faults(topology, chain):
        yield event, ReplicaOutage(speeds, collect_client_faults(topology)[event].repair)
    groups = (
        g.name for g in topology.get_components(MachineGroup) if g.reliability and machine.name in g.machines
    )
    for name in filter(None, (chain.name, machine.name, machine.host, machine.zone, machine.site, *groups)):
        if reliability := _get_reliability(topology[name]):
            boot_s = 0.0 if name == chain.name else machine.boot.mean
            has_disk = name == machine.name and chain.volume == "local"
            disk_share = _compute_disk_share(topology, machine, reliability) if has_disk else 0.0
            yield name, ReplicaOutage(speeds, reliability.repair, boot_s, disk_share=disk_share)
    narrowed_hops = get_chain_shortages(topology).narrowed_hops.get(machine.site, {})
    for hop in (narrowed_hops.get(hop, hop) for hop in get_internet_routes(topology).hops[machine.site]):
        reliabilities = {part.name: rates for part in hop if (rates := _get_reliability(part))}
        if len(reliabilities) < len(hop):
            continue
        # Redundant uplinks cause one catch-up between them, which follows the first repair.
        name, reliability = min(reliabilities.items(), key=lambda item: item[1].repair.mean)
        overlap = 1 / sum(reliability.repair.mean / other.repair.mean for other in reliabilities.values())
        failures = PermanentFailures(topology, reliabilities, [])
        evicts = (
            chain.evictable and not node_ready(failures, machine.name) and control_plane_available(failures)
        )
        grace_s = get_distribution(topology, "node.grace").mean
        eviction_s = grace_s + get_distribution(topology, "node.toleration").mean
        start_s = get_distribution(topology, "pod.restart").mean
        yield (
            name,
            ReplicaOutage(
                speeds, reliability.repair, start_s, eviction_s if evicts else math.inf, overlap=overlap
            ),
        )


def _compute_disk_share(topology: Topology, machine: Machine, reliability: Reliability) -> float:
    """Return the fraction of a machine's failures in which it loses a data disk."""
    disk_count = max(1, sum(not disk.system for disk in machine.disks))
    yearly_losses = disk_count * get_distribution(topology, "disk.yearly-loss").mean
    return min(1.0, yearly_losses / (reliability.rate * UNITS["duration"]["y"]))


@lru_cache(maxsize=32)
def _sample(distribution: Distribution | SyncTime, stream: str) -> NDArray[np.float64]:
    return np.asarray(distribution.sample(np.random.default_rng(list(stream.encode())), _INTEGRATION_POINTS))
