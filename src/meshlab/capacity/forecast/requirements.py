"""Resource requirements of workloads: the larger of the request in the spec and the minimum that the software needs."""

import math
from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from datetime import date
from typing import Any

from meshlab.base.units import humanize_size
from meshlab.capacity.usage.limits import fills_disk, list_measurements
from meshlab.capacity.usage.sampling import evaluate_trend
from meshlab.model import Machine, Topology, Workload
from meshlab.model.chains.client_needs import ClientNeed, list_client_needs
from meshlab.model.chains.replicas import get_pod_limit
from meshlab.model.hardware.volume_layout import DATA_VOLUME, list_client_volumes, list_data_volumes
from meshlab.model.reference_date import today
from meshlab.model.scheduling import place
from meshlab.model.scheduling.nodes import get_reserved_amount, system_pods
from meshlab.model.tables.clients import RowSelector, build_row_selector
from meshlab.model.tables.loading import load_growth_table, load_requirements_table

ETCD_ROW_SELECTOR = RowSelector("etcd")
_ASSUMED_USE_DAY = date(2027, 1, 4)
"""The day on which an unmeasured chain is assumed to need its bundled minimums. Renew it together with them."""
_USED_CORES_SHARE = 0.8
"""A vendor's minimum number of cores includes a margin to catch up (estimate)."""
_SELECTOR_WITHOUT_ROWS = RowSelector("(any application)")
"""Stands for all applications that no table names, so that their lookups are shared."""


@dataclass(frozen=True)
class ResourceRequirement:
    """One workload's requirement for one resource, in cores, bytes, IOPS or a data rate.

    ``asked`` is the request in the spec, ``least`` the minimum and ``advised`` the recommended amount. Each is
    0 if unspecified. A minimum that `is_advice` does not replace the request.
    """

    name: str
    asked: float
    least: float
    advised: float
    sources: tuple[str, ...] = ()
    is_advice: bool = False

    @property
    def effective(self) -> float:
        return self.asked if self.is_advice else max(self.asked, self.least)

    @property
    def known(self) -> bool:
        return self.effective > 0


def get_claim_bytes(workload: Workload, volume: str) -> float:
    """Return the size of one of a pod's volumes; 0 if it is not stated."""
    return next((claim.size for claim in workload.claims if claim.name == volume), 0.0)


