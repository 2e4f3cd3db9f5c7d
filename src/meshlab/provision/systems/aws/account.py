"""Keep a cluster in one AWS account and region: anywhere else, all of its resources appear to be deleted."""

import re
from typing import NamedTuple

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind
from meshlab.provision.systems.aws.calls import translate_aws_errors
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import AccountResult

PREFLIGHT_STEP_ID = "aws/preflight"
_IMAGE_REGION_PATTERN = re.compile(r"-([a-z]{2}(?:-[a-z]+)+-\d+)-\w+$")
_KEY_ARN_PATTERN = re.compile(r"arn:[\w-]+:kms:(?P<region>[\w-]+):(?P<account>\d+):")


class AwsLocation(NamedTuple):
    """An account and a region, which is empty if the journal does not record it."""

    account: str
    region: str

    @classmethod
    def from_preflight(cls, result: AccountResult) -> AwsLocation:
        """Read a preflight result. Older journals have the region only in the AMI's name."""
        match = _IMAGE_REGION_PATTERN.search(result.image_name)
        return cls(result.account, result.region or (match[1] if match else ""))

    @classmethod
    def from_caller(cls, context: OperationContext) -> AwsLocation:
        """Query STS, which needs no permission. Raise `StepFailed` if the call fails."""
        with translate_aws_errors("identifying the AWS account"):
            aws = context.connections.aws
            return cls(aws.identity().account, aws.region)

    def matches(self, caller: AwsLocation) -> bool:
        """Return whether the caller works in this location."""
        return self.account == caller.account and self.region in ("", caller.region)

    def __str__(self) -> str:
        return f"account {self.account}" + (f" ({self.region})" if self.region else "")


def read_recorded_locations(journal: Journal) -> set[AwsLocation]:
    """Return where resources may have been created since the last destroy; a preflight alone does not count.

    Older releases could resume a run in another account than its preflight's, so a KMS key's ARN takes precedence.
    """
    generation = journal.read_generation()
    location_by_run: dict[str, AwsLocation] = {}
    creating_steps: set[tuple[str, str]] = set()
    for row in journal.records():
        if row.life != generation or not step_ids.AWS.matches(row.step):
            continue
        if row.step == PREFLIGHT_STEP_ID:
            if "account" in row.data:
                location_by_run[row.run] = AwsLocation.from_preflight(AccountResult.from_stored(row.data))
        elif row.kind in (*COMPLETION_KINDS, RecordKind.INTENT):
            creating_steps.add((row.run, row.step))
            if arn := _KEY_ARN_PATTERN.match(str(row.data.get("arn", ""))):
                location_by_run[row.run] = AwsLocation(arn["account"], arn["region"])
        elif row.kind is RecordKind.NEVER_HAPPENED or row.data.get("reaction") in ("stop", "retry"):
            creating_steps.discard((row.run, row.step))  # The attempt is known to have had no effect.
    return {location_by_run[run] for run, _ in creating_steps if run in location_by_run}


def require_spec_region(topology: Topology, target: Target) -> None:
    """Refuse a real target in another region than the spec's, for which every price and delay was computed."""
    if target.real and target.region and topology.aws_region not in ("", target.region):
        raise CannotPlan(
            f"the target {target.name} has the region {target.region}, but the spec's AWS site is in"
            f" {topology.aws_region}: remove `region` from the target, or correct the site's `region`"
        )


def require_same_account(context: OperationContext) -> None:
    """Check the credentials against the journal.

    Raises
    ------
    CannotPlan
        The cluster's resources are in another account or region.
    StepFailed
        The caller's account could not be determined.
    """
    if context.journal and (recorded := read_recorded_locations(context.journal)):
        caller = AwsLocation.from_caller(context)
        if not any(location.matches(caller) for location in recorded):
            raise CannotPlan(
                f"{context.cluster} was created in AWS {' and '.join(map(str, sorted(recorded)))}, but the"
                f" credentials and target select {caller}: correct AWS_PROFILE, or the target's profile and region"
            )
