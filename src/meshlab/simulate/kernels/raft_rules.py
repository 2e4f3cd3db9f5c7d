"""Compiled Raft state transitions for ticks, messages and completed writes, following etcd-io/raft 3.5.

Each function updates `raft_state.GroupArrays` and queues messages in the member's outbox. `raft.flush` sends
them immediately or after a disk write, like etcd's Ready loop.

Notation: ``g`` is the group's arrays, ``s`` its settings, ``n`` its size, ``i`` the acting member, ``m`` its
row, ``j`` a peer, ``p`` the peer's progress, ``a`` to ``e`` a message's payload and ``x`` the `raft_state`
module.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from meshlab.simulate.kernels import raft_state as x
from meshlab.simulate.kernels.compiling import inlined, subroutine
from meshlab.simulate.kernels.draws import quantile, uniform
from meshlab.simulate.kernels.event_queue import push
from meshlab.simulate.kernels.raft_state import GroupArrays, KernelSettings

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

# --- clocks


@inlined
def count_ticks(phase: float, tick: float, now: float) -> int:
    """Return the number of ticks of a member's clock up to `now`."""
    ticks: int = math.floor((now - phase) / tick + 1e-9)
    return ticks


@subroutine
def schedule_event(g: GroupArrays, time: float, key: int, kind: int, i: int, a: int, b: int) -> None:
    """Schedule an event for member i. `key` breaks ties between simultaneous events."""
    free_slots = g.tally[x.FREE]
    if free_slots == 0:
        g.tally[x.OVERFLOW] = 1
        return
    g.tally[x.FREE] = free_slots - 1
    slot = g.free[free_slots - 1]
    row = g.slots[slot]
    row[x.KIND] = kind
    row[x.AT] = i
    row[x.A] = a
    row[x.B] = b
    push(g.queue, time, (key << x.KEY_BITS) | slot)


@inlined
def arm_election_timer(g: GroupArrays, s: KernelSettings, i: int) -> None:
    """Ensure that a timer event is scheduled no later than member i's election deadline."""
    m = g.member[i]
    due = m[x.BASE] + m[x.TIMEOUT]
    if m[x.TIMER] < 0 or due < m[x.TIMER]:
        m[x.TIMER] = due
        schedule_event(g, g.phase[i] + due * s.tick, 64 + i, x.TIMER_DUE, i, due, 0)


@inlined
def schedule_heartbeat(g: GroupArrays, s: KernelSettings, i: int, tick: int) -> None:
    g.member[i, x.TICK] = tick
    schedule_event(g, g.phase[i] + tick * s.tick, 128 + i, x.TICK_DUE, i, tick, 0)


@inlined
def draw_timeout(g: GroupArrays, s: KernelSettings, i: int) -> int:
    n = g.phase.shape[0]
    return s.ticks + int(uniform(g.stream, n * n + i) * s.ticks)


# --- log


@inlined
def find_leadership(leaderships: NDArray[np.int64], log: int, index: int) -> int:
    """Return the leadership that wrote the entry at `index`."""
    while index < leaderships[log, x.LEAD_START]:
        log = leaderships[log, x.LEAD_BEFORE]
    return log


@inlined
def find_conflict_by_term(leaderships: NDArray[np.int64], log: int, index: int, term: int) -> int:
    """Return the last index up to `index` whose term is at most `term` (findConflictByTerm)."""
    log = find_leadership(leaderships, log, index)
    while leaderships[log, x.LEAD_TERM] > term:
        index = leaderships[log, x.LEAD_START] - 1
        log = leaderships[log, x.LEAD_BEFORE]
    return index


# --- messages


@inlined
def send(
    out: NDArray[np.int64], member: NDArray[np.int64], tally: NDArray[np.int64], i: int, kind: int, to: int,
    term: int, a: int, b: int, c: int, d: int, e: int,
) -> None:  # fmt: skip
    """Queue a message in member i's outbox."""
    at = member[i, x.OUT]
    if at >= out.shape[1]:
        tally[x.OVERFLOW] = 2
        return
    member[i, x.OUT] = at + 1
    row = out[i, at]
    row[x.KIND] = kind
    row[x.AT] = to
    row[x.FROM] = i
    row[x.MSG_TERM] = term
    row[x.A] = a
    row[x.B] = b
    row[x.C] = c
    row[x.D] = d
    row[x.E] = e


