"""The chain nodes: what its steps do, its part of the plans, how long they take, what is proven of it."""

from __future__ import annotations

from typing import Any

from meshlab.provision.plan.draft import Draft
from meshlab.provision.systems.chains import claims, engine, operations
from meshlab.provision.systems.chains.pods import names
from meshlab.provision.systems.chains.steps import chain_steps
from meshlab.provision.systems.interface import System


def _claimed(draft: Draft) -> Any:
    """Gives every chain node with its pod and its machine."""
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
