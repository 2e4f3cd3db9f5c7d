"""Assign log rows to blockchain nodes, whose programs, units and containers have many different names.

"Chain" means the blockchain that a node follows, such as Solana.
"""

import math
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

from meshlab.incident.detect.bursts import RowBurst, group_by, split_bursts
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.profiles import CHAINS

_CHAIN_PATTERN = re.compile(
    "|".join(rf"(?P<{role}>(?<![a-z])(?:{chain.process_pattern}))" for role, chain in CHAINS.items()), re.I
)
POD_PATTERN = re.compile(
    rf"(?:[a-z\d]{{1,63}}-){{0,3}}(?:{_CHAIN_PATTERN.pattern})[a-z\d-]{{0,63}}-\d{{1,2}}(?![a-z\d-])"
)
"""The name of a StatefulSet's pod that runs a chain client."""
_PROGRAM_FIELDS = ("process", "unit", "container", "service")
"""Fields in which one program's log names another program."""


class ChainNodeKey(NamedTuple):
    """Identifies a node by its chain and machine. `machine` is empty if unknown."""

    chain: str
    machine: str


@lru_cache(10_000)
def identify_chain(name: str) -> str:
    """Return the chain that a program, unit, pod or container name belongs to, or "".

    Examples
    --------
    >>> [identify_chain(name) for name in ("agave-validator", "geth.service", "reth-1", "java-tron", "neutron")]
    ['solana', 'ethereum', 'ethereum', 'tron', '']
    """
    match = _CHAIN_PATTERN.search(name)
    return (match.lastgroup or "") if match else ""


def identify_target_chain(row: EvidenceRow) -> str:
    """Return the chain that the pod, job or instance of a row's series is named after, or ""."""
    return identify_chain(" ".join(re.findall(r'\b(?:pod|job|instance)="([^"]*)"', row.keys["series"])))


def identify_process_chain(evidence: Evidence, process: str, host: str) -> str:
    """Return the chain of a process on a machine. The kernel reports java-tron as just ``java``."""
    for role, chain in CHAINS.items():
        workloads = (workload for workload in evidence.topology.workloads if workload.role == role)
        if process == chain.runtime_process and any(host in workload.machines for workload in workloads):
            return role
    return identify_chain(process)


def get_chain_program(row: EvidenceRow) -> str:
    """Return the chain client that a row is about, or ""."""
    if identify_chain(row.actor):
        return row.actor
    for key in _PROGRAM_FIELDS:
        if key in row.keys and identify_chain(name := str(row.keys[key])):
            return name.removesuffix(".service")
    return row.component if identify_chain(row.component) else ""


def get_host(evidence: Evidence, row: EvidenceRow) -> str:
    """Return the machine of a row, or "" if the row identifies only a program."""
    if identify_chain(row.component) or row.component == evidence.names.resolve("", "", row.actor).component:
        return ""
    return row.component


def group_by_node(
    evidence: Evidence, rows: Iterable[EvidenceRow]
) -> Mapping[ChainNodeKey, list[EvidenceRow]]:
    """Group rows by chain node, preserving their order.

    Logs rarely name their machine. If a chain has only one node, rows without a machine are assigned to it.
    """

    def get_location(row: EvidenceRow) -> str:
        return get_host(evidence, row) or (
            row.component if identify_chain(row.component) not in ("", row.component) else ""
        )

    rows_by_node: dict[ChainNodeKey, list[EvidenceRow]] = {}
    for name, chain_rows in group_by(
        filter(get_chain_program, rows), lambda row: identify_chain(get_chain_program(row))
    ).items():
        rows_by_location = group_by(chain_rows, get_location)
        machines = [location for location in rows_by_location if location and not identify_chain(location)]
        if len(machines) <= 1 and sum(bool(identify_chain(location)) for location in rows_by_location) <= 1:
            rows_by_location = {machines[0] if machines else "": chain_rows}
        rows_by_node |= {
            ChainNodeKey(name, location): node_rows for location, node_rows in rows_by_location.items()
        }
    return rows_by_node


def group_node_bursts(evidence: Evidence, rows: Iterable[EvidenceRow]) -> list[tuple[ChainNodeKey, RowBurst]]:
    """Return the bursts of each chain node."""
    return [
        (node, burst)
        for node, node_rows in group_by_node(evidence, rows).items()
        for burst in split_bursts(node_rows)
    ]


def get_workload_name(evidence: Evidence, node: ChainNodeKey) -> str:
    """Return the node's workload in the topology, or the chain name if there is no unique match."""
    workloads = [workload for workload in evidence.topology.workloads if workload.role == node.chain]
    candidates = [workload for workload in workloads if node.machine in workload.machines] or workloads
    return candidates[0].name if len(candidates) == 1 else node.chain


def describe_node(row: EvidenceRow, node: ChainNodeKey) -> str:
    """Return the program and its machine, such as ``geth on worker-2``."""
    name = get_chain_program(row) or node.chain
    return f"{name} on {node.machine}" if node.machine and node.machine not in name else name


def get_block_interval(node: ChainNodeKey, rows: Iterable[EvidenceRow]) -> float:
    """Return the block interval of a node's chain at the latest row; the present one if no row has a date."""
    return CHAINS[node.chain].get_block_interval(
        max((row.time for row in rows if row.dated), default=math.inf)
    )
