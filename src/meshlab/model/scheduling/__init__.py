"""Pod placement by the rules of kube-scheduler, and the N+1 analysis built on it. Start with `placement`."""

from meshlab.model.scheduling.nodes import allocatable
from meshlab.model.scheduling.placement import Pending, Placement, place
from meshlab.model.scheduling.redundancy import Loss, iter_losses

__all__ = [
    "Loss",
    "Pending",
    "Placement",
    "allocatable",
    "iter_losses",
    "place",
]
