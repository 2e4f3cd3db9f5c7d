"""Measure the host's fsync latency and the round trips to a single-member etcd before an experiment.

These are the model's only measured inputs. It uses nothing from the real trials.
"""

from __future__ import annotations

import asyncio
import os
import platform
import time
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from typing import Any

from meshlab.validation.etcd import writers
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.experiment import CannotValidate, Setting

RECORD_BYTES = 256
WRITES = 300
ROUND_TRIPS = 200
ASK_FEWER_ABOVE_S = 0.02
WRITTEN = "latency-puts"
PACE_S = 0.01
WARM_PUTS, WARM_S = 4000, 0.5
"""With several clients, warm-up lasts this many puts, or as many as the link delay allows in this time."""


@dataclass(frozen=True)
class ProcessorUse:
    """CPU usage of a single-member etcd under the experiment's client count. Times are CPU seconds.

    Attributes
    ----------
    put, ask
        The member's time per put and per status call.
    client
        The writer process's time per put.
    relay
        The relays' time per message.
    kernel
        Network processing per put that is not charged to a process (softirq on Linux).
    turn
        The mean scheduler time slice of the member's threads.
    rate
        Puts per second.
    processors
        The number of CPUs.
    paces
        Throughput in consecutive 10 ms windows, relative to the median. Empty with one client.
    """

    put: float
    ask: float
    client: float
    relay: float
    kernel: float
    turn: float
    rate: float
    processors: int
    paces: list[float]


@dataclass(frozen=True)
class Machine:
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
    use
        CPU usage. Measured only for commit latency.
    """

    fsync: list[float]
    ask: list[float]
    put: list[float]
    together: list[float] = field(default_factory=list)
    use: ProcessorUse | None = None

    def samples(self) -> dict[str, list[float]]:
        """Return the latency samples by field name."""
        return {f.name: getattr(self, f.name) for f in fields(self) if f.name != "use"}


def description() -> dict[str, Any]:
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


def fsync_times(folder: Path, count: int = WRITES) -> list[float]:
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


async def measured(setting: Setting, folder: Path) -> Machine:
    """Measure this host with a single-member etcd."""
    fsync = fsync_times(folder)
    work_dir = folder / "alone"
    work_dir.mkdir()
    standalone = EtcdProcesses(one_member(setting), work_dir)
    try:
        await standalone.start()
        status = await ask_times(standalone, ROUND_TRIPS)
        put = await put_latencies(standalone, 0, 1, ROUND_TRIPS, work_dir)
    finally:
        await standalone.close()
    return Machine(fsync, status, put)


async def fsync_times_together(folder: Path, members: int, count: int) -> list[float]:
    """Measure fsync latency with several concurrent writers, each on a separate file."""
    directories = [folder / f"disk-{i}" for i in range(members)]
    for directory in directories:
        directory.mkdir(exist_ok=True)
    latencies = await asyncio.gather(
        *(asyncio.to_thread(fsync_times, directory, count) for directory in directories)
    )
    return [latency for times in latencies for latency in times]


def one_member(setting: Setting) -> Setting:
    """Return a single-member experiment with the same link settings."""
    if setting.system == "vault":
        return Setting(members=1, measure="commit")
    if setting.system == "api":
        return Setting(members=1, measure="commit", heartbeat=setting.heartbeat, election=setting.election)
    return replace(setting, members=1, measure="commit")


async def ask_times(alone: EtcdProcesses, count: int) -> list[float]:
    """Measure status call round trips through the relay, minus the configured link delay."""
    latencies: list[float] = []
    client = alone.far_caller(0)
    if alone.setting.link_delay > ASK_FEWER_ABOVE_S:
        count = max(20, count // 4)
    try:
        for k in range(count + 5):
            start = time.perf_counter()
            status = await client.standing(5.0)
            if status is not None and k >= 5:  # The first calls include connection setup.
                latencies.append(max(0.0, time.perf_counter() - start - 2 * alone.setting.link_delay))
            await asyncio.sleep(0.002)
    finally:
        await client.close()
    if not latencies:
        raise CannotValidate("the single-member etcd is unreachable over its emulated link")
    return latencies


async def puts(
    group: EtcdProcesses, member: int, clients: int, count: int, folder: Path
) -> list[writers.Put]:
    """Run closed-loop writers against one member. Return the successful puts after warm-up."""
    puts_per_client = -(-count // clients)
    warmup_per_client = -(-max(count // 10, _warm_puts(group.setting, clients)) // clients)
    path = folder / WRITTEN
    targets = [group.client_address(member)] * clients
    config = writers.Orders(targets, str(path), 30.0, 0.0, warmup_per_client + puts_per_client)
    child = await group.table.spawn("writers", writers.command(config), log=folder / "writers.log")
    await child.wait()
    successful = sorted((put for put in writers.read(path) if put.done), key=lambda put: put.start)
    if len(successful) <= warmup_per_client * clients:
        raise CannotValidate(f"clients cannot write to etcd: see {folder / 'writers.log'}")
    return successful[warmup_per_client * clients :]


def _warm_puts(setting: Setting, clients: int) -> int:
    if clients == 1:
        return 0
    if setting.members == 1 or not setting.link_delay:
        return WARM_PUTS
    return min(WARM_PUTS, round(WARM_S / (2 * setting.link_delay) * clients))


async def put_latencies(
    group: EtcdProcesses, member: int, clients: int, count: int, folder: Path
) -> list[float]:
    """Return the latencies of `run_puts`, in seconds."""
    return [put.end - put.start for put in await puts(group, member, clients, count, folder)]
