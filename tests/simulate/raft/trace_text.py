"""Format messages, entries, snapshots and Ready batches as in etcd-io/raft's traces."""

from __future__ import annotations

import json
from collections.abc import Iterable

from meshlab.simulate.raft.messages import (
    APPEND_THREAD,
    APPLY_THREAD,
    INFINITE_BYTES,
    MESSAGE_NAMES,
    NOBODY,
    HardState,
    Membership,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from meshlab.simulate.raft.ready import Ready

_NAMES = {NOBODY: "None", APPEND_THREAD: "AppendThread", APPLY_THREAD: "ApplyThread"}
assert APPEND_THREAD == INFINITE_BYTES  # both are the maximum uint64


def format_entry(entry: RaftEntry) -> str:
    head = f"{entry.term}/{entry.index} "
    if entry.change is None:
        return f"{head}EntryNormal {json.dumps(entry.data.decode())}"
    kind = "EntryConfChange" if entry.change.simple else "EntryConfChangeV2"
    changes = " ".join(f"{change.kind.value}{change.member}" for change in entry.change.changes)
    return f"{head}{kind} {changes}".rstrip()


def format_entries(entries: Iterable[RaftEntry]) -> str:
    return "".join(f"{format_entry(entry)}\n" for entry in entries)


def format_snapshot(snapshot: RaftSnapshot) -> str:
    return f"Index:{snapshot.index} Term:{snapshot.term} ConfState:{format_membership(snapshot.members)}"


def format_membership(members: Membership) -> str:
    voters, outgoing, learners, learners_next = (
        f"[{' '.join(str(member) for member in ids)}]"
        for ids in (members.voters, members.outgoing, members.learners, members.learners_next)
    )
    return (
        f"Voters:{voters} VotersOutgoing:{outgoing} Learners:{learners} LearnersNext:{learners_next} "
        f"AutoLeave:{str(members.auto_leave).lower()}"
    )


def format_message(message: RaftMessage, indent: str = "") -> str:
    sender, to = (_NAMES.get(member, f"{member:x}") for member in (message.sender, message.to))
    kind = MESSAGE_NAMES[message.kind]
    text = f"{indent}{sender}->{to} {kind} Term:{message.term} Log:{message.log_term}/{message.index}"
    if message.reject:
        text += f" Rejected (Hint: {message.hint})"
    if message.commit:
        text += f" Commit:{message.commit}"
    if message.vote:
        text += f" Vote:{message.vote}"
    if len(message.entries) == 1:
        text += f" Entries:[{format_entry(message.entries[0])}]"
    elif message.entries:
        lines = "".join(f"\n{indent}  {format_entry(entry)}" for entry in message.entries)
        text += f" Entries:[{lines}\n{indent}]"
    if message.snapshot is not None and message.snapshot.index:
        text += f"\n{indent}  Snapshot: {format_snapshot(message.snapshot)}"
    if message.responses:
        lines = "".join(f"\n{format_message(response, indent + '  ')}" for response in message.responses)
        text += f" Responses:[{lines}\n{indent}]"
    return text


def format_hard_state(hard: HardState) -> str:
    vote = f" Vote:{hard.vote}" if hard.vote else ""
    return f"Term:{hard.term}{vote} Commit:{hard.commit}"


def format_ready(batch: Ready) -> str:
    text = ""
    if batch.soft is not None:
        text += f"Lead:{batch.soft.lead} State:{batch.soft.role.value}\n"
    if batch.hard is not None:
        text += f"HardState {format_hard_state(batch.hard)}\n"
    if batch.entries:
        text += "Entries:\n" + format_entries(batch.entries)
    if batch.snapshot is not None:
        text += f"Snapshot {format_snapshot(batch.snapshot)}\n"
    if batch.committed:
        text += "CommittedEntries:\n" + format_entries(batch.committed)
    if batch.messages:
        text += "Messages:\n" + "".join(f"{format_message(message)}\n" for message in batch.messages)
    return f"Ready MustSync={str(batch.must_sync).lower()}:\n{text}" if text else "<empty Ready>"
