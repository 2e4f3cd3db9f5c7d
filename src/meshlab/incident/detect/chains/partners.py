"""Nodes that stand because somebody they need is not there: the other client of Ethereum, or any peer."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from meshlab.incident.detect.chains.nodes import called, component, nodes, program
from meshlab.incident.detect.interface import Evidence, Finding, gap, moment, places, spells
from meshlab.incident.detect.values import whole
from meshlab.incident.detect.words import at, times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

SLOT_S = 12.0
"""Seconds between two blocks of Ethereum."""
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
        alone = [row for row in rows if row.keys.get("lacks") == "peers"]
        if len(alone) >= MANY and not any(row.dated for row in rows):
            text = f"{called(alone[0], node)} is stalled: it has no peers ({times(len(alone))})"
            name, proof = component(evidence, node), places(alone)
            yield Finding("chain-stands", name, text, state=State.SYNCING, proof=proof)
        of: dict[str, list[Row]] = defaultdict(list)
        for row in rows:
            if row.keys.get("lacks") and row.dated:
                of[str(row.keys["lacks"])].append(row)
        for whom, told in ((name, spell) for name in of for spell in spells(of[name], AGAIN_S)):
            behind = max((whole(row, "behind") for row in rows), default=0) * SLOT_S
            waited = any(row.keys.get("waited") for row in told)
            if not waited and max(gap(told[0], told[-1])[0], behind) < LASTS_S:
                continue
            text = f"{called(told[0], node)} has been stalled{at(told[0], 'since')}: "
            does = "answer" if whom == "execution client" else "call"
            text += "it has no peers" if whom == "peers" else f"its {whom} does not {does} it"
            text += f" ({times(len(told))}{at(told[-1], 'until')})"
            ended = _ended(rows, told[0]) if whom == "consensus client" else None
            text += f"; {program(ended)} had exited{at(ended)}" if ended else ""
            proof = places([told[0], *([ended] if ended else []), *told])
            yield Finding(
                "chain-stands", component(evidence, node), text, moment(told[0]), None, State.SYNCING, proof
            )


def _ended(rows: Sequence[Row], told: Row) -> Row | None:
    """Gives the end of the other client, where that came before."""
    ends = [row for row in rows if row.kind in _ENDS and program(row).startswith(_CONSENSUS) and row.dated]
    return next((row for row in reversed(ends) if row.t_lo < told.t_hi), None)
