"""etcd stops writing at its quota, and a large database stands still while it is defragmented."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.model.units import size
from meshlab.review.interface import Finding
from meshlab.review.voting import etcd_groups

SOURCES = (
    "https://etcd.io/docs/v3.6/dev-guide/limit/",
    "https://etcd.io/docs/v3.6/op-guide/maintenance/#defragmentation",
    "https://github.com/etcd-io/etcd/issues/9222",
)
GIB = 2.0**30
MOST = 8 * GIB
"""The largest that etcd's documentation suggests; it warns of more when it starts."""
STANDS_S = 3.5
"""Seconds that a member stands for each GiB while it is defragmented: reports have 0.95 GB in 2 s, 8 GB in 30 to 40."""


def look(topology: Topology) -> Iterator[Finding]:
    for group in etcd_groups(topology):
        if not group.quota:
            continue
        machines = [topology.machine(name) for name in group.voters if name in topology]
        small = [m.name for m in machines if m.disks and group.quota > max(disk.size for disk in m.disks)]
        stands = f"{group.quota / GIB * STANDS_S:.0f} s"
        over = group.quota > MOST
        yield Finding(
            "etcd-quota",
            "error" if small else "warning" if over else "info",
            (group.name, *small),
            f"the {group.name} quota of {size(group.quota)} exceeds the disk size"
            if small
            else f"the {group.name} quota of {size(group.quota)} exceeds the recommended {size(MOST)}"
            if over
            else f"checked: the {group.name} quota of {size(group.quota)} is within etcd's limits",
            "At the quota, etcd rejects writes until you compact, defragment and disarm the alarm. Only "
            f"defragmentation frees space, and it blocks the member for about {stands} with a full database.",
            f"raft-groups {group.name}: quota {size(group.quota)}",
            "Keep the quota at 8 GiB or less and alert at 80 %. Defragment one member at a time, leader last "
            "(talosctl etcd defrag). Move events to a separate etcd before the database grows too large.",
        )
