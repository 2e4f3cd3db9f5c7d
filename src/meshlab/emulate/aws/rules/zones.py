"""The AWS emulator's validation rules for Route 53 private hosted zones.

Source: the errors that the Route 53 API reference lists for each call.
"""

from typing import Any

from meshlab.emulate.aws.rules.context import RuleContext, Rules
from meshlab.emulate.aws.wire import AwsFault, AwsRequest


async def check_caller_reference_unused(call: AwsRequest, context: RuleContext) -> None:
    """Reject a reused caller reference, even after its zone is deleted. The first result is never replayed."""
    reference = call.params["CallerReference"]
    if reference in context.caller_references:
        message = f"A hosted zone has already been created with the specified caller reference: {reference}"
        raise AwsFault("HostedZoneAlreadyExists", message, 409)


async def check_zone_name_unique_in_vpc(call: AwsRequest, context: RuleContext) -> None:
    """The VPC must exist and must not already have a zone with this name."""
    vpc = call.params.get("VPC", {}).get("VPCId")
    if not vpc:
        return
    if not await context.describe("DescribeVpcs", "Vpcs", vpc_id=vpc):
        raise AwsFault("InvalidVPCId", f"The VPC: {vpc} is not valid")
    call_moto = context.backend.call
    name = call.params.get("Name")
    if name is None:
        name = (await call_moto("route53", "GetHostedZone", Id=call.params["HostedZoneId"]))["HostedZone"][
            "Name"
        ]
    response = await call_moto(
        "route53", "ListHostedZonesByVPC", VPCId=vpc, VPCRegion=context.settings.region
    )
    for zone in response["HostedZoneSummaries"]:
        if zone["Name"].rstrip(".") == name.rstrip("."):
            message = f"The VPC {vpc} has already been associated with the hosted zone {zone['HostedZoneId']}"
            raise AwsFault("ConflictingDomainExists", f"{message} with the same domain name.")


async def make_vpc_zone_private(call: AwsRequest, context: RuleContext) -> None:
    """Make a zone private if it specifies a VPC, as Terraform's provider expects. moto would make it public."""
    if "VPC" in call.params:
        call.params["HostedZoneConfig"] = {**call.params.get("HostedZoneConfig", {}), "PrivateZone": True}
        call.amended = True


async def check_deleted_records_match(call: AwsRequest, context: RuleContext) -> None:
    """A deletion must match all current values of the record. moto also accepts earlier values."""
    deletions = [
        entry["ResourceRecordSet"]
        for entry in call.params["ChangeBatch"]["Changes"]
        if entry["Action"] == "DELETE"
    ]
    if not deletions:
        return
    response = await context.backend.call(
        "route53", "ListResourceRecordSets", HostedZoneId=call.params["HostedZoneId"]
    )
    for record in deletions:
        if _normalize_record(record) not in map(_normalize_record, response["ResourceRecordSets"]):
            message = (
                f"Tried to delete resource record set [name='{record['Name']}', type='{record['Type']}']"
            )
            raise AwsFault("InvalidChangeBatch", f"[{message} but it was not found]")


def _normalize_record(record: dict[str, Any]) -> tuple[Any, ...]:
    values = sorted(entry["Value"] for entry in record.get("ResourceRecords", []))
    return record["Name"].rstrip("."), record["Type"], record.get("TTL"), values


ZONE_RULES: Rules = {
    "CreateHostedZone": (
        check_caller_reference_unused,
        check_zone_name_unique_in_vpc,
        make_vpc_zone_private,
    ),
    "AssociateVPCWithHostedZone": (check_zone_name_unique_in_vpc,),
    "ChangeResourceRecordSets": (check_deleted_records_match,),
}
