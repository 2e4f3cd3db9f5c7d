"""Detect chain nodes that ran out of memory mappings, file descriptors or disk space."""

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
"""A crash this soon after hitting a limit is attributed to it."""
_MEANS = {
    "vm.max_map_count": "it ran out of memory mappings (vm.max_map_count), which the kernel reports as"
    ' "Cannot allocate memory" even when memory is free',
    "open files": "it ran out of file descriptors",
}


def reached(evidence: Evidence) -> Iterator[Finding]:
    """Detect nodes that hit an OS limit, and report its current and recommended values if known.

    The Solana validator maps at least one file per slot. If ``vm.max_map_count`` is too low, it exits with
    ``Cannot allocate memory`` despite free memory (solana-labs/solana#5432, #27753; anza-xyz/agave#3559).
    """
    for node, rows in nodes(evidence, evidence.of("overload", "crash", "started")).items():
        limited = (row for row in rows if row.kind != "started" and row.keys.get("limit") in _MEANS)
        for limit, hits in bursts(limited, lambda row: str(row.keys["limit"])):
            text = (
                f"{called(hits[0], node)} hit a system limit "
                f"{times(len(hits))}: {_MEANS[limit]}"
            )
            settings = [
                row for row in _there(evidence, node, "state", "unhealthy") if row.keys.get("limit") == limit
            ]
            current = next((whole(row, "current") for row in settings), 0)
            recommended = max((whole(row, "recommended") for row in settings), default=0)
            text += f"; the limit is {current}" if current else ""
            text += f", {recommended} is recommended" if recommended > current else ""
            memory_rows = [
                row for row in _there(evidence, node, "sample") if number(row, "available_percent")
            ]
            text += (
                f"; {number(memory_rows[-1], 'available_percent'):g} % of the memory was free"
                if memory_rows
                else ""
            )
            crash = _ended(rows, hits[-1])
            text += "; the process then exited" if crash else ""
            _, end = span(hits)
            if crash:
                restart = next(
                    (row for row in rows if row.kind == "started" and gap(crash, row)[0] > 0), None
                )
                end = moment(restart) if restart else None
            state = State.DOWN if crash else State.DEGRADED
            cited = (*hits[:2], crash, *settings, *memory_rows[-1:])
            yield finding("limit", component(evidence, node), text, hits, *cited, end=end, state=state)


def full(evidence: Evidence) -> Iterator[Finding]:
    """Detect chain nodes with a full disk. They exit, or stay stalled even after space is freed."""
    for node, rows in node_bursts(evidence, distinct(evidence.of("nospace"))):
        exits = evidence.around(rows, "stopped", "crash", by=rows[0].actor)
        exit_row = next((row for row in exits if row.time >= rows[0].time), None)
        text = f"the disk that {called(rows[0], node)} writes to is full ({times(len(rows))})"
        text += "; the process exited" if exit_row else ""
        state = State.DOWN if exit_row else State.DEGRADED
        yield finding("full-disk", component(evidence, node), text, rows, *rows[:3], exit_row, state=state)


def _there(evidence: Evidence, node: Node, *kinds: str) -> list[Row]:
    """Return the limit and memory rows of a node's machine, or all of them if they come from a single machine."""
    rows = [row for row in evidence.of(*kinds) if "limit" in row.keys or "available_percent" in row.keys]
    single_machine = len({row.component for row in rows} - {node.chain}) == 1
    return [row for row in rows if single_machine or row.component in node]


def _ended(rows: Sequence[Row], hit: Row) -> Row | None:
    """Return the crash that directly follows hitting a limit, if any."""
    log_rows = as_said(rows)
    after = log_rows[log_rows.index(hit) :]
    crash = next((row for row in after[:3] if row.kind == "crash"), None)
    return None if crash is None or gap(hit, crash)[0] > SOON_S else crash
