"""Limits of the system that a chain node ran into: what it could not open or map, however much memory was free."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from meshlab.incident.detect.chains.nodes import Node, called, component, nodes
from meshlab.incident.detect.interface import Evidence, Finding, as_said, gap, moment, places, span
from meshlab.incident.detect.values import number, whole
from meshlab.incident.detect.words import times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import size

MANY = 3
"""Downloads that are given up: one or two are usual, as any node may serve them."""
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
        of: dict[str, list[Row]] = defaultdict(list)
        for row in rows:
            if row.kind in ("overload", "crash") and row.keys.get("limit") in _MEANS:
                of[str(row.keys["limit"])].append(row)
        for limit, hits in of.items():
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
            start, end = span(hits)
            if crash:
                again = next((row for row in rows if row.kind == "started" and _after(crash, row)), None)
                end = moment(again) if again else None
            state = State.DOWN if crash else State.DEGRADED
            proof = places([*hits[:2], *([crash] if crash else []), *told, *free[-1:], *hits])
            yield Finding("limit", component(evidence, node), text, start, end, state, proof)


def slow_snapshots(evidence: Evidence) -> Iterator[Finding]:
    """A validator that gives up one download of a snapshot after another, as each is too slow: it cannot start.

    It tries other nodes, and takes a slow one in the end (validator/src/bootstrap.rs); until then its chain stands.
    """
    for node, rows in nodes(evidence, evidence.of("snapshot")).items():
        slow = [row for row in rows if number(row, "needed")]
        if len(slow) < MANY or rows[-1] is not slow[-1]:
            continue
        best = max(number(row, "speed") for row in slow)
        text = f"{called(slow[0], node)} aborted {len(slow)} snapshot downloads: at best {size(best)}/s"
        text += f", below its minimum of {size(number(slow[-1], 'needed'))}/s; it has no snapshot yet"
        start, end = span(slow)
        yield Finding("snapshot", component(evidence, node), text, start, end, State.DOWN, places(slow))


def _there(evidence: Evidence, node: Node, *kinds: str) -> list[Row]:
    """Gives what is told of a node's machine; where nothing says which that is, of the only one that is told of."""
    told = [row for row in evidence.of(*kinds) if "limit" in row.keys or "available_percent" in row.keys]
    machines = {row.component for row in told}
    return [
        row
        for row in told
        if row.component in (node.machine, node.chain) or len(machines - {node.chain}) == 1
    ]


def _ended(rows: Sequence[Row], hit: Row) -> Row | None:
    """Gives the crash that came next after a limit was reached, with nothing in between."""
    said = as_said(rows)
    after = said[said.index(hit) :]
    crash = next((row for row in after[:3] if row.kind == "crash"), None)
    return None if crash is None or (_after(hit, crash) and gap(hit, crash)[0] > SOON_S) else crash


def _after(one: Row, other: Row) -> bool:
    return one.dated and other.dated and gap(one, other)[0] > 0
