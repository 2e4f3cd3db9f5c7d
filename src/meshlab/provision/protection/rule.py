"""Decide whether the applications can lose a node now.

An interruption that neither waiting nor a drain could avoid, such as that of a single replica, is allowed: the plan
predicted it. Vault is left to the quorum guard.
"""

from dataclasses import dataclass

from meshlab.model import Topology
from meshlab.model.failover import initial_placement
from meshlab.model.platform.platform import ServingGroup
from meshlab.provision.drain_preview import DrainAction, take_down
from meshlab.provision.protection.applications import (
    count_required_pods,
    is_replicated_and_stateful,
    list_ready_machines,
    list_services,
)


@dataclass(frozen=True)
class Objection:
    """A reason not to take a node down. `lasting` means that waiting will not remove it."""

    subject: str
    reason: str
    lasting: bool = False

    def __str__(self) -> str:
        return f"{self.subject} ({self.reason})"


def find_objections(
    topology: Topology, machine: str, action: DrainAction, *, paces_replicas: bool = True
) -> list[Objection]:
    """Return the applications that are still recovering, or else those with too many replicas on the machine.

    In `topology`, only the Ready pods have a machine. `paces_replicas` is false where Omni does the drain.
    """
    if recovering := find_recovering(topology, machine):
        return recovering
    groups = _list_guarded_groups(topology, machine)
    concentrated = [
        group for group in groups if is_replicated_and_stateful(group) and _count_ready(group, machine) > 1
    ]
    # Where Omni drains, the plan warns instead: the placement will differ by the time that it reaches this machine.
    if not concentrated or not paces_replicas or len(topology.machines) == 1:
        return []
    stopped_by_action = _simulate(topology, machine, action)
    stopped_by_drain = _simulate(topology, machine, "drain") if action == "reboot" else stopped_by_action
    objections = []
    for group in concentrated:
        if group.name not in stopped_by_action:
            continue
        remedy = (
            "they cannot move" if group.name in stopped_by_drain else "--drain would move them one by one"
        )
        reason = (
            f"{_count_ready(group, machine)} of its {group.replicas} replicas are on {machine}, and it needs"
            f" {count_required_pods(topology, group)}; {remedy}"
        )
        objections.append(Objection(group.name, reason, lasting=True))
    return objections


def find_recovering(topology: Topology, machine: str) -> list[Objection]:
    """Return the applications whose other pods must become Ready before a machine may go down."""
    groups = _list_guarded_groups(topology, machine)
    return [objection for group in groups if (objection := _check_recovery(topology, group, machine))]


def _list_guarded_groups(topology: Topology, machine: str) -> list[ServingGroup]:
    return [
        group
        for group in list_services(topology)
        if group.members[0].role != "vault" and _count_ready(group, machine)
    ]


def _simulate(topology: Topology, machine: str, action: DrainAction) -> set[str]:
    """Return the groups that drop below their minimum of Ready pods."""
    _, stopped = take_down(initial_placement(topology).scheduler(), topology, [machine], action)
    return {topology.platform.get_group(name).name for name in stopped}


def _count_ready(group: ServingGroup, machine: str = "") -> int:
    """Count a group's Ready pods, on one machine or on all."""
    nodes = list_ready_machines(group)
    return nodes.count(machine) if machine else len(nodes)


def _check_recovery(topology: Topology, group: ServingGroup, machine: str) -> Objection | None:
    """Object if pods elsewhere are not Ready, and the group cannot spare those on the machine as well."""
    ready = _count_ready(group)
    if ready >= group.replicas:
        return None
    lost = _count_ready(group, machine)
    budget = topology.platform.get_budget(group.members[0])
    if ready - lost < count_required_pods(topology, group):
        can_spare = False
    elif budget is not None:
        can_spare = budget.count_allowed_evictions(group.replicas, ready) >= lost
    else:
        can_spare = not is_replicated_and_stateful(group)
    if can_spare:
        return None
    state = "Ready and in its Service" if group.chain else "Ready"
    return Objection(group.name, f"{ready} of {group.replicas} pods {state}, {lost} of them on {machine}")
