"""Compare the commit latency of closed-loop puts on a real etcd leader and in the simulator.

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

from meshlab.simulate.raft_groups.commit_latency import Costs, SharedMachine, put_latencies
from meshlab.validation.etcd import machine as probes
from meshlab.validation.etcd import processor_use
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.etcd.machine import PACE_S, Machine, ProcessorUse
from meshlab.validation.experiment import Setting

if TYPE_CHECKING:
    import numpy as np

ROUNDS = 5
"""Inputs are measured again before each round, because load on a shared host changes quickly."""
ALONE_PUTS = 120
KEPT_PUTS = 4000
"""Longer runs are thinned evenly to about this many puts; consecutive latencies are correlated."""


@dataclass(frozen=True)
class Latencies:
    """The latencies of all puts of one run, in seconds."""

    latencies: list[float]


async def real(setting: Setting, folder: Path) -> tuple[Machine, Latencies]:
    """Measure the single-member baseline and the full cluster alternately, leaving the other idle."""
    standalone = EtcdProcesses(probes.one_member(setting), folder / "alone")
    group = EtcdProcesses(setting, folder / "group")
    inputs = Machine([], [], [])
    cpu_samples = []
    result = Latencies([])
    try:
        await standalone.start()
        await group.start()
        for _ in range(ROUNDS):
            await _measure(standalone, inputs, setting, folder / "alone")
            cpu_samples.append(await processor_use.measured(standalone, setting, folder / "alone"))
            leader, _ = await group.settled()
            result.latencies.extend(
                await probes.put_latencies(
                    group, leader, setting.clients, -(-setting.repeats // ROUNDS), folder / "group"
                )
            )
    finally:
        await asyncio.gather(standalone.close(), group.close())
    stride = max(1, len(result.latencies) // KEPT_PUTS)
    return replace(inputs, use=processor_use.typical(cpu_samples)), Latencies(result.latencies[::stride])


async def _measure(alone: EtcdProcesses, inputs: Machine, setting: Setting, folder: Path) -> None:
    """Append fsync, status call and single-client put latencies to `inputs`."""
    inputs.fsync.extend(probes.fsync_times(folder, ALONE_PUTS))
    inputs.together.extend(await probes.fsync_times_together(folder, setting.members, ALONE_PUTS))
    inputs.ask.extend(await probes.ask_times(alone, ALONE_PUTS))
    inputs.put.extend(await probes.put_latencies(alone, 0, 1, ALONE_PUTS, folder))


ALONE_WAITS_FOR_DISK = (3, 5, 5)
"""Before this version, a single member acknowledged a put without waiting for fsync (etcd#14370)."""
MATCHED_PUTS = 2000
MATCHING_STEPS = 7


def simulated(setting: Setting, machine: Machine, count: int, etcd: str) -> Latencies:
    """Simulate ``count`` puts by the experiment's clients."""
    version = tuple(map(int, etcd.split(".")))
    pace = _matched(setting, machine, version) if machine.use and setting.clients > 1 else 1.0
    latencies = put_latencies(
        setting.members, setting.clients, _costs(setting, machine, version, pace), count
    )
    return Latencies([float(v) for v in latencies])


def _matched(setting: Setting, machine: Machine, etcd: tuple[int, ...]) -> float:
    """Find the CPU speed factor at which a simulated single member matches the measured throughput.

    CPUs sometimes idle while work is waiting. That lowers real throughput but does not appear in CPU time.
    """
    assert machine.use is not None
    standalone = replace(setting, members=1)
    clients = setting.clients
    low = 0.25
    high = 2.0
    for _ in range(MATCHING_STEPS):
        pace = math.sqrt(low * high)
        latencies = put_latencies(1, clients, _costs(standalone, machine, etcd, pace), MATCHED_PUTS)
        if float(clients / latencies.mean()) > machine.use.rate:
            high = pace
        else:
            low = pace
    return math.sqrt(low * high)


def _costs(setting: Setting, machine: Machine, etcd: tuple[int, ...], pace: float) -> Costs:
    """Derive the simulator's costs from the host measurements.

    Overhead is single-member put latency minus fsync latency, quantile by quantile. Before etcd 3.5.5 it is the
    whole put latency.

    A message between members costs half a status call plus the link delay. The members share one disk, so their
    writes use the concurrent fsync measurements.
    """
    import numpy as np

    rng = np.random.default_rng(setting.seed)
    fsync = sorted(machine.fsync)
    put = sorted(machine.put)
    waits_for_fsync = etcd >= ALONE_WAITS_FOR_DISK
    overhead = [max(0.0, p - f) for p, f in zip(put, fsync, strict=True)] if waits_for_fsync else put

    def draw(sample: list[float]) -> float:
        return sample[int(rng.integers(len(sample)))]

    def draw_hop_latency() -> float:
        jitter = setting.jitter * (2 * float(rng.random()) - 1) if setting.jitter else 0.0
        return setting.link_delay + jitter + 0.5 * draw(machine.ask)

    if setting.members > 1:
        disk = machine.together
    else:
        disk = fsync if waits_for_fsync else [0.0]
    shared = _shared(machine.use, rng, pace) if machine.use else None
    return Costs(lambda: draw(overhead), lambda: draw(disk), draw_hop_latency, shared)


def _shared(use: ProcessorUse, rng: np.random.Generator, pace: float) -> SharedMachine:
    """Derive the costs of CPU contention.

    A put costs one call plus storing an entry. A call costs two messages plus kernel time. The measured speed
    factors repeat cyclically from a random offset.
    """
    paces = use.paces or [1.0]
    first = int(rng.integers(len(paces)))
    return SharedMachine(
        processors=use.processors,
        turn=use.turn,
        choose=lambda n: int(rng.integers(n)),
        pace=lambda time: pace * paces[(first + int(time / PACE_S)) % len(paces)],
        client=use.client,
        serve=use.ask + use.kernel,
        store=max(0.0, use.put - use.ask),
        message=use.ask / 2,
        kernel=use.kernel / 2,
        relay=use.relay,
    )
