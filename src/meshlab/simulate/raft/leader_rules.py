"""Message handling for a simulated Raft leader, following etcd-io/raft.

Covers replication, commits, quorum checks and leadership transfer.

The leader keeps a `FollowerProgress` for each member, including itself. `match` is the last index known to be
replicated there, and `next` is the index to send next. `flow` is one of three modes:

- PROBE: it is unknown where the logs agree, so one append is sent at a time. An acknowledgement leads to REPLICATE.
- REPLICATE: appends are pipelined, up to the limit of `inflights`. A rejection or a failed send leads to PROBE.
- SNAPSHOT: the entries that the follower needs are compacted, so appends stop while a snapshot is sent.

The texts passed to `emit` follow etcd's log lines.
"""

from meshlab.simulate.raft.messages import (
    NOBODY,
    ChangeKind,
    ConfChange,
    ConfChangeTransition,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from meshlab.simulate.raft.progress import FollowerProgress, ReplicationMode
from meshlab.simulate.raft.quorum import VoteResult
from meshlab.simulate.raft.state import ProposalDropped, RaftMemberState
from meshlab.simulate.raft.storage import CompactedError, EntryUnavailableError

CHANGE_NAMES = {
    ChangeKind.ADD: "ConfChangeAddNode",
    ChangeKind.REMOVE: "ConfChangeRemoveNode",
    ChangeKind.UPDATE: "ConfChangeUpdateNode",
    ChangeKind.LEARNER: "ConfChangeAddLearnerNode",
}


def step(leader: RaftMemberState, message: RaftMessage) -> None:
    """Handle a message as the leader."""
    progress = leader.followers.get(message.sender)
    match message.kind:
        case MessageType.BEAT:
            broadcast_heartbeat(leader)
        case MessageType.CHECK_QUORUM:
            _check_quorum(leader)
        case MessageType.PROP:
            _propose(leader, message)
        case MessageType.FORGET_LEADER:
            pass
        case _ if progress is None:
            leader.emit(f"{leader.id:x} no progress available for {message.sender:x}", "DEBUG")
        case MessageType.APP_RESP:
            _handle_append_response(leader, message, progress)
        case MessageType.HEARTBEAT_RESP:
            _handle_heartbeat_response(leader, message, progress)
        case MessageType.UNREACHABLE:
            _handle_unreachable(leader, message, progress)
        case MessageType.TRANSFER_LEADER:
            _transfer_leadership(leader, message, progress)


def handle_reconfiguration(leader: RaftMemberState) -> None:
    """Recompute the commit index under a new configuration and replicate to its members."""
    if leader.try_commit():
        broadcast_append(leader)
    else:
        for member in leader.peers:
            try_append(leader, member, allow_empty=False)
    if leader.transferee and leader.transferee not in leader.configuration.voters.ids:
        leader.transferee = NOBODY


# --- replication


def broadcast_append(leader: RaftMemberState) -> None:
    """Send every follower its missing entries and the commit index."""
    for member in leader.peers:
        try_append(leader, member)


def broadcast_heartbeat(leader: RaftMemberState) -> None:
    """Send every follower a heartbeat, capping the commit index at its match index."""
    for member in leader.peers:
        progress = leader.followers[member]
        commit = min(progress.match, leader.log.committed)
        leader.send(RaftMessage(MessageType.HEARTBEAT, to=member, commit=commit))
        progress.sent_commit = commit


def try_append(leader: RaftMemberState, follower_id: int, *, allow_empty: bool = True) -> bool:
    """Send a follower its next entries, or a snapshot if they are compacted. Return whether a message was sent.

    `allow_empty` permits a message that carries only the commit index.
    """
    progress = leader.followers[follower_id]
    if progress.is_blocked:
        return False
    log = leader.log
    prev_index = progress.next - 1
    try:
        term = log.term(prev_index)
    except CompactedError, EntryUnavailableError:
        return _send_snapshot(leader, follower_id, progress)
    entries: tuple[RaftEntry, ...] = ()
    # With a full pipeline, send only an empty append. Its response frees the pipeline if earlier ones were lost.
    if progress.flow is not ReplicationMode.REPLICATE or not progress.inflights.full:
        try:
            entries = log.entries_from(progress.next, leader.settings.max_message)
        except CompactedError:
            return allow_empty and _send_snapshot(leader, follower_id, progress)
    if not entries and not allow_empty:
        return False
    leader.send(
        RaftMessage(
            MessageType.APP,
            to=follower_id,
            index=prev_index,
            log_term=term,
            entries=entries,
            commit=log.committed,
        )
    )
    progress.record_sent(len(entries))
    progress.sent_commit = log.committed
    return True


def _send_snapshot(leader: RaftMemberState, to: int, progress: FollowerProgress) -> bool:
    if not progress.active:
        leader.emit(f"ignore sending snapshot to {to:x} since it is not recently active", "DEBUG")
        return False
    snapshot: RaftSnapshot = leader.log.snapshot()
    if not snapshot.index:
        raise AssertionError("a snapshot that is sent cannot be empty")
    leader.emit(
        f"{leader.id:x} [firstindex: {leader.log.first_index}, commit: {leader.log.committed}] sent "
        f"snapshot[index: {snapshot.index}, term: {snapshot.term}] to {to:x} [{progress}]",
        "DEBUG",
    )
    progress.become_snapshot(snapshot.index)
    leader.emit(f"{leader.id:x} paused sending replication messages to {to:x} [{progress}]", "DEBUG")
    leader.send(RaftMessage(MessageType.SNAP, to=to, snapshot=snapshot))
    return True


# --- handlers that need no follower progress


def _check_quorum(leader: RaftMemberState) -> None:
    """Step down unless a quorum has responded since the last check."""
    active = {member: p.active for member, p in leader.followers.items() if not p.learner}
    if leader.configuration.voters.tally(active) is not VoteResult.WON:
        leader.emit(f"{leader.id:x} stepped down to follower since quorum is not active", "WARN")
        leader.become_follower(leader.term, NOBODY)
    for member in leader.peers:
        leader.followers[member].active = False


def _propose(leader: RaftMemberState, message: RaftMessage) -> None:
    """Append proposed entries and replicate them, or raise `ProposalDropped`."""
    if leader.id not in leader.followers:  # removed from the group but still leader
        raise ProposalDropped
    if leader.transferee:
        leader.emit(
            f"{leader.id:x} [term {leader.term}] transfer leadership to {leader.transferee:x} is in progress; "
            "dropping proposal",
            "DEBUG",
        )
        raise ProposalDropped
    entries = list(message.entries)
    for offset, entry in enumerate(entries):
        if entry.change is None:
            continue
        problem = _check_conf_change(leader, entry.change)
        if problem and leader.settings.checks_changes:
            leader.emit(
                f"{leader.id:x} ignoring conf change {_format_conf_change(entry.change)} at config "
                f"{leader.configuration}: {problem}"
            )
            # Replace the rejected change with an empty entry.
            entries[offset] = RaftEntry(0, 0)
        else:
            leader.pending_change = leader.log.last_index + offset + 1
    leader.append(tuple(entries))
    broadcast_append(leader)


def _check_conf_change(leader: RaftMemberState, change: ConfChange) -> str:
    """Return why a configuration change is not allowed now, or an empty string."""
    if leader.pending_change > leader.log.applied:
        return (
            f"possible unapplied conf change at index {leader.pending_change} "
            f"(applied to {leader.log.applied})"
        )
    joint = leader.configuration.voters.joint
    if joint and change.changes:
        return "must transition out of joint config first"
    if not joint and not change.changes:
        return "not in joint state; refusing empty conf change"
    return ""


def _format_conf_change(change: ConfChange) -> str:
    transition = ConfChangeTransition.AUTO if change.simple else change.transition
    parts = [f"transition:{transition.value}"]
    parts += [f"changes:{{type:{CHANGE_NAMES[kind]} node_id:{member}}}" for kind, member in change.changes]
    return " ".join(parts)


# --- handlers that use a follower's progress


def _handle_append_response(
    leader: RaftMemberState, message: RaftMessage, progress: FollowerProgress
) -> None:
    """Record an acknowledgement, commit what a quorum now has, and send the follower what it still lacks."""
    progress.active = True
    if message.reject:
        _handle_append_rejection(leader, message, progress)
        return
    index = message.index
    log = leader.log
    # An acknowledgement that does not advance `match` is stale, unless it shows that a probed log agrees.
    confirms_probe = progress.match == index and progress.flow is ReplicationMode.PROBE
    if not progress.record_ack(index) and not confirms_probe:
        return
    if progress.flow is ReplicationMode.PROBE:
        progress.become_replicate()
    elif progress.flow is ReplicationMode.REPLICATE:
        progress.inflights.free_to(index)
    elif progress.match + 1 >= log.first_index:
        # SNAPSHOT mode, and the log has the follower's next entry. As in etcd, the way back leads through PROBE.
        leader.emit(
            f"{leader.id:x} recovered from needing snapshot, resumed sending replication messages to "
            f"{message.sender:x} [{progress}]",
            "DEBUG",
        )
        progress.become_probe()
        progress.become_replicate()
    from_self = message.sender == leader.id
    if leader.try_commit():
        broadcast_append(leader)
    elif not from_self and progress.lacks_commit(log.committed):
        # Nothing new is committed, but this follower has yet to learn the commit index.
        try_append(leader, message.sender)
    if not from_self:
        # The acknowledgement may have freed a place in the pipeline. Fill it.
        while try_append(leader, message.sender, allow_empty=False):
            pass
    if message.sender == leader.transferee and progress.match == log.last_index:
        # The target of a leadership transfer has caught up, so it can start its election.
        leader.emit(f"{leader.id:x} sent MsgTimeoutNow to {message.sender:x} after received MsgAppResp")
        leader.send(RaftMessage(MessageType.TIMEOUT_NOW, to=message.sender))


def _handle_append_rejection(
    leader: RaftMemberState, message: RaftMessage, progress: FollowerProgress
) -> None:
    """Move back to where the logs may match, with at most one probe per term (Raft thesis 5.3)."""
    leader.emit(
        f"{leader.id:x} received MsgAppResp(rejected, hint: (index {message.hint}, term {message.log_term})) "
        f"from {message.sender:x} for index {message.index}",
        "DEBUG",
    )
    start = message.hint
    if message.log_term > 0:
        start, _ = leader.log.find_conflict_by_term(start, message.log_term)
    if progress.record_rejection(message.index, start):
        leader.emit(f"{leader.id:x} decreased progress of {message.sender:x} to [{progress}]", "DEBUG")
        if progress.flow is ReplicationMode.REPLICATE:
            progress.become_probe()
        try_append(leader, message.sender)


def _handle_heartbeat_response(
    leader: RaftMemberState, message: RaftMessage, progress: FollowerProgress
) -> None:
    """Resume replication to a follower."""
    progress.active = True
    progress.paused = False
    if progress.match < leader.log.last_index or progress.flow is ReplicationMode.PROBE:
        try_append(leader, message.sender)


def _handle_unreachable(leader: RaftMemberState, message: RaftMessage, progress: FollowerProgress) -> None:
    if progress.flow is ReplicationMode.REPLICATE:
        progress.become_probe()
    leader.emit(
        f"{leader.id:x} failed to send message to {message.sender:x} because it is unreachable [{progress}]",
        "DEBUG",
    )


def _transfer_leadership(leader: RaftMemberState, message: RaftMessage, progress: FollowerProgress) -> None:
    """Transfer leadership to the sender as soon as its log is up to date."""
    target = message.sender
    prefix = f"{leader.id:x} [term {leader.term}]"
    if progress.learner:
        leader.emit(f"{leader.id:x} is learner. Ignored transferring leadership", "DEBUG")
        return
    if leader.transferee == target:
        leader.emit(
            f"{prefix} transfer leadership to {target:x} is in progress, ignores request to same node {target:x}"
        )
        return
    if leader.transferee:
        leader.emit(f"{prefix} abort previous transferring leadership to {leader.transferee:x}")
        leader.transferee = NOBODY
    if target == leader.id:
        leader.emit(f"{leader.id:x} is already leader. Ignored transferring leadership to self", "DEBUG")
        return
    leader.emit(f"{prefix} starts to transfer leadership to {target:x}")
    leader.election_elapsed = 0
    leader.transferee = target
    if progress.match == leader.log.last_index:
        leader.send(RaftMessage(MessageType.TIMEOUT_NOW, to=target))
        leader.emit(
            f"{leader.id:x} sends MsgTimeoutNow to {target:x} immediately as {target:x} already has up-to-date log"
        )
    else:
        try_append(leader, target)
