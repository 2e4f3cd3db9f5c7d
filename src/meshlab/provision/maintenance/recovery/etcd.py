"""The plan that brings etcd back after its quorum is gone for good: from the last copy, where there is no other way."""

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
    """What one master says of its etcd.

    Parameters
    ----------
    answers
        Whether the Talos API of the machine answers.
    holds
        Whether there is data in its etcd.
    applied
        The last entry of the log that its data has; 0 where nobody can tell.
    serves
        Whether its etcd answers a question that takes a quorum.
    """

    machine: Machine
    answers: bool = False
    holds: bool = False
    applied: int = 0
    serves: bool = False


def plan_recovery(
    topology: Topology, target: Target, lost: Collection[str] = (), snapshot: Path | None = None
) -> Plan:
    """Gives the plan that founds etcd anew, with all keys of the newest copy that is left.

    Where such a recovery was begun and is not finished, its plan is given again.

    Parameters
    ----------
    lost
        The masters whose data is gone for good. Every master that does not answer must be named: one that can be
        started may have what the others lack.
    snapshot
        A snapshot to found it from, in place of what the masters still hold: a file, or the name of a copy that
        `--snapshot etcd` made.

    Raises
    ------
    CannotPlan
        There is another way, or no copy; says what to do.
    InputError
        The file is no snapshot of etcd, or a name no master's.
    """

    def same(plan: Plan) -> bool:
        return recovered(plan, topology) is not None

    write = partial(_write, lost, snapshot)
    return planned(topology, target, f"Recover etcd in {topology.name}", write, purpose="recovery", same=same)


def _write(lost: Collection[str], snapshot: Path | None, draft: Draft, situation: Situation) -> None:
    topology = draft.topology
    masters = {machine.name: machine for machine in topology.control_plane}
    for name in lost:
        if name not in masters:
            raise InputError.single(
                "--lost", f"{name} is not a control-plane node", f"use one of {', '.join(masters)}"
            )
    if draft.mode == "omni":
        raise CannotPlan(
            "only Omni can reset this cluster's nodes and bootstrap etcd. If Omni backups are enabled, recreate the"
            " cluster from one (`bootstrapSpec` in the cluster template)"
        )
    left = _left(_asked(situation.context, topology), lost)
    copy = _described(snapshot, copies(situation.context))
    source = _source(left, snapshot)
    _steps(draft, [master.machine for master in left], source, copy)


def recovered(plan: Plan, topology: Topology) -> tuple[tuple[str, ...], Path | None] | None:
    """Gives the masters that a recovery of etcd leaves out, and the file it is made from; None for other plans."""
    settings = next((step.settings for step in plan if step.operation == "talos.recover-etcd"), None)
    if settings is None:
        return None
    left = set(settings["control_plane"])
    lost = tuple(machine.name for machine in topology.control_plane if machine.address not in left)
    named = settings.get("file") or settings.get("copy")
    return lost, Path(named) if named else None


def _asked(context: Context, topology: Topology) -> list[Master]:
    masters = topology.control_plane
    told = of_each(partial(_ask, context), masters)
    return [said or Master(machine) for machine, said in zip(masters, told, strict=True)]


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
    """Gives the masters that are left, once it is sure that etcd cannot come back by itself."""
    serving = [master.machine.name for master in masters if master.serves]
    if serving:
        raise CannotPlan(
            f"etcd on {', '.join(serving)} has quorum; no recovery is needed. `meshlab apply` replaces a lost node"
        )
    there = [master.machine.name for master in masters if master.answers and master.machine.name in lost]
    if there:
        raise CannotPlan(f"{', '.join(there)}: still reachable, so not lost; remove --lost {there[0]}")
    silent = [
        master.machine.name for master in masters if not master.answers and master.machine.name not in lost
    ]
    if silent:
        quorum = len(masters) // 2 + 1
        holders = sum(master.holds for master in masters)
        raise CannotPlan(
            f"{', '.join(silent)}: unreachable. Try restarting first: etcd recovers without data loss once {quorum}"
            f" of {len(masters)} members run with their data (now {holders}). Only if the disks are permanently lost,"
            f" pass {' '.join(f'--lost {name}' for name in silent)}"
        )
    left = [master for master in masters if master.machine.name not in lost]
    if not left:
        raise CannotPlan("no control-plane node is left: create new ones with `meshlab apply`")
    if sum(master.holds for master in left) > len(masters) // 2:
        raise CannotPlan(
            f"{sum(master.holds for master in left)} of {len(masters)} etcd members are running with their data, so"
            " quorum should return in seconds; if not, check their connectivity (`meshlab status`)"
        )
    return left


def _source(left: Sequence[Master], snapshot: Path | None) -> Machine:
    """Gives the master that founds etcd: the one whose data is the newest, where a snapshot does not make all equal."""
    newest = max(left, key=lambda master: (master.holds, master.applied))
    if snapshot is None and not newest.holds:
        raise CannotPlan(
            "no remaining node has etcd data: pass --snapshot FILE (from `talosctl etcd snapshot`), or run `meshlab"
            " destroy` and recreate the cluster"
        )
    return newest.machine


def _described(snapshot: Path | None, kept: Copies) -> dict[str, str]:
    """Gives the settings that name a copy; a file is bound to what is in it now."""
    if snapshot is None:
        return {"saved_by": "etcd/save"}
    ours = str(snapshot) in kept.names()
    if not ours and not snapshot.exists():
        known = [name for name in kept.names() if name.startswith("etcd-")]
        hint = f"saved snapshots: {', '.join(known)}" if known else "take one with `--snapshot etcd`"
        raise InputError.single("--snapshot", f"no saved snapshot or file named {snapshot}", hint)
    try:
        found = Examined(map(bytes, kept.read(str(snapshot))) if ours else pieces_of(snapshot))
        digest = hashlib.sha256()
        for piece in found:
            digest.update(piece)
        kind = found.kind
    except OSError as error:
        raise InputError.single(snapshot, f"cannot read: {error.strerror}", "pass an etcd snapshot") from None
    except NotEtcd as error:
        raise InputError.single(snapshot, str(error), "pass an etcd snapshot") from None
    if ours:
        return {"copy": str(snapshot), "kind": kind}
    return {"file": str(snapshot.resolve()), "kind": kind, "sha256": digest.hexdigest()}


def _steps(draft: Draft, left: Sequence[Machine], source: Machine, copy: dict[str, str]) -> None:
    addresses = [machine.address for machine in left]
    saved = (
        draft.add(
            "etcd/save",
            "talos.save-etcd",
            f"Back up etcd data from {source.name}",
            "This may be the last copy of etcd's data, so it is saved encrypted in the state directory"
            " before anything is wiped.",
            SAVE,
            system="talos",
            settings={"address": source.address},
        )
        if "saved_by" in copy
        else ""
    )
    emptied = [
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
    founded = draft.add(
        "etcd/recover",
        "talos.recover-etcd",
        f"Bootstrap etcd on {source.name} from the snapshot",
        "All Kubernetes changes made after the snapshot are lost. The other control-plane nodes rejoin.",
        FOUND,
        *emptied,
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
        founded,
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
        settings={"machines": [m.name for m in (*left, *draft.topology.workers)]},
    )
    if len(left) == len(draft.topology.control_plane):
        pods_back(draft, left[0], api)
