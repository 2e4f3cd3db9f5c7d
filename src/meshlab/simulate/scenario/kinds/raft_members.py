"""Faults of etcd and Vault on otherwise healthy machines."""

from collections.abc import Iterator
from typing import ClassVar

from meshlab.base.units import humanize_duration
from meshlab.model.components import Component, RaftGroup, Workload
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import (
    KUBELET,
    Effects,
    FaultArguments,
    FaultKind,
    FaultProblem,
    Process,
)
from meshlab.simulate.scenario.kinds.processes import resolve_process


class RaftMemberFaultKind(FaultKind):
    """Base class for faults of Raft groups that use one of `engines`. Vault may also be named by its workload."""

    keys: ClassVar[tuple[str, ...]] = ("machine", "for")
    """The keys that a scenario file may add to this fault. "for" is its duration."""
    engines: ClassVar[tuple[str, ...]] = ("hashicorp",)
    """The Raft implementations to which the fault applies: "etcd", or "hashicorp" for Vault."""

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        return self._check_group(component.name, topology)

    def check_arguments(self, fault: FaultArguments, topology: Topology) -> Iterator[FaultProblem]:
        if fault.machine and (problem := self._check_group(fault.targets[0], topology)):
            yield problem

    def select_members(self, fault: FaultArguments, topology: Topology) -> list[Process]:
        """Return the member on the fault's machine, or all members if it names none."""
        group, _ = resolve_process(fault.targets[0], fault.machine, topology)
        machines = (fault.machine,) if fault.machine else topology.raft_group(group).voters
        return [(group, machine) for machine in machines]

    def _check_group(self, name: str, topology: Topology) -> FaultProblem | None:
        target = topology[name] if name != KUBELET else None
        group = topology[target.group] if isinstance(target, Workload) and target.group else target
        if isinstance(group, RaftGroup) and group.engine in self.engines:
            return None
        available = [candidate.name for candidate in topology.raft_groups if candidate.engine in self.engines]
        hint = f"available: {', '.join(available)}" if available else "this cluster has no such Raft group"
        return f"fault {self.name!r} does not apply to {name!r}", hint


class Fill(FaultKind):
    """etcd exceeds its database quota and rejects writes until it is repaired. Reads and elections continue."""

    name = "fill"
    description = "{component} reaches its quota and rejects writes"

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if isinstance(component, RaftGroup) and component.engine == "etcd":
            return None
        groups = [group.name for group in topology.raft_groups if group.engine == "etcd"]
        return (
            f"'fill' (database quota exceeded) applies only to etcd, not to {component.name!r}",
            f"available: {', '.join(groups)}" if groups else "this cluster has no etcd",
        )

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "reached its quota")
        effects.full.setdefault(fault.targets[0], []).append(window)


class Remove(RaftMemberFaultKind):
    """A running member is removed from its Raft group, and does not count towards quorum until it rejoins.

    In a group of three, both remaining members are then required. A learner that is never promoted has the same
    effect.
    """

    name = "remove"
    description = "{target} is removed from the member list"
    engines = ("etcd", "hashicorp")

    def check_arguments(self, fault: FaultArguments, topology: Topology) -> Iterator[FaultProblem]:
        if fault.machine:
            yield from super().check_arguments(fault, topology)
        else:
            yield "'remove' needs the member to remove from the Raft group", "add machine: MACHINE"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        (member,) = self.select_members(fault, topology)
        effects.removed.setdefault(member, []).append(self.window(fault, "was removed from the member list"))


class AddVoter(RaftMemberFaultKind):
    """etcd gains a voter that never runs, such as one that was added but not started, or a stale entry.

    It raises the quorum, so a cluster of three running members then needs all three.
    """

    name = "add-voter"
    description = "{component} gains a voter that never starts"
    keys = ("for",)
    engines = ("etcd",)

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        cause = f"added as a voter at {humanize_duration(fault.at)} but never started"
        effects.dead_voters.setdefault(fault.targets[0], []).append((fault.at, fault.until, cause))


class Seal(RaftMemberFaultKind):
    """A running Vault server is sealed. It neither votes nor serves until operators unseal it.

    This also applies with a KMS, which unseals only at startup
    (https://developer.hashicorp.com/vault/docs/concepts/seal).
    """

    name = "seal"
    description = "{target} is sealed"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        for member in self.select_members(fault, topology):
            effects.sealed.setdefault(member, []).append(self.window(fault, "was sealed"))


class BlockAudit(RaftMemberFaultKind):
    """Vault cannot write its audit log, usually because a volume is full, and so rejects all requests.

    The pod stays unsealed and keeps voting. An active pod stays active, so Vault is down. A standby shows no
    symptoms until it takes over. Service resumes as soon as space is freed (hashicorp/vault issues 3725 and
    18943).
    """

    name = "block-audit"
    description = "{target} cannot write its audit log"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        for member in self.select_members(fault, topology):
            effects.audit_blocked.setdefault(member, []).append(
                self.window(fault, "stopped writing its audit log")
            )
