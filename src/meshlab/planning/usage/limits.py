"""Names and limits of measured resources."""

from __future__ import annotations

from meshlab.model import Component, Machine, RaftGroup, Topology, Workload
from meshlab.model.inputs import Measurement
from meshlab.review.interface import stated

SHARED = "shared file system"
"""The `part` of a volume far larger than its claim: NFS and local volumes report their whole file system."""
ETCD_QUOTA = 2_147_483_648.0
"""The default of etcd's --quota-backend-bytes."""


def stated_limit(topology: Topology, subject: str, resource: str, part: str = "") -> float:
    """Return the size of a machine, disk, volume or etcd quota, in cores or bytes; 0 if it is unknown."""
    component = component_of(topology, subject)
    if isinstance(component, RaftGroup):
        return component.quota or ETCD_QUOTA
    if isinstance(component, Workload) and resource == "storage":
        return next((volume.size for volume in component.claims if volume.name == part), 0.0)
    if not isinstance(component, Machine) or not stated(component, resource.replace("storage", "disks")):
        return 0.0
    if resource != "storage":
        return float(getattr(component, resource))
    disks = [disk for disk in component.disks if disk.system == (part in ("/", "/var"))]
    if not disks and part in ("", "/", "/var"):
        disks = list(component.disks)
    return disks[0].size if len(disks) == 1 else 0.0


def limit_of(topology: Topology, found: Measurement) -> float:
    """Return the measured capacity, unless there is none or the design has been resized since."""
    size = stated_limit(topology, found.subject, found.resource, found.part)
    return found.limit if found.limit and size == found.stated_limit else size


def measurements(topology: Topology) -> list[Measurement]:
    """Return the measurements, except those of components that have been removed from the design."""
    return [
        measurement
        for measurement in topology.inputs.measurements
        if measurement.subject in topology or not measurement.in_spec
    ]


def resource_name(topology: Topology, found: Measurement) -> str:
    """Return the name that forecasts use for a measured resource."""
    component = component_of(topology, found.subject)
    if found.resource != "storage":
        return found.resource
    if isinstance(component, RaftGroup):
        return "database quota"
    if isinstance(component, Machine):
        return f"disk space on {found.part}" if found.part else "disk space"
    return f"volume {found.claim or ('' if found.part == 'data' else found.part)}".strip()


def component_of(topology: Topology, name: str) -> Component | None:
    """Return a component, or None for a measured volume that the spec does not have."""
    if name not in topology:
        return None
    return topology[name]