@subroutine
def send_append(g: GroupArrays, i: int, j: int, even_if_empty: bool) -> bool:
    """Send follower j its missing entries and return whether a message was sent (maybeSendAppend)."""
    m = g.member[i]
    p = g.progress[i, j]
    if not p[x.REPLICATING] and p[x.PROBED]:
        return False
    last = m[x.LAST]
    prev_index = p[x.NEXT] - 1
    has_entries = prev_index < last
    if not has_entries and not even_if_empty:
        return False
    log = find_leadership(g.leaderships, m[x.LOG], prev_index)
    send(g.out, g.member, g.tally, i, x.APPEND, j, m[x.TERM], prev_index, log, last, m[x.LOG], m[x.COMMIT])
    if has_entries:
        if p[x.REPLICATING]:
            p[x.NEXT] = last + 1
        else:
            p[x.PROBED] = 1
    return True


@subroutine
def broadcast_append(g: GroupArrays, i: int) -> None:
    for j in range(g.phase.shape[0]):
        if j != i:
            send_append(g, i, j, True)


@inlined
def record_event(
    history: NDArray[np.float64],
    tally: NDArray[np.int64],
    member: NDArray[np.int64],
    now: float,
    i: int,
    kind: int,
) -> None:
    """Append a row to the history if there is space."""
    at = tally[x.HISTORY_ROWS]
    if at < history.shape[0]:
        history[at, 0], history[at, 1], history[at, 2], history[at, 3] = now, i, member[i, x.TERM], kind
        tally[x.HISTORY_ROWS] = at + 1


# --- roles


@subroutine
def abandon_requests(g: GroupArrays, s: KernelSettings, now: float) -> None:
    """Make the clients of a lost leader retry when their requests time out."""
    clients = g.waiting.shape[0]
    for c in range(clients):
        if g.waiting[c] >= 0:
            g.waiting[c] = -1
            schedule_event(g, max(now, g.requested_at[c] + s.client_timeout), 256 + c, x.REQUEST, 0, c, 0)


@subroutine
def become_follower(g: GroupArrays, s: KernelSettings, i: int, term: int, lead: int, now: float) -> None:
    """Follow `lead` in `term`. A `lead` of -1 means that the leader is unknown."""
    m = g.member[i]
    if m[x.ROLE] == x.LEADER:
        record_event(g.history, g.tally, g.member, now, i, x.STEPPED_DOWN)
        abandon_requests(g, s, now)
    if term != m[x.TERM]:
        m[x.TERM] = term
        m[x.VOTE] = -1
        m[x.DIRTY] = 1
    m[x.ROLE] = x.FOLLOWER
    m[x.LEAD] = lead
    m[x.BASE] = count_ticks(g.phase[i], s.tick, now)
    m[x.TIMEOUT] = draw_timeout(g, s, i)
    arm_election_timer(g, s, i)


@subroutine
def maybe_commit(g: GroupArrays, i: int) -> bool:
    """Advance the leader's commit index to the majority's match index and return whether it changed.

    As in etcd 3.5, the leader counts itself immediately. `apply_committed` waits for its disk write.
    """
    n = g.phase.shape[0]
    m = g.member[i]
    best = m[x.COMMIT]
    for j in range(n):
        match_index = g.progress[i, j, x.MATCH]
        if match_index > best:
            count = 0
            for k in range(n):
                count += g.progress[i, k, x.MATCH] >= match_index
            if count > n // 2:
                best = match_index
    if best == m[x.COMMIT] or best < g.leaderships[m[x.LOG], x.LEAD_START]:
        return False
    m[x.COMMIT] = best
    return True


@subroutine
def apply_committed(g: GroupArrays, s: KernelSettings, i: int, now: float) -> None:
    """Apply the committed entries that the leader has persisted, and reply to their clients."""
    n = g.phase.shape[0]
    m = g.member[i]
    upto = min(m[x.COMMIT], m[x.ON_DISK + 2])
    if upto <= m[x.APPLIED]:
        return
    start = g.leaderships[m[x.LOG], x.LEAD_START]
    if m[x.APPLIED] < start <= upto:
        record_event(g.history, g.tally, g.member, now, i, x.COMMITTED)
        if g.tally[x.NEW_LEADER] == i and g.tally[x.NEW_TERM] == m[x.TERM]:
            g.outcome[x.SERVING] = now - s.measure_from
    if g.waiting.shape[0]:
        clients = g.tables.shape[0] - 1
        for index in range(m[x.APPLIED] + 1, upto + 1):
            c = g.owner[index & (g.owner.shape[0] - 1)]
            if g.waiting[c] == index:
                g.waiting[c] = -1
                reply_delay = quantile(g.tables[clients], uniform(g.stream, n * n + 2 * n + 1 + c))
                schedule_event(g, now + s.apply + reply_delay, 256 + c, x.REPLY, 0, c, 0)
    m[x.APPLIED] = upto


