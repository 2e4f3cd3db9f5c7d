"""Which node of a chain a line is about: its programs, units and containers go by many names."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

from meshlab.incident.detect.bursts import RowBurst, grouped, split
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.store.rows import Row

SLOT_S = 12.0
"""Seconds between two blocks of Ethereum."""
_CHAINS = {
    "solana": r"solana|sol(?![a-z])|agave|jito|firedancer|fdctl",
    "ethereum": r"ethereum|geth|erigon|reth|besu|nethermind|lighthouse|prysm|beacon-chain|teku|nimbus|lodestar",
    "tron": r"tron(?![a-z])|fullnode",
}
_CHAIN = re.compile(
    "|".join(rf"(?P<{chain}>(?<![a-z])(?:{names}))" for chain, names in _CHAINS.items()), re.I
)
_ABOUT = ("process", "unit", "container", "service")
"""Fields in which others name the program that they tell of."""


class Node(NamedTuple):
    """A node of a chain: which chain, and on which machine (empty where the evidence does not say it)."""

    chain: str
    machine: str


@lru_cache(10_000)
def chain(name: str) -> str:
    """Gives the chain that a program, a unit, a pod or a container belongs to; nothing where it is none's.

    Examples
    --------
    >>> [chain(name) for name in ("agave-validator", "geth.service", "reth-1", "java-tron", "neutron")]
    ['solana', 'ethereum', 'ethereum', 'tron', '']
    """
    found = _CHAIN.search(name)
    return found.lastgroup or "" if found else ""


def chain_of(evidence: Evidence, process: str, where: str) -> str:
    """Gives the chain that a process of a machine belongs to: the kernel calls java-tron just ``java``."""
    tron = (workload for workload in evidence.topology.workloads if workload.role == "tron")
    if process == "java" and any(where in workload.machines for workload in tron):
        return "tron"
    return chain(process)


def program(row: Row) -> str:
    """Gives the program of a chain that a row tells of; nothing where it tells of none."""
    if chain(row.actor):
        return row.actor
    for key in _ABOUT:
        if key in row.keys and chain(name := str(row.keys[key])):
            return name.removesuffix(".service")
    return row.component if chain(row.component) else ""


def machine(evidence: Evidence, row: Row) -> str:
    """Gives the machine that a row is of; nothing where it says only whose program wrote it."""
    if chain(row.component) or row.component == evidence.names.meant("", "", row.actor).component:
        return ""
    return row.component


def nodes(evidence: Evidence, rows: Iterable[Row]) -> Mapping[Node, list[Row]]:
    """Gives rows by the node that they are about, in their order.

    Where a chain has one node in the evidence, what names no machine is of that node too: a log seldom says where it
    was written.
    """

    def place(row: Row) -> str:
        return machine(evidence, row) or (
            row.component if chain(row.component) not in ("", row.component) else ""
        )

    told: dict[Node, list[Row]] = {}
    for name, own in grouped(filter(program, rows), lambda row: chain(program(row))).items():
        located = grouped(own, place)
        machines = [where for where in located if where and not chain(where)]
        if len(machines) <= 1 and sum(bool(chain(where)) for where in located) <= 1:
            located = {machines[0] if machines else "": own}
        told |= {Node(name, where): found for where, found in located.items()}
    return told


def node_bursts(evidence: Evidence, rows: Iterable[Row]) -> list[tuple[Node, RowBurst]]:
    """Return the bursts of each chain node."""
    return [(node, burst) for node, own in nodes(evidence, rows).items() for burst in split(own)]


def component(evidence: Evidence, node: Node) -> str:
    """Gives the workload of the design that a node is; without one, the chain's name."""
    drawn = [workload for workload in evidence.topology.workloads if workload.role == node.chain]
    there = [workload for workload in drawn if node.machine in workload.machines] or drawn
    return there[0].name if len(there) == 1 else node.chain


def called(row: Row, node: Node) -> str:
    """Gives a program and where it runs: ``geth on worker-2``."""
    name = program(row) or node.chain
    return f"{name} on {node.machine}" if node.machine and node.machine not in name else name
