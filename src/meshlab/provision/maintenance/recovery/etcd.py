"""Plan the last-resort recovery of etcd from a snapshot, after quorum is permanently lost.

The plan has these stages:

1. Back up the etcd data of the surviving node that applied the most entries, unless the user gives a snapshot.
2. Wipe etcd on every surviving control-plane node, to drop the old membership.
3. Bootstrap one node from the backup or snapshot. The others rejoin it.
4. Restart the workers' kubelets, because the restore lowers etcd's revision.

Every change that the backup or snapshot lacks is lost. Planning therefore refuses while etcd has quorum or could
regain it. For a cluster that Omni manages, it refuses with Omni's own procedure.
"""

import hashlib
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.etcd_database import EtcdBackupStream, InvalidEtcdBackupError
from meshlab.live.target import Target
from meshlab.model import InputError, Machine, State, Topology
from meshlab.provision.maintenance.recovery.omni import describe_omni_restore
from meshlab.provision.maintenance.rejoin_waits import add_vault_and_chain_recovery
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import build_plan
from meshlab.provision.state.snapshot_store import EncryptedSnapshotStore
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.steps import API_DURATION, NODES_READY_DURATION
from meshlab.provision.systems.kubernetes.waits import ApiReady, NodesReady
from meshlab.provision.systems.retries import query_each
from meshlab.provision.systems.talos.calls import probe_talos
from meshlab.provision.systems.talos.cluster_operations import (
    WaitForEtcdVoters,
)
from meshlab.provision.systems.talos.maintenance.etcd_recovery import (
    RestartKubelets,
    RestoreEtcd,
    SaveEtcdSnapshot,
    SnapshotSource,
    WipeEtcdData,
    open_snapshot_store,
    read_chunks,
)
from meshlab.provision.systems.talos.steps import ETCD_VOTERS_DURATION, REBOOT_DURATION

SNAPSHOT_DURATION = StepDuration(30.0, 0.6, 0.5)
RESTORE_DURATION = StepDuration(40.0, 0.4, 3.0)


@dataclass(frozen=True)
class EtcdNodeState:
    """The state of etcd on one control-plane node.

    Parameters
    ----------
    reachable
        Whether the node's Talos API responds.
    has_data
        Whether its etcd has data.
    applied_index
        The index of the last applied Raft entry; 0 if unknown.
    has_quorum
        Whether its etcd serves a request that requires quorum.
    """

    machine: Machine
    reachable: bool = False
    has_data: bool = False
    applied_index: int = 0
    has_quorum: bool = False


def plan_recovery(
    topology: Topology, target: Target, lost: Collection[str] = (), snapshot: Path | None = None
) -> Plan:
    """Plan bootstrapping etcd from the newest surviving data, or return the unfinished plan for this.

    Parameters
    ----------
    lost
        The control-plane nodes whose data is permanently lost. Every unreachable node must be listed, because
        one that can be restarted may have newer data than the others.
    snapshot
        A file, or the name of a snapshot from `--snapshot etcd`, to use instead of the surviving data.

    Raises
    ------
    CannotPlan
        A less destructive fix exists, or there is no data to restore. In Omni mode, the message is Omni's procedure.
    InputError
        The file is not an etcd snapshot, or a name in `lost` is not a control-plane node.
    """

    def matches_request(plan: Plan) -> bool:
        return get_recovery_arguments(plan, topology) is not None

    add_steps = partial(_validate_and_add_steps, lost, snapshot)
    return build_plan(
        topology,
        target,
        f"Recover etcd in {topology.name}",
        add_steps,
        purpose="recovery",
        matches=matches_request,
    )


def _validate_and_add_steps(
    lost: Collection[str], snapshot: Path | None, builder: PlanBuilder, observed: ObservedState
) -> None:
    topology = builder.topology
    nodes = {machine.name: machine for machine in topology.control_plane}
    for name in lost:
        if name not in nodes:
            raise InputError.single(
                "--lost", f"{name} is not a control-plane node", f"use one of {', '.join(nodes)}"
            )
    states = _query_nodes(observed.context, topology)
    if builder.mode == "omni":
        has_quorum = any(state.has_quorum for state in states)
        caution = "etcd has quorum, so restore it only to undo changes. " if has_quorum else ""
        raise CannotPlan(caution + describe_omni_restore(observed.context, topology, lost, snapshot))
    survivors = _select_survivors(states, lost)
    snapshot_source = _resolve_snapshot(snapshot, open_snapshot_store(observed.context))
    source = _select_bootstrap_node(survivors, snapshot)
    api_step = _add_recovery_steps(builder, [node.machine for node in survivors], source, snapshot_source)
    # Unseal Vault and wait for the blockchain nodes, unless a node is lost or all nodes are new.
    # Such nodes lack Vault's data too. Vault then needs its own recovery.
    if not lost and any(node.has_data for node in survivors):
        add_vault_and_chain_recovery(builder, survivors[0].machine, api_step)


