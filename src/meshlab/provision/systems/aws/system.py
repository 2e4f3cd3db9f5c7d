"""Register the AWS operations, plan steps and verification checks."""

from typing import Any

from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.aws import verification
from meshlab.provision.systems.aws.steps import (
    OPERATIONS,
    add_aws_removal_steps,
    add_aws_steps,
    add_leftover_check,
)
from meshlab.provision.systems.interface import System


def _list_ec2_machines(builder: PlanBuilder) -> Any:
    return [machine.name for machine in builder.cloud_machines]


SYSTEM = System(
    "aws",
    operations=tuple(OPERATIONS.values()),
    bring_up=add_aws_steps,
    removal=add_aws_removal_steps,
    after_removal=add_leftover_check,
    checks=verification.CHECKS,
    build_expectations=_list_ec2_machines,
)
