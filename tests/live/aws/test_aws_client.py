"""The AWS client, using unmocked boto3 against the AWS emulator."""

from __future__ import annotations

import base64
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from fakes.awslab import AwsLab, lab, make_lab
from meshlab.emulate.aws.settings import AwsTimings
from meshlab.live.aws import compute, keys, network, sweep
from meshlab.live.aws.errors import AwsError, ErrorKind, classify
from meshlab.live.aws.objects import GroupRule, Instance
from meshlab.live.aws.session import AwsCallRecord, AwsSession, NotLoopback
from meshlab.live.secret import Secret
from support.clock import WAIT_TIMEOUT_S, ManualClock

__all__ = ["lab", "make_lab"]

TAGS = {"meshlab/cluster": "ref"}
CONTROL_PLANE_RULES = (
    GroupRule("udp", 51820, 51820, ("0.0.0.0/0", "::/0"), "KubeSpan (WireGuard)"),
    GroupRule("tcp", 50000, 50000, ("198.51.100.7/32", "self"), "Talos API"),
    GroupRule("tcp", 50001, 50001, ("203.0.113.0/24", "self"), "Talos trustd: certificates of workers"),
    GroupRule("tcp", 6443, 6443, ("self",), "Kubernetes API, never public"),
    GroupRule("tcp", 2379, 2380, ("self",), "etcd clients and peers"),
    GroupRule("tcp", 10250, 10250, ("self",), "kubelet"),
    GroupRule("udp", 4789, 4789, ("self",), "pod overlay (VXLAN)"),
)


def wait_for_state(aws: AwsSession, instance_id: str, state: str) -> Instance:
    deadline = time.monotonic() + WAIT_TIMEOUT_S
    while True:
        instance = compute.get_instance(aws, instance_id)
        if instance.state == state:
            return instance
        assert time.monotonic() < deadline, f"{instance_id} is still {instance.state}, not {state}"
        time.sleep(0.02)


def session(lab: AwsLab, **options: Any) -> AwsSession:
    return AwsSession(
        "us-east-1",
        endpoint_url=lab.cloud.endpoint,
        credentials=lab.cloud.credentials,
        **{"throttle_timeout_s": 60.0, "settle_s": 60.0, **options},
    )


def catch_error_kind(call: Callable[..., Any], *arguments: Any, **options: Any) -> ErrorKind:
    with pytest.raises(AwsError) as caught:
        call(*arguments, **options)
    return caught.value.kind


def create_network(aws: AwsSession) -> tuple[network.Vpc, network.Subnet, str]:
    vpc = network.create_vpc(aws, "10.20.0.0/16", TAGS)
    subnet = network.create_subnet(aws, vpc.id, "us-east-1a", "10.20.1.0/24", TAGS)
    return vpc, subnet, network.create_security_group(aws, vpc.id, "cp", "control plane", TAGS)


