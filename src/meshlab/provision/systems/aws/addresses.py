"""Addressing of control-plane nodes: an Elastic IP for each, and a private DNS zone for the API endpoint."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, ClassVar

from meshlab.model import Machine
from meshlab.model.components import LoadBalancer
from meshlab.planning.tables import prices
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.plan.step import Cost
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.aws.calls import CALL, AwsOperation, aws_errors
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.review.endpoint.host import address, host, machine_at

if TYPE_CHECKING:
    from meshlab.live.aws.names import PrivateZone
    from meshlab.live.aws.session import AwsSession

ENDPOINT = "aws/endpoint"
_OWNED_BY = " meshlab:owner="


def address_step(draft: Draft, machine: Machine, *needs: str) -> str:
    """Add the step that allocates a machine's Elastic IP and return its id. The instance step carries the cost."""
    return draft.add(
        f"aws/address-{machine.name}",
        ElasticAddress.name,
        f"Allocate the Elastic IP for {machine.name}",
        "The Elastic IP survives stopping or replacing the instance, so peers and firewalls need no update.",
        CALL,
        *needs,
        reads=(f"aws/{machine.name}",),
        settings={"part": f"address-{machine.name}", "machine": machine.name},
        natural_key=f"tag meshlab:part=address-{machine.name}",
    )


def own_name(draft: Draft) -> str:
    """Return the API endpoint's host name if meshlab must create its DNS record, otherwise an empty string.

    No record is needed with Omni or a load balancer, or if the endpoint is an IP address, a machine name or an
    AWS host name.
    """
    topology = draft.topology
    name = host(draft.topology).rstrip(".")
    load_balancers = [balancer for balancer in topology.of(LoadBalancer) if balancer.technology != "dns"]
    if draft.mode == "omni" or load_balancers or address(name) or machine_at(topology, name):
        return ""
    return name if "." in name and not name.endswith(".amazonaws.com") else ""


def endpoint_step(draft: Draft, name: str, vpc: str, *needs: str) -> str:
    """Add the step that points `name` at the control-plane nodes and return its id."""
    price = prices()["hosted-zone"]
    return draft.add(
        ENDPOINT,
        PrivateName.name,
        f"Create the private DNS zone {name or 'of the endpoint'}",
        "Resolves the API endpoint to every control-plane node for users of the VPC resolver, so clients can fail"
        " over. Other DNS names are unaffected.",
        CALL,
        vpc,
        *needs,
        reads=(vpc,),
        settings={"part": "endpoint", "name": name, "addresses": sorted(draft.control_plane)},
        natural_key="VPC, zone name and zone comment",
        cost=Cost(per_month=price.mid, source=price.source),
    )


def leaves_name_step(draft: Draft, machine: Machine, others: Iterable[str], *needs: str) -> str:
    """Add the step that removes a node from the endpoint's DNS record and return its id."""
    return draft.add(
        f"{ENDPOINT}-without-{machine.name}",
        LeavesName.name,
        f"Remove {machine.name} from the DNS record {own_name(draft)}",
        "With a stale DNS record, API clients keep trying the removed node's address and time out.",
        CALL,
        *needs,
        settings={"name": own_name(draft), "addresses": sorted(others)},
        natural_key="VPC, zone name and zone comment",
    )


class ElasticAddress(AwsOperation):
    """The Elastic IP of one machine. AllocateAddress has no client token or natural key, so only tags identify it."""

    name = "aws.address"
    kind = "elastic-ip"
    looks = ("ec2:DescribeAddresses",)
    makes = ("ec2:AllocateAddress", "ec2:AssociateAddress", "ec2:CreateTags")
    removes = ("ec2:ReleaseAddress",)

    @property
    def _launch(self) -> str:
        return f"aws/{self.settings['machine']}"

    def probe(self, context: Context) -> Probe:
        outcome = super().probe(context)
        current_ip = context.known(self._launch, "public_ip")
        if isinstance(outcome, Absent) and current_ip and self.step.intent != "remove":
            return Absent(
                f"replaces public IP {current_ip}; cross-site tunnels drop until peers learn the new IP"
            )
        return outcome

    def describe(self, thing: Any) -> Result:
        return {"id": thing.id, "public_ip": thing.public_ip}

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        instance_id = context.known(self._launch, "id")
        if not thing.instance or self._launch in context.absent or instance_id not in (None, thing.instance):
            associated = thing.instance or "no instance"
            description = f"{thing.public_ip} is associated with {associated}"
            yield Edit(
                "instance", thing.instance or None, instance_id or self.settings["machine"], description
            )

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import allocate_address, associate_address

        resource = self.find(context) or self.only(allocate_address(aws, self.tags(context)), context)
        associate_address(aws, resource.id, context.result(self._launch)["id"])
        return self.describe(resource)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import release_address

        if thing.association:  # termination disassociates it; never take it from another instance
            raise StepFailed(
                f"{thing.public_ip} is still used by {thing.instance or 'an interface'}", "retry"
            )
        release_address(aws, thing.id)


def mark(context: Context) -> str:
    """Return the comment that identifies the cluster's hosted zone. Zones are global and are created without tags."""
    return zone_comment(context.cluster, context.target.region)


