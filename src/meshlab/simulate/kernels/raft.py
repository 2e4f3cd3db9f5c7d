"""The event loop of the compiled etcd Raft simulation: elections, heartbeats, replication, disks and clients.

Each message has a random delay, and messages in one direction stay in order, as with TCP. Periods that contain
only heartbeats are skipped by shifting the state in time and advancing each random stream past the omitted
draws. The results are bit-identical with and without skipping. ``tests/simulate/kernels/raft_reference.py`` is
the equivalent in plain Python.

Notation: ``g`` is the group's arrays, ``s`` its settings, ``n`` its size, ``i`` and ``j`` member indices, ``m``
the row of member i, ``c`` a client index and ``x`` the `raft_state` module, which names the columns.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import numpy as np

from meshlab.simulate.kernels import raft_state as x
from meshlab.simulate.kernels.compiling import compiled, inlined, subroutine
from meshlab.simulate.kernels.draws import GOLDEN, mix64, quantile, uniform
from meshlab.simulate.kernels.event_queue import (
    LEAVES,
    clear,
    close_hole,
    is_occupied,
    peek_key,
    peek_time,
    pop,
    push,
    rebuild_tree,
)
from meshlab.simulate.kernels.raft_rules import (
    abandon_requests,
    apply_committed,
    arm_election_timer,
    broadcast_append,
    count_ticks,
    draw_timeout,
    handle_election_timeout,
    maybe_commit,
    receive,
    schedule_event,
    schedule_heartbeat,
    tick_leader,
)
from meshlab.simulate.kernels.raft_state import GroupArrays, KernelSettings

if TYPE_CHECKING:
    from numpy.typing import NDArray

STREAM_SPACING = np.uint64(0xD1B54A32D192ED03)
ONE = np.uint64(1)


@subroutine
def reset_group(g: GroupArrays, s: KernelSettings, key: np.uint64) -> None:
    """Reset the group to a steady state: an established leader in term 1 and random clock phases."""
    n = g.phase.shape[0]
    slots = g.slots.shape[0]
    clear(g.queue)
    g.member[:] = 0
    g.progress[:] = 0
    g.arrived[:] = 0.0
    g.opened[:] = True
    g.tally[:] = 0
    g.outcome[:] = math.inf
    g.outcome[x.LAST_ACTIVITY] = 0.0
    g.tally[x.PIVOT] = g.tally[x.NEW_LEADER] = -1
    for slot in range(slots):
        g.free[slot] = slots - 1 - slot
    g.tally[x.FREE] = slots
    for q in range(g.stream.shape[0]):
        g.stream[q] = mix64(key + (np.uint64(q) + ONE) * STREAM_SPACING)
    first = s.first
    if first < 0:
        first = int(uniform(g.stream, n * n + 2 * n) * n)
    g.leaderships[0, x.LEAD_TERM] = 1
    g.leaderships[0, x.LEAD_START] = g.leaderships[0, x.LEAD_BEFORE] = 0
    g.tally[x.LEADERSHIPS] = 1
    for i in range(g.fault_at.shape[0]):
        schedule_event(g, g.fault_at[i], i, x.FAULT, 0, i, 0)
    for i in range(n):
        m = g.member[i]
        g.phase[i] = uniform(g.stream, n * n + i) * s.tick
        m[x.ALIVE] = m[x.TERM] = m[x.ON_DISK] = 1
        m[x.VOTE] = m[x.LEAD] = m[x.ON_DISK + 1] = first
        m[x.PAUSED] = m[x.TIMER] = m[x.TICK] = -1
        m[x.BASE] = count_ticks(g.phase[i], s.tick, 0.0)
        m[x.TIMEOUT] = draw_timeout(g, s, i)
        if i == first:
            m[x.ROLE] = x.LEADER
            m[x.ELAPSED] = int(uniform(g.stream, n * n + 2 * n) * s.ticks)
            for j in range(n):
                g.progress[i, j, x.NEXT] = g.progress[i, j, x.REPLICATING] = g.progress[i, j, x.ACTIVE] = 1
            schedule_heartbeat(g, s, i, m[x.BASE] + 1)
        else:
            arm_election_timer(g, s, i)
    for c in range(g.waiting.shape[0]):
        g.waiting[c] = -1
        g.requested_at[c] = uniform(g.stream, n * n + 2 * n + 1 + c) * s.tick
        schedule_event(g, g.requested_at[c], 256 + c, x.REQUEST, 0, c, 0)


@subroutine
def find_leader(g: GroupArrays) -> int:
    """Return the running leader with the highest term, or -1."""
    best = -1
    for i in range(g.phase.shape[0]):
        m = g.member[i]
        is_active = m[x.ROLE] == x.LEADER and m[x.ALIVE] and m[x.PAUSED] < 0
        if is_active and (best < 0 or m[x.TERM] > g.member[best, x.TERM]):
            best = i
    return best


@subroutine
def inject_fault(g: GroupArrays, s: KernelSettings, number: int, now: float) -> None:
    """Apply a fault to a member or to one direction of a link."""
    n = g.phase.shape[0]
    if g.tally[x.PIVOT] < 0:
        g.tally[x.PIVOT] = max(find_leader(g), 0)
    g.tally[x.NEXT_FAULT] = number + 1
    g.outcome[x.LAST_ACTIVITY] = now
    action = g.fault[number, 0]
    i = g.fault[number, 1]
    j = g.fault[number, 2]
    if i < 0:
        i = (g.tally[x.PIVOT] - 1 - i) % n
    if j < 0:
        j = (g.tally[x.PIVOT] - 1 - j) % n
    m = g.member[i]
    if action == x.CUT or action == x.HEAL:
        g.opened[i, j] = action == x.HEAL
    elif action == x.KILL and m[x.ALIVE]:
        if m[x.ROLE] == x.LEADER:
            abandon_requests(g, s, now)
        m[x.ALIVE] = m[x.BUSY] = m[x.DIRTY] = m[x.OUT] = m[x.CAPTURED] = m[x.HELD] = 0
        m[x.LIFE] += 1
        m[x.ROLE] = x.FOLLOWER
        m[x.LEAD] = m[x.PAUSED] = -1
        m[x.TERM], m[x.VOTE] = m[x.ON_DISK], m[x.ON_DISK + 1]
        m[x.LAST], m[x.LOG] = m[x.ON_DISK + 2], m[x.ON_DISK + 3]
        m[x.COMMIT] = min(m[x.COMMIT], m[x.LAST])
    elif action == x.RESTART and not m[x.ALIVE]:
        m[x.ALIVE] = 1
        m[x.BASE] = count_ticks(g.phase[i], s.tick, now)
        for k in range(n):
            if k != i and g.member[k, x.ALIVE] and g.opened[i, k] and g.opened[k, i]:
                m[x.BASE] = count_ticks(g.phase[i], s.tick, now) - s.fast_forward
        m[x.TIMEOUT] = draw_timeout(g, s, i)
        arm_election_timer(g, s, i)
    elif action == x.PAUSE and m[x.ALIVE] and m[x.PAUSED] < 0:
        if m[x.ROLE] == x.LEADER:
            abandon_requests(g, s, now)
        m[x.PAUSED] = count_ticks(g.phase[i], s.tick, now)
    elif action == x.RESUME and m[x.PAUSED] >= 0:
        tick = count_ticks(g.phase[i], s.tick, now)
        m[x.BASE] += tick - m[x.PAUSED]
        m[x.PAUSED] = -1
        if m[x.HELD]:
            m[x.HELD] = 0
            schedule_event(g, now, 192 + i, x.DISK_DONE, i, m[x.LIFE], 0)
        if m[x.ROLE] != x.LEADER:
            arm_election_timer(g, s, i)
        elif m[x.TICK] <= tick:
            schedule_heartbeat(g, s, i, tick + 1)


@subroutine
def propose(g: GroupArrays, s: KernelSettings, c: int, now: float) -> int:
    """Append a client's write and return the leader. If there is no leader, schedule a retry and return -1."""
    i = find_leader(g)
    if i < 0:
        schedule_event(g, now + s.backoff, 256 + c, x.REQUEST, 0, c, 0)
        return -1
    m = g.member[i]
    m[x.LAST] += 1
    m[x.DIRTY] = 1
    g.progress[i, i, x.MATCH] = m[x.LAST]
    g.owner[m[x.LAST] & (g.owner.shape[0] - 1)] = c
    g.waiting[c] = m[x.LAST]
    maybe_commit(g, i)
    broadcast_append(g, i)
    return i


