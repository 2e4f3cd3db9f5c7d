"""Register the Kubernetes operations, plan steps and verification checks."""

from meshlab.model.firewall.rules import has_peers_behind_flannel
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.interface import System
from meshlab.provision.systems.kubernetes import (
    alert_rules,
    ca_rollout,
    draining,
    flannel,
    load_balancers,
    namespaces,
    objects,
    omni_turns,
    readiness,
    restarts,
    secrets,
    upgrading,
    verification,
    waits,
)
from meshlab.provision.systems.kubernetes.steps import add_kubernetes_removal, add_kubernetes_steps
from meshlab.provision.systems.talos.manifest_sync import format_sync_command


def _build_expectations(builder: PlanBuilder) -> dict[str, str]:
    versions = builder.topology.versions
    expectations = {"version": versions.kubernetes}
    sync_command = format_sync_command(builder.topology, builder.mode)
    if versions.uses_flannel_policies:
        expectations["flannel_sync_command"] = sync_command
    if has_peers_behind_flannel(builder.topology):
        expectations["source_ports_sync_command"] = sync_command
    return expectations


SYSTEM = System(
    "kubernetes",
    operations=(
        waits.ApiReady,
        waits.NodesReady,
        waits.PodNetworkReady,
        waits.PodsRunning,
        objects.ApplyManifest,
        objects.VerifyApiWrites,
        namespaces.StatefulSetClaim,
        namespaces.RemoveEmptyNamespace,
        alert_rules.ApplyAlertRules,
        secrets.VaultTlsSecret,
        secrets.EngineJwt,
        secrets.SolanaIdentity,
        load_balancers.LoadBalancerServices,
        draining.DrainNode,
        draining.UncordonNode,
        draining.NodeObject,
        flannel.SyncFlannel,
        readiness.MachineReady,
        readiness.RecordWorkloads,
        readiness.WorkloadsRecovered,
        restarts.ComponentsRestarted,
        upgrading.UpgradeComponent,
        upgrading.UpgradeKubeProxy,
        omni_turns.UpgradeWorker,
        ca_rollout.RestartSystemPods,
        ca_rollout.WaitForOldCaRemoval,
    ),
    bring_up=add_kubernetes_steps,
    removal=add_kubernetes_removal,
    checks=verification.CHECKS,
    build_expectations=_build_expectations,
    check_permissions=lambda _: verification.get_permissions(),
)
