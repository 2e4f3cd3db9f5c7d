"""Rules for Route 53's private zones. Source: Route 53 API reference, the errors of each call."""

from __future__ import annotations

from typing import Any

from meshlab.emulate.aws.rules.context import Rules, World
from meshlab.emulate.aws.wire import AwsFault, Call


async def reference_serves_once(call: Call, world: World) -> None:
    """Reject a reused caller reference, even after its zone is deleted. The first result is never replayed."""
    reference = call.params["CallerReference"]
    if reference in world.references:
        message = f"A hosted zone has already been created with the specified caller reference: {reference}"
        raise AwsFault("HostedZoneAlreadyExists", message, 409)


async def network_has_no_zone_of_that_name(call: Call, world: World) -> None:
    """The VPC must exist and must not already have a zone with this name."""
    vpc = call.params.get("VPC", {}).get("VPCId")
    if not vpc:
        return
    if not await world.listed("DescribeVpcs", "Vpcs", vpc_id=vpc):
        raise AwsFault("InvalidVPCId", f"The VPC: {vpc} is not valid")
    call_moto = world.backend.ask
    name = call.params.get("Name")
    if name is None:
        name = (await call_moto("route53", "GetHostedZone", Id=call.params["HostedZoneId"]))["HostedZone"][
            "Name"
        ]
    response = await call_moto("route53", "ListHostedZonesByVPC", VPCId=vpc, VPCRegion=world.settings.region)
    for zone in response["HostedZoneSummaries"]:
        if zone["Name"].rstrip(".") == name.rstrip("."):
            message = f"The VPC {vpc} has already been associated with the hosted zone {zone['HostedZoneId']}"
            raise AwsFault("ConflictingDomainExists", f"{message} with the same domain name.")


async def zone_of_a_network_is_private(call: Call, world: World) -> None:
    """Make a zone private if it specifies a VPC, as Terraform's provider expects. moto would make it public."""
    if "VPC" in call.params:
        call.params["HostedZoneConfig"] = {**call.params.get("HostedZoneConfig", {}), "PrivateZone": True}
        call.amended = True


async def only_what_is_there_is_deleted(call: Call, world: World) -> None:
    """A deletion must match all current values of the record. moto also accepts earlier values."""
    deletions = [
        entry["ResourceRecordSet"]
        for entry in call.params["ChangeBatch"]["Changes"]
        if entry["Action"] == "DELETE"
    ]
    if not deletions:
        return
    response = await world.backend.ask(
        "route53", "ListResourceRecordSets", HostedZoneId=call.params["HostedZoneId"]
    )
    for record in deletions:
        if _told(record) not in map(_told, response["ResourceRecordSets"]):
            message = (
                f"Tried to delete resource record set [name='{record['Name']}', type='{record['Type']}']"
            )
            raise AwsFault("InvalidChangeBatch", f"[{message} but it was not found]")


def _told(record: dict[str, Any]) -> tuple[Any, ...]:
    values = sorted(entry["Value"] for entry in record.get("ResourceRecords", []))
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
