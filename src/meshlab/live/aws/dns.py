"""Route 53 private hosted zones with a single A record at the apex."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from meshlab.live.aws.session import AwsSession

TTL_S = 60
_DEFAULT_RECORD_TYPES = ("NS", "SOA")


@dataclass(frozen=True)
class PrivateZone:
    """A private hosted zone. `name` has no trailing dot. `comment` is the only metadata settable at creation."""

    id: str
    name: str
    comment: str


@dataclass(frozen=True)
class DnsRecord:
    """A record set. An alias record has no values and no TTL."""

    name: str
    type: str
    ttl_s: int
    values: tuple[str, ...]


def list_private_zones(aws: AwsSession) -> list[PrivateZone]:
    """Return the account's private zones in all regions, sorted by ID."""
    rows = aws.rows("route53", "list_hosted_zones", "HostedZones")
    zones = (_parse_zone(row) for row in rows if row.get("Config", {}).get("PrivateZone"))
    return sorted(zones, key=lambda zone: zone.id)


def create_zone(aws: AwsSession, name: str, vpc: str, comment: str, *, token: str) -> PrivateZone:
    """Create a private zone. Fails with EXISTS for the same name and VPC, or TOKEN_SPENT for a reused token."""
    response = aws.call(
        "route53",
        "create_hosted_zone",
        Name=name,
        VPC={"VPCRegion": aws.region, "VPCId": vpc},
        CallerReference=token,
        HostedZoneConfig={"Comment": comment, "PrivateZone": True},
    )
    return _parse_zone(response["HostedZone"])


def list_zone_vpcs(aws: AwsSession, zone: str) -> tuple[str, ...]:
    """Return the IDs of the VPCs associated with a zone."""
    return tuple(row["VPCId"] for row in aws.call("route53", "get_hosted_zone", Id=zone).get("VPCs", []))


def associate_zone(aws: AwsSession, zone: str, vpc: str) -> None:
    """Associate a zone with another VPC."""
    vpc_reference = {"VPCRegion": aws.region, "VPCId": vpc}
    aws.call("route53", "associate_vpc_with_hosted_zone", HostedZoneId=zone, VPC=vpc_reference)


def list_records(aws: AwsSession, zone: str) -> list[DnsRecord]:
    """Return a zone's first 300 record sets, apex first, without NS and SOA."""
    rows = aws.call("route53", "list_resource_record_sets", HostedZoneId=zone)["ResourceRecordSets"]
    return [
        DnsRecord(
            row["Name"].rstrip("."),
            row["Type"],
            int(row.get("TTL", 0)),
            tuple(entry["Value"] for entry in row.get("ResourceRecords", [])),
        )
        for row in rows
        if row["Type"] not in _DEFAULT_RECORD_TYPES
    ]


def set_apex_addresses(aws: AwsSession, zone: PrivateZone, addresses: Sequence[str]) -> None:
    """Set the A record at the zone's apex to exactly these addresses. Idempotent."""
    _change_record(aws, zone.id, "UPSERT", DnsRecord(zone.name, "A", TTL_S, tuple(addresses)))


def delete_record(aws: AwsSession, zone: str, record: DnsRecord) -> None:
    """Delete a record set, which must match the existing one exactly."""
    _change_record(aws, zone, "DELETE", record)


def delete_zone(aws: AwsSession, zone: str) -> None:
    """Delete a zone. Fails with DEPENDENCY if it has records."""
    aws.call("route53", "delete_hosted_zone", Id=zone)


def _change_record(aws: AwsSession, zone: str, action: str, record: DnsRecord) -> None:
    record_set = {
        "Name": record.name,
        "Type": record.type,
        "TTL": record.ttl_s,
        "ResourceRecords": [{"Value": value} for value in record.values],
    }
    batch = {"Changes": [{"Action": action, "ResourceRecordSet": record_set}]}
    aws.call("route53", "change_resource_record_sets", HostedZoneId=zone, ChangeBatch=batch)


def _parse_zone(row: Mapping[str, Any]) -> PrivateZone:
    comment = row.get("Config", {}).get("Comment") or ""
    return PrivateZone(row["Id"].rpartition("/")[2], row["Name"].rstrip("."), comment)
