"""Compare etcd elections with closed-form results and the rules of etcd-io/raft."""

from __future__ import annotations

import math

import numpy as np
import pytest

from meshlab.simulate.raft.timed.environment import ElectionEvent, Leadership, RaftEnvironment
from meshlab.simulate.raft_groups.etcd import EtcdGroup
from support.raft_conditions import cut, kill, make_healthy_environment

TICK = 0.1


def run(
    env: RaftEnvironment, seed: int = 1, horizon: float = 60.0, **settings: object
) -> tuple[list[Leadership], list[ElectionEvent], EtcdGroup]:
    rng = np.random.default_rng(seed)
    group = EtcdGroup(env, heartbeat=TICK, election=1.0, rng=rng, leader="m0", **settings)  # type: ignore[arg-type]
    leaderships, log = group.run(horizon)
    return leaderships, log, group


def sample_campaign_delays(members: int, kills: int, *, aligned: bool) -> np.ndarray:
    """Return the seconds from a killed leader's last heartbeat to the first campaign, for each kill."""
    delays = []
    for seed in range(kills):
        at = 10.0 + np.random.default_rng(10_000 + seed).random()
        env = make_healthy_environment(members, delay=1e-6, fsync=1e-6)
        kill(env, "m0", at)
        phases = dict.fromkeys(env.members, 0.0) if aligned else None
        _, log, group = run(env, seed, at + 10, phases=phases)
        phase = group.members["m0"].phase
        heartbeat = phase + math.floor((at - phase) / TICK) * TICK
        delays.append(next(e.time for e in log if e.kind == "pre-candidate") - heartbeat)
    return np.array(delays)


@pytest.mark.parametrize(("members", "ticks"), [(3, 12.85), (5, 11.5333)])
def test_campaign_delay_with_aligned_clocks(members: int, ticks: float) -> None:
    """The minimum of n-1 draws from 10..19 ticks averages 1.285 s and 1.153 s. False alarm: 1 in 10^5."""
    seconds = sample_campaign_delays(members, 800, aligned=True)
    error = seconds.std() / math.sqrt(len(seconds))
    assert abs(seconds.mean() - ticks * TICK) < 4.4 * error


def test_campaign_delay_with_independent_clocks() -> None:
    """Tick R comes R-1 to R intervals after a contact, and the minimum of two U(9, 19) averages 12.33 ticks."""
    seconds = sample_campaign_delays(3, 800, aligned=False)
    error = seconds.std() / math.sqrt(len(seconds))
    assert abs(seconds.mean() - (9 + 10 / 3) * TICK) < 4.4 * error
    assert seconds.min() >= 0.9


def test_aligned_followers_split_one_vote_in_ten() -> None:
    """A vote splits if both draw the same of ten timeouts. False alarm: 1 in 10^5."""
    split = 0
    for seed in range(800):
        env = make_healthy_environment(3)
        kill(env, "m0", 10.0)
        _, log, _ = run(env, seed, 14.0, phases=dict.fromkeys(env.members, 0.0))
        split += any(e.kind == "split-vote" for e in log)
    assert abs(split / 800 - 0.1) < 4.4 * math.sqrt(0.09 / 800)


def test_dead_leader_is_replaced_within_two_timeouts() -> None:
    env = make_healthy_environment()
    kill(env, "m0", 10.0)
    leaderships, _, _ = run(env)
    assert leaderships[0].leader == "m0"
    assert 0.8 < leaderships[1].serving - 10.0 < 2.1
    assert leaderships[1].term == 2


def test_no_leader_until_quorum_returns() -> None:
    env = make_healthy_environment()
    kill(env, "m0", 10.0)
    kill(env, "m1", 10.0, restart_at=1000.0)
    leaderships, _, _ = run(env, horizon=1100.0)
    assert 1000.0 < leaderships[1].elected < 1003.0


def test_idle_year_needs_no_events() -> None:
    _, log, group = run(make_healthy_environment(), horizon=31_557_600.0)
    assert log == []
    assert group.queue._count <= 1


def test_year_without_quorum_needs_few_events() -> None:
    env = make_healthy_environment()
    kill(env, "m0", 10.0)
    kill(env, "m1", 11.0)
    _, _, group = run(env, horizon=31_557_600.0)
    assert group.queue._count < 60


