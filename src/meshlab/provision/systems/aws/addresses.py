"""How the masters are found: a fixed public address for each, and the endpoint's name for all."""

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
    """Adds the step that gives a machine its elastic IP, and gives the step's id; its price is with the machine's."""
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
    """Gives the endpoint's name where it is for us to make it resolve; else nothing.

    It is not where people come in through Omni, where it is an address, a machine's name or one of AWS' own, and where
    something else than a DNS record stands before the masters.
    """
    topology = draft.topology
    name = host(draft.topology).rstrip(".")
    others = [one for one in topology.of(LoadBalancer) if one.technology != "dns"]
    if draft.mode == "omni" or others or address(name) or machine_at(topology, name):
        return ""
    return name if "." in name and not name.endswith(".amazonaws.com") else ""


def endpoint_step(draft: Draft, name: str, vpc: str, *needs: str) -> str:
    """Adds the step that makes a name lead to the masters, and gives the step's id."""
    row = prices()["hosted-zone"]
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
        cost=Cost(per_month=row.mid, source=row.source),
    )


def leaves_name_step(draft: Draft, machine: Machine, others: Iterable[str], *needs: str) -> str:
    """Adds the step after which the endpoint's name leads to a master no more, and gives the step's id."""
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
    """An elastic IP at one machine. AllocateAddress has neither token nor natural key: the tag is all there is."""

    name = "aws.address"
    kind = "elastic-ip"
    looks = ("ec2:DescribeAddresses",)
    makes = ("ec2:AllocateAddress", "ec2:AssociateAddress", "ec2:CreateTags")
    removes = ("ec2:ReleaseAddress",)

    @property
    def _launch(self) -> str:
        return f"aws/{self.settings['machine']}"

    def probe(self, context: Context) -> Probe:
        found = super().probe(context)
        has = context.known(self._launch, "public_ip")
        if isinstance(found, Absent) and has and self.step.intent != "remove":
            return Absent(f"replaces public IP {has}; cross-site tunnels drop until peers learn the new IP")
        return found

    def describe(self, thing: Any) -> Result:
        return {"id": thing.id, "public_ip": thing.public_ip}

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        wanted = context.known(self._launch, "id")
        if not thing.instance or self._launch in context.absent or wanted not in (None, thing.instance):
            there = thing.instance or "no instance"
            words = f"{thing.public_ip} is associated with {there}"
            yield Edit("instance", thing.instance or None, wanted or self.settings["machine"], words)

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws.network import allocate_address, associate_address

        thing = self.find(context) or self.only(allocate_address(aws, self.tags(context)), context)
        associate_address(aws, thing.id, context.result(self._launch)["id"])
        return self.describe(thing)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws.network import release_address

        if thing.association:  # a terminated instance lets go of it by itself; from another it is not taken
            raise StepFailed(
                f"{thing.public_ip} is still used by {thing.instance or 'an interface'}", "retry"
            )
        release_address(aws, thing.id)


def mark(context: Context) -> str:
    """Gives the comment by which the cluster's zone is known; a zone has no region, and is made without tags."""
    return zone_comment(context.cluster, context.target.region)


def zone_comment(cluster: str, region: str) -> str:
    """Gives that comment for a cluster in a region."""
    return f"meshlab:cluster={cluster} in {region}"


def zones_of(context: Context) -> list[PrivateZone]:
    """Gives the private zones that were made for the cluster."""
    from meshlab.live.aws.names import private_zones

    zones = private_zones(context.connections.aws)
    return [zone for zone in zones if zone.comment.partition(_OWNED_BY)[0] == mark(context)]


class PrivateName(AwsOperation):
    """A private zone of the endpoint's name, whose one record has the masters' addresses.

    Where somebody has made a zone of that name for our VPC, it is theirs: it is left as it is.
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
        found = super().probe(context)
        if not isinstance(found, Absent) or self.step.intent == "remove":
            return found
        with aws_errors(self.step.title):
            theirs = self._of_others(context)
        return Found({"of_others": theirs}) if theirs else found

    def _of_others(self, context: Context) -> str:
        from meshlab.live.aws import names

        aws = context.connections.aws
        vpc = context.known("aws/vpc", "id")
        alike = (zone.id for zone in names.private_zones(aws) if zone.name == self.settings["name"])
        return next((zone for zone in alike if vpc in names.networks_of(aws, zone)), "")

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

        own = (one for one in records(aws, zone.id) if (one.name, one.type) == (zone.name, "A"))
        there = sorted(value for one in own for value in one.values)
        if there != list(self.settings["addresses"]):
            yield Edit("DNS A record", ", ".join(there) or None, ", ".join(self.settings["addresses"]))

    def make(self, context: Context, aws: AwsSession) -> Result:
        from meshlab.live.aws import names

        thing = self.find(context)
        vpc = context.result("aws/vpc")["id"]
        if thing is None:
            comment = mark(context) + _OWNED_BY + context.ownership.owner_id()
            thing = names.create_zone(aws, str(self.settings["name"]), vpc, comment, token=context.token)
        elif vpc not in names.networks_of(aws, thing.id):
            names.associate_zone(aws, thing.id, vpc)
        names.point(aws, thing, self.settings["addresses"])
        return self.describe(thing)

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        from meshlab.live.aws import names

        held = names.records(aws, thing.id)
        if others := [f"{one.type} {one.name}" for one in held if (one.name, one.type) != (thing.name, "A")]:
            raise StepFailed(
                f"hosted zone {thing.id} has records that meshlab did not create: {', '.join(others)}; delete them"
                " first",
                "needs-you",
            )
        for one in held:
            names.delete_record(aws, thing.id, one)
        names.delete_zone(aws, thing.id)


class LeavesName(PrivateName):
    """The record of our zone has only these `addresses`: those of the masters that stay. It makes no zone."""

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
