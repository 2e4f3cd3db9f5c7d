"""Detect chain nodes that respond but are stuck at one block height."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby, pairwise

from meshlab.incident.detect.bursts import RowBurst, finding, overlapping
from meshlab.incident.detect.chains.nodes import Node, called, component, machine, nodes
from meshlab.incident.detect.formatting import at
from meshlab.incident.detect.interface import Evidence, Finding
from meshlab.incident.detect.values import whole
from meshlab.incident.store.rows import Row
from meshlab.model.units import duration

STANDS_S = 300.0
"""All three chains produce a block at least every 12 s, so a height that lasts this long is a stall."""
METRICS = {
    "chain_head_block": "ethereum",
    "ethereum_blockchain_height": "ethereum",
    "nethermind_blocks": "ethereum",
    "beacon_head_slot": "ethereum",
    "tron:header_height": "tron",
}
"""The height metrics of go-ethereum, Besu, Nethermind, beacon nodes and java-tron, with their chains."""


def standing(evidence: Evidence) -> Iterator[Finding]:
    """Detect nodes that report the same height for minutes.

    Nodes that stall because they reject a block are handled by `rejected_blocks`.
    """
    for node, series in _heights(evidence).items():
        stalls = (stall for heights in series for stall in _stalls(heights))
        for simultaneous in overlapping(
            stalls, lambda stall: (stall[0].time, stall[-1].time + stall[-1].took)
        ):
            rows = max(simultaneous, key=_length)
            text = f"{called(rows[0], node)} responds but is stuck at {rows[0].text}"
            text += f"{at(rows[0], 'since')}, for at least {duration(round(_length(rows)))}"
            head = max(whole(row, "head") for row in rows)
            text += f"; the network is at {head}" if head > int(rows[0].text.split()[1]) else ""
            yield finding("chain-stands", component(evidence, node), text, rows, end=rows.open_end)


def _stalls(seen: Sequence[Row]) -> list[RowBurst]:
    """Return the long periods at one height. The next height ends each."""
    runs = [RowBurst(run) for _, run in groupby(seen, lambda row: row.text)]
    for run, following in pairwise(runs):
        run.recovery = following[0]
    return [run for run in runs if _length(run) >= STANDS_S]


def _length(rows: RowBurst) -> float:
    return rows.seconds + rows[-1].took


def _heights(evidence: Evidence) -> Mapping[Node, Sequence[Sequence[Row]]]:
    """Return each program's and metric's heights as rows like ``block 7``, except for nodes that reject blocks."""
    heights: dict[Node, dict[str, list[Row]]] = defaultdict(lambda: defaultdict(list))
    for node, rows in nodes(
        evidence, evidence.of("state", "chain-behind", "chain-stands", "bad-block")
    ).items():
        if any(row.kind == "bad-block" for row in rows):
            continue
        for row in rows:
            unit = "block" if row.keys.get("block") else "slot"
            height = whole(row, unit)
            if height and row.dated:
                heights[node][f"{row.actor} {unit}"].append(replace(row, text=f"{unit} {height}"))
    for row in evidence.of("sample"):
        name = str(row.keys.get("metric", ""))
        value = whole(row, "value")
        if name in METRICS and row.dated and value and row.keys.get("low") == row.keys.get("high"):
            node = Node(METRICS[name], machine(evidence, row))
            unit = "slot" if "slot" in name else "block"
            heights[node][f"{name} {row.keys.get('target')}"].append(replace(row, text=f"{unit} {value}"))
    return {node: list(series.values()) for node, series in heights.items()}
