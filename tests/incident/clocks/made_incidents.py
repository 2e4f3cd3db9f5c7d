"""Incidents made up from true time: raft members on machines whose clocks are off, and what they log.

python tests/incident/clocks/made_incidents.py 20000    # how often the truth lies in what is said, in minutes
"""

from __future__ import annotations

import math
import random
import sys
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from statistics import median
from typing import NamedTuple

from meshlab.incident.clocks import Clocks
from meshlab.incident.parse.parsers.etcd import Etcd
from meshlab.incident.parse.records import Piece
from meshlab.incident.parse.timestamps import LEAP_YEAR, Stamp

HOUR = 3600.0
_ETCD = Etcd()


@dataclass
class Machine:
    """A machine whose clock shows true time + `off`, and from `set_at` on true time + `then`.

    Its stamps lack what `lacks` says, and then are ahead of UTC by `zone`.
    """

    name: str
    member: str
    off: float = 0.0
    set_at: float = math.inf
    then: float = 0.0
    lacks: str = ""
    zone: float = 0.0
    lines: list[tuple[float, str]] = field(default_factory=list)

    @property
    def right(self) -> bool:
        return abs(self.off) < 1 and self.set_at == math.inf

    def stamp(self, true: float) -> Stamp:
        shown = true + self.zone + (self.off if true < self.set_at else self.then)
        if self.lacks == "year":
            day = datetime.fromtimestamp(shown, UTC)
            shown = datetime(LEAP_YEAR, day.month, day.day, tzinfo=UTC).timestamp() + shown % 86400
        return Stamp(math.floor(shown * 1e6) / 1e6, 1e-6, self.lacks)


class Judged(NamedTuple):
    """How many lines there were, for how many the truth lay in the interval, and how wide the intervals were."""

    lines: int
    true: int
    widths: list[float]


def judged(machines: Iterable[Machine]) -> Judged:
    """Has the clocks of machines settled from their logs, and holds what is said against true time."""
    clocks = Clocks()
    seen = []
    for machine in machines:
        for number, (true, text) in enumerate(sorted(machine.lines), 1):
            said = _ETCD.line(f"2026-01-01 00:00:00.000000 I | raft: {text}")
            assert said is not None
            stamp = machine.stamp(true)
            piece = Piece(said._replace(stamp=stamp), (), "etcd", number, 1, 0, 0)
            seen.append((true, clocks.see(piece, f"{machine.name}.log", machine.name), stamp))
    settled = clocks.settled()
    intervals = [settled.interval(name, stamp.seconds, stamp.resolution) for _, name, stamp in seen]
    true = [
        low - 1e-6 <= when <= high + 1e-6 for (when, _, _), (low, high) in zip(seen, intervals, strict=True)
    ]
    return Judged(len(seen), sum(true), [high - low for low, high in intervals])


def made(seed: int) -> list[Machine]:
    """Gives the machines of a cluster over hours: most clocks are right, some are off, now and then one is set."""
    dice = random.Random(seed)
    count = dice.choice((3, 3, 5))
    new_year = datetime(2025, 12, 31, 20, tzinfo=UTC).timestamp()
    begun = new_year + dice.choice((0, dice.uniform(0, 300 * 86400)))
    lasts = dice.uniform(1, 12) * HOUR
    machines = [
        Machine(f"master-{n}", f"{dice.getrandbits(64) | 1 << 60:x}", dice.gauss(0, 0.03))
        for n in range(1, count + 1)
    ]
    wrong = dice.sample(machines, dice.randint(0, (count - 1) // 2))
    for machine in wrong:
        machine.off = _offset(dice)
    if dice.random() < 0.3:
        stepped = dice.choice(wrong or machines)
        stepped.set_at = begun + dice.uniform(0.2, 0.8) * lasts
        stepped.then = dice.gauss(0, 0.03) if wrong else _offset(dice)
    for machine in machines:
        machine.lacks = dice.choice(("", "", "zone", "year"))
        machine.zone = HOUR * dice.choice((0, 0, 0, 2, 8, -5, 5.5)) if machine.lacks else 0.0
    sure = next(machine for machine in machines if machine.right)
    sure.lacks = ""
    sure.zone = 0.0
    term = dice.randint(2, 400)
    votes = dice.random() < 0.8
    for at in sorted(begun + dice.uniform(0, lasts) for _ in range(dice.randint(2, 10))):
        term += dice.choice((1, 1, 2))
        elect(dice, machines, at, term, votes=votes)
    return machines


def _offset(dice: random.Random) -> float:
    """Gives how far a clock is off: from five seconds to half a day."""
    return dice.choice((-1, 1)) * min(10 ** dice.uniform(0.7, 4.7), 12 * HOUR)


def elect(dice: random.Random, machines: list[Machine], at: float, term: int, *, votes: bool = True) -> None:
    """Logs an election as etcd does: the winner asks, most vote; who was away hears of it when it is back."""

    def soon(mean: float = 0.02) -> float:
        return dice.expovariate(1 / mean) + 0.0005

    winner, *others = dice.sample(machines, len(machines))
    away = [other for other in others if dice.random() < 0.08][: (len(machines) - 1) // 2]
    winner.lines.append((at, f"{winner.member} is starting a new election at term {term - 1}"))
    winner.lines.append((at + 1e-4, f"{winner.member} became candidate at term {term}"))
    answers = []
    for other in (other for other in others if other not in away):
        asked = at + 1e-4 + soon()
        given = asked + soon(0.005)
        if votes:
            log = f"[logterm: {term - 1}, index: 812"
            text = f"{other.member} {log}, vote: 0] cast MsgVote for {winner.member} {log}] at term {term}"
            other.lines += [(asked, f"{other.member} became follower at term {term}"), (given, text)]
        answers.append((given + soon(), other.member))
    won = sorted(answers)[len(machines) // 2 - 1][0]
    for answer, member in answers:
        if votes and answer <= won:
            winner.lines.append(
                (answer, f"{winner.member} received MsgVoteResp from {member} at term {term}")
            )
    winner.lines.append((won + 2e-5, f"{winner.member} became leader at term {term}"))
    for other in others:
        heard = won + soon(0.05)
        if other in away:
            heard += dice.uniform(1, 3000)
        elif dice.random() < 0.01:  # its disk is slow
            heard += dice.uniform(1, 20)
        other.lines.append(
            (heard, f"raft.node: {other.member} elected leader {winner.member} at term {term}")
        )


if __name__ == "__main__":
    found = [judged(made(seed)) for seed in range(int(sys.argv[1]))]
    lines = sum(one.lines for one in found)
    whole = sum(one.lines == one.true for one in found)
    print(
        f"{sum(one.true for one in found) / lines:.3%} of {lines} lines, {whole / len(found):.2%} of incidents wholly"
    )
    print(f"median width {median(width for one in found for width in one.widths):.2f} s")
