"""Summarise each workload's client software and its CPU, memory and storage requirements."""

from dataclasses import asdict, dataclass
from datetime import date
from typing import Any

from meshlab.capacity.forecast.requirements import RequirementCalculator, ResourceRequirement
from meshlab.model import Topology
from meshlab.model.tables.clients import build_row_selector


@dataclass(frozen=True)
class WorkloadSize:
    """One workload's requirements. `runs` describes its client, version and mode."""

    workload: str
    runs: str
    cores: ResourceRequirement
    memory: ResourceRequirement
    storage: ResourceRequirement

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
                name: {
                    k: v for k, v in asdict(getattr(self, name)).items() if k in ("asked", "least", "advised")
                }
                for name in ("cores", "memory", "storage")
            },
            "sources": list(self.sources),
        }


def list_workload_sizes(topology: Topology, day: date | None = None) -> tuple[WorkloadSize, ...]:
    """Return the requirements of every workload on `day` (default: today)."""
    sizes = []
    calculator = RequirementCalculator(topology, day)
    for workload in topology.workloads:
        software = " + ".join(
            program.describe() for program in build_row_selector(workload, topology).programs
        )
        cores, memory = (calculator.for_workload(workload, resource) for resource in ("cores", "memory"))
        storage = calculator.for_storage(workload)
        sizes.append(WorkloadSize(workload.name, software or workload.role, cores, memory, storage))
    return tuple(sizes)
