"""Who is in the raft groups: whose vote counts, which voters a step takes down, which are up while parts are down."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property

from meshlab.model import RaftGroup, State, Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step


def raft_groups(topology: Topology) -> tuple[RaftGroup, ...]:
    """Return the groups to guard. Talos runs etcd on every control-plane node, whatever the spec declares."""
    nodes = tuple(machine.name for machine in topology.control_plane)
    groups = topology.raft_groups
    etcd = next((group for group in groups if group.engine == "etcd"), None)
    if etcd is None:
        return (RaftGroup(name="etcd", engine="etcd", voters=nodes), *groups) if nodes else groups
    return tuple(replace(g, voters=nodes) if g is etcd and set(g.voters) < set(nodes) else g for g in groups)


@dataclass(frozen=True)
class Members:
    """Who is in one raft group now, as the group says itself.

    Parameters
    ----------
    voters
        The machines whose vote counts; a learner's does not, nor that of a member that was removed.
    idle
        Those of them that are up and have no part in the group: still starting, sealed, their data corrupt.
    strangers
        Voters that are no machine of the spec (one that was replaced and never removed): they count for the quorum, and
        nobody can say that they are up.
    alarms
        What the group complains of, in its own words (``NOSPACE``).
    """

    voters: frozenset[str]
    idle: frozenset[str] = frozenset()
    strangers: frozenset[str] = frozenset()
    alarms: tuple[str, ...] = ()

    @classmethod
    def as_planned(cls, group: RaftGroup) -> Members:
        """Gives the members that the spec names; what counts where the group cannot be asked."""
        return cls(frozenset(group.voters))

    @property
    def size(self) -> int:
        return len(self.voters) + len(self.strangers)

    @property
    def quorum(self) -> int:
        """How many voters decide: more than half of all, whether they are up or not."""
        return self.size // 2 + 1

    @property
    def enough(self) -> int:
        """How many voters must go on while one is taken down: a quorum, and one more where the group can spare two."""
        return max(self.quorum, min(self.size - 1, self.quorum + 1))


@dataclass(frozen=True)
class Membership:
    """The machines, zones and sites that the voters of a cluster's raft groups need."""

    topology: Topology

    def touched(self, step: Step) -> tuple[RaftGroup, ...]:
        """Gives the raft groups of which a step takes a voter out of service."""
        taken = disturbed(step)
        if not taken:
            return ()
        groups = (g for g in raft_groups(self.topology) if step.only in ("", g.engine))
        return tuple(g for g in groups if self.up(g.voters, taken) != set(g.voters))

    def up(self, machines: Iterable[str], down: Iterable[str]) -> frozenset[str]:
        """Gives those of some machines that are up while these components are down."""
        dead = set(down)
        return frozenset(name for name in machines if not self._places[name] & dead)

    def beside(self, step: Step, among: Iterable[Step], plan: Plan) -> tuple[Step, ...]:
        """Gives those of some steps that count with a step: that may be in flight with it and touch a group it touches.

        Two steps may be in flight together where the plan puts neither before the other.
        """
        groups = set(self.touched(step))
        later = plan.descendants(step.id)
        return tuple(
            other
            for other in among
            if other.id != step.id
            and other.id not in later
            and step.id not in plan.descendants(other.id)
            and groups & set(self.touched(other))
        )

    @cached_property
    def _places(self) -> dict[str, frozenset[str]]:
        return {m.name: frozenset((m.name, m.host, m.zone, m.site)) for m in self.topology.machines}


def disturbed(step: Step) -> set[str]:
    """Gives the components that a step takes out of service, for a while or for good."""
    return {effect.component for effect in step.effects if effect.disturbs}


def resealed(step: Step) -> set[str]:
    """Gives the machines whose Vault a step starts anew and opens; all else on them goes on."""
    return {e.component for e in step.effects if (e.during, e.after) == (State.SEALED, State.UP)}


def ended(step: Step) -> set[str]:
    """Gives the components that a step takes away for good, with the data on them."""
    return {effect.component for effect in step.effects if effect.after is State.DOWN}


def after(step: Step, down: set[str]) -> set[str]:
    """Gives what is down once a step is done."""
    gone = {e.component for e in step.effects if e.after is not None and not e.after.serving}
    back = {e.component for e in step.effects if e.after is not None and e.after.serving}
    return (down | gone) - back
