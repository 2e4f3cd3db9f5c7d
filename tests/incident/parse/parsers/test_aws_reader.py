"""Parsing of CloudTrail, Auto Scaling, EC2 and VPC flow log formats."""

from __future__ import annotations

import io
import json

import pytest
from hypothesis import given

from fakes.spoiled_lines import misfitting, spoiled
from meshlab.incident.parse.parsers.aws import Aws
from meshlab.incident.parse.parsers.etcd import Etcd
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.records import Piece, Pieces

INSTANCE = "i-0123456789abcdef0"
ENDED = {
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
SEVEN = 1_772_694_069.0


def of(item: object) -> list[LogRecord]:
    assert isinstance(item, dict)
    return list(Aws().item(item) or ())


def read(text: str) -> list[Piece]:
    return list(Pieces([Aws(), Etcd()]).read(io.BytesIO(text.encode())))


@pytest.mark.parametrize(
    "event",
    [
        ENDED,
        {"EventTime": 1.0, "Username": "AutoScaling", "CloudTrailEvent": json.dumps(ENDED)},
        {"detail-type": "AWS API Call via CloudTrail", "time": "2026-03-05T07:01:20Z", "detail": ENDED},
    ],
)
def test_a_service_that_acts_by_itself_is_named_as_the_actor(event):
    (record,) = of(event)
    assert (record.kind, record.of, record.stamp) == ("instance", INSTANCE, (SEVEN, 1.0, ""))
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
def test_only_what_was_done_is_a_change(changed, kind, actor):
    (record,) = of({**ENDED, **changed})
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


def test_a_group_says_when_it_decided_and_when_it_was_done():
    balance, chosen, done = of(ACTIVITY)
    assert (balance.kind, balance.of, balance.stamp) == ("change", "masters", (SEVEN - 60, 1.0, ""))
    assert (chosen.kind, chosen.of, chosen.stamp) == ("change", INSTANCE, (SEVEN, 1.0, ""))
    assert (done.kind, done.of, done.took) == ("instance", INSTANCE, 59.5)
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
def test_a_group_says_what_made_it_act(cause, reason):
    done = of({**ACTIVITY, "Cause": f"At 2026-03-05T07:00:09Z {cause}"})[-1]
    assert (done.fields.get("why"), done.fields["became"]) == (reason, "ended")


def test_what_a_group_did_is_the_same_on_the_event_bus():
    detail = {**ACTIVITY, "EC2InstanceId": INSTANCE}
    event = {
        "detail-type": "EC2 Instance Terminate Successful",
        "source": "aws.autoscaling",
        "detail": detail,
    }
    assert of({**event, "time": "2026-03-05T07:02:10Z"}) == of(ACTIVITY)


def test_a_group_that_gets_no_instance_says_why():
    *_, record = of(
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
CHECKED = {
    "InstanceId": INSTANCE,
    "SystemStatus": {"Status": "impaired", "Details": [{"ImpairedSince": "2026-03-05T07:01:09+00:00"}]},
    "InstanceStatus": {"Status": "ok"},
    "Events": [{"Code": "system-reboot", "NotBefore": "2026-03-06T07:01:09+00:00"}],
}


def test_the_state_of_an_instance_changes_at_a_time():
    (record,) = of(STATE)
    assert (record.kind, record.of, record.fields["state"], record.stamp) == (
        "instance",
        INSTANCE,
        "terminated",
        (SEVEN, 1.0, ""),
    )


def test_an_instance_says_which_machine_it_is_and_what_became_of_it():
    identity, launched, stopped = of(RESERVATION)
    assert (identity.kind, identity.stamp) == ("state", None)
    assert identity.fields == {
        "instance": INSTANCE,
        "address": "10.7.0.9",
        "name": "master-7",
        "state": "stopped",
    }
    assert launched.stamp == (SEVEN - 3600, 1.0, "")
    assert (stopped.stamp, stopped.fields["reason"]) == ((SEVEN, 1.0, ""), "User initiated")
    assert (stopped.fields["became"], stopped.fields["by"]) == ("stopped", "request")


def test_a_failed_check_has_a_time_and_a_passed_one_has_none():
    system, instance, planned = of(CHECKED)
    assert (system.kind, system.stamp) == ("unhealthy", (SEVEN, 1.0, ""))
    assert (instance.kind, instance.stamp) == ("healthy", None)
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
def test_a_table_says_which_machine_an_instance_is(table):
    (located,) = read(table)
    assert {name: located.said.fields[name] for name in ("instance", "address", "name")} == {
        "instance": INSTANCE,
        "address": "10.7.0.9",
        "name": "master-7",
    }


TEXTS = [
    f"INSTANCES\t0\tx86_64\tami-1\t{INSTANCE}\tm6i.large\t10.7.0.9\t10.1.1.1\nSTATE\t16\trunning\nTAGS\tName\tmaster-7",
    f"INSTANCESTATUSES\tus-east-1a\t{INSTANCE}\nINSTANCESTATE\t16\trunning\nSYSTEMSTATUS\timpaired",
    f"ACTIVITIES\ta\tmasters\t{ACTIVITY['Cause']}\t{ACTIVITY['Description']}\t{{}}\t"
    f"{ACTIVITY['EndTime']}\t100\t{ACTIVITY['StartTime']}\tSuccessful",
    f"EVENTS\tAKIA\t{json.dumps(ENDED)}\te\tTerminateInstances\nRESOURCES\t{INSTANCE}\tAWS::EC2::Instance",
]


@pytest.mark.parametrize(
    ("index", "kind"), [(0, "state"), (1, "unhealthy"), (2, "instance"), (3, "instance")]
)
def test_output_as_text_has_no_names_and_is_known_by_its_looks(index, kind):
    _, located = read("RESERVATIONS\t123456789012\tr-1\n" + TEXTS[index])
    assert (located.said.kind, located.said.of, located.lines) == (
        kind,
        INSTANCE,
        TEXTS[index].count("\n") + 1,
    )
    if index == 0:
        assert (located.said.fields["name"], located.said.fields["address"]) == ("master-7", "10.7.0.9")


FLOW = "2 123456789012 eni-0a1b 10.7.0.9 10.7.0.8 43210 2380 6 20 4249 1772694009 1772694069 REJECT OK"


def test_a_flow_that_was_rejected_was_kept_out():
    (located,) = read(FLOW)
    assert (located.said.kind, located.said.stamp, located.said.took) == ("blocked", (SEVEN, 1.0, ""), 60.0)
    assert located.said.fields["port"] == 2380
    assert read(FLOW.replace("REJECT", "ACCEPT"))[0].said.kind == ""
    assert read(FLOW.replace("REJECT OK", "- SKIPDATA"))[0].said.kind == "gap"


def test_lines_that_aws_carries_are_read_by_themselves():
    line = "2026-03-05 07:01:09.250000 I | raft: ab12 became leader at term 9"
    console = {"InstanceId": INSTANCE, "Output": f"hm\r\n{line}\r\n", "Timestamp": "2026-03-05T08:00:00Z"}
    logged = {"logStreamName": "a", "timestamp": 1_772_694_069_250, "message": line, "ingestionTime": 1}
    for item in (console, logged):
        *_, located = read(json.dumps(item))
        assert (located.said.kind, located.reader, len(located.outer)) == ("election", "etcd", 1)


@given(spoiled([*TEXTS, FLOW, f"{INSTANCE}\t10.7.0.9\tmaster-7", f"a  {INSTANCE}  b"]))
def test_no_line_is_too_spoiled_to_be_read(line):
    Aws().line(line)


@given(misfitting([ENDED, ACTIVITY, STATE, RESERVATION, CHECKED, {**STATE, "detail": ENDED}]))
def test_no_object_is_too_spoiled_to_be_read(item):
    list(Aws().item(item) or ())