@pytest.mark.long
def test_create_and_destroy_leave_no_resources(make_lab: Callable[..., AwsLab]) -> None:
    lab = make_lab(AwsTimings(0.1, 0.1, 0.1, 0.1, (0.0, 0.15), 0.2, 0.0))
    aws = session(lab)
    image = compute.find_talos_image(aws, "v1.13.9")
    vpc = network.create_vpc(aws, "10.20.0.0/16", TAGS)
    network.enable_vpc_dns(aws, vpc.id)
    zones = [zone.name for zone in network.list_zones(aws)][:3]
    subnets = [network.create_subnet(aws, vpc.id, z, f"10.20.{i}.0/24", TAGS) for i, z in enumerate(zones, 1)]
    for subnet in subnets:
        network.set_public_addresses(aws, subnet.id, True)
    gateway = network.create_internet_gateway(aws, TAGS)
    network.attach_internet_gateway(aws, gateway.id, vpc.id)
    table = network.create_route_table(aws, vpc.id, TAGS, token="table")
    network.create_route(aws, table.id, "0.0.0.0/0", gateway.id)
    associations = [network.associate_route_table(aws, table.id, subnet.id) for subnet in subnets]
    group = network.create_security_group(aws, vpc.id, "cp", "control plane", TAGS)
    rules = CONTROL_PLANE_RULES
    for rule in rules:
        network.authorize_ingress(aws, group, rule)
    key = keys.create_key(aws, "Vault unseal", TAGS)
    keys.create_alias(aws, "alias/ref", key.id)
    keys.create_role(aws, "ref-cp", TAGS)
    keys.allow_unseal(aws, "ref-cp", key.arn)
    keys.create_instance_profile(aws, "ref-cp", TAGS)
    keys.put_role_in_profile(aws, "ref-cp", "ref-cp")
    spec = compute.LaunchSpec(image.id, "m6i.large", (group,), profile="ref-cp")
    template = compute.create_launch_template(aws, "ref-cp", spec, TAGS, token="template")
    launched = [
        compute.run_instance(
            aws, token=f"cp-{i}", template=template.id, subnet=s.id, private_ip=f"10.20.{i}.11", tags=TAGS
        )
        for i, s in enumerate(subnets, 1)
    ]
    running = [wait_for_state(aws, i.id, "running") for i in launched]

    assert [i.zone for i in running] == zones
    assert [i.private_ip for i in running] == ["10.20.1.11", "10.20.2.11", "10.20.3.11"]
    assert all(i.public_ip for i in running)
    seen = sweep.read(aws, "security-group", group)
    assert set(seen.ingress) == {
        network.GroupRule(r.protocol, r.first_port, r.last_port, tuple(sorted(r.peers))) for r in rules
    }
    assert [r.peers for r in seen.ingress if r.first_port == 6443] == [("self",)]
    assert ("0.0.0.0/0", gateway.id) in sweep.read(aws, "route-table", table.id).routes
    everything = sweep.find_leftovers(aws, ("meshlab/cluster", "ref"), vpcs=[vpc.id], roles=["ref-cp"])
    assert (len(everything.resources), len(everything.interfaces), everything.roles) == (18, 3, ("ref-cp",))

    for instance in launched:
        assert catch_error_kind(compute.terminate, aws, instance.id) is ErrorKind.PROTECTED
        compute.set_termination_protection(aws, instance.id, False)
        compute.terminate(aws, instance.id)
    assert catch_error_kind(network.delete_security_group, aws, group) is ErrorKind.DEPENDENCY
    for instance in launched:
        wait_for_state(aws, instance.id, "terminated")
    compute.delete_launch_template(aws, template.id)
    network.delete_security_group(aws, group)
    for association in associations:
        network.disassociate_route_table(aws, association)
    network.delete_route_table(aws, table.id)
    network.detach_internet_gateway(aws, gateway.id, vpc.id)
    network.delete_internet_gateway(aws, gateway.id)
    for subnet in subnets:
        network.delete_subnet(aws, subnet.id)
    network.delete_vpc(aws, vpc.id)
    keys.remove_role_from_profile(aws, "ref-cp", "ref-cp")
    keys.delete_instance_profile(aws, "ref-cp")
    keys.delete_role(aws, "ref-cp")
    keys.delete_alias(aws, "alias/ref")
    keys.schedule_key_deletion(aws, key.id, days=7, approved_key=key.id)
    left = sweep.find_leftovers(aws, ("meshlab/cluster", "ref"), vpcs=[vpc.id], roles=["ref-cp"])
    assert not left, left
    assert keys.find_key(aws, key.id).state == "PendingDeletion"
    assert lab.cloud.instances.hook_errors == []


def test_lost_reply_without_token_is_not_retried(lab: AwsLab) -> None:
    aws = session(lab)
    lab.cloud.faults.lose_reply("CreateVpc")
    assert catch_error_kind(network.create_vpc, aws, "10.20.0.0/16", TAGS) is ErrorKind.UNKNOWN_OUTCOME
    assert len(lab.cloud.log.find_committed("CreateVpc")) == 1
    assert [vpc.cidr for vpc in sweep.find_by_tag(aws, "vpc", TAGS)] == ["10.20.0.0/16"]


