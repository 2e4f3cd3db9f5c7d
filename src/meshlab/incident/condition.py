"""How parts stand that run and are not well, what that costs a raft group, and what to do."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from meshlab.incident.causes.faults.interface import Fault
from meshlab.incident.causes.faults.table import FAULTS
from meshlab.incident.observe.observed import away_at_the_end, sealed_at_the_end, so_at_the_end
from meshlab.model import RaftGroup, State, Timeline, Topology
from meshlab.planning.advise import Advice, advise


class Costs(NamedTuple):
    """A state: the fault that it is of, and the engines whose groups have one voter less with it.

    ``alone`` is false where the fault may also be less than this state: a slow disk, another program that ended.
    """

    fault: Fault
    engines: tuple[str, ...]
    alone: bool = True


ETCD, VAULT = "etcd", "hashicorp"
STATES = {
    "removed": Costs(FAULTS["removed-alive"], (ETCD,)),
    "sealed": Costs(FAULTS["sealed"], (VAULT,)),
    "learner": Costs(FAULTS["learner-stuck"], (ETCD,)),
    "nospace": Costs(FAULTS["nospace"], ()),
    "dead-voter": Costs(FAULTS["members-differ"], (ETCD,), alone=False),
    "diskless": Costs(FAULTS["diskless"], (ETCD, VAULT)),
    "stalled": Costs(FAULTS["slow-disk"], (ETCD, VAULT), alone=False),
    "no-etcd": Costs(FAULTS["ended"], (ETCD,), alone=False),
    "no-kubelet": Costs(FAULTS["kubelet-away"], ()),
}
"""What a part may be that runs and is not well."""
DEAD = "dead-voter"
"""What a voter without a machine is called in advice."""
_NO_VOTERS = ("removed", "learner")
_AWAY = (State.DOWN, State.UNREACHABLE, State.BOOTING)


@dataclass(frozen=True)
class Condition:
    """What is down, and how other parts stand (a word of `STATES`)."""

    down: tuple[str, ...] = ()
    states: Mapping[str, str] = field(default_factory=dict, hash=False)

    def joined(self, other: Condition) -> Condition:
        """Gives both; what this one says of a part counts."""
        return Condition(tuple(dict.fromkeys((*self.down, *other.down))), {**other.states, **self.states})


def costs(told: Condition, group: RaftGroup) -> set[str]:
    """Gives what a group does not have: all that is down, and the parts whose state takes their vote in it."""
    without = {name for name, what in told.states.items() if group.engine in STATES[what].engines}
    return {*told.down, *without - {group.name}}


def at_the_end(folder: Path, topology: Topology) -> Condition:
    """Gives how the parts of a design stood when an incident's evidence ended; of the rest nothing is said."""
    from meshlab.incident.gathered import read_incident

    incident = read_incident(folder)
    if (seen := incident.watched) is not None:
        return watched(seen, incident.topology)
    words = {one.fault: word for word, one in STATES.items() if one.alone} | {FAULTS["lost-log"]: "diskless"}
    down, states = [], {}
    for one in incident.findings:
        if one.end is not None or one.component not in topology:
            continue
        fault = FAULTS.get(one.fault or one.kind)
        if fault in words:
            states[one.component] = words[fault]
        elif one.state is State.SEALED:  # whatever keeps it sealed
            states[one.component] = "sealed"
        elif one.state in (State.DOWN, State.UNREACHABLE):
            down.append(one.component)
    return Condition(tuple(dict.fromkeys(down)), states)


def watched(observed: Timeline, topology: Topology) -> Condition:
    """Gives how the parts of a cluster that somebody watched stood at the end.

    A raft group that does not serve is down by itself only where none of its voters is away or sealed.
    """
    end = observed.horizon - 1e-6
    machines = tuple(one.name for one in topology.machines if observed.state_at(one.name, end) in _AWAY)
    said = dict.fromkeys(away_at_the_end(observed, "kubelet"), "no-kubelet")
    said |= dict.fromkeys(sealed_at_the_end(observed), "sealed")
    said |= dict.fromkeys(away_at_the_end(observed, "etcd"), "no-etcd")
    for state, ends in (("learner", "voter"), ("removed", "member"), ("dead-voter", "live-voters")):
        said |= dict.fromkeys(so_at_the_end(observed, state, ends), state)
    said |= dict.fromkeys(so_at_the_end(observed, "alarm", "disarm"), "nospace")
    states = {name: state for name, state in said.items() if name not in machines}
    known = Condition(machines, states)
    groups = tuple(
        one.name
        for one in topology.raft_groups
        if (now := observed.state_at(one.name, end)) is not None
        and not now.serving
        and costs(known, one).isdisjoint(one.voters)
        and one.name not in states
    )
    return Condition((*machines, *groups), states)


def advised(told: Condition, topology: Topology) -> tuple[tuple[dict[str, str], ...], tuple[Advice, ...]]:
    """Gives what to do about parts that run and are not well, and the advice for each raft group."""
    groups = []
    for group in topology.raft_groups:
        # Who is no voter any more counts for no quorum: the last one of three is a group of one, and serves.
        others = {name for name, what in told.states.items() if what in _NO_VOTERS and group.engine == ETCD}
        voters = tuple(name for name in group.voters if name not in others)
        now = topology.with_component(replace(group, voters=voters)) if voters else topology
        dead = {DEAD} if told.states.get(group.name) == "dead-voter" else set()
        now = _with_dead_voter(now, group.name) if dead else now
        advice = next(one for one in advise(now, costs(told, group) | dead) if one.group == group.name)
        if advice.now.lost.keys() & {*told.states, *dead} - set(told.down):
            # Who runs is not brought back: what to do about its state is said by itself.
            away = tuple(action for action in advice.actions if action.component in told.down)
            advice = replace(advice, actions=away)
        groups.append(advice)
    return tuple(STATES[what].fault.advice.of(name) for name, what in told.states.items()), tuple(groups)


def _with_dead_voter(topology: Topology, name: str) -> Topology:
    group = topology.raft_group(name)
    nobody = replace(topology.machine(group.voters[0]), name=DEAD, address="")
    return topology.with_component(nobody).with_component(replace(group, voters=(*group.voters, DEAD)))
