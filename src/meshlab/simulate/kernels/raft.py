"""The event loop of the compiled etcd Raft simulation: elections, heartbeats, replication, disks and clients.

Each message has a random delay, and messages in one direction stay in order, as with TCP. Periods that contain
only heartbeats are skipped by shifting the state in time and advancing each random stream past the omitted
draws. The results are bit-identical with and without skipping. ``tests/simulate/kernels/raft_reference.py`` is
the equivalent in plain Python.

A replicate is one random run. ``i`` and ``j`` are member indices, and ``a`` to ``e`` are an event's payload.
`raft_state`, imported as ``layout``, describes the arrays and their columns.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import numpy as np

from meshlab.simulate.kernels import raft_state as layout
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
    size = g.phase.shape[0]
    slots = g.slots.shape[0]
    clear(g.queue)
    g.member[:] = 0
    g.progress[:] = 0
    g.arrived[:] = 0.0
    g.opened[:] = True
    g.tally[:] = 0
    g.outcome[:] = math.inf
    g.outcome[layout.LAST_ACTIVITY] = 0.0
    g.tally[layout.PIVOT] = g.tally[layout.NEW_LEADER] = -1
    for slot in range(slots):
        g.free[slot] = slots - 1 - slot
    g.tally[layout.FREE] = slots
    for stream_index in range(g.stream.shape[0]):
        g.stream[stream_index] = mix64(key + (np.uint64(stream_index) + ONE) * STREAM_SPACING)
    initial_leader = s.first
    if initial_leader < 0:
        initial_leader = int(uniform(g.stream, size * size + 2 * size) * size)
    g.leaderships[0, layout.LEAD_TERM] = 1
    g.leaderships[0, layout.LEAD_START] = g.leaderships[0, layout.LEAD_BEFORE] = 0
    g.tally[layout.LEADERSHIPS] = 1
    for i in range(g.fault_at.shape[0]):
        schedule_event(g, g.fault_at[i], i, layout.FAULT, 0, i, 0)
    for i in range(size):
        member = g.member[i]
        g.phase[i] = uniform(g.stream, size * size + i) * s.tick
        member[layout.ALIVE] = member[layout.TERM] = member[layout.ON_DISK] = 1
        member[layout.VOTE] = member[layout.LEAD] = member[layout.ON_DISK + 1] = initial_leader
        member[layout.PAUSED] = member[layout.TIMER] = member[layout.TICK] = -1
        member[layout.BASE] = count_ticks(g.phase[i], s.tick, 0.0)
        member[layout.TIMEOUT] = draw_timeout(g, s, i)
        if i == initial_leader:
            member[layout.ROLE] = layout.LEADER
            member[layout.ELAPSED] = int(uniform(g.stream, size * size + 2 * size) * s.ticks)
            for j in range(size):
                g.progress[i, j, layout.NEXT] = g.progress[i, j, layout.REPLICATING] = g.progress[
                    i, j, layout.ACTIVE
                ] = 1
            schedule_heartbeat(g, s, i, member[layout.BASE] + 1)
        else:
            arm_election_timer(g, s, i)
    for client in range(g.waiting.shape[0]):
        g.waiting[client] = -1
        g.requested_at[client] = uniform(g.stream, size * size + 2 * size + 1 + client) * s.tick
        schedule_event(g, g.requested_at[client], 256 + client, layout.REQUEST, 0, client, 0)


@subroutine
def find_leader(g: GroupArrays) -> int:
    """Return the running leader with the highest term, or -1."""
    leader = -1
    for i in range(g.phase.shape[0]):
        member = g.member[i]
        is_active = (
            member[layout.ROLE] == layout.LEADER and member[layout.ALIVE] and member[layout.PAUSED] < 0
        )
        if is_active and (leader < 0 or member[layout.TERM] > g.member[leader, layout.TERM]):
            leader = i
    return leader


@subroutine
def inject_fault(g: GroupArrays, s: KernelSettings, number: int, now: float) -> None:
    """Apply a fault to a member or to one direction of a link."""
    size = g.phase.shape[0]
    if g.tally[layout.PIVOT] < 0:
        g.tally[layout.PIVOT] = max(find_leader(g), 0)
    g.tally[layout.NEXT_FAULT] = number + 1
    g.outcome[layout.LAST_ACTIVITY] = now
    action = g.fault[number, 0]
    i = g.fault[number, 1]
    j = g.fault[number, 2]
    if i < 0:
        i = (g.tally[layout.PIVOT] - 1 - i) % size
    if j < 0:
        j = (g.tally[layout.PIVOT] - 1 - j) % size
    member = g.member[i]
    if action == layout.CUT or action == layout.HEAL:
        g.opened[i, j] = action == layout.HEAL
    elif action == layout.KILL and member[layout.ALIVE]:
        if member[layout.ROLE] == layout.LEADER:
            abandon_requests(g, s, now)
        member[layout.ALIVE] = member[layout.BUSY] = member[layout.DIRTY] = member[layout.OUT] = member[
            layout.CAPTURED
        ] = member[layout.HELD] = 0
        member[layout.LIFE] += 1
        member[layout.ROLE] = layout.FOLLOWER
        member[layout.LEAD] = member[layout.PAUSED] = -1
        member[layout.TERM], member[layout.VOTE] = member[layout.ON_DISK], member[layout.ON_DISK + 1]
        member[layout.LAST], member[layout.LOG] = member[layout.ON_DISK + 2], member[layout.ON_DISK + 3]
        member[layout.COMMIT] = min(member[layout.COMMIT], member[layout.LAST])
    elif action == layout.RESTART and not member[layout.ALIVE]:
        member[layout.ALIVE] = 1
        member[layout.BASE] = count_ticks(g.phase[i], s.tick, now)
        for k in range(size):
            if k != i and g.member[k, layout.ALIVE] and g.opened[i, k] and g.opened[k, i]:
                member[layout.BASE] = count_ticks(g.phase[i], s.tick, now) - s.fast_forward
        member[layout.TIMEOUT] = draw_timeout(g, s, i)
        arm_election_timer(g, s, i)
    elif action == layout.PAUSE and member[layout.ALIVE] and member[layout.PAUSED] < 0:
        if member[layout.ROLE] == layout.LEADER:
            abandon_requests(g, s, now)
        member[layout.PAUSED] = count_ticks(g.phase[i], s.tick, now)
    elif action == layout.RESUME and member[layout.PAUSED] >= 0:
        tick = count_ticks(g.phase[i], s.tick, now)
        member[layout.BASE] += tick - member[layout.PAUSED]
        member[layout.PAUSED] = -1
        if member[layout.HELD]:
            member[layout.HELD] = 0
            schedule_event(g, now, 192 + i, layout.DISK_DONE, i, member[layout.LIFE], 0)
        if member[layout.ROLE] != layout.LEADER:
            arm_election_timer(g, s, i)
        elif member[layout.TICK] <= tick:
            schedule_heartbeat(g, s, i, tick + 1)


@subroutine
def propose(g: GroupArrays, s: KernelSettings, c: int, now: float) -> int:
    """Append a client's write and return the leader. If there is no leader, schedule a retry and return -1."""
    i = find_leader(g)
    if i < 0:
        schedule_event(g, now + s.backoff, 256 + c, layout.REQUEST, 0, c, 0)
        return -1
    member = g.member[i]
    member[layout.LAST] += 1
    member[layout.DIRTY] = 1
    g.progress[i, i, layout.MATCH] = member[layout.LAST]
    g.owner[member[layout.LAST] & (g.owner.shape[0] - 1)] = c
    g.waiting[c] = member[layout.LAST]
    maybe_commit(g, i)
    broadcast_append(g, i)
    return i


