"""Tests of the EC2 detectors: shutdown attribution, replacements, status checks and launch failures."""

from __future__ import annotations

import json
from typing import Any

import pytest
from detector_harness import mentions, run_detectors

from meshlab.incident.detect.machines import instances
from meshlab.model.states import State

OLD_INSTANCE = "i-0123456789abcdef0"
NEW_INSTANCE = "i-0fedcba9876543210"
TABLE = f"InstanceId            PrivateIpAddress  Name\n{OLD_INSTANCE}   10.7.0.9          north\n"
BALANCE = "instances were launched to balance instances in zones a b with other zones resulting in more than desired."
STOPPED = "an instance was taken out of service in response to an EC2 health check: it has been terminated or stopped."
CHECK = "an instance was taken out of service in response to EC2 instance status checks failure."


def make_activity(
    cause: str, instance: str = OLD_INSTANCE, action: str = "Terminating", minute: int = 0
) -> dict[str, Any]:
    return {
        "ActivityId": instance,
        "AutoScalingGroupName": "masters",
        "Description": f"{action} EC2 instance: {instance}",
        "Cause": f"At 2026-05-02T03:0{minute}:04Z {cause}",
        "StartTime": f"2026-05-02T03:0{minute}:05+00:00",
        "EndTime": f"2026-05-02T03:0{minute}:45+00:00",
        "StatusCode": "Successful",
    }


def make_api_call(actor: str | None, event: str = "TerminateInstances") -> dict[str, Any]:
    identity = {"type": "IAMUser", "userName": actor} if actor else {"invokedBy": "autoscaling.amazonaws.com"}
    parameters = {"instancesSet": {"items": [{"instanceId": OLD_INSTANCE}]}}
    record = {"eventTime": "2026-05-02T03:00:06Z", "eventSource": "ec2.amazonaws.com", "eventName": event}
    return {**record, "userIdentity": identity, "requestParameters": parameters}


def make_state_change(state: str, minute: int = 1) -> dict[str, Any]:
    detail = {"instance-id": OLD_INSTANCE, "state": state}
    event = {"detail-type": "EC2 Instance State-change Notification", "source": "aws.ec2"}
    return {**event, "time": f"2026-05-02T03:0{minute}:30Z", "detail": detail}


def make_files(*items: dict[str, Any], **extra_logs: str) -> dict[str, str]:
    logs = {f"{name}.log": text for name, text in extra_logs.items()}
    return {"events.jsonl": "\n".join(map(json.dumps, items)), "instances.txt": TABLE, **logs}


def test_zone_rebalancing_terminates_healthy_instance() -> None:
    launch = make_activity("an instance was started.", NEW_INSTANCE, "Launching a new")
    shutdown, outage = run_detectors(
        instances.detect_shutdowns,
        make_files(make_activity(BALANCE), launch, make_api_call(None), make_state_change("terminated")),
    )
    assert (shutdown.kind, shutdown.component) == ("terminated-by-asg", "north")
    assert mentions(shutdown, "AutoScaling", "terminated", "north", "03:00:05Z", "rebalance", "masters")
    assert mentions(shutdown, "healthy", "03:01:30Z")
    assert shutdown.text.endswith(NEW_INSTANCE)
    assert (outage.component, outage.state, outage.end) == ("north", State.DOWN, None)


def test_replacement_that_did_not_join_etcd_is_noted() -> None:
    launch = make_activity("an instance was started.", NEW_INSTANCE, "Launching a new")
    lost = {
        "level": "warn",
        "ts": "2026-05-02T03:01:32Z",
        "msg": "lost TCP streaming connection with remote peer",
    }
    log = json.dumps({**lost, "remote-peer-id": "2bf21d07e5a84c22"})
    shutdown, _ = run_detectors(
        instances.detect_shutdowns,
        make_files(make_activity(BALANCE), launch, make_state_change("terminated"), etcd=log),
    )
    assert mentions(shutdown, "etcd", "voter")
    assert mentions(shutdown, NEW_INSTANCE, "not", "etcd")


def test_health_check_termination_is_not_called_healthy() -> None:
    shutdown, _ = run_detectors(instances.detect_shutdowns, make_files(make_activity(CHECK)))
    assert (
        mentions(shutdown, "AutoScaling", "north", "03:00:05Z", "health check")
        and "healthy" not in shutdown.text
    )


