"""Inject faults into real etcd processes and measure failover times and client outages."""

from __future__ import annotations

import asyncio
import platform
import random
import time
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from meshlab.validation.etcd import disk_stall, writers
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.experiment import CannotValidate, Setting

STALL_S = 0.01
"""The wait between signalling a disk stall and sending the put that triggers it."""
UNANSWERED = 0.3
"""A put that takes this fraction of an election timeout has hit the stall. No election finishes that fast."""
GIVE_UP_ELECTIONS = 15
"""A cluster without a leader after this many election timeouts counts as unrecovered."""


@dataclass(frozen=True)
class Trial:
    """The effect of one fault. Times are seconds since the fault.

    Attributes
    ----------
    leader_after
        When a surviving member reported being the leader; None if none did.
    terms
        The increase of the Raft term. More than 1 means a split or failed vote.
    stepped_down_after
        When the partitioned leader reported stepping down.
    outages
        For each surviving writer, when a put started after the fault first succeeded.
    in_flight
        For each surviving writer, whether a put was in flight at the fault.
    """

    leader_after: float | None
    terms: int
    stepped_down_after: float | None = None
    outages: list[float] = field(default_factory=list)
    in_flight: list[bool] = field(default_factory=list)


def refuse_what_cannot_be(setting: Setting) -> None:
    """Raise `CannotValidate` if the experiment's fault cannot be injected on this host."""
    if setting.fault == "disk-stall" and not disk_stall.possible():
        raise CannotValidate(
            "disk-stall uses seccomp user notification, which needs Linux 5.5 or later on x86_64 or aarch64; this is "
            f"{platform.system()} {platform.release()} on {platform.machine()}. Use --fault pause to freeze the whole "
            "member instead"
        )


async def trials(setting: Setting, folder: Path) -> AsyncIterator[Trial]:
    """Start the cluster and yield one trial per repeat. The cluster is always stopped afterwards."""
    refuse_what_cannot_be(setting)
    rng = random.Random(setting.seed)
    group = EtcdProcesses(setting, folder)
    try:
        await group.start([rng.random() * setting.heartbeat for _ in range(setting.members)])
        if setting.measure == "outage":
            await _start_writers(group, setting, folder)
        for _ in range(setting.repeats):
            yield await _trial(group, setting, rng, folder)
    finally:
        await group.close()


async def _start_writers(group: EtcdProcesses, setting: Setting, folder: Path) -> None:
    targets = [group.client_address(i) for i in range(setting.members)]
    config = writers.Orders(targets, str(folder / "puts"), setting.client_timeout)
    await group.table.spawn("writers", writers.command(config), log=folder / "writers.log")
    deadline = time.monotonic() + 30
    while {put.writer for put in writers.read(folder / "puts") if put.done} != set(range(setting.members)):
        if time.monotonic() > deadline:
            raise CannotValidate(f"clients cannot write to etcd: see {folder / 'writers.log'}")
        await asyncio.sleep(0.1)


async def _settled(group: EtcdProcesses, setting: Setting) -> tuple[int, int]:
    """Wait until the cluster has been stable for a few heartbeats. Return (leader, term)."""
    if setting.measure == "outage":  # Indices keep changing under load, so compare only leaders and terms.
        return await agreed(group, setting)
    leader = await group.settled()
    await asyncio.sleep(3 * setting.heartbeat)
    return leader


async def agreed(group: EtcdProcesses, setting: Setting, deadline_s: float = 60.0) -> tuple[int, int]:
    deadline = time.monotonic() + deadline_s
    while time.monotonic() < deadline:
        statuses = await group.standings(range(setting.members))
        if len(statuses) == setting.members and len({(s.leader, s.term) for s in statuses.values()}) == 1:
            leader = next((i for i, s in statuses.items() if s.leads), None)
            if leader is not None:
                await asyncio.sleep(max(1.0, 3 * setting.heartbeat))
                return leader, statuses[leader].term
        await asyncio.sleep(0.05)
    raise CannotValidate(f"etcd did not agree on a leader within {deadline_s:g} s")


async def _trial(group: EtcdProcesses, setting: Setting, rng: random.Random, folder: Path) -> Trial:
    leader, term = await _settled(group, setting)
    await asyncio.sleep(rng.random() * setting.election)  # Randomize the phase of quorum checks.
    followers = [i for i in range(setting.members) if i != leader]
    if setting.fault == "kill-follower":
        return await _follower_killed(group, setting, rng.choice(followers), term, folder)
    log_offset = _on_file(folder)
    fault_time = await _strike(group, setting, leader, followers)
    deadline = fault_time + GIVE_UP_ELECTIONS * setting.election
    step_down_task = asyncio.create_task(_stepped_down(group, setting, leader, deadline))
    try:
        elected = await group.first_leader(followers, deadline)
        stepped_down_at = await step_down_task if setting.fault.startswith("partition") else None
        term_increase = await new_term(group, elected[0], term) - term if elected is not None else 0
        outages, in_flight = await _outages(setting, folder, log_offset, fault_time, followers)
    finally:
        step_down_task.cancel()
        await _mend(group, setting, leader, rng)
    leader_after = elected[2] - fault_time if elected is not None else None
    return Trial(
        leader_after,
        term_increase,
        None if stepped_down_at is None else stepped_down_at - fault_time,
        outages,
        in_flight,
    )


