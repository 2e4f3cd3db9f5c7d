"""The edits of a spec that a running cluster follows only in part, or not at all, although no probe shows that.

They are found by comparing two specs. `base` is the applied one for a live plan, and the earlier one for `check`.
"""

from collections.abc import Collection, Iterator
from operator import attrgetter

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model import Machine, Topology
from meshlab.model.chains.replicas import ChainReplica, list_replicas
from meshlab.provision.systems.aws.volume import DEFAULT_ROOT_DISK

ADDRESS_RANGES = ("networks.pods", "networks.services")
"""Nodes and Services keep the addresses that they got from these ranges."""
_MAX_NAMES = 4


def explain_network_edits(
    base: Topology, spec: Topology, keys: Collection[str] = ADDRESS_RANGES
) -> Iterator[str]:
    """Yield a refusal for each of these `keys` that changes."""
    for key in keys:
        old, new = map(attrgetter(key), (base, spec))
        if old != new:
            yield f"`{key}` cannot change on a running cluster without breaking the network of its pods: restore {old}"


def describe_partial_edits(base: Topology, spec: Topology) -> Iterator[str]:
    """Yield a notice for each edit that reaches only new EC2 instances."""
    regions = {site.name for site in spec.sites if site.place == "aws-region"}
    earlier = {machine.name: machine for machine in base.machines if machine.site in regions}
    pairs = [(earlier[new.name], new) for new in spec.machines if new.name in earlier]
    if names := [new.name for old, new in pairs if _get_root_size(new) < _get_root_size(old)]:
        yield (
            "an EBS volume cannot shrink, so the size and the price stay the same for"
            f" {join_truncated(names, _MAX_NAMES)}. Restore `size`, or replace each machine with `--retire`"
        )
    if names := [new.name for old, new in pairs if old.elastic_ip and not new.elastic_ip]:
        yield (
            f"the Elastic IP of {join_truncated(names, _MAX_NAMES)} stays attached and billed until `--retire` or"
            " `destroy` releases it. To keep it, restore `elastic-ip`"
        )


def _get_root_size(machine: Machine) -> float:
    sizes = (disk.size for disk in machine.disks if disk.system and disk.size)
    return next(sizes, DEFAULT_ROOT_DISK.size)


def list_replicas_on_new_disks(base: Topology, spec: Topology) -> Iterator[ChainReplica]:
    """Yield the replicas that stay on their machine, but for whose data the spec describes other hardware."""
    earlier = {workload.name: workload for workload in base.workloads if workload.is_blockchain}
    for workload in spec.workloads:
        if workload.name not in earlier or not workload.is_blockchain:
            continue
        volumes = {item.machine: item.volumes for item in list_replicas(base, earlier[workload.name])}
        for replica in list_replicas(spec, workload):
            if replaces_disk(base, replica, [volume.name for volume in volumes.get(replica.machine, ())]):
                yield replica


def replaces_disk(base: Topology, replica: ChainReplica, existing_volumes: Collection[str]) -> bool:
    """Return whether the spec describes other hardware under one of a replica's existing volumes."""
    if replica.workload.storage_class or replica.machine not in base:
        return False
    old_disks = {disk.name: disk for disk in base.machine(replica.machine).disks}
    for disk in (item.disk for item in replica.volumes if item.disk and item.name in existing_volumes):
        old = old_disks.get(disk.name)
        if old and old.size and (old.size, old.medium) != (disk.size, disk.medium):
            return True
    return False
