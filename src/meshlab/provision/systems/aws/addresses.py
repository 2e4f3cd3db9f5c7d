"""Addressing of control-plane nodes: an Elastic IP for each, and a private DNS zone for the API endpoint."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, ClassVar

from meshlab.live.aws import dns
from meshlab.live.aws.dns import TTL_S, PrivateZone, list_private_zones, list_records
from meshlab.live.aws.network import allocate_address, associate_address, release_address
from meshlab.live.aws.session import AwsSession
from meshlab.model import Machine, Topology
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Cost
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.aws.calls import AWS_CALL_DURATION, AwsOperation, translate_aws_errors
from meshlab.provision.systems.aws.quotes import (
    quote_monthly_item,
)
from meshlab.provision.systems.aws.terraform import (
    Attributes,
    TerraformConfig,
    refer_to,
    to_resource_name,
)
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import AwsResult
from meshlab.review.endpoint_host import find_own_dns_name

ENDPOINT_STEP_ID = "aws/endpoint"
_OWNER_SEPARATOR = " meshlab:owner="


def add_elastic_ip_step(builder: PlanBuilder, machine: Machine, *prerequisites: str) -> str:
    """Add the step that allocates a machine's Elastic IP and return its id. The instance step carries the cost."""
    return builder.add(
        f"aws/address-{machine.name}",
        ElasticAddress(part=f"address-{machine.name}", machine=machine.name),
        title=f"Allocate the Elastic IP for {machine.name}",
        why="The Elastic IP survives stopping or replacing the instance, so peers and firewalls need no update.",
        duration=AWS_CALL_DURATION,
        needs=prerequisites,
        reads=(f"aws/{machine.name}",),
        natural_key=f"tag meshlab:part=address-{machine.name}",
    )


def get_managed_dns_name(builder: PlanBuilder) -> str:
    """Return the API endpoint's host name if meshlab must create its DNS record. With Omni, it is empty."""
    return "" if builder.mode == "omni" else find_own_dns_name(builder.topology)


def add_endpoint_step(builder: PlanBuilder, name: str, vpc: str, *prerequisites: str) -> str:
    """Add the step that points `name` at the control-plane nodes and return its id."""
    return builder.add(
        ENDPOINT_STEP_ID,
        EndpointZone(part="endpoint", dns_name=name, addresses=sorted(builder.control_plane)),
        title=f"Create the private DNS zone {name or 'of the endpoint'}",
        why="Resolves the API endpoint to every control-plane node for users of the VPC resolver, so clients can fail"
        " over. Other DNS names are unaffected.",
        duration=AWS_CALL_DURATION,
        needs=[vpc, *prerequisites],
        reads=(vpc,),
        natural_key="VPC, zone name and zone comment",
    )


def add_dns_removal_step(
    builder: PlanBuilder, machine: Machine, remaining_addresses: Iterable[str], *prerequisites: str
) -> str:
    """Add the step that removes a node from the endpoint's DNS record and return its id."""
    return builder.add(
        f"{ENDPOINT_STEP_ID}-without-{machine.name}",
        RemoveFromEndpoint(dns_name=get_managed_dns_name(builder), addresses=sorted(remaining_addresses)),
        title=f"Remove {machine.name} from the DNS record {get_managed_dns_name(builder)}",
        why="With a stale DNS record, API clients keep trying the removed node's address and time out.",
        duration=AWS_CALL_DURATION,
        needs=prerequisites,
        natural_key="VPC, zone name and zone comment",
    )


