"""Look up the capacity limit and the display name of a measured resource, such as a volume or a node's memory."""

from __future__ import annotations

from meshlab.model import Component, Machine, RaftGroup, Topology, Workload
from meshlab.model.inputs import Measurement
from meshlab.review.interface import is_specified

SHARED_FILE_SYSTEM = "shared file system"
"""The `part` of a volume far larger than its claim: NFS and local volumes report their whole file system."""
ETCD_QUOTA_BYTES = 2_147_483_648.0
"""The default of etcd's --quota-backend-bytes."""


def get_spec_limit(topology: Topology, subject: str, resource: str, part: str = "") -> float:
    """Return the size of a machine, disk, volume or etcd quota, in cores or bytes; 0 if it is unknown.

    For storage, `part` is a workload's volume name or a machine's mount point.
    """
    component = find_component(topology, subject)
    if isinstance(component, RaftGroup):
        return component.quota or ETCD_QUOTA_BYTES
    if isinstance(component, Workload) and resource == "storage":
        return next((volume.size for volume in component.claims if volume.name == part), 0.0)
    if not isinstance(component, Machine) or not is_specified(
        component, resource.replace("storage", "disks")
    ):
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
    return f"volume {measurement.claim or ('' if measurement.part == 'data' else measurement.part)}".strip()


def find_component(topology: Topology, name: str) -> Component | None:
    """Return a component, or None for a measured volume that the spec does not have."""
    if name not in topology:
        return None
    return topology[name]
