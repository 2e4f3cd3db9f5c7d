"""Inject faults into real OpenBao or Vault clusters and measure failover times.

A trial waits about 40 s for timers and uses almost no CPU, so several clusters run concurrently.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from meshlab.validation.experiment import Setting
from meshlab.validation.vault.group import ACTIVE, VaultProcesses

GROUPS = 4
SETTLING_TIMEOUTS = 6.5
"""Wait out a new server's first timer: up to six heartbeat timeouts (tripled at startup, randomized up to double)."""
LOST_AFTER_S = 60.0
"""A cluster without an active server after this time counts as unrecovered."""


@dataclass(frozen=True)
class VaultTrial:
    """The effect of one fault, in seconds since the fault or restart. None means that the event did not occur.

    ``leader_after`` is when the log shows a Raft leader. ``serving_after`` is when a server reported being active.
    """

    leader_after: float | None
    serving_after: float | None


async def trials(setting: Setting, folder: Path) -> AsyncIterator[VaultTrial]:
    """Yield the trials of all clusters as they finish. The processes are always stopped afterwards."""
    results: asyncio.Queue[VaultTrial | BaseException] = asyncio.Queue()
    groups = min(GROUPS, setting.repeats)
    counts = [setting.repeats // groups + (k < setting.repeats % groups) for k in range(groups)]
    tasks = [
        asyncio.create_task(
            _group(setting, folder / f"group-{k}", count, random.Random(setting.seed + k), results)
        )
        for k, count in enumerate(counts)
    ]
    try:
        for _ in range(setting.repeats):
            result = await results.get()
            if isinstance(result, BaseException):
                raise result
            yield result
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _group(
    setting: Setting,
    folder: Path,
    count: int,
    rng: random.Random,
    results: asyncio.Queue[VaultTrial | BaseException],
) -> None:
    try:
        if setting.fault == "kill-before-promotion":
            for k in range(count):
                results.put_nowait(await _before_promotion(setting, folder / str(k)))
            return
        group = VaultProcesses(setting, folder, auto_unseal=setting.fault != "seal-after-restart")
        try:
            await group.start()
            for _ in range(count):
                results.put_nowait(await _trial(group, setting, rng))
        finally:
            await group.close()
    except Exception as error:
        results.put_nowait(error)


async def _trial(group: VaultProcesses, setting: Setting, rng: random.Random) -> VaultTrial:
    active = await group.settled()
    await asyncio.sleep((SETTLING_TIMEOUTS + rng.random()) * setting.heartbeat)
    members = range(setting.members)
    if setting.fault == "full-restart":
        group.strike(members)
        await asyncio.gather(*(group.table.kill(name) for name in group.names))
        fault_time = time.monotonic()
        wall_time = time.time()
        await asyncio.gather(*(group.start_member(i) for i in members))
        return await _seen(group, list(members), fault_time, wall_time)
    if setting.fault == "seal-after-restart":
        return await _sealed(group, setting, active, rng)
    wall_time = time.time()
    fault_time = group.strike([active])
    try:
        return await _seen(group, [i for i in members if i != active], fault_time, wall_time)
    finally:
        await group.table.kill(group.names[active])
        await group.start_member(active)


async def _seen(group: VaultProcesses, among: list[int], at: float, wall: float) -> VaultTrial:
    active = await group.first_active(among, at + LOST_AFTER_S)
    elected_at = group.led_since(among, wall)
    return VaultTrial(
        None if elected_at is None else elected_at - wall, None if active is None else active[1] - at
    )


async def _before_promotion(setting: Setting, folder: Path) -> VaultTrial:
    """Kill the active server after the others have joined but before they become voters."""
    group = VaultProcesses(setting, folder)
    try:
        await group.start(promoted=False)
        active = await group.settled()
        wall_time = time.time()
        fault_time = group.strike([active])
        return await _seen(group, [i for i in range(setting.members) if i != active], fault_time, wall_time)
    finally:
        await group.close()


async def _sealed(group: VaultProcesses, setting: Setting, active: int, rng: random.Random) -> VaultTrial:
    """Restart a standby without auto-unseal, and check whether it serves before it is unsealed.

    ``serving_after`` is None if it does not. It is then unsealed for the next trial.
    """
    standby = rng.choice([i for i in range(setting.members) if i != active])
    group.strike([standby])
    await group.table.kill(group.names[standby])
    fault_time = time.monotonic()
    await group.start_member(standby)
    serving_after = None
    while serving_after is None and time.monotonic() < fault_time + 4 * setting.heartbeat:
        if await group.health(standby) in (ACTIVE, 429):
            serving_after = time.monotonic() - fault_time
        await asyncio.sleep(setting.poll)
    await group.unsealed(standby)
    return VaultTrial(None, serving_after)
