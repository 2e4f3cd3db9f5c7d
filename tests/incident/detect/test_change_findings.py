"""Tests of change detection: each change is listed once, whichever log reports it."""

from __future__ import annotations

import json

from found_in import found, mentions

from meshlab.incident.detect import changes


def trail(event: str, second: int = 5, **asked: str) -> str:
    record = {
        "eventTime": f"2026-05-02T03:00:{second:02}Z",
        "eventSource": "ec2.amazonaws.com",
        "eventName": event,
    }
    return json.dumps({**record, "userIdentity": {"userName": "ada"}, "requestParameters": asked}) + "\n"


def told(files: dict[str, str]) -> list[str]:
    findings = found(changes.lane, files)
    assert {(finding.kind, finding.component, finding.state) for finding in findings} <= {
        ("change", "changes", None)
    }
    return [finding.text for finding in findings]


def test_a_change_is_told_once_with_how_often_it_was() -> None:
    log = "".join(trail("AuthorizeSecurityGroupIngress", second, groupId="sg-7") for second in (5, 6, 7))
    assert told({"trail.jsonl": log + trail("DescribeInstances")}) == [
        "ada: AuthorizeSecurityGroupIngress sg-7 (3 times)"
    ]


def test_who_only_looks_changes_nothing() -> None:
    typed = "$ kubectl get pods\n$ kubectl delete pod vault-0\n"
    assert told({"paste.txt": typed}) == ["somebody typed: kubectl delete pod vault-0"]


def test_members_and_instances_stand_beside_what_was_typed() -> None:
    removed = {"level": "info", "ts": "2026-05-02T03:00:05Z", "msg": "removed member"}
    log = json.dumps({**removed, "removed-remote-peer-id": "2bf21d07e5a84c22"})
    event = {
        "detail-type": "EC2 Instance State-change Notification",
        "source": "aws.ec2",
        "time": "2026-05-02T03:09:05Z",
    }
    terminated = json.dumps(
        {**event, "detail": {"instance-id": "i-0123456789abcdef0", "state": "terminated"}}
    )
    instance, member = told({"etcd.log": log, "events.jsonl": terminated})
    assert mentions(instance, "i-0123456789abcdef0", "terminated") and mentions(
        member, "2bf21d07e5a84c22", "removed"
    )


def polled(hour: int, version: str) -> str:
    status = {
        "block": "Num:7,ID:00ab",
        "solidityBlock": "Num:6,ID:00ab",
        "peerList": [],
        "currentConnectCount": 9,
    }
    millis = 1_777_680_000_000 + hour * 3_600_000
    return (
        json.dumps({**status, "configNodeInfo": {"codeVersion": version}, "currentTimeMillis": millis}) + "\n"
    )


def test_a_program_that_says_another_version_was_upgraded_in_between() -> None:
    log = polled(1, "4.7.1") + polled(2, "4.7.1") + polled(5, "4.8.0")
    (upgrade,) = found(changes.lane, {"polls.jsonl": log})
    assert mentions(upgrade, "tron", "4.7.1", "4.8.0")
    assert upgrade.start[1] - upgrade.start[0] > 3 * 3600
    assert not told({"polls.jsonl": log + polled(6, "4.7.1")}), "two nodes, and none was upgraded"
