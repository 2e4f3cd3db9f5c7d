"""Determine a machine's health from what EC2, Talos, Kubernetes and Omni each report in a snapshot."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from meshlab.api.live.addresses import get_addresses
from meshlab.api.live.inventory import Inventory
from meshlab.base.parsing.coercion import as_string, as_strings
from meshlab.model import Machine, State

UNKNOWN = "unknown"
NOT_BUILT = State.NOT_BUILT.value
"""The state of a component that no bring-up has created yet."""
SERVING_STATES = ("up", "degraded")


class HealthReading(NamedTuple):
    """A value of `State` or ``unknown``, with the systems that reported it and their details."""

    state: str
    source: str
    detail: str

    @property
    def failed(self) -> bool:
        """Whether it is known not to be serving."""
        return self.state not in (*SERVING_STATES, UNKNOWN)


def join_distinct(parts: Iterable[str]) -> str:
    """Join the distinct, non-empty parts."""
    return "; ".join(dict.fromkeys(filter(None, parts)))


def collect_machine_readings(inventory: Inventory, machine: Machine) -> dict[str, HealthReading]:
    """Return a machine's state according to each system that applies to it."""
    # Each `_assess_*` function returns (state, detail).
    state_by_system = {"aws": _assess_ec2(inventory, machine)} if machine.name in inventory.regions else {}
    state_by_system |= {
        "talos": _assess_talos(inventory, machine),
        "kubernetes": _assess_node(inventory, machine),
    }
    if inventory.topology.orchestrator is not None or "omni" in inventory.contacted_systems:
        state_by_system["omni"] = _assess_omni(inventory, machine)
    return {
        system: HealthReading(state, system, detail) for system, (state, detail) in state_by_system.items()
    }


def assess_machine(inventory: Inventory, machine: Machine) -> HealthReading:
    """Combine the readings of a machine.

    A NotReady node has failed, even while Talos runs. A stopped instance outranks the Node condition, which lags by
    the node monitor grace period. A running instance does not replace a Node that should have been read.
    """
    readings = collect_machine_readings(inventory, machine)
    known_states = {system: reading.state for system, reading in readings.items() if reading.state != UNKNOWN}
    ec2_state = known_states.get("aws")
    talos_state = known_states.get("talos")
    node_state = known_states.get("kubernetes")
    if talos_state in SERVING_STATES and node_state == "down":
        state = "down"
    elif talos_state and talos_state != "unreachable":
        state = talos_state
    elif ec2_state and ec2_state != "up":
        state = ec2_state
    elif talos_state == "unreachable" and node_state == "up":
        state = "degraded"
    elif node_state or talos_state or "kubernetes" in inventory.contacted_systems:
        state = node_state or talos_state or UNKNOWN
    else:
        state = known_states.get("omni") or ec2_state or UNKNOWN
    detail = _join_details(inventory, machine, readings, is_known=bool(known_states))
    return HealthReading(state, source=", ".join(known_states), detail=detail)


def is_unresponsive(inventory: Inventory, name: str) -> bool:
    """Return whether a machine's Talos API is unreachable. Its Node and pods stay Ready for a while if it has died."""
    return _assess_talos(inventory, inventory.topology.machine(name))[0] == "unreachable"


def _join_details(
    inventory: Inventory, machine: Machine, readings: Mapping[str, HealthReading], *, is_known: bool
) -> str:
    """Join what the contacted systems report, failures first. A machine `is_known` if any system has its state."""
    contacted_readings = [
        reading for system, reading in readings.items() if system in inventory.contacted_systems
    ]
    relevant_readings = [
        reading
        for reading in contacted_readings
        if reading.source != "omni" or not is_known or inventory.find_omni_machine(machine)
    ]
    sorted_readings = sorted(
        relevant_readings or readings.values(),
        key=lambda reading: (reading.state == UNKNOWN, reading.state == "up"),
    )
    return join_distinct(reading.detail for reading in sorted_readings)


def _assess_ec2(inventory: Inventory, machine: Machine) -> tuple[str, str]:
    instances = inventory.find_instances(machine)
    if instances is None:
        reason = inventory.explain_unread("EC2Instance", inventory.regions[machine.name])
        if reason:
            return UNKNOWN, reason
        if not get_addresses(machine):
            return UNKNOWN, "cannot look up the EC2 instance: the spec states no address for this machine"
        return (
            UNKNOWN,
            f"the EC2 instance at {machine.address} may belong to another network: set the site's `vpc-id`",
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
        peer_records = (inventory.talos.get(peer.name) for peer in peers)
        any_peer_responds = any(
            peer_record and not peer_record.status.get("no_response") for peer_record in peer_records
        )
        return "unreachable" if any_peer_responds else UNKNOWN, f"no response from the Talos API: {error}"
    stage = as_string(record.status.get("stage")) or UNKNOWN
    if stage == UNKNOWN:
        return UNKNOWN, "the Talos stage was not reported"
    unmet_conditions = as_strings(record.status.get("unmet"))
    detail = f"Talos {stage}" + (f", waiting for {', '.join(unmet_conditions)}" if unmet_conditions else "")
    if stage == "running":
        return "up" if record.health.state == "up" else "degraded", detail
    return "down" if stage in ("shutting down", "resetting", "maintenance") else "booting", detail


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
