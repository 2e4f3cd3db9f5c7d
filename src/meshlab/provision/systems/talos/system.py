"""Register the Talos operations, plan steps and verification checks."""

from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.interface import System
from meshlab.provision.systems.talos import (
    cluster_operations,
    configuration,
    disks,
    images,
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
        *configuration.OPERATIONS,
        *disks.OPERATIONS,
        *cluster_operations.OPERATIONS,
        *rebooting.OPERATIONS,
        *images.OPERATIONS,
        *etcd_recovery.OPERATIONS,
        *etcd_space.OPERATIONS,
        *node_health.OPERATIONS,
    ),
    bring_up=add_talos_steps,
    removal=add_talos_removal,
    checks=verification.CHECKS,
    build_expectations=_build_expectations,
)
