"""The limits that a spec states for measured resources."""

from __future__ import annotations

from meshlab.model import Machine, RaftGroup, Topology, Workload
from meshlab.model.review.interface import stated

ETCD_QUOTA = 2_147_483_648.0
"""Bytes; etcd's default --quota-backend-bytes."""


def stated_limit(topology: Topology, subject: str, resource: str, part: str = "") -> float:
    """Return the size of a machine, disk, volume or etcd quota, in cores or bytes; 0 if it is unknown."""
    component = topology[subject] if subject in topology else None  # noqa: SIM401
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
