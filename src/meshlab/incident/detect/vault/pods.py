"""Vault's servers, by the names that people have for them."""

from __future__ import annotations

import re

from meshlab.incident.detect.interface import Evidence
from meshlab.incident.store.rows import Row

_POD = re.compile(r"(?:[a-z\d]+-)*(?:vault|openbao|bao)(?:-[a-z]+)*-\d+")


def called(evidence: Evidence, component: str) -> str:
    """Gives a server as people call it: by its pod, and by its machine where that is known."""
    also = pod(evidence, component)
    return f"{also} (on {component})" if also else component


def pod(evidence: Evidence, machine: str) -> str:
    """Gives the pod of Vault that stands on a machine; nothing where the evidence does not say it."""
    return next((name for name in evidence.machines.get(machine, ()) if _POD.fullmatch(name)), "")


def is_pod(name: str) -> bool:
    """Return whether a name is that of a Vault or OpenBao pod."""
    return _POD.fullmatch(name) is not None


def said(evidence: Evidence, *kinds: str) -> list[Row]:
    """Gives what Vault itself said of some kinds and when."""
    return [row for row in evidence.of(*kinds, by="vault") if row.dated]


def peer(evidence: Evidence, row: Row) -> str:
    """Gives the other server that a line is about; nothing where it names none."""
    name = row.keys.get("server") or row.keys.get("address")
    return evidence.name(name) if name else ""
