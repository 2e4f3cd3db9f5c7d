"""Recovery actions for a Raft group (restore, replace or rebuild), with their steps, durations and risks.

The quorum margin is the number of further voters that can fail. In sources, [S] means documented and [R] unverified.
In a `GroupQuorumStatus`, `down` has the failed components, `up` the running voters, and `lost` maps each other voter to
the failed component that contains it.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import inf

import numpy as np
from numpy.typing import NDArray

from meshlab.base.messages.sanitize import join_names
from meshlab.capacity.advise.quorum_status import CriticalComponent, GroupQuorumStatus, assess_quorum
from meshlab.model import Distribution, Estimate, Machine, RaftGroup, Topology
from meshlab.model.components import Component
from meshlab.model.worker_replacement import APPLY
from meshlab.simulate.parameters import Parameters

SAMPLE_COUNT = 20_000


@dataclass(frozen=True)
class RecoveryAction:
    """One way to recover a Raft group.

    `what` describes the action and `why` explains when it applies. `component` is the component restored or
    replaced, or the group itself. `after` is the resulting quorum margin. `keeps_data` is false if committed
    entries may be lost. `exposure` is None if the duration is unknown.
    """

    kind: str
    """``restore``, ``bring-back``, ``unseal``, ``find-out``, ``replace`` or ``rebuild``."""
    what: str
    why: str
    steps: tuple[str, ...]
    exposure: Exposure | None
    """The action's duration, and the probability of losing quorum during it."""
    after: int
    keeps_data: bool
    source: str
    component: str = ""


def list_recovery_actions(
    topology: Topology, parameters: Parameters, status: GroupQuorumStatus
) -> tuple[RecoveryAction, ...]:
    """Return the recovery actions for one group, safest first.

    Actions that preserve data come first. Ties are broken by the larger resulting margin, then the lower
    probability of losing quorum during the action, then the shorter duration.
    """
    candidates = [
        _plan_restore(topology, parameters, status, component)
        for component in sorted(status.down)
        if component in status.lost.values() or _restoring_improves_margin(topology, status, component)
    ]
    if status.serving:  # a membership change needs quorum
        for voter in status.lost:
            if action := _plan_replacement(topology, parameters, status, voter):
                candidates.append(action)
    if status.up and len(status.up) < status.group.quorum:
        candidates.append(_plan_rebuild(topology, parameters, status))
    return tuple(sorted(candidates, key=_rank))


def _rank(action: RecoveryAction) -> tuple[bool, int, float, float, str]:
    risk, seconds = 1.0, inf  # the worst case, if the duration is unknown
    if action.exposure:
        risk, seconds = action.exposure.risk.mid, action.exposure.seconds.mid
    return not action.keeps_data, -action.after, risk, seconds, action.what


def _restoring_improves_margin(topology: Topology, status: GroupQuorumStatus, component: str) -> bool:
    """Return whether restoring a component, such as a link or the mesh, would raise the quorum margin."""
    return assess_quorum(topology, status.group, status.down - {component}).margin > status.margin


def _plan_restore(
    topology: Topology, parameters: Parameters, status: GroupQuorumStatus, component_name: str
) -> RecoveryAction:
    failed_component = topology[component_name]
    restored_voters = [voter for voter, cause in status.lost.items() if cause == component_name]
    status_after = assess_quorum(topology, status.group, status.down - {component_name})
    durations = [failed_component.reliability.repair] if failed_component.reliability else []
    if component_name == status.group.name:
        return _plan_group_repair(topology, parameters, status, status_after.margin)
    if not restored_voters:
        kind, what = "restore", f"restore {component_name}"
        why = "the voters are running but cannot reach each other"
        steps = [what, f"wait for {status.group.name} to recover; it needs no other action"]
    else:
        voters = join_names(restored_voters)
        kind, what = "bring-back", f"bring back {component_name}"
        why = f"if the data on {voters} is intact, only a short Raft catch-up is needed"
        boots = (topology.machine(voter).boot for voter in restored_voters)
        durations.append(max(boots, key=lambda boot: boot.mean))
        if failed_component.kind == "machine":
            steps = [f"bring {component_name} back with its disk intact"]
        else:
            steps = [f"restore {component_name}"]
        if isinstance(failed_component, Machine) and failed_component.instance_type:
            steps.append(
                f"if its EC2 instance is stopped, `{APPLY}` starts it, unless the cluster was imported"
            )
        if _is_sealed_after_restart(topology, status.group):
            durations.append(parameters.distribution("vault.unseal-by-people"))
            steps.append(
                f"unseal Vault on {voters}: with a Shamir seal, a restarted pod needs the unseal keys"
            )
        role = "a voter" if len(restored_voters) == 1 else "voters"
        steps.append(f"wait for {voters} to rejoin {status.group.name} as {role}")
    return RecoveryAction(
        kind=kind,
        what=what,
        why=why,
        steps=tuple(steps),
        exposure=estimate_exposure(durations, status.critical_components),
        after=status_after.margin,
        keeps_data=True,
        source=_format_repair_source(failed_component),
        component=component_name,
    )


