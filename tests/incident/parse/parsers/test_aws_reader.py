"""Parsing of CloudTrail, Auto Scaling, EC2 and VPC flow log formats."""

from __future__ import annotations

import io
import json

import pytest
from hypothesis import given

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.aws import AwsParser
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.records import FileParser

INSTANCE = "i-0123456789abcdef0"
TERMINATION = {
    "eventTime": "2026-03-05T07:01:09Z",
    "eventSource": "ec2.amazonaws.com",
    "eventName": "TerminateInstances",
    "userIdentity": {"type": "AWSService", "invokedBy": "autoscaling.amazonaws.com"},
    "requestParameters": {"instancesSet": {"items": [{"instanceId": INSTANCE}]}},
    "responseElements": {
        "instancesSet": {
            "items": [
                {
                    "instanceId": INSTANCE,
                    "currentState": {"name": "shutting-down"},
                    "previousState": {"name": "running"},
                }
            ]
        }
    },
}
EVENT_TIME_S = 1_772_694_069.0


def parse_item(item: object) -> list[LogRecord]:
    assert isinstance(item, dict)
    return list(AwsParser().parse_item(item) or ())


def read(text: str) -> list[LocatedRecord]:
    return list(FileParser([AwsParser(), EtcdParser()]).read(io.BytesIO(text.encode())))


@pytest.mark.parametrize(
    "event",
    [
        TERMINATION,
        {"EventTime": 1.0, "Username": "AutoScaling", "CloudTrailEvent": json.dumps(TERMINATION)},
        {"detail-type": "AWS API Call via CloudTrail", "time": "2026-03-05T07:01:20Z", "detail": TERMINATION},
    ],
)
def test_aws_service_is_identified_as_actor(event):
    (record,) = parse_item(event)
    assert (record.kind, record.subject, record.timestamp) == ("instance", INSTANCE, (EVENT_TIME_S, 1.0, ""))
    assert record.text == f"AutoScaling: TerminateInstances {INSTANCE} (running to shutting-down)"
    assert (record.fields["actor"], record.fields["service"]) == ("AutoScaling", True)


@pytest.mark.parametrize(
    ("changed", "kind", "actor"),
    [
        ({"userIdentity": {"type": "IAMUser", "userName": "ada"}}, "instance", "ada"),
        ({"userIdentity": {"arn": "arn:aws:sts::1:assumed-role/admin/ada"}}, "instance", "admin/ada"),
        ({"userIdentity": {"type": "Root"}}, "instance", "root"),
        ({"eventName": "DescribeInstances", "readOnly": True}, "", "AutoScaling"),
        ({"eventName": "RevokeSecurityGroupIngress"}, "change", "AutoScaling"),
        ({"errorCode": "Client.UnauthorizedOperation"}, "", "AutoScaling"),
        (
            {"eventName": "RunInstances", "errorCode": "Server.InsufficientInstanceCapacity"},
            "overload",
            "AutoScaling",
        ),
    ],
)
def test_only_successful_writes_are_changes(changed, kind, actor):
    (record,) = parse_item({**TERMINATION, **changed})
    assert (record.kind, record.fields["actor"]) == (kind, actor)


ACTIVITY = {
    "ActivityId": "a",
    "AutoScalingGroupName": "masters",
    "Description": f"Terminating EC2 instance: {INSTANCE}",
    "Cause": "At 2026-03-05T07:00:09Z instances were launched to balance instances in zones a b.  "
    f"At 2026-03-05T07:01:09Z instance {INSTANCE} was selected for termination.",
    "StartTime": "2026-03-05T07:01:09.500000+00:00",
    "EndTime": "2026-03-05T07:02:09+00:00",
    "StatusCode": "Successful",
}


def test_activity_yields_decisions_and_completion():
    balance, chosen, done = parse_item(ACTIVITY)
    assert (balance.kind, balance.subject, balance.timestamp) == (
        "change",
        "masters",
        (EVENT_TIME_S - 60, 1.0, ""),
    )
    assert (chosen.kind, chosen.subject, chosen.timestamp) == ("change", INSTANCE, (EVENT_TIME_S, 1.0, ""))
    assert (done.kind, done.subject, done.duration_s) == ("instance", INSTANCE, 59.5)
    assert "balance" in balance.text


