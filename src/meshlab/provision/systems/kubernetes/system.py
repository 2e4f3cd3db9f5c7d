"""Register the Kubernetes operations, plan steps and verification checks."""

from __future__ import annotations

from meshlab.provision.plan.draft import Draft
from meshlab.provision.systems.interface import System
from meshlab.provision.systems.kubernetes import (
    claims,
    draining,
    load_balancers,
    objects,
    readiness,
    renewing,
    secrets,
    upgrading,
    waits,
)
from meshlab.provision.systems.kubernetes.steps import kubernetes_removal, kubernetes_steps


def _claimed(draft: Draft) -> dict[str, str]:
    return {"version": draft.topology.versions.kubernetes}


SYSTEM = System(
    "kubernetes",
    operations=(
        *waits.OPERATIONS,
        *objects.OPERATIONS,
        *secrets.OPERATIONS,
        *load_balancers.OPERATIONS,
        *draining.OPERATIONS,
        *readiness.OPERATIONS,
        *upgrading.OPERATIONS,
        *renewing.OPERATIONS,
    ),
    bring_up=kubernetes_steps,
    removal=kubernetes_removal,
    claims=claims.CLAIMS,
    claimed=_claimed,
    claims_take=lambda _: claims.rights(),
)
