"""Inputs, results and the event queue shared by the timed Raft simulations."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from meshlab.simulate.tracks import Track, moments


@dataclass
class World:
    """The conditions that one Raft group experiences in one replicate.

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
        self._everyone = list(self.members)

    def times(self) -> list[float]:
        """Return every time at which the conditions change."""
        tracks = (self.running, self.frozen, self.flows, self.voting, self.stalled)
        return moments(*(by_key.values() for by_key in tracks))

    def voters(self, time: float) -> list[str]:
        if self._all_vote:
            return self._everyone
        return [member for member in self.members if self.voting[member].at(time)]

    def quorum(self, time: float) -> int:
        return len(self.voters(time)) // 2 + 1

    def acts(self, member: str, time: float) -> bool:
        return self.running[member].at(time) and not self.frozen[member].at(time)

    def arrives(self, a: str, b: str, time: float) -> bool:
        return a == b or self.flows[a, b].at(time)

    def touch(self, a: str, b: str, time: float) -> bool:
        """Return whether both members are active and can reach each other."""
        return (
            self.acts(a, time)
            and self.acts(b, time)
            and self.arrives(a, b, time)
            and self.arrives(b, a, time)
        )

    def around(self, centre: str, time: float) -> list[str]:
        """Return the voters connected to a prospective leader, including itself."""
        if not self.acts(centre, time):
            return []
        return [voter for voter in self.voters(time) if voter == centre or self.touch(centre, voter, time)]

    def writes(self, member: str, time: float) -> bool:
        return member not in self.stalled or not self.stalled[member].at(time)

    def writers(self, leader: str, time: float) -> list[str]:
        """Return the connected voters whose disks work, or none if the leader's own disk is stalled."""
        if not self.writes(leader, time):
            return []
        return [voter for voter in self.around(leader, time) if self.writes(voter, time)]

    def has_quorum(self, time: float) -> bool:
        """Return whether any voter is connected to a quorum and could therefore lead."""
        majority = self.quorum(time)
        return any(len(self.around(voter, time)) >= majority for voter in self.voters(time))


@dataclass(frozen=True)
class Reign:
    """One leader's tenure: the times at which it was elected, began serving and stopped leading."""

    leader: str
    term: int
    elected: float
    serving: float
    end: float
    text: str = ""


@dataclass(frozen=True)
class Election:
    """An election-related event, as a member would log it."""

    time: float
    member: str
    term: int
    kind: str
    text: str


class Agenda:
    """Scheduled actions in time order. Simultaneous actions run in insertion order."""

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, Callable[[float], None]]] = []
        self._count = 0

    def add(self, time: float, action: Callable[[float], None]) -> None:
        self._count += 1
        heapq.heappush(self._heap, (time, self._count, action))

    def run(self, until: float, after: Callable[[float], None]) -> None:
        """Run all actions scheduled before `until`, calling `after` after each one."""
        while self._heap and self._heap[0][0] < until:
            time, _, action = heapq.heappop(self._heap)
            action(time)
            after(time)
