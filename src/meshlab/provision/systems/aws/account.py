"""Keep a cluster in one AWS account and region: anywhere else, all of its resources appear to be deleted."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import SETTLED, Kind
from meshlab.provision.systems.aws.calls import aws_errors
from meshlab.provision.systems.context import Context

PREFLIGHT = "aws/preflight"
_IMAGE_REGION = re.compile(r"-([a-z]{2}(?:-[a-z]+)+-\d+)-\w+$")
_KEY_ARN = re.compile(r"arn:[\w-]+:kms:([\w-]+):(\d+):")


class Location(NamedTuple):
    """An account and a region, which is empty if the journal does not record it."""

    account: str
    region: str

    @classmethod
    def of_preflight(cls, result: Mapping[str, Any]) -> Location:
        """Read a preflight result. Older journals have the region only in the AMI's name."""
        match = _IMAGE_REGION.search(result.get("image_name", ""))
        return cls(result["account"], result.get("region") or (match[1] if match else ""))

    @classmethod
    def of_caller(cls, context: Context) -> Location:
        """Query STS, which needs no permission. Raise `StepFailed` if the call fails."""
        with aws_errors("identifying the AWS account"):
            aws = context.connections.aws
            return cls(aws.identity().account, aws.region)

    def matches(self, caller: Location) -> bool:
        """Return whether the caller works in this location."""
        return self.account == caller.account and self.region in ("", caller.region)

    def __str__(self) -> str:
        return f"account {self.account}" + (f" ({self.region})" if self.region else "")


def recorded_locations(journal: Journal) -> set[Location]:
    """Return where resources may have been created since the last destroy; a preflight alone does not count.

    Older releases could resume a run in another account than its preflight's, so a KMS key's ARN takes precedence.
    """
    life = journal.life()
    by_run: dict[str, Location] = {}
    created: set[tuple[str, str]] = set()
    for row in journal.records():
        if row.life != life or not row.step.startswith("aws/"):
            continue
        if row.step == PREFLIGHT:
            if "account" in row.data:
                by_run[row.run] = Location.of_preflight(row.data)
        elif row.kind in (*SETTLED, Kind.INTENT):
            created.add((row.run, row.step))
            if arn := _KEY_ARN.match(str(row.data.get("arn", ""))):
                by_run[row.run] = Location(arn[2], arn[1])
        elif row.kind is Kind.NEVER_HAPPENED or row.data.get("reaction") in ("stop", "retry"):
            created.discard((row.run, row.step))
    return {by_run[run] for run, _ in created if run in by_run}


def require_same_account(context: Context) -> None:
    """Check the credentials against the journal.

    Raises
    ------
    CannotPlan
        The cluster's resources are in another account or region.
    StepFailed
        The caller's account could not be determined.
    """
    if context.journal and (recorded := recorded_locations(context.journal)):
        caller = Location.of_caller(context)
        if not any(location.matches(caller) for location in recorded):
            raise CannotPlan(
                f"{context.cluster} was created in AWS {' and '.join(map(str, sorted(recorded)))}, but the"
                f" credentials and target select {caller}: correct AWS_PROFILE, or the target's profile and region"
            )
