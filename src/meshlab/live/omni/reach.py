"""Find a target's Omni service account, and build a probe of Omni's availability."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING

from meshlab.live.clients import not_bound
from meshlab.live.errors import NoWay
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.model.parsing import read_text

if TYPE_CHECKING:
    from meshlab.live.target import Target

KEY_FILE = "omni-service-account"
"""The file in an emulated target's directory that holds its OMNI_SERVICE_ACCOUNT_KEY value."""
VARIABLE = "OMNI_SERVICE_ACCOUNT_KEY"


def account_of(target: Target) -> ServiceAccount | None:
    """Return the service account from the bound client, the emulator or the environment, if any."""
    if target.clients is not None:  # never the environment's, even if Omni is not bound
        bound = target.clients.omni
        return bound if bound is None or isinstance(bound, ServiceAccount) else bound.account
    path = target.directory / KEY_FILE
    if not target.real and path.exists():
        return ServiceAccount.from_environment_value(Secret(read_text(path), name=VARIABLE))
    value = os.environ.get(VARIABLE)
    return ServiceAccount.from_environment_value(Secret(value, name=VARIABLE)) if value else None


def account_for(target: Target) -> ServiceAccount:
    """Return the target's service account, or raise `NoRouteError` if it has none."""
    account = account_of(target)
    if account is None and target.clients is not None:
        raise NoWay(not_bound("omni"))
    if account is None:
        raise NoWay(f"no Omni credentials: set {VARIABLE} to a service account key")
    return account


def management_call(target: Target) -> Callable[[], object] | None:
    """Return a function that lists Omni's machines, or None without an endpoint or account."""
    account = account_of(target) if target.omni_endpoint else None
    if account is None:
        return None

    def probe() -> object:
        from meshlab.live.omni.client import OmniClient

        with OmniClient(target.omni_endpoint, account, timeout_s=3.0) as client:
            return client.machines()

    return probe
