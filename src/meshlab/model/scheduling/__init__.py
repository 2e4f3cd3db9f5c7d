"""Pod placement by the rules of kube-scheduler, and the N+1 analysis built on it. Start with `placement`."""

from __future__ import annotations

from meshlab.model.scheduling.nodes import allocatable
from meshlab.model.scheduling.placement import Move, Pending, Placement, place
from meshlab.model.scheduling.redundancy import Loss, iter_losses, n_plus_one, survives

__all__ = [
    "Loss",
    "Move",
    "Pending",
    "Placement",
    "allocatable",
    "iter_losses",
    "n_plus_one",
    "place",
    "survives",
]