@pytest.mark.parametrize(
    ("cause", "reason"),
    [
        ("an instance was launched to aid in balancing the group's zones.", "rebalance"),
        (
            "an instance was taken out of service in response to an ELB system health check failure.",
            "unhealthy",
        ),
        ("an instance was taken out of service in response to a user health-check.", "unhealthy"),
        (
            "an instance was taken out of service in response to an EC2 health check indicating it has been "
            "terminated or stopped.",
            "gone",
        ),
        ("an instance was taken out of service in response to an instance refresh.", "refresh"),
        (
            "a monitor alarm Low in state ALARM triggered policy in changing the desired capacity from 3 to 2.",
            "policy",
        ),
        (
            "a user request explicitly set group desired capacity changing the desired capacity from 3 to 2.",
            "request",
        ),
        ("an instance was started in response to a difference between desired and actual capacity.", None),
    ],
)
def test_scaling_cause_is_classified(cause, reason):
    done = parse_item({**ACTIVITY, "Cause": f"At 2026-03-05T07:00:09Z {cause}"})[-1]
    assert (done.fields.get("why"), done.fields["became"]) == (reason, "ended")


def test_eventbridge_activity_matches_cli_activity():
    detail = {**ACTIVITY, "EC2InstanceId": INSTANCE}
    event = {
        "detail-type": "EC2 Instance Terminate Successful",
        "source": "aws.autoscaling",
        "detail": detail,
    }
    assert parse_item({**event, "time": "2026-03-05T07:02:10Z"}) == parse_item(ACTIVITY)


def test_insufficient_capacity_is_overload():
    *_, record = parse_item(
        {**ACTIVITY, "StatusCode": "Failed", "StatusMessage": "We do not have sufficient capacity"}
    )
    assert (record.kind, record.level) == ("overload", "error")


STATE = {
    "detail-type": "EC2 Instance State-change Notification",
    "source": "aws.ec2",
    "time": "2026-03-05T07:01:09Z",
    "detail": {"instance-id": INSTANCE, "state": "terminated"},
}
RESERVATION = {
    "ReservationId": "r",
    "Instances": [
        {
            "InstanceId": INSTANCE,
            "PrivateIpAddress": "10.7.0.9",
            "State": {"Name": "stopped"},
            "LaunchTime": "2026-03-05T06:01:09+00:00",
            "StateTransitionReason": "User initiated (2026-03-05 07:01:09 GMT)",
            "Tags": [{"Key": "Name", "Value": "master-7"}],
        }
    ],
}
INSTANCE_STATUS = {
    "InstanceId": INSTANCE,
    "SystemStatus": {"Status": "impaired", "Details": [{"ImpairedSince": "2026-03-05T07:01:09+00:00"}]},
    "InstanceStatus": {"Status": "ok"},
    "Events": [{"Code": "system-reboot", "NotBefore": "2026-03-06T07:01:09+00:00"}],
}


def test_state_change_event_has_timestamp():
    (record,) = parse_item(STATE)
    assert (record.kind, record.subject, record.fields["state"], record.timestamp) == (
        "instance",
        INSTANCE,
        "terminated",
        (EVENT_TIME_S, 1.0, ""),
    )


def test_reservation_yields_identity_and_lifecycle():
    identity, launched, stopped = parse_item(RESERVATION)
    assert (identity.kind, identity.timestamp) == ("state", None)
    assert identity.fields == {
        "instance": INSTANCE,
        "address": "10.7.0.9",
        "name": "master-7",
        "state": "stopped",
    }
    assert launched.timestamp == (EVENT_TIME_S - 3600, 1.0, "")
    assert (stopped.timestamp, stopped.fields["reason"]) == ((EVENT_TIME_S, 1.0, ""), "User initiated")
    assert (stopped.fields["became"], stopped.fields["by"]) == ("stopped", "request")


def test_only_failed_status_check_has_timestamp():
    system, instance, planned = parse_item(INSTANCE_STATUS)
    assert (system.kind, system.timestamp) == ("unhealthy", (EVENT_TIME_S, 1.0, ""))
    assert (instance.kind, instance.timestamp) == ("healthy", None)
    assert (planned.kind, planned.fields["event"]) == ("instance", "system-reboot")


