"""Read-only checks of an AWS account, shared by ``meshlab doctor`` and the first step of a bring-up."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import cached_property, partial
from itertools import filterfalse, product
from typing import NamedTuple, Self

from meshlab.live.aws import compute, network, policy_simulator
from meshlab.live.aws.compute import TALOS_AMI_OWNER_ID, LaunchSpec
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.objects import Image
from meshlab.live.aws.session import AwsSession, CallerIdentity
from meshlab.live.aws.sweep import find_by
from meshlab.live.checks import CheckResult
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import Found, Probe, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.systems.aws.access.permissions import ATTACH_POLICY, check_permissions
from meshlab.provision.systems.aws.access.policy import build_lease_statement, build_statements
from meshlab.provision.systems.aws.account import require_same_account
from meshlab.provision.systems.aws.calls import (
    CLUSTER_TAG,
    CREDENTIAL_ERROR_MESSAGES,
    AwsWaitOperation,
    find_cluster_resources,
    translate_aws_errors,
)
from meshlab.provision.systems.aws.existing_network import CHECK_ID, ExistingNetwork, check_network
from meshlab.provision.systems.aws.firewall import flatten_rules
from meshlab.provision.systems.aws.launch_template import LaunchTemplate
from meshlab.provision.systems.aws.security_group import SecurityGroupOperation
from meshlab.provision.systems.aws.terraform import (
    Attributes,
    Expression,
    TerraformConfig,
    escape_template,
)
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import AccountResult


class _Quota(NamedTuple):
    service: str
    code: str
    label: str


_QUOTAS = {
    "vcpus": _Quota("ec2", "L-1216C47A", "standard vCPUs"),
    "addresses": _Quota("ec2", "L-0263D0A3", "Elastic IPs"),
    "vpcs": _Quota("vpc", "L-F678F1CE", "VPCs"),
    "gateways": _Quota("vpc", "L-A4707A72", "internet gateways"),
    "rules": _Quota("vpc", "L-0EA8095F", "security group rules"),
}
"""The service quotas that a bring-up can exhaust."""
_ZONE_ID_FIX = "zone names differ between accounts: correct the name or remove `zone-id`"


def run_aws_checks(context: OperationContext, builder: PlanBuilder) -> Iterator[CheckResult]:
    """Check identity, zones, image, quotas and permissions for the bring-up in `builder`, changing nothing.

    Yields nothing without EC2 machines, and only ``aws.identity`` if that does not pass.
    """
    preflights = AwsPreflight.find_in(builder.steps)
    if not preflights:
        return
    account = _AccountChecks(context, preflights[-1])
    try:
        identity = account.identity
        require_same_account(context)
    except CannotPlan as error:
        problem, _, fix = str(error).rpartition(": ")
        yield CheckResult("aws.identity", "fail", problem, fix)
        return
    except AwsError as error:
        if error.code in CREDENTIAL_ERROR_MESSAGES:
            problem, _, fix = CREDENTIAL_ERROR_MESSAGES[error.code].partition(": ")
            yield CheckResult("aws.identity", "fail", problem, fix or "correct the profile in the target")
        else:
            is_conclusive = error.kind in (ErrorKind.DENIED, ErrorKind.UNREACHABLE)
            fix = "check the AWS credentials and the network path to AWS"
            yield CheckResult("aws.identity", "fail" if is_conclusive else "unknown", str(error), fix)
        return
    yield CheckResult("aws.identity", "pass", f"{identity.arn} in {account.aws.region}")
    group = SecurityGroupOperation.find_in(builder.steps)[-1]
    template = LaunchTemplate.find_in(builder.steps)[-1]
    checks = account.list_checks() | {
        "aws.quota.rules": partial(account.check_rule_quota, group),
        "aws.rights": partial(account.check_plan_permissions, template),
    }
    for name, check in checks.items():
        try:
            yield check()
        except AwsError as error:
            if error.kind is ErrorKind.DENIED:
                yield CheckResult(name, "fail", str(error), ATTACH_POLICY)
            else:
                yield CheckResult(name, "unknown", str(error), "run the check again")


@dataclass(frozen=True, kw_only=True)
class InstanceStoreNeed:
    """The sizes in bytes of the data disks that a machine's instance type must have."""

    machine: str = setting(key="name")
    instance_type: str
    sizes: list[int]


