"""Tests of change detection: each change is listed once, whichever log reports it."""

from __future__ import annotations

import json

from detector_harness import mentions, run_detectors

from meshlab.incident.detect import changes


def make_cloudtrail_line(event: str, second: int = 5, **parameters: str) -> str:
    record = {
        "eventTime": f"2026-05-02T03:00:{second:02}Z",
        "eventSource": "ec2.amazonaws.com",
        "eventName": event,
    }
    return json.dumps({**record, "userIdentity": {"userName": "ada"}, "requestParameters": parameters}) + "\n"


def list_changes(files: dict[str, str]) -> list[str]:
    findings = run_detectors(changes.detect_changes, files)
    assert {(finding.kind, finding.component, finding.state) for finding in findings} <= {
        ("change", "changes", None)
    }
    return [finding.text for finding in findings]


def test_repeated_change_is_listed_once_with_count() -> None:
    log = "".join(
        make_cloudtrail_line("AuthorizeSecurityGroupIngress", second, groupId="sg-7") for second in (5, 6, 7)
    )
    assert list_changes({"trail.jsonl": log + make_cloudtrail_line("DescribeInstances")}) == [
        "ada: AuthorizeSecurityGroupIngress sg-7 (3 times)"
    ]


def test_read_only_commands_are_ignored() -> None:
    typed = "$ kubectl get pods\n$ kubectl delete pod vault-0\n"
    assert list_changes({"paste.txt": typed}) == ["somebody typed: kubectl delete pod vault-0"]


def test_journal_steps_are_one_change_unless_nothing_was_done() -> None:
    def list_journal_changes(*records: tuple[str, str]) -> list[str]:
        lines = (
            json.dumps(
                {"run": "c0dc5391", "step": step, "kind": kind, "time": 1777690800.0 + number, "text": ""}
            )
            for number, (step, kind) in enumerate(records)
        )
        return list_changes({"journal.json": "\n".join(lines) + "\n"})

    read_only = [("aws/vpc", "adopted"), ("verify/claims", "intent"), ("verify/claims", "result")]
    assert list_journal_changes(*read_only) == []
    (change,) = list_journal_changes(
        *read_only,
        ("talos/upgrade-a", "intent"),
        ("talos/upgrade-a", "result"),
        ("talos/upgrade-b", "intent"),
    )
    assert "talos/upgrade-a" in change and "talos/upgrade-b" in change and "c0dc5391" in change
    assert "aws/vpc" not in change


def test_member_and_instance_changes_are_listed() -> None:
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
    instance, member = list_changes({"etcd.log": log, "events.jsonl": terminated})
    assert mentions(instance, "i-0123456789abcdef0", "terminated") and mentions(
        member, "2bf21d07e5a84c22", "removed"
    )


def make_node_info(hour: int, version: str) -> str:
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


def test_version_change_is_an_upgrade() -> None:
    log = make_node_info(1, "4.7.1") + make_node_info(2, "4.7.1") + make_node_info(5, "4.8.0")
    (upgrade,) = run_detectors(changes.detect_changes, {"polls.jsonl": log})
    assert mentions(upgrade, "tron", "4.7.1", "4.8.0")
    assert upgrade.start[1] - upgrade.start[0] > 3 * 3600
    assert not list_changes({"polls.jsonl": log + make_node_info(6, "4.7.1")}), (
        "two nodes, and none was upgraded"
    )
