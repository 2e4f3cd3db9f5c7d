"""Detect blockchain nodes that ran out of memory mappings, file descriptors or disk space."""

from collections.abc import Iterator, Sequence

from meshlab.incident.detect.bursts import build_finding, group_bursts
from meshlab.incident.detect.chains.nodes import (
    ChainNodeKey,
    describe_node,
    get_workload_name,
    group_by_node,
    group_node_bursts,
)
from meshlab.incident.detect.formatting import format_occurrences
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    deduplicate_rows,
    get_float,
    get_int,
    get_time_bounds,
    get_time_span,
    measure_gap,
    sort_in_log_order,
)
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.states import State

CRASH_WINDOW_S = 60.0
"""A crash this soon after hitting a limit is attributed to it."""
_LIMIT_DESCRIPTIONS = {
    "vm.max_map_count": "it ran out of memory mappings (vm.max_map_count), which the kernel reports as"
    ' "Cannot allocate memory" even when memory is free',
    "open files": "it ran out of file descriptors",
}


def detect_system_limits(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect nodes that hit an OS limit, and report its current and recommended values if known.

    The Solana validator maps at least one file per slot. If ``vm.max_map_count`` is too low, it exits with
    ``Cannot allocate memory`` despite free memory (solana-labs/solana#5432, #27753; anza-xyz/agave#3559).
    """
    for node, rows in group_by_node(evidence, evidence.select("overload", "crash", "started")).items():
        limit_rows = (
            row for row in rows if row.kind != "started" and row.keys.get("limit") in _LIMIT_DESCRIPTIONS
        )
        for limit, hits in group_bursts(limit_rows, lambda row: str(row.keys["limit"])):
            text = f"{describe_node(hits[0], node)} hit a system limit {format_occurrences(len(hits))}"
            text += f": {_LIMIT_DESCRIPTIONS[limit]}"
            reports = _select_resource_rows(evidence, node, "state", "unhealthy")
            settings = [row for row in reports if row.keys.get("limit") == limit]
            current_limit = next((get_int(row, "current") for row in settings), 0)
            recommended = max((get_int(row, "recommended") for row in settings), default=0)
            text += f"; the limit is {current_limit}" if current_limit else ""
            text += f", {recommended} is recommended" if recommended > current_limit else ""
            samples = _select_resource_rows(evidence, node, "sample")
            memory_rows = [row for row in samples if get_float(row, "available_percent")]
            if memory_rows:
                text += f"; {get_float(memory_rows[-1], 'available_percent'):g} % of the memory was free"
            crash = _find_following_crash(rows, hits[-1])
            text += "; the process then exited" if crash else ""
            _, end = get_time_span(hits)
            if crash:
                restart = next(
                    (row for row in rows if row.kind == "started" and measure_gap(crash, row)[0] > 0), None
                )
                end = get_time_bounds(restart) if restart else None
            state = State.DOWN if crash else State.DEGRADED
            cited_rows = (*hits[:2], crash, *settings, *memory_rows[-1:])
            yield build_finding(
                "limit", get_workload_name(evidence, node), text, hits, *cited_rows, end=end, state=state
            )


def detect_full_disks(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect chain nodes with a full disk. They exit, or stay stalled even after space is freed."""
    for node, rows in group_node_bursts(evidence, deduplicate_rows(evidence.select("nospace"))):
        exits = evidence.select_around(rows, "stopped", "crash", by=rows[0].actor)
        exit_row = next((row for row in exits if row.time >= rows[0].time), None)
        text = f"the disk that {describe_node(rows[0], node)} writes to is full ({format_occurrences(len(rows))})"
        text += "; the process exited" if exit_row else ""
        state = State.DOWN if exit_row else State.DEGRADED
        yield build_finding(
            "full-disk", get_workload_name(evidence, node), text, rows, *rows[:3], exit_row, state=state
        )


def _select_resource_rows(evidence: Evidence, node: ChainNodeKey, *kinds: str) -> list[EvidenceRow]:
    """Return the limit and memory rows of a node's machine, or all of them if they come from a single machine."""
    rows = [row for row in evidence.select(*kinds) if "limit" in row.keys or "available_percent" in row.keys]
    single_machine = len({row.component for row in rows} - {node.chain}) == 1
    return [row for row in rows if single_machine or row.component in node]


def _find_following_crash(rows: Sequence[EvidenceRow], hit: EvidenceRow) -> EvidenceRow | None:
    """Return the crash that directly follows hitting a limit, if any."""
    log_rows = sort_in_log_order(rows)
    later_rows = log_rows[log_rows.index(hit) :]
    crash = next((row for row in later_rows[:3] if row.kind == "crash"), None)
    return None if crash is None or measure_gap(hit, crash)[0] > CRASH_WINDOW_S else crash