@subroutine
def handle_client_reply(g: GroupArrays, s: KernelSettings, c: int, now: float) -> None:
    """Record a request's latency and send the client's next request."""
    size = g.phase.shape[0]
    count = g.tally[layout.SAMPLES]
    if g.requested_at[c] >= s.warm_up:
        if count < g.samples.shape[0]:
            g.samples[count] = now - g.requested_at[c]
        g.tally[layout.SAMPLES] = count + 1
    g.requested_at[c] = now
    delay_s = quantile(g.tables[g.tables.shape[0] - 1], uniform(g.stream, size * size + 2 * size + 1 + c))
    schedule_event(g, now + delay_s, 256 + c, layout.REQUEST, 0, c, 0)


@inlined
def flush(g: GroupArrays, s: KernelSettings, i: int, now: float) -> None:
    """Process a Ready as etcd does: leaders send before writing, others after. Writes do not overlap."""
    member = g.member[i]
    if member[layout.BUSY]:
        return
    dirty = member[layout.DIRTY]
    is_leader = member[layout.ROLE] == layout.LEADER
    if is_leader and member[layout.COMMIT] > member[layout.APPLIED]:
        apply_committed(g, s, i, now)
    queued_count = member[layout.OUT]
    send_count = member[layout.CAPTURED] if dirty and not is_leader else queued_count
    size = g.phase.shape[0]
    for position in range(send_count):
        message = g.out[i, position]
        j = message[layout.AT]
        if not g.opened[i, j] or not g.member[j, layout.ALIVE]:
            continue
        free_slots = g.tally[layout.FREE]
        if free_slots == 0:
            g.tally[layout.OVERFLOW] = 1
            return
        g.tally[layout.FREE] = free_slots - 1
        slot = g.free[free_slots - 1]
        row = g.slots[slot]
        for column in range(9):
            row[column] = message[column]
        time = now + quantile(g.tables[g.delay_of[i, j]], uniform(g.stream, i * size + j))
        time = max(time, g.arrived[i, j])
        g.arrived[i, j] = time
        g.tally[layout.MESSAGES] += 1
        g.tally[layout.SEQUENCE] += 1
        g.tally[layout.NON_HEARTBEATS] += message[layout.KIND] > layout.HEARTBEAT_REPLY
        push(g.queue, time, (((1 << 20) + g.tally[layout.SEQUENCE]) << layout.KEY_BITS) | slot)
    for position in range(send_count, queued_count):
        for column in range(9):
            g.out[i, position - send_count, column] = g.out[i, position, column]
    member[layout.OUT] = queued_count - send_count
    member[layout.CAPTURED] = 0
    if dirty:
        member[layout.DIRTY] = 0
        member[layout.BUSY] = 1
        member[layout.CAPTURED] = member[layout.OUT]
        member[layout.IN_FLIGHT], member[layout.IN_FLIGHT + 1] = member[layout.TERM], member[layout.VOTE]
        member[layout.IN_FLIGHT + 2], member[layout.IN_FLIGHT + 3] = member[layout.LAST], member[layout.LOG]
        fsync_s = quantile(g.tables[g.fsync_of[i]], uniform(g.stream, size * size + size + i))
        schedule_event(g, now + fsync_s, 192 + i, layout.DISK_DONE, i, member[layout.LIFE], 0)