def test_an_error_after_the_commit_is_an_unknown_outcome(lab: AwsLab) -> None:
    aws = session(lab)
    lab.cloud.faults.error_after_commit("CreateInternetGateway")
    assert catch_error_kind(network.create_internet_gateway, aws, TAGS) is ErrorKind.UNKNOWN_OUTCOME
    assert len(sweep.find_by_tag(aws, "internet-gateway", TAGS)) == 1


def test_retry_with_token_creates_one_resource(lab: AwsLab) -> None:
    aws = session(lab)
    vpc, subnet, group = create_network(aws)
    lab.cloud.faults.lose_reply("CreateRouteTable")
    network.create_route_table(aws, vpc.id, TAGS, token="table")
    lab.cloud.faults.lose_reply("RunInstances")
    spec = compute.LaunchSpec(compute.find_talos_image(aws, "v1.13.9").id, "m6i.large", (group,))
    launch = {
        "template": compute.create_launch_template(aws, "cp", spec, TAGS, token="template").id,
        "subnet": subnet.id,
        "private_ip": "10.20.1.11",
        "tags": TAGS,
    }
    launched = compute.run_instance(aws, token="cp-1", **launch)
    by_token = lab.ec2.describe_instances(Filters=[{"Name": "client-token", "Values": ["cp-1"]}])
    assert by_token["Reservations"][0]["Instances"][0]["InstanceId"] == launched.id
    assert [len(lab.cloud.log.find_committed(o)) for o in ("CreateRouteTable", "RunInstances")] == [1, 1]
    assert catch_error_kind(
        compute.run_instance, aws, token="cp-1", **{**launch, "private_ip": "10.20.1.12"}
    ) is (ErrorKind.TOKEN_SPENT)


def test_missing_client_token_is_rejected(lab: AwsLab) -> None:
    with pytest.raises(ValueError, match="requires ClientToken"):
        session(lab).call("ec2", "create_route_table", VpcId="vpc-00000000000000000")
    assert len(lab.cloud.log) == 0


def test_throttling_is_retried_until_timeout(lab: AwsLab) -> None:
    clock = ManualClock()
    aws = session(lab, throttle_timeout_s=3.0, clock=clock.now, sleep=clock.sleep)
    lab.cloud.faults.throttle("CreateVpc", 3)
    assert network.create_vpc(aws, "10.20.0.0/16", TAGS).id
    lab.cloud.faults.throttle("CreateVpc", 1000)
    began = clock.now()
    assert catch_error_kind(network.create_vpc, aws, "10.21.0.0/16", TAGS) is ErrorKind.THROTTLED
    assert 0 < clock.now() - began <= 3.0


def test_not_found_is_retried_only_for_new_resources(make_lab: Callable[..., AwsLab]) -> None:
    clock = ManualClock()
    lab = make_lab(AwsTimings(0, 0, 0, 0, (0.5, 0.5), 0, 0), clock=clock)
    clock_options: Any = {"clock": clock.now, "sleep": clock.sleep}
    aws = session(lab, **clock_options)
    vpc = network.create_vpc(aws, "10.20.0.0/16", TAGS)
    assert network.create_subnet(aws, vpc.id, "us-east-1a", "10.20.1.0/24", TAGS).vpc == vpc.id
    assert catch_error_kind(network.delete_vpc, aws, "vpc-00000000000000000") is ErrorKind.NOT_FOUND
    assert len(lab.cloud.log.find("DeleteVpc")) == 1, "what never was is not waited for"
    fresh = network.create_vpc(aws, "10.30.0.0/16", TAGS)
    other_session = session(lab, **clock_options)
    assert catch_error_kind(network.delete_vpc, other_session, fresh.id) is ErrorKind.NOT_FOUND
    other_session.mark_created(fresh.id)
    network.delete_vpc(other_session, fresh.id)