def _plan_group_repair(
    topology: Topology, parameters: Parameters, status: GroupQuorumStatus, margin_after: int
) -> RecoveryAction:
    """Return the action for a group that is unavailable although its machines are up."""
    name = status.group.name
    voters = join_names(status.group.voters)
    check = "check each pod (vault status) for a seal, a missing leader or an unwritable audit log"
    states = "sealed"
    if status.group.engine == "etcd":
        check = "check each member for alarms, learner status or a full disk (talosctl etcd status, etcd alarm list)"
        states = "nospace (or learner, removed)"
    if _is_sealed_after_restart(topology, status.group):
        return RecoveryAction(
            kind="unseal",
            what=f"unseal {name} on {voters}",
            why="Vault is unavailable although its machines are up; the pods are probably sealed",
            steps=(check, f"unseal the pods on {voters} until at least {status.group.quorum} are unsealed"),
            exposure=estimate_exposure(
                [parameters.distribution("vault.unseal-by-people")], status.critical_components
            ),
            after=margin_after,
            keeps_data=True,
            source=parameters["vault.unseal-by-people"].source,
            component=name,
        )
    return RecoveryAction(
        kind="find-out",
        what=f"find out why {name} is unavailable",
        why="the machines are up, so the fault is in the Raft group itself; the repair time is unknown",
        steps=(check, f"rerun with the result: meshlab advise --state NAME={states}"),
        exposure=None,
        after=margin_after,
        keeps_data=True,
        source="no repair time: the fault is not identified",
        component=name,
    )


def _plan_replacement(
    topology: Topology, parameters: Parameters, status: GroupQuorumStatus, voter: str
) -> RecoveryAction | None:
    """Plan the replacement of a failed cloud voter: remove it first, then add (etcd docs, Runtime reconfiguration)."""
    machine = topology.machine(voter)
    # Only cloud machines have an instance type and can be relaunched.
    if not machine.instance_type:
        return None
    zone = _choose_replacement_zone(topology, machine, status.down)
    if zone is None:
        return None
    updated_topology = topology.with_component(replace(machine, zone=zone))
    status_after = assess_quorum(
        updated_topology, updated_topology.raft_group(status.group.name), status.down - {voter}
    )
    if status.group.engine == "etcd":
        remove_step = (
            f"remove the failed member {voter} first (talosctl etcd remove-member on a healthy voter)"
        )
        join_step = "Talos adds the new member as a learner and promotes it once it has caught up"
    else:
        remove_step = f"remove the failed peer {voter} first (raft remove-peer on the active node)"
        join_step = "unseal and join an empty pod; autopilot promotes it after its stabilisation time"
    location = f" in {zone}" if zone != machine.zone else ""
    durations = _list_join_durations(topology, parameters, status.group, machine)
    return RecoveryAction(
        kind="replace",
        what=f"replace {voter} with a new machine{location}",
        why="use this if the machine's disk is permanently lost",
        steps=(
            remove_step,
            f"launch a new control-plane node{location} with the same machine config",
            join_step,
        ),
        exposure=estimate_exposure(durations, status.critical_components),
        after=status_after.margin,
        keeps_data=True,
        source=parameters[_name_replace_parameter(status.group)].source,
        component=voter,
    )


