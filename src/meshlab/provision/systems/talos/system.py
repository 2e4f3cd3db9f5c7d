"""Register the Talos operations, plan steps and verification checks."""

from __future__ import annotations

from meshlab.provision.plan.draft import PlanBuilder
from meshlab.provision.systems.interface import System
from meshlab.provision.systems.talos import (
    claims,
    cluster_operations,
    configuration,
    disks,
    images,
    rebooting,
)
from meshlab.provision.systems.talos.maintenance import node_health, recovering, space
from meshlab.provision.systems.talos.steps import add_talos_removal, add_talos_steps


def _build_expectations(draft: PlanBuilder) -> dict[str, str]:
    return {"version": draft.topology.versions.talos}


SYSTEM = System(
    "talos",
    operations=(
        *configuration.OPERATIONS,
        *disks.OPERATIONS,
        *cluster_operations.OPERATIONS,
        *rebooting.OPERATIONS,
        *images.OPERATIONS,
        *recovering.OPERATIONS,
        *space.OPERATIONS,
        *node_health.OPERATIONS,
    ),
    bring_up=add_talos_steps,
    removal=add_talos_removal,
    checks=claims.CHECKS,
    build_expectations=_build_expectations,
)
