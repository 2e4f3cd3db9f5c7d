"""Read incident evidence from AWS: CloudTrail events, Auto Scaling activities and instance status."""

from collections.abc import Iterable, Iterator
from contextlib import closing, nullcontext
from datetime import datetime
from typing import Any

from meshlab.live.aws.session import AwsSession
from meshlab.live.aws.sweep import MAX_FILTER_VALUES

_GLOBAL_SOURCES = ("iam.amazonaws.com", "route53.amazonaws.com")
_FINISHED_STATUSES = ("Successful", "Failed", "Cancelled")


def find_reservations(
    aws: AwsSession, addresses: Iterable[str], tags: dict[str, str], stated_vpc_ids: Iterable[str]
) -> list[dict[str, Any]]:
    """Return the reservations of instances that have the tags, or one of the addresses in the same or a stated VPC.

    A terminated instance loses its address but keeps its tags for about an hour. Other VPCs may reuse the
    addresses, so they are not searched.
    """

    def describe(*filters: dict[str, Any]) -> list[dict[str, Any]]:
        return aws.rows("ec2", "describe_instances", "Reservations", Filters=list(filters))

    rows = describe(*({"Name": f"tag:{name}", "Values": [value]} for name, value in sorted(tags.items())))
    vpc_ids = {instance["VpcId"] for row in rows for instance in row["Instances"] if instance.get("VpcId")}
    vpc_ids.update(stated_vpc_ids)
    vpc_filter = {"Name": "vpc-id", "Values": sorted(vpc_ids)}
    sorted_addresses = sorted(addresses) if vpc_ids else []
    for start in range(0, len(sorted_addresses), MAX_FILTER_VALUES):
        batch = sorted_addresses[start : start + MAX_FILTER_VALUES]
        rows += describe({"Name": "private-ip-address", "Values": batch}, vpc_filter)
    rows_by_id = {row["ReservationId"]: row for row in rows}
    return [rows_by_id[name] for name in sorted(rows_by_id)]


def list_instance_statuses(aws: AwsSession, ids: Iterable[str]) -> list[dict[str, Any]]:
    """Return the status checks and scheduled events of instances."""
    return aws.rows(
        "ec2",
        "describe_instance_status",
        "InstanceStatuses",
        InstanceIds=sorted(ids),
        IncludeAllInstances=True,
    )


def iter_write_events(aws: AwsSession, since: datetime, until: datetime) -> Iterator[dict[str, Any]]:
    """Yield the region's CloudTrail write events, then those of IAM and Route 53.

    Each group is ordered newest first. Events appear about 15 minutes late.
    """
    yield from _lookup_events(aws, "ReadOnly", "false", StartTime=since, EndTime=until)
    if aws.region != aws.global_region:
        with closing(aws.in_region(aws.global_region)) as global_session:
            events = _lookup_events(global_session, "ReadOnly", "false", StartTime=since, EndTime=until)
            yield from (event for event in events if event.get("EventSource") in _GLOBAL_SOURCES)


def iter_resource_changes(
    aws: AwsSession, resource: str, since: datetime, *, is_global: bool = False
) -> Iterator[dict[str, Any]]:
    """Yield the write events of one resource, newest first. IAM and Route 53 resources are global."""
    with closing(aws.in_region(aws.global_region)) if is_global else nullcontext(aws) as session:
        events = _lookup_events(session, "ResourceName", resource, StartTime=since)
        yield from (event for event in events if event.get("ReadOnly") != "true")


def _lookup_events(aws: AwsSession, key: str, value: str, **window: datetime) -> Iterator[dict[str, Any]]:
    attributes = [{"AttributeKey": key, "AttributeValue": value}]
    return aws.iter_rows("cloudtrail", "lookup_events", "Events", LookupAttributes=attributes, **window)


def iter_scaling_activities(aws: AwsSession, since: datetime) -> Iterator[dict[str, Any]]:
    """Yield the scaling activities that are unfinished or started since then, including those of deleted groups.

    AWS lists unfinished activities first, however old, and then the others, newest first.
    """
    rows = aws.iter_rows(
        "autoscaling", "describe_scaling_activities", "Activities", IncludeDeletedGroups=True
    )
    for activity in rows:
        if activity["StartTime"] < since and activity["StatusCode"] in _FINISHED_STATUSES:
            return
        yield activity
