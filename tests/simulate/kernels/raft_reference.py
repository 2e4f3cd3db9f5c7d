"""A plain Python reference for the Raft kernel that simulates every message.

It is written from etcd-io/raft 3.5 (raft.go), independently of the kernel. The two share only the order of
random draws, with one stream per link direction, member clock, disk and client.
"""

from __future__ import annotations

import heapq
import math
from dataclasses import dataclass, field

import numpy as np

MASK = (1 << 64) - 1
GOLDEN = 0x9E3779B97F4A7C15
STREAM_SPACING = 0xD1B54A32D192ED03


def mix64(z: int) -> int:
    z = ((z ^ (z >> 30)) * 0xBF58476D1CE4E5B9) & MASK
    z = ((z ^ (z >> 27)) * 0x94D049BB133111EB) & MASK
    return z ^ (z >> 31)


class SplitMixStream:
    """A counter-based stream of random numbers in [0, 1)."""

    def __init__(self, key: int, number: int) -> None:
        self.state = mix64((key + (number + 1) * STREAM_SPACING) & MASK)

    def __call__(self) -> float:
        self.state = (self.state + GOLDEN) & MASK
        return (mix64(self.state) >> 11) * 2.0**-53


def quantile(table: np.ndarray, u: float) -> float:
    """Interpolate a quantile table whose second row subdivides the last step."""
    cells = table.shape[1] - 1
    row = 0
    position = u * cells
    if int(position) == cells - 1:
        row = 1
        position = (position - int(position)) * cells
    low = float(table[row, int(position)])
    high = float(table[row, int(position) + 1])
    return low + (high - low) * (position - int(position))


@dataclass
class ReferenceMessage:
    kind: str
    source: int
    to: int
    term: int
    index: int = 0
    log: tuple[int, ...] = ()
    entries: tuple[int, ...] = ()
    commit: int = 0
    reject: bool = False
    hint: int = 0
    hint_term: int = 0


@dataclass
class ReferenceProgress:
    match: int
    next: int
    replicating: bool
    probed: bool = False
    active: bool = False


@dataclass
class ReferenceMember:
    """A member's state. `log` holds the term of each entry, starting at index 1."""

    phase: float
    stream: SplitMixStream
    disk: SplitMixStream
    timeout: int = 0
    base: int = 0
    role: str = "follower"
    term: int = 1
    vote: int | None = None
    lead: int | None = None
    log: list[int] = field(default_factory=list)
    commit: int = 0
    applied: int = 0
    alive: bool = True
    paused: int | None = None
    incarnation: int = 0
    granted: set[int] = field(default_factory=set)
    refused: set[int] = field(default_factory=set)
    since_check: int = 0
    timer: int | None = None
    next_beat: int | None = None
    progress: dict[int, ReferenceProgress] = field(default_factory=dict)
    outbox: list[ReferenceMessage] = field(default_factory=list)
    must_write: bool = False
    behind_write: int = 0
    writing: tuple[int, int | None, tuple[int, ...]] | None = None
    written: tuple[int, int | None, tuple[int, ...]] = (1, None, ())
    write_deferred: bool = False

    @property
    def is_active(self) -> bool:
        return self.alive and self.paused is None

    def term_at(self, index: int) -> int:
        return self.log[index - 1] if index > 0 else 1


