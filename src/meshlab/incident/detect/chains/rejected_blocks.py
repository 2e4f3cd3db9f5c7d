"""Detect blockchain nodes that reject blocks, because of a missed upgrade or diverged state."""

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import RowBurst, build_finding, group_by, split_bursts
from meshlab.incident.detect.chains.nodes import (
    ChainNodeKey,
    describe_node,
    get_block_interval,
    get_chain_program,
    get_workload_name,
    group_by_node,
)
from meshlab.incident.detect.formatting import format_date, format_occurrences, format_time_suffix, join_names
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    collect_values,
    get_int,
    get_time_bounds,
    get_time_span,
    measure_gap,
)
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.profiles import CHAINS
from meshlab.model.states import State

MIN_RETRY_GAP_S = 60.0
"""A second rejection after this long is a retry, not the same block arriving from two peers."""
_EXECUTION_CLIENTS = {
    program for chain in CHAINS.values() if chain.consensus_programs for program in chain.programs
}
_STATE_MISMATCH_PATTERN = re.compile(
    r"resultCode|invalid (?:merkle root|gas used|receipt root|bloom)|state root mismatch|mismatched block state root"
    r"|^Processed block .* is not valid|insufficient (?:bandwidth|balance|energy)|is not sufficient"
    r"|^Validate \w+ error",
    re.I,
)
"""Errors of clients that executed a block and got a different result (java-tron, geth, Reth, Nethermind).

A transaction that the network accepted was funded, so an insufficient balance also means diverged state.
"""
_LAG_KINDS = ("chain-behind", "chain-stands")
_KINDS = ("bad-block", "unhealthy", "crash", "state", "timeout", "started", *_LAG_KINDS)


class _BlockRejection(NamedTuple):
    """A rejected block, the rows that report it, and the row that shows the node getting past it.

    `unit` is ``block``, or ``slot`` for consensus clients, which log only the slot.
    """

    unit: str
    block: int
    rows: Sequence[EvidenceRow]
    recovery: EvidenceRow | None

    @property
    def is_repeated(self) -> bool:
        if self.rows[0].dated:
            return measure_gap(self.rows[0], self.rows[-1])[0] >= MIN_RETRY_GAP_S
        # Without timestamps, the same message twice in one file counts as a retry.
        return len({(row.source, row.text.partition("\n")[0]) for row in self.rows}) < len(self.rows)


