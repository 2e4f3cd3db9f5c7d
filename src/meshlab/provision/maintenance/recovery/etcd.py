"""Plan the last-resort recovery of etcd from a snapshot, after quorum is permanently lost."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from meshlab.live.talos.etcd_database import Examined, NotEtcd
from meshlab.live.target import Target
from meshlab.model import InputError, Machine, State, Topology
from meshlab.provision.maintenance.rejoin_waits import pods_back
from meshlab.provision.observed_state import Situation, of_each
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.planner import planned
from meshlab.provision.state.copies import Copies
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.steps import API, NODES_READY
from meshlab.provision.systems.talos.calls import LOOK_S, talos_errors
from meshlab.provision.systems.talos.maintenance.recovering import copies, pieces_of
from meshlab.provision.systems.talos.steps import REBOOT, VOTERS

SAVE = Takes(30.0, 0.6, 0.5)
FOUND = Takes(40.0, 0.4, 3.0)


@dataclass(frozen=True)
class Master:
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
    answers: bool = False
    holds: bool = False
    applied: int = 0
    serves: bool = False


def plan_recovery(
    topology: Topology, target: Target, lost: Collection[str] = (), snapshot: Path | None = None
) -> Plan:
    """Plan bootstrapping etcd from the newest surviving data, or return the unfinished plan for this.

    Parameters
    ----------
    lost
        The control-plane nodes whose data is permanently lost. Every unreachable node must be listed, because
        one that
        can be restarted may have newer data than the others.
    snapshot
        A file, or the name of a snapshot from `--snapshot etcd`, to use instead of the surviving data.

    Raises
    ------
    CannotPlan
        A less destructive fix exists, or there is no data to restore.
    InputError
        The file is not an etcd snapshot, or a name in `lost` is not a control-plane node.
    """

    def matches_request(plan: Plan) -> bool:
        return recovered(plan, topology) is not None

    add_steps = partial(_write, lost, snapshot)
    return planned(
        topology,
        target,
        f"Recover etcd in {topology.name}",
        add_steps,
        purpose="recovery",
        same=matches_request,
    )


def _write(lost: Collection[str], snapshot: Path | None, draft: Draft, situation: Situation) -> None:
    topology = draft.topology
    nodes = {machine.name: machine for machine in topology.control_plane}
    for name in lost:
        if name not in nodes:
            raise InputError.single(
                "--lost", f"{name} is not a control-plane node", f"use one of {', '.join(nodes)}"
            )
    if draft.mode == "omni":
        raise CannotPlan(
            "only Omni can reset this cluster's nodes and bootstrap etcd. If Omni backups are enabled, recreate the"
            " cluster from one (`bootstrapSpec` in the cluster template)"
        )
    survivors = _left(_asked(situation.context, topology), lost)
    snapshot_settings = _described(snapshot, copies(situation.context))
    source = _source(survivors, snapshot)
    _steps(draft, [node.machine for node in survivors], source, snapshot_settings)


def recovered(plan: Plan, topology: Topology) -> tuple[tuple[str, ...], Path | None] | None:
    """Return the lost nodes and the snapshot of an etcd recovery plan; None for other plans."""
    settings = next((step.settings for step in plan if step.operation == "talos.recover-etcd"), None)
    if settings is None:
        return None
    survivors = set(settings["control_plane"])
    lost = tuple(machine.name for machine in topology.control_plane if machine.address not in survivors)
    snapshot = settings.get("file") or settings.get("copy")
    return lost, Path(snapshot) if snapshot else None


def _asked(context: Context, topology: Topology) -> list[Master]:
    nodes = topology.control_plane
    replies = of_each(partial(_ask, context), nodes)
    return [reply or Master(machine) for machine, reply in zip(nodes, replies, strict=True)]


def _ask(context: Context, machine: Machine) -> Master:
    from meshlab.live.talos.errors import TalosError

    with (
        talos_errors(f"querying {machine.name}"),
        context.connections.talos(machine.address, timeout_s=LOOK_S) as client,
    ):
        service = client.service_list().get("etcd")
        if service is None or service.state == "Preparing":
            return Master(machine, answers=True)
        try:
            applied = int(client.etcd_status().raft_applied_index)
        except TalosError:
            return Master(machine, answers=True, holds=True)
        try:
            client.etcd_member_list(query_local=True)
        except TalosError:
            return Master(machine, answers=True, holds=True, applied=applied)
        return Master(machine, answers=True, holds=True, applied=applied, serves=True)


def _left(masters: Sequence[Master], lost: Collection[str]) -> list[Master]:
    """Return the surviving nodes. Raise `CannotPlan` if etcd could still regain quorum without a restore."""
    serving = [node.machine.name for node in masters if node.serves]
    if serving:
        raise CannotPlan(
            f"etcd on {', '.join(serving)} has quorum; no recovery is needed. `meshlab apply` replaces a lost node"
        )
    reachable = [node.machine.name for node in masters if node.answers and node.machine.name in lost]
    if reachable:
        raise CannotPlan(
            f"{', '.join(reachable)}: still reachable, so not lost; remove --lost {reachable[0]}"
        )
    unreachable = [
        node.machine.name for node in masters if not node.answers and node.machine.name not in lost
    ]
    if unreachable:
        quorum = len(masters) // 2 + 1
        with_data = sum(node.holds for node in masters)
        raise CannotPlan(
            f"{', '.join(unreachable)}: unreachable. Try restarting first: etcd recovers without data loss once"
            f" {quorum} of {len(masters)} members run with their data (now {with_data}). Only if the disks are"
            f" permanently lost, pass {' '.join(f'--lost {name}' for name in unreachable)}"
        )
    survivors = [node for node in masters if node.machine.name not in lost]
    if not survivors:
        raise CannotPlan("no control-plane node is left: create new ones with `meshlab apply`")
    if sum(node.holds for node in survivors) > len(masters) // 2:
        raise CannotPlan(
            f"{sum(node.holds for node in survivors)} of {len(masters)} etcd members are running with their data, so"
            " quorum should return in seconds; if not, check their connectivity (`meshlab status`)"
        )
    return survivors


def _source(left: Sequence[Master], snapshot: Path | None) -> Machine:
    """Return the node with the newest data. It may have none only if a snapshot was specified."""
    newest = max(left, key=lambda node: (node.holds, node.applied))
    if snapshot is None and not newest.holds:
        raise CannotPlan(
            "no remaining node has etcd data: pass --snapshot FILE (from `talosctl etcd snapshot`), or run `meshlab"
            " destroy` and recreate the cluster"
        )
    return newest.machine


def _described(snapshot: Path | None, kept: Copies) -> dict[str, str]:
    """Validate a snapshot, and return the step settings that identify it. A file is pinned by its SHA-256."""
    if snapshot is None:
        return {"saved_by": "etcd/save"}
    is_stored = str(snapshot) in kept.names()
    if not is_stored and not snapshot.exists():
        available = [name for name in kept.names() if name.startswith("etcd-")]
        hint = f"saved snapshots: {', '.join(available)}" if available else "take one with `--snapshot etcd`"
        raise InputError.single("--snapshot", f"no saved snapshot or file named {snapshot}", hint)
    try:
        contents = Examined(map(bytes, kept.read(str(snapshot))) if is_stored else pieces_of(snapshot))
        digest = hashlib.sha256()
        for chunk in contents:
            digest.update(chunk)
        kind = contents.kind
    except OSError as error:
        raise InputError.single(snapshot, f"cannot read: {error.strerror}", "pass an etcd snapshot") from None
    except NotEtcd as error:
        raise InputError.single(snapshot, str(error), "pass an etcd snapshot") from None
    if is_stored:
        return {"copy": str(snapshot), "kind": kind}
    return {"file": str(snapshot.resolve()), "kind": kind, "sha256": digest.hexdigest()}


def _steps(draft: Draft, left: Sequence[Machine], source: Machine, copy: dict[str, str]) -> None:
    addresses = [machine.address for machine in left]
    saved = ""
    if "saved_by" in copy:
        saved = draft.add(
            "etcd/save",
            "talos.save-etcd",
            f"Back up etcd data from {source.name}",
            "This may be the last copy of etcd's data, so it is saved encrypted in the state directory"
            " before anything is wiped.",
            SAVE,
            system="talos",
            settings={"address": source.address},
        )
    wiped = [
        draft.add(
            f"etcd/empty-{machine.name}",
            "talos.empty-etcd",
            f"Wipe etcd data on {machine.name}",
            "Wipes EPHEMERAL (etcd data, images, logs) and reboots, to drop the old membership. User volumes are kept.",
            REBOOT,
            *filter(None, [saved]),
            system="talos",
            settings={"address": machine.address},
            effects=(Effect(machine.name, during=State.BOOTING),),
        )
        for machine in left
    ]
    bootstrapped = draft.add(
        "etcd/recover",
        "talos.recover-etcd",
        f"Bootstrap etcd on {source.name} from the snapshot",
        "All Kubernetes changes made after the snapshot are lost. The other control-plane nodes rejoin.",
        FOUND,
        *wiped,
        reads=tuple(filter(None, [saved])),
        system="talos",
        settings={"address": source.address, "control_plane": addresses, **copy},
        preconditions=("etcd data is wiped on every remaining control-plane node",),
    )
    voters = draft.add(
        "etcd/voters",
        "talos.etcd-voters",
        f"Wait for {len(left)} etcd voter{'s' if len(left) > 1 else ''}",
        "Every remaining control-plane node must rejoin etcd.",
        VOTERS,
        bootstrapped,
        system="talos",
        settings={"control_plane": addresses},
    )
    api = draft.add(
        "kubernetes/api-after-recovery",
        "kubernetes.api",
        "Wait for the Kubernetes API",
        "Later steps need the Kubernetes API.",
        API,
        voters,
        settings={"control_plane": addresses},
    )
    draft.add(
        "kubernetes/nodes-after-recovery",
        "kubernetes.nodes",
        "Wait for the remaining nodes to be Ready",
        "Kubelets reconnect to the API servers automatically.",
        NODES_READY,
        api,
        settings={"machines": [machine.name for machine in (*left, *draft.topology.workers)]},
    )
    if len(left) == len(draft.topology.control_plane):
        pods_back(draft, left[0], api)
