"""Tests of the EC2 detectors: shutdown attribution, replacements, status checks and launch failures."""

from __future__ import annotations

import json
from typing import Any

import pytest
from found_in import found, mentions

from meshlab.incident.detect.machines import instances
from meshlab.model.states import State

OLD = "i-0123456789abcdef0"
NEW = "i-0fedcba9876543210"
TABLE = f"InstanceId            PrivateIpAddress  Name\n{OLD}   10.7.0.9          north\n"
BALANCE = "instances were launched to balance instances in zones a b with other zones resulting in more than desired."
STOPPED = "an instance was taken out of service in response to an EC2 health check: it has been terminated or stopped."
CHECK = "an instance was taken out of service in response to EC2 instance status checks failure."


def activity(cause: str, instance: str = OLD, did: str = "Terminating", minute: int = 0) -> dict[str, Any]:
    return {
        "ActivityId": instance,
        "AutoScalingGroupName": "masters",
        "Description": f"{did} EC2 instance: {instance}",
        "Cause": f"At 2026-05-02T03:0{minute}:04Z {cause}",
        "StartTime": f"2026-05-02T03:0{minute}:05+00:00",
        "EndTime": f"2026-05-02T03:0{minute}:45+00:00",
        "StatusCode": "Successful",
    }


def call(actor: str | None, event: str = "TerminateInstances") -> dict[str, Any]:
    identity = {"type": "IAMUser", "userName": actor} if actor else {"invokedBy": "autoscaling.amazonaws.com"}
    parameters = {"instancesSet": {"items": [{"instanceId": OLD}]}}
    record = {"eventTime": "2026-05-02T03:00:06Z", "eventSource": "ec2.amazonaws.com", "eventName": event}
    return {**record, "userIdentity": identity, "requestParameters": parameters}


def seen(state: str, minute: int = 1) -> dict[str, Any]:
    detail = {"instance-id": OLD, "state": state}
    event = {"detail-type": "EC2 Instance State-change Notification", "source": "aws.ec2"}
    return {**event, "time": f"2026-05-02T03:0{minute}:30Z", "detail": detail}


def files(*items: dict[str, Any], **more: str) -> dict[str, str]:
    logs = {f"{name}.log": text for name, text in more.items()}
    return {"events.jsonl": "\n".join(map(json.dumps, items)), "instances.txt": TABLE, **logs}


def test_a_group_ends_a_healthy_machine_to_balance_its_zones() -> None:
    launch = activity("an instance was started.", NEW, "Launching a new")
    shutdown, outage = found(
        instances.ended, files(activity(BALANCE), launch, call(None), seen("terminated"))
    )
    assert (shutdown.kind, shutdown.component) == ("terminated-by-asg", "north")
    assert mentions(shutdown, "AutoScaling", "terminated", "north", "03:00:05Z", "rebalance", "masters")
    assert mentions(shutdown, "healthy", "03:01:30Z")
    assert shutdown.text.endswith(NEW)
    assert (outage.component, outage.state, outage.end) == ("north", State.DOWN, None)


def test_the_new_machine_is_no_member_until_somebody_adds_it() -> None:
    launch = activity("an instance was started.", NEW, "Launching a new")
    lost = {
        "level": "warn",
        "ts": "2026-05-02T03:01:32Z",
        "msg": "lost TCP streaming connection with remote peer",
    }
    log = json.dumps({**lost, "remote-peer-id": "2bf21d07e5a84c22"})
    shutdown, _ = found(instances.ended, files(activity(BALANCE), launch, seen("terminated"), etcd=log))
    assert mentions(shutdown, "etcd", "voter")
    assert mentions(shutdown, NEW, "not", "etcd")


def test_a_machine_that_failed_its_check_was_not_healthy() -> None:
    shutdown, _ = found(instances.ended, files(activity(CHECK)))
    assert (
        mentions(shutdown, "AutoScaling", "north", "03:00:05Z", "health check")
        and "healthy" not in shutdown.text
    )


