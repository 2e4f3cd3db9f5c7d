"""Assign the local volumes of Vault and the chain nodes to disks, for capacity, review and provisioning."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from meshlab.model.components import Disk, Machine, Workload
from meshlab.model.constraints import Volume
from meshlab.model.imported_chains import find_chain_role
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import list_deployable_clients

DATA_VOLUME = "data"

_MEDIA = ("nvme", "ssd", "hdd")
"""Fastest first. Other media follow."""


class PlacedVolume(NamedTuple):
    """A local volume of `size` bytes. `name` is that of its Talos user volume.

    `disk` is None if the machine lists no disk. Unless it `fits`, `disk` is the one that would have to be larger.
    """

    workload: Workload
    name: str
    size: float
    disk: Disk | None
    fits: bool


def place_volumes(machine: Machine, workloads: Iterable[Workload]) -> dict[str, PlacedVolume]:
    """Assign the local volumes of the workloads that run on a machine to its disks, by volume name.

    A volume cannot span disks. The system disk is used only if there is no other. Each volume of a chain node gets
    its own disk where the machine has one.

    Examples
    --------
    >>> machine = Machine(name="w", role="worker", site="dc", disks=(Disk("a", 2e12), Disk("b", 2e12)))
    >>> solana = Workload(
    ...     name="sol", role="solana", machines=("w",), storage=1e12, extra_volumes=(Volume("accounts", 5e11),)
    ... )
    >>> {name: volume.disk.name for name, volume in place_volumes(machine, [solana]).items()}
    {'solana': 'a', 'solana-accounts': 'b'}
    """
    volumes = [
        PlacedVolume(workload, name, size, disk=None, fits=False)
        for workload in workloads
        # meshlab creates no volumes for other workloads.
        if workload.is_managed and workload.volume == "local" and machine.name in workload.machines
        for name, size in workload.volumes.items()
    ]
    disks = [disk for disk in machine.disks if not disk.system] or list(machine.disks)
    placed = {volume.name: volume for volume in volumes}
    if not disks:
        return placed
    largest_first = sorted(placed.values(), key=lambda volume: -volume.size)
    # Extra volumes choose last, so that adding one to a running node does not move its data. They choose in
    # the order of their names, so that growing one does not move another.
    extras_last = sorted(largest_first, key=lambda volume: volume.name if _is_extra(volume) else "")
    attempts = (_place_in_order(order, disks) for order in (extras_last, largest_first))
    best = max(attempts, key=lambda attempt: sum(volume.fits for volume in attempt.values()))
    return placed | best


def _is_extra(volume: PlacedVolume) -> bool:
    return volume.workload.is_blockchain and volume.name != volume.workload.role


def _place_in_order(volumes: Sequence[PlacedVolume], disks: Sequence[Disk]) -> dict[str, PlacedVolume]:
    placed: dict[str, PlacedVolume] = {}
    for volume in volumes:
        disk = min(disks, key=lambda disk: _rank_disk(disk, volume, placed.values()))
        fits = _get_free_bytes(disk, placed.values()) >= volume.size
        placed[volume.name] = volume._replace(disk=disk, fits=fits)
    return placed


def _get_free_bytes(disk: Disk, placed: Iterable[PlacedVolume]) -> float:
    return disk.size - sum(volume.size for volume in placed if volume.disk is disk)


def _rank_disk(disk: Disk, volume: PlacedVolume, placed: Iterable[PlacedVolume]) -> tuple[float, ...]:
    """Return a sort key that puts the best disk for a volume first."""
    neighbors = [other for other in placed if other.disk is disk]
    is_chain = volume.workload.is_blockchain
    shortfall = max(0.0, volume.size - _get_free_bytes(disk, neighbors))
    is_chain_on_hdd = is_chain and disk.medium == "hdd"
    shares_with_chain = is_chain and any(other.workload.is_blockchain for other in neighbors)
    medium_rank = _MEDIA.index(disk.medium) if disk.medium in _MEDIA else len(_MEDIA)
    return shortfall, is_chain_on_hdd, shares_with_chain, medium_rank


def list_client_volumes(workload: Workload) -> tuple[Volume, ...]:
    """Return the extra volumes to which a chain's client moves part of its data. Each is named after that part."""
    role = workload.role or find_chain_role(workload)
    if role not in CHAINS:
        return ()
    names = {name for client in list_deployable_clients(role) for name in client.volume_options}
    return tuple(
        volume
        for volume in workload.extra_volumes
        if volume.name in names and (workload.object or f"{workload.role}-{volume.name}" in workload.volumes)
    )


def list_data_volumes(workload: Workload) -> tuple[str, ...]:
    """Return the names of the volumes among which a workload's data is divided."""
    return DATA_VOLUME, *dict.fromkeys(volume.name for volume in list_client_volumes(workload))