def test_unknown_resource_is_not_new_after_boot(lab: AwsLab) -> None:
    """Just after boot, the monotonic clock is smaller than the consistency window."""
    aws = session(lab, clock=ManualClock(1.0).now)
    assert catch_error_kind(network.delete_vpc, aws, "vpc-00000000000000000") is ErrorKind.NOT_FOUND


def test_persistent_lag_raises_lagging(make_lab: Callable[..., AwsLab]) -> None:
    clock = ManualClock()
    lab = make_lab(AwsTimings(0, 0, 0, 0, (60, 60), 0, 0), clock=clock)
    aws = session(lab, settle_s=30.0, clock=clock.now, sleep=clock.sleep)
    vpc = network.create_vpc(aws, "10.20.0.0/16", TAGS)
    assert catch_error_kind(network.delete_vpc, aws, vpc.id) is ErrorKind.LAGGING


def test_slow_reply_about_a_new_resource_is_retried(make_lab: Callable[..., AwsLab]) -> None:
    """The resource was new when the request was sent, although it is not when the error arrives."""
    clock = ManualClock()
    lab = make_lab(AwsTimings(0, 0, 0, 0, (5, 5), 0, 0), clock=clock)
    aws = session(lab, settle_s=30.0, clock=clock.now, sleep=clock.sleep)
    vpc = network.create_vpc(aws, "10.20.0.0/16", TAGS)
    events = aws.client("ec2", retry=False).meta.events
    events.register("after-call.ec2.DeleteVpc", lambda **_: clock.sleep(40))
    network.delete_vpc(aws, vpc.id)
    assert len(lab.cloud.log.find("DeleteVpc")) == 2


def test_duplicate_natural_key_raises_exists(lab: AwsLab) -> None:
    aws = session(lab)
    vpc, _, group = create_network(aws)
    rule = network.GroupRule("udp", 51820, 51820, ("0.0.0.0/0",), "KubeSpan")
    network.authorize_ingress(aws, group, rule)
    assert catch_error_kind(network.authorize_ingress, aws, group, rule) is ErrorKind.EXISTS
    assert catch_error_kind(network.create_security_group, aws, vpc.id, "cp", "d", TAGS) is ErrorKind.EXISTS
    assert (
        catch_error_kind(network.create_subnet, aws, vpc.id, "us-east-1b", "10.20.1.0/24", TAGS)
        is ErrorKind.EXISTS
    )
    keys.create_role(aws, "ref-cp", TAGS)
    assert catch_error_kind(keys.create_role, aws, "ref-cp", TAGS) is ErrorKind.EXISTS


def test_permission_check_changes_nothing(lab: AwsLab) -> None:
    aws = session(lab)
    assert aws.is_allowed("ec2", "create_vpc", CidrBlock="10.20.0.0/16")
    lab.cloud.faults.deny("CreateVpc")
    assert not aws.is_allowed("ec2", "create_vpc", CidrBlock="10.20.0.0/16")
    assert lab.cloud.log.find_committed("CreateVpc") == []


def test_terminating_instance_reports_the_reason(
    make_lab: Callable[..., AwsLab],
) -> None:
    lab = make_lab(AwsTimings(600, 0, 0, 600, (0, 0), 0, 0))
    net = lab.create_network()
    instance = lab.launch(net)
    lab.ec2.terminate_instances(InstanceIds=[instance])
    described = compute.get_instance(session(lab), instance)
    assert described.state == "shutting-down"
    assert "UserInitiatedShutdown" in described.state_reason
    assert len(lab.cloud.log.find("DescribeInstances")) == 1


