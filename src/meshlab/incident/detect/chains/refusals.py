"""Blocks that a node refuses: because it is too old for what the network has decided, or for another reason."""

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
"""A block that is refused again after so long is not just offered by two others at once."""
_EXECUTES = ("geth", "erigon", "reth", "nethermind", "besu")
"""The clients of Ethereum that execute blocks; the others tell them which."""
_OTHER = re.compile(
    r"resultCode|invalid (?:merkle root|gas used|receipt root|bloom)|state root mismatch|mismatched block state root"
    r"|^Processed block .* is not valid|insufficient (?:bandwidth|balance|energy)|is not sufficient"
    r"|^Validate \w+ error",
    re.I,
)
"""Errors of clients that executed a block and came to something else (java-tron, geth, Reth, Nethermind).

A transaction that the network took was paid for: who finds no balance for it has another state.
"""
_BEHIND = ("chain-behind", "chain-stands")
_KINDS = ("bad-block", "unhealthy", "crash", "state", "timeout", "started", *_BEHIND)


class _Refused(NamedTuple):
    """A block that a node refused: the lines that say so, and the one that shows that it got past it.

    `unit` is ``slot`` where it is told by its slot alone, as consensus clients do.
    """

    unit: str
    block: int
    rows: Sequence[Row]
    over: Row | None

    @property
    def again(self) -> bool:
        if self.rows[0].dated:
            return gap(self.rows[0], self.rows[-1])[0] >= AGAIN_S
        # Of a log without a date no times are known: what it says twice in the same words it met twice.
        return len({(row.source, row.text.partition("\n")[0]) for row in self.rows}) < len(self.rows)


def too_old(evidence: Evidence) -> Iterator[Finding]:
    """A node whose software does not know a fork or a rule that the network has taken: it stands until it is upgraded.

    The error itself says that it does not know it (``UnknownFork``, ``Bad chain parameter id``); a single such line of
    a node that follows is that of a stray peer. What else goes wrong then follows from it: a consensus client that
    cannot follow asks its execution client for what that cannot do either, and gets no answer in time
    (sigp/lighthouse#4202).
    """
    for node, rows in _periods(evidence):
        unknown = [row for row in rows if row.keys.get("too_old")]
        behind = [row for row in rows if row.kind in _BEHIND]
        refused = max(_refused(rows), key=lambda one: one.rows[-1].t_lo, default=None)
        if not unknown or not (behind or (refused and refused.again)):
            continue
        fork = unknown[0].keys["too_old"] == "fork"
        what = "the network's current fork" if fork else "an active protocol rule"
        error = unknown[0].keys.get("error") or unknown[0].keys.get("cause")
        who = called(unknown[0], node)
        text = f"{who} {_stands(refused, rows) if refused else _follows_not(behind)}"
        versions = values((row for row in rows if row.actor == unknown[-1].actor), "version")
        version = f" {versions[0]}" if len(versions) == 1 else ""
        text += f"; {program(unknown[0])}{version} does not support {what}"
        text += f" ({error})" if error else ""
        text += f": it needs an upgrade{_consequence(rows)}"
        silent = [row for row in rows if row.kind == "timeout"]
        start, _ = span(refused.rows if refused else (*unknown, *behind, *silent))
        over = moment(refused.over) if refused and refused.over else None
        proof = places([unknown[0], *(refused.rows[::-1] if refused else ()), *behind, *silent, *unknown])
        kind = "missed-fork" if fork else "missed-upgrade"
        yield Finding(kind, component(evidence, node), text, start, over, State.SYNCING, proof)


def same_block(evidence: Evidence) -> Iterator[Finding]:
    """A node that refuses one block again and again, for a reason that does not say that it is too old.

    Then its own state differs from that of the network, or its software does (tronprotocol/java-tron#5681: an upgrade
    changed nothing, a new copy of the database did). Which of the two it is these lines do not tell.
    """
    for node, rows in _periods(evidence):
        for refused in () if values(rows, "too_old") else _refused(rows):
            # A node that computed a different result does so on every attempt.
            if not (refused.again or (refused.over is None and any(map(_computed, refused.rows)))):
                continue
            text = f"{called(refused.rows[0], node)} {_stands(refused, rows)}"
            reason = max(values(refused.rows, "error"), key=len, default="")
            text += f"; reported reason: {reason}" if reason else ""
            own = {row.actor for row in refused.rows}
            versions = values((row for row in rows if row.actor in own), "version")
            if len(versions) > 1 and not refused.over:
                text += f"; versions {joined(versions)} behave the same"
            fault = "too-slow" if "OUT_OF_TIME" in reason else "bad-block"
            yield finding(fault, component(evidence, node), text, refused.rows)


def _periods(evidence: Evidence) -> Iterator[tuple[Node, Sequence[Row]]]:
    """Yield each node's rows, split where it recovered from a missed upgrade and later rejected another block."""
    for node, rows in nodes(evidence, evidence.of(*_KINDS)).items():
        begin = 0
        for one, later in pairwise(_refused(rows) if values(rows, "too_old") else ()):
            if one.over and gap(one.over, later.rows[0])[0] > 0 and (end := rows.index(one.over) + 1) > begin:
                yield node, rows[begin:end]
                begin = end
        yield node, rows[begin:]


def _computed(row: Row) -> bool:
    return _OTHER.search(str(row.keys.get("error", ""))) is not None


def _refused(rows: Sequence[Row]) -> Iterator[_Refused]:
    """Yield the block that each burst of rejections ends with. A node stays stuck at it however rarely it retries."""
    refused = [row for row in rows if row.kind == "bad-block"]
    unit, blocks = "block", [row for row in refused if whole(row, "block")]
    if not blocks:
        unit, blocks = "slot", [row for row in refused if whole(row, "slot") and _computed(row)]
    blocks = [row for row in blocks if row.dated] or blocks
    by_block = grouped(blocks, lambda row: whole(row, unit))
    for block in dict.fromkeys(whole(burst[-1], unit) for burst in split(blocks)):
        own = RowBurst(by_block[block])
        past = (row for row in rows if row.kind != "bad-block" and whole(row, unit) >= block)
        own.recovery = next((row for row in past if gap(own[-1], row)[0] > 0), None)
        yield _Refused(unit, block, own, own.recovery)


def _stands(refused: _Refused, rows: Sequence[Row]) -> str:
    """Says at which block a node stands, since when, and that it tried again."""
    first = refused.rows[0]
    last = refused.rows[-1]
    stands, refuses = ("was stuck", "rejected") if refused.over else ("is stuck", "rejects")
    block = f"{refused.unit} {refused.block}"
    text = f"{stands} at {refused.unit} {refused.block - 1}{at(first, 'since')}: it {refuses} {block}"
    if refused.again:
        started = any(
            row.kind == "started" and row.dated and first.time < row.time < last.time for row in rows
        )
        text += f", and the same {refused.unit} {'after a restart' if started else 'again'}"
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
    """Says what time-outs between the two clients of Ethereum come from, and that the one asked is there."""
    silent = [row for row in rows if row.kind == "timeout" and row.actor not in _EXECUTES]
    if not silent:
        return ""
    asked = sorted({row.actor for row in rows if row.actor in _EXECUTES and row.kind != "crash"})
    there = f": {joined(asked)} is running" if asked else ""
    return f"; the timeouts of the engine call ({times(len(silent))}) are a consequence{there}"
