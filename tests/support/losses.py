"""The table of single losses as a whole, and its verdict."""

from __future__ import annotations

from collections.abc import Sequence

from meshlab.model.scheduling.compiled import Scale
from meshlab.model.scheduling.redundancy import DOMAINS, Loss, iter_losses
from meshlab.model.topology import Topology


def n_plus_one(topology: Topology, domains: Sequence[str] = DOMAINS, scale: Scale = 1.0) -> tuple[Loss, ...]:
    """Return the rows of `iter_losses`."""
    return tuple(iter_losses(topology, domains, scale))


def survives(
    topology: Topology, domains: Sequence[str] = DOMAINS, scale: Scale = 1.0, *, capacity_only: bool = False
) -> bool | None:
    """Return whether the cluster survives every single loss, or None if that is unknown. Stops at the first failure.

    The parameters are those of `iter_losses`; `capacity_only` tests `Loss.has_capacity` instead of `Loss.survives`.
    """
    verdict: bool | None = True
    for loss in iter_losses(topology, domains, scale):
        result = loss.has_capacity if capacity_only else loss.survives
        if result is False:
            return False
        if result is None:
            verdict = None
    return verdict
