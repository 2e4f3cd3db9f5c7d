"""Collect EC2 instances, CloudTrail changes, Auto Scaling activities and console output."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING

from meshlab.incident.collect.collectors.formats import line
from meshlab.incident.collect.collectors.interface import Holder, Piece, Sources

if TYPE_CHECKING:
    from meshlab.live.aws.session import AwsSession


def aws(sources: Sources) -> Iterable[Holder]:
    """Yield AWS as a source if the topology has machines in an AWS region."""
    regions = {site.name for site in sources.topology.sites if site.place == "aws-region"}
    if sources.aws is not None and any(machine.site in regions for machine in sources.topology.machines):
        yield Holder("AWS", partial(_pieces, sources, sources.aws))


def _pieces(sources: Sources, make: Callable[[], AwsSession]) -> Iterator[Piece]:
    from meshlab.live.aws import compute, trail

    session = make()
    topology = sources.topology
    session.identity()  # a connectivity check that needs no permissions
    since = datetime.fromtimestamp(sources.since, UTC)
    until = datetime.fromtimestamp(sources.until, UTC)
    changes = partial(_lines, lambda: trail.changes(session, since, until))
    yield Piece("changes in the account", "aws/cloudtrail.json", changes)
    activities = partial(_lines, lambda: trail.activities(session, since))
    yield Piece("Auto Scaling activities", "aws/scaling-activities.json", activities)

    addresses = [machine.address for machine in topology.machines]
    reservations = trail.reservations(session, addresses, {"meshlab:cluster": topology.name})
    yield Piece("instances", "aws/instances.json", partial(_lines, lambda: reservations))
    ids = sorted(
        instance["InstanceId"] for reservation in reservations for instance in reservation["Instances"]
    )
    if ids:
        checks = partial(_lines, lambda: trail.statuses(session, ids))
        yield Piece("status checks of the instances", "aws/instance-status.json", checks)

    def fetch_console(instance: str) -> Iterator[bytes]:
        output = compute.console(session, instance)
        if output:
            yield line({"InstanceId": instance, "Output": output})

    for instance in ids:
        yield Piece(
            f"the console of {instance}", f"aws/console-{instance}.json", partial(fetch_console, instance)
        )


def _lines(rows: Callable[[], Iterable[dict[str, object]]]) -> Iterator[bytes]:
    return map(line, rows())
