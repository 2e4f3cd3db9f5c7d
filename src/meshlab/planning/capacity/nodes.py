"""What each workload runs and needs at the least: client, version and mode, cores, memory, and its size today."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from datetime import date
from typing import Any

from meshlab.model import Topology
from meshlab.planning.capacity.needs import Need, Needs
from meshlab.planning.clients import kind_of


@dataclass(frozen=True)
class Node:
    """One workload: what it runs, in words, and what it takes of cores, memory and storage."""

    workload: str
    runs: str
    cores: Need
    memory: Need
    storage: Need

    @property
    def sources(self) -> tuple[str, ...]:
        """Where the needs are read, with the day of each figure."""
        return tuple(dict.fromkeys([*self.cores.sources, *self.memory.sources, *self.storage.sources]))

    def to_dict(self) -> dict[str, Any]:
        """Gives it as plain data: cores, and bytes."""
        return {
            "workload": self.workload,
            "runs": self.runs,
            **{
                name: {k: v for k, v in asdict(getattr(self, name)).items() if k not in ("name", "sources")}
                for name in ("cores", "memory", "storage")
            },
            "sources": list(self.sources),
        }


def nodes(topology: Topology, day: date | None = None) -> tuple[Node, ...]:
    """Gives every workload with what it needs on that day, by default today."""
    found = []
    needs = Needs(topology, day)
    for workload in topology.workloads:
        runs = " + ".join(program.told() for program in kind_of(workload, topology).programs)
        cores, memory = (needs.of(workload, resource) for resource in ("cores", "memory"))
        stored = needs.storage(workload)
        found.append(Node(workload.name, runs or workload.role, cores, memory, stored))
    return tuple(found)