@subroutine
def handle_client_reply(g: GroupArrays, s: KernelSettings, c: int, now: float) -> None:
    """Record a request's latency and send the client's next request."""
    n = g.phase.shape[0]
    count = g.tally[x.SAMPLES]
    if g.requested_at[c] >= s.warm_up:
        if count < g.samples.shape[0]:
            g.samples[count] = now - g.requested_at[c]
        g.tally[x.SAMPLES] = count + 1
    g.requested_at[c] = now
    delay_s = quantile(g.tables[g.tables.shape[0] - 1], uniform(g.stream, n * n + 2 * n + 1 + c))
    schedule_event(g, now + delay_s, 256 + c, x.REQUEST, 0, c, 0)


@inlined
def flush(g: GroupArrays, s: KernelSettings, i: int, now: float) -> None:
    """Process a Ready as etcd does: leaders send before writing, others after. Writes do not overlap."""
    m = g.member[i]
    if m[x.BUSY]:
        return
    dirty = m[x.DIRTY]
    leads = m[x.ROLE] == x.LEADER
    if leads and m[x.COMMIT] > m[x.APPLIED]:
        apply_committed(g, s, i, now)
    waiting = m[x.OUT]
    leaving = m[x.CAPTURED] if dirty and not leads else waiting
    n = g.phase.shape[0]
    for at in range(leaving):
        message = g.out[i, at]
        j = message[x.AT]
        if not g.opened[i, j] or not g.member[j, x.ALIVE]:
            continue
        free_slots = g.tally[x.FREE]
        if free_slots == 0:
            g.tally[x.OVERFLOW] = 1
            return
        g.tally[x.FREE] = free_slots - 1
        slot = g.free[free_slots - 1]
        row = g.slots[slot]
        for column in range(9):
            row[column] = message[column]
        time = now + quantile(g.tables[g.delay_of[i, j]], uniform(g.stream, i * n + j))
        time = max(time, g.arrived[i, j])
        g.arrived[i, j] = time
        g.tally[x.MESSAGES] += 1
        g.tally[x.SEQUENCE] += 1
        g.tally[x.NON_HEARTBEATS] += message[x.KIND] > x.HEARTBEAT_REPLY
        push(g.queue, time, (((1 << 20) + g.tally[x.SEQUENCE]) << x.KEY_BITS) | slot)
    for at in range(leaving, waiting):
        for column in range(9):
            g.out[i, at - leaving, column] = g.out[i, at, column]
    m[x.OUT] = waiting - leaving
    m[x.CAPTURED] = 0
    if dirty:
        m[x.DIRTY] = 0
        m[x.BUSY] = 1
        m[x.CAPTURED] = m[x.OUT]
        m[x.IN_FLIGHT], m[x.IN_FLIGHT + 1] = m[x.TERM], m[x.VOTE]
        m[x.IN_FLIGHT + 2], m[x.IN_FLIGHT + 3] = m[x.LAST], m[x.LOG]
        fsync_s = quantile(g.tables[g.fsync_of[i]], uniform(g.stream, n * n + n + i))
        schedule_event(g, now + fsync_s, 192 + i, x.DISK_DONE, i, m[x.LIFE], 0)