def get_recovery_arguments(plan: Plan, topology: Topology) -> tuple[tuple[str, ...], Path | None] | None:
    """Return the lost nodes and the snapshot of an etcd recovery plan; None for other plans."""
    step = next((step for step in plan if step.runs(RestoreEtcd)), None)
    if step is None:
        return None
    restore = RestoreEtcd.from_step(step)
    lost = tuple(node.name for node in topology.control_plane if node.address not in restore.control_plane)
    snapshot = restore.snapshot.file or restore.snapshot.stored_name
    return lost, Path(snapshot) if snapshot else None


def _query_nodes(context: OperationContext, topology: Topology) -> list[EtcdNodeState]:
    nodes = topology.control_plane
    replies = query_each(partial(_query_node, context), nodes)
    return [reply or EtcdNodeState(machine) for machine, reply in zip(nodes, replies, strict=True)]


def _query_node(context: OperationContext, machine: Machine) -> EtcdNodeState:
    with probe_talos(context, machine.address, f"querying {machine.name}") as client:
        service = client.service_list().get("etcd")
        # Talos keeps etcd in `Preparing` while it has no data and waits to be bootstrapped or to join.
        if service is None or service.state == "Preparing":
            return EtcdNodeState(machine, reachable=True)
        try:
            applied_index = int(client.etcd_status().raft_applied_index)
        except TalosError:
            return EtcdNodeState(machine, reachable=True, has_data=True)
        try:
            # Listing members needs quorum. `query_local` only keeps Talos from asking another node's etcd.
            client.etcd_member_list(query_local=True)
        except TalosError:
            return EtcdNodeState(machine, reachable=True, has_data=True, applied_index=applied_index)
        return EtcdNodeState(
            machine, reachable=True, has_data=True, applied_index=applied_index, has_quorum=True
        )


def _select_survivors(nodes: Sequence[EtcdNodeState], lost: Collection[str]) -> list[EtcdNodeState]:
    """Return the surviving nodes. Raise `CannotPlan` if etcd could still regain quorum without a restore."""
    serving = [node.machine.name for node in nodes if node.has_quorum]
    if serving:
        raise CannotPlan(
            f"etcd on {', '.join(serving)} has quorum; no recovery is needed. `meshlab apply` replaces a lost node"
        )
    reachable = [node.machine.name for node in nodes if node.reachable and node.machine.name in lost]
    if reachable:
        raise CannotPlan(
            f"{', '.join(reachable)}: still reachable, so not lost; remove --lost {reachable[0]}"
        )
    unreachable = [
        node.machine.name for node in nodes if not node.reachable and node.machine.name not in lost
    ]
    if unreachable:
        quorum = len(nodes) // 2 + 1
        with_data = sum(node.has_data for node in nodes)
        raise CannotPlan(
            f"{', '.join(unreachable)}: unreachable. Try restarting first: etcd recovers without data loss once"
            f" {quorum} of {len(nodes)} members run with their data (now {with_data}). Only if the disks are"
            f" permanently lost, pass {' '.join(f'--lost {name}' for name in unreachable)}"
        )
    survivors = [node for node in nodes if node.machine.name not in lost]
    if not survivors:
        raise CannotPlan(
            "no control-plane node is left: create new ones with `meshlab apply --until talos/ready`, end that run"
            " with `meshlab pause --stop`, and restore a snapshot without --lost"
        )
    with_data = sum(node.has_data for node in survivors)
    if with_data > len(nodes) // 2:
        raise CannotPlan(
            f"{with_data} of {len(nodes)} etcd members are running with their data, so"
            " quorum should return in seconds; if not, check their connectivity (`meshlab status`)"
        )
    return survivors


def _select_bootstrap_node(survivors: Sequence[EtcdNodeState], snapshot: Path | None) -> Machine:
    """Return the node with the newest data. It may have none only if a snapshot was specified."""
    newest = max(survivors, key=lambda node: (node.has_data, node.applied_index))
    if snapshot is None and not newest.has_data:
        raise CannotPlan(
            "no remaining node has etcd data: pass --snapshot FILE, or the name that `meshlab status` shows."
            " Without a snapshot, run `meshlab destroy` and recreate the cluster"
        )
    return newest.machine


