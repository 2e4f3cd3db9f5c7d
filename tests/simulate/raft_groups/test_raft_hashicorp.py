"""Compare hashicorp/raft elections with closed-form results. Each test runs on both implementations."""

from __future__ import annotations

import math

import numpy as np
import pytest

from fakes.timer_group import TimerGroup
from meshlab.base.distribution import Distribution
from meshlab.simulate.raft.timed.environment import ElectionEvent, Leadership, RaftEnvironment
from meshlab.simulate.raft_groups.hashicorp import HashicorpGroup
from meshlab.simulate.tracks import Track
from support.raft_conditions import cut, kill, make_healthy_environment

Engine = type[HashicorpGroup] | type[TimerGroup]

pytestmark = pytest.mark.parametrize("engine", [HashicorpGroup, TimerGroup])


def run(
    engine: Engine, env: RaftEnvironment, seed: int = 1, horizon: float = 200.0, **settings: object
) -> tuple[list[Leadership], list[ElectionEvent], HashicorpGroup | TimerGroup]:
    group = engine(
        env, heartbeat=5.0, election=5.0, lease=2.5, rng=np.random.default_rng(seed), leader="m0",
        reconnect=Distribution.uniform(0.0, 2.5), **settings,  # type: ignore[arg-type]
    )  # fmt: skip
    leaderships, log = group.run(horizon)
    return leaderships, log, group


def sample_failovers(engine: Engine, kills: int) -> tuple[np.ndarray, np.ndarray]:
    detected = []
    elected = []
    for seed in range(kills):
        env = make_healthy_environment()
        kill(env, "m0", 100.0)
        leaderships, log, _ = run(engine, env, seed, 200.0)
        detected.append(next(e.time for e in log if e.kind == "heartbeat-timeout") - 100.0)
        elected.append(leaderships[1].elected - 100.0)
    return np.array(detected), np.array(elected)


def compute_residual_survival(p: np.ndarray) -> np.ndarray:
    """Return P(remaining time > p) for a running U(5, 10) timer: linear up to 5, then quadratic."""
    late = (10 - p) ** 2 / 75
    return np.where(p < 5, 1 - p / 7.5, late)


def test_detection_takes_timeout_plus_residual_timer(engine: Engine) -> None:
    """Contact does not reset the timer, so detection takes 5 s plus the shorter of two residual times."""
    detected, _ = sample_failovers(engine, 800)
    grid = np.linspace(0, 10, 20001)
    expected = 5 + float(np.trapezoid(compute_residual_survival(grid) ** 2, grid))
    assert abs(detected.mean() - expected) < 4.4 * detected.std() / math.sqrt(800)
    assert detected.min() >= 5.0


def test_election_waits_for_both_survivors(engine: Engine) -> None:
    """A voter that knows a leader rejects, so the election takes 5 s plus the longer residual, about 10.3 s."""
    _, elected = sample_failovers(engine, 800)
    grid = np.linspace(0, 10, 20001)
    expected = 5 + float(np.trapezoid(1 - (1 - compute_residual_survival(grid)) ** 2, grid))
    assert abs(expected - 10.26) < 0.01
    assert abs(elected.mean() - expected) < 4.4 * elected.std() / math.sqrt(800) + 0.02


def test_isolated_leader_steps_down_at_lease_expiry(engine: Engine) -> None:
    env = make_healthy_environment()
    for other in ("m1", "m2"):
        cut(env, "m0", other, at=50.0)
    leaderships, _, _ = run(engine, env)
    assert abs(leaderships[0].end - 52.5) < 0.1
    assert leaderships[1].elected > 55.0


def test_first_election_uses_tripled_timeouts(engine: Engine) -> None:
    """After a full restart, the election starts at the earliest of three U(15, 30) timers."""
    for seed in range(30):
        env = make_healthy_environment()
        for member in env.members:
            kill(env, member, 50.0, restart_at=60.0)
        leaderships, _, _ = run(engine, env, seed)
        assert 15.0 < leaderships[1].elected - 60.0 < 30.2


def test_losing_only_voter_loses_quorum(
    engine: Engine,
) -> None:
    """Autopilot keeps new members as non-voters for their first 10 s."""
    env = make_healthy_environment()
    for member in ("m1", "m2"):
        env.voting[member] = Track(False, "just joined")
    env = RaftEnvironment(env.members, env.running, env.frozen, env.flows, env.delay, env.fsync, env.voting)
    kill(env, "m0", 5.0)
    leaderships, _, _ = run(engine, env)
    assert len(leaderships) == 1


def test_graceful_stop_transfers_leadership(engine: Engine) -> None:
    env = make_healthy_environment()
    env.leaving = {"m0": {50.0}}
    kill(env, "m0", 50.0, restart_at=80.0)
    leaderships, _, _ = run(engine, env)
    assert leaderships[1].elected - 50.0 < 0.1


def test_returning_follower_does_not_depose_leader(engine: Engine) -> None:
    env = make_healthy_environment()
    for other in ("m0", "m1"):
        cut(env, "m2", other, at=50.0, heal=100.0)
    leaderships, _, group = run(engine, env)
    assert len(leaderships) == 1
    assert group.members["m2"].lead == "m0"


def test_recent_restart_delays_detection(engine: Engine) -> None:
    """The U(15, 30) startup timer keeps running after the member finds a leader."""
    settled = []
    fresh = []
    for seed in range(60):
        for gap, delays in ((90.0, settled), (8.0, fresh)):
            env = make_healthy_environment()
            kill(env, "m1", 50.0, restart_at=60.0)
            kill(env, "m0", 60.0 + gap)
            leaderships, _, _ = run(engine, env, seed)
            delays.append(leaderships[1].elected - 60.0 - gap)
    assert np.mean(settled) < 11.5
    assert np.mean(fresh) > 13.0 and max(fresh) > 20.0


def test_long_pause_or_partition_needs_few_events(engine: Engine) -> None:
    env = make_healthy_environment()
    env.frozen["m0"].set(50.0, True, "paused")
    _, _, group = run(engine, env, horizon=31_557_600.0)
    assert group.queue._count < 100
    env = make_healthy_environment()
    cut(env, "m0", "m2", at=50.0)
    _, _, group = run(engine, env, horizon=31_557_600.0)
    assert group.queue._count < 100
