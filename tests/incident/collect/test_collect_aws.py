"""Test AWS evidence collection against the emulator through boto3."""

from __future__ import annotations

import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from fakes.awslab import AwsLab, lab, make_lab
from meshlab.incident.collect.collection import FetchOutcome, collect
from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.incident.store.events import iter_evidence_rows
from meshlab.incident.store.ingest import ingest
from meshlab.live.aws import keys, trail
from meshlab.live.aws.session import AwsSession
from meshlab.model import Topology

__all__ = ["lab", "make_lab"]


def test_cloudtrail_shows_who_terminated_an_instance(lab: AwsLab, cluster: Topology, tmp_path: Path) -> None:
    started_at = time.time() - 1
    tags = [{"Key": "meshlab:cluster", "Value": cluster.name}, {"Key": "Name", "Value": "master-1"}]
    tag_specs = [{"ResourceType": "instance", "Tags": tags}]
    instance = lab.launch(lab.create_network(), TagSpecifications=tag_specs)
    lab.terminate(instance)
    session = AwsSession("us-east-1", endpoint_url=lab.cloud.endpoint, credentials=lab.cloud.credentials)
    collection = collect(LiveSources(cluster, started_at, aws=lambda: session), tmp_path / "bundle")
    session.close()
    outcomes = {result.file: result.outcome for result in collection.results}
    assert outcomes == {
        "aws/cloudtrail.json": FetchOutcome.GOT,
        "aws/scaling-activities.json": FetchOutcome.EMPTY,
        "aws/instances.json": FetchOutcome.GOT,
        "aws/instance-status.json": FetchOutcome.GOT,
        f"aws/console-{instance}.json": outcomes[f"aws/console-{instance}.json"],
    }
    ingested = ingest([tmp_path / "bundle"], tmp_path / "incident", topology=cluster)
    assert not any(tally.not_understood for tally in ingested.tallies.values())
    terminations = [
        row for row in iter_evidence_rows(tmp_path / "incident") if "TerminateInstances" in row.text
    ]
    assert [(row.component, row.actor, row.keys["actor"]) for row in terminations] == [
        ("master-1", "cloudtrail", "meshlab")
    ]


def test_scaling_activities_stop_paging_at_start_time() -> None:
    now = datetime(2026, 11, 28, 3, tzinfo=UTC)
    fetched: list[int] = []

    class Session:
        def iter_rows(self, *of: str, **params: Any) -> Iterator[dict[str, Any]]:
            yield {
                "ActivityId": "stuck",
                "StartTime": now - timedelta(days=1),
                "StatusCode": "MidLifecycleAction",
            }
            for hours in range(1, 9):
                fetched.append(hours)
                yield {
                    "ActivityId": str(hours),
                    "StartTime": now - timedelta(hours=hours),
                    "StatusCode": "Successful",
                }

    activities = trail.iter_scaling_activities(Session(), now - timedelta(hours=2.5))  # type: ignore[arg-type]
    assert [activity["ActivityId"] for activity in activities] == ["stuck", "1", "2"]
    assert fetched == [1, 2, 3]


def test_global_service_events_are_collected_once(lab: AwsLab) -> None:
    window = datetime.now(UTC) - timedelta(hours=1), datetime.now(UTC) + timedelta(hours=1)
    virginia, frankfurt = (
        AwsSession(region, endpoint_url=lab.cloud.endpoint, credentials=lab.cloud.credentials)
        for region in ("us-east-1", "eu-central-1")
    )
    frankfurt.call("route53", "create_hosted_zone", Name="example.net", CallerReference="one")
    keys.create_role(frankfurt, "role", {"of": "test"})
    keys.create_key(frankfurt, "regional", {"of": "test"})
    virginia.call("ec2", "create_internet_gateway")
    for session, regional in ((frankfurt, "CreateKey"), (virginia, "CreateInternetGateway")):
        events = [event["EventName"] for event in trail.iter_write_events(session, *window)]
        session.close()
        assert events == [regional, "CreateRole", "CreateHostedZone"]