@pytest.mark.parametrize(
    "items", [(call("ada"),), (call("ada"), activity(STOPPED, minute=1), seen("terminated"))]
)
def test_a_group_that_finds_an_instance_gone_did_not_end_it(items: tuple[dict[str, Any], ...]) -> None:
    shutdown, _ = found(instances.ended, files(*items))
    assert shutdown.kind == "terminated-by-person"
    assert mentions(shutdown, "ada", "north", "TerminateInstances", "03:00:06Z")


def test_who_ended_an_instance_may_not_be_known() -> None:
    shutdown, _ = found(instances.ended, files(seen("terminated")))
    assert shutdown.kind == "instance" and mentions(shutdown, "north", "terminated")


def test_a_stopped_instance_comes_back() -> None:
    _, outage = found(
        instances.ended, files(call("ada", "StopInstances"), seen("stopped"), seen("running", 5))
    )
    assert outage.end is not None
    assert mentions(outage, "north", "stopped")


def test_an_instance_that_was_only_launched_did_not_end() -> None:
    assert not found(
        instances.ended, files(seen("running"), activity("an instance was started.", NEW, "Launching"))
    )


def test_one_new_instance_takes_the_place_of_one_old_one() -> None:
    third = "i-0aaaaaaaaaaaaaaaa"
    launch = activity("an instance was started.", NEW, "Launching a new")
    texts = [
        finding.text
        for finding in found(instances.ended, files(activity(BALANCE), activity(BALANCE, third), launch))
    ]
    assert sum(NEW in text for text in texts) == 1


def announced(kind: str, **detail: str) -> dict[str, Any]:
    detail = {"instance-id": OLD, **{name.replace("_", "-"): value for name, value in detail.items()}}
    return {"detail-type": kind, "source": "aws.ec2", "time": "2026-05-02T03:00:01Z", "detail": detail}


def test_a_spot_instance_that_was_taken_back_was_ended_by_aws() -> None:
    warning = announced("EC2 Spot Instance Interruption Warning", instance_action="terminate")
    shutdown, _ = found(instances.ended, files(warning, seen("shutting-down")))
    assert shutdown.kind == "terminated-by-aws" and mentions(shutdown, "Spot")


def test_an_instance_on_a_broken_host_is_told_before_it_ends() -> None:
    failed = {
        "Status": "impaired",
        "Details": [{"ImpairedSince": "2026-05-02T03:00:00Z", "Status": "failed"}],
    }
    scheduled_event = {
        "Code": "instance-retirement",
        "Description": "degraded hardware",
        "NotBefore": "2026-05-09T03:00:00Z",
    }
    status = {
        "InstanceId": OLD,
        "SystemStatus": failed,
        "InstanceStatus": {"Status": "ok"},
        "Events": [scheduled_event],
    }
    (finding,) = found(instances.impaired, files({"InstanceStatuses": [status]}))
    assert finding.fault == "instance-impaired"
    assert mentions(finding, "SystemStatus", "instance-retirement")
    healthy = {**status, "SystemStatus": {"Status": "ok"}, "Events": []}
    assert not found(instances.impaired, files({"InstanceStatuses": [healthy]}))


def test_an_instance_that_aws_does_not_start_was_ended_by_nobody() -> None:
    reason = "Termination Reason: Client.InternalError: Client error on launch"
    launch = activity("an instance was started.", NEW, "Launching a new")
    launch |= {"StatusCode": "Cancelled", "StatusMessage": reason}
    (finding,) = found([instances.refused, instances.ended], files(launch))
    assert mentions(finding, "masters", "once", "Client.InternalError")


def test_who_empties_a_node_says_who_ends_it() -> None:
    drain = "2026/05/02 03:04:05 INF Requesting instance drain event-id={} instance-id=i-1 kind=X node-name=node-1\n"
    for event, kind in (("asg-lifecycle-term-31", "terminated-by-asg"), ("spot-itn-31", "terminated-by-aws")):
        (finding,) = found(instances.ended, {"handler.log": drain.format(event)})
        assert (finding.kind, finding.component) == (kind, "node-1")
    assert not found(instances.ended, {"handler.log": drain.format("rebalance-recommendation-31")})
