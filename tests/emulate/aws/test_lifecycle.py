"""EC2 instance state transitions, callbacks and status checks."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from fakes.awslab import AwsLab, expect_error_code
from meshlab.emulate.aws.instances import PowerHooks
from meshlab.emulate.aws.settings import AwsTimings
from support.clock import ManualClock

_SLOW = AwsTimings(10, 0, 10, 10, (0, 0), 0, 0)


def _get_state(lab: AwsLab, instance: str) -> str:
    rows = lab.ec2.describe_instances(InstanceIds=[instance])["Reservations"][0]["Instances"]
    return str(rows[0]["State"]["Name"])


def test_lifecycle_visits_all_states_and_callbacks(make_lab: Callable[..., AwsLab]) -> None:
    calls: list[tuple[str, str]] = []

    def make_recorder(event: str) -> Any:
        async def callback(instance: Any) -> None:
            calls.append((event, instance.tags.get("Name", "")))

        return callback

    hooks = PowerHooks(
        make_recorder("running"),
        make_recorder("stopped"),
        make_recorder("terminated"),
        make_recorder("rebooted"),
    )
    clock = ManualClock()
    lab = make_lab(_SLOW, hooks, clock)
    net = lab.create_network()
    ec2 = lab.ec2
    tags = [{"ResourceType": "instance", "Tags": [{"Key": "Name", "Value": "master-1"}]}]
    instance = lab.launch(net, TagSpecifications=tags)
    assert _get_state(lab, instance) == "pending"
    assert expect_error_code(ec2.stop_instances, InstanceIds=[instance]) == "IncorrectInstanceState"
    clock.sleep(10)
    lab.wait_for_state(instance, "running")
    ec2.reboot_instances(InstanceIds=[instance])
    ec2.stop_instances(InstanceIds=[instance])
    assert _get_state(lab, instance) == "stopping"
    assert expect_error_code(ec2.start_instances, InstanceIds=[instance]) == "IncorrectInstanceState"
    clock.sleep(10)
    lab.wait_for_state(instance, "stopped")
    ec2.start_instances(InstanceIds=[instance])
    assert _get_state(lab, instance) == "pending"
    clock.sleep(10)
    lab.wait_for_state(instance, "running")
    ec2.terminate_instances(InstanceIds=[instance])
    assert _get_state(lab, instance) == "shutting-down"
    clock.sleep(10)
    row = lab.wait_for_state(instance, "terminated")
    assert row["StateReason"]["Code"] == "Client.UserInitiatedShutdown"
    assert calls == [(w, "master-1") for w in ("running", "rebooted", "stopped", "running", "terminated")]
    assert ec2.describe_network_interfaces()["NetworkInterfaces"] == []
    assert ec2.describe_volumes()["Volumes"] == []


def test_terminated_instance_allows_terminate_not_reboot(lab: AwsLab) -> None:
    instance = lab.launch(lab.create_network())
    lab.terminate(instance)
    change = lab.ec2.terminate_instances(InstanceIds=[instance])["TerminatingInstances"][0]
    assert change["CurrentState"]["Name"] == "terminated"
    assert expect_error_code(lab.ec2.reboot_instances, InstanceIds=[instance]) == "IncorrectInstanceState"


def test_console_output_requires_latest(make_lab: Callable[..., AwsLab]) -> None:
    lab = make_lab(_SLOW, PowerHooks(console=lambda instance: "x" * 70_000 + instance.zone))
    instance = lab.launch(lab.create_network())
    output = lab.ec2.get_console_output(InstanceId=instance, Latest=True)["Output"]
    assert len(output) == 64 * 1024 and output.endswith("us-east-1a")
    assert lab.ec2.get_console_output(InstanceId=instance)["Output"] == ""  # AWS takes minutes to post it.
    assert (
        expect_error_code(lab.ec2.get_console_output, InstanceId="i-0123456789abcdef0")
        == "InvalidInstanceID.NotFound"
    )


def test_states_can_be_filtered(make_lab: Callable[..., AwsLab]) -> None:
    clock = ManualClock()
    lab = make_lab(_SLOW, clock=clock)
    instance = lab.launch(lab.create_network())

    def list_in_state(name: str) -> list[str]:
        response = lab.ec2.describe_instances(Filters=[{"Name": "instance-state-name", "Values": [name]}])
        return [row["InstanceId"] for r in response["Reservations"] for row in r["Instances"]]

    assert (list_in_state("pending"), list_in_state("running")) == ([instance], [])
    clock.sleep(10)
    lab.wait_for_state(instance, "running")
    assert (list_in_state("pending"), list_in_state("running")) == ([], [instance])


def test_an_impaired_instance_fails_its_status_check(lab: AwsLab) -> None:
    net = lab.create_network()
    ec2 = lab.ec2
    instance = lab.launch(net)
    lab.wait_for_state(instance, "running")

    def status() -> str:
        statuses = ec2.describe_instance_status(InstanceIds=[instance])["InstanceStatuses"]
        return str(statuses[0]["SystemStatus"]["Status"])

    assert status() == "ok"
    lab.cloud.instances.impair(instance)
    assert status() == "impaired"


def test_callback_error_is_recorded_and_not_fatal(make_lab: Callable[..., AwsLab]) -> None:
    async def fail(_: Any) -> None:
        raise RuntimeError("no power")

    lab = make_lab(hooks=PowerHooks(on_running=fail))
    instance = lab.launch(lab.create_network())
    lab.wait_for_state(instance, "running")
    lab.terminate(instance)
    assert lab.cloud.instances.hook_errors == [f"{instance}: RuntimeError: no power"]
