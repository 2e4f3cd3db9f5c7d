"""Compare write latency on a real etcd leader and in the simulator. Each client sends one put at a time.

The model's inputs come from a single-member cluster: put latency with one client, fsync latency, and the CPU
time of puts and status calls under the experiment's client count. Replication is not measured. A follower is
assumed to store an entry at the same cost as the single member.
"""

from __future__ import annotations

import asyncio
import math
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.simulate.raft_groups.commit_latency import CommitCosts, SharedMachine, sample_put_latencies
from meshlab.validation.etcd import cpu_usage
from meshlab.validation.etcd import host_measurements as probes
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.etcd.host_measurements import THROUGHPUT_WINDOW_S, EtcdCpuUsage, HostMeasurements
from meshlab.validation.experiment import Experiment

if TYPE_CHECKING:
    import numpy as np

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
    cpu_samples = []
    result = CommitLatencies([])
    try:
        await single_member.start()
        await group.start()
        for _ in range(ROUNDS):
            await _measure_baseline(single_member, inputs, experiment, folder / "alone")
            cpu_samples.append(await cpu_usage.measure_cpu_usage(single_member, experiment, folder / "alone"))
            leader, _ = await group.wait_until_settled()
            result.latencies.extend(
                await probes.measure_put_latency(
                    group, leader, experiment.clients, -(-experiment.repeats // ROUNDS), folder / "group"
                )
            )
    finally:
        await asyncio.gather(single_member.close(), group.close())
    stride = max(1, len(result.latencies) // STORED_PUTS)
    return replace(inputs, use=cpu_usage.aggregate_cpu_usage(cpu_samples)), CommitLatencies(
        result.latencies[::stride]
    )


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
BISECTION_PUTS = 2000
BISECTION_STEPS = 7


def simulate_commit_latency(
    experiment: Experiment, host: HostMeasurements, count: int, etcd_version: str
) -> CommitLatencies:
    """Simulate ``count`` puts by the experiment's clients."""
    version = tuple(map(int, etcd_version.split(".")))
    speed_factor = (
        _calibrate_speed_factor(experiment, host, version) if host.use and experiment.clients > 1 else 1.0
    )
    latencies = sample_put_latencies(
        experiment.members, experiment.clients, _build_costs(experiment, host, version, speed_factor), count
    )
    return CommitLatencies([float(v) for v in latencies])


def _calibrate_speed_factor(
    experiment: Experiment, host: HostMeasurements, etcd_version: tuple[int, ...]
) -> float:
    """Find the CPU speed factor at which a simulated single member matches the measured throughput.

    CPUs sometimes idle while work is waiting. That lowers real throughput but does not appear in CPU time.
    """
    assert host.use is not None
    single_member = replace(experiment, members=1)
    clients = experiment.clients
    low = 0.25
    high = 2.0
    for _ in range(BISECTION_STEPS):
        speed_factor = math.sqrt(low * high)
        latencies = sample_put_latencies(
            1, clients, _build_costs(single_member, host, etcd_version, speed_factor), BISECTION_PUTS
        )
        if float(clients / latencies.mean()) > host.use.rate:
            high = speed_factor
        else:
            low = speed_factor
    return math.sqrt(low * high)


def _build_costs(
    experiment: Experiment, host: HostMeasurements, etcd_version: tuple[int, ...], speed_factor: float
) -> CommitCosts:
    """Derive the simulator's costs from the host measurements.

    Overhead is single-member put latency minus fsync latency, quantile by quantile. Before etcd 3.5.5 it is the
    whole put latency.

    A message between members costs half a status call plus the link delay. The members share one disk, so their
    writes use the concurrent fsync measurements.
    """
    import numpy as np

    rng = np.random.default_rng(experiment.seed)
    fsync_times = sorted(host.fsync)
    put_times = sorted(host.put)
    waits_for_fsync = etcd_version >= SINGLE_MEMBER_FSYNC_VERSION
    overhead = (
        [max(0.0, p - f) for p, f in zip(put_times, fsync_times, strict=True)]
        if waits_for_fsync
        else put_times
    )

    def draw(sample: list[float]) -> float:
        return sample[int(rng.integers(len(sample)))]

    def draw_hop_latency() -> float:
        jitter = experiment.jitter * (2 * float(rng.random()) - 1) if experiment.jitter else 0.0
        return experiment.link_delay + jitter + 0.5 * draw(host.ask)

    if experiment.members > 1:
        disk_times = host.together
    else:
        disk_times = fsync_times if waits_for_fsync else [0.0]
    shared_machine = _build_shared_machine(host.use, rng, speed_factor) if host.use else None
    return CommitCosts(lambda: draw(overhead), lambda: draw(disk_times), draw_hop_latency, shared_machine)


def _build_shared_machine(
    usage: EtcdCpuUsage, rng: np.random.Generator, speed_factor: float
) -> SharedMachine:
    """Derive the costs of CPU contention.

    A put costs one call plus storing an entry. A call costs two messages plus kernel time. The measured speed
    factors repeat cyclically from a random offset.
    """
    speed_factors = usage.paces or [1.0]
    start_offset = int(rng.integers(len(speed_factors)))
    return SharedMachine(
        processors=usage.processors,
        turn=usage.turn,
        choose=lambda n: int(rng.integers(n)),
        pace=lambda time: (
            speed_factor
            * speed_factors[(start_offset + int(time / THROUGHPUT_WINDOW_S)) % len(speed_factors)]
        ),
        client=usage.client,
        serve=usage.ask + usage.kernel,
        store=max(0.0, usage.put - usage.ask),
        message=usage.ask / 2,
        kernel=usage.kernel / 2,
        relay=usage.relay,
    )
