"""Measure the CPU cost of calls to a single-member etcd, as an input to the commit latency model.

In a validation experiment, the members, the clients and the relays (proxies that add link delay) all compete
for this host's CPUs. The model needs these costs to reproduce that contention.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from meshlab.validation.etcd import host_measurements as probes
from meshlab.validation.etcd import writers
from meshlab.validation.etcd.client import EtcdProbeClient
from meshlab.validation.etcd.host_measurements import THROUGHPUT_WINDOW_S, EtcdCpuUsage

if TYPE_CHECKING:
    from meshlab.validation.etcd.group import EtcdProcesses
    from meshlab.validation.experiment import Experiment

SINGLE_CLIENT_CALLS = 640
CONCURRENT_CALLS = 4000
RELAYED_CALLS = 160


class _CpuTime(NamedTuple):
    """CPU seconds used, and the number of scheduler time slices."""

    seconds: float
    slices: int

    def __sub__(self, other: _CpuTime) -> _CpuTime:
        return _CpuTime(self.seconds - other.seconds, self.slices - other.slices)


def aggregate_cpu_usage(samples: list[EtcdCpuUsage]) -> EtcdCpuUsage:
    """Take the median of each field, and concatenate the speed factors (``paces``).

    Kernel time uses the mean, because it is counted in coarse 10 ms ticks.
    """
    from statistics import mean, median

    # `ask` is the CPU time of a status call, `turn` the mean time slice and `rate` the puts per second.
    scalar_fields = ("put", "ask", "client", "relay", "turn", "rate")
    medians = {name: median(getattr(usage, name) for usage in samples) for name in scalar_fields}
    paces = [pace for usage in samples for pace in usage.paces]
    kernel = mean(usage.kernel for usage in samples)
    return EtcdCpuUsage(**medians, kernel=kernel, processors=samples[0].processors, paces=paces)


async def measure_cpu_usage(standalone: EtcdProcesses, experiment: Experiment, folder: Path) -> EtcdCpuUsage:
    """Measure a running single-member cluster."""
    initial_cpu = _read_cpu_time(standalone)
    softirq_s = _read_softirq_s()
    concurrent = experiment.clients > 1
    completed_puts = await probes.run_puts(
        standalone, 0, experiment.clients, CONCURRENT_CALLS if concurrent else SINGLE_CLIENT_CALLS, folder
    )
    member_cpu = _read_cpu_time(standalone) - initial_cpu
    softirq_s = _read_softirq_s() - softirq_s
    client_cpu_s, put_count = writers.read_cpu_time(folder / probes.PUT_LOG_NAME)
    return EtcdCpuUsage(
        put=member_cpu.seconds / put_count,
        ask=await _measure_status_cpu(standalone, experiment.clients),
        client=client_cpu_s / put_count,
        relay=await _measure_relay_cpu(standalone, experiment),
        kernel=softirq_s / put_count,
        turn=member_cpu.seconds / max(1, member_cpu.slices),
        rate=(len(completed_puts) - 1)
        / (max(put.end for put in completed_puts) - min(put.end for put in completed_puts)),
        processors=os.cpu_count() or 1,
        paces=_compute_speed_factors([put.end for put in completed_puts]) if concurrent else [],
    )


def _compute_speed_factors(end_times: list[float]) -> list[float]:
    """Return the puts completed per 10 ms, relative to the median.

    An empty window counts as half a put, so that simulated work always progresses.
    """
    import numpy as np

    edges = np.arange(min(end_times), max(end_times), THROUGHPUT_WINDOW_S)
    if len(edges) < 3:
        return []
    counts, _ = np.histogram(end_times, edges)
    median = float(np.median(counts))
    return [round(max(0.5, float(count)) / max(0.5, median), 3) for count in counts]


async def _measure_status_cpu(standalone: EtcdProcesses, clients: int) -> float:
    callers = [standalone.get_client(0)] * clients
    await _run_status_calls(callers, SINGLE_CLIENT_CALLS)  # Warm-up.
    before = _read_cpu_time(standalone)
    call_count = await _run_status_calls(callers, CONCURRENT_CALLS if clients > 1 else SINGLE_CLIENT_CALLS)
    return (_read_cpu_time(standalone) - before).seconds / call_count


async def _run_status_calls(callers: list[EtcdProbeClient], count: int) -> int:
    """Spread at least ``count`` status calls over concurrent clients. Return the number made."""
    calls_per_client = -(-count // len(callers))

    async def call_repeatedly(caller: EtcdProbeClient) -> None:
        for _ in range(calls_per_client):
            await caller.fetch_status(5.0)

    await asyncio.gather(*(call_repeatedly(caller) for caller in callers))
    return calls_per_client * len(callers)


async def _measure_relay_cpu(standalone: EtcdProcesses, experiment: Experiment) -> float:
    """Return the extra CPU time per message in this process, which runs the relays."""
    if standalone.fabric is None:
        return 0.0
    connections = max(1, 2 * (experiment.members - 1))
    cpu_per_call = []
    for relayed in (False, True):
        callers = [
            standalone.open_relayed_client(0) if relayed else EtcdProbeClient(*standalone.client_address(0))
            for _ in range(connections)
        ]
        await _run_status_calls(callers, connections)  # opens the connections
        before = time.process_time()
        call_count = await _run_status_calls(callers, RELAYED_CALLS)
        cpu_per_call.append((time.process_time() - before) / call_count)
        await asyncio.gather(*(caller.close() for caller in callers))
    # Relayed minus direct cost. Each call is two messages.
    return max(0.0, cpu_per_call[1] - cpu_per_call[0]) / 2


def _read_cpu_time(standalone: EtcdProcesses) -> _CpuTime:
    """Return the member's cumulative CPU time."""
    pid = next(child.pid for child in standalone.processes.running() if child.name == standalone.names[0])
    threads = Path(f"/proc/{pid}/task")
    if not threads.exists():
        import psutil

        process = psutil.Process(pid)
        times = process.cpu_times()
        switches = process.num_ctx_switches()
        return _CpuTime(times.user + times.system, switches.voluntary + switches.involuntary)
    total = _CpuTime(0.0, 0)
    for thread in threads.iterdir():
        with contextlib.suppress(OSError):  # The thread has just exited.
            # Run time (ns), wait time (ns) and number of time slices; see sched-stats.rst.
            run_ns, _, slices = (thread / "schedstat").read_text().split()
            total = _CpuTime(total.seconds + int(run_ns) / 1e9, total.slices + int(slices))
    return total


def _read_softirq_s() -> float:
    """Return the cumulative softirq time of all CPUs, or 0 if it is unavailable."""
    stat_file = Path("/proc/stat")
    if not stat_file.exists():
        return 0.0
    ticks = stat_file.read_text().split("\n", 1)[0].split()[1:]
    return int(ticks[6]) / os.sysconf("SC_CLK_TCK")  # proc_stat(5): user nice system idle iowait irq softirq
