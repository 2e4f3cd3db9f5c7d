"""Look up the operation that implements a plan step."""

from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.systems import backups, verify, workloads
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.table import SYSTEMS

OPERATIONS: dict[str, type[Operation]] = {
    operation.name: operation
    for system in (*SYSTEMS, backups.SYSTEM, verify.SYSTEM, workloads.SYSTEM)
    for operation in system.operations
}
"""Operation classes by the name that plan steps use."""


def create_operation(step: Step) -> Operation:
    """Instantiate a step's operation, or raise `StepFailed` if this version of meshlab does not have it."""
    if step.operation not in OPERATIONS:
        raise StepFailed(f"this version of meshlab does not support the plan's operation {step.operation!r}")
    return OPERATIONS[step.operation].from_step(step)