@dataclass(kw_only=True)
class ElasticAddress(AwsOperation):
    """The Elastic IP of one machine. AllocateAddress has no client token or natural key, so only tags identify it."""

    name = "aws.address"
    kind = "elastic-ip"
    read_actions = ("ec2:DescribeAddresses",)
    create_actions = ("ec2:AllocateAddress", "ec2:AssociateAddress", "ec2:CreateTags")
    delete_actions = ("ec2:ReleaseAddress",)

    machine: str

    def list_machines(self) -> tuple[str, ...]:
        return (self.machine,)

    def name_resource(self) -> str:
        return f"Elastic IP of {self.machine}"

    @property
    def _instance_step_id(self) -> str:
        return f"aws/{self.machine}"

    def probe(self, context: OperationContext) -> Probe:
        outcome = super().probe(context)
        current_ip = context.get_result(self._instance_step_id).read_as(AwsResult).public_ip
        if isinstance(outcome, Absent) and current_ip and self.step.intent != "remove":
            return Absent(
                f"replaces public IP {current_ip}; cross-site tunnels drop until peers learn the new IP"
            )
        return outcome

    def describe(self, resource: Any) -> Result:
        return AwsResult(resource_id=resource.id, public_ip=resource.public_ip)

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        instance_id = context.find_resource_id(self._instance_step_id)
        if (
            not resource.instance
            or self._instance_step_id in context.absent
            or instance_id not in (None, resource.instance)
        ):
            associated = resource.instance or "no instance"
            description = f"{resource.public_ip} is associated with {associated}"
            yield FieldDiff("instance", resource.instance or None, instance_id or self.machine, description)

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        resource = self.find(context) or self.keep_unless_fenced(
            allocate_address(aws, self.build_tags(context)), context
        )
        associate_address(aws, resource.id, context.require_result(self._instance_step_id).resource_id)
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        if resource.association:  # termination disassociates it; never take it from another instance
            raise StepFailed(
                f"{resource.public_ip} is still used by {resource.instance or 'an interface'}", "retry"
            )
        release_address(aws, resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        name = to_resource_name(self.machine)
        address: Attributes = {
            "domain": "vpc",
            "instance": refer_to("aws_instance", name),
            "tags": self.build_exported_tags(config),
        }
        if not config.uses_existing_network:
            address["depends_on"] = ["aws_internet_gateway.gateway"]
        config.add_resource("aws_eip", name, address)


def get_zone_marker(context: OperationContext) -> str:
    """Return the comment that identifies the cluster's hosted zone. Zones are global and are created without tags."""
    return format_zone_comment(context.cluster, context.target.region)


def format_zone_comment(cluster: str, region: str) -> str:
    """Return the hosted zone comment for a cluster in a region."""
    return f"meshlab:cluster={cluster} in {region}"


def find_cluster_zones(context: OperationContext) -> list[PrivateZone]:
    """Return the private hosted zones created for the cluster."""
    zones = list_private_zones(context.connections.aws)
    return [zone for zone in zones if zone.comment.partition(_OWNER_SEPARATOR)[0] == get_zone_marker(context)]


@dataclass(kw_only=True)
class EndpointZone(AwsOperation):
    """A private hosted zone for the API endpoint, with one A record that lists the control-plane nodes.

    If someone else has created a zone of that name for the VPC, it is left unchanged.
    """

    name = "aws.endpoint"
    read_actions: ClassVar[tuple[str, ...]] = (
        "route53:ListHostedZones",
        "route53:GetHostedZone",
        "route53:ListResourceRecordSets",
    )
    create_actions: ClassVar[tuple[str, ...]] = (
        "route53:CreateHostedZone",
        "route53:ChangeResourceRecordSets",
        "ec2:DescribeVpcs",
    )
    repair_actions: ClassVar[tuple[str, ...]] = ("route53:AssociateVPCWithHostedZone",)
    delete_actions = ("route53:ChangeResourceRecordSets", "route53:DeleteHostedZone")

    dns_name: str = setting(key="name")
    addresses: list[str]

    def name_resource(self) -> str:
        return f"hosted zone {self.dns_name}"

    def estimate_cost(self, topology: Topology) -> Cost:
        return quote_monthly_item("hosted-zone", topology)

    def find_all(self, context: OperationContext) -> list[Any]:
        return find_cluster_zones(context)

    def classify(self, resource: Any, context: OperationContext) -> LiveResource:
        ownership = context.ownership
        owner = resource.comment.partition(_OWNER_SEPARATOR)[2]
        legacy = self.is_in_journal(resource.id, ownership)
        return ownership.classify(
            f"AWS hosted zone {resource.name} ({resource.id})", resource.id, owner, legacy=legacy
        )

    def probe(self, context: OperationContext) -> Probe:
        outcome = super().probe(context)
        if not isinstance(outcome, Absent) or self.step.intent == "remove":
            return outcome
        with translate_aws_errors(self.step.title):
            foreign_zone_id = self._find_foreign_zone(context)
        return Found.with_details(of_others=foreign_zone_id) if foreign_zone_id else outcome

    def _find_foreign_zone(self, context: OperationContext) -> str:
        aws = context.connections.aws
        vpc = context.find_resource_id("aws/vpc")
        same_name_ids = (zone.id for zone in dns.list_private_zones(aws) if zone.name == self.dns_name)
        return next((zone for zone in same_name_ids if vpc in dns.list_zone_vpcs(aws, zone)), "")

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        self._require_name(resource.name)
        aws = context.connections.aws
        vpc = context.find_resource_id("aws/vpc")
        if "aws/vpc" in context.absent or (vpc and vpc not in dns.list_zone_vpcs(aws, resource.id)):
            yield FieldDiff(
                "VPC", None, vpc or "cluster VPC", "the DNS zone is not associated with the cluster VPC"
            )
        yield from self._diff_a_record(resource, aws)

    def compare_with(self, earlier: Any, topology: Topology | None) -> tuple[FieldDiff, ...]:
        self._require_name(earlier.dns_name)
        return tuple(self._diff_addresses(earlier.addresses))

    def _require_name(self, zone_name: str) -> None:
        if zone_name != self.dns_name:
            raise StepFailed(
                f"the hosted zone is named {zone_name}, but the spec's endpoint is {self.dns_name};"
                " zones cannot be renamed, so delete it once no client uses the old name",
                "needs-you",
            )

    def _diff_a_record(self, zone: PrivateZone, aws: AwsSession) -> Iterator[FieldDiff]:
        a_records = (
            record for record in list_records(aws, zone.id) if (record.name, record.type) == (zone.name, "A")
        )
        return self._diff_addresses(sorted(value for record in a_records for value in record.values))

    def _diff_addresses(self, addresses: list[str]) -> Iterator[FieldDiff]:
        if addresses != self.addresses:
            yield FieldDiff("DNS A record", ", ".join(addresses) or None, ", ".join(self.addresses))

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        resource = self.find(context)
        vpc = context.require_result("aws/vpc").resource_id
        if resource is None:
            comment = get_zone_marker(context) + _OWNER_SEPARATOR + context.ownership.owner_id()
            resource = dns.create_zone(aws, self.dns_name, vpc, comment, token=context.token)
        elif vpc not in dns.list_zone_vpcs(aws, resource.id):
            dns.associate_zone(aws, resource.id, vpc)
        dns.set_apex_addresses(aws, resource, self.addresses)
        return self.describe(resource)

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        records = dns.list_records(aws, resource.id)
        if foreign_records := [
            f"{record.type} {record.name}"
            for record in records
            if (record.name, record.type) != (resource.name, "A")
        ]:
            raise StepFailed(
                f"hosted zone {resource.id} has records that meshlab did not create: {', '.join(foreign_records)};"
                " delete them first",
                "needs-you",
            )
        for record in records:
            dns.delete_record(aws, resource.id, record)
        dns.delete_zone(aws, resource.id)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        zone = {
            "name": self.dns_name,
            "comment": format_zone_comment(config.cluster, config.region),
            "vpc": {"vpc_id": config.get_id("aws/vpc")},
        }
        config.add_resource("aws_route53_zone", "endpoint", zone)
        record = {
            "zone_id": refer_to("aws_route53_zone", "endpoint", "zone_id"),
            "name": self.dns_name,
            "type": "A",
            "ttl": TTL_S,
            "records": self.addresses,
        }
        config.add_resource("aws_route53_record", "endpoint", record)


@dataclass(kw_only=True)
class RemoveFromEndpoint(EndpointZone):
    """Reduce the endpoint's A record to the `addresses` of the remaining nodes. Never creates a zone."""

    name = "aws.leaves-endpoint"
    read_actions = ("route53:ListHostedZones", "route53:ListResourceRecordSets")
    create_actions = ("route53:ChangeResourceRecordSets",)
    repair_actions = ()
    repeatable = True

    part: str = ""

    def name_resource(self) -> str:
        return ""

    def estimate_cost(self, topology: Topology) -> Cost:
        return Cost()

    def probe(self, context: OperationContext) -> Probe:
        with translate_aws_errors(self.step.title):
            zone = self.find(context)
            return Found(differs=tuple(self._diff_a_record(zone, context.connections.aws)) if zone else ())

    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        if zone := self.find(context):
            dns.set_apex_addresses(aws, zone, self.addresses)
        return Result()
