"""Detect chain nodes that rewound to an earlier block, usually after an unclean shutdown."""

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
"""The deepest normal reorg: two Ethereum epochs. A deeper rewind means that the node lost blocks."""
CAUGHT_UP_S = 600.0
"""A node with less lag has caught up. Clients import in batches and omit the age of recent blocks."""
PACE_S = 900.0
"""A sync rate measured over a shorter time is too noisy to extrapolate."""
AROUND_S = 60.0
"""All reports of one process exit fall within this time."""
_ENDS = ("oom-kill", "killed", "crash", "booted", "stopped")
"""Row kinds that end a process, most informative first."""


@dataclass(frozen=True)
class _Rewind:
    """The rows that a node logged before, during and after one rewind."""

    before: Sequence[Row]
    back: Sequence[Row]
    after: Sequence[Row]

    @property
    def start(self) -> int:
        """The height before the rewind, or 0 if unknown."""
        reported = [whole(row, "from_block") for row in self.back]
        last = [whole(row, "block") for row in reversed(self.before) if row.kind == "state"]
        return next((block for block in (*reported, *last) if block), 0)

    @property
    def landed(self) -> int:
        """The height after the rewind, or 0 if unknown."""
        reported = [whole(row, "to_block") for row in self.back]
        loaded = next((block for row in self.after if (block := whole(row, "block"))), 0)
        return min((block for block in (*reported, loaded) if block), default=0)

    @property
    def lost_state(self) -> bool:
        """Whether go-ethereum reported its head state as missing."""
        return any(whole(row, "from_block") and not whole(row, "to_block") for row in self.back)


def unclean(evidence: Evidence) -> Iterator[Finding]:
    """Detect nodes that lost their in-memory state and replay the chain from the last state on disk.

    go-ethereum flushes its state only periodically (core/blockchain.go: ``Head state missing, repairing``). Its
    ``Unclean shutdown detected`` message also lists old shutdowns with their old timestamps
    (internal/shutdowncheck), so that message alone is not evidence.
    """
    kinds = ("unclean-stop", "rewind", "chain-behind", "state", *_ENDS)
    for node, rows in nodes(evidence, evidence.of(*kinds)).items():
        for rewind in _rewinds(rows):
            blocks = rewind.start - rewind.landed
            if not rewind.start or (rewind.landed and blocks < REORGANISED):
                continue
            exit_row = _ended(evidence, node, rewind)
            text = f"{called(rewind.back[0], node)} "
            text += f"{_how(exit_row)}{_late(rows, exit_row)} and " if exit_row else ""
            if rewind.lost_state:
                text += f"lost its in-memory state: head state missing at block {rewind.start:,}"
                text += f"; it rewound {blocks:,} blocks, to {rewind.landed:,}" if rewind.landed else ""
            else:
                text += f"rewound {blocks:,} blocks, from {rewind.start:,} to {rewind.landed:,}"
            replay_s = next((age for row in rewind.after if (age := number(row, "behind_s"))), 0.0)
            text += f", and replays {long(replay_s)} of the chain" if replay_s else ""
            caught_up = _caught_up(rewind.after)
            text += f"; it had caught up{at(caught_up, 'by')}" if caught_up else _pace(rewind.after)
            unclean_rows = [row for row in rewind.before if row.kind == "unclean-stop"]
            is_unclean = exit_row.kind != "stopped" if exit_row else bool(unclean_rows)
            kind = "unclean-shutdown" if is_unclean else "rewind"
            start = moment(exit_row if exit_row and exit_row.dated else rewind.back[0])
            end = moment(caught_up) if caught_up else None
            proof = places(
                [
                    *([exit_row] if exit_row else []),
                    rewind.back[0],
                    *rewind.after[:1],
                    *rewind.back,
                    *unclean_rows,
                ]
            )
            yield Finding(kind, component(evidence, node), text, start, end, State.SYNCING, proof)


def _rewinds(rows: Sequence[Row]) -> Iterator[_Rewind]:
    """Yield each rewind. Consecutive rewind rows of one program belong to the same rewind."""
    log_rows = as_said(rows)
    starts: list[int] = []
    last_kind: dict[str, str] = {}
    for index, row in enumerate(log_rows):
        if row.kind == "rewind" and last_kind.get(row.actor) != "rewind":
            starts.append(index)
        last_kind[row.actor] = row.kind
    for start, end in pairwise([*starts, len(log_rows)]):
        during = [row for row in log_rows[start:end] if row.kind == "rewind"]
        after = [row for row in log_rows[start:end] if row.kind == "chain-behind"]
        yield _Rewind(log_rows[:start], during, after)


def _ended(evidence: Evidence, node: Node, rewind: _Rewind) -> Row | None:
    """Return the most informative report of the last exit before a rewind, such as the kill rather than the stop."""
    rewind_row = rewind.back[0]
    boots = [
        row for row in evidence.of("booted") if row.component == node.machine and row.t_lo < rewind_row.t_hi
    ]
    exits = [row for row in as_said([*rewind.before, *boots]) if row.kind in _ENDS]
    latest_exits = [row for row in exits if not (row.dated and exits[-1].dated) or _near(row, exits[-1])]
    return min(latest_exits, key=lambda row: (_ENDS.index(row.kind), "signal" not in row.keys), default=None)


def _near(row: Row, other: Row) -> bool:
    return abs(row.time - other.time) <= AROUND_S


def _how(row: Row) -> str:
    """Describe how a process exited. Docker and Kubernetes report a signal as exit code 128 + signal."""
    signal = whole(row, "signal") or max(whole(row, "code") - 128, 0)
    when = at(row)
    return {
        "killed": f"was killed{f' with signal {signal}' if signal else ''}{when}",
        "oom-kill": f"was killed by the kernel{when}, out of memory,",
        "crash": f"crashed{when}",
        "booted": f"was interrupted when its machine rebooted{when},",
    }.get(row.kind, f"stopped{when}")


def _late(rows: Sequence[Row], ended: Row) -> str:
    """Return a clause if the process was killed when its grace period expired.

    This is the usual cause, and a longer grace period fixes it.
    """
    timeouts = [row for row in rows if "phase" in row.keys and _near(row, ended)]
    return " after its grace period expired" if timeouts and ended.kind == "killed" else ""


def _caught_up(after: Sequence[Row]) -> Row | None:
    last = next((row for row in reversed(after) if number(row, "behind_s")), None)
    return last if last and number(last, "behind_s") <= CAUGHT_UP_S else None


def _pace(after: Sequence[Row]) -> str:
    """Estimate the remaining catch-up time from the logged sync rate."""
    lag_rows = [row for row in after if number(row, "behind_s") and row.dated]
    if len(lag_rows) < 2 or lag_rows[-1].time - lag_rows[0].time < PACE_S:
        return ""
    gained_s = number(lag_rows[0], "behind_s") - number(lag_rows[-1], "behind_s")
    elapsed_s = lag_rows[-1].time - lag_rows[0].time
    if gained_s <= 0:
        return "; it is not catching up"
    remaining_s = number(lag_rows[-1], "behind_s") * elapsed_s / gained_s
    return f"; at this rate it needs {long(remaining_s)} more"


def long(seconds: float) -> str:
    """Format a duration in its two largest units.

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
    if hours:
        return f"{hours} h" + (f" {minutes} min" if minutes else "")
    return duration(seconds)