class RequirementCalculator:
    """Computes the resource requirements of a topology, reading the tables and identifying clients only once.

    Data sizes are projected to `day` (default: today).
    """

    def __init__(self, topology: Topology, day: date | None = None) -> None:
        self.day = day or today()
        self._topology = topology
        self._requirements_table = load_requirements_table(topology)
        self._growth_table = load_growth_table(topology)
        names_with_rows = {
            key.workload.split("/")[0] for key in (*self._requirements_table, *self._growth_table)
        }
        self._selectors = {
            workload.name: build_row_selector(workload, topology)
            if workload.role or workload.name.split("/")[0] in names_with_rows
            else _SELECTOR_WITHOUT_ROWS
            for workload in topology.all_workloads
        }
        # Machine name -> resource -> total request of its system pods.
        self._system_pods = system_pods(topology)
        self._storage_measurements = {
            (m.subject, m.part): m for m in topology.inputs.measurements if m.resource == "storage"
        }
        self._table_needs: dict[tuple[RowSelector, str], tuple[float, float, tuple[str, ...]]] = {}
        """The minimum, the recommended amount and their sources."""
        self._data_sizes: dict[RowSelector, tuple[float, tuple[str, ...]]] = {}
        self._requirements: dict[tuple[str, str, float, int], ResourceRequirement] = {}

    def for_workload(self, workload: Workload, resource: str, count: int = 1) -> ResourceRequirement:
        """Return the requirement of `count` pods for a resource such as ``cores`` or ``iops``."""
        requested = float(getattr(workload, resource, 0.0))
        key = workload.name, resource, requested, count
        if key not in self._requirements:
            minimum, recommended, sources = self._get_table_needs(self._selectors[workload.name], resource)
            if workload.is_blockchain and resource in ("cores", "memory"):
                # A client cannot use what the other one leaves, so the pod must be large enough for each share.
                # If no size suffices, `review` advises another split.
                sizes = (need.least_for_pod for need in self.for_clients(workload, resource))
                minimum = max([minimum, *filter(math.isfinite, sizes)])
            # With fewer cores than its vendor states, a chain is slower, but it runs.
            is_below = workload.is_blockchain and resource == "cores" and 0 < requested < minimum
            is_advice = is_below and not self._has_spare_cores(workload, minimum - requested)
            self._requirements[key] = ResourceRequirement(
                workload.name,
                asked=requested * count,
                least=minimum * count,
                advised=recommended * count,
                sources=sources,
                is_advice=is_advice,
            )
        return self._requirements[key]

    def for_clients(self, workload: Workload, resource: str) -> list[ClientNeed]:
        """Return the ``cores`` or ``memory`` that each of a chain's containers needs."""
        return list_client_needs(workload, self._requirements_table, resource)

    def _has_spare_cores(self, workload: Workload, cores: float) -> bool:
        """Return whether each of its machines has that much more, once the pods that can move have left."""
        placement = place(self._topology)
        for name in workload.machines:
            pods = ((self._topology.workload(pod), count) for pod, count in placement.pods_on(name).items())
            movable = sum(
                pod.cores * count for pod, count in pods if pod.mobility != "none" and not pod.is_managed
            )
            if placement.allocatable(name)["cores"] - placement.requested(name)["cores"] + movable < cores:
                return False
        return True

    def get_need(self, workload: Workload, resource: str) -> float:
        """Return the ``cores`` or ``memory`` from which a pod's demand grows. For a chain, that is its minimum."""
        requirement = self.for_workload(workload, resource)
        if get_pod_limit(workload, resource) and requirement.least and not requirement.is_advice:
            return requirement.least
        return requirement.effective

    def count_days_grown(self, workload: Workload, resource: str) -> int:
        """Return the days for which a chain has grown beyond its bundled minimum, so that forecast dates stay fixed.

        It is 0 if the need or its growth is the user's own figure, which is taken to apply from today.
        """
        if not get_pod_limit(workload, resource) or self.for_workload(workload, resource).is_advice:
            return 0
        selector = self._selectors[workload.name]
        needs = selector.select_rows(self._requirements_table, resource)
        rates = selector.select_rows(self._growth_table, f"{resource}-growth")
        if not needs or any(row.origin for _, row in (*needs, *rates)):
            return 0
        return max((self.day - _ASSUMED_USE_DAY).days, 0)

    def get_used_share(self, workload: Workload, resource: str) -> float:
        """Return the share of its minimum that a chain uses. With too few cores, it is slow instead of using more."""
        minimum = self.for_workload(workload, resource).least
        if resource != "cores" or not minimum:
            return 1.0
        return _USED_CORES_SHARE * min(get_pod_limit(workload, resource) / minimum, 1.0)

    def for_storage(self, workload: Workload, volume: str = DATA_VOLUME) -> ResourceRequirement:
        """Return one volume of a pod: its claim, its measured or projected data size, and the size advised."""
        claim = get_claim_bytes(workload, volume)
        advised = self._for_disk(workload, volume).advised
        if measurement := self._storage_measurements.get((workload.name, volume)):
            return ResourceRequirement(
                workload.name, claim, measurement.trend.level, advised, (measurement.source,)
            )
        selector = self._selectors[workload.name].on_volume(workload, volume)
        if selector not in self._data_sizes:
            self._data_sizes[selector] = self._project_data_size(selector)
        size_bytes, sources = self._data_sizes[selector]
        return ResourceRequirement(workload.name, claim, size_bytes, advised, sources)

    def get_unclaimed_bytes(self, workload: Workload, volume: str) -> float:
        """Return by how much a volume's data, or its vendor's minimum, exceeds its claim."""
        storage = self.for_storage(workload, volume)
        return max(storage.effective, self._for_disk(workload, volume).least) - storage.asked

    def _for_disk(self, workload: Workload, volume: str) -> ResourceRequirement:
        """Return the vendor's disk size. It is for all data, so the data volume needs what the others leave."""
        disk = self.for_workload(workload, "disk")
        extra_bytes = sum(extra.size for extra in list_client_volumes(workload))
        least, advised = (
            max(size - extra_bytes, 0.0) if volume == DATA_VOLUME else 0.0
            for size in (disk.least, disk.advised)
        )
        return replace(disk, least=least, advised=advised)

    def _project_data_size(self, selector: RowSelector) -> tuple[float, tuple[str, ...]]:
        """Return the bytes of data on the calculator's day, and their sources."""
        sources = tuple(row.source for _, row in selector.select_rows(self._growth_table, "size"))
        return selector.project_size(self._growth_table, self.day), sources

    def for_system(self, machine: Machine, resource: str) -> ResourceRequirement:
        """Return Talos' share of ``cores``, ``memory`` or ``disk``: its reservations and system pods.

        The vendor's minimum for CPU and memory applies to the machine as a whole; see `for_talos`.
        """
        talos = self.for_talos(machine, resource)
        if resource not in ("cores", "memory"):
            return talos
        overhead = get_reserved_amount(machine, resource) + self._system_pods[machine.name][resource]
        return replace(talos, least=overhead, advised=0.0)

    def for_talos(self, machine: Machine, resource: str) -> ResourceRequirement:
        """Return the sizes that Talos requires and recommends for a machine of this role."""
        least, advised, sources = self._get_table_needs(RowSelector(f"talos/{machine.role}"), resource)
        return ResourceRequirement("Talos", asked=0.0, least=least, advised=advised, sources=sources)

    def _get_table_needs(self, selector: RowSelector, resource: str) -> tuple[float, float, tuple[str, ...]]:
        if (selector, resource) not in self._table_needs:
            self._table_needs[selector, resource] = selector.sum_requirements(
                self._requirements_table, resource
            )
        return self._table_needs[selector, resource]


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