async def new_term(group: EtcdProcesses, leader: int, old: int, deadline_s: float = 5.0) -> int:
    """Return a new leader's term. etcd reports it only after applying that term's first entry."""
    deadline = time.monotonic() + deadline_s
    while time.monotonic() < deadline:
        status = (await group.standings([leader])).get(leader)
        if status is not None and status.term > old:
            return status.term
        await asyncio.sleep(0.02)
    return old


async def _strike(group: EtcdProcesses, setting: Setting, leader: int, others: Iterable[int]) -> float:
    if setting.fault == "kill":
        return group.signal_kill(leader)
    if setting.fault == "disk-stall":
        return await _disk_stalled(group, leader)
    fault_time = time.monotonic()
    if setting.fault == "pause":
        await group.pause(leader)
    else:
        directions = [(leader, other) for other in others]
        if setting.fault == "partition":
            directions += [(b, a) for a, b in directions]
        group.cut(directions)
    return fault_time


async def _disk_stalled(group: EtcdProcesses, leader: int) -> float:
    """Stall the leader's disk and write to it, since an idle leader does not notice a stall.

    Return the start time of the first put that times out. Earlier puts preceded the stall.
    """
    group.stall_disk(leader)
    await asyncio.sleep(STALL_S)
    while True:
        fault_time = time.monotonic()
        if not await group.caller(leader).put(b"stall", b"v", UNANSWERED * group.setting.election):
            return fault_time


async def _mend(group: EtcdProcesses, setting: Setting, leader: int, rng: random.Random) -> None:
    if setting.fault == "kill":
        await group.kill(leader)  # Waits for the process to exit.
        # A member's ticks are aligned to its start. A fixed restart delay would synchronize the members' ticks,
        # and they would campaign simultaneously more often than in a real cluster.
        await asyncio.sleep(rng.random() * setting.heartbeat)
        await group.start_member(leader)
    elif setting.fault == "pause":
        await group.resume(leader)
    elif setting.fault == "disk-stall":
        group.release_disk(leader)
    elif group.fabric is not None:
        group.restore_links()


async def _stepped_down(group: EtcdProcesses, setting: Setting, leader: int, deadline: float) -> float | None:
    if not setting.fault.startswith("partition"):
        return None
    while time.monotonic() < deadline:
        statuses = await group.standings([leader])
        if leader in statuses and not statuses[leader].leads:
            return time.monotonic()
        await asyncio.sleep(setting.poll)
    return None


async def _outages(
    setting: Setting, folder: Path, on_file: int, at: float, survivors: list[int]
) -> tuple[list[float], list[bool]]:
    """Wait for every surviving writer to recover. Return their outages, and whether each had a put in flight."""
    if setting.measure != "outage":
        return [], []
    max_wait_s = setting.election * GIVE_UP_ELECTIONS + 2 * setting.client_timeout
    deadline = time.monotonic() + max_wait_s
    outages: dict[int, float] = {}
    in_flight: dict[int, bool] = {}
    while time.monotonic() < deadline and len(outages) < len(survivors):
        await asyncio.sleep(0.1)
        outages = {}
        in_flight = dict.fromkeys(survivors, False)
        for put in writers.read(folder / "puts", on_file):
            if put.writer in survivors and put.start < at < put.end:
                in_flight[put.writer] = True
            if put.writer in survivors and put.done and put.start >= at:
                outages.setdefault(put.writer, put.end - at)
    return [outages.get(i, max_wait_s) for i in survivors], [in_flight.get(i, False) for i in survivors]


def _on_file(folder: Path) -> int:
    """Return the size of the put log. Puts now in flight will be logged after this offset."""
    path = folder / "puts"
    return path.stat().st_size if path.exists() else 0


async def _follower_killed(
    group: EtcdProcesses, setting: Setting, victim: int, term: int, folder: Path
) -> Trial:
    """Kill and restart a follower, and record whether either event changed the term."""
    log_offset = _on_file(folder)
    fault_time = group.signal_kill(victim)
    survivors = [i for i in range(setting.members) if i != victim]
    outages, in_flight = await _outages(setting, folder, log_offset, fault_time, survivors)
    await asyncio.sleep(max(0.0, fault_time + 2 * setting.election - time.monotonic()))
    statuses = await group.standings(survivors)
    term_increase = max((s.term for s in statuses.values()), default=term) - term
    await group.kill(victim)
    await group.start_member(victim)
    _, final_term = await (agreed(group, setting) if setting.measure == "outage" else group.settled())
    return Trial(None, max(term_increase, final_term - term), None, outages, in_flight)