@dataclass(kw_only=True)
class AwsPreflight(AwsWaitOperation):
    """Stop a bring-up before it creates anything if an account check fails, and resolve the AMI.

    Permissions are left to `run_aws_checks`, where the user can skip a false denial.

    Attributes
    ----------
    zone_ids
        The id that the spec states for each zone, by the zone's name.
    placements
        The type and the zone of each instance. It is empty if all have the `instance_type`.
    iam_actions
        The actions of all AWS steps of the plan.
    """

    name = "aws.preflight"
    traits = Trait.CHECKS_ACCOUNT | Trait.FREE_ON_AWS
    read_actions = (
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

    zone_ids: dict[str, str] = setting(key="zones")
    instance_type: str
    talos_version: str = setting(key="talos")
    cores: int
    instance_count: int = setting(key="machines", default=1, always=True)
    elastic_ip_count: int = setting(key="addresses", default=0, always=True)
    dns_name: str = setting(key="name", default="", always=True)
    placements: tuple[tuple[str, ...], ...] = ()
    network: ExistingNetwork | None = None
    instance_store: tuple[InstanceStoreNeed, ...] = ()
    iam_actions: tuple[str, ...] = setting(key="rights", default=())

    @classmethod
    def from_step(cls, step: Step) -> Self:
        zones = step.settings.get("zones")
        if isinstance(zones, list):  # The first release stored only the names.
            step = replace(step, settings={**step.settings, "zones": dict.fromkeys(zones, "")})
        return super().from_step(step)

    def check(self, context: OperationContext) -> Probe:
        # Only an AWS-only destroy records "remains": the resources that it left outside AWS.
        if context.journal and any(
            "remains" in row.data for row in context.journal.read_step_history("verify/nothing-left")
        ):
            raise StepFailed(
                f"only the AWS side of {context.cluster} was destroyed, and new instances cannot rejoin the rest:"
                " run a full `meshlab destroy` first"
            )
        account = _AccountChecks(context, self)
        with translate_aws_errors(self.step.title):
            account_id = account.identity.account
            results = [check() for check in account.list_checks().values()]
        if failed := [f"{result.detail} ({result.fix})" for result in results if result.status == "fail"]:
            raise StepFailed(f"AWS account {account_id}: {'; '.join(failed)}")
        region, image = account.aws.region, account.ami
        return Found(AccountResult(account=account_id, region=region, image=image.id, image_name=image.name))

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        """Add the provider, the query for the AMI that this step would resolve, and its check of the zone ids."""
        provider = {"source": "hashicorp/aws", "version": "~> 6.0"}
        config.set_section("terraform", {"required_providers": {"aws": provider}})
        config.set_section("provider", {"aws": {"region": config.region}})
        architectures = "data.aws_ec2_instance_type.masters.supported_architectures"
        architecture = f'${{contains({architectures}, "arm64") ? "arm64" : "amd64"}}'
        image_name = Expression(
            escape_template(f"talos-{self.talos_version}-{config.region}-") + architecture
        )
        image = {"owners": [TALOS_AMI_OWNER_ID], "filter": {"name": "name", "values": [image_name]}}
        instance_type = {"instance_type": self.instance_type}
        data: Attributes = {"aws_ec2_instance_type": {"masters": instance_type}, "aws_ami": {"talos": image}}
        for zone, zone_id in self.zone_ids.items():
            if zone_id:
                data.setdefault("aws_availability_zone", {})[zone] = _build_zone_check(zone, zone_id)
        config.set_section("data", data)


def _build_zone_check(zone: str, zone_id: str) -> Attributes:
    """Return the data source that stops a Terraform plan in an account where the zone has another id."""
    condition = Expression(f"${{self.zone_id == {escape_template(json.dumps(zone_id))}}}")
    check = {
        "condition": condition,
        "error_message": f"{zone} does not have zone ID {zone_id}; {_ZONE_ID_FIX}.",
    }
    return {"name": zone, "lifecycle": {"postcondition": check}}


@dataclass
class _AccountChecks:
    """The checks of one preflight step. Each may raise `AwsError`."""

    context: OperationContext
    needs: AwsPreflight

    @property
    def aws(self) -> AwsSession:
        return self.context.connections.aws

    @cached_property
    def identity(self) -> CallerIdentity:
        return self.aws.identity()

    @cached_property
    def ami(self) -> Image:
        architecture = compute.get_architecture(self.aws, self.needs.instance_type)
        return compute.find_talos_image(self.aws, self.needs.talos_version, architecture)

    @cached_property
    def instance_types(self) -> list[str]:
        """The type of each instance."""
        types = [instance_type for instance_type, _ in self.needs.placements]
        return types or [self.needs.instance_type] * self.needs.instance_count

    @cached_property
    def needs_launch(self) -> bool:
        """Whether an instance still has to be launched or started."""
        running = [
            instance
            for instance in find_cluster_resources(self.context, "instance")
            if instance.state in ("pending", "running")
        ]
        return bool(Counter(self.instance_types) - Counter(instance.type for instance in running))

    def list_checks(self) -> dict[str, Callable[[], CheckResult]]:
        needs = self.needs
        checks: dict[str, Callable[[], CheckResult]] = {
            "aws.zones": self.check_zones,
            "aws.image": self.check_image,
        }
        if needs.instance_store:
            checks["aws.storage"] = self.check_storage
        checks["aws.quota.vcpus"] = self.check_vcpu_quota
        checks["aws.quota.addresses"] = partial(
            self.check_resource_quota, "addresses", "elastic-ip", needs.elastic_ip_count
        )
        if needs.network:
            checks[CHECK_ID] = partial(
                check_network, self.context, needs.network, needs_dns=bool(needs.dns_name)
            )
        else:
            checks["aws.quota.vpcs"] = partial(self.check_resource_quota, "vpcs", "vpc", required_count=1)
            checks["aws.quota.gateways"] = partial(
                self.check_resource_quota, "gateways", "internet-gateway", required_count=1
            )
        return checks

    def check_zones(self) -> CheckResult:
        """Check that each zone exists, has the spec's zone id, and offers its instance types.

        A zone that already holds our subnet may have another id: the first release did not compare zone ids.
        """
        types = dict.fromkeys(self.instance_types)
        placements = self.needs.placements or list(product(types, self.needs.zone_ids))
        problems = {}  # The fix for each problem.
        zone_ids = {zone.name: zone.id for zone in network.list_zones(self.aws)}
        offering = {
            kind: compute.list_zones_offering(self.aws, kind) if self.needs_launch else tuple(zone_ids)
            for kind in types
        }
        for name, expected_id in self.needs.zone_ids.items():
            if name not in zone_ids:
                problems[f"zone {name} does not exist in {self.aws.region}"] = (
                    f"use one of {', '.join(zone_ids)}"
                )
                continue
            has_other_id = expected_id and zone_ids[name] != expected_id
            if has_other_id and not has_completed(self.context, f"aws/subnet-{name}"):
                local_names = (zone for zone, zone_id in zone_ids.items() if zone_id == expected_id)
                local_name = next(local_names, "not available")
                mismatch = (
                    f"{name} has zone ID {zone_ids[name]}, but the spec has {expected_id},"
                    f" which is {local_name} here"
                )
                problems[mismatch] = _ZONE_ID_FIX
            else:
                problems |= {
                    f"{kind} is not offered in {name}": "choose another instance type or zone"
                    for kind, zone in placements
                    if zone == name and name not in offering[kind]
                }
        if problems:
            fixes = "; ".join(dict.fromkeys(problems.values()))
            return CheckResult("aws.zones", "fail", "; ".join(problems), fixes)
        return CheckResult("aws.zones", "pass", f"{', '.join(types)} in {', '.join(self.needs.zone_ids)}")

    def check_image(self) -> CheckResult:
        types = sorted(set(self.instance_types))
        try:
            if len(types) > 1 and len({compute.get_architecture(self.aws, kind) for kind in types}) > 1:
                detail = f"{', '.join(types)} differ in architecture, but all instances share one AMI"
                return CheckResult("aws.image", "fail", detail, "choose only x86 or only Graviton types")
            return CheckResult("aws.image", "pass", f"{self.ami.name} is {self.ami.id}")
        except AwsError as error:
            if error.kind not in (ErrorKind.NOT_FOUND, ErrorKind.INVALID):
                raise
            fix = "choose a Talos version and instance type with an official AMI in this region"
            return CheckResult("aws.image", "fail", error.message, fix)

    def check_storage(self) -> CheckResult:
        """A plan creates only the system volume, so data disks must come with the instance type."""
        problems = []
        for requirement in self.needs.instance_store:
            instance_type = requirement.instance_type
            sizes = compute.list_instance_store_sizes(self.aws, instance_type)
            if len(sizes) < len(requirement.sizes) or min(sizes) < max(requirement.sizes):
                available, required = (
                    " + ".join(f"{size / 1e9:,.0f} GB" for size in disk_sizes)
                    for disk_sizes in (sizes, requirement.sizes)
                )
                problems.append(
                    f"{requirement.machine} lists {required} of data disks,"
                    f" but {instance_type} has {available or 'no'} NVMe instance storage"
                )
        if problems:
            fix = "correct `disks` in the spec, or choose an instance type with that instance storage"
            return CheckResult("aws.storage", "fail", "; ".join(problems), fix)
        detail = "the data disks are instance storage, which is erased when an instance stops"
        return CheckResult("aws.storage", "pass", detail)

    def check_vcpu_quota(self) -> CheckResult:
        if not self.needs_launch:
            return self._check_quota("vcpus", needed=0, used=0)
        if kind := next(filterfalse(compute.is_standard_instance_type, self.instance_types), None):
            detail = f"{kind} does not count towards the quota for standard instances"
            return CheckResult("aws.quota.vcpus", "unknown", detail, "check its family in Service Quotas")
        used = compute.count_vcpus_in_use(self.aws, exclude_tag=(CLUSTER_TAG, self.context.cluster))
        return self._check_quota("vcpus", self.needs.cores, used)

    def check_resource_quota(self, quota: str, kind: str, required_count: int) -> CheckResult:
        if not required_count or len(find_cluster_resources(self.context, kind)) >= required_count:
            return self._check_quota(quota, needed=0, used=0)
        # Both counts come from one listing: a second one could be staler and count our resources twice.
        existing = find_by(self.aws, kind)
        cluster_count = sum(resource.tags.get(CLUSTER_TAG) == self.context.cluster for resource in existing)
        return self._check_quota(quota, required_count - cluster_count, len(existing))

    def check_rule_quota(self, group: SecurityGroupOperation) -> CheckResult:
        """The quota applies separately to each direction and IP version; a group reference counts for both."""
        counts = []
        for rules in (group.ingress, group.egress):
            peers = [rule.peer for rule in flatten_rules(rules)]
            ipv4_count = sum(":" not in peer for peer in peers)
            ipv6_count = sum("." not in peer for peer in peers)
            counts += [ipv4_count, ipv6_count]
        return self._check_quota("rules", needed=max(counts), used=0)

    def _check_quota(self, name: str, needed: float, used: float) -> CheckResult:
        check = f"aws.quota.{name}"
        service, code, label = _QUOTAS[name]
        if needed <= 0:
            return CheckResult(check, "pass", f"no more {label} are needed")
        try:
            limit = compute.get_quota(self.aws, service, code)
        except AwsError as error:
            if not policy_simulator.is_simulation_unavailable(error):
                raise
            detail = f"{label}: {needed:g} needed, {used:g} in use, quota not readable ({error.code})"
            return CheckResult(check, "unknown", detail, f"check {code} in the Service Quotas console")
        detail = f"{label}: {needed:g} needed, {used:g} of {limit:g} in use"
        if used + needed <= limit:
            return CheckResult(check, "pass", detail)
        alternative = ", or set `elastic-ip: false` in the spec" if name == "addresses" else ""
        return CheckResult(check, "fail", detail, f"raise the quota {code}{alternative}")

    def check_plan_permissions(self, template: LaunchTemplate) -> CheckResult:
        """Check the plan's permissions; a launch is dry-run with the `template` step's settings."""
        cluster = self.context.cluster
        needs = self.needs
        existing_ids = needs.network.ids if needs.network else []
        statements = build_statements(
            needs.iam_actions, cluster, self.aws.region, needs.dns_name, existing_ids
        )
        statements.append(build_lease_statement(cluster, self.aws.region))
        launch = None
        if self.check_image().status == "pass":
            launch = LaunchSpec(
                self.ami.id,
                template.instance_type,
                (),
                template.volume.to_volume(),
                hop_limit=template.hop_limit,
            )
        return check_permissions(self.aws, self.identity, cluster, statements, launch)


def has_completed(context: OperationContext, step: str) -> bool:
    """Whether a step has completed since the cluster was last destroyed."""
    history = context.journal.read_step_history(step) if context.journal is not None else []
    return any(record.kind in COMPLETION_KINDS for record in history)