class ReferenceRaft:
    """One replicate.

    `told` is the history as (time, member, term, event kind), and `new` is the first new (leader, term).
    `asked` holds each client's request time. Events in `agenda` are dispatched to the ``on_`` methods.
    """

    def __init__(
        self, key: int, *, members: int, settings: object, tables: np.ndarray, delay_of: np.ndarray,
        fsync_of: np.ndarray, faults: list[tuple[float, str, int, int]], clients: int = 0,
    ) -> None:  # fmt: skip
        s = self.s = settings
        n = self.n = members
        self.tables = tables
        self.delay_of = delay_of
        self.fsync_of = fsync_of
        self.links = {(i, j): SplitMixStream(key, i * n + j) for i in range(n) for j in range(n)}
        clocks = [SplitMixStream(key, n * n + i) for i in range(n)]
        disks = [SplitMixStream(key, n * n + n + i) for i in range(n)]
        common = SplitMixStream(key, n * n + 2 * n)
        self.clients = [SplitMixStream(key, n * n + 2 * n + 1 + c) for c in range(clients)]
        self.asked = [0.0] * clients
        self.waiting: list[int | None] = [None] * clients
        self.owner: dict[int, int] = {}
        self.samples: list[float] = []
        self.open = dict.fromkeys(self.links, True)
        self.arrived = dict.fromkeys(self.links, 0.0)
        self.agenda: list[tuple[float, int, int, tuple[object, ...]]] = []
        self.added = self.messages = self.splits = self.campaigns = 0
        self.pivot: int | None = None
        self.told: list[tuple[float, int, int, str]] = []
        self.new: tuple[int, int] | None = None
        self.elected = self.serving = math.inf
        self.now = 0.0
        first = s.initial_leader if s.initial_leader >= 0 else int(common() * n)
        for number, (at, *fault) in enumerate(faults):
            self.add(at, number, "fault", *fault)
        self.members = [ReferenceMember(clocks[i]() * s.tick, clocks[i], disks[i]) for i in range(n)]
        for i, member in enumerate(self.members):
            member.vote = member.lead = first
            member.written = (1, first, ())
            member.base = self.tick(member)
            member.timeout = self.draw_timeout(member)
            if i == first:
                member.role = "leader"
                member.since_check = int(common() * s.election_ticks)
                member.progress = {j: ReferenceProgress(0, 1, True, active=True) for j in range(n)}
                self.next_beat(i, member.base + 1)
            else:
                self.arm_election_timer(i)
        for c, stream in enumerate(self.clients):
            self.asked[c] = stream() * s.tick
            self.add(self.asked[c], 256 + c, "request", c)

    # --- clocks and events

    def add(self, time: float, rank: int, *event: object) -> None:
        self.added += 1
        heapq.heappush(self.agenda, (time, rank, self.added, event))

    def tick(self, member: ReferenceMember) -> int:
        return math.floor((self.now - member.phase) / self.s.tick + 1e-9)

    def draw_timeout(self, member: ReferenceMember) -> int:
        return self.s.election_ticks + int(member.stream() * self.s.election_ticks)

    def arm_election_timer(self, i: int) -> None:
        member = self.members[i]
        due = member.base + member.timeout
        if member.timer is None or due < member.timer:
            member.timer = due
            self.add(member.phase + due * self.s.tick, 64 + i, "timer", i, due)

    def next_beat(self, i: int, tick: int) -> None:
        member = self.members[i]
        member.next_beat = tick
        self.add(member.phase + tick * self.s.tick, 128 + i, "beat", i, tick)

    def run(self) -> ReferenceRaft:
        while self.agenda and self.agenda[0][0] < self.s.horizon:
            self.now, _, _, (kind, *rest) = heapq.heappop(self.agenda)
            actor = getattr(self, f"on_{kind}")(*rest)
            if actor is not None:
                self.ready(actor)
                if self.s.stop_early and self.serving < math.inf:
                    break
        return self

    def record(self, i: int, kind: str) -> None:
        self.told.append((self.now, i, self.members[i].term, kind))

    # --- Ready: the order of writes and sends

    def ready(self, i: int) -> None:
        member = self.members[i]
        if member.writing is not None:
            return
        if member.role == "leader":
            self.apply(i)
        leaving = (
            len(member.outbox) if member.role == "leader" or not member.must_write else member.behind_write
        )
        member.outbox, sent = member.outbox[leaving:], member.outbox[:leaving]
        for message in sent:
            self.transmit(message)
        member.behind_write = 0
        if member.must_write:
            member.must_write, member.behind_write = False, len(member.outbox)
            member.writing = (member.term, member.vote, tuple(member.log))
            fsync_s = quantile(self.tables[self.fsync_of[i]], member.disk())
            self.add(self.now + fsync_s, 192 + i, "written", i, member.incarnation)

    def transmit(self, message: ReferenceMessage) -> None:
        pair = (message.source, message.to)
        if not self.open[pair] or not self.members[message.to].alive:
            return
        delay = quantile(self.tables[self.delay_of[pair]], self.links[pair]())
        self.arrived[pair] = max(self.now + delay, self.arrived[pair])
        self.messages += 1
        self.add(self.arrived[pair], (1 << 20) + self.messages, "message", message)

    def apply(self, i: int) -> None:
        member = self.members[i]
        upto = min(member.commit, len(member.written[2]))
        for index in range(member.applied + 1, upto + 1):
            if member.term_at(index) == member.term and member.term_at(index - 1) != member.term:
                self.record(i, "committed")
                if self.new == (i, member.term):
                    self.serving = self.now - self.s.measure_from
        for index in range(member.applied + 1, upto + 1):
            c = self.owner.get(index)
            if c is not None and self.waiting[c] == index:
                self.waiting[c] = None
                reply_delay = quantile(self.tables[-1], self.clients[c]())
                self.add(self.now + self.s.apply + reply_delay, 256 + c, "reply", c)
        member.applied = max(member.applied, upto)

    def on_written(self, i: int, life: int) -> int | None:
        member = self.members[i]
        if life != member.incarnation:
            return None
        if member.paused is not None:
            member.write_deferred = True
            return None
        assert member.writing is not None
        member.written, member.writing = member.writing, None
        return i

    # --- faults

    def on_fault(self, kind: str, a: int, b: int) -> None:
        if self.pivot is None:
            self.pivot = max(self.find_leader(), 0)
        i, j = (t if t >= 0 else (self.pivot - 1 - t) % self.n for t in (a, b))
        member = self.members[i]
        if kind in ("cut", "heal"):
            self.open[i, j] = kind == "heal"
        elif kind == "kill" and member.alive:
            if member.role == "leader":
                self.abandon_requests()
            member.alive = False
            member.role = "follower"
            member.lead = None
            member.paused = None
            member.write_deferred = False
            member.incarnation += 1
            member.outbox = []
            member.must_write = False
            member.behind_write = 0
            member.writing = None
            member.term, member.vote, log = member.written
            member.log = list(log)
            member.commit = min(member.commit, len(log))
        elif kind == "restart" and not member.alive:
            member.alive, member.base = True, self.tick(member)
            others = [k for k in range(self.n) if k != i and self.members[k].alive]
            if any(self.open[i, k] and self.open[k, i] for k in others):
                member.base -= self.s.fast_forward
            member.timeout = self.draw_timeout(member)
            self.arm_election_timer(i)
        elif kind == "pause" and member.is_active:
            if member.role == "leader":
                self.abandon_requests()
            member.paused = self.tick(member)
        elif kind == "resume" and member.paused is not None:
            member.base += self.tick(member) - member.paused
            member.paused = None
            if member.write_deferred:
                member.write_deferred = False
                self.add(self.now, 192 + i, "written", i, member.incarnation)
            if member.role != "leader":
                self.arm_election_timer(i)
            elif member.next_beat is not None and member.next_beat <= self.tick(member):
                self.next_beat(i, self.tick(member) + 1)

    def find_leader(self) -> int:
        leaders = [i for i, member in enumerate(self.members) if member.role == "leader" and member.is_active]
        return max(leaders, key=lambda i: (self.members[i].term, -i), default=-1)

    # --- clients

    def abandon_requests(self) -> None:
        for c, pending_index in enumerate(self.waiting):
            if pending_index is not None:
                self.waiting[c] = None
                self.add(max(self.now, self.asked[c] + self.s.client_timeout), 256 + c, "request", c)

    def on_request(self, c: int) -> int | None:
        i = self.find_leader()
        if i < 0:
            self.add(self.now + self.s.backoff, 256 + c, "request", c)
            return None
        member = self.members[i]
        member.log.append(member.term)
        member.must_write = True
        member.progress[i].match = len(member.log)
        self.owner[len(member.log)] = c
        self.waiting[c] = len(member.log)
        self.advance_commit(i)
        self.append_to_all(i)
        return i

    def on_reply(self, c: int) -> None:
        if self.asked[c] >= self.s.warm_up:
            self.samples.append(self.now - self.asked[c])
        self.asked[c] = self.now
        self.add(self.now + quantile(self.tables[-1], self.clients[c]()), 256 + c, "request", c)

    # --- roles

    def become_follower(self, i: int, term: int, lead: int | None) -> None:
        member = self.members[i]
        if member.role == "leader":
            self.record(i, "stepped down")
            self.abandon_requests()
        if term != member.term:
            member.term = term
            member.vote = None
            member.must_write = True
        member.role = "follower"
        member.lead = lead
        member.base, member.timeout = self.tick(member), self.draw_timeout(member)
        self.arm_election_timer(i)

    def on_timer(self, i: int, tick: int) -> int | None:
        member = self.members[i]
        if tick != member.timer:
            return None
        member.timer = None
        if not member.is_active or member.role == "leader":
            return None
        if tick < member.base + member.timeout:
            self.arm_election_timer(i)
            return None
        if member.role == "candidate":
            self.record_split_vote(i)
        member.base = tick
        if not self.s.prevote or self.n == 1:
            self.become_candidate(i)
            return i
        member.role, member.lead, member.granted, member.refused = "precandidate", None, {i}, set()
        self.record(i, "asked")
        self.request_votes(i, "prevote", member.term + 1)
        self.arm_election_timer(i)
        return i

    def become_candidate(self, i: int) -> None:
        member = self.members[i]
        member.role, member.term, member.vote, member.lead, member.must_write = (
            "candidate",
            member.term + 1,
            i,
            None,
            True,
        )
        member.base, member.timeout = self.tick(member), self.draw_timeout(member)
        member.granted, member.refused = {i}, set()
        self.record(i, "stood")
        self.campaigns += self.now >= self.s.measure_from
        if self.n == 1:
            self.become_leader(i)
            return
        self.request_votes(i, "vote", member.term)
        self.arm_election_timer(i)

    def request_votes(self, i: int, kind: str, term: int) -> None:
        member = self.members[i]
        for j in range(self.n):
            if j != i:
                last = member.term_at(len(member.log))
                member.outbox.append(
                    ReferenceMessage(kind, i, j, term, index=len(member.log), hint_term=last)
                )

    def record_split_vote(self, i: int) -> None:
        self.record(i, "split")
        self.splits += self.now >= self.s.measure_from

    def become_leader(self, i: int) -> None:
        member = self.members[i]
        member.progress = {j: ReferenceProgress(0, len(member.log) + 1, False) for j in range(self.n)}
        member.log.append(member.term)
        member.role = "leader"
        member.lead = i
        member.since_check = 0
        member.must_write = True
        member.progress[i].match = len(member.log)
        self.record(i, "leader")
        if self.now >= self.s.measure_from and self.new is None:
            self.new, self.elected = (i, member.term), self.now - self.s.measure_from
        self.advance_commit(i)
        self.append_to_all(i)
        self.next_beat(i, self.tick(member) + 1)

    def on_beat(self, i: int, tick: int) -> int | None:
        member = self.members[i]
        if not member.is_active or member.role != "leader" or tick != member.next_beat:
            return None
        member.since_check += 1
        if member.since_check >= self.s.election_ticks:
            member.since_check = 0
            if self.s.check_quorum:
                active = 1 + sum(member.progress[j].active for j in range(self.n) if j != i)
                for progress in member.progress.values():
                    progress.active = False
                if active <= self.n // 2:
                    self.become_follower(i, member.term, None)
                    return i
        self.next_beat(i, tick + 1)
        for j in range(self.n):
            if j != i:
                commit = min(member.progress[j].match, member.commit)
                member.outbox.append(ReferenceMessage("heartbeat", i, j, member.term, commit=commit))
        return i

    # --- messages

    def on_message(self, message: ReferenceMessage) -> int | None:
        i = message.to
        if not self.members[i].is_active:
            return None
        self.step(i, message)
        return i

    def reply(self, to: ReferenceMessage, kind: str, term: int, **fields: object) -> None:
        self.members[to.to].outbox.append(ReferenceMessage(kind, to.to, to.source, term, **fields))  # type: ignore[arg-type]

    def step(self, i: int, msg: ReferenceMessage) -> None:
        member = self.members[i]
        if msg.term > member.term:
            in_lease = member.lead is not None and (
                member.role == "leader" or self.tick(member) - member.base < self.s.election_ticks
            )
            if msg.kind in ("prevote", "vote") and self.s.check_quorum and in_lease:
                return
            keeps_term = msg.kind == "prevote" or (msg.kind == "prevote reply" and not msg.reject)
            if not keeps_term:
                self.become_follower(i, msg.term, msg.source if msg.kind in ("append", "heartbeat") else None)
        elif msg.term < member.term:
            if msg.kind in ("append", "heartbeat") and (self.s.check_quorum or self.s.prevote):
                self.reply(msg, "append reply", member.term)
            elif msg.kind == "prevote":
                self.reply(msg, "prevote reply", member.term, reject=True)
            return
        if msg.kind in ("prevote", "vote"):
            self.handle_vote_request(i, msg)
        elif msg.kind in ("heartbeat", "append") and member.role != "leader":
            if member.role != "follower":
                self.become_follower(i, msg.term, msg.source)
            member.lead, member.base = msg.source, self.tick(member)
            if msg.kind == "heartbeat":
                member.commit = max(member.commit, msg.commit)
                self.reply(msg, "heartbeat reply", member.term)
            else:
                self.handle_append(i, msg)
        elif msg.kind == "heartbeat reply" and member.role == "leader":
            progress = member.progress[msg.source]
            progress.active = True
            progress.probed = False
            if progress.match < len(member.log):
                self.append(i, msg.source, True)
        elif msg.kind == "append reply" and member.role == "leader":
            self.handle_append_reply(i, msg)
        elif (msg.kind, member.role) in (("prevote reply", "precandidate"), ("vote reply", "candidate")):
            self.handle_vote_reply(i, msg)

    def handle_vote_request(self, i: int, msg: ReferenceMessage) -> None:
        member = self.members[i]
        pre = msg.kind == "prevote"
        can_vote = (
            member.vote == msg.source
            or (member.vote is None and member.lead is None)
            or (pre and msg.term > member.term)
        )
        if can_vote and (msg.hint_term, msg.index) >= (member.term_at(len(member.log)), len(member.log)):
            if not pre:
                member.base, member.vote, member.must_write = self.tick(member), msg.source, True
                self.arm_election_timer(i)
            self.reply(msg, f"{msg.kind} reply", msg.term)
        else:
            self.reply(msg, f"{msg.kind} reply", member.term, reject=True)

    def handle_vote_reply(self, i: int, msg: ReferenceMessage) -> None:
        member = self.members[i]
        if msg.source in member.granted | member.refused:
            return
        (member.refused if msg.reject else member.granted).add(msg.source)
        majority = self.n // 2 + 1
        if len(member.granted) >= majority:
            if member.role == "precandidate":
                self.become_candidate(i)
            else:
                self.become_leader(i)
        elif len(member.refused) >= majority:
            if member.role == "candidate":
                self.record_split_vote(i)
            self.become_follower(i, member.term, None)

    def append_to_all(self, i: int) -> None:
        for j in range(self.n):
            if j != i:
                self.append(i, j, True)

    def append(self, i: int, j: int, even_if_empty: bool) -> None:
        member = self.members[i]
        progress = member.progress[j]
        prev_index = progress.next - 1
        new = prev_index < len(member.log)
        if (not progress.replicating and progress.probed) or not (new or even_if_empty):
            return
        member.outbox.append(
            ReferenceMessage(
                "append",
                i,
                j,
                member.term,
                prev_index,
                tuple(member.log[:prev_index]),
                tuple(member.log[prev_index:]),
                member.commit,
            )
        )
        if new and progress.replicating:
            progress.next = len(member.log) + 1
        elif new:
            progress.probed = True

    def handle_append(self, i: int, msg: ReferenceMessage) -> None:
        """Handle an append. It carries the whole preceding log, which log matching makes equivalent to its last
        entry.
        """
        member = self.members[i]
        prev_index = msg.index
        if prev_index < member.commit:
            self.reply(msg, "append reply", member.term, index=member.commit)
            return
        prev_term = 1 if prev_index == 0 else msg.log[-1]
        if prev_index <= len(member.log) and member.term_at(prev_index) == prev_term:
            last = prev_index + len(msg.entries)
            if member.log[prev_index:last] != list(msg.entries):
                member.log = list(msg.log + msg.entries)
                member.must_write = True
            member.commit = max(member.commit, min(msg.commit, last))
            self.reply(msg, "append reply", member.term, index=last)
            return
        hint = self.find_conflict_by_term(member, min(prev_index, len(member.log)), prev_term)
        self.reply(
            msg,
            "append reply",
            member.term,
            index=prev_index,
            reject=True,
            hint=hint,
            hint_term=member.term_at(hint),
        )

    def find_conflict_by_term(self, member: ReferenceMember, index: int, term: int) -> int:
        while member.term_at(index) > term:
            index -= 1
        return index

    def handle_append_reply(self, i: int, msg: ReferenceMessage) -> None:
        member = self.members[i]
        j = msg.source
        progress = member.progress[j]
        progress.active = True
        if msg.reject:
            best = self.find_conflict_by_term(member, min(msg.hint, len(member.log)), msg.hint_term)
            if progress.replicating and msg.index > progress.match:
                progress.next = progress.match + 1
                progress.replicating = False
                progress.probed = False
                self.append(i, j, True)
            elif not progress.replicating and progress.next - 1 == msg.index:
                progress.next = max(min(msg.index, best + 1), 1)
                progress.probed = False
                self.append(i, j, True)
            return
        was_waiting = not progress.replicating and progress.probed
        progress.next = max(progress.next, msg.index + 1)
        if msg.index <= progress.match:
            return
        progress.match = msg.index
        progress.probed = False
        if not progress.replicating:
            progress.replicating, progress.next = True, msg.index + 1
        if self.advance_commit(i):
            self.append_to_all(i)
        elif was_waiting:
            self.append(i, j, True)
        self.append(i, j, False)

    def advance_commit(self, i: int) -> bool:
        member = self.members[i]
        agreed = sorted((member.progress[j].match for j in range(self.n)), reverse=True)[self.n // 2]
        if agreed <= member.commit or member.term_at(agreed) != member.term:
            return False
        member.commit = agreed
        return True