@subroutine
def become_leader(g: GroupArrays, s: KernelSettings, i: int, now: float) -> None:
    """Take over as leader and broadcast an empty entry for the new term."""
    n = g.phase.shape[0]
    m = g.member[i]
    number = g.tally[x.LEADERSHIPS]
    if number >= g.leaderships.shape[0]:
        g.tally[x.OVERFLOW] = 3
        return
    g.tally[x.LEADERSHIPS] = number + 1
    row = g.leaderships[number]
    row[x.LEAD_TERM] = m[x.TERM]
    row[x.LEAD_START] = m[x.LAST] + 1
    row[x.LEAD_BEFORE] = m[x.LOG]
    for j in range(n):
        p = g.progress[i, j]
        p[x.MATCH] = 0
        p[x.NEXT] = m[x.LAST] + 1
        p[x.REPLICATING] = p[x.PROBED] = p[x.ACTIVE] = 0
    m[x.LAST] += 1
    m[x.LOG] = number
    m[x.ROLE] = x.LEADER
    m[x.LEAD] = i
    m[x.ELAPSED] = 0
    m[x.DIRTY] = 1
    g.progress[i, i, x.MATCH] = m[x.LAST]
    record_event(g.history, g.tally, g.member, now, i, x.BECAME_LEADER)
    if now >= s.measure_from and g.tally[x.NEW_LEADER] < 0:
        g.tally[x.NEW_LEADER] = i
        g.tally[x.NEW_TERM] = m[x.TERM]
        g.outcome[x.ELECTED] = now - s.measure_from
    maybe_commit(g, i)
    broadcast_append(g, i)
    schedule_heartbeat(g, s, i, count_ticks(g.phase[i], s.tick, now) + 1)


@subroutine
def become_candidate(g: GroupArrays, s: KernelSettings, i: int, now: float) -> None:
    """Increment the term and request votes."""
    n = g.phase.shape[0]
    m = g.member[i]
    m[x.ROLE] = x.CANDIDATE
    m[x.TERM] += 1
    m[x.VOTE] = i
    m[x.LEAD] = -1
    m[x.DIRTY] = 1
    m[x.BASE] = count_ticks(g.phase[i], s.tick, now)
    m[x.TIMEOUT] = draw_timeout(g, s, i)
    m[x.GRANTED] = 1 << i
    m[x.REFUSED] = 0
    record_event(g.history, g.tally, g.member, now, i, x.BECAME_CANDIDATE)
    if now >= s.measure_from:
        g.tally[x.CAMPAIGNS] += 1
    if n == 1:
        become_leader(g, s, i, now)
        return
    for j in range(n):
        if j != i:
            send(g.out, g.member, g.tally, i, x.ASK_VOTE, j, m[x.TERM], m[x.LAST], m[x.LOG], 0, 0, 0)
    arm_election_timer(g, s, i)


@subroutine
def handle_election_timeout(g: GroupArrays, s: KernelSettings, i: int, now: float, tick: int) -> None:
    """Start a pre-vote if enabled, or else an election."""
    n = g.phase.shape[0]
    m = g.member[i]
    if m[x.ROLE] == x.CANDIDATE:
        record_event(g.history, g.tally, g.member, now, i, x.SPLIT)
        if now >= s.measure_from:
            g.tally[x.SPLITS] += 1
    m[x.BASE] = tick
    if not s.prevote or n == 1:
        become_candidate(g, s, i, now)
        return
    m[x.ROLE] = x.PRECANDIDATE
    m[x.LEAD] = -1
    m[x.GRANTED] = 1 << i
    m[x.REFUSED] = 0
    record_event(g.history, g.tally, g.member, now, i, x.BECAME_PRECANDIDATE)
    for j in range(n):
        if j != i:
            send(g.out, g.member, g.tally, i, x.PREVOTE, j, m[x.TERM] + 1, m[x.LAST], m[x.LOG], 0, 0, 0)
    arm_election_timer(g, s, i)


@inlined
def count_bits(bits: int) -> int:
    count = 0
    while bits:
        bits &= bits - 1
        count += 1
    return count


# --- messages received


