"""Property tests of Raft's safety guarantees (Raft paper, figure 3) under network and process faults."""

from __future__ import annotations

import random

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from wild_network import WildNetwork

from meshlab.simulate.raft.messages import ChangeKind
from meshlab.simulate.raft.settings import Settings
from meshlab.simulate.raft.state import Role

RULES = st.builds(
    Settings,
    election=st.just(5),
    heartbeat=st.just(1),
    prevote=st.booleans(),
    check_quorum=st.booleans(),
    max_inflight=st.sampled_from([1, 256]),
    max_message=st.sampled_from([1, 2**64 - 1]),
    max_committed=st.sampled_from([40, 2**64 - 1]),
    step_down_on_removal=st.booleans(),
)
PATIENCE_TICKS = 1_000
"""Elections are random: without PreVote, 15 of 1,500 two-member groups had no new commit after 40 ticks."""
CASES = settings(max_examples=20, deadline=None, suppress_health_check=[HealthCheck.too_slow])


def storm(network: WildNetwork, seed: int, deeds: int, *, changing: bool) -> None:
    """Run mostly ticks and deliveries, with occasional crashes, partitions and membership changes."""
    rng = random.Random(seed)
    network.settle(1)
    member_ids = list(network.hosts)
    for _ in range(deeds):
        target = rng.choice(member_ids)
        roll = rng.random()
        if roll < 0.55:
            network.deliver(rng.randrange(10**6), keep=rng.random() < 0.1)
        elif roll < 0.85:
            network.tick(target)
        elif roll < 0.89:
            network.propose(target)
        elif roll < 0.90:
            network.transfer(target, rng.choice(member_ids))
        elif roll < 0.91:
            network.compact(target)
        elif roll < 0.93:
            network.crash(target)
        elif roll < 0.96:
            network.start(target)
        elif roll < 0.97 and network.flying:
            del network.flying[rng.randrange(len(network.flying))]
        elif roll < 0.98:
            network.cut.add((target, rng.choice(member_ids)))
        elif roll < 0.985:
            network.cut.clear()
        elif changing:
            change_kind = rng.choice([ChangeKind.ADD, ChangeKind.ADD, ChangeKind.LEARNER, ChangeKind.REMOVE])
            network.change(target, rng.choice(member_ids), change_kind, rng.random() < 0.3)
    network.check()


@CASES
@given(RULES, st.integers(1, 5), st.integers(0, 2**32))
def test_one_leader_a_term_logs_match_and_nothing_committed_is_lost(
    rules: Settings, members: int, seed: int
) -> None:
    storm(WildNetwork(members, rules, seed), seed, 900, changing=False)


@CASES
@given(RULES, st.integers(1, 4), st.integers(0, 2**32))
def test_the_same_while_members_come_and_go(rules: Settings, members: int, seed: int) -> None:
    storm(WildNetwork(members, rules, seed), seed, 900, changing=True)


@CASES
@given(RULES, st.integers(1, 5), st.integers(0, 2**32))
def test_after_any_storm_a_group_in_touch_elects_a_leader_and_commits(
    rules: Settings, members: int, seed: int
) -> None:
    network = WildNetwork(members, rules, seed)
    storm(network, seed, 500, changing=False)
    network.cut.clear()
    for member_id in network.hosts:
        network.start(member_id)
    before = max(network.committed, default=2)
    for tick in range(PATIENCE_TICKS):
        if tick >= 40 and max(network.committed, default=2) > before:
            break
        for member_id in network.hosts:
            network.tick(member_id)
        while network.flying:
            network.deliver(0)
        for member_id, host in network.hosts.items():
            if host.node is not None and host.node.member.role is Role.LEADER:
                network.propose(member_id)
    network.check()
    assert max(network.committed) > before
    applied = {host.applied for member_id, host in network.hosts.items() if member_id <= members}
    assert max(applied) - min(applied) <= 2
