"""Rules for Route 53's private zones. Source: Route 53 API reference, the errors of each call."""

from __future__ import annotations

from typing import Any

from meshlab.emulate.aws.rules.context import Rules, World
from meshlab.emulate.aws.wire import AwsFault, Call


async def reference_serves_once(call: Call, world: World) -> None:
    """A caller reference is refused the second time, also when its zone has gone: it never gives the first answer."""
    reference = call.params["CallerReference"]
    if reference in world.references:
        said = f"A hosted zone has already been created with the specified caller reference: {reference}"
        raise AwsFault("HostedZoneAlreadyExists", said, 409)


async def network_has_no_zone_of_that_name(call: Call, world: World) -> None:
    """The VPC is there, and has not two zones of one name."""
    vpc = call.params.get("VPC", {}).get("VPCId")
    if not vpc:
        return
    if not await world.listed("DescribeVpcs", "Vpcs", vpc_id=vpc):
        raise AwsFault("InvalidVPCId", f"The VPC: {vpc} is not valid")
    ask = world.backend.ask
    name = call.params.get("Name")
    if name is None:
        name = (await ask("route53", "GetHostedZone", Id=call.params["HostedZoneId"]))["HostedZone"]["Name"]
    there = await ask("route53", "ListHostedZonesByVPC", VPCId=vpc, VPCRegion=world.settings.region)
    for zone in there["HostedZoneSummaries"]:
        if zone["Name"].rstrip(".") == name.rstrip("."):
            said = f"The VPC {vpc} has already been associated with the hosted zone {zone['HostedZoneId']}"
            raise AwsFault("ConflictingDomainExists", f"{said} with the same domain name.")


async def zone_of_a_network_is_private(call: Call, world: World) -> None:
    """Naming a VPC is enough, as Terraform's provider does it; moto would make a public zone."""
    if "VPC" in call.params:
        call.params["HostedZoneConfig"] = {**call.params.get("HostedZoneConfig", {}), "PrivateZone": True}
        call.amended = True


async def only_what_is_there_is_deleted(call: Call, world: World) -> None:
    """A record is deleted by all its values as they are now; moto takes any that it ever had."""
    asked = [
        one["ResourceRecordSet"] for one in call.params["ChangeBatch"]["Changes"] if one["Action"] == "DELETE"
    ]
    if not asked:
        return
    listed = await world.backend.ask(
        "route53", "ListResourceRecordSets", HostedZoneId=call.params["HostedZoneId"]
    )
    for record in asked:
        if _told(record) not in map(_told, listed["ResourceRecordSets"]):
            said = f"Tried to delete resource record set [name='{record['Name']}', type='{record['Type']}']"
            raise AwsFault("InvalidChangeBatch", f"[{said} but it was not found]")


def _told(record: dict[str, Any]) -> tuple[Any, ...]:
    values = sorted(one["Value"] for one in record.get("ResourceRecords", []))
    return record["Name"].rstrip("."), record["Type"], record.get("TTL"), values


ZONE_RULES: Rules = {
    "CreateHostedZone": (
        reference_serves_once,
        network_has_no_zone_of_that_name,
        zone_of_a_network_is_private,
    ),
    "AssociateVPCWithHostedZone": (network_has_no_zone_of_that_name,),
    "ChangeResourceRecordSets": (only_what_is_there_is_deleted,),
}
