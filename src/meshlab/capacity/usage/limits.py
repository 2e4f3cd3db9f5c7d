"""Look up the capacity limit and the display name of a measured resource, such as a volume or a node's memory.

A measurement's `limit` is the measured capacity, and its `stated_limit` the size that the spec had when it was
loaded. If the spec now has another size, the design has been resized since.
"""

from meshlab.model import Component, Machine, RaftGroup, Topology, Workload
from meshlab.model.hardware.disks import find_volume_disk
from meshlab.model.hardware.volume_layout import DATA_VOLUME, list_data_volumes, place_volumes
from meshlab.model.inputs import Measurement
from meshlab.review.interface import is_specified

SHARED_FILE_SYSTEM = "shared file system"
"""The `part` of a volume far larger than its claim: NFS and local volumes report their whole file system."""
ETCD_QUOTA_BYTES = 2_147_483_648.0
"""The default of etcd's --quota-backend-bytes."""


def fills_disk(topology: Topology, workload: Workload, volume: str = DATA_VOLUME) -> bool:
    """Return whether a volume of every replica can use its whole disk.

    A bring-up sets no ``maxSize`` on a chain's Talos user volume if it has a data disk of its own.
    Where the disks or the size are not stated, that is assumed.
    """
    if not workload.is_blockchain or workload.volume != "local":
        return False
    return not is_specified(workload, "storage") or all(
        _has_own_disk(topology, machine, workload, volume)
        for machine in topology.machines
        if machine.name in workload.machines and machine.disks and is_specified(machine, "disks")
    )


def _has_own_disk(topology: Topology, machine: Machine, workload: Workload, volume: str) -> bool:
    """Return whether a volume is alone on a data disk. Vault does not count beside a chain's only volume."""
    disk = find_volume_disk(topology, machine, workload, volume)
    users = [
        placed
        for placed in place_volumes(machine, topology.workloads).values()
        if placed.disk is disk and (placed.workload.is_blockchain or len(workload.volumes) > 1)
    ]
    return disk is not None and not disk.system and len(users) == 1


def get_filled_disk_size(topology: Topology, subject: str, resource: str, part: str) -> float:
    """Return the size of the smallest disk that a chain's volume fills; 0 unless each replica has a known one."""
    chain = find_component(topology, subject)
    if resource != "storage" or not isinstance(chain, Workload):
        return 0.0
    if part not in list_data_volumes(chain) or not fills_disk(topology, chain, part):
        return 0.0
    sizes = []
    for machine in map(topology.machine, filter(None, chain.machines)):
        disk = find_volume_disk(topology, machine, chain, part)
        sizes.append(disk.size if disk and is_specified(machine, "disks") else 0.0)
    return min(sizes, default=0.0)


def get_disk_limit(topology: Topology, measurement: Measurement) -> float:
    """Return the size of the disk that limits a measured volume; 0 if its claim or its measured capacity does."""
    target = (measurement.subject, measurement.resource, measurement.part)
    if measurement.limit:
        was_limited_by_claim = measurement.limit <= measurement.stated_limit
        is_same_size = get_spec_limit(topology, *target) == measurement.stated_limit
        if was_limited_by_claim or is_same_size:
            return 0.0
    return get_filled_disk_size(topology, *target)


def get_spec_limit(topology: Topology, subject: str, resource: str, part: str = "") -> float:
    """Return the size of a machine, disk, volume or etcd quota, in cores or bytes; 0 if it is unknown.

    For storage, `part` is a workload's volume name or a machine's mount point.
    """
    component = find_component(topology, subject)
    if isinstance(component, RaftGroup):
        return component.quota or ETCD_QUOTA_BYTES
    if isinstance(component, Workload) and resource == "storage":
        return next((volume.size for volume in component.claims if volume.name == part), 0.0)
    spec_field = "disks" if resource == "storage" else resource
    if not isinstance(component, Machine) or not is_specified(component, spec_field):
        return 0.0
    if resource != "storage":
        return float(getattr(component, resource))
    # `/` and `/var` are on the system disk, and any other mount point on a data disk.
    disks = [disk for disk in component.disks if disk.system == (part in ("/", "/var"))]
    if not disks and part in ("", "/", "/var"):
        disks = list(component.disks)
    return disks[0].size if len(disks) == 1 else 0.0


def get_effective_limit(topology: Topology, measurement: Measurement) -> float:
    """Return the measured capacity, unless there is none or the design has been resized since."""
    if disk_size := get_disk_limit(topology, measurement):
        return disk_size
    size = get_spec_limit(topology, measurement.subject, measurement.resource, measurement.part)
    return measurement.limit if measurement.limit and size == measurement.stated_limit else size


def list_measurements(topology: Topology) -> list[Measurement]:
    """Return the measurements, except those of components that have been removed from the design."""
    return [
        measurement
        for measurement in topology.inputs.measurements
        if measurement.subject in topology or not measurement.in_spec
    ]


def format_resource_name(topology: Topology, measurement: Measurement) -> str:
    """Return the name that forecasts use for a measured resource."""
    component = find_component(topology, measurement.subject)
    if measurement.resource != "storage":
        return measurement.resource
    if isinstance(component, RaftGroup):
        return "database quota"
    if isinstance(component, Machine):
        return f"disk space on {measurement.part}" if measurement.part else "disk space"
    volume = "" if measurement.part == DATA_VOLUME else measurement.part
    return f"volume {measurement.claim or volume}".strip()


def find_component(topology: Topology, name: str) -> Component | None:
    """Return a component, or None for a measured volume that the spec does not have."""
    return topology[name] if name in topology else None