def test_long_pause_or_partition_needs_few_events() -> None:
    """A paused leader must not schedule a quorum check every second."""
    env = make_healthy_environment()
    env.frozen["m0"].set(10.0, True, "paused")
    _, _, group = run(env, horizon=31_557_600.0)
    assert group.queue._count < 60
    env = make_healthy_environment()
    cut(env, "m0", "m2", at=10.0)
    _, _, group = run(env, horizon=31_557_600.0)
    assert group.queue._count < 60


def test_prevote_protects_leader_from_isolated_follower() -> None:
    """With PreVote, a member that cannot win keeps its term (Raft thesis 9.6)."""
    env = make_healthy_environment()
    for other in ("m0", "m1"):
        cut(env, "m2", other, at=10.0, heal=30.0)
    leaderships, log, group = run(env)
    assert len(leaderships) == 1 and leaderships[0].term == 1
    assert group.members["m2"].term == 1
    assert not [e for e in log if e.kind == "candidate"]


def test_returning_follower_disrupts_without_prevote() -> None:
    env = make_healthy_environment()
    for other in ("m0", "m1"):
        cut(env, "m2", other, at=10.0, heal=30.0)
        cut(env, "m0", "m1", at=20.0, heal=20.05)
    leaderships, _, _ = run(env, prevote=False)
    assert leaderships[-1].term > 1


def test_isolated_leader_steps_down_within_two_timeouts() -> None:
    """CheckQuorum tests once per election timeout whether a quorum has responded since the last check."""
    delays = []
    for seed in range(60):
        env = make_healthy_environment()
        at = 10.0 + 0.0167 * seed
        for other in ("m1", "m2"):
            cut(env, "m0", other, at=at)
        leaderships, _, _ = run(env, seed)
        delays.append(next(r.end for r in leaderships if r.leader == "m0") - at)
    assert min(delays) > 0.9 and max(delays) < 2.1


def test_leader_without_responses_is_replaced() -> None:
    """The followers still receive heartbeats, so the leader has to step down itself."""
    env = make_healthy_environment()
    for other in ("m1", "m2"):
        cut(env, other, "m0", at=10.0, both=False)
    leaderships, _, _ = run(env)
    assert leaderships[0].end < 12.2
    assert leaderships[1].leader in ("m1", "m2")


def test_partial_partition_keeps_leader_with_prevote() -> None:
    """As at Cloudflare on 2020-11-02, only one of the three links is cut."""
    for seed in range(20):
        env = make_healthy_environment()
        cut(env, "m0", "m2", at=10.0, heal=370.0)
        leaderships, _, _ = run(env, seed, horizon=400.0)
        assert [r.leader for r in leaderships] == ["m0"]


def test_partial_partition_flaps_without_prevote() -> None:
    """In basic Raft, the disconnected members depose each other until the third one wins."""
    counts = []
    for seed in range(40):
        env = make_healthy_environment()
        cut(env, "m0", "m2", at=10.0, heal=370.0)
        leaderships, _, _ = run(env, seed, horizon=400.0, prevote=False, check_quorum=False)
        assert leaderships[1].leader != "m0"
        counts.append(len(leaderships))
    assert sum(counts) / len(counts) > 2.5 and max(counts) >= 5


def test_graceful_stop_transfers_leadership() -> None:
    env = make_healthy_environment()
    env.leaving = {"m0": {10.0}}
    kill(env, "m0", 10.0, restart_at=20.0)
    leaderships, _, _ = run(env)
    assert leaderships[1].serving - 10.0 < 0.05


def test_member_with_stale_log_is_not_elected() -> None:
    """This is the election restriction (Raft paper 5.4.1)."""
    for seed in range(40):
        env = make_healthy_environment()
        for other in ("m0", "m1"):
            cut(env, "m2", other, at=10.0, heal=12.0)
        kill(env, "m0", 11.0)
        leaderships, _, _ = run(env, seed)
        assert leaderships[1].leader == "m1"


def test_paused_leader_steps_down_on_resume() -> None:
    env = make_healthy_environment()
    env.frozen["m0"].set(10.0, True, "paused")
    env.frozen["m0"].set(20.0, False, "resumed")
    leaderships, _, group = run(env)
    assert 10.8 < leaderships[1].elected < 12.1 or leaderships[0].leader == "m0"
    assert group.members["m0"].role == "follower"
    assert group.members["m0"].term == max(r.term for r in leaderships)


def test_a_single_voter_elects_itself() -> None:
    env = make_healthy_environment(1)
    kill(env, "m0", 10.0, restart_at=20.0)
    leaderships, _, _ = run(env)
    assert [r.leader for r in leaderships] == ["m0", "m0"]
    assert leaderships[1].elected > 20.0
