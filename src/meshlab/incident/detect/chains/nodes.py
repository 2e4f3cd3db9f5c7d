"""Assign rows to chain nodes, whose programs, units and containers have many different names."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

from meshlab.incident.detect.bursts import RowBurst, grouped, split
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.store.rows import Row

SLOT_S = 12.0
_CHAINS = {
    "solana": r"solana|sol(?![a-z])|agave|jito|firedancer|fdctl",
    "ethereum": r"ethereum|geth|erigon|reth|besu|nethermind|lighthouse|prysm|beacon-chain|teku|nimbus|lodestar",
    "tron": r"tron(?![a-z])|fullnode",
}
_CHAIN = re.compile(
    "|".join(rf"(?P<{chain}>(?<![a-z])(?:{names}))" for chain, names in _CHAINS.items()), re.I
)
_ABOUT = ("process", "unit", "container", "service")
"""Fields in which one program's log names another program."""


class Node(NamedTuple):
    """Identifies a node by its chain and machine. `machine` is empty if unknown."""

    chain: str
    machine: str


@lru_cache(10_000)
def chain(name: str) -> str:
    """Return the chain that a program, unit, pod or container name belongs to, or "".

    Examples
    --------
    >>> [chain(name) for name in ("agave-validator", "geth.service", "reth-1", "java-tron", "neutron")]
    ['solana', 'ethereum', 'ethereum', 'tron', '']
    """
    match = _CHAIN.search(name)
    return (match.lastgroup or "") if match else ""


def chain_of(evidence: Evidence, process: str, where: str) -> str:
    """Return the chain of a process on a machine. The kernel reports java-tron as just ``java``."""
    tron = (workload for workload in evidence.topology.workloads if workload.role == "tron")
    if process == "java" and any(where in workload.machines for workload in tron):
        return "tron"
    return chain(process)


def program(row: Row) -> str:
    """Return the chain client that a row is about, or ""."""
    if chain(row.actor):
        return row.actor
    for key in _ABOUT:
        if key in row.keys and chain(name := str(row.keys[key])):
            return name.removesuffix(".service")
    return row.component if chain(row.component) else ""


def machine(evidence: Evidence, row: Row) -> str:
    """Return the machine of a row, or "" if the row identifies only a program."""
    if chain(row.component) or row.component == evidence.names.meant("", "", row.actor).component:
        return ""
    return row.component


def nodes(evidence: Evidence, rows: Iterable[Row]) -> Mapping[Node, list[Row]]:
    """Group rows by chain node, preserving their order.

    Logs rarely name their machine. If a chain has only one node, rows without a machine are assigned to it.
    """

    def get_location(row: Row) -> str:
        return machine(evidence, row) or (
            row.component if chain(row.component) not in ("", row.component) else ""
        )

    rows_by_node: dict[Node, list[Row]] = {}
    for name, chain_rows in grouped(filter(program, rows), lambda row: chain(program(row))).items():
        located = grouped(chain_rows, get_location)
        machines = [location for location in located if location and not chain(location)]
        if len(machines) <= 1 and sum(bool(chain(location)) for location in located) <= 1:
            located = {machines[0] if machines else "": chain_rows}
        rows_by_node |= {Node(name, location): node_rows for location, node_rows in located.items()}
    return rows_by_node


def node_bursts(evidence: Evidence, rows: Iterable[Row]) -> list[tuple[Node, RowBurst]]:
    """Return the bursts of each chain node."""
    return [(node, burst) for node, node_rows in nodes(evidence, rows).items() for burst in split(node_rows)]


def component(evidence: Evidence, node: Node) -> str:
    """Return the node's workload in the topology, or the chain name if there is no unique match."""
    workloads = [workload for workload in evidence.topology.workloads if workload.role == node.chain]
    candidates = [workload for workload in workloads if node.machine in workload.machines] or workloads
    return candidates[0].name if len(candidates) == 1 else node.chain


def called(row: Row, node: Node) -> str:
    """Return the program and its machine, such as ``geth on worker-2``."""
    name = program(row) or node.chain
    return f"{name} on {node.machine}" if node.machine and node.machine not in name else name
