"""Recovery actions for a Raft group (restore, replace or rebuild), with their steps and durations."""

from __future__ import annotations

from dataclasses import dataclass, replace
from math import inf

from meshlab.model import Machine, RaftGroup, Topology
from meshlab.model.components import Component
from meshlab.parameters import Parameters
from meshlab.planning.advise.exposure import Exposure, exposure
from meshlab.planning.advise.situation import Situation, situation
from meshlab.planning.advise.words import joined


@dataclass(frozen=True)
class Action:
    """One way to recover a Raft group.

    `what` describes the action and `why` explains when it applies. `component` is the component restored or
    replaced, or the group itself. `after` is the resulting quorum margin. `keeps_data` is false if committed
    entries may be lost. `exposure` is None if the duration is unknown.
    """

    kind: str
    what: str
    why: str
    steps: tuple[str, ...]
    exposure: Exposure | None
    after: int
    keeps_data: bool
    source: str
    component: str = ""


def actions(topology: Topology, parameters: Parameters, now: Situation) -> tuple[Action, ...]:
    """Return the recovery actions for one group, safest first.

    Actions that preserve data come first. Ties are broken by the larger resulting margin, then the lower
    probability of losing quorum during the action, then the shorter duration.
    """
    candidates = [
        _bring_back(topology, parameters, now, component)
        for component in sorted(now.down)
        if component in now.lost.values() or _stands_in_the_way(topology, now, component)
    ]
    candidates += [
        action
        for voter in now.lost
        if now.serving and (action := _replace(topology, parameters, now, voter)) is not None
    ]
    if now.up and len(now.up) < now.group.quorum:
        candidates.append(_rebuild(topology, parameters, now))
    return tuple(sorted(candidates, key=lambda a: (not a.keeps_data, -a.after, *_times(a), a.what)))


def _times(action: Action) -> tuple[float, float]:
    """Return the probability of quorum loss and the duration in seconds, or the worst case if unknown."""
    estimate = action.exposure
    return (estimate.risk.mid, estimate.seconds.mid) if estimate else (1.0, inf)


def _stands_in_the_way(topology: Topology, now: Situation, component: str) -> bool:
    """Return whether restoring a component, such as a link or the mesh, would raise the quorum margin."""
    return situation(topology, now.group, now.down - {component}).margin > now.margin


def _bring_back(topology: Topology, parameters: Parameters, now: Situation, component: str) -> Action:
    part = topology[component]
    restored_voters = [voter for voter, cause in now.lost.items() if cause == component]
    status_after = situation(topology, now.group, now.down - {component})
    durations = [part.reliability.repair] if part.reliability else []
    if component == now.group.name:
        return _of_the_group_itself(topology, parameters, now, status_after.margin)
    if not restored_voters:
        return Action(
            "restore",
            f"restore {component}",
            "the voters are running but cannot reach each other",
            (f"restore {component}", f"wait for {now.group.name} to recover; it needs no other action"),
            exposure(durations, now.breakers),
            status_after.margin,
            True,
            _repair_source(part),
            component,
        )
    durations.append(max((topology.machine(v).boot for v in restored_voters), key=lambda boot: boot.mean))
    steps = [
        f"restore {component}" if part.kind != "machine" else f"bring {component} back with its disk intact"
    ]
    if _sealed_after_restart(topology, now.group):
        durations.append(parameters.distribution("vault.unseal-by-people"))
        steps.append(
            f"unseal Vault on {joined(restored_voters)}: with a Shamir seal, a restarted pod needs the unseal keys"
        )
    role = "a voter" if len(restored_voters) == 1 else "voters"
    steps.append(f"wait for {joined(restored_voters)} to rejoin {now.group.name} as {role}")
    return Action(
        "bring-back",
        f"bring back {component}",
        f"the data on {joined(restored_voters)} is intact: only a short Raft catch-up is needed",
        tuple(steps),
        exposure(durations, now.breakers),
        status_after.margin,
        True,
        _repair_source(part),
        component,
    )


def _of_the_group_itself(topology: Topology, parameters: Parameters, now: Situation, after: int) -> Action:
    """Return the action for a group that is unavailable although its machines are up."""
    name = now.group.name
    voters = joined(now.group.voters)
    if _sealed_after_restart(topology, now.group):
        return Action(
            "unseal",
            f"unseal {name} on {voters}",
            "Vault is unavailable although its machines are up; the pods are probably sealed",
            (
                "check each pod (vault status) for a seal, a missing leader or an unwritable audit log",
                f"unseal the pods on {voters} until at least {now.group.quorum} are unsealed",
            ),
            exposure([parameters.distribution("vault.unseal-by-people")], now.breakers),
            after,
            True,
            parameters["vault.unseal-by-people"].source,
            name,
        )
    return Action(
        "find-out",
        f"find out why {name} is unavailable",
        "the machines are up, so the fault is in the Raft group itself; the repair time is unknown",
        (
            "check each member for alarms, learner status or a full disk (talosctl etcd status, etcd alarm list)",
            "rerun with the result: meshlab advise --state NAME=nospace (or learner, removed)",
        ),
        None,
        after,
        True,
        "no repair time: the fault is not identified",
        name,
    )