def zone_comment(cluster: str, region: str) -> str:
    """Return the hosted zone comment for a cluster in a region."""
    return f"meshlab:cluster={cluster} in {region}"


def zones_of(context: Context) -> list[PrivateZone]:
    """Return the private hosted zones created for the cluster."""
    from meshlab.live.aws.names import private_zones

    zones = private_zones(context.connections.aws)
    return [zone for zone in zones if zone.comment.partition(_OWNED_BY)[0] == mark(context)]


class PrivateName(AwsOperation):
    """A private hosted zone for the API endpoint, with one A record that lists the control-plane nodes.

    If someone else has created a zone of that name for the VPC, it is left unchanged.
    """

    name = "aws.endpoint"
    looks: ClassVar[tuple[str, ...]] = (
        "route53:ListHostedZones",
        "route53:GetHostedZone",
        "route53:ListResourceRecordSets",
    )
    makes: ClassVar[tuple[str, ...]] = (
        "route53:CreateHostedZone",
        "route53:ChangeResourceRecordSets",
        "ec2:DescribeVpcs",
    )
    mends: ClassVar[tuple[str, ...]] = ("route53:AssociateVPCWithHostedZone",)
    removes = ("route53:ChangeResourceRecordSets", "route53:DeleteHostedZone")

    def find_all(self, context: Context) -> list[Any]:
        return zones_of(context)

    def classify(self, thing: Any, context: Context) -> LiveResource:
        ownership = context.ownership
        owner = thing.comment.partition(_OWNED_BY)[2]
        legacy = self.in_journal(thing.id, ownership)
        return ownership.classify(
            f"AWS hosted zone {thing.name} ({thing.id})", thing.id, owner, legacy=legacy
        )

    def probe(self, context: Context) -> Probe:
        outcome = super().probe(context)
        if not isinstance(outcome, Absent) or self.step.intent == "remove":
            return outcome
        with aws_errors(self.step.title):
            foreign_zone_id = self._of_others(context)
        return Found({"of_others": foreign_zone_id}) if foreign_zone_id else outcome

    def _of_others(self, context: Context) -> str:
        from meshlab.live.aws import names

        aws = context.connections.aws
        vpc = context.known("aws/vpc", "id")
        same_name_ids = (zone.id for zone in names.private_zones(aws) if zone.name == self.settings["name"])
        return next((zone for zone in same_name_ids if vpc in names.networks_of(aws, zone)), "")

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        from meshlab.live.aws import names

        if thing.name != self.settings["name"]:
            raise StepFailed(
                f"hosted zone {thing.id} is named {thing.name}, but the spec's endpoint is {self.settings['name']};"
                " zones cannot be renamed, so delete it once no client uses the old name",
                "needs-you",
            )
        aws = context.connections.aws
        vpc = context.known("aws/vpc", "id")
        if "aws/vpc" in context.absent or (vpc and vpc not in names.networks_of(aws, thing.id)):
            yield Edit(
                "VPC", None, vpc or "cluster VPC", "the DNS zone is not associated with the cluster VPC"
            )
        yield from self._elsewhere(thing, aws)

    def _elsewhere(self, zone: PrivateZone, aws: AwsSession) -> Iterator[Edit]:
        from meshlab.live.aws.names import records

        a_records = (
            record for record in records(aws, zone.id) if (record.name, record.type) == (zone.name, "A")
        )
        addresses = sorted(value for record in a_records for value in record.values)
        if addresses != list(self.settings["addresses"]):
            yield Edit("DNS A record", ", ".join(addresses) or None, ", ".join(self.settings["addresses"]))

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws import names

        resource = self.find(context)
        vpc = context.result("aws/vpc")["id"]
        if resource is None:
            comment = mark(context) + _OWNED_BY + context.ownership.owner_id()
            resource = names.create_zone(aws, str(self.settings["name"]), vpc, comment, token=context.token)
        elif vpc not in names.networks_of(aws, resource.id):
            names.associate_zone(aws, resource.id, vpc)
        names.point(aws, resource, self.settings["addresses"])
        return self.describe(resource)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws import names

        records = names.records(aws, thing.id)
        if foreign_records := [
            f"{record.type} {record.name}"
            for record in records
            if (record.name, record.type) != (thing.name, "A")
        ]:
            raise StepFailed(
                f"hosted zone {thing.id} has records that meshlab did not create: {', '.join(foreign_records)};"
                " delete them first",
                "needs-you",
            )
        for record in records:
            names.delete_record(aws, thing.id, record)
        names.delete_zone(aws, thing.id)


class LeavesName(PrivateName):
    """Reduce the endpoint's A record to the `addresses` of the remaining nodes. Never creates a zone."""

    name = "aws.leaves-endpoint"
    looks = ("route53:ListHostedZones", "route53:ListResourceRecordSets")
    makes = ("route53:ChangeResourceRecordSets",)
    mends = ()
    repeatable = True

    def probe(self, context: Context) -> Probe:
        with aws_errors(self.step.title):
            zone = self.find(context)
            return Found({}, tuple(self._elsewhere(zone, context.connections.aws)) if zone else ())

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws import names

        if zone := self.find(context):
            names.point(aws, zone, self.settings["addresses"])
        return {}


OPERATIONS = (ElasticAddress, PrivateName, LeavesName)
