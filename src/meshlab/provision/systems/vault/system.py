"""Register Vault's operations, plan steps and verification checks."""

from __future__ import annotations

from typing import Any

from meshlab.provision.manifests.vault import list_pod_names
from meshlab.provision.plan.draft import PlanBuilder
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
from meshlab.provision.systems.vault.steps import add_vault_steps


def _list_vault_pods(draft: PlanBuilder) -> Any:
    workload = draft.find_vault()
    return list_pod_names(workload.replicas) if workload else []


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
    bring_up=add_vault_steps,
    checks=claims.CHECKS,
    build_expectations=_list_vault_pods,
    check_permissions=claims.get_check_permissions,
)