def test_spot_instances_do_not_count_towards_quota(lab: AwsLab, monkeypatch: pytest.MonkeyPatch) -> None:
    """moto omits `InstanceLifecycle`, which AWS sets on instances that are not On-Demand."""
    aws = session(lab)
    net = lab.create_network()
    lab.launch(net)
    spot = lab.launch(net, PrivateIpAddress="10.20.1.12")
    original_rows = aws.rows

    def rows(service: str, call: str, key: str, **params: Any) -> list[dict[str, Any]]:
        results = original_rows(service, call, key, **params)
        for row in (
            row
            for reservation in results
            for row in reservation.get("Instances", ())
            if row["InstanceId"] == spot
        ):
            row["InstanceLifecycle"] = "spot"
        return results

    monkeypatch.setattr(aws, "rows", rows)
    assert compute.count_vcpus_in_use(aws, exclude_tag=("meshlab/cluster", "ref")) == 2.0


def test_elastic_ip_lifecycle(lab: AwsLab) -> None:
    aws = session(lab)
    net = lab.create_network()
    gateway = network.create_internet_gateway(aws, TAGS)
    network.attach_internet_gateway(aws, gateway.id, net.vpc)
    instance = lab.launch(net)
    wait_for_state(aws, instance, "running")
    address = network.allocate_address(aws, TAGS)
    association = network.associate_address(aws, address.id, instance)
    assert network.associate_address(aws, address.id, instance) == association
    assert catch_error_kind(network.release_address, aws, address.id) is ErrorKind.EXISTS
    lab.ec2.disassociate_address(AssociationId=association)
    network.release_address(aws, address.id)
    assert sweep.find_by_tag(aws, "elastic-ip", TAGS) == []


def test_user_data_is_a_secret_and_never_in_an_error(lab: AwsLab) -> None:
    aws = session(lab)
    _, subnet, group = create_network(aws)
    spec = compute.LaunchSpec(compute.find_talos_image(aws, "v1.13.9").id, "m6i.large", (group,))
    secret = Secret(b"canary-5f1", name="machine config")
    launch = {
        "template": compute.create_launch_template(aws, "cp", spec, TAGS, token="template").id,
        "subnet": subnet.id,
        "private_ip": "10.20.1.11",
        "tags": TAGS,
        "user_data": secret,
    }
    launched = compute.run_instance(aws, token="cp-1", **launch)
    stored = lab.ec2.describe_instance_attribute(InstanceId=launched.id, Attribute="userData")
    assert base64.b64decode(stored["UserData"]["Value"]) == b"canary-5f1"
    with pytest.raises(AwsError) as caught:
        template = {"LaunchTemplateName": "t", "LaunchTemplateData": {"UserData": {"canary-5f1": 1}}}
        aws.call("ec2", "create_launch_template", ClientToken="x", **template)
    assert "canary" not in str(caught.value) and caught.value.kind is ErrorKind.INVALID
    with pytest.raises(ValueError, match="16384"):
        compute.run_instance(aws, token="cp-2", **{**launch, "user_data": b"x" * 16385})


def test_emulator_session_ignores_environment(
    lab: AwsLab, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "credentials").write_text("[default]\naws_access_key_id=REALFILE\naws_secret_access_key=s\n")
    for name, value in {
        "AWS_ACCESS_KEY_ID": "REALENV",
        "AWS_SECRET_ACCESS_KEY": "s",
        "AWS_SESSION_TOKEN": "t",
        "AWS_PROFILE": "absent",
        "AWS_SHARED_CREDENTIALS_FILE": str(tmp_path / "credentials"),
        "AWS_ENDPOINT_URL": "http://127.0.0.1:9",
        "HTTP_PROXY": "http://127.0.0.1:9",
        "http_proxy": "http://127.0.0.1:9",
        "NO_PROXY": "",
    }.items():
        monkeypatch.setenv(name, value)
    aws = session(lab)
    assert aws.identity().emulated
    assert {entry.access_key for entry in lab.cloud.log} == {lab.cloud.credentials.access_key}


@pytest.mark.parametrize(
    "url", ["http://10.20.1.11:5000", "https://ec2.us-east-1.amazonaws.com", "http://example.org"]
)
def test_remote_endpoint_is_rejected(url: str) -> None:
    with pytest.raises(NotLoopback, match="not local"):
        AwsSession("us-east-1", endpoint_url=url)


