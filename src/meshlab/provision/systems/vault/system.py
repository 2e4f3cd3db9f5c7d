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
        operations.WaitForVaultListening,
        operations.UnsealVault,
        operations.RestartVaultPod,
        operations.WaitForVaultLeader,
        operations.WaitForVaultVoters,
        initialization.SetVaultDataDirectory,
        initialization.InitializeVault,
        configuration.ConfigureAutopilot,
        configuration.EnableAudit,
        configuration.WriteVaultPolicy,
        configuration.EnableKvEngine,
        configuration.KubernetesAuth,
        configuration.RevokeRoot,
        omni_upgrade.KeepUnsealed,
        certificate.ReloadVaultCertificate,
        rekeying.Rekey,
        rollout.UpdateVaultPod,
        rollout.ReplaceStoppedVaultPod,
        seal_migration.FlagSealMigration,
        seal_migration.RestartForSealMigration,
        seal_migration.WaitForSealMigration,
        seal_migration.RelabelKeyShares,
        snapshots.SaveVaultSnapshot,
        snapshots.RestoreVaultSnapshot,
        snapshots.WaitForRestoredVoters,
        snapshots.VerifyVaultRestore,
        scheduled_snapshots.AllowSnapshots,
        scheduled_snapshots.WaitForSnapshots,
    ),
    bring_up=add_vault_steps,
    checks=verification.CHECKS,
    build_expectations=_list_vault_pods,
    check_permissions=verification.get_check_permissions,
)
