"""The ways out: bring a voter back, replace it, rebuild a group; each with its steps and how long it takes."""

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
    """One way out. `keeps_data` is false where committed entries may be lost. `after` is the margin it leads to.

    `component` is what it brings back or replaces, or the group itself. An `exposure` of None: how long it takes is not
    known.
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
    """Gives the ways out for one group, the safest first.

    Safest means: keeps the data; then ends with the larger margin; then the smaller probability that the quorum is
    lost meanwhile (while it is lost already: the shorter time).
    """
    found = [
        _bring_back(topology, parameters, now, component)
        for component in sorted(now.down)
        if component in now.lost.values() or _stands_in_the_way(topology, now, component)
    ]
    found += [
        action
        for voter in now.lost
        if now.serving and (action := _replace(topology, parameters, now, voter)) is not None
    ]
    if now.up and len(now.up) < now.group.quorum:
        found.append(_rebuild(topology, parameters, now))
    return tuple(sorted(found, key=lambda a: (not a.keeps_data, -a.after, *_times(a), a.what)))


def _times(action: Action) -> tuple[float, float]:
    """Gives the probability that the quorum is lost meanwhile, and the seconds it takes; the worst where not known."""
    known = action.exposure
    return (known.risk.mid, known.seconds.mid) if known else (1.0, inf)


def _stands_in_the_way(topology: Topology, now: Situation, component: str) -> bool:
    """Whether the group would serve, or have a larger margin, with this component (a link, the mesh) back."""
    return situation(topology, now.group, now.down - {component}).margin > now.margin


def _bring_back(topology: Topology, parameters: Parameters, now: Situation, component: str) -> Action:
    part = topology[component]
    back = [voter for voter, cause in now.lost.items() if cause == component]
    then = situation(topology, now.group, now.down - {component})
    parts = [part.reliability.repair] if part.reliability else []
    if component == now.group.name:
        return _of_the_group_itself(topology, parameters, now, then.margin)
    if not back:
        return Action(
            "restore",
            f"restore {component}",
            "the voters are running but cannot reach each other",
            (f"restore {component}", f"wait for {now.group.name} to recover; it needs no other action"),
            exposure(parts, now.breakers),
            then.margin,
            True,
            _repair_source(part),
            component,
        )
    parts.append(max((topology.machine(v).boot for v in back), key=lambda boot: boot.mean))
    steps = [
        f"restore {component}" if part.kind != "machine" else f"bring {component} back with its disk intact"
    ]
    if _sealed_after_restart(topology, now.group):
        parts.append(parameters.distribution("vault.unseal-by-people"))
        steps.append(
            f"unseal Vault on {joined(back)}: with a Shamir seal, a restarted pod needs the unseal keys"
        )
    steps.append(
        f"wait for {joined(back)} to rejoin {now.group.name} as {'a voter' if len(back) == 1 else 'voters'}"
    )
    return Action(
        "bring-back",
        f"bring back {component}",
        f"the data on {joined(back)} is intact: only a short Raft catch-up is needed",
        tuple(steps),
        exposure(parts, now.breakers),
        then.margin,
        True,
        _repair_source(part),
        component,
    )


def _of_the_group_itself(topology: Topology, parameters: Parameters, now: Situation, after: int) -> Action:
    """What to do for a group that does not serve although its machines answer: the fault is in its processes."""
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
    """Replaces a dead voter in the cloud by a new machine: remove first, then add (Talos 5.5; etcd runtime docs)."""
    machine = topology.machine(voter)
    if not machine.instance_type:
        return None
    place = _zone_for(topology, machine, now.down)
    if place is None:
        return None
    moved = _moved(topology, machine, place)
    then = situation(moved, moved.raft_group(now.group.name), now.down - {voter})
    if now.group.engine == "etcd":
        remove = f"remove the failed member {voter} first (talosctl etcd remove-member on a healthy voter)"
        join = "Talos adds the new member as a learner and promotes it once it has caught up"
    else:
        remove = f"remove the failed peer {voter} first (raft remove-peer on the active node)"
        join = "unseal and join an empty pod; autopilot promotes it after its stabilisation time"
    where = f" in {place}" if place != machine.zone else ""
    parts = [parameters.distribution(f"{_engine(now.group)}.member-replace"), machine.boot]
    if _sealed_after_restart(topology, now.group):
        parts.append(parameters.distribution("vault.unseal-by-people"))
    return Action(
        "replace",
        f"replace {voter} with a new machine{where}",
        "use this if the machine's disk is permanently lost",
        (remove, f"launch a new control-plane node{where} with the same machine config", join),
        exposure(parts, now.breakers),
        then.margin,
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
    parts = [parameters.distribution(f"{_engine(now.group)}.member-replace"), topology.machine(survivor).boot]
    if _sealed_after_restart(topology, now.group):
        parts.append(parameters.distribution("vault.unseal-by-people"))
    return Action(
        "rebuild",
        f"rebuild {now.group.name} from the data on {joined(now.up)}",
        "only if the failed voters are permanently lost: committed writes that the survivors lack are lost",
        steps,
        exposure(parts, ()),
        0,
        False,
        source,
        now.group.name,
    )


def _zone_for(topology: Topology, machine: Machine, down: frozenset[str]) -> str | None:
    """Gives the zone for a replacement: its own, else the working zone of the site with the fewest voters."""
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
    """The prefix of the engine's parameters; a group may have any name."""
    return "etcd" if group.engine == "etcd" else "vault"


def _sealed_after_restart(topology: Topology, group: RaftGroup) -> bool:
    return any(w.group == group.name and w.seal == "shamir" for w in topology.workloads)


def _repair_source(part: Component) -> str:
    spread = part.reliability.repair.source if part.reliability else ""
    return f"repair time of {part.name}: {spread or part.source or 'no source given'}"
