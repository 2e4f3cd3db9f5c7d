"""Summarise each workload's client software and its CPU, memory and storage requirements."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from datetime import date
from typing import Any

from meshlab.model import Topology
from meshlab.planning.capacity.needs import Need, Needs
from meshlab.planning.clients import kind_of


@dataclass(frozen=True)
class Node:
    """One workload's requirements. `runs` describes its client, version and mode."""

    workload: str
    runs: str
    cores: Need
    memory: Need
    storage: Need

    @property
    def sources(self) -> tuple[str, ...]:
        """The dated sources of the requirements."""
        return tuple(dict.fromkeys([*self.cores.sources, *self.memory.sources, *self.storage.sources]))

    def to_dict(self) -> dict[str, Any]:
        """Return JSON-compatible data, in cores and bytes."""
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
    """Return the requirements of every workload on `day` (default: today)."""
    sizes = []
    needs = Needs(topology, day)
    for workload in topology.workloads:
        software = " + ".join(program.told() for program in kind_of(workload, topology).programs)
        cores, memory = (needs.of(workload, resource) for resource in ("cores", "memory"))
        storage = needs.storage(workload)
        sizes.append(Node(workload.name, software or workload.role, cores, memory, storage))
    return tuple(sizes)
