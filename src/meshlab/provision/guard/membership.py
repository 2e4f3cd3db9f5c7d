"""Raft group membership, and the voters that a step or an outage takes down.

Each of a step's `effects` gives the state of one component `during` and `after` the step. If `after` is None, the
component returns to its previous state.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from functools import cached_property

from meshlab.model import RaftGroup, State, Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step


def list_guarded_groups(topology: Topology) -> tuple[RaftGroup, ...]:
    """Return the groups to guard. Talos runs etcd on every control-plane node, whatever the spec declares."""
    nodes = tuple(machine.name for machine in topology.control_plane)
    groups = topology.raft_groups
    etcd = next((group for group in groups if group.engine == "etcd"), None)
    if etcd is None:
        return (RaftGroup(name="etcd", engine="etcd", voters=nodes), *groups) if nodes else groups
    omits_nodes = set(etcd.voters) < set(nodes)
    return tuple(replace(group, voters=nodes) if group is etcd and omits_nodes else group for group in groups)


@dataclass(frozen=True)
class RaftMembers:
    """The current members of a Raft group, as the group reports them.

    Parameters
    ----------
    voters
        The machines that vote. Learners and removed members are excluded.
    idle
        The voters that are up but not participating: starting, sealed or corrupt.
    unknown_voters
        Voters that are not in the spec, such as a replaced machine that was never removed. They count towards
        the group's size, but never as serving.
    alarms
        The active alarms, such as ``NOSPACE``.
    unread
        The voters that gave no answer. They never count as serving, although they may be.
    """

    voters: frozenset[str]
    idle: frozenset[str] = frozenset()
    unknown_voters: frozenset[str] = frozenset()
    alarms: tuple[str, ...] = ()
    unread: frozenset[str] = frozenset()

    @classmethod
    def from_spec(cls, group: RaftGroup) -> RaftMembers:
        """Return the members in the spec, as a fallback for a group that cannot be queried."""
        return cls(frozenset(group.voters))

    @property
    def size(self) -> int:
        return len(self.voters) + len(self.unknown_voters)

    @property
    def quorum(self) -> int:
        """The majority of all voters, whether they are up or not."""
        return self.size // 2 + 1

    @property
    def min_serving(self) -> int:
        """The voters that must keep serving during a step: a quorum, plus one if the group tolerates two failures."""
        return max(self.quorum, min(self.size - 1, self.quorum + 1))


@dataclass(frozen=True)
class VoterPlacement:
    """The machines, hosts, zones and sites that a cluster's voters depend on."""

    topology: Topology

    def find_affected_groups(self, step: Step) -> tuple[RaftGroup, ...]:
        """Return the Raft groups in which a step takes a voter out of service."""
        disrupted = get_disrupted_components(step)
        if not disrupted:
            return ()
        # `step.only` restricts the step's effects to one Raft engine; empty means all.
        groups = (group for group in list_guarded_groups(self.topology) if step.only in ("", group.engine))
        return tuple(
            group for group in groups if self.filter_up(group.voters, disrupted) != set(group.voters)
        )

    def filter_up(self, machines: Iterable[str], down_components: Iterable[str]) -> frozenset[str]:
        """Return the machines that stay up while the `down_components` components are down."""
        down_names = set(down_components)
        return frozenset(name for name in machines if not self._failure_domains[name] & down_names)

    def find_concurrent_steps(self, step: Step, candidates: Iterable[Step], plan: Plan) -> tuple[Step, ...]:
        """Return the candidates that affect one of this step's groups and are ordered neither before nor after it."""
        groups = set(self.find_affected_groups(step))
        descendants = plan.descendants(step.id)
        return tuple(
            other
            for other in candidates
            if other.id != step.id
            and other.id not in descendants
            and step.id not in plan.descendants(other.id)
            and groups & set(self.find_affected_groups(other))
        )

    @cached_property
    def _failure_domains(self) -> dict[str, frozenset[str]]:
        return {
            machine.name: frozenset((machine.name, machine.host, machine.zone, machine.site))
            for machine in self.topology.machines
        }


@dataclass(frozen=True)
class QuorumImpact:
    """The voters of a Raft group that serve before and during a step.

    Parameters
    ----------
    down_components
        The machines, zones and sites that are already down or that other steps take down.
    """

    membership: VoterPlacement
    group: RaftGroup
    members: RaftMembers
    step: Step
    down_components: Collection[str]

    @property
    def data_holders(self) -> frozenset[str]:
        """The voters on running machines, which therefore have an accessible copy of the data."""
        return self.membership.filter_up(self.members.voters, self.down_components)

    @property
    def serving_before(self) -> frozenset[str]:
        """The voters that serve before the step."""
        return self.data_holders - self.members.idle

    @property
    def serving_during(self) -> frozenset[str]:
        """The voters that keep serving during the step."""
        return self.membership.filter_up(self.serving_before, get_disrupted_components(self.step))

    @property
    def wiped_voters(self) -> frozenset[str]:
        """The voters that lose their data in the step."""
        return self.members.voters - self.membership.filter_up(
            self.members.voters, get_removed_components(self.step)
        )


def get_disrupted_components(step: Step) -> set[str]:
    """Return the components that a step takes out of service, temporarily or permanently."""
    return {effect.component for effect in step.effects if effect.disturbs}


def get_unsealed_machines(step: Step) -> set[str]:
    """Return the machines on which a step restarts and unseals Vault."""
    return {
        effect.component
        for effect in step.effects
        if (effect.during, effect.after) == (State.SEALED, State.UP)
    }


def get_removed_components(step: Step) -> set[str]:
    """Return the components that a step removes permanently, with their data."""
    return {effect.component for effect in step.effects if effect.after is State.DOWN}


def get_stopped_components(step: Step) -> set[str]:
    """Return the components that a step leaves out of service."""
    return {effect.component for effect in step.effects if effect.after and not effect.after.serving}


def apply_effects(step: Step, down_components: set[str]) -> set[str]:
    """Return the components that are down after a step."""
    restored = {
        effect.component for effect in step.effects if effect.after is not None and effect.after.serving
    }
    return (down_components | get_stopped_components(step)) - restored
