"""Cross-check `HashicorpGroup` against the independent `TimerGroup`, and test rules specific to the latter.

test_raft_hashicorp.py has the cases that run on both.
"""

from __future__ import annotations

import numpy as np
import pytest

from fakes.timer_group import TimerGroup
from meshlab.base.distribution import Distribution
from meshlab.simulate.raft_groups.hashicorp import HashicorpGroup
from support.raft_conditions import kill, make_healthy_environment

KILLS = 250


def sample_failovers(
    engine: type[HashicorpGroup] | type[TimerGroup], members: int, prevote: bool
) -> np.ndarray:
    delays = []
    for seed in range(KILLS):
        env = make_healthy_environment(members)
        kill(env, "m0", 100.0)
        group = engine(
            env, heartbeat=5.0, election=5.0, lease=2.5, rng=np.random.default_rng(seed), leader="m0",
            prevote=prevote, commit_interval=Distribution.uniform(0.05, 0.1),
        )  # fmt: skip
        leaderships, _ = group.run(250.0)
        delays.append(leaderships[1].elected - 100.0)
    return np.array(delays)


@pytest.mark.parametrize(("members", "prevote"), [(3, True), (5, True), (3, False)])
def test_engines_have_same_failover_distribution(members: int, prevote: bool) -> None:
    """Two-sample Kolmogorov-Smirnov test with 250 samples each. False alarm: 1 in 10^4 per case."""
    from scipy.stats import ks_2samp

    actual, reference = (
        sample_failovers(engine, members, prevote) for engine in (HashicorpGroup, TimerGroup)
    )
    assert ks_2samp(actual, reference).pvalue > 1e-4


def test_paused_leader_steps_down_on_resume() -> None:
    """Its lease has expired, and the new leader's messages are waiting."""
    env = make_healthy_environment()
    env.frozen["m0"].set(50.0, True, "paused")
    env.frozen["m0"].set(100.0, False, "resumed")
    group = TimerGroup(env, heartbeat=5.0, election=5.0, lease=2.5, rng=np.random.default_rng(1), leader="m0")
    leaderships, _ = group.run(150.0)
    assert next(leadership.end for leadership in leaderships if leadership.leader == "m0") == pytest.approx(
        100.0, abs=0.01
    )
    assert group.members["m0"].lead in ("m1", "m2")


def test_voter_with_leader_rejects_explicitly() -> None:
    """hashicorp/raft replies "we have a leader" in any term, whereas etcd ignores the request."""
    from meshlab.simulate.raft.messages import MessageType, RaftMessage

    env = make_healthy_environment()
    group = TimerGroup(env, heartbeat=5.0, election=5.0, lease=2.5, rng=np.random.default_rng(1), leader="m0")
    voter = group.members["m1"].member
    voter.step(RaftMessage(MessageType.VOTE, to=2, sender=3, term=7, log_term=1, index=9))
    assert voter.term == 1
    assert [(m.kind, m.reject) for m in voter.outbox_after_write] == [(MessageType.VOTE_RESP, True)]