def _plan_rebuild(topology: Topology, parameters: Parameters, status: GroupQuorumStatus) -> RecoveryAction:
    survivor = status.up[0]
    steps: tuple[str, ...]
    if status.group.engine == "etcd":
        steps = (
            f"back up etcd on every surviving member first ({join_names(status.up)}): talosctl cp "
            "/var/lib/etcd/member/snap/db (an API snapshot needs quorum)",
            "keep the failed voters powered off: if two return, they form a second cluster",
            "wipe EPHEMERAL, and any ETCD partition, on the control-plane nodes (destroys their etcd data) until every"
            " etcd is Preparing",
            f"run talosctl bootstrap --recover-from=db --recover-skip-hash-check on {survivor} only",
            "let the other control-plane nodes join one at a time",
        )
        if topology.orchestrator:
            steps = (
                "if Omni manages the nodes, follow `meshlab plan --recover etcd` instead of these steps",
                *steps,
            )
        source = "Talos documentation, Disaster recovery [S]"
    else:
        steps = (
            f"back up the Raft data of every surviving pod first ({join_names(status.up)})",
            "keep the failed voters powered off",
            f"write raft/peers.json listing only {join_names(status.up)}, then restart and unseal that pod",
            "join empty pods one at a time, or restore the latest Raft snapshot into a new cluster",
        )
        source = "OpenBao and Vault: lost quorum recovery with peers.json [R]"
    durations = _list_join_durations(topology, parameters, status.group, topology.machine(survivor))
    return RecoveryAction(
        kind="rebuild",
        what=f"rebuild {status.group.name} from the data on {join_names(status.up)}",
        why="only if the failed voters are permanently lost: committed writes that the survivors lack are lost",
        steps=steps,
        exposure=estimate_exposure(durations, ()),
        after=0,
        keeps_data=False,
        source=source,
        component=status.group.name,
    )


def _choose_replacement_zone(
    topology: Topology, machine: Machine, failed_components: frozenset[str]
) -> str | None:
    """Return the machine's zone if it is up, otherwise the site's healthy zone with the fewest voters."""
    if machine.site in failed_components:
        return None
    if machine.zone not in failed_components:
        return machine.zone
    zones = [
        zone.name
        for zone in topology.zones
        if zone.site == machine.site and zone.name not in failed_components
    ]
    voter_counts = {zone: sum(m.zone == zone for m in topology.control_plane) for zone in zones}
    return min(zones, key=lambda zone: (voter_counts[zone], zone), default=None)


def _list_join_durations(
    topology: Topology, parameters: Parameters, group: RaftGroup, machine: Machine
) -> list[Distribution]:
    """Return the times of the steps in which a machine becomes a new member of a group."""
    durations = [parameters.distribution(_name_replace_parameter(group)), machine.boot]
    if _is_sealed_after_restart(topology, group):
        durations.append(parameters.distribution("vault.unseal-by-people"))
    return durations


def _name_replace_parameter(group: RaftGroup) -> str:
    """Return the parameter for the group's engine, which may differ from the group's name."""
    return "etcd.member-replace" if group.engine == "etcd" else "vault.member-replace"


def _is_sealed_after_restart(topology: Topology, group: RaftGroup) -> bool:
    return any(w.group == group.name and w.role == "vault" and w.seal != "awskms" for w in topology.workloads)


def _format_repair_source(component: Component) -> str:
    distribution_source = component.reliability.repair.source if component.reliability else ""
    return f"repair time of {component.name}: {distribution_source or component.source or 'no source given'}"


@dataclass(frozen=True)
class Exposure:
    """The duration of a recovery action, and the probability that quorum is lost before it completes.

    ``risk.mid`` is the expectation at the failure rates of the spec; ``low`` and ``high`` are the expectations at
    the ends of the rates' intervals (all low, all high: an outer bound).
    """

    seconds: Estimate
    risk: Estimate


def estimate_exposure(
    durations: Sequence[Distribution], critical_components: Sequence[CriticalComponent], *, seed: int = 0
) -> Exposure | None:
    """Estimate the exposure of consecutive steps with the given `durations`; return None if there are none.

    Notes
    -----
    During the T seconds of the action, critical components fail as a Poisson process of rate r, so quorum is
    lost with probability 1 - E[exp(-r T)]. Pairs of failures that only break quorum together are ignored,
    because they are of second order in r T. A test compares the result with a simulation of all failures.
    """
    if not durations:
        return None
    rng = np.random.Generator(np.random.Philox(key=[seed, len(durations)]))
    total_s = np.zeros(SAMPLE_COUNT)
    for duration in durations:
        total_s = total_s + np.asarray(duration.sample(rng, SAMPLE_COUNT))
    method = f"{SAMPLE_COUNT} samples, seed {seed}"
    rates = [critical.reliability for critical in critical_components]
    low = _compute_loss_probability(sum(item.low or item.rate for item in rates), total_s)
    mid = _compute_loss_probability(sum(item.rate for item in rates), total_s)
    high = _compute_loss_probability(sum(item.high or item.rate for item in rates), total_s)
    return Exposure(
        Estimate.from_samples(total_s, method=method),
        Estimate(low, mid, high, 0.9, f"1 - E[exp(-rate x time)], {method}"),
    )


def _compute_loss_probability(rate: float, durations_s: NDArray[np.float64]) -> float:
    value = float(np.mean(-np.expm1(-rate * durations_s)))
    return value if math.isfinite(value) else 1.0
