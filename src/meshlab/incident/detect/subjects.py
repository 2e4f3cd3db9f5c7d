"""Identify the node or pod behind a component, for use in commands."""

import re

from meshlab.incident.detect.interface import Evidence
from meshlab.incident.detect.vault.pods import find_vault_pod, is_vault_pod
from meshlab.incident.parse.names import is_address
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.topology import PLACEHOLDER_ORIGIN

_ROUTABLE_IPV4_PATTERN = re.compile(r"(?!127\.|169\.254\.)\d+(?:\.\d+){3}")
_REPORTERS = ("kernel", "talos", "systemd", "kubectl", "kubernetes", "go")
"""Writers that report the failures of other programs, and log formats that name no program."""


def get_failing_program(row: EvidenceRow) -> str:
    """Return the program whose failure a row reports, or an empty string if the row does not identify it."""
    if program := row.keys.get("container") or (row.actor == "talos" and row.keys.get("service")):
        return str(program)
    if row.actor == "talos" and row.keys.get("controller"):
        return "Talos"
    is_event = "reason" in row.keys and "object" in row.keys
    return "" if is_event or row.actor in _REPORTERS else row.actor


def identify(component: str, evidence: Evidence) -> dict[str, str]:
    """Return ``node``, ``address``, ``pod`` and ``namespace``, if known. A pair is identified by its first end.

    ``address`` is the node's name unless exactly one IPv4 address is known for it.
    """
    name = component.split("--")[0]
    if is_address(name):
        return {"address": name}
    if is_vault_pod(name):
        return _identify_pod(name, evidence)
    machines = evidence.topology.machines if evidence.topology.origin != PLACEHOLDER_ORIGIN else ()
    if name not in evidence.machines and not any(machine.name == name for machine in machines):
        is_pod = name in evidence.namespaces and name not in evidence.topology
        return _identify_pod(name, evidence) if is_pod else {}
    addresses = [
        alias for alias in evidence.machines.get(name, ()) if _ROUTABLE_IPV4_PATTERN.fullmatch(alias)
    ]
    vault_pod = find_vault_pod(evidence, name)
    return {
        "node": name,
        "address": addresses[0] if len(addresses) == 1 else name,
        **(_identify_pod(vault_pod, evidence) if vault_pod else {}),
    }


def _identify_pod(name: str, evidence: Evidence) -> dict[str, str]:
    namespace = evidence.namespaces.get(name)
    return {"pod": name, "namespace": namespace} if namespace else {"pod": name}
