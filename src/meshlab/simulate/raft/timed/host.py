"""The simulated process around a Raft member: its disk, clock and timers."""

from collections.abc import Callable
from dataclasses import dataclass, field

from meshlab.simulate.raft.member import RaftMember
from meshlab.simulate.raft.messages import HardState, RaftEntry, RaftSnapshot
from meshlab.simulate.raft.ready import RawNode
from meshlab.simulate.raft.state import RaftRole
from meshlab.simulate.raft.storage import RaftStorage

_ROLE_NAMES = {
    RaftRole.FOLLOWER: "follower",
    RaftRole.PRE_CANDIDATE: "precandidate",
    RaftRole.CANDIDATE: "candidate",
    RaftRole.LEADER: "leader",
}


@dataclass(eq=False)
class RaftHost:
    """A Raft member's process and disk.

    - ``phase``: the time of tick 0 of its clock.
    - ``last_tick``, ``due_tick``: the last tick that the member has counted, and the tick of its alarm or -1.
    - ``incarnation``, ``alarm_generation``: counters that invalidate pending events after a stop or an alarm change.
    - ``campaign_suspended``, ``suspended_since``: its campaigns are not simulated, because it cannot win.
    - ``steady_leader``, ``steady_since``, ``steady_term``: the leader whose heartbeats are assumed to arrive without
      being simulated (see `quiescence`). ``last_contact`` is the time of the last simulated one.
    - ``responders``, ``last_response``: the followers assumed to respond, and when the others last responded.
    """

    member_id: int
    name: str
    phase: float
    storage: RaftStorage
    node: RawNode
    member: RaftMember = field(init=False)
    up: bool = True
    frozen: bool = False
    incarnation: int = 0
    writing: bool = False
    applied: int = 0
    backlog: list[Callable[[float], None]] = field(default_factory=list)
    """The deliveries and write completions that wait while the process is paused (`frozen`)."""
    alarm_generation: int = 0
    due_tick: int = -1
    last_tick: int = 0
    campaign_suspended: bool = False
    suspended_since: float = 0.0
    steady_leader: RaftHost | None = None
    steady_since: float = 0.0
    steady_term: int = 1
    last_contact: float = 0.0
    responders: set[int] = field(default_factory=set)
    last_response: dict[int, float] = field(default_factory=dict)
    lacks_quorum: bool = False

    def __post_init__(self) -> None:
        self.boot(self.node)

    def boot(self, node: RawNode) -> None:
        """Attach the state machine of a newly started process."""
        self.node, self.member = node, node.member

    @property
    def is_active(self) -> bool:
        return self.up and not self.frozen

    @property
    def is_leader(self) -> bool:
        return self.up and self.member.role is RaftRole.LEADER

    # --- reporting

    @property
    def role(self) -> str:
        return _ROLE_NAMES[self.member.role]

    @property
    def lead(self) -> str:
        """The name of the leader whose heartbeats it receives, or an empty string."""
        return self.steady_leader.name if self.steady_leader is not None else ""

    @property
    def term(self) -> int:
        return self.member.term

    def store(
        self, hard_state: HardState | None, snapshot: RaftSnapshot | None, entries: tuple[RaftEntry, ...]
    ) -> None:
        """Persist one batch."""
        if hard_state is not None:
            self.storage.hard_state = hard_state
        if snapshot is not None:
            self.storage.apply_snapshot(snapshot)
            self.applied = snapshot.index
        else:
            self.storage.append(entries)

    def apply(self, entries: tuple[RaftEntry, ...]) -> bool:
        """Apply committed entries and return whether the membership changed."""
        changed = False
        for entry in entries:
            self.applied = entry.index
            if entry.change is not None:
                members = self.member.apply_change(entry.change)
                self.storage.save_snapshot(RaftSnapshot(entry.index, entry.term, members))
                changed = True
        return changed

    def commit_directly(self, entry: RaftEntry) -> None:
        """Persist, commit and apply an entry without messages, representing a routine write in a healthy group."""
        log = self.member.log
        log.append((entry,))
        log.unstable.accept_in_progress()
        self.storage.append((entry,))
        log.unstable.stable_to(entry.term, entry.index)
        log.commit_to(entry.index)
        log.accept_applying(entry.index, 0, True)
        log.applied_to(entry.index, 0)
        self.applied = entry.index
        self.storage.hard_state = self.member.hard_state
        self.node.sync_state()
