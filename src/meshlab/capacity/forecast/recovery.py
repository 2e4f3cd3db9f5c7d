"""Estimate catch-up times: of blockchain nodes after an outage or disk loss, and of Raft voters after disk loss."""

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import Any

import numpy as np

from meshlab.capacity.cost.traffic import list_group_selectors
from meshlab.capacity.forecast.consumption import WIREGUARD_RATE_BPS
from meshlab.model import Estimate, Topology
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.tables.loading import load_growth_table
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT, GrowthSampler
from meshlab.simulate.parameters import Parameters

HOUR_S = 3_600.0
_OUTAGES_S = (HOUR_S, 24 * HOUR_S)


@dataclass(frozen=True)
class Recovery:
    """The time until a blockchain node or Raft voter has caught up.

    ``after`` describes the failure, such as "a lost disk". ``way`` is the recovery method that is faster in
    most samples. ``never`` is the fraction of samples in which new blocks arrive faster than the node can
    replay them, so that a snapshot is required.
    """

    workload: str
    after: str
    seconds: Estimate
    way: str
    never: float
    source: str

    def to_dict(self) -> dict[str, Any]:
        return asdict(self)


def recoveries(
    topology: Topology,
    parameters: Parameters | None = None,
    *,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
) -> tuple[Recovery, ...]:
    """Estimate the catch-up time of every blockchain node and Raft group.

    After an outage, a blockchain node replays the missed blocks at (replay rate - block rate) or restores a snapshot,
    whichever is faster. Disk loss costs a replacement and a full resync. For Raft voters, only disk loss is estimated.
    """
    effective_parameters = parameters or Parameters.for_topology(topology)
    method = f"{samples} samples, seed {seed}"
    results = []
    for position, workload in enumerate(topology.workloads):
        if not workload.is_blockchain:
            continue
        speeds = estimate_recovery(topology, workload, measured=parameters.overrides if parameters else None)
        rng = np.random.Generator(np.random.Philox(key=[seed, 1000 + position]))
        replay_rate = np.asarray(speeds.catch_up.sample(rng, samples))
        resync_s = speeds.resync.sample(rng, samples)
        disk_swap_s = np.asarray(effective_parameters.distribution("disk.replace").sample(rng, samples))
        block_rate = speeds.block_rate
        net_rate = replay_rate - block_rate
        for outage in _OUTAGES_S:
            with np.errstate(divide="ignore"):
                replay_s = np.where(net_rate > 0, outage * block_rate / np.maximum(net_rate, 1e-12), np.inf)
            fastest_s = np.minimum(replay_s, resync_s)
            strategy = "replay" if np.mean(replay_s <= resync_s) >= 0.5 else "snapshot"
            seconds = Estimate.from_samples(fastest_s, method=method)
            after, never = f"an outage of {outage / HOUR_S:g} h", float(np.mean(net_rate <= 0))
            results.append(
                Recovery(workload.name, after, seconds, strategy, never, source=speeds.catch_up.source)
            )
        seconds = Estimate.from_samples(disk_swap_s + resync_s, method=method)
        source = f"{effective_parameters['disk.replace'].source}; {speeds.resync.client.source}"
        results.append(Recovery(workload.name, "a lost disk", seconds, "snapshot", never=0.0, source=source))
    return (*results, *_estimate_voter_recoveries(topology, effective_parameters, samples, seed))


def _estimate_voter_recoveries(
    topology: Topology, parameters: Parameters, samples: int, seed: int
) -> Iterator[Recovery]:
    """Yield each group's time to recover a voter's lost disk: a reboot plus a full database copy from the leader.

    The copy runs at the lowest rate of the machine's interface, the link and single-core WireGuard. The group
    stays available throughout.
    """
    sampler = GrowthSampler(load_growth_table(topology), samples, seed)
    for group in topology.raft_groups:
        selectors = list_group_selectors(topology, group)
        size_selectors = [selector for selector in selectors if sampler.has_rows(selector, "size")]
        if len(group.voters) < 2 or not size_selectors:
            continue
        leader = group.voters[0]
        voter = topology.machine(group.voters[-1])
        link = topology.link_between(leader, voter.name)
        rates = [voter.network_rate, link.bandwidth if link else 0.0, WIREGUARD_RATE_BPS]
        rng = np.random.default_rng([seed, *f"{group.name}/disk".encode()])
        boot_s = np.asarray(parameters.distribution(f"machine.{voter.name}.boot").sample(rng, samples))
        # Sizes are in bytes and rates in bits per second. A rate of 0 is unknown.
        size = group.database_size or sampler(size_selectors[0], "size")
        transfer_s = 8 * size / min(filter(None, rates))
        yield Recovery(
            group.name,
            after="a lost disk of one voter",
            seconds=Estimate.from_samples(boot_s + transfer_s, method=f"{samples} samples, seed {seed}"),
            way="the leader's copy",
            never=0.0,
            source=f"{parameters[f'machine.{voter.name}.boot'].source};"
            f" {sampler.format_sources(size_selectors[0], 'size')}",
        )