def test_refused_connection_is_unreachable() -> None:
    aws = AwsSession("us-east-1", endpoint_url="http://127.0.0.1:1")
    assert catch_error_kind(network.create_vpc, aws, "10.20.0.0/16", TAGS) is ErrorKind.UNREACHABLE


def test_on_call_receives_request_ids(lab: AwsLab) -> None:
    calls: list[AwsCallRecord] = []
    aws = session(lab, on_call=calls.append)
    vpc = network.create_vpc(aws, "10.20.0.0/16", TAGS)
    network.create_route_table(aws, vpc.id, TAGS, token="table")
    lab.cloud.faults.deny("DeleteVpc")
    assert catch_error_kind(network.delete_vpc, aws, "vpc-0123456789abcdef0") is ErrorKind.DENIED
    summary = [(e.operation, e.token, e.code) for e in calls]
    assert summary == [
        ("ec2.create_vpc", None, "ok"),
        ("ec2.create_route_table", "table", "ok"),
        ("ec2.delete_vpc", None, "UnauthorizedOperation"),
    ]
    assert [e.request_id for e in calls] == [entry.request_id for entry in lab.cloud.log]


def test_talos_image_requires_exact_version(lab: AwsLab) -> None:
    aws = session(lab)
    assert compute.find_talos_image(aws, "v1.13.9", "arm64").architecture == "arm64"
    assert catch_error_kind(compute.find_talos_image, aws, "v1.13.99") is ErrorKind.NOT_FOUND


def test_key_deletion_requires_approval(lab: AwsLab) -> None:
    aws = session(lab)
    key = keys.create_key(aws, "Vault unseal", TAGS)
    with pytest.raises(ValueError, match="not approved"):
        keys.schedule_key_deletion(aws, key.id, days=7, approved_key="another")
    assert [k.state for k in keys.find_keys_by_tags(aws, TAGS)] == ["Enabled"]


@pytest.mark.parametrize(
    ("code", "message", "status", "kind"),
    [
        ("RequestLimitExceeded", "", 503, ErrorKind.THROTTLED),
        ("Throttling", "", 400, ErrorKind.THROTTLED),
        ("InternalError", "", 500, ErrorKind.UNKNOWN_OUTCOME),
        ("SomethingNew", "", 502, ErrorKind.UNKNOWN_OUTCOME),
        ("InsufficientInstanceCapacity", "", 500, ErrorKind.CAPACITY),
        ("VcpuLimitExceeded", "", 400, ErrorKind.QUOTA),
        ("IncorrectInstanceState", "", 400, ErrorKind.NOT_READY),
        ("DependencyViolation", "", 400, ErrorKind.DEPENDENCY),
        ("DeleteConflict", "", 409, ErrorKind.DEPENDENCY),
        ("OperationNotPermitted", "", 400, ErrorKind.PROTECTED),
        ("ExpiredToken", "", 400, ErrorKind.DENIED),
        ("InvalidVpcID.NotFound", "", 400, ErrorKind.NOT_FOUND),
        ("InvalidParameterValue", "Invalid IAM Instance Profile name", 400, ErrorKind.LAGGING),
        ("InvalidParameterValue", "something else", 400, ErrorKind.INVALID),
        ("IdempotentInstanceTerminated", "", 400, ErrorKind.TOKEN_SPENT),
    ],
)
def test_error_classification(code: str, message: str, status: int, kind: ErrorKind) -> None:
    assert classify(code, message, status) is kind


def test_importing_the_client_loads_no_boto3() -> None:
    import subprocess

    program = (
        "import sys, meshlab.live.aws.session, meshlab.live.aws.network, meshlab.live.aws.compute, "
        "meshlab.live.aws.keys, meshlab.live.aws.sweep; sys.exit('boto3' in sys.modules or 'botocore' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
