"""Collect EC2 instances, CloudTrail changes, Auto Scaling activities and console output."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING

from meshlab.incident.collect.collectors.formats import fetch_json_lines, format_json_line
from meshlab.incident.collect.collectors.interface import Artifact, ArtifactSource, LiveSources

if TYPE_CHECKING:
    from meshlab.live.aws.session import AwsSession


def find_aws_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield AWS as a source if the topology has machines in an AWS region."""
    regions = {site.name for site in sources.topology.sites if site.place == "aws-region"}
    if sources.aws is not None and any(machine.site in regions for machine in sources.topology.machines):
        yield ArtifactSource("AWS", partial(_list_artifacts, sources, sources.aws))


def _list_artifacts(sources: LiveSources, create_session: Callable[[], AwsSession]) -> Iterator[Artifact]:
    from meshlab.live.aws import compute, trail

    session = create_session()
    topology = sources.topology
    session.identity()  # a connectivity check that needs no permissions
    since = datetime.fromtimestamp(sources.since, UTC)
    until = datetime.fromtimestamp(sources.until, UTC)
    changes = partial(fetch_json_lines, lambda: trail.iter_write_events(session, since, until))
    yield Artifact("changes in the account", "aws/cloudtrail.json", changes)
    activities = partial(fetch_json_lines, lambda: trail.iter_scaling_activities(session, since))
    yield Artifact("Auto Scaling activities", "aws/scaling-activities.json", activities)

    addresses = [machine.address for machine in topology.machines]
    vpc_ids = [site.vpc_id for site in topology.sites if site.vpc_id]
    reservations = trail.find_reservations(session, addresses, {"meshlab:cluster": topology.name}, vpc_ids)
    yield Artifact("instances", "aws/instances.json", partial(fetch_json_lines, lambda: reservations))
    ids = sorted(
        instance["InstanceId"] for reservation in reservations for instance in reservation["Instances"]
    )
    if ids:
        checks = partial(fetch_json_lines, lambda: trail.list_instance_statuses(session, ids))
        yield Artifact("status checks of the instances", "aws/instance-status.json", checks)

    def fetch_console(instance: str) -> Iterator[bytes]:
        output = compute.get_console_output(session, instance)
        if output:
            yield format_json_line({"InstanceId": instance, "Output": output})

    for instance in ids:
        yield Artifact(
            f"the console of {instance}", f"aws/console-{instance}.json", partial(fetch_console, instance)
        )
