"""The system volumes that are directories on EPHEMERAL or, from Talos 1.14, can have partitions of their own."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.live.talos.resources import VOLUME_STATUS

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

DEDICATED_MOUNTS = {
    "ETCD": "/var/lib/etcd",
    "CRI": "/var/lib/containerd",
    "KUBELET": "/var/lib/kubelet",
    "LOG": "/var/log",
}
RUNTIME_MOUNTS = ("/var", *DEDICATED_MOUNTS.values())
"""The mount points of the partitions that `list_runtime_partitions` can return."""


def list_runtime_partitions(client: TalosClient) -> tuple[str, ...]:
    """Return EPHEMERAL and the machine's dedicated partitions, which a reset must wipe together.

    Directories are left out, because Talos 1.13 rejects a reset that names one.
    """
    partitions = {
        volume.id
        for volume in client.list(VOLUME_STATUS)
        if volume.data.get("location") or volume.data.get("type") == "partition"
    }
    return ("EPHEMERAL", *(label for label in DEDICATED_MOUNTS if label in partitions))