@subroutine
def handle_vote_request(
    g: GroupArrays, s: KernelSettings, i: int, j: int, pre: bool, term: int, last: int, log: int, now: float
) -> None:
    """Grant or reject j's vote or pre-vote request. The caller has already handled the term."""
    m = g.member[i]
    kind = x.PREVOTE_REPLY if pre else x.VOTE_REPLY
    can_vote = m[x.VOTE] == j or (m[x.VOTE] < 0 and m[x.LEAD] < 0) or (pre and term > m[x.TERM])
    their_term = g.leaderships[log, x.LEAD_TERM]
    our_term = g.leaderships[m[x.LOG], x.LEAD_TERM]
    if can_vote and (their_term > our_term or (their_term == our_term and last >= m[x.LAST])):
        if not pre:
            m[x.BASE] = count_ticks(g.phase[i], s.tick, now)
            m[x.VOTE] = j
            m[x.DIRTY] = 1
            arm_election_timer(g, s, i)
        send(g.out, g.member, g.tally, i, kind, j, term, 0, 0, 0, 0, 0)
    else:
        send(g.out, g.member, g.tally, i, kind, j, m[x.TERM], 1, 0, 0, 0, 0)


@subroutine
def handle_vote_reply(
    g: GroupArrays, s: KernelSettings, i: int, j: int, pre: bool, refused: bool, now: float
) -> None:
    """Count a vote or pre-vote and change role once a majority has agreed."""
    n = g.phase.shape[0]
    m = g.member[i]
    if ((m[x.GRANTED] | m[x.REFUSED]) >> j) & 1:
        return
    if refused:
        m[x.REFUSED] |= 1 << j
    else:
        m[x.GRANTED] |= 1 << j
    if count_bits(m[x.GRANTED]) > n // 2:
        if pre:
            become_candidate(g, s, i, now)
        else:
            become_leader(g, s, i, now)
    elif count_bits(m[x.REFUSED]) > n // 2:
        if not pre:
            record_event(g.history, g.tally, g.member, now, i, x.SPLIT)
            if now >= s.measure_from:
                g.tally[x.SPLITS] += 1
        become_follower(g, s, i, m[x.TERM], -1, now)


@subroutine
def handle_append(
    g: GroupArrays, i: int, j: int, prev_index: int, log_before: int, last: int, log: int, commit: int
) -> None:
    """Accept the leader's entries, or reject them with a hint (handleAppendEntries)."""
    m = g.member[i]
    if prev_index < m[x.COMMIT]:
        send(g.out, g.member, g.tally, i, x.APPEND_REPLY, j, m[x.TERM], m[x.COMMIT], 0, 0, 0, 0)
        return
    if prev_index <= m[x.LAST] and find_leadership(g.leaderships, m[x.LOG], prev_index) == log_before:
        if last > m[x.LAST] or find_leadership(g.leaderships, m[x.LOG], last) != find_leadership(
            g.leaderships, log, last
        ):
            m[x.LAST] = last
            m[x.LOG] = log
            m[x.DIRTY] = 1
        m[x.COMMIT] = max(m[x.COMMIT], min(commit, last))
        send(g.out, g.member, g.tally, i, x.APPEND_REPLY, j, m[x.TERM], last, 0, 0, 0, 0)
        return
    hint = find_conflict_by_term(
        g.leaderships, m[x.LOG], min(prev_index, m[x.LAST]), g.leaderships[log_before, x.LEAD_TERM]
    )
    send(
        g.out,
        g.member,
        g.tally,
        i,
        x.APPEND_REPLY,
        j,
        m[x.TERM],
        prev_index,
        1,
        hint,
        find_leadership(g.leaderships, m[x.LOG], hint),
        0,
    )


@subroutine
def handle_append_reply(
    g: GroupArrays,
    s: KernelSettings,
    i: int,
    j: int,
    index: int,
    refused: bool,
    hint: int,
    hint_log: int,
    now: float,
) -> None:
    """Update a follower's progress from its reply (stepLeader, MsgAppResp)."""
    m = g.member[i]
    p = g.progress[i, j]
    p[x.ACTIVE] = 1
    if refused:
        best = find_conflict_by_term(
            g.leaderships, m[x.LOG], min(hint, m[x.LAST]), g.leaderships[hint_log, x.LEAD_TERM]
        )
        if p[x.REPLICATING]:
            if index > p[x.MATCH]:
                p[x.NEXT] = p[x.MATCH] + 1
                p[x.REPLICATING] = p[x.PROBED] = 0
                send_append(g, i, j, True)
        elif p[x.NEXT] - 1 == index:
            p[x.NEXT] = max(min(index, best + 1), 1)
            p[x.PROBED] = 0
            send_append(g, i, j, True)
        return
    paused = not p[x.REPLICATING] and p[x.PROBED]
    p[x.NEXT] = max(p[x.NEXT], index + 1)
    if index > p[x.MATCH]:
        p[x.MATCH] = index
        p[x.PROBED] = 0
        if not p[x.REPLICATING]:
            p[x.REPLICATING] = 1
            p[x.NEXT] = index + 1
        if maybe_commit(g, i):
            broadcast_append(g, i)
        elif paused:
            send_append(g, i, j, True)
        send_append(g, i, j, False)


