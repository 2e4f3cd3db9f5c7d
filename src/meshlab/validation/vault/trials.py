"""Inject faults into real OpenBao or Vault clusters and measure failover times.

A trial waits about 40 s for timers and uses almost no CPU, so several clusters run concurrently.
"""

import asyncio
import random
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from meshlab.validation.experiment import Experiment
from meshlab.validation.vault.group import HTTP_OK, VaultProcesses

CONCURRENT_GROUPS = 4
SETTLING_TIMEOUTS = 6.5
"""The number of heartbeat timeouts to wait before a fault, so that a new server's first timer has expired.

That timer is tripled at startup and randomized up to double, so it lasts up to six heartbeat timeouts.
"""
FAILOVER_TIMEOUT_S = 60.0
"""A cluster without an active server after this time counts as unrecovered."""


@dataclass(frozen=True)
class VaultTrial:
    """The effect of one fault, in seconds since the fault or restart. None means that the event did not occur.

    ``leader_after`` is when the log shows a Raft leader. ``serving_after`` is when a server reported being active.
    """

    leader_after: float | None
    serving_after: float | None


async def run_trials(experiment: Experiment, folder: Path) -> AsyncIterator[VaultTrial]:
    """Yield the trials of all clusters as they finish. The processes are always stopped afterwards."""
    results: asyncio.Queue[VaultTrial | BaseException] = asyncio.Queue()
    group_count = min(CONCURRENT_GROUPS, experiment.repeats)
    trial_counts = [
        experiment.repeats // group_count + (index < experiment.repeats % group_count)
        for index in range(group_count)
    ]
    tasks = [
        asyncio.create_task(
            _run_group(
                experiment, folder / f"group-{index}", count, random.Random(experiment.seed + index), results
            )
        )
        for index, count in enumerate(trial_counts)
    ]
    try:
        for _ in range(experiment.repeats):
            result = await results.get()
            if isinstance(result, BaseException):
                raise result
            yield result
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _run_group(
    experiment: Experiment,
    folder: Path,
    count: int,
    rng: random.Random,
    results: asyncio.Queue[VaultTrial | BaseException],
) -> None:
    try:
        if experiment.fault == "kill-before-promotion":
            for index in range(count):
                results.put_nowait(await _run_pre_promotion_trial(experiment, folder / str(index)))
            return
        group = VaultProcesses(experiment, folder, auto_unseal=experiment.fault != "seal-after-restart")
        try:
            await group.start()
            for _ in range(count):
                results.put_nowait(await _run_trial(group, experiment, rng))
        finally:
            await group.close()
    except Exception as error:
        results.put_nowait(error)


async def _run_trial(group: VaultProcesses, experiment: Experiment, rng: random.Random) -> VaultTrial:
    active_member = await group.wait_until_settled()
    await asyncio.sleep((SETTLING_TIMEOUTS + rng.random()) * experiment.heartbeat)
    members = range(experiment.members)
    if experiment.fault == "full-restart":
        group.kill_members(members)
        await asyncio.gather(*(group.processes.kill(name) for name in group.names))
        fault_time = time.monotonic()
        wall_time = time.time()
        await asyncio.gather(*(group.start_member(i) for i in members))
        return await _observe_failover(group, list(members), fault_time, wall_time)
    if experiment.fault == "seal-after-restart":
        return await _run_sealed_restart_trial(group, experiment, active_member, rng)
    wall_time = time.time()
    fault_time = group.kill_members([active_member])
    try:
        return await _observe_failover(
            group, [i for i in members if i != active_member], fault_time, wall_time
        )
    finally:
        await group.processes.kill(group.names[active_member])
        await group.start_member(active_member)


async def _observe_failover(
    group: VaultProcesses, candidates: list[int], fault_time: float, wall_time: float
) -> VaultTrial:
    activation = await group.wait_for_active(candidates, fault_time + FAILOVER_TIMEOUT_S)
    elected_at = group.find_election_time(candidates, wall_time)
    return VaultTrial(
        None if elected_at is None else elected_at - wall_time,
        None if activation is None else activation[1] - fault_time,
    )


async def _run_pre_promotion_trial(experiment: Experiment, folder: Path) -> VaultTrial:
    """Kill the active server after the others have joined but before they become voters."""
    group = VaultProcesses(experiment, folder)
    try:
        await group.start(wait_for_voters=False)
        active_member = await group.wait_until_settled()
        wall_time = time.time()
        fault_time = group.kill_members([active_member])
        return await _observe_failover(
            group, [i for i in range(experiment.members) if i != active_member], fault_time, wall_time
        )
    finally:
        await group.close()


async def _run_sealed_restart_trial(
    group: VaultProcesses, experiment: Experiment, active_member: int, rng: random.Random
) -> VaultTrial:
    """Restart a standby without auto-unseal, and check whether it serves before it is unsealed.

    ``serving_after`` is None if it does not. It is then unsealed for the next trial.
    """
    standby = rng.choice([i for i in range(experiment.members) if i != active_member])
    group.kill_members([standby])
    await group.processes.kill(group.names[standby])
    fault_time = time.monotonic()
    await group.start_member(standby)
    serving_after = None
    while serving_after is None and time.monotonic() < fault_time + 4 * experiment.heartbeat:
        # Vault's health endpoint returns 429 for an unsealed standby.
        if await group.fetch_health(standby) in (HTTP_OK, 429):
            serving_after = time.monotonic() - fault_time
        await asyncio.sleep(experiment.poll)
    await group.unseal_with_retry(standby)
    return VaultTrial(None, serving_after)
