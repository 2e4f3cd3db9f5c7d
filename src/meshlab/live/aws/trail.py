"""What AWS remembers of a time: who changed what, what groups of instances did by themselves, how instances are."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import closing, nullcontext
from datetime import datetime
from typing import Any

from meshlab.live.aws.session import AwsSession

FILTER_VALUES = 200
"""Values that one filter of EC2 takes (its API reference, `Filter`)."""
_GLOBAL_SOURCES = ("iam.amazonaws.com", "route53.amazonaws.com")
_FINISHED = ("Successful", "Failed", "Cancelled")


def reservations(aws: AwsSession, addresses: Iterable[str], tags: dict[str, str]) -> list[dict[str, Any]]:
    """Every reservation with an instance with these tags, or of one of these private addresses in the same network.

    An instance that was terminated has no address any more, and its tags for about an hour. Other networks of a region
    may have the same addresses; all are looked at where nothing has the tags.
    """

    def asked(*filters: dict[str, Any]) -> list[dict[str, Any]]:
        return aws.rows("ec2", "describe_instances", "Reservations", Filters=list(filters))

    rows = asked(*({"Name": f"tag:{name}", "Values": [value]} for name, value in sorted(tags.items())))
    networks = {one["VpcId"] for row in rows for one in row["Instances"] if one.get("VpcId")}
    within = [{"Name": "vpc-id", "Values": sorted(networks)}] if networks else []
    wanted = sorted(addresses)
    for first in range(0, len(wanted), FILTER_VALUES):
        some = wanted[first : first + FILTER_VALUES]
        rows += asked({"Name": "private-ip-address", "Values": some}, *within)
    found = {row["ReservationId"]: row for row in rows}
    return [found[name] for name in sorted(found)]


def statuses(aws: AwsSession, ids: Iterable[str]) -> list[dict[str, Any]]:
    """The status checks of instances, and what is planned for them."""
    return aws.rows(
        "ec2",
        "describe_instance_status",
        "InstanceStatuses",
        InstanceIds=sorted(ids),
        IncludeAllInstances=True,
    )


def changes(aws: AwsSession, since: datetime, until: datetime) -> Iterator[dict[str, Any]]:
    """Yield the region's write events, then those of IAM and Route 53; each newest first, about 15 minutes late."""
    yield from _events(aws, "ReadOnly", "false", StartTime=since, EndTime=until)
    if aws.region != aws.global_region:
        with closing(aws.in_region(aws.global_region)) as home:
            events = _events(home, "ReadOnly", "false", StartTime=since, EndTime=until)
            yield from (event for event in events if event.get("EventSource") in _GLOBAL_SOURCES)


def changes_of(
    aws: AwsSession, resource: str, since: datetime, *, is_global: bool = False
) -> Iterator[dict[str, Any]]:
    """Yield the write events of one resource, newest first. IAM and Route 53 resources are global."""
    with closing(aws.in_region(aws.global_region)) if is_global else nullcontext(aws) as session:
        events = _events(session, "ResourceName", resource, StartTime=since)
        yield from (event for event in events if event.get("ReadOnly") != "true")


def _events(aws: AwsSession, key: str, value: str, **window: datetime) -> Iterator[dict[str, Any]]:
    selected = [{"AttributeKey": key, "AttributeValue": value}]
    return aws.each_row("cloudtrail", "lookup_events", "Events", LookupAttributes=selected, **window)


def activities(aws: AwsSession, since: datetime) -> Iterator[dict[str, Any]]:
    """Yield the scaling activities that are unfinished or started since then, including those of deleted groups.

    AWS lists unfinished activities first, however old, and then the others, newest first.
    """
    listed = aws.each_row(
        "autoscaling", "describe_scaling_activities", "Activities", IncludeDeletedGroups=True
    )
    for activity in listed:
        if activity["StartTime"] < since and activity["StatusCode"] in _FINISHED:
            return
        yield activity
