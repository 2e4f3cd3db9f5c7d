"""Inject faults into real etcd processes and measure failover times and client outages."""

import asyncio
import platform
import random
import time
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from meshlab.validation.etcd import disk_stall, writers
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.experiment import CannotValidate, Experiment

STALL_SIGNAL_DELAY_S = 0.01
"""The wait between signalling a disk stall and sending the put that triggers it."""
STALLED_PUT_TIMEOUT_FRACTION = 0.3
"""A put that takes this fraction of an election timeout has hit the stall. No election finishes that fast."""
MAX_ELECTION_TIMEOUTS = 15
"""A cluster without a leader after this many election timeouts counts as unrecovered."""


@dataclass(frozen=True)
class EtcdTrial:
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
    """

    leader_after: float | None
    terms: int
    stepped_down_after: float | None = None
    outages: list[float] = field(default_factory=list)


def check_fault_supported(experiment: Experiment) -> None:
    """Raise `CannotValidate` if the experiment's fault cannot be injected on this host."""
    if experiment.fault == "disk-stall" and not disk_stall.is_supported():
        raise CannotValidate(
            "disk-stall uses seccomp user notification, which needs Linux 5.5 or later on x86_64 or aarch64; this is "
            f"{platform.system()} {platform.release()} on {platform.machine()}. Use --fault pause to freeze the whole "
            "member instead"
        )


async def run_trials(experiment: Experiment, folder: Path) -> AsyncIterator[EtcdTrial]:
    """Start the cluster and yield one trial per repeat. The cluster is always stopped afterwards."""
    check_fault_supported(experiment)
    rng = random.Random(experiment.seed)
    group = EtcdProcesses(experiment, folder)
    try:
        await group.start([rng.random() * experiment.heartbeat for _ in range(experiment.members)])
        if experiment.measure == "outage":
            await _start_writers(group, experiment, folder)
        for _ in range(experiment.repeats):
            yield await _run_trial(group, experiment, rng, folder)
    finally:
        await group.close()


async def _start_writers(group: EtcdProcesses, experiment: Experiment, folder: Path) -> None:
    targets = [group.client_address(i) for i in range(experiment.members)]
    config = writers.WritersConfig(targets, str(folder / "puts"), experiment.client_timeout)
    await group.processes.spawn("writers", writers.build_command(config), log=folder / "writers.log")
    members = range(experiment.members)
    successes = await writers.wait_for_successes(folder / "puts", 0, members, 0.0, time.monotonic() + 30)
    if len(successes) < len(members):
        raise CannotValidate(f"clients cannot write to etcd: see {folder / 'writers.log'}")


async def _wait_until_stable(group: EtcdProcesses, experiment: Experiment) -> tuple[int, int]:
    """Wait until the cluster has been stable for a few heartbeats. Return (leader, term)."""
    if experiment.measure == "outage":  # Indices keep changing under load, so compare only leaders and terms.
        return await wait_for_leader_agreement(group, experiment)
    leader = await group.wait_until_settled()
    await asyncio.sleep(3 * experiment.heartbeat)
    return leader


async def wait_for_leader_agreement(
    group: EtcdProcesses, experiment: Experiment, deadline_s: float = 60.0
) -> tuple[int, int]:
    deadline = time.monotonic() + deadline_s
    while time.monotonic() < deadline:
        statuses = await group.fetch_statuses(range(experiment.members))
        if len(statuses) == experiment.members and len({(s.leader, s.term) for s in statuses.values()}) == 1:
            leader = next((i for i, s in statuses.items() if s.is_leader), None)
            if leader is not None:
                await asyncio.sleep(max(1.0, 3 * experiment.heartbeat))
                return leader, statuses[leader].term
        await asyncio.sleep(0.05)
    raise CannotValidate(f"etcd did not agree on a leader within {deadline_s:g} s")


async def _run_trial(
    group: EtcdProcesses, experiment: Experiment, rng: random.Random, folder: Path
) -> EtcdTrial:
    leader, term = await _wait_until_stable(group, experiment)
    await asyncio.sleep(rng.random() * experiment.election)  # Randomize the phase of quorum checks.
    followers = [i for i in range(experiment.members) if i != leader]
    if experiment.fault == "kill-follower":
        return await _run_follower_trial(group, experiment, rng.choice(followers), term, folder)
    log_offset = writers.get_log_offset(folder / "puts")
    fault_time = await _inject_fault(group, experiment, leader, followers)
    deadline = fault_time + MAX_ELECTION_TIMEOUTS * experiment.election
    step_down_task = asyncio.create_task(_wait_for_step_down(group, experiment, leader, deadline))
    try:
        # The result is (new leader, its status, time), or None on timeout.
        election = await group.wait_for_leader(followers, deadline)
        stepped_down_at = await step_down_task if experiment.fault.startswith("partition") else None
        term_increase = (
            await wait_for_new_term(group, election[0], term) - term if election is not None else 0
        )
        outages = await _measure_outages(experiment, folder, log_offset, fault_time, followers)
    finally:
        step_down_task.cancel()
        await _revert_fault(group, experiment, leader, rng)
    leader_after = election[2] - fault_time if election is not None else None
    stepped_down_after = None if stepped_down_at is None else stepped_down_at - fault_time
    return EtcdTrial(leader_after, term_increase, stepped_down_after, outages)


