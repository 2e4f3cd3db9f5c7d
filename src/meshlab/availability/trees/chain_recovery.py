"""Extend repair times by the time that a blockchain node then needs to get back in sync.

For such a node, a failure ends only when the node has restarted and caught up. The long-run downtime of a component
depends only on its mean repair time, so the formulas, cut sets and outage counts need no further events.
The rules are those of `simulate.layers.chains`, for a failure that does not interrupt another recovery.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache
from typing import TYPE_CHECKING

import numpy as np

from meshlab.model import Component, Distribution, Machine, MachineGroup, Reliability, Topology, Workload
from meshlab.model.internet import get_internet_routes
from meshlab.model.recovery import ChainRecovery, SyncTime, estimate_recovery
from meshlab.model.serving import control_plane_available, list_dependency_edges, node_ready
from meshlab.model.shortages import get_chain_shortages
from meshlab.model.units import UNITS
from meshlab.parameters import Parameters
from meshlab.simulate.run.steady_state import PermanentFailures

if TYPE_CHECKING:
    from numpy.typing import NDArray

_INTEGRATION_POINTS = 2**16
"""With a fixed seed. The relative error of a mean recovery time is about 1 %."""


def list_needed_chains(topology: Topology, service: str) -> list[Workload]:
    """Return the blockchain workloads among a service and its dependencies."""
    workload = topology[service]
    if not isinstance(workload, Workload) or not any(w.is_blockchain for w in topology.workloads):
        return []
    names = dict.fromkeys([service, *(name for _, name in list_dependency_edges(topology, workload))])
    return [part for name in names if isinstance(part := topology[name], Workload) and part.is_blockchain]


def extend_repairs(topology: Topology, service: str) -> dict[str, Reliability]:
    """Return the components whose failures last longer for a service than their repair, with that duration."""
    extended: dict[str, Reliability] = {}
    for chain in list_needed_chains(topology, service):
        for machine in map(topology.machine, chain.machines[: chain.replicas]):
            for name, reliability, recovery_s in _iter_recoveries(topology, chain, machine):
                repair = reliability.repair.scaled(1 + recovery_s / reliability.repair.mean)
                if repair.mean > extended.get(name, reliability).repair.mean:
                    extended[name] = replace(reliability, repair=repair)
    return extended


def collect_reliabilities(topology: Topology, service: str) -> dict[str, Reliability]:
    """Return how often each component fails, and for how long that affects a service."""
    return {c.name: c.reliability for c in topology if c.reliability} | extend_repairs(topology, service)


def _get_reliability(component: Component) -> Reliability | None:
    """Return a component's reliability, or None if it is never down."""
    reliability = component.reliability
    return reliability if reliability and reliability.unavailability else None


def _iter_recoveries(
    topology: Topology, chain: Workload, machine: Machine
) -> Iterator[tuple[str, Reliability, float]]:
    """Yield each component that stops one replica, with the mean seconds from its repair until the replica serves."""
    speeds = estimate_recovery(topology, chain, machine.name)
    groups = (
        g.name for g in topology.get_components(MachineGroup) if g.reliability and machine.name in g.machines
    )
    for name in filter(None, (chain.name, machine.name, machine.host, machine.zone, machine.site, *groups)):
        if reliability := _get_reliability(topology[name]):
            boot_s = 0.0 if name == chain.name else machine.boot.mean
            recovery_s = _compute_restart(speeds, reliability.repair, boot_s)
            if name == machine.name and chain.volume == "local":
                resync_s = boot_s + float(_sample(speeds.resync, "resync").mean())
                recovery_s += _compute_disk_share(topology, machine, reliability) * (resync_s - recovery_s)
            yield name, reliability, recovery_s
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
        eviction_s = _get_mean(topology, "node.grace") + _get_mean(topology, "node.toleration")
        recovery_s = _compute_reconnection(
            speeds,
            reliability.repair.scaled(overlap),
            eviction_s if evicts else math.inf,
            _get_mean(topology, "pod.restart"),
        )
        yield name, reliability, recovery_s / overlap


def _compute_disk_share(topology: Topology, machine: Machine, reliability: Reliability) -> float:
    """Return the fraction of a machine's failures in which it loses a data disk."""
    disk_count = max(1, sum(not disk.system for disk in machine.disks))
    yearly_losses = disk_count * _get_mean(topology, "disk.yearly-loss")
    return min(1.0, yearly_losses / (reliability.rate * UNITS["duration"]["y"]))


@lru_cache(maxsize=1_000)
def _compute_restart(speeds: ChainRecovery, repair: Distribution, boot_s: float) -> float:
    delay_s = boot_s + _sample(speeds.warm_restart, "warm-restart")
    return _compute_mean_recovery(speeds, _sample(repair, "repair"), delay_s)


@lru_cache(maxsize=1_000)
def _compute_reconnection(
    speeds: ChainRecovery, outage: Distribution, eviction_s: float, pod_restart_s: float
) -> float:
    """An outage that lasts longer than `eviction_s` ends with a restart of the pod."""
    outage_s = _sample(outage, "repair")
    restart_s = pod_restart_s + _sample(speeds.warm_restart, "warm-restart")
    return _compute_mean_recovery(speeds, outage_s, (outage_s > eviction_s) * restart_s)


def _compute_mean_recovery(
    speeds: ChainRecovery, outage_s: NDArray[np.float64], delay_s: NDArray[np.float64]
) -> float:
    """Return the mean of the delay plus the faster of a replay and a snapshot restore."""
    lag_blocks = np.maximum(0, (outage_s + delay_s) * speeds.block_rate - speeds.health_limit)
    net_rate = np.maximum(_sample(speeds.catch_up, "catch-up") - speeds.block_rate, 1e-12)
    return float(np.mean(delay_s + np.minimum(lag_blocks / net_rate, _sample(speeds.resync, "resync"))))


def _get_mean(topology: Topology, parameter: str) -> float:
    measured = dict(topology.inputs.parameters).get(parameter)
    return measured.mean if measured else _get_default_mean(parameter)


@lru_cache(maxsize=64)
def _get_default_mean(parameter: str) -> float:
    return Parameters.defaults().value(parameter)


@lru_cache(maxsize=32)
def _sample(distribution: Distribution | SyncTime, stream: str) -> NDArray[np.float64]:
    return np.asarray(distribution.sample(np.random.default_rng(list(stream.encode())), _INTEGRATION_POINTS))