@pytest.mark.parametrize(
    "table",
    [
        f"InstanceId            PrivateIpAddress  Name\n{INSTANCE}   10.7.0.9          master-7\n",
        f"{INSTANCE}\t10.7.0.9\tmaster-7\n",
        f"master-7\tus-east-1a\t{INSTANCE}\t10.7.0.9\tm6i.large\n",
        "-------------------------------------------\n|            DescribeInstances            |\n"
        "+----------------------+----------+-------+\n|          Id          |    Ip    | Name  |\n"
        "+----------------------+----------+-------+\n"
        f"|  {INSTANCE} | 10.7.0.9 | master-7 |\n+----------------------+----------+-------+\n",
        "-------------------------------------------\n|            DescribeInstances            |\n"
        f"+----------------------+----------+-------+\n|  {INSTANCE} | 10.7.0.9 | master-7 |\n"
        "+----------------------+----------+-------+\n",
    ],
)
def test_table_maps_instance_to_machine(table):
    (located,) = read(table)
    assert {name: located.record.fields[name] for name in ("instance", "address", "name")} == {
        "instance": INSTANCE,
        "address": "10.7.0.9",
        "name": "master-7",
    }


TEXTS = [
    f"INSTANCES\t0\tx86_64\tami-1\t{INSTANCE}\tm6i.large\t10.7.0.9\t10.1.1.1\nSTATE\t16\trunning\nTAGS\tName\tmaster-7",
    f"INSTANCESTATUSES\tus-east-1a\t{INSTANCE}\nINSTANCESTATE\t16\trunning\nSYSTEMSTATUS\timpaired",
    f"ACTIVITIES\ta\tmasters\t{ACTIVITY['Cause']}\t{ACTIVITY['Description']}\t{{}}\t"
    f"{ACTIVITY['EndTime']}\t100\t{ACTIVITY['StartTime']}\tSuccessful",
    f"EVENTS\tAKIA\t{json.dumps(TERMINATION)}\te\tTerminateInstances\nRESOURCES\t{INSTANCE}\tAWS::EC2::Instance",
]


@pytest.mark.parametrize(
    ("index", "kind"), [(0, "state"), (1, "unhealthy"), (2, "instance"), (3, "instance")]
)
def test_text_output_columns_are_inferred(index, kind):
    _, located = read("RESERVATIONS\t123456789012\tr-1\n" + TEXTS[index])
    assert (located.record.kind, located.record.subject, located.lines) == (
        kind,
        INSTANCE,
        TEXTS[index].count("\n") + 1,
    )
    if index == 0:
        assert (located.record.fields["name"], located.record.fields["address"]) == ("master-7", "10.7.0.9")


FLOW = "2 123456789012 eni-0a1b 10.7.0.9 10.7.0.8 43210 2380 6 20 4249 1772694009 1772694069 REJECT OK"


def test_rejected_flow_is_blocked():
    (located,) = read(FLOW)
    assert (located.record.kind, located.record.timestamp, located.record.duration_s) == (
        "blocked",
        (EVENT_TIME_S, 1.0, ""),
        60.0,
    )
    assert located.record.fields["port"] == 2380
    assert read(FLOW.replace("REJECT", "ACCEPT"))[0].record.kind == ""
    assert read(FLOW.replace("REJECT OK", "- SKIPDATA"))[0].record.kind == "gap"


def test_console_and_cloudwatch_lines_are_unwrapped():
    line = "2026-03-05 07:01:09.250000 I | raft: ab12 became leader at term 9"
    console = {"InstanceId": INSTANCE, "Output": f"hm\r\n{line}\r\n", "Timestamp": "2026-03-05T08:00:00Z"}
    logged = {"logStreamName": "a", "timestamp": 1_772_694_069_250, "message": line, "ingestionTime": 1}
    for item in (console, logged):
        *_, located = read(json.dumps(item))
        assert (located.record.kind, located.reader, len(located.wrappers)) == ("election", "etcd", 1)


@given(corrupted_lines([*TEXTS, FLOW, f"{INSTANCE}\t10.7.0.9\tmaster-7", f"a  {INSTANCE}  b"]))
def test_malformed_lines_do_not_raise(line):
    AwsParser().parse_line(line)


@given(
    mistyped_objects(
        [TERMINATION, ACTIVITY, STATE, RESERVATION, INSTANCE_STATUS, {**STATE, "detail": TERMINATION}]
    )
)
def test_malformed_objects_do_not_raise(item):
    list(AwsParser().parse_item(item) or ())
