"""Find a target's Omni service account, and build a probe of Omni's availability."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING

from meshlab.base.parsing import read_text
from meshlab.live.clients import describe_unbound
from meshlab.live.errors import NoRouteError
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret

if TYPE_CHECKING:
    from meshlab.live.target import Target

KEY_FILE = "omni-service-account"
"""The file in an emulated target's directory that holds its OMNI_SERVICE_ACCOUNT_KEY value."""
KEY_ENV_VAR = "OMNI_SERVICE_ACCOUNT_KEY"


def find_account(target: Target) -> ServiceAccount | None:
    """Return the service account from the bound client, the emulator or the environment, if any."""
    if target.clients is not None:  # with bound clients, never use the environment's key
        bound_client = target.clients.omni
        return (
            bound_client
            if bound_client is None or isinstance(bound_client, ServiceAccount)
            else bound_client.account
        )
    path = target.directory / KEY_FILE
    if not target.real and path.exists():
        return ServiceAccount.from_environment_value(Secret(read_text(path), name=KEY_ENV_VAR))
    value = os.environ.get(KEY_ENV_VAR)
    return ServiceAccount.from_environment_value(Secret(value, name=KEY_ENV_VAR)) if value else None


def require_account(target: Target) -> ServiceAccount:
    """Return the target's service account, or raise `NoRouteError` if it has none."""
    account = find_account(target)
    if account is None and target.clients is not None:
        raise NoRouteError(describe_unbound("omni"))
    if account is None:
        raise NoRouteError(f"no Omni credentials: set {KEY_ENV_VAR} to a service account key")
    return account


def create_omni_probe(target: Target) -> Callable[[], object] | None:
    """Return a function that lists Omni's machines, or None without an endpoint or account."""
    account = find_account(target) if target.omni_endpoint else None
    if account is None:
        return None

    def probe() -> object:
        from meshlab.live.omni.client import OmniClient

        with OmniClient(target.omni_endpoint, account, timeout_s=3.0) as client:
            return client.machines()

    return probe
