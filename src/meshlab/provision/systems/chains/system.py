"""Register the operations, plan steps and verification checks of the chain nodes."""

from __future__ import annotations

from typing import Any

from meshlab.provision.plan.draft import Draft
from meshlab.provision.systems.chains import claims, engine, operations
from meshlab.provision.systems.chains.pods import names
from meshlab.provision.systems.chains.steps import chain_steps
from meshlab.provision.systems.interface import System


def _claimed(draft: Draft) -> Any:
    """Return the role, pod and machine of every chain node."""
    return [
        {"role": chain.role, "pod": f"{name}-0", "machine": machine}
        for chain in draft.chains()
        for name, machine in names(chain).items()
    ]


SYSTEM = System(
    "chains",
    operations=(*operations.OPERATIONS, *engine.OPERATIONS),
    bring_up=chain_steps,
    claims=claims.CLAIMS,
    claimed=_claimed,
    claims_take=claims.rights,
)
