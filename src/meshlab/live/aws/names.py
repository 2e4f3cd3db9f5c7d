"""A name that resolves inside a VPC: a private zone of Route 53 with one record, at its apex."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from meshlab.live.aws.session import AwsSession

TTL_S = 60
_OF_EVERY_ZONE = ("NS", "SOA")


@dataclass(frozen=True)
class PrivateZone:
    """A private hosted zone. ``name`` has no dot at its end; ``comment`` is all that it can be given as it is made."""

    id: str
    name: str
    comment: str


@dataclass(frozen=True)
class Record:
    """The values of one name and type; an alias has none, and no time to live."""

    name: str
    type: str
    ttl_s: int
    values: tuple[str, ...]


def private_zones(aws: AwsSession) -> list[PrivateZone]:
    """The private zones of the account, of all regions, by id."""
    rows = aws.rows("route53", "list_hosted_zones", "HostedZones")
    found = (_zone_of(row) for row in rows if row.get("Config", {}).get("PrivateZone"))
    return sorted(found, key=lambda zone: zone.id)


def create_zone(aws: AwsSession, name: str, vpc: str, comment: str, *, token: str) -> PrivateZone:
    """Makes a zone for a VPC. Natural key: name and VPC (EXISTS); a token serves once (TOKEN_SPENT)."""
    made = aws.call(
        "route53",
        "create_hosted_zone",
        Name=name,
        VPC={"VPCRegion": aws.region, "VPCId": vpc},
        CallerReference=token,
        HostedZoneConfig={"Comment": comment, "PrivateZone": True},
    )
    return _zone_of(made["HostedZone"])


def networks_of(aws: AwsSession, zone: str) -> tuple[str, ...]:
    """The VPCs in which a zone's names resolve."""
    return tuple(row["VPCId"] for row in aws.call("route53", "get_hosted_zone", Id=zone).get("VPCs", []))


def associate_zone(aws: AwsSession, zone: str, vpc: str) -> None:
    """Lets a zone's names resolve in one more VPC."""
    named = {"VPCRegion": aws.region, "VPCId": vpc}
    aws.call("route53", "associate_vpc_with_hosted_zone", HostedZoneId=zone, VPC=named)


def records(aws: AwsSession, zone: str) -> list[Record]:
    """What somebody has put into a zone, as far as its first 300 records; those of the apex come first."""
    rows = aws.call("route53", "list_resource_record_sets", HostedZoneId=zone)["ResourceRecordSets"]
    return [
        Record(
            row["Name"].rstrip("."),
            row["Type"],
            int(row.get("TTL", 0)),
            tuple(one["Value"] for one in row.get("ResourceRecords", [])),
        )
        for row in rows
        if row["Type"] not in _OF_EVERY_ZONE
    ]


def point(aws: AwsSession, zone: PrivateZone, addresses: Sequence[str]) -> None:
    """Makes the zone's own name lead to these IPv4 addresses and no others; may be repeated."""
    _change(aws, zone.id, "UPSERT", Record(zone.name, "A", TTL_S, tuple(addresses)))


def delete_record(aws: AwsSession, zone: str, record: Record) -> None:
    """Removes a record, which has to be named exactly as it is."""
    _change(aws, zone, "DELETE", record)


def delete_zone(aws: AwsSession, zone: str) -> None:
    """Removes a zone; DEPENDENCY while it has records."""
    aws.call("route53", "delete_hosted_zone", Id=zone)


def _change(aws: AwsSession, zone: str, action: str, record: Record) -> None:
    said = {
        "Name": record.name,
        "Type": record.type,
        "TTL": record.ttl_s,
        "ResourceRecords": [{"Value": value} for value in record.values],
    }
    batch = {"Changes": [{"Action": action, "ResourceRecordSet": said}]}
    aws.call("route53", "change_resource_record_sets", HostedZoneId=zone, ChangeBatch=batch)


def _zone_of(row: Mapping[str, Any]) -> PrivateZone:
    comment = row.get("Config", {}).get("Comment") or ""
    return PrivateZone(row["Id"].rpartition("/")[2], row["Name"].rstrip("."), comment)
