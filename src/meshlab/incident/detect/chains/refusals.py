"""Detect chain nodes that reject blocks, because of a missed upgrade or diverged state."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from meshlab.incident.detect.bursts import RowBurst, finding, grouped, split
from meshlab.incident.detect.chains.nodes import SLOT_S, Node, called, component, nodes, program
from meshlab.incident.detect.chains.rewinds import long
from meshlab.incident.detect.formatting import at, day, joined, times
from meshlab.incident.detect.interface import Evidence, Finding, gap, moment, places, span
from meshlab.incident.detect.values import values, whole
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

AGAIN_S = 60.0
"""A second rejection after this long is a retry, not the same block arriving from two peers."""
_EXECUTES = ("geth", "erigon", "reth", "nethermind", "besu")
_OTHER = re.compile(
    r"resultCode|invalid (?:merkle root|gas used|receipt root|bloom)|state root mismatch|mismatched block state root"
    r"|^Processed block .* is not valid|insufficient (?:bandwidth|balance|energy)|is not sufficient"
    r"|^Validate \w+ error",
    re.I,
)
"""Errors of clients that executed a block and got a different result (java-tron, geth, Reth, Nethermind).

A transaction that the network accepted was funded, so an insufficient balance also means diverged state.
"""
_BEHIND = ("chain-behind", "chain-stands")
_KINDS = ("bad-block", "unhealthy", "crash", "state", "timeout", "started", *_BEHIND)


class _Refused(NamedTuple):
    """A rejected block, the rows that report it, and the row that shows the node getting past it.

    `unit` is ``block``, or ``slot`` for consensus clients, which log only the slot.
    """

    unit: str
    block: int
    rows: Sequence[Row]
    over: Row | None

    @property
    def again(self) -> bool:
        if self.rows[0].dated:
            return gap(self.rows[0], self.rows[-1])[0] >= AGAIN_S
        # Without timestamps, the same message twice in one file counts as a retry.
        return len({(row.source, row.text.partition("\n")[0]) for row in self.rows}) < len(self.rows)


def too_old(evidence: Evidence) -> Iterator[Finding]:
    """Detect nodes whose software does not support an active fork or protocol rule.

    The error identifies this case (``UnknownFork``, ``Bad chain parameter id``). On a node that stays in sync,
    a single such line comes from a stray peer. Engine API timeouts are a consequence: the consensus client
    sends requests that its execution client cannot serve (sigp/lighthouse#4202).
    """
    for node, rows in _periods(evidence):
        unsupported = [row for row in rows if row.keys.get("too_old")]
        behind = [row for row in rows if row.kind in _BEHIND]
        rejection = max(_refused(rows), key=lambda candidate: candidate.rows[-1].t_lo, default=None)
        if not unsupported or not (behind or (rejection and rejection.again)):
            continue
        is_fork = unsupported[0].keys["too_old"] == "fork"
        feature = "the network's current fork" if is_fork else "an active protocol rule"
        error = unsupported[0].keys.get("error") or unsupported[0].keys.get("cause")
        label = called(unsupported[0], node)
        text = f"{label} {_stands(rejection, rows) if rejection else _follows_not(behind)}"
        versions = values((row for row in rows if row.actor == unsupported[-1].actor), "version")
        version = f" {versions[0]}" if len(versions) == 1 else ""
        text += f"; {program(unsupported[0])}{version} does not support {feature}"
        text += f" ({error})" if error else ""
        text += f": it needs an upgrade{_consequence(rows)}"
        timeouts = [row for row in rows if row.kind == "timeout"]
        start, _ = span(rejection.rows if rejection else (*unsupported, *behind, *timeouts))
        end = moment(rejection.over) if rejection and rejection.over else None
        proof = places(
            [unsupported[0], *(rejection.rows[::-1] if rejection else ()), *behind, *timeouts, *unsupported]
        )
        kind = "missed-fork" if is_fork else "missed-upgrade"
        yield Finding(kind, component(evidence, node), text, start, end, State.SYNCING, proof)


def same_block(evidence: Evidence) -> Iterator[Finding]:
    """Detect nodes that keep rejecting one block with an error that does not indicate a missed upgrade.

    Either the node's state or its software differs from the network's, and the log does not show which. In
    tronprotocol/java-tron#5681, an upgrade did not help but a fresh database did.
    """
    for node, rows in _periods(evidence):
        if values(rows, "too_old"):
            continue
        for rejection in _refused(rows):
            # A node that computed a different result does so on every attempt.
            if not (rejection.again or (rejection.over is None and any(map(_computed, rejection.rows)))):
                continue
            text = f"{called(rejection.rows[0], node)} {_stands(rejection, rows)}"
            reason = max(values(rejection.rows, "error"), key=len, default="")
            text += f"; reported reason: {reason}" if reason else ""
            programs = {row.actor for row in rejection.rows}
            versions = values((row for row in rows if row.actor in programs), "version")
            if len(versions) > 1 and not rejection.over:
                text += f"; versions {joined(versions)} behave the same"
            fault = "too-slow" if "OUT_OF_TIME" in reason else "bad-block"
            yield finding(fault, component(evidence, node), text, rejection.rows)


def _periods(evidence: Evidence) -> Iterator[tuple[Node, Sequence[Row]]]:
    """Yield each node's rows, split where it recovered from a missed upgrade and later rejected another block."""
    for node, rows in nodes(evidence, evidence.of(*_KINDS)).items():
        begin = 0
        for earlier, later in pairwise(_refused(rows) if values(rows, "too_old") else ()):
            if (
                earlier.over
                and gap(earlier.over, later.rows[0])[0] > 0
                and (end := rows.index(earlier.over) + 1) > begin
            ):
                yield node, rows[begin:end]
                begin = end
        yield node, rows[begin:]


def _computed(row: Row) -> bool:
    return _OTHER.search(str(row.keys.get("error", ""))) is not None


def _refused(rows: Sequence[Row]) -> Iterator[_Refused]:
    """Yield the block that each burst of rejections ends with. A node stays stuck at it however rarely it retries."""
    rejected_rows = [row for row in rows if row.kind == "bad-block"]
    unit, blocks = "block", [row for row in rejected_rows if whole(row, "block")]
    if not blocks:
        unit, blocks = "slot", [row for row in rejected_rows if whole(row, "slot") and _computed(row)]
    blocks = [row for row in blocks if row.dated] or blocks
    by_block = grouped(blocks, lambda row: whole(row, unit))
    for block in dict.fromkeys(whole(burst[-1], unit) for burst in split(blocks)):
        block_rows = RowBurst(by_block[block])
        progress = (row for row in rows if row.kind != "bad-block" and whole(row, unit) >= block)
        block_rows.recovery = next((row for row in progress if gap(block_rows[-1], row)[0] > 0), None)
        yield _Refused(unit, block, block_rows, block_rows.recovery)


def _stands(refused: _Refused, rows: Sequence[Row]) -> str:
    """Describe the block at which a node is stuck, since when, and its retries."""
    first = refused.rows[0]
    last = refused.rows[-1]
    stuck, rejects = ("was stuck", "rejected") if refused.over else ("is stuck", "rejects")
    block = f"{refused.unit} {refused.block}"
    text = f"{stuck} at {refused.unit} {refused.block - 1}{at(first, 'since')}: it {rejects} {block}"
    if refused.again:
        restarted = any(
            row.kind == "started" and row.dated and first.time < row.time < last.time for row in rows
        )
        text += f", and the same {refused.unit} {'after a restart' if restarted else 'again'}"
        if not first.dated:
            return text
        if day(last.time) == day(first.time):
            text += at(last)
        elif at(last):
            text += f" on {day(last.time)}{at(last)}"
    return text + (f"; it resumed{at(refused.over, 'by')}" if refused.over else "")


def _follows_not(behind: Sequence[Row]) -> str:
    slots = max((whole(row, "behind") for row in behind), default=0)
    return "is out of sync" + (f", {slots:,} slots ({long(slots * SLOT_S)}) behind" if slots else "")


def _consequence(rows: Sequence[Row]) -> str:
    """Describe Engine API timeouts as a consequence, and name the execution clients that are still running."""
    timeouts = [row for row in rows if row.kind == "timeout" and row.actor not in _EXECUTES]
    if not timeouts:
        return ""
    running = sorted({row.actor for row in rows if row.actor in _EXECUTES and row.kind != "crash"})
    running_note = f": {joined(running)} is running" if running else ""
    return f"; the timeouts of the engine call ({times(len(timeouts))}) are a consequence{running_note}"
