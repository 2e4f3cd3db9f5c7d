"""Inject faults into real etcd members and measure the outage that Kubernetes API clients see.

``kill`` kills the etcd leader. ``kill-machine`` also kills its API server. Only the clients of the other API
servers are measured.
"""

import asyncio
import random
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.emulate.processes.log_file import describe_tail
from meshlab.validation.etcd import writers
from meshlab.validation.etcd.trials import MAX_ELECTION_TIMEOUTS, wait_for_leader_agreement, wait_for_new_term
from meshlab.validation.experiment import CannotValidate, Experiment

if TYPE_CHECKING:
    from meshlab.validation.api.group import ApiProcesses

READY_TIMEOUT_S = 120.0
SETTLE_S = 1.0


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


async def run_trials(experiment: Experiment, folder: Path) -> AsyncIterator[ApiTrial]:
    """Start the processes and yield one trial per repeat. The processes are always stopped afterwards."""
    from meshlab.validation.api.group import ApiProcesses  # Simulating stored results needs no extra.

    rng = random.Random(experiment.seed)
    group = ApiProcesses(experiment, folder)
    try:
        await group.start()
        for _ in range(experiment.repeats):
            yield await _run_trial(group, experiment, rng)
    finally:
        await group.close()


async def _run_trial(group: ApiProcesses, experiment: Experiment, rng: random.Random) -> ApiTrial:
    await _wait_for_clients(group, range(2 * experiment.members))
    leader, term = await wait_for_leader_agreement(group.etcd, experiment)
    await asyncio.sleep(SETTLE_S + rng.random() * experiment.election)
    survivors = [i for i in range(experiment.members) if i != leader]
    log_offset = group.request_log.stat().st_size
    fault_time = group.etcd.signal_kill(leader)
    if experiment.fault == "kill-machine":
        await group.kill_server(leader)
    # The result is (new leader, its status, time), or None on timeout.
    election = await group.etcd.wait_for_leader(
        survivors, fault_time + MAX_ELECTION_TIMEOUTS * experiment.election
    )
    term_increase = (
        await wait_for_new_term(group.etcd, election[0], term) - term if election is not None else 0
    )
    # Client 2i writes to server i, and client 2i + 1 reads from it.
    clients = [client for i in survivors for client in (2 * i, 2 * i + 1)]
    max_wait_s = MAX_ELECTION_TIMEOUTS * experiment.election + 2 * experiment.client_timeout
    first_success = await writers.wait_for_successes(
        group.request_log, log_offset, clients, fault_time, fault_time + max_wait_s
    )
    await group.etcd.kill(leader)  # Waits for the process to exit.
    await group.etcd.start_member(leader)
    if experiment.fault == "kill-machine":
        await group.start_server(leader)
    outages = [first_success.get(client, fault_time + max_wait_s) - fault_time for client in clients]
    return ApiTrial(
        None if election is None else election[2] - fault_time, term_increase, outages[::2], outages[1::2]
    )


async def _wait_for_clients(group: ApiProcesses, clients: range) -> None:
    """Wait until every client has completed a new request."""
    start = time.monotonic()
    log_offset = writers.get_log_offset(group.request_log)
    successes = await writers.wait_for_successes(
        group.request_log, log_offset, clients, start, start + READY_TIMEOUT_S
    )
    for client in clients:
        if client not in successes:
            tail = describe_tail(group.folder / f"api-{client // 2}.log", 2)
            raise CannotValidate(
                f"clients cannot reach the API server: last log lines of API server {client // 2}: {tail}"
            )
