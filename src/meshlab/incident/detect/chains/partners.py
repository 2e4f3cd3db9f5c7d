"""Nodes that stand because somebody they need is not there: the other client of Ethereum, or any peer."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from meshlab.incident.detect.bursts import bursts, finding
from meshlab.incident.detect.chains.nodes import SLOT_S, called, component, nodes, program
from meshlab.incident.detect.formatting import at, times
from meshlab.incident.detect.interface import Evidence, Finding
from meshlab.incident.detect.values import values, whole
from meshlab.incident.store.rows import Row

AGAIN_S = 700.0
"""geth says every five minutes that it still waits."""
MANY = 3
"""Counts of peers in a log without a date."""
LASTS_S = 300.0
"""Each client says for minutes after its start that it misses the other; one that says how long it waited need not."""
_ENDS = ("oom-kill", "killed", "crash", "stopped")
_CONSENSUS = ("lighthouse", "prysm", "teku", "nimbus", "lodestar")


def missing(evidence: Evidence) -> Iterator[Finding]:
    """A node that says for minutes that nobody calls it, or that it has no peers: it is there, and cannot go on.

    Since its merge Ethereum takes two clients: one that executes blocks, and one that tells it which. The first stands
    when the second does, whatever it is like itself. Of a node that is too old for a fork this is a consequence.
    """
    for node, rows in nodes(
        evidence, evidence.of("chain-stands", "chain-behind", "bad-block", *_ENDS)
    ).items():
        if any(row.keys.get("too_old") for row in rows):
            continue
        behind = max(whole(row, "behind") for row in rows) * SLOT_S
        for whom, told in bursts(rows, lambda row: str(row.keys.get("lacks") or ""), AGAIN_S):
            lasting = values(told, "waited") or max(told.seconds, behind) >= LASTS_S
            if not whom or not (lasting if told[0].dated else whom == "peers" and len(told) >= MANY):
                continue
            text = f"{called(told[0], node)} has been stalled{at(told[0], 'since')}: "
            does = "answer" if whom == "execution client" else "call"
            text += "it has no peers" if whom == "peers" else f"its {whom} does not {does} it"
            text += f" ({times(len(told))}{at(told[-1], 'until')})"
            ended = _ended(rows, told[0]) if whom == "consensus client" else None
            text += f"; {program(ended)} had exited{at(ended)}" if ended else ""
            yield finding(
                "chain-stands", component(evidence, node), text, told, told[0], ended, end=told.open_end
            )


def _ended(rows: Sequence[Row], told: Row) -> Row | None:
    """Gives the end of the other client, where that came before."""
    ends = [row for row in rows if row.kind in _ENDS and program(row).startswith(_CONSENSUS) and row.dated]
    return next((row for row in reversed(ends) if row.t_lo < told.t_hi), None)
