"""Property tests of Raft's safety guarantees (Raft paper, figure 3) under network and process faults."""

from __future__ import annotations

import random

from hypothesis import given, settings
from hypothesis import strategies as st
from unreliable_network import UnreliableNetwork

from meshlab.simulate.raft.messages import ChangeKind
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.state import RaftRole

RAFT_SETTINGS = st.builds(
    RaftSettings,
    election=st.just(5),
    heartbeat=st.just(1),
    prevote=st.booleans(),
    check_quorum=st.booleans(),
    max_inflight=st.sampled_from([1, 256]),
    max_message=st.sampled_from([1, 2**64 - 1]),
    max_committed=st.sampled_from([40, 2**64 - 1]),
    step_down_on_removal=st.booleans(),
)
MAX_RECOVERY_TICKS = 1_000
"""Elections are random: without PreVote, 15 of 1,500 two-member groups had no new commit after 40 ticks."""
hypothesis_settings = settings(max_examples=20, deadline=None)


def run_random_steps(network: UnreliableNetwork, seed: int, steps: int, *, changing: bool) -> None:
    """Run mostly ticks and deliveries, with occasional crashes, partitions and membership changes."""
    rng = random.Random(seed)
    network.elect(1)
    member_ids = list(network.hosts)
    for _ in range(steps):
        target = rng.choice(member_ids)
        roll = rng.random()
        if roll < 0.55:
            network.deliver(rng.randrange(10**6), duplicate=rng.random() < 0.1)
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
        elif roll < 0.97 and network.in_flight:
            del network.in_flight[rng.randrange(len(network.in_flight))]
        elif roll < 0.98:
            network.cut.add((target, rng.choice(member_ids)))
        elif roll < 0.985:
            network.cut.clear()
        elif changing:
            change_kind = rng.choice([ChangeKind.ADD, ChangeKind.ADD, ChangeKind.LEARNER, ChangeKind.REMOVE])
            network.change(target, rng.choice(member_ids), change_kind, rng.random() < 0.3)
    network.check()


@hypothesis_settings
@given(RAFT_SETTINGS, st.integers(1, 5), st.integers(0, 2**32))
def test_safety_with_fixed_membership(rules: RaftSettings, members: int, seed: int) -> None:
    run_random_steps(UnreliableNetwork(members, rules, seed), seed, 900, changing=False)


@hypothesis_settings
@given(RAFT_SETTINGS, st.integers(1, 4), st.integers(0, 2**32))
def test_safety_with_membership_changes(rules: RaftSettings, members: int, seed: int) -> None:
    run_random_steps(UnreliableNetwork(members, rules, seed), seed, 900, changing=True)


@hypothesis_settings
@given(RAFT_SETTINGS, st.integers(1, 5), st.integers(0, 2**32))
def test_group_commits_again_after_faults_end(rules: RaftSettings, members: int, seed: int) -> None:
    network = UnreliableNetwork(members, rules, seed)
    run_random_steps(network, seed, 500, changing=False)
    network.cut.clear()
    for member_id in network.hosts:
        network.start(member_id)
    before = max(network.committed, default=2)
    for tick in range(MAX_RECOVERY_TICKS):
        if tick >= 40 and max(network.committed, default=2) > before:
            break
        for member_id in network.hosts:
            network.tick(member_id)
        while network.in_flight:
            network.deliver(0)
        for member_id, host in network.hosts.items():
            if host.node is not None and host.node.member.role is RaftRole.LEADER:
                network.propose(member_id)
    network.check()
    assert max(network.committed) > before
    applied = {host.applied for member_id, host in network.hosts.items() if member_id <= members}
    assert max(applied) - min(applied) <= 2