@subroutine
def is_idle(g: GroupArrays, s: KernelSettings, i: int) -> bool:
    """Return whether all running members are in sync with leader i and only heartbeats are in flight."""
    size = g.phase.shape[0]
    member = g.member[i]
    if (
        g.tally[layout.NON_HEARTBEATS]
        or member[layout.BUSY]
        or member[layout.DIRTY]
        or member[layout.COMMIT] != member[layout.LAST]
    ):
        return False
    active_count = 1
    for j in range(size):
        follower = g.member[j]
        progress = g.progress[i, j]
        if j == i:
            continue
        if not follower[layout.ALIVE] or follower[layout.PAUSED] >= 0:
            if progress[layout.ACTIVE]:
                return False
            continue
        active_count += 1
        has_same_log = (
            follower[layout.TERM] == member[layout.TERM]
            and follower[layout.LAST] == member[layout.LAST]
            and follower[layout.LOG] == member[layout.LOG]
        )
        if (
            not has_same_log
            or follower[layout.ROLE] != layout.FOLLOWER
            or follower[layout.LEAD] != i
            or follower[layout.COMMIT] != member[layout.COMMIT]
        ):
            return False
        if follower[layout.BUSY] or follower[layout.DIRTY] or not g.opened[i, j] or not g.opened[j, i]:
            return False
        if (
            not progress[layout.ACTIVE]
            or not progress[layout.REPLICATING]
            or progress[layout.MATCH] != member[layout.LAST]
        ):
            return False
    return bool(active_count > size // 2)


@subroutine
def skip_idle_period(g: GroupArrays, s: KernelSettings, i: int, now: float, tick: int) -> int:
    """Advance an idle group by whole election timeouts and return the number of ticks skipped, possibly 0.

    Pending events are shifted, and the streams advance past the omitted heartbeats. The skip stops well before
    the next fault, so every message in flight at that time is simulated normally.
    """
    size = g.phase.shape[0]
    settling_s = 2 * s.max_delay + 4 * s.tick
    if not is_idle(g, s, i):
        g.outcome[layout.LAST_ACTIVITY] = now
        return 0
    if now < g.outcome[layout.LAST_ACTIVITY] + settling_s:
        return 0
    fault = g.tally[layout.NEXT_FAULT]
    end = min(g.fault_at[fault], s.horizon) if fault < g.fault_at.shape[0] else s.horizon
    rounds = math.floor((end - now - settling_s) / (s.ticks * s.tick))
    if rounds < 2:
        return 0
    ticks = rounds * s.ticks
    for j in range(size):
        follower = g.member[j]
        if follower[layout.TIMER] >= 0:
            follower[layout.TIMER] += ticks
        if not follower[layout.ALIVE]:
            continue
        draws = np.uint64(ticks) * GOLDEN
        if j != i and g.opened[i, j]:
            g.stream[i * size + j] += draws
            g.arrived[i, j] += ticks * s.tick
            g.tally[layout.MESSAGES] += ticks
        if follower[layout.PAUSED] < 0:
            follower[layout.BASE] += ticks
            if j != i:
                g.stream[j * size + i] += draws
                g.arrived[j, i] += ticks * s.tick
                g.tally[layout.MESSAGES] += ticks
    close_hole(g.queue)
    leaves = g.queue.size[LEAVES]
    for leaf in range(leaves):
        if not is_occupied(g.queue, leaf):
            continue
        key = g.queue.keys[leaf]
        time = g.queue.when[leaves + leaf]
        row = g.slots[key & ((1 << layout.KEY_BITS) - 1)]
        if row[layout.KIND] == layout.TIMER_DUE or row[layout.KIND] == layout.TICK_DUE:
            row[layout.A] += ticks
            time = g.phase[row[layout.AT]] + row[layout.A] * s.tick
        elif row[layout.KIND] != layout.FAULT:
            time += ticks * s.tick
        g.queue.when[leaves + leaf] = time
    rebuild_tree(g.queue)
    g.tally[layout.SKIPPED] += ticks
    return ticks


@inlined
def run_replicate(g: GroupArrays, s: KernelSettings, key: np.uint64) -> None:
    """Run one replicate until the horizon or, if ``settings.stop_early``, until the new leader's first commit."""
    reset_group(g, s, key)
    while close_hole(g.queue) > 0 and peek_time(g.queue) < s.horizon and g.tally[layout.OVERFLOW] == 0:
        now = peek_time(g.queue)
        slot = peek_key(g.queue) & ((1 << layout.KEY_BITS) - 1)
        pop(g.queue)
        row = g.slots[slot]
        kind = row[layout.KIND]
        i = row[layout.AT]
        source = row[layout.FROM]
        term = row[layout.MSG_TERM]
        a = row[layout.A]
        b = row[layout.B]
        c = row[layout.C]
        d = row[layout.D]
        e = row[layout.E]
        g.free[g.tally[layout.FREE]] = slot
        g.tally[layout.FREE] += 1
        g.tally[layout.EVENTS] += 1
        member = g.member[i]
        is_active = member[layout.ALIVE] and member[layout.PAUSED] < 0
        if kind >= layout.HEARTBEAT:
            g.tally[layout.NON_HEARTBEATS] -= kind > layout.HEARTBEAT_REPLY
            if not is_active:
                continue
            receive(g, s, i, source, kind, term, a, b, c, d, e, now)
        elif kind == layout.TICK_DUE:
            if not is_active or member[layout.ROLE] != layout.LEADER or a != member[layout.TICK]:
                continue
            if s.skip:
                ticks = skip_idle_period(g, s, i, now, a)
                if ticks:
                    schedule_heartbeat(g, s, i, a + ticks)
                    continue
            tick_leader(g, s, i, now, a)
        elif kind == layout.TIMER_DUE:
            if a != member[layout.TIMER]:
                continue
            member[layout.TIMER] = -1
            if not is_active or member[layout.ROLE] == layout.LEADER:
                continue
            if a < member[layout.BASE] + member[layout.TIMEOUT]:
                arm_election_timer(g, s, i)
                continue
            handle_election_timeout(g, s, i, now, a)
        elif kind == layout.DISK_DONE:
            if a != member[layout.LIFE]:
                continue
            if member[layout.PAUSED] >= 0:
                member[layout.HELD] = 1
                continue
            member[layout.BUSY] = 0
            for column in range(4):
                member[layout.ON_DISK + column] = member[layout.IN_FLIGHT + column]
        elif kind == layout.FAULT:
            inject_fault(g, s, a, now)
            continue
        elif kind == layout.REQUEST:
            i = propose(g, s, a, now)
            if i < 0:
                continue
        else:
            handle_client_reply(g, s, a, now)
            continue
        flush(g, s, i, now)
        if s.stop_early and g.outcome[layout.SERVING] < math.inf:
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

    ``times[r]`` receives (elected, serving) in seconds after ``settings.measure_from``, or infinity.
    ``counts[r]`` receives (leader, term, split votes, campaigns, messages, events, skipped ticks, samples).

    Return 0 on success, or r + 1 if an array overflowed in replicate r. Then increase `capacity_factor` and
    resume at r.
    """
    for replicate in range(keys.shape[0]):
        run_replicate(g, s, keys[replicate])
        if g.tally[layout.OVERFLOW]:
            return replicate + 1
        times[replicate, 0], times[replicate, 1] = g.outcome[layout.ELECTED], g.outcome[layout.SERVING]
        counts[replicate, 0], counts[replicate, 1] = g.tally[layout.NEW_LEADER], g.tally[layout.NEW_TERM]
        counts[replicate, 2], counts[replicate, 3] = g.tally[layout.SPLITS], g.tally[layout.CAMPAIGNS]
        counts[replicate, 4], counts[replicate, 5] = g.tally[layout.MESSAGES], g.tally[layout.EVENTS]
        counts[replicate, 6], counts[replicate, 7] = g.tally[layout.SKIPPED], g.tally[layout.SAMPLES]
    return 0