def detect_missed_upgrades(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect nodes whose software does not support an active fork or protocol rule.

    The error identifies this case (``UnknownFork``, ``Bad chain parameter id``). On a node that stays in sync,
    a single such line comes from a stray peer. Engine API timeouts are a consequence: the consensus client
    sends requests that its execution client cannot serve (sigp/lighthouse#4202).
    """
    for node, rows in _split_at_recoveries(evidence):
        # "too_old" names the unsupported feature: a fork, or else a protocol rule.
        unsupported_rows = [row for row in rows if row.keys.get("too_old")]
        lag_rows = [row for row in rows if row.kind in _LAG_KINDS]
        rejection = max(_find_rejections(rows), key=lambda candidate: candidate.rows[-1].t_lo, default=None)
        # Only the node's own consensus client calls the Engine API.
        engine_errors = RowBurst(row for row in unsupported_rows if "engine_" in row.text)
        is_stalled = bool(lag_rows) or engine_errors.seconds >= MIN_RETRY_GAP_S
        if not unsupported_rows or not (is_stalled or (rejection and rejection.is_repeated)):
            continue
        is_fork = unsupported_rows[0].keys["too_old"] == "fork"
        feature = "the network's current fork" if is_fork else "an active protocol rule"
        error = unsupported_rows[0].keys.get("error") or unsupported_rows[0].keys.get("cause")
        label = describe_node(unsupported_rows[0], node)
        text = f"{label} {_describe_stall(rejection, rows) if rejection else _describe_lag(lag_rows, node)}"
        versions = collect_values((row for row in rows if row.actor == unsupported_rows[-1].actor), "version")
        version = f" {versions[0]}" if len(versions) == 1 else ""
        text += f"; {get_chain_program(unsupported_rows[0])}{version} does not support {feature}"
        text += f" ({error})" if error else ""
        text += f": it needs an upgrade{_describe_engine_timeouts(rows)}"
        timeouts = [row for row in rows if row.kind == "timeout"]
        start, _ = get_time_span(rejection.rows if rejection else (*unsupported_rows, *lag_rows, *timeouts))
        end = get_time_bounds(rejection.recovery) if rejection and rejection.recovery else None
        rejected_rows = rejection.rows[::-1] if rejection else ()
        proof = cite_rows([unsupported_rows[0], *rejected_rows, *lag_rows, *timeouts, *unsupported_rows])
        kind = "missed-fork" if is_fork else "missed-upgrade"
        yield IncidentFinding(kind, get_workload_name(evidence, node), text, start, end, State.SYNCING, proof)


def detect_rejected_blocks(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect nodes that keep rejecting one block with an error that does not indicate a missed upgrade.

    Either the node's state or its software differs from the network's, and the log does not show which. In
    tronprotocol/java-tron#5681, an upgrade did not help but a fresh database did.
    """
    for node, rows in _split_at_recoveries(evidence):
        if collect_values(rows, "too_old"):
            continue
        for rejection in _find_rejections(rows):
            # A node that computed a different result does so on every attempt.
            is_lasting = (
                rejection.recovery is None
                or measure_gap(rejection.rows[0], rejection.recovery)[0] >= MIN_RETRY_GAP_S
            )
            if not (rejection.is_repeated or (is_lasting and any(map(_is_state_mismatch, rejection.rows)))):
                continue
            text = f"{describe_node(rejection.rows[0], node)} {_describe_stall(rejection, rows)}"
            reason = max(collect_values(rejection.rows, "error"), key=len, default="")
            text += f"; reported reason: {reason}" if reason else ""
            programs = {row.actor for row in rejection.rows}
            versions = collect_values((row for row in rows if row.actor in programs), "version")
            if len(versions) > 1 and not rejection.recovery:
                text += f"; versions {join_names(versions)} behave the same"
            fault = "too-slow" if "OUT_OF_TIME" in reason else "bad-block"
            yield build_finding(fault, get_workload_name(evidence, node), text, rejection.rows)


def _split_at_recoveries(evidence: Evidence) -> Iterator[tuple[ChainNodeKey, Sequence[EvidenceRow]]]:
    """Yield each node's rows, split where it recovered from a missed upgrade and later rejected another block."""
    for node, rows in group_by_node(evidence, evidence.select(*_KINDS)).items():
        begin = 0
        for earlier, later in pairwise(_find_rejections(rows) if collect_values(rows, "too_old") else ()):
            if (
                earlier.recovery
                and measure_gap(earlier.recovery, later.rows[0])[0] > 0
                and (end := rows.index(earlier.recovery) + 1) > begin
            ):
                yield node, rows[begin:end]
                begin = end
        yield node, rows[begin:]


def _is_state_mismatch(row: EvidenceRow) -> bool:
    return _STATE_MISMATCH_PATTERN.search(str(row.keys.get("error", ""))) is not None


def _find_rejections(rows: Sequence[EvidenceRow]) -> Iterator[_BlockRejection]:
    """Yield the block that each burst of rejections ends with. A node stays stuck at it however rarely it retries."""
    rejected_rows = [row for row in rows if row.kind == "bad-block"]
    unit, blocks = "block", [row for row in rejected_rows if get_int(row, "block")]
    if not blocks:
        unit = "slot"
        blocks = [row for row in rejected_rows if get_int(row, "slot") and _is_state_mismatch(row)]
    blocks = [row for row in blocks if row.dated] or blocks
    by_block = group_by(blocks, lambda row: get_int(row, unit))
    for block in dict.fromkeys(get_int(burst[-1], unit) for burst in split_bursts(blocks)):
        block_rows = RowBurst(by_block[block])
        progress = (row for row in rows if row.kind != "bad-block" and get_int(row, unit) >= block)
        block_rows.recovery = next((row for row in progress if measure_gap(block_rows[-1], row)[0] > 0), None)
        yield _BlockRejection(unit, block, block_rows, block_rows.recovery)


def _describe_stall(rejection: _BlockRejection, rows: Sequence[EvidenceRow]) -> str:
    """Describe the block at which a node is stuck, since when, and its retries."""
    first_row = rejection.rows[0]
    last_row = rejection.rows[-1]
    stuck, rejects = ("was stuck", "rejected") if rejection.recovery else ("is stuck", "rejects")
    block = f"{rejection.unit} {rejection.block}"
    text = f"{stuck} at {rejection.unit} {rejection.block - 1}{format_time_suffix(first_row, 'since')}"
    text += f": it {rejects} {block}"
    if rejection.is_repeated:
        restarted = any(
            row.kind == "started" and row.dated and first_row.time < row.time < last_row.time for row in rows
        )
        text += f", and the same {rejection.unit} {'after a restart' if restarted else 'again'}"
        if not first_row.dated:
            return text
        if format_date(last_row.time) == format_date(first_row.time):
            text += format_time_suffix(last_row)
        elif format_time_suffix(last_row):
            text += f" on {format_date(last_row.time)}{format_time_suffix(last_row)}"
    return text + (
        f"; it resumed{format_time_suffix(rejection.recovery, 'by')}" if rejection.recovery else ""
    )


def _describe_lag(lag_rows: Sequence[EvidenceRow], node: ChainNodeKey) -> str:
    block_s = get_block_interval(node, lag_rows)
    slots = max((get_int(row, "behind") for row in lag_rows), default=0)
    return "is out of sync" + (
        f", {slots:,} slots ({humanize_duration(slots * block_s)}) behind" if slots else ""
    )


def _describe_engine_timeouts(rows: Sequence[EvidenceRow]) -> str:
    """Describe Engine API timeouts as a consequence, and name the execution clients that are still running."""
    timeouts = [row for row in rows if row.kind == "timeout" and row.actor not in _EXECUTION_CLIENTS]
    if not timeouts:
        return ""
    running_clients = sorted(
        {row.actor for row in rows if row.actor in _EXECUTION_CLIENTS and row.kind != "crash"}
    )
    running_note = f": {join_names(running_clients)} is running" if running_clients else ""
    return f"; the timeouts of the engine call ({format_occurrences(len(timeouts))}) are a consequence{running_note}"
