"""Re-exports `PlanRequest`, which the `plan`, `apply` and `destroy` commands share with the Python API."""

from meshlab.provision.request import PlanRequest, RecoverySystem

__all__ = ["PlanRequest", "RecoverySystem"]
