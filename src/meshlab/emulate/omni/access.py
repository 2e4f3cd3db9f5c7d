"""Role-based authorization in the Omni emulator: the minimum role that each API call requires.

Source: siderolabs/omni v1.10.4, ``runtime/omni/state_access.go``, ``runtime/omni/virtual/state.go``,
``grpc/management.go``, ``grpc/serviceaccount.go`` and ``grpc/router/talos_backend.go``. No access policies.
From v1.14.0, an Operator manages join tokens (``internal/pkg/authz``).
"""

from collections.abc import Mapping
from typing import Any

from meshlab.emulate.talos.api import roles as talos_roles
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.live.omni import resources as types
from meshlab.review.compatibility import Version

_MANAGEMENT_METHOD_ROLES = {
    "ValidateConfig": "None",
    "Talosconfig": "Reader",
    "MachineLogs": "Reader",
    "GetMachineJoinConfig": "Reader",
    "Kubeconfig": "Operator",
}
"""Service accounts and the audit log need Admin."""
_TYPES_READABLE_BY_ANY_ROLE = {
    kind.name
    for kind in (
        types.SYS_VERSION,
        types.TALOS_VERSION,
        types.TALOS_EXTENSIONS,
        types.CURRENT_USER,
        types.PERMISSIONS,
    )
}
_PERMISSIONS = {
    "Reader": ("can_read_clusters", "can_read_machines", "can_read_join_tokens"),
    "Operator": ("can_create_clusters", "can_remove_machines", "can_access_maintenance_nodes"),
    "Admin": ("can_manage_users",),
}


def authorize(
    role: str, path: str, request: Any, metadata: Mapping[str, list[str]], release: Version
) -> None:
    """Raise a ``PERMISSION_DENIED`` fault unless the role may make the call."""
    _, service, method = path.split("/")
    if method == "CreateJoinToken":
        required_role = _get_join_token_role(release)
    elif service == "management.ManagementService":
        required_role = (
            role
            if (method, role) == ("ReadAuditLog", "Auditor")
            else _MANAGEMENT_METHOD_ROLES.get(method, "Admin")
        )
    elif service != "cosi.resource.State" or metadata.get("runtime") == ["Talos"]:
        is_read_only = (
            talos_roles.may_call(path, frozenset({talos_roles.READER})) and method != "BlockDeviceWipe"
        )
        required_role = (
            "Reader" if is_read_only and (metadata.get("cluster") or metadata.get("context")) else "Operator"
        )
    elif method in ("Get", "List", "Watch"):
        required_role = "None" if request.type in _TYPES_READABLE_BY_ANY_ROLE else "Reader"
    else:
        required_role = "Operator"
    if not _is_role_sufficient(role, required_role):
        raise TalosRpcError("PERMISSION_DENIED", f'unauthorized: insufficient role: "{role}"')


def build_permissions(role: str, release: Version) -> Any:
    """Return the ``Permissions`` spec that a caller with this role sees."""
    permissions = {
        name: _is_role_sufficient(role, required_role)
        for required_role, names in _PERMISSIONS.items()
        for name in names
    }
    permissions["can_manage_join_tokens"] = _is_role_sufficient(role, _get_join_token_role(release))
    return types.PERMISSIONS.spec_class(**permissions, can_read_audit_log=role in ("Auditor", "Admin"))


def _get_join_token_role(release: Version) -> str:
    return "Operator" if release >= (1, 14) else "Admin"


def _is_role_sufficient(role: str, required_role: str) -> bool:
    return types.ROLES.index(role) >= types.ROLES.index(required_role)
