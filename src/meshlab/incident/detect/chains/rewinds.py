"""Nodes of a chain that were not stopped cleanly, and went back: from where, to where, and what they replay."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

from meshlab.incident.detect.chains.nodes import Node, called, component, nodes
from meshlab.incident.detect.formatting import at
from meshlab.incident.detect.interface import Evidence, Finding, as_said, moment, places
from meshlab.incident.detect.values import number, whole
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

REORGANISED = 64
"""Blocks that a chain itself takes back at most: what goes back further lost them (two epochs of Ethereum)."""
CAUGHT_UP_S = 600.0
"""A node whose newest block is younger has caught up: clients import in batches, and leave out the age of new ones."""
PACE_S = 900.0
"""A pace that was held for less says nothing of the days to come."""
AROUND_S = 60.0
"""What is said of one end of a process is said within so many seconds."""
_ENDS = ("oom-kill", "killed", "crash", "booted", "stopped")
"""How a run can end, the most telling first."""


@dataclass(frozen=True)
class _Rewind:
    """One time that a node went back: what it said before, while and after it did."""

    before: Sequence[Row]
    back: Sequence[Row]
    after: Sequence[Row]

    @property
    def start(self) -> int:
        """The block from which it went back; 0 where none is told."""
        told = [whole(row, "from_block") for row in self.back]
        last = [whole(row, "block") for row in reversed(self.before) if row.kind == "state"]
        return next((block for block in (*told, *last) if block), 0)

    @property
    def landed(self) -> int:
        """The block to which it went back; 0 where none is told yet."""
        told = [whole(row, "to_block") for row in self.back]
        loaded = next((block for row in self.after if (block := whole(row, "block"))), 0)
        return min((block for block in (*told, loaded) if block), default=0)

    @property
    def lost_state(self) -> bool:
        """Whether the state of the newest blocks was not there, as go-ethereum says it."""
        return any(whole(row, "from_block") and not whole(row, "to_block") for row in self.back)


def unclean(evidence: Evidence) -> Iterator[Finding]:
    """A node that lost what it held in memory, went back to the last state on its disk, and replays from there.

    go-ethereum writes the state of the chain to its disk now and then only (core/blockchain.go: ``Head state missing,
    repairing``). Its ``Unclean shutdown detected`` names every run that ever ended so, also long ago, each with a time
    that is none of now (internal/shutdowncheck), so alone it tells nothing.
    """
    kinds = ("unclean-stop", "rewind", "chain-behind", "state", *_ENDS)
    for node, rows in nodes(evidence, evidence.of(*kinds)).items():
        for one in _rewinds(rows):
            blocks = one.start - one.landed
            if not one.start or (one.landed and blocks < REORGANISED):
                continue
            ended = _ended(evidence, node, one)
            text = f"{called(one.back[0], node)} "
            text += f"{_how(ended)}{_late(rows, ended)} and " if ended else ""
            if one.lost_state:
                text += f"lost its in-memory state: head state missing at block {one.start:,}"
                text += f"; it rewound {blocks:,} blocks, to {one.landed:,}" if one.landed else ""
            else:
                text += f"rewound {blocks:,} blocks, from {one.start:,} to {one.landed:,}"
            replayed = next((age for row in one.after if (age := number(row, "behind_s"))), 0.0)
            text += f", and replays {long(replayed)} of the chain" if replayed else ""
            done = _caught_up(one.after)
            text += f"; it had caught up{at(done, 'by')}" if done else _pace(one.after)
            detected = [row for row in one.before if row.kind == "unclean-stop"]
            kind = "unclean-shutdown" if (ended.kind != "stopped" if ended else detected) else "rewind"
            start = moment(ended if ended and ended.dated else one.back[0])
            end = moment(done) if done else None
            proof = places([*([ended] if ended else []), one.back[0], *one.after[:1], *one.back, *detected])
            yield Finding(kind, component(evidence, node), text, start, end, State.SYNCING, proof)


def _rewinds(rows: Sequence[Row]) -> Iterator[_Rewind]:
    """Gives the times that a node went back: it told of other things in between."""
    told = as_said(rows)
    starts: list[int] = []
    last: dict[str, str] = {}
    for place, row in enumerate(told):
        if row.kind == "rewind" and last.get(row.actor) != "rewind":
            starts.append(place)
        last[row.actor] = row.kind
    for start, end in pairwise([*starts, len(told)]):
        back = [row for row in told[start:end] if row.kind == "rewind"]
        after = [row for row in told[start:end] if row.kind == "chain-behind"]
        yield _Rewind(told[:start], back, after)


def _ended(evidence: Evidence, node: Node, rewind: _Rewind) -> Row | None:
    """Gives what ended the run before a node went back: what killed it counts, not who noticed that it had stopped."""
    back = rewind.back[0]
    boots = [row for row in evidence.of("booted") if row.component == node.machine and row.t_lo < back.t_hi]
    ends = [row for row in as_said([*rewind.before, *boots]) if row.kind in _ENDS]
    told = [row for row in ends if not (row.dated and ends[-1].dated) or _near(row, ends[-1])]
    return min(told, key=lambda row: (_ENDS.index(row.kind), "signal" not in row.keys), default=None)


def _near(row: Row, other: Row) -> bool:
    return abs(row.time - other.time) <= AROUND_S


def _how(row: Row) -> str:
    """Gives how a process ended, in words; Docker and Kubernetes add 128 to a signal and call that a code."""
    signal = whole(row, "signal") or max(whole(row, "code") - 128, 0)
    when = at(row)
    return {
        "killed": f"was killed{f' with signal {signal}' if signal else ''}{when}",
        "oom-kill": f"was killed by the kernel{when}, out of memory,",
        "crash": f"crashed{when}",
        "booted": f"was interrupted when its machine rebooted{when},",
    }.get(row.kind, f"stopped{when}")


def _late(rows: Sequence[Row], ended: Row) -> str:
    """Says that a process was killed because it had not stopped in time: the usual cause, and mended by more of it."""
    late = [row for row in rows if "phase" in row.keys and _near(row, ended)]
    return " after its grace period expired" if late and ended.kind == "killed" else ""


def _caught_up(after: Sequence[Row]) -> Row | None:
    last = next((row for row in reversed(after) if number(row, "behind_s")), None)
    return last if last and number(last, "behind_s") <= CAUGHT_UP_S else None


def _pace(after: Sequence[Row]) -> str:
    """Says how long a node needs until it has caught up, at the pace of its log."""
    told = [row for row in after if number(row, "behind_s") and row.dated]
    if len(told) < 2 or told[-1].time - told[0].time < PACE_S:
        return ""
    nearer = number(told[0], "behind_s") - number(told[-1], "behind_s")
    passed = told[-1].time - told[0].time
    if nearer <= 0:
        return "; it is not catching up"
    left = number(told[-1], "behind_s") * passed / nearer
    return f"; at this rate it needs {long(left)} more"


def long(seconds: float) -> str:
    """Gives a long time in the two units that count.

    Examples
    --------
    >>> long(362_460), long(86_400), long(7_500), long(50)
    ('4 days 4 h', '1 day', '2 h 5 min', '50 s')
    """
    days = int(seconds // 86_400)
    hours = int(seconds // 3_600 % 24)
    minutes = int(seconds // 60 % 60)
    if days:
        return f"{days} day{'s' * (days > 1)}" + (f" {hours} h" if hours else "")
    return f"{hours} h" + (f" {minutes} min" if minutes else "") if hours else duration(seconds)
