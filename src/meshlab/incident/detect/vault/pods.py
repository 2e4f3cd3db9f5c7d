"""Helpers to name Vault servers by their pods and to select their log rows."""

import re

from meshlab.incident.detect.interface import Evidence
from meshlab.incident.store.rows import EvidenceRow

_POD_PATTERN = re.compile(r"(?:[a-z\d]+-)*(?:vault|openbao|bao)(?:-[a-z]+)*-\d+")


def describe_server(evidence: Evidence, component: str) -> str:
    """Return a name such as ``vault-0 (on master-1)``, or just the component if its pod is unknown."""
    pod_name = find_vault_pod(evidence, component)
    return f"{pod_name} (on {component})" if pod_name else component


def find_vault_pod(evidence: Evidence, machine: str) -> str:
    """Return the name of the Vault pod on a machine, or "" if unknown."""
    return next((name for name in evidence.machines.get(machine, ()) if _POD_PATTERN.fullmatch(name)), "")


def is_vault_pod(name: str) -> bool:
    """Return whether a name is that of a Vault or OpenBao pod."""
    return _POD_PATTERN.fullmatch(name) is not None


def select_vault_rows(evidence: Evidence, *kinds: str, having: str = "") -> list[EvidenceRow]:
    """Return the dated rows that Vault logged, among those of `Evidence.select`."""
    return [row for row in evidence.select(*kinds, by="vault", having=having) if row.dated]


def get_peer(evidence: Evidence, row: EvidenceRow) -> str:
    """Return the peer that a row is about, or ""."""
    name = row.keys.get("server") or row.keys.get("address")
    return evidence.resolve_name(name) if name else ""
