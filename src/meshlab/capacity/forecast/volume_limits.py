"""Resize a workload's volume claims, and describe those that its data has outgrown."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import date

from meshlab.base.units import humanize_size
from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.capacity.usage.limits import fills_disk, list_measurements
from meshlab.capacity.usage.sampling import evaluate_trend
from meshlab.model import Topology, Workload
from meshlab.model.hardware.volume_layout import DATA_VOLUME, list_data_volumes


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
