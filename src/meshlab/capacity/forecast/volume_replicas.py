"""Check that the disks of the storage nodes can hold every replica of the Longhorn and Ceph volumes."""

import heapq
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from meshlab.model import Machine, Topology
from meshlab.model.components import is_specified
from meshlab.model.hardware.disks import find_data_disks
from meshlab.model.platform.platform import ReplicatedStorage
from meshlab.model.platform.profiles import PlatformProfile


@dataclass(frozen=True)
class ReplicaSpace:
    """The space that the volumes on one set of storage nodes take when they are full, in bytes.

    Attributes
    ----------
    users
        The workloads that claim the volumes.
    needed
        The size of all replicas of the volumes.
    available
        The disk space that local volumes leave.
    unplaced
        The replicas that no node has space for, given that a node holds one replica of a volume at most.
    missing_replicas
        How many replicas the most replicated volume lacks, because there are too few nodes.
    unsized, assumed
        The nodes whose disks for this storage are not in the spec, and those whose disks an import assumed.
    """

    profile: PlatformProfile
    nodes: int
    users: tuple[str, ...]
    needed: float
    available: float
    unplaced: int
    missing_replicas: int
    unsized: tuple[str, ...]
    assumed: tuple[str, ...]


class _Volume(NamedTuple):
    workload: str
    size: float
    storage: ReplicatedStorage


def compute_replica_space(topology: Topology, local_bytes: Mapping[str, float]) -> Iterator[ReplicaSpace]:
    """Yield the space of each storage system. `local_bytes` has what local volumes take on each machine."""
    volumes_by_system: dict[tuple[object, ...], list[_Volume]] = {}
    for workload in topology.all_workloads:
        for volume in workload.claims:
            if volume.size and (storage := topology.platform.find_storage(volume)):
                # Ceph's block and file volumes share the same OSDs.
                key = storage.profile.stored_on, storage.nodes[0].name, len(storage.nodes)
                count = 1 if volume.shared else len(workload.bound)
                volumes_by_system.setdefault(key, []).extend(
                    [_Volume(workload.name, volume.size, storage)] * count
                )
    for volumes in filter(None, volumes_by_system.values()):
        storage = volumes[0].storage
        disk_bytes = {node.name: _sum_disk_bytes(node, storage.profile) for node in storage.nodes}
        free_bytes = [max(0.0, size - local_bytes.get(name, 0.0)) for name, size in disk_bytes.items()]
        sizes_and_replicas = [(one.size, one.storage.placed_replicas) for one in volumes]
        yield ReplicaSpace(
            storage.profile,
            len(storage.nodes),
            users=tuple(dict.fromkeys(one.workload for one in volumes)),
            needed=sum(size * replicas for size, replicas in sizes_and_replicas),
            available=sum(free_bytes),
            unplaced=_count_unplaced(sizes_and_replicas, free_bytes, storage.profile.raw_devices),
            missing_replicas=max(one.storage.replicas - one.storage.placed_replicas for one in volumes),
            unsized=tuple(name for name, size in disk_bytes.items() if not size),
            assumed=tuple(node.name for node in storage.nodes if not is_specified(node, "disks")),
        )


def _sum_disk_bytes(node: Machine, profile: PlatformProfile) -> float:
    return sum(disk.size for disk in find_data_disks(node) if not (profile.raw_devices and disk.system))


def _count_unplaced(volumes: list[tuple[float, int]], free_bytes: list[float], is_striped: bool) -> int:
    """Count the replicas without space, placing the largest volumes first on the emptiest nodes.

    Storage on raw devices stripes each volume over all nodes, so the result is only 0 or 1.
    """
    if is_striped:
        claimed = sum(size for size, _ in volumes)
        needed = sum(size * replicas for size, replicas in volumes)
        return int(sum(min(free, claimed) for free in free_bytes) < needed)
    heap = sorted(-free for free in free_bytes)  # negated, so that the emptiest node is popped first
    unplaced = 0
    for size, replicas in sorted(volumes, reverse=True):
        emptiest = [-heapq.heappop(heap) for _ in range(replicas)]
        for free in emptiest:
            if free < size:
                unplaced += 1
            else:
                free -= size
            heapq.heappush(heap, -free)
    return unplaced