async def wait_for_new_term(group: EtcdProcesses, leader: int, old_term: int, deadline_s: float = 5.0) -> int:
    """Return a new leader's term. etcd reports it only after applying that term's first entry."""
    deadline = time.monotonic() + deadline_s
    while time.monotonic() < deadline:
        status = (await group.fetch_statuses([leader])).get(leader)
        if status is not None and status.term > old_term:
            return status.term
        await asyncio.sleep(0.02)
    return old_term


async def _inject_fault(
    group: EtcdProcesses, experiment: Experiment, leader: int, followers: Iterable[int]
) -> float:
    if experiment.fault == "kill":
        return group.signal_kill(leader)
    if experiment.fault == "disk-stall":
        return await _stall_leader_disk(group, leader)
    fault_time = time.monotonic()
    if experiment.fault == "pause":
        await group.pause(leader)
    else:
        directions = [(leader, other) for other in followers]
        if experiment.fault == "partition":
            directions += [(b, a) for a, b in directions]
        group.block_links(directions)
    return fault_time


async def _stall_leader_disk(group: EtcdProcesses, leader: int) -> float:
    """Stall the leader's disk and write to it, since an idle leader does not notice a stall.

    Return the start time of the first put that times out. Earlier puts preceded the stall.
    """
    group.stall_disk(leader)
    await asyncio.sleep(STALL_SIGNAL_DELAY_S)
    while True:
        fault_time = time.monotonic()
        if not await group.get_client(leader).put(
            b"stall", b"v", STALLED_PUT_TIMEOUT_FRACTION * group.experiment.election
        ):
            return fault_time


async def _revert_fault(
    group: EtcdProcesses, experiment: Experiment, leader: int, rng: random.Random
) -> None:
    if experiment.fault == "kill":
        await group.kill(leader)  # Waits for the process to exit.
        # A member's ticks are aligned to its start. A fixed restart delay would synchronize the members' ticks,
        # and they would campaign simultaneously more often than in a real cluster.
        await asyncio.sleep(rng.random() * experiment.heartbeat)
        await group.start_member(leader)
    elif experiment.fault == "pause":
        await group.resume(leader)
    elif experiment.fault == "disk-stall":
        group.release_disk(leader)
    elif group.network is not None:
        group.restore_links()


async def _wait_for_step_down(
    group: EtcdProcesses, experiment: Experiment, leader: int, deadline: float
) -> float | None:
    if not experiment.fault.startswith("partition"):
        return None
    while time.monotonic() < deadline:
        statuses = await group.fetch_statuses([leader])
        if leader in statuses and not statuses[leader].is_leader:
            return time.monotonic()
        await asyncio.sleep(experiment.poll)
    return None


async def _measure_outages(
    experiment: Experiment, folder: Path, log_offset: int, fault_time: float, survivors: list[int]
) -> list[float]:
    """Wait for every surviving writer to recover, and return their outages."""
    if experiment.measure != "outage":
        return []
    max_wait_s = experiment.election * MAX_ELECTION_TIMEOUTS + 2 * experiment.client_timeout
    deadline = time.monotonic() + max_wait_s
    successes = await writers.wait_for_successes(folder / "puts", log_offset, survivors, fault_time, deadline)
    return [successes.get(i, fault_time + max_wait_s) - fault_time for i in survivors]


async def _run_follower_trial(
    group: EtcdProcesses, experiment: Experiment, follower: int, term: int, folder: Path
) -> EtcdTrial:
    """Kill and restart a follower, and record whether either event changed the term."""
    log_offset = writers.get_log_offset(folder / "puts")
    fault_time = group.signal_kill(follower)
    survivors = [i for i in range(experiment.members) if i != follower]
    outages = await _measure_outages(experiment, folder, log_offset, fault_time, survivors)
    await asyncio.sleep(max(0.0, fault_time + 2 * experiment.election - time.monotonic()))
    statuses = await group.fetch_statuses(survivors)
    term_increase = max((s.term for s in statuses.values()), default=term) - term
    await group.kill(follower)
    await group.start_member(follower)
    _, final_term = await (
        wait_for_leader_agreement(group, experiment)
        if experiment.measure == "outage"
        else group.wait_until_settled()
    )
    return EtcdTrial(None, max(term_increase, final_term - term), None, outages)
