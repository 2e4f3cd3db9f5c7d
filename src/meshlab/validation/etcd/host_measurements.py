"""Measure the host's fsync latency and the round trips to a single-member etcd before an experiment.

These are the model's only measured inputs. It uses nothing from the real trials.
"""

import asyncio
import os
import platform
import time
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from meshlab.validation.etcd import writers
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.experiment import CannotValidate, Experiment

RECORD_BYTES = 256
FSYNC_SAMPLES = 300
ROUND_TRIPS = 200
SLOW_LINK_DELAY_S = 0.02
"""Links with a longer delay are measured with fewer round trips, to save time."""
WARMUP_PUTS, WARMUP_S = 4000, 0.5
"""With several clients, warm-up lasts this many puts, or as many as the link delay allows in this time."""


@dataclass(frozen=True)
class HostMeasurements:
    """Raw latency samples from the host, in seconds.

    Attributes
    ----------
    fsync
        Appending a 256-byte record and calling fdatasync.
    ask
        A status call through the same kind of link as between members, minus the configured delay.
    put
        A put to a single member by one closed-loop client.
    together
        Like ``fsync``, with one concurrent writer per member. Measured only for commit latency.
    """

    fsync: list[float]
    ask: list[float]
    put: list[float]
    together: list[float] = field(default_factory=list)


def describe_host() -> dict[str, Any]:
    """Return the hardware and library versions to record with a result."""
    import grpc
    import numpy as np

    model = ""
    cpuinfo = Path("/proc/cpuinfo")
    if cpuinfo.exists():
        lines = [line for line in cpuinfo.read_text().splitlines() if line.startswith("model name")]
        model = lines[0].partition(":")[2].strip() if lines else ""
    return {
        "system": f"{platform.system()} {platform.release()}",
        "processor": model or platform.machine(),
        "cpus": os.cpu_count(),
        "python": platform.python_version(),
        "numpy": np.__version__,
        "grpcio": grpc.__version__,
    }


def measure_fsync(folder: Path, count: int = FSYNC_SAMPLES) -> list[float]:
    """Append and sync records as a write-ahead log does. Return each latency in seconds."""
    sync = getattr(os, "fdatasync", os.fsync)
    record = b"r" * RECORD_BYTES
    path = folder / "fsync-probe"
    times = []
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    try:
        if hasattr(os, "posix_fallocate"):
            os.posix_fallocate(descriptor, 0, 1 << 20)
        for _ in range(count):
            start = time.perf_counter()
            os.write(descriptor, record)
            sync(descriptor)
            times.append(time.perf_counter() - start)
    finally:
        os.close(descriptor)
        path.unlink()
    return times


async def measure_host(experiment: Experiment, folder: Path) -> HostMeasurements:
    """Measure this host with a single-member etcd."""
    fsync = measure_fsync(folder)
    work_dir = folder / "alone"
    work_dir.mkdir()
    single_member = EtcdProcesses(derive_baseline_experiment(experiment), work_dir)
    try:
        await single_member.start()
        status = await measure_status_latency(single_member, ROUND_TRIPS)
        put = await measure_put_latency(single_member, 0, 1, ROUND_TRIPS, work_dir)
    finally:
        await single_member.close()
    return HostMeasurements(fsync, status, put)


async def measure_concurrent_fsync(folder: Path, members: int, count: int) -> list[float]:
    """Measure fsync latency with several concurrent writers, each on a separate file."""
    directories = [folder / f"disk-{i}" for i in range(members)]
    for directory in directories:
        directory.mkdir(exist_ok=True)
    latencies = await asyncio.gather(
        *(asyncio.to_thread(measure_fsync, directory, count) for directory in directories)
    )
    return [latency for times in latencies for latency in times]


def derive_baseline_experiment(experiment: Experiment) -> Experiment:
    """Return a single-member experiment with the same link settings."""
    if experiment.system == "vault":
        return Experiment(members=1, measure="commit")
    if experiment.system == "api":
        return Experiment(
            members=1, measure="commit", heartbeat=experiment.heartbeat, election=experiment.election
        )
    return replace(experiment, members=1, measure="commit")


async def measure_status_latency(single_member: EtcdProcesses, count: int) -> list[float]:
    """Measure status call round trips through the relay, minus the configured link delay."""
    latencies: list[float] = []
    client = single_member.open_relayed_client(0)
    if single_member.experiment.link_delay > SLOW_LINK_DELAY_S:
        count = max(20, count // 4)
    try:
        for call_index in range(count + 5):
            start = time.perf_counter()
            status = await client.fetch_status(5.0)
            if status is not None and call_index >= 5:  # The first calls include connection setup.
                latencies.append(
                    max(0.0, time.perf_counter() - start - 2 * single_member.experiment.link_delay)
                )
            await asyncio.sleep(0.002)
    finally:
        await client.close()
    if not latencies:
        raise CannotValidate("the single-member etcd is unreachable over its emulated link")
    return latencies


async def measure_put_latency(
    group: EtcdProcesses, member: int, clients: int, count: int, folder: Path
) -> list[float]:
    """Run closed-loop writers against one member. Return the latencies of the puts that succeed after warm-up."""
    puts_per_client = -(-count // clients)
    warmup_per_client = -(-max(count // 10, _count_warmup_puts(group.experiment, clients)) // clients)
    path = folder / "latency-puts"
    targets = [group.client_address(member)] * clients
    config = writers.WritersConfig(targets, str(path), 30.0, 0.0, warmup_per_client + puts_per_client)
    child = await group.processes.spawn("writers", writers.build_command(config), log=folder / "writers.log")
    await child.wait()
    successful_puts = sorted(
        (put for put in writers.read_put_log(path) if put.succeeded), key=lambda put: put.start
    )
    if len(successful_puts) <= warmup_per_client * clients:
        raise CannotValidate(f"clients cannot write to etcd: see {folder / 'writers.log'}")
    return [put.end - put.start for put in successful_puts[warmup_per_client * clients :]]


def _count_warmup_puts(experiment: Experiment, clients: int) -> int:
    if clients == 1:
        return 0
    if experiment.members == 1 or not experiment.link_delay:
        return WARMUP_PUTS
    return min(WARMUP_PUTS, round(WARMUP_S / (2 * experiment.link_delay) * clients))
