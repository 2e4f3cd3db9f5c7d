"""Read lag, DryRun and fault injection in the AWS emulator."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from botocore.exceptions import ClientError, ConnectionClosedError

from fakes.awslab import AwsLab, expect_error_code
from fakes.scripted_faults import ScriptedFaultInjector
from meshlab.emulate.aws.settings import AwsTimings
from meshlab.emulate.aws.visibility import MAX_STALENESS_S
from meshlab.emulate.network.api_faults import ApiFault
from support.clock import ManualClock

_LAG_S = 0.4


def test_new_resource_is_visible_only_after_lag(make_lab: Callable[..., AwsLab]) -> None:
    clock = ManualClock()
    ec2 = make_lab(AwsTimings(0, 0, 0, 0, (_LAG_S, _LAG_S), 0, 0), clock=clock).ec2
    vpc = ec2.create_vpc(CidrBlock="10.20.0.0/16")["Vpc"]["VpcId"]
    clock.sleep(0.99 * _LAG_S)
    assert expect_error_code(ec2.describe_vpcs, VpcIds=[vpc]) == "InvalidVpcID.NotFound"
    assert vpc not in [row["VpcId"] for row in ec2.describe_vpcs()["Vpcs"]]
    assert (
        expect_error_code(ec2.create_subnet, VpcId=vpc, CidrBlock="10.20.1.0/24") == "InvalidVpcID.NotFound"
    )
    clock.sleep(0.01 * _LAG_S)
    assert ec2.describe_vpcs(VpcIds=[vpc])["Vpcs"][0]["VpcId"] == vpc


def test_instance_profile_propagates_with_delay(make_lab: Callable[..., AwsLab]) -> None:
    clock = ManualClock()
    lab = make_lab(AwsTimings(0, 0, 0, 0, (0, 0), 3.0, 0), clock=clock)
    net = lab.create_network()
    iam = lab.client("iam")
    iam.create_role(RoleName="cp", AssumeRolePolicyDocument="{}")
    iam.create_instance_profile(InstanceProfileName="cp")
    launch = net.launch(IamInstanceProfile={"Name": "cp"})
    with pytest.raises(ClientError, match="no associated IAM Roles"):
        lab.ec2.run_instances(**launch)
    iam.add_role_to_instance_profile(InstanceProfileName="cp", RoleName="cp")
    clock.sleep(2.9)
    with pytest.raises(ClientError, match="Invalid IAM Instance Profile name"):
        lab.ec2.run_instances(**launch)
    clock.sleep(0.2)
    assert lab.ec2.run_instances(**launch)["Instances"]


@pytest.mark.parametrize(
    ("operation", "params"),
    [
        ("create_vpc", {"CidrBlock": "10.20.0.0/16"}),
        ("create_internet_gateway", {}),
        ("allocate_address", {"Domain": "vpc"}),
    ],
)
def test_dry_run_checks_permission_without_committing(
    lab: AwsLab, operation: str, params: dict[str, Any]
) -> None:
    assert expect_error_code(getattr(lab.ec2, operation), DryRun=True, **params) == "DryRunOperation"
    lab.cloud.faults.deny("*")
    assert expect_error_code(getattr(lab.ec2, operation), DryRun=True, **params) == "UnauthorizedOperation"
    assert [entry for entry in lab.cloud.log if entry.committed] == []


def test_throttled_call_is_not_committed(lab: AwsLab) -> None:
    lab.cloud.faults.throttle("CreateVpc", 1)
    assert expect_error_code(lab.ec2.create_vpc, CidrBlock="10.20.0.0/16") == "RequestLimitExceeded"
    assert lab.cloud.log.find_committed("CreateVpc") == []
    lab.cloud.faults.throttle("CreateKey", 1)
    assert expect_error_code(lab.client("kms").create_key) == "Throttling"
    assert lab.ec2.create_vpc(CidrBlock="10.20.0.0/16")["Vpc"]


def test_error_after_commit_keeps_change(lab: AwsLab) -> None:
    lab.cloud.faults.error_after_commit("CreateVpc")
    assert expect_error_code(lab.ec2.create_vpc, CidrBlock="10.20.0.0/16") == "InternalError"
    assert [e.code for e in lab.cloud.log.find_committed("CreateVpc")] == ["InternalError"]
    assert "10.20.0.0/16" in [row["CidrBlock"] for row in lab.ec2.describe_vpcs()["Vpcs"]]


def test_error_before_commit_makes_no_change(lab: AwsLab) -> None:
    lab.cloud.faults.error_before_commit("CreateVpc")
    assert expect_error_code(lab.ec2.create_vpc, CidrBlock="10.20.0.0/16") == "InternalError"
    assert "10.20.0.0/16" not in [row["CidrBlock"] for row in lab.ec2.describe_vpcs()["Vpcs"]]


def test_lost_reply_drops_connection_after_commit(lab: AwsLab) -> None:
    lab.cloud.faults.lose_reply("CreateVpc")
    with pytest.raises(ConnectionClosedError):
        lab.ec2.create_vpc(CidrBlock="10.20.0.0/16")
    assert [e.code for e in lab.cloud.log.find_committed("CreateVpc")] == ["lost-reply"]


def test_random_faults_also_replace_error_responses(lab: AwsLab) -> None:
    lab.cloud.faults.api_faults = injector = ScriptedFaultInjector()
    injector.trouble = ApiFault.ERROR_AFTER_COMMIT
    assert expect_error_code(lab.ec2.delete_vpc, VpcId="vpc-00000000") == "InternalError"
    injector.trouble = ApiFault.LOST_REPLY
    with pytest.raises(ConnectionClosedError):
        lab.ec2.delete_vpc(VpcId="vpc-00000000")
    assert expect_error_code(lab.ec2.delete_vpc, VpcId="vpc-00000000") == "InvalidVpcID.NotFound"


def test_stale_reads_expire(
    make_lab: Callable[..., AwsLab],
) -> None:
    clock = ManualClock()
    lab = make_lab(clock=clock)
    lab.cloud.faults.api_faults = injector = ScriptedFaultInjector()
    injector.always = frozenset({ApiFault.STALE_READ})
    net = lab.create_network()
    ec2 = lab.ec2
    iam = lab.client("iam")
    kms = lab.client("kms")
    clock.sleep(MAX_STALENESS_S + 0.1)
    iam.create_role(RoleName="r", AssumeRolePolicyDocument="{}")
    key = kms.create_key()["KeyMetadata"]["KeyId"]

    def read_state() -> tuple[Any, ...]:
        subnets = ec2.describe_subnets(Filters=[{"Name": "vpc-id", "Values": [net.vpc]}])["Subnets"]
        groups = ec2.describe_security_groups(GroupIds=[net.group])["SecurityGroups"]
        roles = [role["RoleName"] for role in iam.list_roles()["Roles"]]
        state = kms.describe_key(KeyId=key)["KeyMetadata"]["KeyState"]
        return len(subnets), len(groups[0]["IpPermissions"]), roles, state

    before = read_state()
    assert before == (1, 0, ["r"], "Enabled")
    rule = {"IpProtocol": "tcp", "FromPort": 1, "ToPort": 1, "IpRanges": [{"CidrIp": "10.0.0.0/8"}]}
    ec2.authorize_security_group_ingress(GroupId=net.group, IpPermissions=[rule])
    iam.delete_role(RoleName="r")
    kms.schedule_key_deletion(KeyId=key)
    ec2.delete_subnet(SubnetId=net.subnet)
    clock.sleep(MAX_STALENESS_S)
    assert read_state() == before
    clock.sleep(0.1)
    assert read_state() == (0, 1, [], "PendingDeletion")


def test_sdk_retry_duplicates_vpc_after_lost_reply(lab: AwsLab) -> None:
    """This is why meshlab's client never retries a create call that has no token."""
    lab.cloud.faults.lose_reply("CreateVpc")
    lab.client("ec2", attempts=3).create_vpc(CidrBlock="10.20.0.0/16")
    assert len(lab.cloud.log.find_committed("CreateVpc")) == 2


def test_unsigned_request_is_rejected(lab: AwsLab) -> None:
    import urllib.error
    import urllib.request

    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with pytest.raises(urllib.error.HTTPError) as caught:
        opener.open(lab.cloud.endpoint, data=b"Action=DescribeVpcs&Version=2016-11-15")
    assert caught.value.code == 403
    caught.value.close()


def test_removing_absent_role_returns_no_such_entity(lab: AwsLab) -> None:
    """A destroy repeats this call after a lost reply, and would retry an internal error forever."""
    iam = lab.client("iam")
    names = {"InstanceProfileName": "twice", "RoleName": "twice"}
    iam.create_role(RoleName="twice", AssumeRolePolicyDocument="{}")
    iam.create_instance_profile(InstanceProfileName="twice")
    assert expect_error_code(iam.remove_role_from_instance_profile, **names) == "NoSuchEntity"
