"""Which node of a chain a line is about: its programs, units and containers go by many names."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

from meshlab.incident.detect.interface import Evidence
from meshlab.incident.store.rows import Row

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
    of: dict[str, dict[str, list[tuple[int, Row]]]] = defaultdict(lambda: defaultdict(list))
    for place, row in enumerate(rows):
        if found := chain(program(row)):
            pod = row.component if chain(row.component) and row.component != found else ""
            of[found][machine(evidence, row) or pod].append((place, row))
    told: dict[Node, list[Row]] = {}
    for name, places in sorted(of.items()):
        machines = [place for place in places if place and not chain(place)]
        pods = [place for place in places if place and chain(place)]
        if len(machines) <= 1 and len(pods) <= 1:
            every = sorted((one for rows_ in places.values() for one in rows_), key=lambda one: one[0])
            told[Node(name, machines[0] if machines else "")] = [row for _, row in every]
        else:
            told |= {Node(name, place): [row for _, row in found] for place, found in sorted(places.items())}
    return told


def component(evidence: Evidence, node: Node) -> str:
    """Gives the workload of the design that a node is; without one, the chain's name."""
    drawn = [workload for workload in evidence.topology.workloads if workload.role == node.chain]
    there = [workload for workload in drawn if node.machine in workload.machines] or drawn
    return there[0].name if len(there) == 1 else node.chain


def called(row: Row, node: Node) -> str:
    """Gives a program and where it runs: ``geth on worker-2``."""
    name = program(row) or node.chain
    return f"{name} on {node.machine}" if node.machine and node.machine not in name else name
