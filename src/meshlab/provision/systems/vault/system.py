"""Register Vault's operations, plan steps and verification checks."""

from __future__ import annotations

from typing import Any

from meshlab.provision.manifests.vault import pods
from meshlab.provision.plan.draft import Draft
from meshlab.provision.systems.interface import System
from meshlab.provision.systems.vault import (
    certificate,
    claims,
    configuring,
    copying,
    keeping,
    meanwhile,
    operations,
    rekeying,
    resealing,
)
from meshlab.provision.systems.vault.steps import vault_steps


def _claimed(draft: Draft) -> Any:
    workload = draft.vault()
    return pods(workload.replicas) if workload else []


SYSTEM = System(
    "vault",
    operations=(
        *operations.OPERATIONS,
        *configuring.OPERATIONS,
        *meanwhile.OPERATIONS,
        *certificate.OPERATIONS,
        *rekeying.OPERATIONS,
        *resealing.OPERATIONS,
        *copying.OPERATIONS,
        *keeping.OPERATIONS,
    ),
    bring_up=vault_steps,
    claims=claims.CLAIMS,
    claimed=_claimed,
    claims_take=claims.rights,
)
