"""Detect blockchain nodes that are behind their chain, with the trend of the lag and the time to catch up."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from statistics import median

from meshlab.incident.detect.bursts import RowBurst, build_finding, group_bursts
from meshlab.incident.detect.chains.nodes import describe_node, get_workload_name, group_by_node
from meshlab.incident.detect.formatting import format_time_suffix
from meshlab.incident.detect.interface import Evidence, IncidentFinding
from meshlab.incident.detect.row_fields import get_float, get_int
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.profiles import CHAINS
from meshlab.model.units import humanize_duration

MIN_LAG_S = 60.0
"""A smaller lag, or one that is reported for a shorter time, is usual after a restart."""
TREND_WINDOW_S = 300.0
STEADY_RATE = 0.05
"""A lag that changes by less than this many seconds per second is steady."""
FEW_PEERS = 3


def detect_lag(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect nodes that keep reporting a distance to the head of their chain."""
    for node, rows in group_by_node(evidence, evidence.select("chain-behind")).items():
        block_s = CHAINS[node.chain].block_interval
        reports = (row for row in rows if row.dated and _measure_lag(row, block_s))
        for _, burst in group_bursts(reports, lambda row: (row.source, row.actor)):
            late = RowBurst(row for row in burst if _measure_lag(row, block_s) >= MIN_LAG_S)
            if not late or late[-1].end_time - late[0].end_time < MIN_LAG_S:
                continue
            late.recovery = next((row for row in burst if row.end_time > late[-1].end_time), None)
            if late.recovery:
                detail = (
                    f"by up to {_format(max(_measure_lag(row, block_s) for row in late))}, until it caught up"
                )
            else:
                detail = _describe_lag(late, block_s)
            yield build_finding(
                "chain-lags",
                get_workload_name(evidence, node),
                f"{describe_node(late[0], node)} fell behind{format_time_suffix(late[0])}, {detail}",
                late,
                late[-1],
                count=len(late),
                details={"trend": f"behind {detail}"},
            )


def _measure_lag(row: EvidenceRow, block_s: float) -> float:
    """Return the seconds by which a line shows a node to be behind; 0 if it gives no distance."""
    height = get_int(row, "block") or get_int(row, "slot")
    blocks = get_int(row, "behind") or (max(get_int(row, "head") - height, 0) if height else 0)
    return get_float(row, "behind_s") or blocks * block_s


def _describe_lag(rows: Sequence[EvidenceRow], block_s: float) -> str:
    last = rows[-1]
    earlier = [row for row in rows if last.end_time - row.end_time >= TREND_WINDOW_S]
    first = earlier[-1] if earlier else rows[0]
    lag_s = _measure_lag(last, block_s)
    growth = (lag_s - _measure_lag(first, block_s)) / (last.end_time - first.end_time)
    if growth <= -STEADY_RATE:
        return f"by {_format(lag_s)}; at its present rate it catches up in {_format(lag_s / -growth)}"
    trend = f"growing by {_format(60 * growth)} a minute" if growth >= STEADY_RATE else "steady"
    reason = _find_reason([row for row in rows if row.end_time >= first.end_time], growth, block_s)
    return f"by {_format(lag_s)} and {trend}; {reason}, so it will not catch up"


def _find_reason(rows: Sequence[EvidenceRow], growth: float, block_s: float) -> str:
    import_s = median(row.took / max(get_int(row, "blocks"), 1) for row in rows)
    if import_s >= block_s:
        return f"it needs {_format(import_s)} to import a {humanize_duration(block_s)} block"
    if "peers" in rows[-1].keys and get_int(rows[-1], "peers") <= FEW_PEERS:
        return f"its peer count is {get_int(rows[-1], 'peers')}"
    if growth > 1 - STEADY_RATE:
        return "it is not advancing"
    return f"it advances at {1 - growth:.0%} of the chain's rate"


def _format(seconds: float) -> str:
    return humanize_duration(round(seconds))
