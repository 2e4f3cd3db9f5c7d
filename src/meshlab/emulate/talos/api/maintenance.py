"""What the small server of Talos 1.12's maintenance mode refuses (v1.12.11 internal/app/maintenance/server.go)."""

from __future__ import annotations

from meshlab.emulate.talos.api.errors import Fault

SERVICES = ("machine.MachineService", "storage.StorageService", "cosi.resource.State")
FOR_ADMINISTRATORS = ("Version", "Upgrade", "Reset", "MetaWrite", "MetaDelete")
"""Answered over SideroLink only; nobody comes that way here."""
MODES = ("AUTO", "REBOOT", "TRY")
"""Ways of applying a configuration that it takes."""


def admit(service: str, method: str) -> None:
    """Let a call pass that such a machine answers.

    Raises
    ------
    Fault
        It does not.
    """
    if service not in SERVICES:
        raise Fault("UNIMPLEMENTED", f"unknown service {service}")
    if method in FOR_ADMINISTRATORS:
        raise Fault("UNIMPLEMENTED", "API is not implemented in maintenance mode")
    if service == SERVICES[0] and method != "ApplyConfiguration":
        raise Fault("UNIMPLEMENTED", f"method {method} not implemented")


def admit_mode(mode: str) -> None:
    """Let a way of applying a configuration pass that such a machine knows.

    Raises
    ------
    Fault
        It does not.
    """
    if mode not in MODES:
        word = mode.lower().replace("_", "-")
        raise Fault(
            "UNIMPLEMENTED", f"apply configuration --mode='{word}' is not supported in maintenance mode"
        )
