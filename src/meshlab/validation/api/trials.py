"""Inject faults into real etcd members and measure the outage that Kubernetes API clients see.

``kill`` kills the etcd leader. ``kill-machine`` also kills its API server. Only the clients of the other API
servers are measured.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from meshlab.validation.api.group import ApiProcesses
from meshlab.validation.etcd import writers
from meshlab.validation.etcd.trials import GIVE_UP_ELECTIONS, agreed, new_term
from meshlab.validation.experiment import CannotValidate, Setting

READY_S = 120.0
CALM_S = 1.0


@dataclass(frozen=True)
class ApiTrial:
    """The effect of one fault, in seconds.

    ``leader_after`` and ``terms`` are as in :class:`~meshlab.validation.etcd.trials.EtcdTrial`. ``outages`` has
    one entry per writer at a surviving server: the time from the fault until a request started after it
    succeeds. ``read_outages`` is the same for readers.
    """

    leader_after: float | None
    terms: int
    outages: list[float]
    read_outages: list[float]


async def trials(setting: Setting, folder: Path) -> AsyncIterator[ApiTrial]:
    """Start the processes and yield one trial per repeat. The processes are always stopped afterwards."""
    rng = random.Random(setting.seed)
    group = ApiProcesses(setting, folder)
    try:
        await group.start()
        for _ in range(setting.repeats):
            yield await _trial(group, setting, rng)
    finally:
        await group.close()


async def _trial(group: ApiProcesses, setting: Setting, rng: random.Random) -> ApiTrial:
    await _through(group, range(2 * setting.members))
    leader, term = await agreed(group.etcd, setting)
    await asyncio.sleep(CALM_S + rng.random() * setting.election)
    survivors = [i for i in range(setting.members) if i != leader]
    log_offset = group.requests.stat().st_size
    fault_time = group.etcd.signal_kill(leader)
    if setting.fault == "kill-machine":
        await group.kill_server(leader)
    elected = await group.etcd.first_leader(survivors, fault_time + GIVE_UP_ELECTIONS * setting.election)
    term_increase = await new_term(group.etcd, elected[0], term) - term if elected is not None else 0
    clients = [client for i in survivors for client in (2 * i, 2 * i + 1)]
    max_wait_s = GIVE_UP_ELECTIONS * setting.election + 2 * setting.client_timeout
    first_success = await _first_success(group, clients, fault_time, log_offset, fault_time + max_wait_s)
    await group.etcd.kill(leader)  # Waits for the process to exit.
    await group.etcd.start_member(leader)
    if setting.fault == "kill-machine":
        await group.start_server(leader)
    outages = [first_success.get(client, fault_time + max_wait_s) - fault_time for client in clients]
    return ApiTrial(
        None if elected is None else elected[2] - fault_time, term_increase, outages[::2], outages[1::2]
    )


async def _first_success(
    group: ApiProcesses, clients: list[int], at: float, on_file: int, deadline: float
) -> dict[int, float]:
    """Return when each client first completed a request that it started after the fault."""
    first_success: dict[int, float] = {}
    while time.monotonic() < deadline and len(first_success) < len(clients):
        await asyncio.sleep(0.1)
        first_success = {}
        for request in writers.read(group.requests, on_file):
            if request.writer in clients and request.done and request.start >= at:
                first_success.setdefault(request.writer, request.end)
    return first_success


async def _through(group: ApiProcesses, clients: range) -> None:
    """Wait until every client has completed a new request."""
    start = time.monotonic()
    deadline = start + READY_S
    log_offset = group.requests.stat().st_size if group.requests.exists() else 0
    while True:
        successful = {
            r.writer for r in writers.read(group.requests, log_offset) if r.done and r.start >= start
        }
        if successful >= set(clients):
            return
        if time.monotonic() > deadline:
            unreachable = sorted({client // 2 for client in clients if client not in successful})
            raise CannotValidate(f"clients cannot reach the API server: {_last_words(group, unreachable[0])}")
        await asyncio.sleep(0.2)


def _last_words(group: ApiProcesses, server: int) -> str:
    log = group.folder / f"api-{server}.log"
    lines = log.read_text(errors="replace").splitlines() if log.exists() else []
    return f"last log lines of API server {server}: {' / '.join(lines[-2:]) or '(nothing)'}"