def resize_claim(workload: Workload, name: str, size: float) -> Workload:
    """Return the workload with a new size for one of its volumes."""
    if any(volume.name == name for volume in workload.extra_volumes):
        volumes = (
            replace(volume, size=size) if volume.name == name else volume for volume in workload.extra_volumes
        )
        return replace(workload, extra_volumes=tuple(volumes))
    if name == "data":
        return replace(workload, storage=size)
    return (
        replace(workload, audit_storage=size) if name == "audit" else replace(workload, snapshot_storage=size)
    )


def describe_small_requests(topology: Topology, day: date) -> Iterator[str]:
    """Describe each blockchain node that requests less storage than its data needs, and whether that matters."""
    calculator = RequirementCalculator(topology, day)
    measured_bytes = {
        (measurement.subject, measurement.part): evaluate_trend(measurement.trend, day)[0]
        for measurement in list_measurements(topology)
        if measurement.resource == "storage"
    }
    for chain in (workload for workload in topology.workloads if workload.is_blockchain):
        for volume in list_data_volumes(chain):
            storage = calculator.for_storage(chain, volume)
            needed = measured_bytes.get((chain.name, volume), storage.least)
            if not 0 < storage.asked < needed:
                continue
            key = "`storage`" if volume == DATA_VOLUME else f"the volume {volume}"
            effect = (
                "The volume fills the data disk, so the disk's size is its limit"
                if fills_disk(topology, chain, volume)
                else "The volume is limited to the request, so raise that"
            )
            yield (
                f"{chain.name} requests {humanize_size(storage.asked)} for {key} "
                f"but already needs {humanize_size(needed, storage.asked)}. {effect}."
            )
