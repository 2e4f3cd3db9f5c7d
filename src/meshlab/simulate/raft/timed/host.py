"""The simulated process around a Raft member: its disk, clock and timers."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from meshlab.simulate.raft.member import Member
from meshlab.simulate.raft.messages import Entry, HardState, Snapshot
from meshlab.simulate.raft.ready import Node
from meshlab.simulate.raft.state import Role
from meshlab.simulate.raft.storage import Storage

_WORDS = {
    Role.FOLLOWER: "follower",
    Role.PRE_CANDIDATE: "precandidate",
    Role.CANDIDATE: "candidate",
    Role.LEADER: "leader",
}


@dataclass(eq=False)
class Host:
    """A member's process and disk.

    - ``phase``: the time of tick 0 of its clock.
    - ``last_tick``, ``due_tick``: the last tick that the member has counted, and the tick of its alarm or -1.
    - ``incarnation``, ``alarm``: counters that invalidate pending events after a stop or an alarm change.
    - ``asleep``, ``asleep_since``: it has suspended campaigning because it cannot win.
    - ``steady_leader``, ``steady_since``, ``steady_term``: the leader whose heartbeats it receives implicitly (see
      `quiescence`). ``contact`` is the time of the last explicit one.
    - ``responding``, ``last_response``: as leader, who responds implicitly, and when the others last responded.
    - ``checkpoints``: (time, applied index) pairs used for compaction.

    For hashicorp/raft only: ``fresh`` is true from startup until a leader is found, ``timer_end`` is the
    follower timer's expiry, ``seeking`` lists the followers being reconnected, and ``lease`` numbers the lease
    countdowns.
    """

    ident: int
    name: str
    phase: float
    storage: Storage
    node: Node
    member: Member = field(init=False)
    up: bool = True
    frozen: bool = False
    life: int = 0
    writing: bool = False
    applied: int = 0
    backlog: list[Callable[[float], None]] = field(default_factory=list)
    alarm: int = 0
    due: int = -1
    counted: int = 0
    asleep: bool = False
    asked: float = 0.0
    calm: Host | None = None
    calm_since: float = 0.0
    calm_term: int = 1
    contact: float = 0.0
    answering: set[int] = field(default_factory=set)
    answered: dict[int, float] = field(default_factory=dict)
    missing: bool = False
    fresh: bool = False
    timer_end: float = 0.0
    seeking: set[int] = field(default_factory=set)
    lease: int = 0
    marks: list[tuple[float, int]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.boot(self.node)

    def boot(self, node: Node) -> None:
        """Attach the state machine of a newly started process."""
        self.node, self.member = node, node.member

    @property
    def acts(self) -> bool:
        return self.up and not self.frozen

    @property
    def leads(self) -> bool:
        return self.up and self.member.role is Role.LEADER

    # --- reporting

    @property
    def role(self) -> str:
        return _WORDS[self.member.role]

    @property
    def lead(self) -> str:
        """The name of the leader whose heartbeats it receives, or an empty string."""
        return self.calm.name if self.calm is not None else ""

    @property
    def term(self) -> int:
        return self.member.term

    def store(self, hard: HardState | None, snapshot: Snapshot | None, entries: tuple[Entry, ...]) -> None:
        """Persist one batch."""
        if hard is not None:
            self.storage.hard = hard
        if snapshot is not None:
            self.storage.apply_snapshot(snapshot)
            self.applied = snapshot.index
        else:
            self.storage.append(entries)

    def apply(self, entries: tuple[Entry, ...]) -> bool:
        """Apply committed entries and return whether the membership changed."""
        changed = False
        for entry in entries:
            self.applied = entry.index
            if entry.change is not None:
                members = self.member.apply_change(entry.change)
                self.storage.keep(Snapshot(entry.index, entry.term, members))
                changed = True
        return changed

    def write_at_rest(self, entry: Entry) -> None:
        """Persist, commit and apply an entry without messages, representing a routine write in a healthy group."""
        log = self.member.log
        log.append((entry,))
        log.unstable.accept()
        self.storage.append((entry,))
        log.unstable.stable_to(entry.term, entry.index)
        log.commit_to(entry.index)
        log.accept_applying(entry.index, 0, True)
        log.applied_to(entry.index, 0)
        self.applied = entry.index
        self.storage.hard = self.member.hard_state
        self.node.resume()

    def compact(self, index: int) -> None:
        """Discard entries up to `index`, and save a snapshot for followers that still need them."""
        if self.storage.first_index <= index < self.applied:
            self.storage.compact(index)
            term = self.storage.term(self.applied)
            self.storage.keep(Snapshot(self.applied, term, self.member.configuration.state()))
