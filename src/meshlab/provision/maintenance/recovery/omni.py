"""Describe Omni's etcd restore for one cluster. Omni lets no other client reset nodes or recover etcd.

Source: Omni documentation, "Restore etcd of a cluster managed by cluster templates", and omnictl v1.10.4.
"""

import shlex
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from meshlab.live.omni import resources as types
from meshlab.live.talos.resources import Resource
from meshlab.model import InputError, Topology
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.backups import OmniBackup, explain_missing_backups, read_backups
from meshlab.provision.systems.omni.calls import connect_to_omni


def describe_omni_restore(
    context: OperationContext, topology: Topology, lost: Collection[str], snapshot: Path | None
) -> str:
    """Return the procedure for the named or the newest backup, or say why there is none.

    No destructive command is printed before a backup has been found.
    """
    cluster = topology.name
    interval_s = topology.orchestrator.backup_every if topology.orchestrator else 0.0
    listing = f"`omnictl get etcdbackup -l {types.LABEL_CLUSTER}={cluster}`"
    try:
        with connect_to_omni(context, "listing the backups") as omni:
            backups, problem = read_backups(omni, cluster)
            remedy = "" if backups else explain_missing_backups(omni, interval_s)
            nodes = omni.resources(types.MACHINE_SET_NODE, {types.LABEL_CLUSTER: cluster})
            machines = omni.machines()
    except StepFailed as error:
        return (
            f"Only Omni can restore this cluster's etcd. Repeat this command once {listing} works ({error})"
        )
    if not backups:
        return (
            f"Omni has no etcd backup of {cluster}{f' ({problem})' if problem else ''}, and its `bootstrapSpec` accepts"
            " no other snapshot. Do not delete or reset any control-plane node: restart the failed ones with their"
            f" disks. {remedy}"
        )
    matches = [backup for backup in backups if snapshot is None or backup.snapshot == str(snapshot)]
    if not matches:
        raise InputError.single(
            "--snapshot",
            f"Omni restores only its own backups, and has none named {snapshot}",
            f"see {listing}",
        )
    backup = matches[-1]
    control_plane = {node.id for node in nodes if types.LABEL_CONTROL_PLANE in node.labels}
    lost_machines = [
        machine
        for machine in machines
        if machine.id in control_plane
        and (not machine.spec.connected or machine.spec.network.hostname in lost)
    ]
    workers = [node.id for node in nodes if node.id not in control_plane]
    has_survivor = len(lost_machines) < len(control_plane)
    steps = _iter_steps(topology, backup, lost_machines, workers, has_survivor)
    return "\n".join(
        [
            "Only Omni can restore this cluster's etcd. Nothing was changed. First try to restart the failed nodes:"
            f" these steps discard all writes since {backup.taken_at:%Y-%m-%d %H:%M} UTC.",
            *(f"{number}. " + "\n     ".join(lines) for number, lines in enumerate(steps, 1)),
            f"For another backup, pass --snapshot with a name from {listing}.",
        ]
    )


def _iter_steps(
    topology: Topology,
    backup: OmniBackup,
    lost: Sequence[Resource],
    workers: Sequence[str],
    has_survivor: bool,
) -> Iterator[tuple[str, ...]]:
    """Yield each step as a sentence, followed by its commands or YAML."""
    yield "Export the template:", f"omnictl cluster template export -c {topology.name} -o restore.yaml"
    yield (
        "Add this to its ControlPlane document:",
        "bootstrapSpec:",
        f"  clusterUUID: {backup.cluster_uuid}",
        f"  snapshot: {backup.snapshot}",
    )
    if lost:
        edit = "Remove these IDs from `machines`, and delete their Machine documents:"
        if not has_survivor:
            edit = "Join new machines to Omni, and put their IDs in place of these throughout the file:"
        yield edit, *(f"{machine.id} ({machine.spec.network.hostname})" for machine in lost)
    erased = "their etcd data and EPHEMERAL"
    if topology.orchestrator and topology.orchestrator.disk_encryption:
        erased += ", and the keys of their encrypted volumes: first copy any Vault snapshots elsewhere"
    yield (
        f"Remove the control-plane nodes. This erases {erased}.",
        f"omnictl delete machineset {topology.name}-control-planes",
    )
    if lost:
        yield (
            "That command waits for the lost machines. Keep them powered off, and run in another terminal:",
            *(f"omnictl cluster machine delete --force {shlex.quote(machine.id)}" for machine in lost),
        )
    yield (
        "Restore, and wait for the cluster:",
        "omnictl cluster template sync -f restore.yaml",
        "omnictl cluster template status -f restore.yaml",
    )
    if workers:
        yield (
            "Restart the workers' kubelets:",
            *(f"talosctl -n {shlex.quote(worker)} service kubelet restart" for worker in workers),
        )
    yield ("Run `meshlab apply`, which replaces any lost nodes.",)
