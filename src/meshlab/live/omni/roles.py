"""Check the role of the Omni service account."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.live.checks import CheckResult
from meshlab.live.omni import resources as types
from meshlab.review.compatibility import parse_version

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient

_PURPOSES = {"Operator": "change clusters and machines", "Admin": "create a join token"}
_OPERATOR_CREATES_TOKENS_SINCE = (1, 14)
_ROLE_REQUIRED_SINCE = (1, 15)
"""Earlier releases ignore `--role` without `--use-user-role=false`, which this one removed (Omni discussion 3936)."""


def format_account_command(role: str, omni_version: str = "") -> str:
    """Return the command that creates a service account on this release of Omni, or else on the newest."""
    command = "omnictl serviceaccount create NAME"
    version = parse_version(omni_version)
    if version and version < _ROLE_REQUIRED_SINCE:
        command += " --use-user-role=false"
    return f"{command} --role {role}"


def read_omni_version(client: OmniClient) -> str:
    return str(client.get(types.SYS_VERSION, "current").spec.backend_version)


def check_role(client: OmniClient, *, creates_token: bool = False) -> CheckResult:
    """Compare the account's role with the one that a run needs.

    Operator suffices, except for ``CreateJoinToken`` before Omni 1.14. The role is read from ``CurrentUsers``,
    because ``Permissions`` has no ``can_manage_join_tokens`` in Omni 1.6.
    """
    omni_version = read_omni_version(client)
    needs_admin = creates_token and parse_version(omni_version) < _OPERATOR_CREATES_TOKENS_SINCE
    required_role = "Admin" if needs_admin else "Operator"
    role = client.get(types.CURRENT_USER, "current").spec.role
    detail = f"the Omni service account has the role {role}"
    if role in types.ROLES[types.ROLES.index(required_role) :]:
        return CheckResult("omni.role", "pass", detail)
    # Below Operator, this permission means that an access policy exists, which may grant more for one cluster.
    is_inconclusive = role not in types.ROLES or (
        required_role == "Operator" and client.get(types.PERMISSIONS, "permissions").spec.can_create_clusters
    )
    return CheckResult(
        "omni.role",
        "unknown" if is_inconclusive else "fail",
        f"{detail}, but needs {required_role} to {_PURPOSES[required_role]}",
        f"set OMNI_SERVICE_ACCOUNT_KEY to the key from `{format_account_command(required_role, omni_version)}`",
    )
