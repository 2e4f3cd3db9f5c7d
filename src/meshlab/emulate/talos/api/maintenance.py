"""Restrict the API of an emulated Talos 1.12 machine in maintenance mode, before it has a configuration.

That release uses a separate server with few methods. Source: Talos v1.12.11, internal/app/maintenance/server.go.
"""

from meshlab.emulate.talos.api.errors import TalosRpcError

SERVICES = ("machine.MachineService", "storage.StorageService", "cosi.resource.State")
SIDEROLINK_ONLY_METHODS = ("Version", "Upgrade", "Reset", "MetaWrite", "MetaDelete")
"""Always rejected, because SideroLink calls do not pass through this check."""
APPLY_MODES = ("AUTO", "REBOOT", "TRY")


def check_method(service: str, method: str) -> None:
    """Raise `TalosRpcError` unless the maintenance server implements the method."""
    if service not in SERVICES:
        raise TalosRpcError("UNIMPLEMENTED", f"unknown service {service}")
    if method in SIDEROLINK_ONLY_METHODS:
        raise TalosRpcError("UNIMPLEMENTED", "API is not implemented in maintenance mode")
    if service == SERVICES[0] and method != "ApplyConfiguration":
        raise TalosRpcError("UNIMPLEMENTED", f"method {method} not implemented")


def check_apply_mode(mode: str) -> None:
    """Raise `TalosRpcError` unless the maintenance server supports the apply mode."""
    if mode not in APPLY_MODES:
        flag_value = mode.lower().replace("_", "-")
        raise TalosRpcError(
            "UNIMPLEMENTED", f"apply configuration --mode='{flag_value}' is not supported in maintenance mode"
        )