def _resolve_snapshot(snapshot: Path | None, store: EncryptedSnapshotStore) -> SnapshotSource:
    """Validate the user's snapshot, and return how the restore finds it. Without one, the plan takes its own."""
    if snapshot is None:
        return SnapshotSource(saved_by="etcd/save")
    is_stored = str(snapshot) in store
    if not is_stored and not snapshot.exists():
        available = [name for name in store.names() if name.startswith("etcd-")][-5:]
        hint = f"latest snapshots: {', '.join(available)}" if available else "take one with `--snapshot etcd`"
        raise InputError.single("--snapshot", f"no saved snapshot or file named {snapshot}", hint)
    try:
        chunks = map(bytes, store.read(str(snapshot))) if is_stored else read_chunks(snapshot)
        contents = EtcdBackupStream(chunks)
        digest = hashlib.sha256()
        for chunk in contents:
            digest.update(chunk)
        kind = contents.kind
    except OSError as error:
        raise InputError.single(snapshot, f"cannot read: {error.strerror}", "pass an etcd snapshot") from None
    except InvalidEtcdBackupError as error:
        raise InputError.single(snapshot, str(error), "pass an etcd snapshot") from None
    if is_stored:
        return SnapshotSource(stored_name=str(snapshot), kind=kind)
    return SnapshotSource(file=str(snapshot.resolve()), kind=kind, sha256=digest.hexdigest())


def _add_recovery_steps(
    builder: PlanBuilder, survivors: Sequence[Machine], source: Machine, snapshot: SnapshotSource
) -> str:
    """Add the steps, and return the one after which the Kubernetes API serves."""
    addresses = [machine.address for machine in survivors]
    backup_steps: tuple[str, ...] = ()
    if snapshot.saved_by:
        backup_step = builder.add(
            "etcd/save",
            SaveEtcdSnapshot(address=source.address),
            title=f"Back up etcd data from {source.name}",
            why="This may be the last copy of etcd's data, so it is saved encrypted in the state directory"
            " before anything is wiped.",
            duration=SNAPSHOT_DURATION,
            system="talos",
        )
        backup_steps = (backup_step,)
    wipe_steps = [
        builder.add(
            f"etcd/empty-{machine.name}",
            WipeEtcdData(address=machine.address),
            title=f"Wipe etcd data on {machine.name}",
            why="Wipes EPHEMERAL and any ETCD, CRI, KUBELET and LOG partitions, to drop the old membership."
            " Images, logs and volumes stored there are lost.",
            duration=REBOOT_DURATION,
            needs=backup_steps,
            system="talos",
            effects=(Effect(machine.name, during=State.BOOTING),),
        )
        for machine in survivors
    ]
    bootstrap_step = builder.add(
        "etcd/recover",
        RestoreEtcd(address=source.address, control_plane=addresses, snapshot=snapshot),
        title=f"Bootstrap etcd on {source.name} from the snapshot",
        why="All Kubernetes changes made after the snapshot are lost. The other control-plane nodes rejoin.",
        duration=RESTORE_DURATION,
        needs=wipe_steps,
        reads=backup_steps,
        system="talos",
        preconditions=("etcd data is wiped on every remaining control-plane node",),
    )
    voters_step = builder.add(
        "etcd/voters",
        WaitForEtcdVoters(control_plane=addresses),
        title=f"Wait for {len(survivors)} etcd voter{'s' if len(survivors) > 1 else ''}",
        why="Every remaining control-plane node must rejoin etcd.",
        duration=ETCD_VOTERS_DURATION,
        needs=[bootstrap_step],
        system="talos",
    )
    api_step = builder.add(
        "kubernetes/api-after-recovery",
        ApiReady(control_plane=addresses),
        title="Wait for the Kubernetes API",
        why="Later steps need the Kubernetes API.",
        duration=API_DURATION,
        needs=[voters_step],
    )
    kubelets_step = builder.add(
        "talos/kubelets-after-recovery",
        RestartKubelets(addresses=[machine.address for machine in builder.topology.workers]),
        title="Restart the workers' kubelets",
        why="A restore lowers etcd's revision, so a kubelet's watches would miss changes. Pods keep running.",
        duration=RESTORE_DURATION,
        needs=[api_step],
    )
    builder.add(
        "kubernetes/nodes-after-recovery",
        NodesReady(machines=[machine.name for machine in (*survivors, *builder.topology.workers)]),
        title="Wait for the remaining nodes to be Ready",
        why="Kubelets reconnect to the API servers automatically.",
        duration=NODES_READY_DURATION,
        needs=[kubelets_step],
    )
    return api_step
