"""Compare write latency on a real etcd leader with the ``etcd-put`` model of `meshlab.simulate.latency`.

The model gets a topology with the host's measured fsync and link latencies. A single-member cluster gives the client's
own overhead. Replication is not measured.
"""

from __future__ import annotations

import asyncio
import math
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from meshlab.model import Distribution, Link, Machine, RaftGroup, Site, Topology
from meshlab.model.components import Disk
from meshlab.simulate.latency.requests import write_to_etcd
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.paths.trace import RequestOptions, RequestTrace
from meshlab.validation.etcd import host_measurements as probes
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.etcd.host_measurements import HostMeasurements
from meshlab.validation.etcd.writers import WritersConfig
from meshlab.validation.experiment import Experiment

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import ArrayLike, NDArray

ROUNDS = 5
"""Inputs are measured again before each round, because load on a shared host changes quickly."""
BASELINE_SAMPLES = 120
STORED_PUTS = 4000
"""Longer runs are thinned evenly to about this many puts; consecutive latencies are correlated."""


@dataclass(frozen=True)
class CommitLatencies:
    """The latencies of all puts of one run, in seconds."""

    latencies: list[float]


async def measure_commit_latency(
    experiment: Experiment, folder: Path
) -> tuple[HostMeasurements, CommitLatencies]:
    """Measure the single-member baseline and the full cluster alternately, leaving the other idle."""
    single_member = EtcdProcesses(probes.derive_baseline_experiment(experiment), folder / "alone")
    group = EtcdProcesses(experiment, folder / "group")
    inputs = HostMeasurements([], [], [])
    result = CommitLatencies([])
    try:
        await single_member.start()
        await group.start()
        for _ in range(ROUNDS):
            await _measure_baseline(single_member, inputs, experiment, folder / "alone")
            leader, _ = await group.wait_until_settled()
            result.latencies.extend(
                await probes.measure_put_latency(
                    group, leader, experiment.clients, -(-experiment.repeats // ROUNDS), folder / "group"
                )
            )
    finally:
        await asyncio.gather(single_member.close(), group.close())
    stride = max(1, len(result.latencies) // STORED_PUTS)
    return inputs, CommitLatencies(result.latencies[::stride])


async def _measure_baseline(
    single_member: EtcdProcesses, inputs: HostMeasurements, experiment: Experiment, folder: Path
) -> None:
    """Append to `inputs` the latencies of fsync, concurrent fsync (`together`), status calls (`ask`) and puts."""
    inputs.fsync.extend(probes.measure_fsync(folder, BASELINE_SAMPLES))
    inputs.together.extend(
        await probes.measure_concurrent_fsync(folder, experiment.members, BASELINE_SAMPLES)
    )
    inputs.ask.extend(await probes.measure_status_latency(single_member, BASELINE_SAMPLES))
    inputs.put.extend(await probes.measure_put_latency(single_member, 0, 1, BASELINE_SAMPLES, folder))


SINGLE_MEMBER_FSYNC_VERSION = (3, 5, 5)
"""Before this version, a single member acknowledged a put without waiting for fsync (etcd#14370)."""
BISECTION_STEPS = 14


def simulate_commit_latency(
    experiment: Experiment, host: HostMeasurements, count: int, etcd_version: str
) -> CommitLatencies:
    """Sample ``count`` puts by the experiment's clients, each of which sends one put at a time.

    The model takes a request rate. A put competes with those of the other clients, so by Little's law that rate is
    their number divided by the mean latency. The modelled latency is used for this, never the measured one.
    """
    rng = np.random.default_rng(experiment.seed)
    options = RequestOptions(payload_bytes=(WritersConfig.size, 0.0), samples=count, seed=experiment.seed)
    waits_for_fsync = tuple(map(int, etcd_version.split("."))) >= SINGLE_MEMBER_FSYNC_VERSION
    single_fsync = _fit_lognormal(host.fsync) if waits_for_fsync else Distribution.constant(0.0)
    # A message between members takes the link delay and half a status call.
    jitter_s = rng.uniform(-experiment.jitter, experiment.jitter, len(host.ask))
    one_way = _fit_lognormal(experiment.link_delay + jitter_s + np.array(host.ask) / 2)
    single_member = _trace_puts(_build_topology(1, single_fsync, one_way), options)
    overhead_s = rng.choice(_subtract_quantiles(host.put, single_member.sum_hops()), count)
    fsync = _fit_lognormal(host.together) if experiment.members > 1 else single_fsync  # they share one disk
    topology = _build_topology(experiment.members, fsync, one_way)

    latencies = overhead_s + _trace_puts(topology, options).sum_hops()
    other_clients = experiment.clients - 1
    low, high = 0.0, other_clients / float(latencies.mean())
    for _ in range(BISECTION_STEPS if other_clients else 0):
        load = (low + high) / 2
        loaded = overhead_s + _trace_puts(topology, replace(options, load=load)).sum_hops()
        if load * loaded.mean() > other_clients:
            high = load
        else:
            low, latencies = load, loaded
    return CommitLatencies(latencies.tolist())


def _build_topology(members: int, fsync: Distribution, one_way: Distribution) -> Topology:
    names = tuple(f"m{index}" for index in range(members))
    disks = (Disk("disk", 0.0, fsync=fsync),)
    components = (
        Site(name="host"),
        *(Machine(name=name, role="control-plane", site="host", disks=disks) for name in names),
        Link(name="relay", a="host", b="host", latency=one_way),
        RaftGroup(name="etcd", engine="etcd", voters=names),
    )
    return Topology("validation", components)


def _trace_puts(topology: Topology, options: RequestOptions) -> RequestTrace:
    """Follow puts that clients send straight to the leader."""
    [group] = topology.raft_groups
    leader = group.voters[0]
    trace = RequestTrace("etcd-put", SettledState(topology, leaders={group.name: leader}), options)
    write_to_etcd(trace, group, trace.select_clients([leader]))
    return trace


def _fit_lognormal(samples_s: ArrayLike) -> Distribution:
    """Describe measurements as a spec would. They have a resolution of one microsecond."""
    logarithms = np.log(np.maximum(samples_s, 1e-6))
    return Distribution.lognormal(math.exp(logarithms.mean()), float(logarithms.std()))


def _subtract_quantiles(measured_s: list[float], modelled_s: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the part of each measured quantile that the model does not explain."""
    probabilities = (np.arange(len(measured_s)) + 0.5) / len(measured_s)
    return np.asarray(np.maximum(0.0, np.sort(measured_s) - np.quantile(modelled_s, probabilities)))
