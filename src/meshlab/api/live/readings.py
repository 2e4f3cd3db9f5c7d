"""The state of a machine according to each system, and combined."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from meshlab.api.live.inventory import Inventory, ready_condition
from meshlab.model import Machine

UNKNOWN = "unknown"
SERVING = ("up", "degraded")


class Reading(NamedTuple):
    """A value of `State` or ``unknown``, the systems it is based on, and what they reported."""

    state: str
    source: str
    detail: str

    @property
    def failed(self) -> bool:
        """Whether it is known not to be serving."""
        return self.state not in (*SERVING, UNKNOWN)


def joined(parts: Iterable[str], separator: str = "; ") -> str:
    """Join the distinct, non-empty parts."""
    return separator.join(dict.fromkeys(filter(None, parts)))


def machine_readings(inventory: Inventory, machine: Machine) -> dict[str, Reading]:
    """Return what each system that applies to a machine reports about it."""
    found = {"aws": _ec2(inventory, machine)} if machine.name in inventory.regions else {}
    found |= {"talos": _talos(inventory, machine), "kubernetes": _node(inventory, machine)}
    if inventory.topology.orchestrator is not None:
        found["omni"] = _omni(inventory, machine)
    return {system: Reading(state, system, detail) for system, (state, detail) in found.items()}


def machine_state(inventory: Inventory, machine: Machine) -> Reading:
    """Combine the readings of a machine.

    An answer from Talos proves that it runs. A stopped instance outranks the Node condition, which lags by the
    node monitor grace period.
    """
    readings = machine_readings(inventory, machine)
    known = {system: one.state for system, one in readings.items() if one.state != UNKNOWN}
    ec2, talos, node = known.get("aws"), known.get("talos"), known.get("kubernetes")
    if talos and talos != "unreachable":
        state = "degraded" if talos == "up" and node in ("down", "degraded") else talos
    elif ec2 and ec2 != "up":
        state = ec2
    elif talos and node == "up":
        state = "degraded"
    else:
        state = node or talos or known.get("omni") or ec2 or UNKNOWN
    asked = [one for system, one in readings.items() if (system,) not in inventory.survey.errors]
    shown = [one for one in asked if one.source != "omni" or not known or inventory.in_omni(machine)]
    details = sorted(shown or readings.values(), key=lambda one: (one.state == UNKNOWN, one.state == "up"))
    return Reading(state, ", ".join(known), joined(one.detail for one in details))


def _ec2(inventory: Inventory, machine: Machine) -> tuple[str, str]:
    found = inventory.instances(machine)
    if found is None:
        why = inventory.survey.why("aws", "instances", inventory.regions[machine.name])
        return UNKNOWN, why or "cannot look up the EC2 instance: the spec states no address for this machine"
    if len(found) != 1:
        return UNKNOWN, f"{len(found) or 'no'} EC2 instances have the address {machine.address}"
    state = found[0]["State"]["Name"]
    return {"running": "up", "pending": "booting"}.get(
        state, "down"
    ), f"EC2 {state} ({found[0]['InstanceId']})"


def _talos(inventory: Inventory, machine: Machine) -> tuple[str, str]:
    survey = inventory.survey
    found = survey.get("talos", "machine status", machine.name)
    if found is None:
        return UNKNOWN, survey.why("talos", "machine status", machine.name)
    if found.no_response:
        # Silence counts only if the same path works for a comparable machine; firewalls often differ by role.
        peers = (m for m in inventory.topology.machines if (m.site, m.role) == (machine.site, machine.role))
        answers = (survey.get("talos", "machine status", peer.name) for peer in peers)
        path_works = any(answer is not None and not answer.no_response for answer in answers)
        return (
            "unreachable" if path_works else UNKNOWN,
            f"no response from the Talos API: {found.no_response}",
        )
    detail = f"Talos {found.stage}" + (f", waiting for {', '.join(found.unmet)}" if found.unmet else "")
    if found.stage == "running":
        return "degraded" if found.unmet else "up", detail
    states = {"shutting down": "down", "resetting": "down", "maintenance": "down", UNKNOWN: UNKNOWN}
    return states.get(found.stage, "booting"), detail


def _node(inventory: Inventory, machine: Machine) -> tuple[str, str]:
    node = inventory.nodes.get(machine.name)
    if node is None:
        return UNKNOWN, inventory.survey.why("kubernetes", "nodes") or "no Node has this name or address"
    name, ready = node["metadata"]["name"], ready_condition(node)
    state, condition = {
        "True": ("up", "Ready"),
        "False": ("degraded", f"NotReady ({ready.get('reason') or 'no reason given'})"),
        "Unknown": ("down", "NotReady (kubelet stopped posting status)"),
    }.get(ready.get("status", ""), (UNKNOWN, "has no Ready condition"))
    cordoned = ", cordoned" if node.get("spec", {}).get("unschedulable") else ""
    return state, f"Node {'' if name == machine.name else f'{name} '}{condition}{cordoned}"


def _omni(inventory: Inventory, machine: Machine) -> tuple[str, str]:
    found = inventory.in_omni(machine)
    if found is None:
        return UNKNOWN, inventory.survey.why("omni", "machines") or "not registered in Omni"
    if not found.connected:  # it may be running and have lost only its link to Omni
        return UNKNOWN, "disconnected from Omni"
    return ("up", "connected to Omni") if found.cluster else (UNKNOWN, "connected to Omni, in no cluster")