@subroutine
def handle_term_mismatch(
    g: GroupArrays, s: KernelSettings, i: int, j: int, kind: int, term: int, refused: bool, now: float
) -> bool:
    """Handle a message from a different term and return whether to continue processing it.

    `refused` applies only to vote and pre-vote replies.
    """
    m = g.member[i]
    if term > m[x.TERM]:
        is_vote_request = kind == x.PREVOTE or kind == x.ASK_VOTE
        in_lease = m[x.ROLE] == x.LEADER or count_ticks(g.phase[i], s.tick, now) - m[x.BASE] < s.ticks
        if is_vote_request and s.check_quorum and m[x.LEAD] >= 0 and in_lease:
            return False
        if kind == x.PREVOTE or (kind == x.PREVOTE_REPLY and not refused):
            return True
        become_follower(g, s, i, term, j if kind == x.APPEND or kind == x.HEARTBEAT else -1, now)
        return True
    if kind == x.APPEND or kind == x.HEARTBEAT:
        if s.check_quorum or s.prevote:
            send(g.out, g.member, g.tally, i, x.APPEND_REPLY, j, m[x.TERM], 0, 0, 0, 0, 0)
    elif kind == x.PREVOTE:
        send(g.out, g.member, g.tally, i, x.PREVOTE_REPLY, j, m[x.TERM], 1, 0, 0, 0, 0)
    return False


@inlined
def receive(
    g: GroupArrays, s: KernelSettings, i: int, j: int, kind: int, term: int,
    a: int, b: int, c: int, d: int, e: int, now: float,
) -> None:  # fmt: skip
    """Handle a message from member j at member i (raft.Step)."""
    m = g.member[i]
    if term != m[x.TERM] and not handle_term_mismatch(g, s, i, j, kind, term, a != 0, now):
        return
    role = m[x.ROLE]
    if kind == x.HEARTBEAT or kind == x.APPEND:
        if role == x.LEADER:
            return
        if role != x.FOLLOWER:
            become_follower(g, s, i, term, j, now)
        m[x.LEAD] = j
        m[x.BASE] = count_ticks(g.phase[i], s.tick, now)
        if kind == x.HEARTBEAT:
            m[x.COMMIT] = max(m[x.COMMIT], a)
            send(g.out, g.member, g.tally, i, x.HEARTBEAT_REPLY, j, term, 0, 0, 0, 0, 0)
        else:
            handle_append(g, i, j, a, b, c, d, e)
    elif kind == x.HEARTBEAT_REPLY:
        if role == x.LEADER:
            p = g.progress[i, j]
            p[x.ACTIVE] = 1
            p[x.PROBED] = 0
            if p[x.MATCH] < m[x.LAST]:
                send_append(g, i, j, True)
    elif kind == x.APPEND_REPLY:
        if role == x.LEADER:
            handle_append_reply(g, s, i, j, a, b != 0, c, d, now)
    elif kind == x.PREVOTE or kind == x.ASK_VOTE:
        handle_vote_request(g, s, i, j, kind == x.PREVOTE, term, a, b, now)
    elif kind == x.PREVOTE_REPLY:
        if role == x.PRECANDIDATE:
            handle_vote_reply(g, s, i, j, True, a != 0, now)
    elif kind == x.VOTE_REPLY and role == x.CANDIDATE:
        handle_vote_reply(g, s, i, j, False, a != 0, now)


@inlined
def tick_leader(g: GroupArrays, s: KernelSettings, i: int, now: float, tick: int) -> None:
    """Send heartbeats, and check the quorum once per election timeout."""
    n = g.phase.shape[0]
    m = g.member[i]
    m[x.ELAPSED] += 1
    if m[x.ELAPSED] >= s.ticks:
        m[x.ELAPSED] = 0
        if s.check_quorum:
            active = 1
            for j in range(n):
                if j != i:
                    active += g.progress[i, j, x.ACTIVE]
                    g.progress[i, j, x.ACTIVE] = 0
            if active <= n // 2:
                become_follower(g, s, i, m[x.TERM], -1, now)
                return
    schedule_heartbeat(g, s, i, tick + 1)
    for j in range(n):
        if j != i:
            safe = min(g.progress[i, j, x.MATCH], m[x.COMMIT])
            send(g.out, g.member, g.tally, i, x.HEARTBEAT, j, m[x.TERM], safe, 0, 0, 0, 0)
