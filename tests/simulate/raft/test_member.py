"""Member behaviour that the published traces do not cover: timeouts, proposals and settings."""

from __future__ import annotations

import random

import pytest
from unreliable_network import UnreliableNetwork

from meshlab.simulate.raft.log import RaftLog
from meshlab.simulate.raft.member import RaftMember
from meshlab.simulate.raft.messages import Membership, MessageType, RaftEntry, RaftMessage, RaftSnapshot
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.state import ProposalDropped, RaftRole
from meshlab.simulate.raft.storage import RaftStorage


def create_group(members: int = 3, **settings: object) -> UnreliableNetwork:
    """Return a group led by member 1, with no messages in flight."""
    network = UnreliableNetwork(members, RaftSettings(election=5, **settings), 1)  # type: ignore[arg-type]
    network.elect(1)
    return network


def get_member(network: UnreliableNetwork, member_id: int) -> RaftMember:
    node = network.hosts[member_id].node
    assert node is not None
    return node.member


def test_follower_campaigns_exactly_at_timeout() -> None:
    for timeout in (5, 9):
        follower = get_member(create_group(prevote=True), 2)
        follower.timeout = timeout
        for _ in range(timeout - 1):
            follower.tick()
        assert follower.role is RaftRole.FOLLOWER
        follower.tick()
        assert follower.role is RaftRole.PRE_CANDIDATE


def test_stalled_transfer_aborts_after_election_timeout() -> None:
    leader = get_member(create_group(), 1)
    leader.step(RaftMessage(MessageType.TRANSFER_LEADER, sender=3))
    with pytest.raises(ProposalDropped):
        leader.step(RaftMessage(MessageType.PROP, entries=(RaftEntry(0, 0, b"x"),)))
    for _ in range(5):
        leader.tick()
    leader.step(RaftMessage(MessageType.PROP, entries=(RaftEntry(0, 0, b"x"),)))
    assert leader.log.last_index == 4


def test_leaderless_follower_drops_proposals() -> None:
    follower = RaftMember(1, RaftSettings(), _bootstrap_storage(), lambda: 10)
    with pytest.raises(ProposalDropped):
        follower.step(RaftMessage(MessageType.PROP, entries=(RaftEntry(0, 0, b"x"),)))


def _bootstrap_storage() -> RaftStorage:
    storage = RaftStorage()
    storage.apply_snapshot(RaftSnapshot(2, 1, Membership((1, 2, 3))))
    return storage


@pytest.mark.parametrize(
    "settings",
    [
        {"election": 1, "heartbeat": 1},
        {"heartbeat": 0},
        {"max_inflight": 0},
        {"lease_reads": True},
    ],
)
def test_invalid_settings_are_rejected(settings: dict[str, object]) -> None:
    with pytest.raises(ValueError):
        RaftSettings(**settings)  # type: ignore[arg-type]


def test_log_behaves_like_a_list() -> None:
    """Apply random appends, writes, commits and compactions across the stable and unstable parts."""
    rng = random.Random(5)
    for _ in range(200):
        storage = RaftStorage()
        log = RaftLog(storage)
        expected = [RaftEntry(0, 0)]
        for _ in range(20):
            roll = rng.random()
            if roll < 0.5:
                start = rng.randint(max(log.committed, len(expected) - 3), len(expected) - 1) + 1
                term = expected[start - 1].term + rng.randrange(2)
                new = tuple(RaftEntry(term, start + offset) for offset in range(rng.randint(1, 3)))
                log.append(new)
                expected[start:] = new
            elif roll < 0.7:
                entries = log.unstable.next_entries()
                log.unstable.accept_in_progress()
                storage.append(entries)
                log.unstable.stable_to(*log.get_last_entry_id())
            elif roll < 0.8:
                log.commit_to(rng.randint(log.committed, log.last_index))
            elif storage.first_index < min(log.committed, storage.last_index):
                storage.compact(rng.randint(storage.first_index, min(log.committed, storage.last_index)))
            assert log.last_index == len(expected) - 1
            low = rng.randint(log.first_index, len(expected))
            high = rng.randint(low, len(expected))
            assert list(log.slice(low, high)) == expected[low:high]
            assert [log.term(i) for i in range(log.first_index, len(expected))] == [
                entry.term for entry in expected[log.first_index :]
            ]
