"""Register the Kubernetes operations, plan steps and verification checks."""

from __future__ import annotations

from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.interface import System
from meshlab.provision.systems.kubernetes import (
    ca_rollout,
    draining,
    load_balancers,
    objects,
    readiness,
    restarts,
    secrets,
    upgrading,
    verification,
    waits,
)
from meshlab.provision.systems.kubernetes.steps import add_kubernetes_removal, add_kubernetes_steps


def _build_expectations(builder: PlanBuilder) -> dict[str, str]:
    return {"version": builder.topology.versions.kubernetes}


SYSTEM = System(
    "kubernetes",
    operations=(
        *waits.OPERATIONS,
        *objects.OPERATIONS,
        *secrets.OPERATIONS,
        *load_balancers.OPERATIONS,
        *draining.OPERATIONS,
        *readiness.OPERATIONS,
        *restarts.OPERATIONS,
        *upgrading.OPERATIONS,
        *ca_rollout.OPERATIONS,
    ),
    bring_up=add_kubernetes_steps,
    removal=add_kubernetes_removal,
    checks=verification.CHECKS,
    build_expectations=_build_expectations,
    check_permissions=lambda _: verification.get_permissions(),
)
