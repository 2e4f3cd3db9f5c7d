"""Register the AWS operations, plan steps and verification checks."""

from __future__ import annotations

from typing import Any

from meshlab.provision.plan.draft import Draft
from meshlab.provision.systems.aws import claims
from meshlab.provision.systems.aws.steps import OPERATIONS, aws_gone, aws_removal, aws_steps
from meshlab.provision.systems.interface import System


def _claimed(draft: Draft) -> Any:
    return [machine.name for machine in draft.cloud]


SYSTEM = System(
    "aws",
    operations=tuple(OPERATIONS.values()),
    bring_up=aws_steps,
    removal=aws_removal,
    gone=aws_gone,
    claims=claims.CLAIMS,
    claimed=_claimed,
)
