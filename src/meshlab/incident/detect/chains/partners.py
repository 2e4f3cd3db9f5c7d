"""Detect chain nodes that stall because they have no peers or have lost their paired Ethereum client."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from meshlab.incident.detect.bursts import bursts, finding
from meshlab.incident.detect.chains.nodes import SLOT_S, called, component, nodes, program
from meshlab.incident.detect.formatting import at, times
from meshlab.incident.detect.interface import Evidence, Finding
from meshlab.incident.detect.values import values, whole
from meshlab.incident.store.rows import Row

AGAIN_S = 700.0
"""geth repeats its waiting message every 5 minutes."""
MANY = 3
"""The number of "no peers" lines required in a log without dates."""
LASTS_S = 300.0
"""Clients report a missing counterpart for minutes after startup. A line that states its wait is exempt."""
_ENDS = ("oom-kill", "killed", "crash", "stopped")
_CONSENSUS = ("lighthouse", "prysm", "teku", "nimbus", "lodestar")


def missing(evidence: Evidence) -> Iterator[Finding]:
    """Detect running nodes that report a missing client or no peers for minutes.

    Since the Merge, an Ethereum execution client stalls whenever its consensus client does. Nodes that missed a
    fork are skipped, because their stall is a consequence.
    """
    for node, rows in nodes(
        evidence, evidence.of("chain-stands", "chain-behind", "bad-block", *_ENDS)
    ).items():
        if any(row.keys.get("too_old") for row in rows):
            continue
        behind_s = max(whole(row, "behind") for row in rows) * SLOT_S
        for dependency, burst in bursts(rows, lambda row: str(row.keys.get("lacks") or ""), AGAIN_S):
            if burst[0].dated:
                lasting = bool(values(burst, "waited")) or max(burst.seconds, behind_s) >= LASTS_S
            else:
                lasting = dependency == "peers" and len(burst) >= MANY
            if not dependency or not lasting:
                continue
            text = f"{called(burst[0], node)} has been stalled{at(burst[0], 'since')}: "
            verb = "answer" if dependency == "execution client" else "call"
            text += "it has no peers" if dependency == "peers" else f"its {dependency} does not {verb} it"
            text += f" ({times(len(burst))}{at(burst[-1], 'until')})"
            exit_row = _ended(rows, burst[0]) if dependency == "consensus client" else None
            text += f"; {program(exit_row)} had exited{at(exit_row)}" if exit_row else ""
            yield finding(
                "chain-stands", component(evidence, node), text, burst, burst[0], exit_row, end=burst.open_end
            )


def _ended(rows: Sequence[Row], told: Row) -> Row | None:
    """Return the last exit of the consensus client before a stall, if any."""
    exits = [row for row in rows if row.kind in _ENDS and program(row).startswith(_CONSENSUS) and row.dated]
    return next((row for row in reversed(exits) if row.t_lo < told.t_hi), None)