@pytest.mark.parametrize(
    "items",
    [
        (make_api_call("ada"),),
        (make_api_call("ada"), make_activity(STOPPED, minute=1), make_state_change("terminated")),
    ],
)
def test_user_termination_is_not_attributed_to_group(items: tuple[dict[str, Any], ...]) -> None:
    shutdown, _ = run_detectors(instances.detect_shutdowns, make_files(*items))
    assert shutdown.kind == "terminated-by-person"
    assert mentions(shutdown, "ada", "north", "TerminateInstances", "03:00:06Z")


def test_termination_with_unknown_initiator() -> None:
    shutdown, _ = run_detectors(instances.detect_shutdowns, make_files(make_state_change("terminated")))
    assert shutdown.kind == "instance" and mentions(shutdown, "north", "terminated")


def test_restart_ends_outage() -> None:
    _, outage = run_detectors(
        instances.detect_shutdowns,
        make_files(
            make_api_call("ada", "StopInstances"),
            make_state_change("stopped"),
            make_state_change("running", 5),
        ),
    )
    assert outage.end is not None
    assert mentions(outage, "north", "stopped")


def test_launch_is_not_a_shutdown() -> None:
    assert not run_detectors(
        instances.detect_shutdowns,
        make_files(
            make_state_change("running"), make_activity("an instance was started.", NEW_INSTANCE, "Launching")
        ),
    )


def test_launch_replaces_only_one_instance() -> None:
    third = "i-0aaaaaaaaaaaaaaaa"
    launch = make_activity("an instance was started.", NEW_INSTANCE, "Launching a new")
    texts = [
        finding.text
        for finding in run_detectors(
            instances.detect_shutdowns,
            make_files(make_activity(BALANCE), make_activity(BALANCE, third), launch),
        )
    ]
    assert sum(NEW_INSTANCE in text for text in texts) == 1


def make_notice(kind: str, **detail: str) -> dict[str, Any]:
    detail = {
        "instance-id": OLD_INSTANCE,
        **{name.replace("_", "-"): value for name, value in detail.items()},
    }
    return {"detail-type": kind, "source": "aws.ec2", "time": "2026-05-02T03:00:01Z", "detail": detail}


def test_spot_interruption_is_attributed_to_aws() -> None:
    warning = make_notice("EC2 Spot Instance Interruption Warning", instance_action="terminate")
    shutdown, _ = run_detectors(
        instances.detect_shutdowns, make_files(warning, make_state_change("shutting-down"))
    )
    assert shutdown.kind == "terminated-by-aws" and mentions(shutdown, "Spot")


def test_impaired_instance_is_reported() -> None:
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
        "InstanceId": OLD_INSTANCE,
        "SystemStatus": failed,
        "InstanceStatus": {"Status": "ok"},
        "Events": [scheduled_event],
    }
    (finding,) = run_detectors(
        instances.detect_impaired_instances, make_files({"InstanceStatuses": [status]})
    )
    assert finding.fault == "instance-impaired"
    assert mentions(finding, "SystemStatus", "instance-retirement")
    healthy = {**status, "SystemStatus": {"Status": "ok"}, "Events": []}
    assert not run_detectors(instances.detect_impaired_instances, make_files({"InstanceStatuses": [healthy]}))


def test_failed_launch_is_not_a_shutdown() -> None:
    reason = "Termination Reason: Client.InternalError: Client error on launch"
    launch = make_activity("an instance was started.", NEW_INSTANCE, "Launching a new")
    launch |= {"StatusCode": "Cancelled", "StatusMessage": reason}
    (finding,) = run_detectors(
        [instances.detect_launch_failures, instances.detect_shutdowns], make_files(launch)
    )
    assert mentions(finding, "masters", "once", "Client.InternalError")


def test_termination_handler_log_identifies_initiator() -> None:
    drain = "2026/05/02 03:04:05 INF Requesting instance drain event-id={} instance-id=i-1 kind=X node-name=node-1\n"
    for event, kind in (("asg-lifecycle-term-31", "terminated-by-asg"), ("spot-itn-31", "terminated-by-aws")):
        (finding,) = run_detectors(instances.detect_shutdowns, {"handler.log": drain.format(event)})
        assert (finding.kind, finding.component) == (kind, "node-1")
    assert not run_detectors(
        instances.detect_shutdowns, {"handler.log": drain.format("rebalance-recommendation-31")}
    )
