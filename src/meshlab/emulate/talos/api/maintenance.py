"""Restrictions of the separate maintenance server in Talos 1.12 (v1.12.11 internal/app/maintenance/server.go)."""

from __future__ import annotations

from meshlab.emulate.talos.api.errors import Fault

SERVICES = ("machine.MachineService", "storage.StorageService", "cosi.resource.State")
FOR_ADMINISTRATORS = ("Version", "Upgrade", "Reset", "MetaWrite", "MetaDelete")
"""Always rejected, because SideroLink calls do not pass through this check."""
MODES = ("AUTO", "REBOOT", "TRY")


def admit(service: str, method: str) -> None:
    """Raise `TalosRpcError` unless the maintenance server implements the method."""
    if service not in SERVICES:
        raise Fault("UNIMPLEMENTED", f"unknown service {service}")
    if method in FOR_ADMINISTRATORS:
        raise Fault("UNIMPLEMENTED", "API is not implemented in maintenance mode")
    if service == SERVICES[0] and method != "ApplyConfiguration":
        raise Fault("UNIMPLEMENTED", f"method {method} not implemented")


def admit_mode(mode: str) -> None:
    """Raise `TalosRpcError` unless the maintenance server supports the apply mode."""
    if mode not in MODES:
        flag_value = mode.lower().replace("_", "-")
        raise Fault(
            "UNIMPLEMENTED", f"apply configuration --mode='{flag_value}' is not supported in maintenance mode"
        )