def _replace(topology: Topology, parameters: Parameters, now: Situation, voter: str) -> Action | None:
    """Plan the replacement of a failed cloud voter: remove it first, then add (etcd docs, Runtime reconfiguration)."""
    machine = topology.machine(voter)
    if not machine.instance_type:
        return None
    zone = _zone_for(topology, machine, now.down)
    if zone is None:
        return None
    moved = _moved(topology, machine, zone)
    status_after = situation(moved, moved.raft_group(now.group.name), now.down - {voter})
    if now.group.engine == "etcd":
        remove = f"remove the failed member {voter} first (talosctl etcd remove-member on a healthy voter)"
        join = "Talos adds the new member as a learner and promotes it once it has caught up"
    else:
        remove = f"remove the failed peer {voter} first (raft remove-peer on the active node)"
        join = "unseal and join an empty pod; autopilot promotes it after its stabilisation time"
    location = f" in {zone}" if zone != machine.zone else ""
    durations = [parameters.distribution(f"{_engine(now.group)}.member-replace"), machine.boot]
    if _sealed_after_restart(topology, now.group):
        durations.append(parameters.distribution("vault.unseal-by-people"))
    return Action(
        "replace",
        f"replace {voter} with a new machine{location}",
        "use this if the machine's disk is permanently lost",
        (remove, f"launch a new control-plane node{location} with the same machine config", join),
        exposure(durations, now.breakers),
        status_after.margin,
        True,
        parameters[f"{_engine(now.group)}.member-replace"].source,
        voter,
    )


def _rebuild(topology: Topology, parameters: Parameters, now: Situation) -> Action:
    survivor = now.up[0]
    steps: tuple[str, ...]
    if now.group.engine == "etcd":
        steps = (
            f"back up etcd on every surviving member first ({joined(now.up)}): talosctl cp "
            "/var/lib/etcd/member/snap/db (an API snapshot needs quorum)",
            "keep the failed voters powered off: if two return, they form a second cluster",
            "wipe EPHEMERAL on the control-plane nodes (destroys their etcd data) until every etcd is Preparing",
            f"run talosctl bootstrap --recover-from=db --recover-skip-hash-check on {survivor} only",
            "let the other control-plane nodes join one at a time",
        )
        source = "Talos documentation, Disaster recovery [S]"
    else:
        steps = (
            f"back up the Raft data of every surviving pod first ({joined(now.up)})",
            "keep the failed voters powered off",
            f"write raft/peers.json listing only {joined(now.up)}, then restart and unseal that pod",
            "join empty pods one at a time, or restore the latest Raft snapshot into a new cluster",
        )
        source = "OpenBao and Vault: lost quorum recovery with peers.json [R]"
    durations = [
        parameters.distribution(f"{_engine(now.group)}.member-replace"),
        topology.machine(survivor).boot,
    ]
    if _sealed_after_restart(topology, now.group):
        durations.append(parameters.distribution("vault.unseal-by-people"))
    return Action(
        "rebuild",
        f"rebuild {now.group.name} from the data on {joined(now.up)}",
        "only if the failed voters are permanently lost: committed writes that the survivors lack are lost",
        steps,
        exposure(durations, ()),
        0,
        False,
        source,
        now.group.name,
    )


def _zone_for(topology: Topology, machine: Machine, down: frozenset[str]) -> str | None:
    """Return the machine's zone if it is up, otherwise the site's healthy zone with the fewest voters."""
    if machine.site in down:
        return None
    if machine.zone not in down:
        return machine.zone
    zones = [zone.name for zone in topology.zones if zone.site == machine.site and zone.name not in down]
    load = {zone: sum(m.zone == zone for m in topology.control_plane) for zone in zones}
    return min(zones, key=lambda zone: (load[zone], zone), default=None)


def _moved(topology: Topology, machine: Machine, place: str) -> Topology:
    return topology if place == machine.zone else topology.with_component(replace(machine, zone=place))


def _engine(group: RaftGroup) -> str:
    """Return the parameter prefix of the group's engine, which may differ from the group's name."""
    return "etcd" if group.engine == "etcd" else "vault"


def _sealed_after_restart(topology: Topology, group: RaftGroup) -> bool:
    return any(w.group == group.name and w.seal == "shamir" for w in topology.workloads)


def _repair_source(part: Component) -> str:
    distribution_source = part.reliability.repair.source if part.reliability else ""
    return f"repair time of {part.name}: {distribution_source or part.source or 'no source given'}"
