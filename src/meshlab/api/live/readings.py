"""The state of a machine according to each system, and combined."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from meshlab.api.live.inventory import Inventory
from meshlab.model import Machine
from meshlab.model.parsing.coercion import as_string, as_strings

UNKNOWN = "unknown"
SERVING = ("up", "degraded")


class HealthReading(NamedTuple):
    """A value of `State` or ``unknown``, with the systems that reported it and their details."""

    state: str
    source: str
    detail: str

    @property
    def failed(self) -> bool:
        """Whether it is known not to be serving."""
        return self.state not in (*SERVING, UNKNOWN)


def join_distinct(parts: Iterable[str], separator: str = "; ") -> str:
    """Join the distinct, non-empty parts."""
    return separator.join(dict.fromkeys(filter(None, parts)))


def collect_machine_readings(inventory: Inventory, machine: Machine) -> dict[str, HealthReading]:
    """Return a machine's state according to each system that applies to it."""
    by_system = {"aws": _assess_ec2(inventory, machine)} if machine.name in inventory.regions else {}
    by_system |= {"talos": _assess_talos(inventory, machine), "kubernetes": _assess_node(inventory, machine)}
    if inventory.topology.orchestrator is not None or "omni" in inventory.contacted:
        by_system["omni"] = _assess_omni(inventory, machine)
    return {system: HealthReading(state, system, detail) for system, (state, detail) in by_system.items()}


def assess_machine(inventory: Inventory, machine: Machine) -> HealthReading:
    """Combine the readings of a machine.

    A NotReady node has failed, even while Talos runs. A stopped instance outranks the Node condition, which lags by
    the node monitor grace period. A running instance does not replace a Node that should have been read.
    """
    readings = collect_machine_readings(inventory, machine)
    known = {system: reading.state for system, reading in readings.items() if reading.state != UNKNOWN}
    ec2 = known.get("aws")
    talos = known.get("talos")
    node = known.get("kubernetes")
    if talos and talos != "unreachable":
        state = "down" if talos in SERVING and node == "down" else talos
    elif ec2 and ec2 != "up":
        state = ec2
    elif talos and node == "up":
        state = "degraded"
    elif node or talos or "kubernetes" in inventory.contacted:
        state = node or talos or UNKNOWN
    else:
        state = known.get("omni") or ec2 or UNKNOWN
    contacted = [reading for system, reading in readings.items() if system in inventory.contacted]
    relevant = [
        reading
        for reading in contacted
        if reading.source != "omni" or not known or inventory.find_omni_machine(machine)
    ]
    details = sorted(
        relevant or readings.values(), key=lambda reading: (reading.state == UNKNOWN, reading.state == "up")
    )
    return HealthReading(state, ", ".join(known), join_distinct(reading.detail for reading in details))


def _assess_ec2(inventory: Inventory, machine: Machine) -> tuple[str, str]:
    instances = inventory.find_instances(machine)
    if instances is None:
        reason = inventory.explain_unread("EC2Instance", inventory.regions[machine.name])
        return (
            UNKNOWN,
            reason or "cannot look up the EC2 instance: the spec states no address for this machine",
        )
    if len(instances) != 1:
        return UNKNOWN, f"{len(instances) or 'no'} EC2 instances have the address {machine.address}"
    phase = as_string(instances[0].status.get("phase"))
    state = {"running": "up", "pending": "booting"}.get(phase, "down")
    return state, f"EC2 {phase} ({instances[0].name})"


def _assess_talos(inventory: Inventory, machine: Machine) -> tuple[str, str]:
    record = inventory.talos.get(machine.name)
    if record is None:
        return UNKNOWN, inventory.explain_unread("TalosMachine", machine.name)
    if error := record.status.get("no_response"):
        # No response counts as a failure only if a comparable machine responds; firewalls often differ by role.
        peers = (m for m in inventory.topology.machines if (m.site, m.role) == (machine.site, machine.role))
        answers = (inventory.talos.get(peer.name) for peer in peers)
        path_works = any(answer and not answer.status.get("no_response") for answer in answers)
        return "unreachable" if path_works else UNKNOWN, f"no response from the Talos API: {error}"
    stage = as_string(record.status.get("stage")) or UNKNOWN
    if stage == UNKNOWN:
        return UNKNOWN, "the Talos stage was not reported"
    unmet = as_strings(record.status.get("unmet"))
    detail = f"Talos {stage}" + (f", waiting for {', '.join(unmet)}" if unmet else "")
    if stage == "running":
        return "up" if record.health.state == "up" else "degraded", detail
    states = {"shutting down": "down", "resetting": "down", "maintenance": "down"}
    return states.get(stage, "booting"), detail


def _assess_node(inventory: Inventory, machine: Machine) -> tuple[str, str]:
    node = inventory.nodes.get(machine.name)
    if node is None:
        return UNKNOWN, inventory.explain_unread("Node") or "no Node has this name or address"
    condition = {
        "Ready": "Ready",
        "NotReady": f"NotReady ({node.condition('Ready').get('reason') or 'no reason given'})",
        "Unknown": "NotReady (kubelet stopped posting status)",
    }.get(node.health.reason, "has no Ready condition")
    name = "" if node.name == machine.name else f"{node.name} "
    cordoned = ", cordoned" if node.get("spec", "unschedulable") else ""
    return node.health.state, f"Node {name}{condition}{cordoned}"


def _assess_omni(inventory: Inventory, machine: Machine) -> tuple[str, str]:
    record = inventory.find_omni_machine(machine)
    if record is None:
        return UNKNOWN, inventory.explain_unread("OmniMachine") or "not registered in Omni"
    if not record.status.get("connected"):  # it may be running and have lost only its link to Omni
        return UNKNOWN, "disconnected from Omni"
    if not record.status.get("cluster"):
        return UNKNOWN, "connected to Omni, in no cluster"
    return "up", "connected to Omni"