@subroutine
def is_idle(g: GroupArrays, s: KernelSettings, i: int) -> bool:
    """Return whether all running members are in sync with leader i and only heartbeats are in flight."""
    n = g.phase.shape[0]
    m = g.member[i]
    if g.tally[x.NON_HEARTBEATS] or m[x.BUSY] or m[x.DIRTY] or m[x.COMMIT] != m[x.LAST]:
        return False
    active = 1
    for j in range(n):
        follower = g.member[j]
        progress = g.progress[i, j]
        if j == i:
            continue
        if not follower[x.ALIVE] or follower[x.PAUSED] >= 0:
            if progress[x.ACTIVE]:
                return False
            continue
        active += 1
        same = follower[x.TERM] == m[x.TERM] and follower[x.LAST] == m[x.LAST] and follower[x.LOG] == m[x.LOG]
        if (
            not same
            or follower[x.ROLE] != x.FOLLOWER
            or follower[x.LEAD] != i
            or follower[x.COMMIT] != m[x.COMMIT]
        ):
            return False
        if follower[x.BUSY] or follower[x.DIRTY] or not g.opened[i, j] or not g.opened[j, i]:
            return False
        if not progress[x.ACTIVE] or not progress[x.REPLICATING] or progress[x.MATCH] != m[x.LAST]:
            return False
    return bool(active > n // 2)


@subroutine
def skip_idle_period(g: GroupArrays, s: KernelSettings, i: int, now: float, tick: int) -> int:
    """Advance an idle group by whole election timeouts and return the number of ticks skipped, possibly 0.

    Pending events are shifted, and the streams advance past the omitted heartbeats. The skip stops well before
    the next fault, so every message in flight at that time is simulated normally.
    """
    n = g.phase.shape[0]
    settling = 2 * s.max_delay + 4 * s.tick
    if not is_idle(g, s, i):
        g.outcome[x.LAST_ACTIVITY] = now
        return 0
    if now < g.outcome[x.LAST_ACTIVITY] + settling:
        return 0
    fault = g.tally[x.NEXT_FAULT]
    end = min(g.fault_at[fault], s.horizon) if fault < g.fault_at.shape[0] else s.horizon
    rounds = math.floor((end - now - settling) / (s.ticks * s.tick))
    if rounds < 2:
        return 0
    ticks = rounds * s.ticks
    for j in range(n):
        follower = g.member[j]
        if follower[x.TIMER] >= 0:
            follower[x.TIMER] += ticks
        if not follower[x.ALIVE]:
            continue
        draws = np.uint64(ticks) * GOLDEN
        if j != i and g.opened[i, j]:
            g.stream[i * n + j] += draws
            g.arrived[i, j] += ticks * s.tick
            g.tally[x.MESSAGES] += ticks
        if follower[x.PAUSED] < 0:
            follower[x.BASE] += ticks
            if j != i:
                g.stream[j * n + i] += draws
                g.arrived[j, i] += ticks * s.tick
                g.tally[x.MESSAGES] += ticks
    close_hole(g.queue)
    leaves = g.queue.size[LEAVES]
    for leaf in range(leaves):
        if not is_occupied(g.queue, leaf):
            continue
        key = g.queue.keys[leaf]
        time = g.queue.when[leaves + leaf]
        row = g.slots[key & ((1 << x.KEY_BITS) - 1)]
        if row[x.KIND] == x.TIMER_DUE or row[x.KIND] == x.TICK_DUE:
            row[x.A] += ticks
            time = g.phase[row[x.AT]] + row[x.A] * s.tick
        elif row[x.KIND] != x.FAULT:
            time += ticks * s.tick
        g.queue.when[leaves + leaf] = time
    rebuild_tree(g.queue)
    g.tally[x.SKIPPED] += ticks
    return ticks


@inlined
def run_replicate(g: GroupArrays, s: KernelSettings, key: np.uint64) -> None:
    """Run one replicate until the horizon or, if ``s.early``, until the new leader's first commit."""
    reset_group(g, s, key)
    while close_hole(g.queue) > 0 and peek_time(g.queue) < s.horizon and g.tally[x.OVERFLOW] == 0:
        now = peek_time(g.queue)
        slot = peek_key(g.queue) & ((1 << x.KEY_BITS) - 1)
        pop(g.queue)
        row = g.slots[slot]
        kind = row[x.KIND]
        i = row[x.AT]
        source = row[x.FROM]
        term = row[x.MSG_TERM]
        a = row[x.A]
        b = row[x.B]
        c = row[x.C]
        d = row[x.D]
        e = row[x.E]
        g.free[g.tally[x.FREE]] = slot
        g.tally[x.FREE] += 1
        g.tally[x.EVENTS] += 1
        m = g.member[i]
        is_active = m[x.ALIVE] and m[x.PAUSED] < 0
        if kind >= x.HEARTBEAT:
            g.tally[x.NON_HEARTBEATS] -= kind > x.HEARTBEAT_REPLY
            if not is_active:
                continue
            receive(g, s, i, source, kind, term, a, b, c, d, e, now)
        elif kind == x.TICK_DUE:
            if not is_active or m[x.ROLE] != x.LEADER or a != m[x.TICK]:
                continue
            if s.skip:
                ticks = skip_idle_period(g, s, i, now, a)
                if ticks:
                    schedule_heartbeat(g, s, i, a + ticks)
                    continue
            tick_leader(g, s, i, now, a)
        elif kind == x.TIMER_DUE:
            if a != m[x.TIMER]:
                continue
            m[x.TIMER] = -1
            if not is_active or m[x.ROLE] == x.LEADER:
                continue
            if a < m[x.BASE] + m[x.TIMEOUT]:
                arm_election_timer(g, s, i)
                continue
            handle_election_timeout(g, s, i, now, a)
        elif kind == x.DISK_DONE:
            if a != m[x.LIFE]:
                continue
            if m[x.PAUSED] >= 0:
                m[x.HELD] = 1
                continue
            m[x.BUSY] = 0
            for column in range(4):
                m[x.ON_DISK + column] = m[x.IN_FLIGHT + column]
        elif kind == x.FAULT:
            inject_fault(g, s, a, now)
            continue
        elif kind == x.REQUEST:
            i = propose(g, s, a, now)
            if i < 0:
                continue
        else:
            handle_client_reply(g, s, a, now)
            continue
        flush(g, s, i, now)
        if s.stop_early and g.outcome[x.SERVING] < math.inf:
            break


@compiled
def run_replicates(
    g: GroupArrays,
    s: KernelSettings,
    keys: NDArray[np.uint64],
    times: NDArray[np.float64],
    counts: NDArray[np.int64],
) -> int:
    """Run one replicate per key.

    ``times[r]`` receives (elected, serving) in seconds after ``s.mark``, or infinity. ``counts[r]`` receives
    (leader, term, split votes, campaigns, messages, events, skipped ticks, samples).

    Return 0 on success, or r + 1 if an array overflowed in replicate r. Then increase `capacity_factor` and
    resume at r.
    """
    for r in range(keys.shape[0]):
        run_replicate(g, s, keys[r])
        if g.tally[x.OVERFLOW]:
            return r + 1
        times[r, 0], times[r, 1] = g.outcome[x.ELECTED], g.outcome[x.SERVING]
        counts[r, 0], counts[r, 1] = g.tally[x.NEW_LEADER], g.tally[x.NEW_TERM]
        counts[r, 2], counts[r, 3] = g.tally[x.SPLITS], g.tally[x.CAMPAIGNS]
        counts[r, 4], counts[r, 5] = g.tally[x.MESSAGES], g.tally[x.EVENTS]
        counts[r, 6], counts[r, 7] = g.tally[x.SKIPPED], g.tally[x.SAMPLES]
    return 0
