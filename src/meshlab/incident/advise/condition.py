"""How parts stand that run and are not well, what that costs a raft group, and what to do."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import takewhile
from typing import Any, NamedTuple

from meshlab.incident.advise.actions import advice_for
from meshlab.incident.catalogue.interface import Advice as Remedy
from meshlab.incident.catalogue.interface import Fault
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.observed import away_at_the_end, sealed_at_the_end, so_at_the_end
from meshlab.incident.detect.interface import Finding, fault_of
from meshlab.incident.rank.simulation.window import BLIP_S
from meshlab.model import RaftGroup, State, Timeline, Topology
from meshlab.planning.advise import Action, Advice, Wake, advise, whom_to_wake
from meshlab.simulate.run.parts import Part, Sort


class Costs(NamedTuple):
    """A state: the fault that it is of, and the engines whose groups have one voter less with it.

    ``alone`` is false where the fault may also be less than this state: a slow disk, another program that ended.
    """

    fault: Fault
    engines: tuple[str, ...]
    alone: bool = True


ETCD = "etcd"
VAULT = "hashicorp"
_NO_PART = Remedy(
    "check the status and log of etcd on {component}",
    "its node responds, but the member is unresponsive or has no leader",
    "do not restart another member until it has rejoined",
)
_NO_POD = Remedy(
    "find out why the Vault pod on {component} does not respond, and unseal it once it is running",
    "its node responds",
    "do not restart another server until it votes again",
)
STATES = {
    "removed": Costs(FAULTS["removed-alive"], (ETCD,)),
    "sealed": Costs(FAULTS["sealed"], (VAULT,)),
    "learner": Costs(FAULTS["learner-stuck"], (ETCD,)),
    "nospace": Costs(FAULTS["nospace"], ()),
    "dead-voter": Costs(FAULTS["members-differ"], (ETCD,), alone=False),
    "zombie-voters": Costs(FAULTS["zombie-voters"], ()),
    "diskless": Costs(FAULTS["diskless"], (ETCD, VAULT)),
    "stalled": Costs(FAULTS["slow-disk"], (ETCD, VAULT), alone=False),
    "no-etcd": Costs(FAULTS["ended"], (ETCD,), alone=False),
    "idle-etcd": Costs(replace(FAULTS["peer-lost"], advice=_NO_PART), (ETCD,), alone=False),
    "no-vault": Costs(replace(FAULTS["vault-ended"], advice=_NO_POD), (VAULT,), alone=False),
    "no-kubelet": Costs(FAULTS["kubelet-away"], ()),
}
"""What a part may be that runs and is not well."""
DEAD = "dead-voter"
"""What a voter without a machine is called in advice."""
_NO_VOTERS = ("removed", "learner")
_OF_ETCD = (*_NO_VOTERS, "no-etcd", "idle-etcd")
"""States of which one member of etcd has one at most."""
_NEED_A_QUORUM = (*_NO_VOTERS, DEAD, "diskless", "nospace")
"""States whose remedy is a change that etcd has to commit."""
LOOP_S = 10.0
"""An etcd that was started again so lately, and takes no part yet, still counts as ended: Talos tries every 5 s."""
_AWAY = (State.DOWN, State.UNREACHABLE, State.BOOTING)


@dataclass(frozen=True)
class Condition:
    """What is down, and how other parts stand (a word of `STATES`).

    `more` has the further states of parts that have several: a learner whose pod is sealed. A group is `DEAD` once for
    each of its voters without a machine.
    """

    down: tuple[str, ...] = ()
    states: Mapping[str, str] = field(default_factory=dict, hash=False)
    more: tuple[tuple[str, str], ...] = ()
    unconfirmed: frozenset[str] = field(default=frozenset(), compare=False)
    """Components whose state rests on a single log. They get no destructive advice."""

    @classmethod
    def of(cls, down: Iterable[str], states: Iterable[tuple[str, str]]) -> Condition:
        """Gives the condition of pairs of a name and a state, in which a name may stand several times."""
        first: dict[str, str] = {}
        more: list[tuple[str, str]] = []
        for name, what in states:
            if name not in first:
                first[name] = what
            elif what == DEAD or (name, what) not in (*first.items(), *more):
                more.append((name, what))
        return cls(tuple(dict.fromkeys(down)), first, tuple(more))

    @property
    def every(self) -> tuple[tuple[str, str], ...]:
        """Each state of each part."""
        return (*self.states.items(), *self.more)

    def that_are(self, *states: str) -> set[str]:
        """Gives the parts that are in one of some states."""
        return {name for name, what in self.every if what in states}

    def dead_voters(self, group: str) -> tuple[str, ...]:
        """Gives names for the voters of a group that have no machine."""
        count = self.every.count((group, DEAD))
        return (DEAD,) if count == 1 else tuple(f"{DEAD}-{number + 1}" for number in range(count))

    def joined(self, other: Condition) -> Condition:
        """Gives both; where both count dead voters, or say why one etcd has no vote, this one counts."""
        own = {_about(*one) for one in self.every}
        rest = (one for one in other.every if _about(*one) not in own)
        both = Condition.of((*self.down, *other.down), (*self.every, *rest))
        return replace(both, unconfirmed=self.unconfirmed | other.unconfirmed.difference(self.states))


def _about(name: str, state: str) -> tuple[str, str]:
    """Gives the same for states that exclude each other."""
    return name, ETCD if state in _OF_ETCD else state


def costs(told: Condition, group: RaftGroup) -> set[str]:
    """Gives what a group does not have: all that is down, and the parts whose state takes their vote in it."""
    without = {name for name, what in told.every if group.engine in STATES[what].engines}
    return {*told.down, *without - {group.name}}


def found(findings: Iterable[Finding], topology: Topology) -> Condition:
    """Gives how the parts of a design stood by the facts of which no line shows an end; of the rest nothing is said."""
    words = {one.fault: word for word, one in STATES.items() if one.alone}
    words |= {FAULTS["lost-log"]: "diskless", FAULTS["vault-ended"]: "no-vault"}
    down = []
    states = {}
    lasting = [_placed(one, topology) for one in findings if one.end is None]
    for one in lasting:
        if one.component not in topology:
            continue
        fault = fault_of(one)
        if fault in words or one.state is State.SEALED:  # whatever keeps it sealed
            word = words.get(fault, "sealed") if fault else "sealed"
            states[_about(one.component, word)] = word
        elif one.state in (State.DOWN, State.UNREACHABLE):
            down.append(one.component)
    ids = {member for one in lasting for member in one.dead_voters}
    dead = [(group.name, DEAD) for group in topology.raft_groups if group.engine == ETCD for _ in ids]
    condition = Condition.of(down, (*((name, word) for (name, _), word in states.items()), *dead))
    risky = (one for one in lasting if (fault := fault_of(one)) and fault.advice.destructive)
    return replace(condition, unconfirmed=frozenset(one.component for one in risky if not one.corroborated))


def doubts_of(findings: Iterable[Finding], topology: Topology) -> Iterator[str]:
    """Gives what `found` has guessed, or could not count."""
    look = "`kubectl get pods -A -o wide`"
    for one in (one for one in findings if one.end is None):
        if (placed := _placed(one, topology)) is not one:
            guess = f"assuming {placed.component} from its ordinal"
            yield f"the node of {one.component} is unknown, {guess}; check with {look}"
        elif one.fault == "vaults-ended":
            yield f"not counted: {one.text}; find their nodes with {look} and name each with --state NAME=no-vault"


def _placed(one: Finding, topology: Topology) -> Finding:
    """Gives a fact about a pod of Vault that is sealed or ended as one about a machine: its vote is gone, wherever."""
    if one.component in topology or not (one.state is State.SEALED or one.fault == "vault-ended"):
        return one
    voters = (name for group in topology.raft_groups if group.engine == VAULT for name in group.voters)
    machine = next((name for number, name in enumerate(voters) if one.component.endswith(f"-{number}")), None)
    return replace(one, component=machine) if machine else one


def watched(observed: Timeline, topology: Topology) -> Condition:
    """Gives how the parts of a cluster that somebody watched stood at the end.

    A raft group that does not serve is down by itself only where none of its voters is away or sealed.
    """
    end = observed.horizon - 1e-6
    machines = tuple(one.name for one in topology.machines if observed.state_at(one.name, end) in _AWAY)
    led = (now := observed.state_at("etcd", end)) is not None and now.serving
    idle = (State.DOWN, State.UNREACHABLE, State.DEGRADED, *[State.NO_LEADER] * led)
    of_etcd = dict.fromkeys(_left(observed, topology, "etcd", idle), "idle-etcd")
    lately = {one.component for one in observed.events if one.kind == "etcd-back" and one.time > end - LOOP_S}
    of_etcd |= dict.fromkeys((*away_at_the_end(observed, "etcd"), *sorted(lately & {*of_etcd})), "no-etcd")
    without_pod = _left(observed, topology, "vault", (State.DOWN, State.UNREACHABLE))
    for state, ends in (("learner", "voter"), ("removed", "member")):
        of_etcd |= dict.fromkeys(so_at_the_end(observed, state, ends), state)
    kinds = [event.kind for event in observed.events]
    said = (
        *((name, "nospace") for name in so_at_the_end(observed, "alarm", "disarm")),
        *[("etcd", DEAD)] * (kinds.count("dead-voter") - kinds.count("live-voters")),
        *of_etcd.items(),
        *((name, "sealed") for name in sealed_at_the_end(observed) if name not in without_pod),
        *((name, "no-vault") for name in without_pod),
        *((name, "no-kubelet") for name in away_at_the_end(observed, "kubelet")),
    )
    # Who is no voter stays none while its machine is away.
    known = Condition.of(machines, (one for one in said if one[0] not in machines or one[1] in _NO_VOTERS))
    groups = tuple(
        one.name
        for one in topology.raft_groups
        if (now := observed.state_at(one.name, end)) is not None
        and not now.serving
        and costs(known, one).isdisjoint(one.voters)
        and one.name not in known.states
    )
    return replace(known, down=(*machines, *groups))


def _left(observed: Timeline, topology: Topology, sort: Sort, states: Collection[State]) -> list[str]:
    """Gives the machines whose part of a sort was in one of some states at the end, for more than a missed question."""
    found = []
    for machine in topology.machines:
        lane = [one for one in observed.parts if one.component == Part.of(sort, machine.name).name]
        last = list(takewhile(lambda one: one.state in states, reversed(lane)))
        if last and last[0].end >= observed.horizon - BLIP_S and sum(one.length for one in last) > BLIP_S:
            found.append(machine.name)
    return found


def advised(told: Condition, topology: Topology) -> tuple[tuple[dict[str, Any], ...], tuple[Advice, ...]]:
    """Gives what to do about parts that run and are not well, and the advice for each raft group."""
    groups = tuple(_of_group(told, topology, group) for group in topology.raft_groups)
    stuck = any(not one.now.serving for one in groups if one.now.group.engine == ETCD)
    parts = []
    for name, what in dict.fromkeys(told.every):
        advice = advice_for(STATES[what].fault, name, topology, confirmed=name not in told.unconfirmed)
        if stuck and what in _NEED_A_QUORUM:
            advice["do"] = f"only when etcd has a quorum again: {advice['do']}"
        parts.append(advice)
    return tuple(parts), groups


def to_wake(told: Condition, topology: Topology, groups: Iterable[Advice]) -> tuple[Wake, ...]:
    """Gives who is needed for it; `groups` is what `advised` gives."""
    unwell = sorted({name for name, what in told.every if what != "sealed"})
    return whom_to_wake(topology, groups, down=told.down, sealed=told.that_are("sealed"), unwell=unwell)


def _of_group(told: Condition, topology: Topology, group: RaftGroup) -> Advice:
    # Who is no voter any more counts for no quorum: the last one of three is a group of one, and serves.
    others = told.that_are(*_NO_VOTERS) if group.engine == ETCD else set()
    voters = tuple(name for name in group.voters if name not in others) or group.voters
    dead = told.dead_voters(group.name)
    for name in dead:
        topology = topology.with_component(replace(topology.machine(voters[0]), name=name, address=""))
    topology = topology.with_component(replace(group, voters=(*voters, *dead)))
    advice = next(one for one in advise(topology, {*costs(told, group), *dead}) if one.group == group.name)
    for_good = {*told.that_are("diskless"), *dead}

    def helps(action: Action) -> bool:
        """Who runs is not brought back, nor data that are gone: what to do about a state is said by itself."""
        if action.kind == "rebuild":
            away = for_good | {name for name, cause in advice.now.lost.items() if cause in told.down}
            return len(set(advice.now.group.voters) - away) < advice.now.group.quorum
        if action.kind == "bring-back" and action.component in for_good:
            return False
        return action.component in told.down or advice.now.lost.get(action.component) in told.down

    full = group.engine == ETCD and bool(told.that_are("nospace"))
    return replace(advice, actions=tuple(filter(helps, advice.actions)), full=full)
