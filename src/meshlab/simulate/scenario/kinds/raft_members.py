"""Faults of etcd and Vault on otherwise healthy machines."""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar

from meshlab.model.components import Component, RaftGroup, Workload
from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.simulate.scenario.kinds.interface import (
    KUBELET,
    Effects,
    FaultKind,
    Given,
    Objection,
    Process,
    called,
)
from meshlab.simulate.scenario.kinds.processes import process_of


class OfMembers(FaultKind):
    """A fault of members of a raft group with one of the `engines`; Vault goes by its group's name or its pods'."""

    keys: ClassVar[tuple[str, ...]] = ("machine", "for")
    engines: ClassVar[tuple[str, ...]] = ("hashicorp",)

    def objection(self, component: Component, topology: Topology) -> Objection | None:
        return self._no_group(component.name, topology)

    def clashes(self, fault: Given, topology: Topology) -> Iterator[Objection]:
        if fault.machine and (objection := self._no_group(fault.targets[0], topology)):
            yield objection

    def members(self, fault: Given, topology: Topology) -> list[Process]:
        """Gives the members that a fault strikes."""
        group, _ = process_of(fault.targets[0], fault.machine, topology)
        machines = (fault.machine,) if fault.machine else topology.raft_group(group).voters
        return [(group, machine) for machine in machines]

    def _no_group(self, name: str, topology: Topology) -> Objection | None:
        found = topology[name] if name != KUBELET else None
        group = topology[found.group] if isinstance(found, Workload) and found.group else found
        if isinstance(group, RaftGroup) and group.engine in self.engines:
            return None
        known = [one.name for one in topology.raft_groups if one.engine in self.engines]
        hint = f"available: {', '.join(known)}" if known else "this cluster has no such Raft group"
        return f"fault {self.name!r} does not apply to {name!r}", hint


class Fill(FaultKind):
    """The database of etcd is over its quota: reads and elections go on, and writes are refused until people mend it."""

    name = "fill"

    def objection(self, component: Component, topology: Topology) -> Objection | None:
        if isinstance(component, RaftGroup) and component.engine == "etcd":
            return None
        groups = [group.name for group in topology.raft_groups if group.engine == "etcd"]
        return (
            f"'fill' (database quota exceeded) applies only to etcd, not to {component.name!r}",
            f"available: {', '.join(groups)}" if groups else "this cluster has no etcd",
        )

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        window = self.window(fault, "reached its quota")
        effects.full.setdefault(fault.targets[0], []).append(window)

    def says(self, fault: Given) -> str:
        return f"{fault.targets[0]} reaches its quota and rejects writes"


class Remove(OfMembers):
    """A member is taken out of its raft group while it runs: it counts for no quorum until it has joined anew.

    So two of three are left, of whom both are needed. A learner that is never promoted is worth as much.
    """

    name = "remove"
    engines = ("etcd", "hashicorp")

    def clashes(self, fault: Given, topology: Topology) -> Iterator[Objection]:
        if fault.machine:
            yield from super().clashes(fault, topology)
        else:
            yield "'remove' needs the member to remove from the Raft group", "add machine: MACHINE"

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        (member,) = self.members(fault, topology)
        effects.removed.setdefault(member, []).append(self.window(fault, "was removed from the member list"))

    def says(self, fault: Given) -> str:
        return f"{called(fault)} is removed from the member list"


class AddVoter(OfMembers):
    """etcd is given a voter that never runs: one that was added and not started, or a removed one that came back.

    It counts for the quorum. Three members that live then need all three.
    """

    name = "add-voter"
    keys = ("for",)
    engines = ("etcd",)

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        why = f"added as a voter at {duration(fault.at)} but never started"
        effects.dead_voters.setdefault(fault.targets[0], []).append((fault.at, fault.until, why))

    def says(self, fault: Given) -> str:
        return f"{fault.targets[0]} gains a voter that never starts"


class Seal(OfMembers):
    """Vault is sealed while it runs: it neither votes nor serves until people unseal it.

    A KMS unseals at a start only, so they are needed with one too (https://developer.hashicorp.com/vault/docs/concepts/seal).
    """

    name = "seal"

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        for member in self.members(fault, topology):
            effects.sealed.setdefault(member, []).append(self.window(fault, "was sealed"))

    def says(self, fault: Given) -> str:
        return f"{called(fault)} is sealed"


class BlockAudit(OfMembers):
    """Vault cannot write its audit log, and answers nothing that it cannot write down: a full volume, as a rule.

    The pod stays unsealed and votes. Where it is the active one it stays that, so nobody serves; of a standby nothing is
    noticed until it takes over. It is over as soon as there is room (hashicorp/vault, issues 3725 and 18943).
    """

    name = "block-audit"

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        for member in self.members(fault, topology):
            effects.mute.setdefault(member, []).append(self.window(fault, "stopped writing its audit log"))

    def says(self, fault: Given) -> str:
        return f"{called(fault)} cannot write its audit log"
