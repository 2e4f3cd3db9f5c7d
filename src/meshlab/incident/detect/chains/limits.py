"""Limits of the system that a chain node ran into: what it could not open or map, however much memory was free."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from meshlab.incident.detect.bursts import bursts, finding
from meshlab.incident.detect.chains.nodes import Node, called, component, node_bursts, nodes
from meshlab.incident.detect.formatting import times
from meshlab.incident.detect.interface import Evidence, Finding, as_said, distinct, gap, moment, span
from meshlab.incident.detect.values import number, whole
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

SOON_S = 60.0
"""A crash this soon after a limit was reached comes of it."""
_MEANS = {
    "vm.max_map_count": "it ran out of memory mappings (vm.max_map_count), which the kernel reports as"
    ' "Cannot allocate memory" even when memory is free',
    "open files": "it ran out of file descriptors",
}


def reached(evidence: Evidence) -> Iterator[Finding]:
    """A limit of the system that a node ran into, with what it is and should be where the evidence says that.

    Solana's validator maps a file per slot and more; where ``vm.max_map_count`` is too low it ends with ``Cannot
    allocate memory`` on a machine with much free (solana-labs/solana#5432, #27753; anza-xyz/agave#3559).
    """
    for node, rows in nodes(evidence, evidence.of("overload", "crash", "started")).items():
        limited = (row for row in rows if row.kind != "started" and row.keys.get("limit") in _MEANS)
        for limit, hits in bursts(limited, lambda row: str(row.keys["limit"])):
            text = f"{called(hits[0], node)} hit a system limit {times(len(hits))}: {_MEANS[limit]}"
            told = [
                row for row in _there(evidence, node, "state", "unhealthy") if row.keys.get("limit") == limit
            ]
            current = next((whole(row, "current") for row in told), 0)
            recommended = max((whole(row, "recommended") for row in told), default=0)
            text += f"; the limit is {current}" if current else ""
            text += f", {recommended} is recommended" if recommended > current else ""
            free = [row for row in _there(evidence, node, "sample") if number(row, "available_percent")]
            text += f"; {number(free[-1], 'available_percent'):g} % of the memory was free" if free else ""
            crash = _ended(rows, hits[-1])
            text += "; the process then exited" if crash else ""
            _, end = span(hits)
            if crash:
                again = next((row for row in rows if row.kind == "started" and gap(crash, row)[0] > 0), None)
                end = moment(again) if again else None
            state = State.DOWN if crash else State.DEGRADED
            cited = (*hits[:2], crash, *told, *free[-1:])
            yield finding("limit", component(evidence, node), text, hits, *cited, end=end, state=state)


def full(evidence: Evidence) -> Iterator[Finding]:
    """A disk that is full under a chain node: it ends itself, or stands and does not go on when there is room again."""
    for node, rows in node_bursts(evidence, distinct(evidence.of("nospace"))):
        exits = evidence.around(rows, "stopped", "crash", by=rows[0].actor)
        ended = next((row for row in exits if row.time >= rows[0].time), None)
        text = f"the disk that {called(rows[0], node)} writes to is full ({times(len(rows))})"
        text += "; the process exited" if ended else ""
        state = State.DOWN if ended else State.DEGRADED
        yield finding("full-disk", component(evidence, node), text, rows, *rows[:3], ended, state=state)


def _there(evidence: Evidence, node: Node, *kinds: str) -> list[Row]:
    """Gives what is told of a node's machine; where nothing says which that is, of the only one that is told of."""
    told = [row for row in evidence.of(*kinds) if "limit" in row.keys or "available_percent" in row.keys]
    only_one = len({row.component for row in told} - {node.chain}) == 1
    return [row for row in told if only_one or row.component in node]


def _ended(rows: Sequence[Row], hit: Row) -> Row | None:
    """Gives the crash that came next after a limit was reached, with nothing in between."""
    said = as_said(rows)
    after = said[said.index(hit) :]
    crash = next((row for row in after[:3] if row.kind == "crash"), None)
    return None if crash is None or gap(hit, crash)[0] > SOON_S else crash
