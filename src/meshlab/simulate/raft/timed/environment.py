"""Inputs, results and the event queue shared by the discrete-event simulations of etcd and Vault.

Most inputs are tracks: values over time, computed by the lower simulation layers.
"""

import heapq
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from meshlab.simulate.tracks import Track, collect_change_times


@dataclass
class RaftEnvironment:
    """The conditions that one Raft group experiences in one replicate (random run).

    - ``running[m]``: member m's process is up and, for Vault, unsealed.
    - ``frozen[m]``: it is paused.
    - ``flows[a, b]``: messages from a reach b.
    - ``delay(a, b, time)``, ``fsync(m)``: draw a one-way delay or a synchronous write time in seconds.
    - ``voting[m]``: it is a voter.
    - ``leaving[m]``: the times of its graceful shutdowns, which transfer leadership.
    - ``stalled[m]``: its disk blocks writes. It still sends messages, but cannot help to commit.
    - ``without_machine``: members that never run and are relevant only while they are voters.
    """

    members: tuple[str, ...]
    running: dict[str, Track[bool]]
    frozen: dict[str, Track[bool]]
    flows: dict[tuple[str, str], Track[bool]]
    delay: Callable[[str, str, float], float]
    fsync: Callable[[str], float]
    voting: dict[str, Track[bool]] = field(default_factory=dict)
    leaving: Mapping[str, Collection[float]] = field(default_factory=dict)
    stalled: Mapping[str, Track[bool]] = field(default_factory=dict)
    without_machine: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        for member in self.members:
            self.voting.setdefault(member, Track(True))
        self._all_vote = all(track.constant and track.values[0] for track in self.voting.values())
        self._all_members = list(self.members)

    def list_change_times(self) -> list[float]:
        """Return every time at which the conditions change."""
        tracks = (self.running, self.frozen, self.flows, self.voting, self.stalled)
        return collect_change_times(*(by_key.values() for by_key in tracks))

    def voters_at(self, time: float) -> list[str]:
        if self._all_vote:
            return self._all_members
        return [member for member in self.members if self.voting[member].at(time)]

    def quorum_at(self, time: float) -> int:
        return len(self.voters_at(time)) // 2 + 1

    def is_active(self, member: str, time: float) -> bool:
        return self.running[member].at(time) and not self.frozen[member].at(time)

    def can_reach(self, a: str, b: str, time: float) -> bool:
        return a == b or self.flows[a, b].at(time)

    def are_connected(self, a: str, b: str, time: float) -> bool:
        """Return whether both members are active and can reach each other."""
        return self.is_active(a, time) and (a == b or self._answers(b, a, time))

    def _answers(self, member: str, caller: str, time: float) -> bool:
        return (
            self.flows[caller, member].at(time)
            and self.flows[member, caller].at(time)
            and self.is_active(member, time)
        )

    def list_connected_voters(self, leader: str, time: float) -> list[str]:
        """Return the voters connected to a prospective leader, including itself."""
        if not self.is_active(leader, time):
            return []
        return [
            voter for voter in self.voters_at(time) if voter == leader or self._answers(voter, leader, time)
        ]

    def can_write(self, member: str, time: float) -> bool:
        return member not in self.stalled or not self.stalled[member].at(time)

    def list_writing_voters(self, leader: str, time: float) -> list[str]:
        """Return the connected voters whose disks work, or none if the leader's own disk is stalled."""
        if not self.stalled:
            return self.list_connected_voters(leader, time)
        if not self.can_write(leader, time):
            return []
        return [voter for voter in self.list_connected_voters(leader, time) if self.can_write(voter, time)]

    def has_quorum(self, time: float) -> bool:
        """Return whether any voter is connected to a quorum and could therefore lead."""
        majority = self.quorum_at(time)
        return any(len(self.list_connected_voters(voter, time)) >= majority for voter in self.voters_at(time))


@dataclass(frozen=True)
class Leadership:
    """One leader's tenure: the times at which it was elected, began serving and stopped leading."""

    leader: str
    term: int
    elected: float
    serving: float
    end: float
    text: str = ""


@dataclass(frozen=True)
class ElectionEvent:
    """An election-related event, as a member would log it."""

    time: float
    member: str
    term: int
    kind: str
    text: str


class ActionQueue:
    """Scheduled actions in time order. Simultaneous actions run in insertion order."""

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, Callable[[float], None]]] = []
        self._count = 0
        self.now = 0.0
        """The time of the last action that ran."""

    def add(self, time: float, action: Callable[[float], None]) -> None:
        self._count += 1
        heapq.heappush(self._heap, (time, self._count, action))

    def run(self, until: float, after: Callable[[float], None]) -> None:
        """Run all actions scheduled before `until`, calling `after` after each one."""
        while self._heap and self._heap[0][0] < until:
            time, _, action = heapq.heappop(self._heap)
            self.now = time
            action(time)
            after(time)
