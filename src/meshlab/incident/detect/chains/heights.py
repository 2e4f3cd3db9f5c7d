"""Detect blockchain nodes that respond but are stuck at one block height."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby, pairwise

from meshlab.incident.detect.bursts import RowBurst, build_finding, group_overlapping
from meshlab.incident.detect.chains.nodes import (
    ChainNodeKey,
    describe_node,
    get_host,
    get_workload_name,
    group_by_node,
    identify_replica,
)
from meshlab.incident.detect.formatting import format_time_suffix
from meshlab.incident.detect.interface import Evidence, IncidentFinding
from meshlab.incident.detect.row_fields import get_int
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.profiles import CHAINS
from meshlab.model.units import humanize_duration

MIN_STALL_S = 300.0
"""The registered chains produce a block at least every 12 s, so a height that lasts this long is a stall."""
HEIGHT_METRICS = {metric: role for role, chain in CHAINS.items() for metric in chain.height_metrics}
"""The chain of each metric that holds a block height."""


def detect_stalled_heights(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect nodes that report the same height for minutes.

    Nodes that stall because they reject a block are handled by `rejected_blocks`.
    """
    for node, series in _collect_heights(evidence).items():
        stalls = (stall for heights in series for stall in _find_stalls(heights))
        for simultaneous in group_overlapping(
            stalls, lambda stall: (stall[0].time, stall[-1].time + stall[-1].took)
        ):
            rows = max(simultaneous, key=_get_duration_s)
            text = f"{describe_node(rows[0], node)} responds but is stuck at {rows[0].text}"
            text += (
                f"{format_time_suffix(rows[0], 'since')}, "
                f"for at least {humanize_duration(round(_get_duration_s(rows)))}"
            )
            head = max(get_int(row, "head") for row in rows)
            text += f"; the network is at {head}" if head > int(rows[0].text.split()[1]) else ""
            text += f" ({rows[0].keys['series']})" if "series" in rows[0].keys else ""
            yield build_finding(
                "chain-stands",
                get_workload_name(evidence, node),
                text,
                rows,
                end=rows.open_end,
                count=len(rows),
                details=identify_replica(rows[0], node),
            )


def _find_stalls(heights: Sequence[EvidenceRow]) -> list[RowBurst]:
    """Return the long periods at one height. The next height ends each."""
    periods = [RowBurst(period) for _, period in groupby(heights, lambda row: row.text)]
    for period, next_period in pairwise(periods):
        period.recovery = next_period[0]
    return [period for period in periods if _get_duration_s(period) >= MIN_STALL_S]


def _get_duration_s(rows: RowBurst) -> float:
    return rows.seconds


def _collect_heights(evidence: Evidence) -> Mapping[ChainNodeKey, Sequence[Sequence[EvidenceRow]]]:
    """Return each program's and metric's heights as rows like ``block 7``, except for nodes that reject blocks."""
    heights: dict[ChainNodeKey, dict[str, list[EvidenceRow]]] = defaultdict(lambda: defaultdict(list))
    for node, rows in group_by_node(
        evidence, evidence.select("state", "chain-behind", "chain-stands", "bad-block")
    ).items():
        if any(row.kind == "bad-block" for row in rows):
            continue
        for row in rows:
            unit = "block" if row.keys.get("block") else "slot"
            height = get_int(row, unit)
            if height and row.dated:
                heights[node][f"{row.actor} {unit}"].append(replace(row, text=f"{unit} {height}"))
    for row in evidence.select("sample"):
        name = str(row.keys.get("metric", ""))
        value = get_int(row, "value")
        if name in HEIGHT_METRICS and row.dated and value and row.keys.get("low") == row.keys.get("high"):
            node = ChainNodeKey(HEIGHT_METRICS[name], get_host(evidence, row))
            unit = "slot" if "slot" in name else "block"
            heights[node][f"{name} {row.keys.get('target')}"].append(replace(row, text=f"{unit} {value}"))
    return {node: list(series.values()) for node, series in heights.items()}
