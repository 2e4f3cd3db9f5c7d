"""Plan steps that create and grow the volumes of a chain replica."""

from meshlab.base.units import humanize_bytes
from meshlab.live.talos.resources import VOLUME_STATUS
from meshlab.model import MeshlabError
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica, ReplicaVolume
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.provision.manifests import chains, storage
from meshlab.provision.plan.builder import MIB, CannotPlan, PlanBuilder
from meshlab.provision.systems.chains.deployed import get_deployed, list_planned_replicas
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.namespaces import StatefulSetClaim
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION, STORAGE_CLASS_STEP, add_apply_step
from meshlab.provision.systems.talos.calls import PROBE_TIMEOUT_S
from meshlab.provision.systems.talos.steps import find_volume_wait_steps


def add_volume_steps(builder: PlanBuilder, replica: ChainReplica, *prerequisites: str) -> list[str]:
    """Add the steps for a replica's volumes, and for the claims that its StatefulSet does not create or cannot grow."""
    deployed = get_deployed(builder).get(replica.name)
    existing_volumes = {item.name: item for item in deployed.volumes} if deployed else {}
    dropped_volumes = existing_volumes.keys() - {item.name for item in replica.volumes}
    volume_needs = list(prerequisites)
    # A machine drops a volume only after the pod has restarted, so the pod cannot wait for the machine's new config.
    if not dropped_volumes:
        volume_needs += find_volume_wait_steps(builder, replica.machine)
    steps = []
    for volume in replica.volumes:
        name = replica.name if volume.name == DATA_VOLUME else f"{replica.name}-{volume.name}"
        claim = chains.build_claim(replica, volume)
        existing = existing_volumes.get(volume.name)
        if not replica.workload.storage_class:
            steps.append(_add_local_volume(builder, replica, volume, name, *volume_needs))
            if existing:  # Kubernetes resizes only claims that a driver has provisioned.
                claim["spec"]["resources"] = existing.claim["spec"]["resources"]
        if volume.name != DATA_VOLUME:
            reason = "Claims an extra volume of the replica."
            steps.append(add_apply_step(builder, f"{name}-claim", claim, reason, *prerequisites))
        elif replica.workload.storage_class and existing and 0 < existing.capacity < _round_to_mib(volume):
            steps.append(
                builder.add(
                    f"kubernetes/{name}-claim",
                    StatefulSetClaim(manifest=claim),
                    title=f"Grow PersistentVolumeClaim {existing.claim_name}",
                    why="The StorageClass must allow volume expansion.",
                    duration=APPLY_DURATION,
                    needs=prerequisites,
                )
            )
    return steps


def _round_to_mib(volume: ReplicaVolume) -> int:
    return int(volume.size / MIB) * MIB


def _add_local_volume(
    builder: PlanBuilder, replica: ChainReplica, volume: ReplicaVolume, name: str, *needs: str
) -> str:
    manifest = storage.build_local_volume(
        f"{volume.user_volume}-{replica.machine}",
        machine=replica.machine,
        path=storage.get_local_path(replica.workload, volume.user_volume),
        storage_mib=int(volume.size / MIB),
        claim=(NAMESPACE, replica.get_claim(volume)),
    )
    reason = "A volume on the worker's local disk, reserved for one PersistentVolumeClaim."
    prerequisites = [*needs, STORAGE_CLASS_STEP]
    return add_apply_step(builder, f"{name}-volume", manifest, reason, *prerequisites)


def require_space_to_grow(builder: PlanBuilder, context: OperationContext) -> None:
    """Refuse a volume that does not fit in, or beside, the existing partitions. Talos never resizes or moves these."""
    for workload in builder.list_chain_workloads():
        if workload.storage_class:
            continue
        for replica in list_planned_replicas(builder, workload):
            deployed = get_deployed(builder).get(replica.name)
            if deployed is None or not deployed.has_data:
                continue
            capacities = {volume.name: volume.capacity for volume in deployed.volumes}
            if larger := [
                item for item in replica.volumes if capacities.get(item.name, 0) < _round_to_mib(item)
            ]:
                require_partitions_fit(replica, larger, _read_partition_sizes(builder, context, replica))


def require_partitions_fit(replica: ChainReplica, larger: list[ReplicaVolume], sizes: dict[str, int]) -> None:
    """Refuse the `larger` volumes that do not fit. `sizes` has the bytes of the existing partitions by name."""
    for volume in larger:
        size = sizes.get(volume.user_volume, 0)
        if 0 < size < _round_to_mib(volume):
            raise CannotPlan(_describe_small_partition(replica, volume, size))
        used = sum(sizes.get(other.user_volume, 0) for other in replica.volumes if other.disk == volume.disk)
        if not size and volume.disk and 0 < volume.disk.size < used + volume.size:
            raise CannotPlan(
                f"{replica.name}: the partitions on {volume.disk.name} of {replica.machine} leave no space for volume"
                f" {volume.name}. Add a disk to the machine and to its `disks`"
            )


def _read_partition_sizes(
    builder: PlanBuilder, context: OperationContext, replica: ChainReplica
) -> dict[str, int]:
    """Return the bytes of each user volume by name; 0 if it has no partition yet."""
    address = builder.topology.machine(replica.machine).address
    try:
        with context.connections.talos(address, timeout_s=PROBE_TIMEOUT_S) as client:
            statuses = client.list(VOLUME_STATUS)
    except MeshlabError as error:
        raise CannotPlan(
            f"cannot check that {replica.machine} has space for the volumes of {replica.name}: {error}"
        ) from None
    return {status.id.removeprefix("u-"): int(status.data.get("size") or 0) for status in statuses}


def _describe_small_partition(replica: ChainReplica, volume: ReplicaVolume, size: int) -> str:
    return (
        f"{replica.name}: the partition of volume {volume.user_volume} on {replica.machine} has {humanize_bytes(size)},"
        f" and cannot grow to {humanize_bytes(volume.size)}. To replace its disk, run `meshlab apply SPEC --resync"
        f" {replica.workload.name}@{replica.machine} --until chains/erase-{replica.name}`, swap the disk, and repeat"
        " the command without --until. Or restore the size, and move the replica to a machine with more space first"
    )
