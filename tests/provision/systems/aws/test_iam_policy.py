"""A plan's IAM policy is sufficient, has no unused action and grants no access to other resources."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest

from fakes.awslab import AwsLab, BackgroundLoop, expect_error_code
from meshlab.emulate.aws.iam.policies import IamRequest, allows
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.provision.export.policies import export_policies
from meshlab.provision.plan.plan import Plan, Purpose
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.steps import build_plan_policy
from meshlab.provision.systems.aws.system import SYSTEM
from support import needs
from support.clock import WAIT_TIMEOUT_S
from support.provision.aws_account import EmulatedAccount, account, build_aws_steps
from support.provision.aws_designs import (
    build_deny_scp,
    build_region_condition,
    with_kms_and_egress,
    with_scaling_groups,
    without_statement,
)

__all__ = ["account"]
REGION = "us-east-1"
MAX_POLICY_CHARS = 6144
"""Characters of a managed policy, without white space (IAM user guide, "IAM and STS quotas")."""
REPAIR_ACTIONS = {right for kind in SYSTEM.operations for right in kind.repair_actions}
CONDITIONAL_READS = {
    *("ec2:DescribeInstanceAttribute", "ec2:DescribeLaunchTemplateVersions", "ec2:DescribeVolumes"),
    *("route53:GetHostedZone", "route53:ListResourceRecordSets", "kms:ListAliases", "kms:ListResourceTags"),
    "iam:GetRolePolicy",  # compares a role that exists
    "ec2:GetConsoleOutput",  # used to configure a machine, which these AWS-only plans do not do
}
"""Read actions that a single uninterrupted run may not call."""


def build_reference_policy(purpose: Purpose) -> dict[str, Any]:
    plan_steps = build_aws_steps(with_kms_and_egress(reference()), Target.live(), purpose)
    return build_plan_policy(Plan("test", purpose, "hybrid", "live", "direct", plan_steps), REGION)


def run_under_plan_policies(
    account: EmulatedAccount, cluster: Topology
) -> Iterator[tuple[dict[str, Any], list[IamRequest]]]:
    """Run and recheck a bring-up, then a destroy. Yield each policy and the requests evaluated against it."""
    caller = account.cloud.caller
    for serial, purpose in enumerate(("bring-up", "destroy")):
        plan = account.plan(with_scaling_groups(with_kms_and_egress(cluster)), purpose, serial=serial)
        caller.policy = build_plan_policy(plan, REGION)
        caller.evaluated = []
        assert account.execute(plan) is Outcome.DONE, account.last_run_message
        account.find_resources("instance")
        assert account.compare_plan(plan).empty
        yield caller.policy, caller.evaluated


def test_plan_policy_is_sufficient_and_minimal(account: EmulatedAccount, cluster: Topology) -> None:
    for document, evaluated in run_under_plan_policies(account, cluster):
        used = [item for item in evaluated if allows(document["Statement"], item)]
        for statement in document["Statement"]:
            rest = without_statement(document, statement["Sid"])["Statement"]
            unused = set(statement["Action"]) - {item.action for item in used if not allows(rest, item)}
            assert unused <= REPAIR_ACTIONS | CONDITIONAL_READS, statement["Sid"]


@pytest.mark.parametrize("region", ["us-east-1", "eu-central-1", "ap-southeast-2"])
@pytest.mark.parametrize("name", ["a", "production", "x" * 50])
def test_every_exported_iam_policy_fits_a_managed_policy(
    cluster: Topology, target: Target, region: str, name: str
) -> None:
    cluster = replace(with_kms_and_egress(cluster), name=name)
    plan = Plan("test", "bring-up", name, "live", "direct", build_aws_steps(cluster, target, "bring-up"))
    files = export_policies(plan, cluster, region)
    parts = [json.loads(text) for file, text in files.items() if file.startswith("iam")]
    assert "iam.json" in files
    assert max(len(json.dumps(part, separators=(",", ":"))) for part in parts) <= MAX_POLICY_CHARS
    assert [item for part in parts for item in part["Statement"]][:-1] == build_plan_policy(plan, region)[
        "Statement"
    ]


def _list_required_statements(purpose: Purpose) -> list[tuple[Purpose, str]]:
    statements = build_reference_policy(purpose)["Statement"]
    return [
        (purpose, item["Sid"])
        for item in statements
        if not set(item["Action"]) <= REPAIR_ACTIONS | CONDITIONAL_READS
    ]


@pytest.mark.nightly
@pytest.mark.long
@pytest.mark.parametrize(
    ("purpose", "name"), [*_list_required_statements("bring-up"), *_list_required_statements("destroy")]
)
def test_run_fails_without_each_statement(
    account: EmulatedAccount, cluster: Topology, purpose: Purpose, name: str
) -> None:
    if purpose == "destroy":
        assert account.execute(account.plan(with_kms_and_egress(cluster))) is Outcome.DONE
    account.cloud.caller.policy = without_statement(build_reference_policy(purpose), name)
    assert account.execute(account.plan(with_kms_and_egress(cluster), purpose, serial=1)) is Outcome.FAILED
    assert "not authorized" in account.last_run_message or "error on launch" in account.last_run_message


def test_policy_denies_foreign_resources(account: EmulatedAccount, loop: BackgroundLoop) -> None:
    lab = AwsLab(account.cloud, loop.run)
    ec2, kms, iam, route53 = (lab.client(name) for name in ("ec2", "kms", "iam", "route53"))
    vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    zone = route53.create_hosted_zone(Name="example.net", CallerReference="theirs")["HostedZone"]["Id"]
    account.find_resources("vpc")
    both = [*build_reference_policy("bring-up")["Statement"], *build_reference_policy("destroy")["Statement"]]
    account.cloud.caller.policy = {"Statement": both}
    tags = [{"Key": "meshlab:cluster", "Value": "hybrid"}]
    record = {"Name": "www.example.net", "Type": "A", "TTL": 1, "ResourceRecords": [{"Value": "10.0.0.1"}]}
    attempts: list[tuple[Callable[..., Any], dict[str, Any]]] = [
        (ec2.delete_vpc, {"VpcId": vpc}),
        (ec2.create_tags, {"Resources": [vpc], "Tags": tags}),
        (ec2.create_vpc, {"CidrBlock": "10.8.0.0/16"}),
        (
            ec2.create_subnet,
            {
                "VpcId": vpc,
                "CidrBlock": "10.9.1.0/24",
                "TagSpecifications": [{"ResourceType": "subnet", "Tags": tags}],
            },
        ),
        (kms.schedule_key_deletion, {"KeyId": key}),
        (kms.generate_data_key_without_plaintext, {"KeyId": key, "KeySpec": "AES_256"}),
        (kms.create_alias, {"AliasName": "alias/theirs", "TargetKeyId": key}),
        (iam.create_role, {"RoleName": "admin", "AssumeRolePolicyDocument": "{}"}),
        (
            route53.change_resource_record_sets,
            {
                "HostedZoneId": zone,
                "ChangeBatch": {"Changes": [{"Action": "UPSERT", "ResourceRecordSet": record}]},
            },
        ),
    ]
    codes = {expect_error_code(call, **params) for call, params in attempts}
    assert codes == {"UnauthorizedOperation", "AccessDeniedException", "AccessDenied"}


@pytest.mark.vendor
def test_independent_iam_evaluator_agrees(account: EmulatedAccount, cluster: Topology) -> None:
    """iam-simulate takes each action's resources and condition keys from the AWS reference, and drops other keys."""
    folder = os.environ.get("MESHLAB_IAM_SIMULATE")
    node = shutil.which("node")
    if not folder or not node:
        needs.skip("iam-simulate")
    for document, evaluated in run_under_plan_policies(account, cluster):
        requests = list({repr(item): item for item in evaluated}.values())
        variants = [document, *(without_statement(document, item["Sid"]) for item in document["Statement"])]
        payload = json.dumps({"policies": variants, "requests": [asdict(item) for item in requests]})
        command = [node, Path(__file__).with_name("ask_iam.mjs"), folder]
        process = subprocess.run(
            command, input=payload, capture_output=True, text=True, check=True, timeout=WAIT_TIMEOUT_S
        )
        answers = json.loads(process.stdout)
        disagreements = {
            (item.action, item.resource.split(":", 5)[-1].partition("/")[0], str(verdict))
            for variant, row in zip(variants, answers, strict=True)
            for item, verdict in zip(requests, row, strict=True)
            if verdict != allows(variant["Statement"], item)
        }
        # The emulator is stricter than AWS here.
        assert disagreements <= {("ec2:CreateRoute", "internet-gateway", "no.resource.types")}
        assert len(requests) > 40


def test_scp_for_other_region_does_not_block(account: EmulatedAccount, cluster: Topology) -> None:
    account.cloud.caller.organisation = build_deny_scp("*", Condition=build_region_condition("eu-west-1"))
    assert account.execute(account.plan(with_kms_and_egress(cluster))) is Outcome.DONE, (
        account.last_run_message
    )


def test_scp_denial_is_reported_and_recoverable(account: EmulatedAccount, cluster: Topology) -> None:
    account.cloud.caller.organisation = build_deny_scp("iam:CreateRole")
    assert account.execute(account.plan(with_kms_and_egress(cluster))) is Outcome.FAILED
    assert (
        "iam:CreateRole" in account.last_run_message and "service control policy" in account.last_run_message
    )
    account.cloud.caller.organisation = None
    assert account.execute(account.plan(with_kms_and_egress(cluster), serial=1)) is Outcome.DONE, (
        account.last_run_message
    )
    assert len(account.find_resources("vpc")) == 1


def test_custom_key_policy_is_rejected(account: EmulatedAccount, loop: BackgroundLoop) -> None:
    kms = AwsLab(account.cloud, loop.run).client("kms")
    assert expect_error_code(kms.create_key, Policy="{}") == "UnsupportedOperationException"
