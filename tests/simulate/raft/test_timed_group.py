"""Raft behaviour that depends on clocks, disks and links."""

from __future__ import annotations

import math

import numpy as np
import pytest

from meshlab.simulate.raft.messages import MessageType, RaftEntry, RaftMessage
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft.timed.timed_group import TimedGroup
from meshlab.simulate.tracks import Track

RAFT_SETTINGS = RaftSettings(
    election=10, prevote=True, check_quorum=True, max_inflight=512, step_down_on_removal=True
)


def make_environment(members: int = 3, delay: float = 1e-3, fsync: float = 2e-3) -> RaftEnvironment:
    names = tuple(f"m{i}" for i in range(members))
    return RaftEnvironment(
        members=names,
        running={m: Track(True) for m in names},
        frozen={m: Track(False) for m in names},
        flows={(a, b): Track(True) for a in names for b in names if a != b},
        delay=lambda a, b, time: delay,
        fsync=lambda member: fsync,
    )


def make_group(
    environment: RaftEnvironment,
    seed: int = 1,
    *,
    fast_forward: int = 0,
) -> TimedGroup:
    rng = np.random.default_rng(seed)
    return TimedGroup(
        environment,
        RAFT_SETTINGS,
        0.1,
        rng,
        leader="m0",
        fast_forward=fast_forward,
    )


def kill(environment: RaftEnvironment, member: str, start: float, end: float = math.inf) -> None:
    environment.running[member].set(start, False, "killed")
    if end < math.inf:
        environment.running[member].set(end, True, "back")


def propose_at(group: TimedGroup, member: str, time: float, latencies: list[float]) -> None:
    """Propose an entry at `time`, and record how long the leader takes to apply it."""
    host = group.members[member]

    def propose(now: float) -> None:
        group.step(
            host, RaftMessage(MessageType.PROP, sender=host.member_id, entries=(RaftEntry(0, 0, b"x"),)), now
        )
        index = host.member.log.last_index

        def poll(later: float) -> None:
            if host.applied >= index:
                latencies.append(later - now)
            else:
                group.queue.add(later + 1e-4, poll)

        poll(now)

    group.queue.add(time, propose)


def test_leader_and_follower_write_in_parallel() -> None:
    """The latency is max(leader's write, round trip + follower's write)."""
    latencies: list[float] = []
    group = make_group(make_environment(delay=1e-3, fsync=2e-3))
    propose_at(group, "m0", 5.0, latencies)
    group.run(6.0)
    assert latencies == [pytest.approx(0.004, abs=2e-4)]


def test_proposals_during_write_are_batched() -> None:
    """Ten entries proposed during one write need two writes, not ten."""
    latencies: list[float] = []
    group = make_group(make_environment(delay=1e-3, fsync=10e-3))
    for position in range(10):
        propose_at(group, "m0", 5.0 + 1e-3 * position / 2, latencies)
    group.run(6.0)
    assert len(latencies) == 10
    assert max(latencies) < 0.035


def test_promoted_member_votes_after_commit() -> None:
    environment = make_environment()
    environment.voting["m2"] = Track(False, "just joined")
    environment.voting["m2"].set(10.0, True, "promoted")
    environment = RaftEnvironment(
        environment.members,
        environment.running,
        environment.frozen,
        environment.flows,
        environment.delay,
        environment.fsync,
        environment.voting,
    )
    kill(environment, "m1", 12.0)
    group = make_group(environment)
    assert group.members["m0"].member.configuration.voters.incoming == {1, 2}
    leaderships, _ = group.run(20.0)
    assert [host.member.configuration.voters.incoming for host in group.hosts.values()] == [{1, 2, 3}] * 3
    assert [leadership.leader for leadership in leaderships] == ["m0"] and math.isinf(leaderships[0].end)


def test_learner_never_campaigns() -> None:
    environment = make_environment()
    for member in ("m1", "m2"):
        environment.voting[member] = Track(False, "just joined")
    environment = RaftEnvironment(
        environment.members,
        environment.running,
        environment.frozen,
        environment.flows,
        environment.delay,
        environment.fsync,
        environment.voting,
    )
    kill(environment, "m0", 5.0)
    leaderships, log = make_group(environment).run(10_000.0)
    assert len(leaderships) == 1 and not [e for e in log if e.kind == "candidate"]


def test_lagging_follower_catches_up() -> None:
    """m2 is down for 1000 s, while a flapping link makes the log grow."""
    environment = make_environment()
    kill(environment, "m2", 100.0, 1100.0)
    for start in range(200, 1000, 100):
        environment.flows["m1", "m0"].set(float(start), False, "cut")
        environment.flows["m1", "m0"].set(start + 0.05, True, "healed")
    group = make_group(environment)
    group.run(1200.0)
    last_indices = {host.member.log.last_index for host in group.hosts.values()}
    assert len(last_indices) == 1
    assert {host.applied for host in group.hosts.values()} == last_indices


def test_messages_on_a_link_stay_in_order() -> None:
    """As with TCP, variable delays do not reorder messages."""
    rng = np.random.default_rng(3)
    environment = make_environment()
    environment.delay = lambda a, b, time: float(rng.exponential(0.02))
    group = make_group(environment)
    arrived: list[tuple[int, int, float]] = []
    latencies: list[float] = []
    for position in range(50):
        propose_at(group, "m0", 5.0 + 1e-3 * position, latencies)
    step = group.step

    def record_step(host: object, message: RaftMessage, now: float) -> None:
        if message.kind is MessageType.APP and message.to == 2 and message.entries:
            arrived.append((message.entries[0].index, message.to, now))
        step(host, message, now)  # type: ignore[arg-type]

    group.step = record_step  # type: ignore[method-assign]
    group.run(8.0)
    assert len(latencies) == 50
    assert [index for index, _, _ in arrived] == sorted(index for index, _, _ in arrived)


def test_paused_member_receives_backlog_on_resume() -> None:
    """The kernel buffers messages during SIGSTOP, so a stale leader learns the new term on SIGCONT."""
    environment = make_environment()
    environment.frozen["m0"].set(10.0, True, "paused")
    environment.frozen["m0"].set(20.0, False, "resumed")
    leaderships, _ = make_group(environment).run(30.0)
    assert leaderships[0].leader == "m0" or leaderships[1].leader == "m0"
    assert next(leadership.end for leadership in leaderships if leadership.leader == "m0") == pytest.approx(
        20.0, abs=1e-6
    )


def test_slow_responses_still_count_for_quorum() -> None:
    """The round trip is longer than a tick but shorter than the election timeout."""
    environment = make_environment(delay=0.2)
    for start in range(10, 50, 10):
        environment.flows["m0", "m1"].set(float(start), False, "cut")
        environment.flows["m0", "m1"].set(start + 0.3, True, "healed")
    leaderships, _ = make_group(environment).run(60.0)
    assert len(leaderships) == 1


def test_leader_steps_down_without_responses() -> None:
    environment = make_environment()
    for other in ("m1", "m2"):
        environment.flows[other, "m0"].set(10.0, False, "cut")
    leaderships, log = make_group(environment).run(20.0)
    assert 10.9 < leaderships[0].end < 12.1
    assert any(e.kind == "step-down" and e.member == "m0" for e in log)


def test_same_seed_gives_same_history() -> None:
    def run_once() -> object:
        environment = make_environment(5)
        kill(environment, "m0", 10.0, 40.0)
        kill(environment, "m1", 30.0)
        return make_group(environment, 7, fast_forward=8).run(60.0)

    assert run_once() == run_once()
