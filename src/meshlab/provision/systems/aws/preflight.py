"""The first look at an account: what would stop a bring-up half-way is said before anything is made, all at once."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from meshlab.provision.cluster.records import SETTLED
from meshlab.provision.systems.aws.access.policy import statements
from meshlab.provision.systems.aws.calls import TAG, AwsLook, aws_errors, ours
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Found, Probe, StepFailed

if TYPE_CHECKING:
    from meshlab.live.aws.session import AwsSession, Identity

MAKES = {
    "ec2:CreateVpc": ("create_vpc", "vpc", {"CidrBlock": "10.0.0.0/16"}),
    "ec2:CreateInternetGateway": ("create_internet_gateway", "internet-gateway", {}),
}
"""Calls whose right can be asked for by a dry run while nothing exists yet: who may only read fails at each."""
_NO_DRY_RUN = ("iam:", "kms:", "route53:")


class Preflight(AwsLook):
    """Whose account it is, and whether the zones, the type, its image, the quotas and the rights are there."""

    name = "aws.preflight"
    looks = (
        "servicequotas:GetServiceQuota",
        "ec2:DescribeAvailabilityZones",
        "ec2:DescribeInstanceTypeOfferings",
        "ec2:DescribeInstanceTypes",
        "ec2:DescribeInstances",
        "ec2:DescribeImages",
        "ec2:DescribeAddresses",
    )

    def look(self, context: Context) -> Probe:
        from meshlab.live.aws import compute

        aws, kind = context.connections.aws, str(self.settings["instance_type"])
        with aws_errors(self.step.title):
            identity = aws.identity()
            launches = self._launches(context)
            wrong = [*self._zones(aws, kind, launches, context), *self._addresses(aws, context)]
            if launches:
                wrong += self._cores(aws, context)
            if not _completed(context, "aws/vpc"):  # creating the VPC proved the permissions
                wrong += self._rights(aws, identity, context)
            if wrong:
                raise StepFailed(f"AWS account {identity.account}: {'; '.join(wrong)}")
            architecture = compute.architecture(aws, kind)
            image = compute.talos_image(aws, str(self.settings["talos"]), architecture)
        return Found({"account": identity.account, "image": image.id, "image_name": image.name})

    def _launches(self, context: Context) -> bool:
        """Whether a machine is still to be launched or started: else its type and its cores are there already."""
        there = [one for one in ours(context, "instance") if one.state in ("pending", "running")]
        alike = [one for one in there if one.type == self.settings["instance_type"]]
        return len(alike) != self.settings.get("machines")

    def _zones(self, aws: AwsSession, kind: str, launches: bool, context: Context) -> Iterator[str]:
        """Zones go by their id: a name means another place in another account.

        A zone that already holds our subnet is accepted: the first release created subnets without this check.
        """
        from meshlab.live.aws import compute, network

        here = {zone.name: zone.id for zone in network.zones(aws)}
        offering = compute.zones_offering(aws, kind) if launches else tuple(here)
        for name, wanted in dict(self.settings["zones"]).items():
            if name not in here:
                yield f"zone {name} does not exist in {aws.region}"
            elif wanted and here[name] != wanted and not _completed(context, f"aws/subnet-{name}"):
                called = next((one for one, place in here.items() if place == wanted), "not available")
                yield (
                    f"{name} has zone ID {here[name]}, but the spec has {wanted}, which is {called} in this account."
                    " Zone names differ between accounts: correct the name or remove `zone-id`"
                )
            elif name not in offering:
                yield f"{kind} is not offered in {name}; choose another instance type or zone"

    def _cores(self, aws: AwsSession, context: Context) -> Iterator[str]:
        from meshlab.live.aws import compute

        quota, need = compute.vcpu_quota(aws), float(self.settings["cores"])
        used = compute.vcpus_in_use(aws, but=(TAG, context.cluster))
        if quota < used + need:
            yield (
                f"{need:.0f} standard vCPUs are needed, but other instances use {used:.0f} of the {quota:.0f}"
                " allowed: raise the quota L-1216C47A"
            )

    def _addresses(self, aws: AwsSession, context: Context) -> Iterator[str]:
        from meshlab.live.aws import compute, sweep

        wanted = int(self.settings.get("addresses", 0))
        if not wanted or len(ours(context, "elastic-ip")) >= wanted:
            return
        # Counted in one answer: of two, one may be older than the other, and ours would count twice.
        there, quota = sweep.find_by(aws, "elastic-ip"), compute.address_quota(aws)
        need = wanted - sum(one.tags.get(TAG) == context.cluster for one in there)
        if need > 0 and quota < len(there) + need:
            yield (
                f"{need} more Elastic IPs are needed, but {len(there)} of {quota:.0f} are in use: raise the quota"
                f" {compute.ADDRESS_QUOTA}, or set `elastic-ip: false` in the spec"
            )

    def _rights(self, aws: AwsSession, identity: Identity, context: Context) -> Iterator[str]:
        from meshlab.live.aws.objects import tagged

        tags = {TAG: context.cluster}
        lacking = [
            right
            for right, (call, made, given) in MAKES.items()
            if not aws.allowed("ec2", call, TagSpecifications=tagged(made, tags), **given)
        ]
        lacking += self._simulated(aws, identity, context)
        if lacking:
            yield f"missing IAM permissions: {', '.join(dict.fromkeys(lacking))} (see `meshlab plan --policy`)"

    def _simulated(self, aws: AwsSession, identity: Identity, context: Context) -> list[str]:
        """Gives the rights without a dry run that are sure to lack; none where IAM does not tell these credentials."""
        from meshlab.live.aws import rights
        from meshlab.live.aws.errors import AwsError

        actions = [one for one in self.settings.get("rights", ()) if one.startswith(_NO_DRY_RUN)]
        lacking: list[str] = []
        try:
            who = rights.principal(aws, identity)
            for one in (
                statements(actions, context.cluster, aws.region, self.settings.get("name", "")) if who else ()
            ):
                resource = one.resources[0].replace(":*:", f":{identity.account}:")
                given = {"aws:RequestedRegion": (aws.region,), **one.conditions}
                lacking += rights.refused(aws, who, one.actions, resource, given)
        except AwsError as error:
            if not rights.may_not_ask(error):
                raise
        return lacking


def _completed(context: Context, step: str) -> bool:
    """Whether a step has completed since the cluster was last destroyed."""
    journal = context.journal
    if journal is None:
        return False
    life = journal.life()
    return any(r.life == life and r.kind in SETTLED and r.step == step for r in journal.records())


OPERATIONS = (Preflight,)
