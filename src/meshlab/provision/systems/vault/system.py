"""Register Vault's operations, plan steps and verification checks."""

from typing import Any

from meshlab.provision.manifests.vault import list_pod_names
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.interface import System
from meshlab.provision.systems.vault import (
    certificate,
    configuration,
    initialization,
    omni_upgrade,
    operations,
    rekeying,
    rollout,
    scheduled_snapshots,
    seal_migration,
    snapshots,
    verification,
)
from meshlab.provision.systems.vault.steps import add_vault_steps


def _list_vault_pods(builder: PlanBuilder) -> Any:
    workload = builder.find_vault()
    return list_pod_names(workload.replicas) if workload else []


SYSTEM = System(
    "vault",
    operations=(
        *operations.OPERATIONS,
        *initialization.OPERATIONS,
        *configuration.OPERATIONS,
        *omni_upgrade.OPERATIONS,
        *certificate.OPERATIONS,
        *rekeying.OPERATIONS,
        *rollout.OPERATIONS,
        *seal_migration.OPERATIONS,
        *snapshots.OPERATIONS,
        *scheduled_snapshots.OPERATIONS,
    ),
    bring_up=add_vault_steps,
    checks=verification.CHECKS,
    build_expectations=_list_vault_pods,
    check_permissions=verification.get_check_permissions,
)
