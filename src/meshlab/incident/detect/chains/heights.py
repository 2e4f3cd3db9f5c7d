"""Nodes of a chain that answer, and stand at one height."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile
from typing import NamedTuple

from meshlab.incident.detect.chains.nodes import Node, called, component, machine, nodes
from meshlab.incident.detect.interface import Evidence, Finding, gap, moment, places
from meshlab.incident.detect.values import whole
from meshlab.incident.detect.words import at
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

STANDS_S = 300.0
"""All three chains make a block at least every twelve seconds: in so long no height stays the same."""
METRICS = {
    "chain_head_block": "ethereum",
    "ethereum_blockchain_height": "ethereum",
    "nethermind_blocks": "ethereum",
    "beacon_head_slot": "ethereum",
    "tron:header_height": "tron",
}
"""What clients call their height: go-ethereum, Besu, Nethermind, the beacon nodes' common metrics, java-tron."""


class _Seen(NamedTuple):
    """A height, in the unit that its program counts in, and the line that tells it."""

    height: int
    unit: str
    row: Row


def standing(evidence: Evidence) -> Iterator[Finding]:
    """A node whose height did not change for minutes, though it answered: its process lives, its chain does not go on.

    A node that refuses a block says why it stands; that is a fact of its own (`refusals`).
    """
    for node, series in _heights(evidence).items():
        stands = [same for seen in series if (same := _same(seen))]
        if not stands:
            continue
        same = max(stands, key=_length)
        first, last = same[0], same[-1]
        text = f"{called(first.row, node)} responds but is stuck at {first.unit} {first.height}"
        text += f"{at(first.row, 'since')}, for at least {duration(round(_length(same)))}"
        head = max((whole(one.row, "head") for one in same), default=0)
        text += f"; the network is at {head}" if head > first.height else ""
        proof = places([first.row, last.row, *(one.row for one in same)])
        about = component(evidence, node)
        yield Finding("chain-stands", about, text, moment(first.row), None, State.SYNCING, proof)


def _same(seen: Sequence[_Seen]) -> list[_Seen]:
    """Gives what was seen since a node has its last height; nothing where that is not long."""
    latest = sorted(seen, key=lambda one: -one.row.time - one.row.took)
    same = list(takewhile(lambda one: one.height == latest[0].height, latest))[::-1]
    return same if _length(same) >= STANDS_S else []


def _length(same: Sequence[_Seen]) -> float:
    return gap(same[0].row, same[-1].row)[0] + same[-1].row.took


def _heights(evidence: Evidence) -> Mapping[Node, Sequence[Sequence[_Seen]]]:
    """Gives what each program and each metric told of a node's height; of a node that refuses blocks nothing."""
    told: dict[Node, dict[str, list[_Seen]]] = defaultdict(lambda: defaultdict(list))
    for node, rows in nodes(
        evidence, evidence.of("state", "chain-behind", "chain-stands", "bad-block")
    ).items():
        if any(row.kind == "bad-block" for row in rows):
            continue
        for row in rows:
            unit = "block" if row.keys.get("block") else "slot"
            height = whole(row, unit)
            if height and row.dated:
                told[node][f"{row.actor} {unit}"].append(_Seen(height, unit, row))
    for row in evidence.of("sample"):
        name, value = str(row.keys.get("metric", "")), whole(row, "value")
        if name in METRICS and row.dated and value and row.keys.get("low") == row.keys.get("high"):
            node = Node(METRICS[name], machine(evidence, row))
            unit = "slot" if "slot" in name else "block"
            told[node][f"{name} {row.keys.get('target')}"].append(_Seen(value, unit, row))
    return {node: list(series.values()) for node, series in told.items()}
