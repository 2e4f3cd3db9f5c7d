"""Read-only checks of an AWS account, shared by ``meshlab doctor`` and the first step of a bring-up."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.checks import CheckResult
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.state.records import SETTLED
from meshlab.provision.systems.aws.access.permissions import ATTACH_POLICY, check_permissions
from meshlab.provision.systems.aws.access.policy import lease_statement, statements
from meshlab.provision.systems.aws.account import require_same_account
from meshlab.provision.systems.aws.calls import SIGN_IN, TAG, AwsLook, aws_errors, ours
from meshlab.provision.systems.aws.volume import volume_of
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Found, Probe, StepFailed

if TYPE_CHECKING:
    from meshlab.live.aws.objects import Image
    from meshlab.live.aws.session import AwsSession, Identity

_QUOTAS = {
    "vcpus": ("ec2", "L-1216C47A", "standard vCPUs"),
    "addresses": ("ec2", "L-0263D0A3", "Elastic IPs"),
    "vpcs": ("vpc", "L-F678F1CE", "VPCs"),
    "gateways": ("vpc", "L-A4707A72", "internet gateways"),
    "rules": ("vpc", "L-0EA8095F", "security group rules"),
}
"""Service code, quota code and name of each quota that a bring-up can exhaust."""


def aws_checks(context: Context, draft: Draft) -> Iterator[CheckResult]:
    """Check identity, zones, image, quotas and permissions for the bring-up in `draft`, changing nothing.

    Yields nothing without EC2 machines, and only ``aws.identity`` if that does not pass.
    """
    settings = {step.operation: step.settings for step in draft.steps}
    if Preflight.name not in settings:
        return
    account = _Account(context, settings[Preflight.name])
    try:
        who = account.identity
        require_same_account(context)
    except CannotPlan as error:
        problem, _, fix = str(error).rpartition(": ")
        yield CheckResult("aws.identity", "fail", problem, fix)
        return
    except AwsError as error:
        if error.code in SIGN_IN:
            problem, _, fix = SIGN_IN[error.code].partition(": ")
            yield CheckResult("aws.identity", "fail", problem, fix or "correct the profile in the target")
        else:
            sure = error.kind in (ErrorKind.DENIED, ErrorKind.UNREACHABLE)
            fix = "check the AWS credentials and the network path to AWS"
            yield CheckResult("aws.identity", "fail" if sure else "unknown", str(error), fix)
        return
    yield CheckResult("aws.identity", "pass", f"{who.arn} in {account.aws.region}")
    checks = account.checks() | {
        "aws.quota.rules": partial(account.rules, settings["aws.security-group"]),
        "aws.rights": partial(account.rights, settings["aws.launch-template"]),
    }
    for name, check in checks.items():
        try:
            yield check()
        except AwsError as error:
            if error.kind is ErrorKind.DENIED:
                yield CheckResult(name, "fail", str(error), ATTACH_POLICY)
            else:
                yield CheckResult(name, "unknown", str(error), "run the check again")


class Preflight(AwsLook):
    """Stop a bring-up before it creates anything if an account check fails, and resolve the AMI.

    Permissions are left to `aws_checks`, where the user can skip a false denial.
    """

    name = "aws.preflight"
    looks = (
        "servicequotas:GetServiceQuota",
        "ec2:DescribeAvailabilityZones",
        "ec2:DescribeInstanceTypeOfferings",
        "ec2:DescribeInstanceTypes",
        "ec2:DescribeInstances",
        "ec2:DescribeImages",
        "ec2:DescribeAddresses",
        "ec2:DescribeVpcs",
        "ec2:DescribeInternetGateways",
    )

    def look(self, context: Context) -> Probe:
        if context.journal and any(
            "remains" in row.data for row in context.journal.ever("verify/nothing-left")
        ):
            raise StepFailed(
                f"only the AWS side of {context.cluster} was destroyed, and new instances cannot rejoin the rest:"
                " run a full `meshlab destroy` first"
            )
        account = _Account(context, self.settings)
        with aws_errors(self.step.title):
            number = account.identity.account
            results = [check() for check in account.checks().values()]
        if failed := [f"{one.detail} ({one.fix})" for one in results if one.status == "fail"]:
            raise StepFailed(f"AWS account {number}: {'; '.join(failed)}")
        image = {"image": account.ami.id, "image_name": account.ami.name}
        return Found({"account": number, "region": account.aws.region, **image})


@dataclass
class _Account:
    """The checks for the settings of one preflight step. Each may raise `AwsError`."""

    context: Context
    settings: Mapping[str, Any]

    @property
    def aws(self) -> AwsSession:
        return self.context.connections.aws

    @cached_property
    def identity(self) -> Identity:
        return self.aws.identity()

    @cached_property
    def ami(self) -> Image:
        from meshlab.live.aws import compute

        architecture = compute.architecture(self.aws, self.settings["instance_type"])
        return compute.talos_image(self.aws, self.settings["talos"], architecture)

    @cached_property
    def launches(self) -> bool:
        """Whether an instance still has to be launched or started."""
        running = [one for one in ours(self.context, "instance") if one.state in ("pending", "running")]
        alike = [one for one in running if one.type == self.settings["instance_type"]]
        return len(alike) != self.settings.get("machines")

    def checks(self) -> dict[str, Callable[[], CheckResult]]:
        addresses = int(self.settings.get("addresses", 0))
        return {
            "aws.zones": self.zones,
            "aws.image": self.image,
            **({"aws.storage": self.storage} if "instance_store" in self.settings else {}),
            "aws.quota.vcpus": self.vcpus,
            "aws.quota.addresses": partial(self.count, "addresses", "elastic-ip", addresses),
            "aws.quota.vpcs": partial(self.count, "vpcs", "vpc", 1),
            "aws.quota.gateways": partial(self.count, "gateways", "internet-gateway", 1),
        }

    def zones(self) -> CheckResult:
        """A zone that already holds our subnet is accepted: the first release did not compare zone ids."""
        from meshlab.live.aws import compute, network

        kind = self.settings["instance_type"]
        problems = {}
        here = {zone.name: zone.id for zone in network.zones(self.aws)}
        offering = compute.zones_offering(self.aws, kind) if self.launches else tuple(here)
        for name, wanted in self.settings["zones"].items():
            if name not in here:
                problems[f"zone {name} does not exist in {self.aws.region}"] = f"use one of {', '.join(here)}"
            elif wanted and here[name] != wanted and not _completed(self.context, f"aws/subnet-{name}"):
                called = next((one for one, place in here.items() if place == wanted), "not available")
                moved = f"{name} has zone ID {here[name]}, but the spec has {wanted}, which is {called} here"
                problems[moved] = "zone names differ between accounts: correct the name or remove `zone-id`"
            elif name not in offering:
                problems[f"{kind} is not offered in {name}"] = "choose another instance type or zone"
        if problems:
            fixes = "; ".join(dict.fromkeys(problems.values()))
            return CheckResult("aws.zones", "fail", "; ".join(problems), fixes)
        return CheckResult("aws.zones", "pass", f"{kind} in {', '.join(self.settings['zones'])}")

    def image(self) -> CheckResult:
        try:
            return CheckResult("aws.image", "pass", f"{self.ami.name} is {self.ami.id}")
        except AwsError as error:
            if error.kind not in (ErrorKind.NOT_FOUND, ErrorKind.INVALID):
                raise
            fix = "choose a Talos version and instance type with an official AMI in this region"
            return CheckResult("aws.image", "fail", error.message, fix)

    def storage(self) -> CheckResult:
        """A plan creates only the system volume, so data disks must come with the instance type."""
        from meshlab.live.aws import compute

        problems = []
        for needs in self.settings["instance_store"]:
            sizes = compute.nvme_instance_store(self.aws, kind := needs["instance_type"])
            if len(sizes) < len(needs["sizes"]) or min(sizes) < max(needs["sizes"]):
                has, wanted = (
                    " + ".join(f"{size / 1e9:,.0f} GB" for size in one) for one in (sizes, needs["sizes"])
                )
                problems.append(
                    f"{needs['name']} lists {wanted} of data disks, but {kind} has {has or 'no'} NVMe instance storage"
                )
        if problems:
            fix = "correct `disks` in the spec, or choose an instance type with that instance storage"
            return CheckResult("aws.storage", "fail", "; ".join(problems), fix)
        detail = "the data disks are instance storage, which is erased when an instance stops"
        return CheckResult("aws.storage", "pass", detail)

    def vcpus(self) -> CheckResult:
        from meshlab.live.aws import compute

        if not self.launches:
            return self._quota("vcpus", 0, 0)
        if not compute.is_standard(kind := self.settings["instance_type"]):
            detail = f"{kind} does not count towards the quota for standard instances"
            return CheckResult("aws.quota.vcpus", "unknown", detail, "check its family in Service Quotas")
        used = compute.vcpus_in_use(self.aws, but=(TAG, self.context.cluster))
        return self._quota("vcpus", self.settings["cores"], used)

    def count(self, quota: str, kind: str, wanted: int) -> CheckResult:
        from meshlab.live.aws.sweep import find_by

        if not wanted or len(ours(self.context, kind)) >= wanted:
            return self._quota(quota, 0, 0)
        # Both counts come from one listing: a second one could be staler and count our resources twice.
        existing = find_by(self.aws, kind)
        own = sum(one.tags.get(TAG) == self.context.cluster for one in existing)
        return self._quota(quota, wanted - own, len(existing))

    def rules(self, group: Mapping[str, Any]) -> CheckResult:
        """The quota applies separately to each direction and IP version; a group reference counts for both."""
        counts = []
        for rules in (group["rules"], group.get("egress", ())):
            single = {(r["protocol"], r["first"], r["last"], peer) for r in rules for peer in r["peers"]}
            counts += [sum(other not in peer for *_, peer in single) for other in ":."]
        return self._quota("rules", max(counts), 0)

    def _quota(self, name: str, needed: float, used: float) -> CheckResult:
        from meshlab.live.aws import compute, rights

        check, (service, code, what) = f"aws.quota.{name}", _QUOTAS[name]
        if needed <= 0:
            return CheckResult(check, "pass", f"no more {what} are needed")
        try:
            limit = compute.quota(self.aws, service, code)
        except AwsError as error:
            if not rights.may_not_ask(error):
                raise
            detail = f"{what}: {needed:g} needed, {used:g} in use, quota not readable ({error.code})"
            return CheckResult(check, "unknown", detail, f"check {code} in the Service Quotas console")
        detail = f"{what}: {needed:g} needed, {used:g} of {limit:g} in use"
        if used + needed <= limit:
            return CheckResult(check, "pass", detail)
        otherwise = ", or set `elastic-ip: false` in the spec" if name == "addresses" else ""
        return CheckResult(check, "fail", detail, f"raise the quota {code}{otherwise}")

    def rights(self, template: Mapping[str, Any]) -> CheckResult:
        """Check the plan's permissions; a launch is dry-run with the `template` step's settings."""
        from meshlab.live.aws.compute import LaunchSpec

        cluster = self.context.cluster
        settings = self.settings
        launch = None
        needed = statements(settings.get("rights", ()), cluster, self.aws.region, settings.get("name", ""))
        needed.append(lease_statement(cluster, self.aws.region))
        if self.image().status == "pass":
            kind = template["instance_type"]
            hops = template["hop_limit"]
            launch = LaunchSpec(self.ami.id, kind, (), volume_of(template), hop_limit=hops)
        return check_permissions(self.aws, self.identity, cluster, needed, launch)


def _completed(context: Context, step: str) -> bool:
    """Whether a step has completed since the cluster was last destroyed."""
    journal = context.journal
    if journal is None:
        return False
    life = journal.life()
    return any(r.life == life and r.kind in SETTLED and r.step == step for r in journal.records())


OPERATIONS = (Preflight,)
