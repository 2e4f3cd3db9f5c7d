"""Message handling for simulated Raft followers, candidates and pre-candidates, following etcd-io/raft.

Message types have the library's names: APP appends entries, PROP proposes one and SNAP carries a snapshot.
`member.emit` writes a log line.
"""

from meshlab.simulate.raft import leader_rules
from meshlab.simulate.raft.messages import NOBODY, MessageType, RaftMessage, RaftSnapshot
from meshlab.simulate.raft.quorum import VoteResult
from meshlab.simulate.raft.state import CampaignType, ProposalDropped, RaftMemberState, RaftRole

_LEADER_MESSAGE_TYPES = frozenset({MessageType.APP, MessageType.HEARTBEAT, MessageType.SNAP})


def step(member: RaftMemberState, message: RaftMessage) -> None:
    """Handle a message as a follower."""
    kind = message.kind
    if kind in _LEADER_MESSAGE_TYPES:
        member.election_elapsed = 0
        member.lead = message.sender
        _handle_leader_message(member, message)
    elif kind is MessageType.PROP:
        _forward_proposal(member, message)
    elif kind is MessageType.TRANSFER_LEADER:
        _forward_transfer(member, message)
    elif kind is MessageType.TIMEOUT_NOW:
        member.emit(
            f"{member.id:x} [term {member.term}] received MsgTimeoutNow from {message.sender:x} and starts an "
            "election to get leadership."
        )
        member.try_campaign(CampaignType.TRANSFER)  # without a pre-vote
    elif kind is MessageType.FORGET_LEADER:
        if member.settings.lease_reads:
            member.emit("ignoring MsgForgetLeader due to ReadOnlyLeaseBased", "ERROR")
        elif member.lead:
            member.emit(f"{member.id:x} forgetting leader {member.lead:x} at term {member.term}")
            member.lead = NOBODY


def step_candidate(member: RaftMemberState, message: RaftMessage) -> None:
    """Handle a message as a candidate or pre-candidate. Responses from the other voting phase are ignored."""
    kind = message.kind
    is_pre_vote = member.role is RaftRole.PRE_CANDIDATE
    if kind in _LEADER_MESSAGE_TYPES:
        member.become_follower(message.term, message.sender)
        _handle_leader_message(member, message)
    elif kind is (MessageType.PRE_VOTE_RESP if is_pre_vote else MessageType.VOTE_RESP):
        verdict = member.record_vote(message)
        if verdict is VoteResult.WON:
            if is_pre_vote:
                member.campaign(CampaignType.ELECTION)
            else:
                member.become_leader()
                leader_rules.broadcast_append(member)
        elif verdict is VoteResult.LOST:
            member.become_follower(member.term, NOBODY)
    elif kind is MessageType.PROP:
        member.emit(f"{member.id:x} no leader at term {member.term}; dropping proposal")
        raise ProposalDropped
    elif kind is MessageType.TIMEOUT_NOW:
        member.emit(
            f"{member.id:x} [term {member.term} state {member.role.value}] ignored MsgTimeoutNow from "
            f"{message.sender:x}",
            "DEBUG",
        )


def _forward_proposal(member: RaftMemberState, message: RaftMessage) -> None:
    if not member.lead:
        member.emit(f"{member.id:x} no leader at term {member.term}; dropping proposal")
        raise ProposalDropped
    message.to = member.lead
    member.send(message)


def _forward_transfer(member: RaftMemberState, message: RaftMessage) -> None:
    if not member.lead:
        member.emit(f"{member.id:x} no leader at term {member.term}; dropping leader transfer msg")
        return
    message.to = member.lead
    member.send(message)


def _handle_leader_message(member: RaftMemberState, message: RaftMessage) -> None:
    if message.kind is MessageType.APP:
        _handle_append(member, message)
    elif message.kind is MessageType.HEARTBEAT:
        member.log.commit_to(message.commit)
        member.send(RaftMessage(MessageType.HEARTBEAT_RESP, to=message.sender))
    else:
        _handle_snapshot(member, message)


def _handle_append(member: RaftMemberState, message: RaftMessage) -> None:
    """Append the entries if the preceding one matches; otherwise reject them with a hint."""
    log = member.log
    leader = message.sender
    if message.index < log.committed:
        member.send(RaftMessage(MessageType.APP_RESP, to=leader, index=log.committed))
        return
    last_index = log.try_append(message.log_term, message.index, message.entries, message.commit)
    if last_index is not None:
        member.send(RaftMessage(MessageType.APP_RESP, to=leader, index=last_index))
        return
    member.emit(
        f"{member.id:x} [logterm: {log.term_or_zero(message.index)}, index: {message.index}] rejected MsgApp "
        f"[logterm: {message.log_term}, index: {message.index}] from {leader:x}",
        "DEBUG",
    )
    index, term = log.find_conflict_by_term(min(message.index, log.last_index), message.log_term)
    member.send(
        RaftMessage(
            MessageType.APP_RESP, to=leader, index=message.index, reject=True, hint=index, log_term=term
        )
    )


def _handle_snapshot(member: RaftMemberState, message: RaftMessage) -> None:
    snapshot = message.snapshot or RaftSnapshot()
    restored = _restore(member, snapshot)
    member.emit(
        f"{member.id:x} [commit: {member.log.committed}] {'restored' if restored else 'ignored'} snapshot "
        f"[index: {snapshot.index}, term: {snapshot.term}]"
    )
    index = member.log.last_index if restored else member.log.committed
    member.send(RaftMessage(MessageType.APP_RESP, to=message.sender, index=index))


def _restore(member: RaftMemberState, snapshot: RaftSnapshot) -> bool:
    """Replace the log with a snapshot. Return False if the snapshot is stale or already covered by the log."""
    log = member.log
    members = snapshot.members
    if snapshot.index <= log.committed:
        return False
    if member.id not in (*members.voters, *members.learners, *members.outgoing):
        member.emit(
            f"{member.id:x} attempted to restore snapshot but it is not in the ConfState {members}; "
            "should never happen",
            "WARN",
        )
        return False
    if log.matches(snapshot.term, snapshot.index):
        term, index = log.get_last_entry_id()
        member.emit(
            f"{member.id:x} [commit: {log.committed}, lastindex: {index}, lastterm: {term}] fast-forwarded "
            f"commit to snapshot [index: {snapshot.index}, term: {snapshot.term}]"
        )
        log.commit_to(snapshot.index)
        return False
    log.restore(snapshot)
    member.restore_members(members)
    term, index = log.get_last_entry_id()
    member.emit(
        f"{member.id:x} [commit: {log.committed}, lastindex: {index}, lastterm: {term}] restored snapshot "
        f"[index: {snapshot.index}, term: {snapshot.term}]"
    )
    return True
