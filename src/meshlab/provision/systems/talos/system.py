"""Register the Talos operations, plan steps and verification checks."""

from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.interface import System
from meshlab.provision.systems.talos import (
    cluster_operations,
    configuration,
    disks,
    images,
    installer,
    rebooting,
    verification,
)
from meshlab.provision.systems.talos.maintenance import etcd_recovery, etcd_space, node_health
from meshlab.provision.systems.talos.settings import uses_kubespan
from meshlab.provision.systems.talos.steps import add_talos_removal, add_talos_steps


def _build_expectations(builder: PlanBuilder) -> dict[str, object]:
    return {"version": builder.topology.versions.talos} | (
        {} if uses_kubespan(builder) else {"kubespan": False}
    )


SYSTEM = System(
    "talos",
    operations=(
        configuration.WaitForMaintenanceMode,
        configuration.ApplyConfiguration,
        disks.VolumesReady,
        cluster_operations.ReadyToBootstrap,
        cluster_operations.BootstrapEtcd,
        cluster_operations.WaitForEtcdVoters,
        cluster_operations.RemoveEtcdMember,
        cluster_operations.RejoinEtcd,
        cluster_operations.FetchKubeconfig,
        cluster_operations.WaitForMesh,
        rebooting.RebootMachine,
        rebooting.UpgradeTalos,
        rebooting.StageTalosUpgrade,
        rebooting.ForfeitEtcdLeadership,
        installer.VerifyExtensions,
        images.ImageVersion,
        etcd_recovery.SaveEtcdSnapshot,
        etcd_recovery.WipeEtcdData,
        etcd_recovery.RestoreEtcd,
        etcd_recovery.RestartKubelets,
        etcd_space.DefragmentEtcd,
        etcd_space.DisarmEtcdAlarm,
        node_health.WaitForClockSync,
        node_health.WipeEphemeral,
    ),
    bring_up=add_talos_steps,
    removal=add_talos_removal,
    checks=verification.CHECKS,
    build_expectations=_build_expectations,
)
