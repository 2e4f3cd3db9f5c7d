"""Measure the CPU cost of calls on a single-member etcd. Members, clients and relays share the host's CPUs."""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from meshlab.validation.etcd import machine as probes
from meshlab.validation.etcd import writers
from meshlab.validation.etcd.calls import EtcdCaller
from meshlab.validation.etcd.machine import PACE_S, ProcessorUse

if TYPE_CHECKING:
    from meshlab.validation.etcd.group import EtcdProcesses
    from meshlab.validation.experiment import Setting

CALLS = 640
MANY_CALLS = 4000
RELAYED_CALLS = 160


class _Ran(NamedTuple):
    """CPU seconds used, and the number of scheduler time slices."""

    seconds: float
    turns: int

    def __sub__(self, other: _Ran) -> _Ran:
        return _Ran(self.seconds - other.seconds, self.turns - other.turns)


def typical(found: list[ProcessorUse]) -> ProcessorUse:
    """Take the median of each field and concatenate the paces.

    Kernel time uses the mean, because it is counted in coarse 10 ms ticks.
    """
    from statistics import mean, median

    scalar_fields = ("put", "ask", "client", "relay", "turn", "rate")
    medians = {name: median(getattr(usage, name) for usage in found) for name in scalar_fields}
    paces = [pace for usage in found for pace in usage.paces]
    kernel = mean(usage.kernel for usage in found)
    return ProcessorUse(**medians, kernel=kernel, processors=found[0].processors, paces=paces)


async def measured(alone: EtcdProcesses, setting: Setting, folder: Path) -> ProcessorUse:
    """Measure a running single-member cluster."""
    before = _ran(alone)
    kernel = _softirq()
    concurrent = setting.clients > 1
    completed = await probes.puts(alone, 0, setting.clients, MANY_CALLS if concurrent else CALLS, folder)
    member = _ran(alone) - before
    kernel = _softirq() - kernel
    client, puts = writers.processor_time(folder / probes.WRITTEN)
    return ProcessorUse(
        put=member.seconds / puts,
        ask=await _asks(alone, setting.clients),
        client=client / puts,
        relay=await _relayed(alone, setting),
        kernel=kernel / puts,
        turn=member.seconds / max(1, member.turns),
        rate=(len(completed) - 1) / (max(put.end for put in completed) - min(put.end for put in completed)),
        processors=os.cpu_count() or 1,
        paces=_paces([put.end for put in completed]) if concurrent else [],
    )


def _paces(ends: list[float]) -> list[float]:
    """Return the puts completed per 10 ms, relative to the median.

    An empty window counts as half a put, so that simulated work always progresses.
    """
    import numpy as np

    edges = np.arange(min(ends), max(ends), PACE_S)
    if len(edges) < 3:
        return []
    counts, _ = np.histogram(ends, edges)
    median = float(np.median(counts))
    return [round(max(0.5, float(count)) / max(0.5, median), 3) for count in counts]


async def _asks(alone: EtcdProcesses, clients: int) -> float:
    callers = [alone.caller(0)] * clients
    await _calls(callers, CALLS)  # Warm-up.
    before = _ran(alone)
    call_count = await _calls(callers, MANY_CALLS if clients > 1 else CALLS)
    return (_ran(alone) - before).seconds / call_count


async def _calls(callers: list[EtcdCaller], count: int) -> int:
    """Spread at least ``count`` status calls over concurrent clients. Return the number made."""
    calls_per_client = -(-count // len(callers))

    async def call_repeatedly(caller: EtcdCaller) -> None:
        for _ in range(calls_per_client):
            await caller.standing(5.0)

    await asyncio.gather(*(call_repeatedly(caller) for caller in callers))
    return calls_per_client * len(callers)


async def _relayed(alone: EtcdProcesses, setting: Setting) -> float:
    """Return the extra CPU time per message in this process, which runs the relays."""
    if alone.fabric is None:
        return 0.0
    connections = max(1, 2 * (setting.members - 1))
    cpu_per_call = []
    for relayed in (False, True):
        callers = [
            alone.far_caller(0) if relayed else EtcdCaller(*alone.client_address(0))
            for _ in range(connections)
        ]
        await _calls(callers, connections)  # opens the connections
        before = time.process_time()
        call_count = await _calls(callers, RELAYED_CALLS)
        cpu_per_call.append((time.process_time() - before) / call_count)
        await asyncio.gather(*(caller.close() for caller in callers))
    return max(0.0, cpu_per_call[1] - cpu_per_call[0]) / 2


def _ran(alone: EtcdProcesses) -> _Ran:
    """Return the member's cumulative CPU time."""
    pid = next(child.pid for child in alone.table.running() if child.name == alone.names[0])
    threads = Path(f"/proc/{pid}/task")
    if not threads.exists():
        import psutil

        process = psutil.Process(pid)
        times = process.cpu_times()
        switches = process.num_ctx_switches()
        return _Ran(times.user + times.system, switches.voluntary + switches.involuntary)
    total = _Ran(0.0, 0)
    for thread in threads.iterdir():
        with contextlib.suppress(OSError):  # The thread has just exited.
            # Run time (ns), wait time (ns) and number of time slices; see sched-stats.rst.
            run_ns, _, slices = (thread / "schedstat").read_text().split()
            total = _Ran(total.seconds + int(run_ns) / 1e9, total.turns + int(slices))
    return total


def _softirq() -> float:
    """Return the cumulative softirq time of all CPUs, or 0 if it is unavailable."""
    stat_file = Path("/proc/stat")
    if not stat_file.exists():
        return 0.0
    ticks = stat_file.read_text().split("\n", 1)[0].split()[1:]
    return int(ticks[6]) / os.sysconf("SC_CLK_TCK")  # proc_stat(5): user nice system idle iowait irq softirq
