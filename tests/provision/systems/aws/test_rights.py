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

from fakes.awslab import Lab, Loop, refused
from meshlab.emulate.aws.iam.policies import Request, allows
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.provision.export.policies import policies
from meshlab.provision.plan.plan import Plan, Purpose
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.steps import OPERATIONS, policy
from support import needs
from support.clock import PATIENCE_S
from support.provision.aws_account import Account, account, steps
from support.provision.aws_designs import grouped, in_region, organisation, whole, without

__all__ = ["account"]
REGION = "us-east-1"
LONGEST = 6144
"""Characters of a managed policy, without white space (IAM user guide, "IAM and STS quotas")."""
MENDING = {right for kind in OPERATIONS.values() for right in kind.mends}
NOT_IN_ONE_GO = {
    *("ec2:DescribeInstanceAttribute", "ec2:DescribeLaunchTemplateVersions", "ec2:DescribeVolumes"),
    *("route53:GetHostedZone", "route53:ListResourceRecordSets", "kms:ListAliases", "kms:ListResourceTags"),
    "ec2:GetConsoleOutput",  # used to configure a machine, which these AWS-only plans do not do
}
"""Read actions that a single uninterrupted run may not call."""


def policy_of(purpose: Purpose) -> dict[str, Any]:
    plan_steps = steps(whole(reference()), Target.live(), purpose)
    return policy(Plan("test", purpose, "hybrid", "live", "direct", plan_steps), REGION)


def under_their_policies(
    account: Account, cluster: Topology
) -> Iterator[tuple[dict[str, Any], list[Request]]]:
    """Run and recheck a bring-up, then a destroy. Yield each policy and the requests evaluated against it."""
    caller = account.cloud.caller
    for serial, purpose in enumerate(("bring-up", "destroy")):
        plan = account.plan(grouped(whole(cluster)), purpose, serial=serial)
        caller.policy = policy(plan, REGION)
        caller.judged = []
        assert account.carry(plan) is Outcome.DONE, account.said
        account.ours("instance")
        assert account.compared(plan).empty
        yield caller.policy, caller.judged


def test_credentials_that_may_do_what_the_plans_policy_says_are_enough_and_none_of_it_is_idle(
    account: Account, cluster: Topology
) -> None:
    for document, evaluated in under_their_policies(account, cluster):
        used = [item for item in evaluated if allows(document["Statement"], item)]
        for statement in document["Statement"]:
            rest = without(document, statement["Sid"])["Statement"]
            unused = set(statement["Action"]) - {item.action for item in used if not allows(rest, item)}
            assert unused <= MENDING | NOT_IN_ONE_GO, statement["Sid"]


@pytest.mark.parametrize("region", ["us-east-1", "eu-central-1", "ap-southeast-2"])
@pytest.mark.parametrize("name", ["a", "production", "x" * 50])
def test_every_exported_iam_policy_fits_a_managed_policy(
    cluster: Topology, target: Target, region: str, name: str
) -> None:
    cluster = replace(whole(cluster), name=name)
    plan = Plan("test", "bring-up", name, "live", "direct", steps(cluster, target, "bring-up"))
    files = policies(plan, cluster, region)
    parts = [json.loads(text) for file, text in files.items() if file.startswith("iam")]
    assert "iam.json" in files
    assert max(len(json.dumps(part, separators=(",", ":"))) for part in parts) <= LONGEST
    assert [item for part in parts for item in part["Statement"]][:-1] == policy(plan, region)["Statement"]


def _needed(purpose: Purpose) -> list[tuple[Purpose, str]]:
    statements = policy_of(purpose)["Statement"]
    return [
        (purpose, item["Sid"]) for item in statements if not set(item["Action"]) <= MENDING | NOT_IN_ONE_GO
    ]


@pytest.mark.nightly
@pytest.mark.long
@pytest.mark.parametrize(("purpose", "name"), [*_needed("bring-up"), *_needed("destroy")])
def test_without_any_one_statement_the_run_fails(
    account: Account, cluster: Topology, purpose: Purpose, name: str
) -> None:
    if purpose == "destroy":
        assert account.carry(account.plan(whole(cluster))) is Outcome.DONE
    account.cloud.caller.policy = without(policy_of(purpose), name)
    assert account.carry(account.plan(whole(cluster), purpose, serial=1)) is Outcome.FAILED
    assert "not authorized" in account.said or "error on launch" in account.said


def test_they_give_nothing_that_is_somebody_elses(account: Account, loop: Loop) -> None:
    lab = Lab(account.cloud, loop.run)
    ec2, kms, iam, route53 = (lab.client(name) for name in ("ec2", "kms", "iam", "route53"))
    vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    zone = route53.create_hosted_zone(Name="example.net", CallerReference="theirs")["HostedZone"]["Id"]
    account.ours("vpc")
    both = [*policy_of("bring-up")["Statement"], *policy_of("destroy")["Statement"]]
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
    codes = {refused(call, **params) for call, params in attempts}
    assert codes == {"UnauthorizedOperation", "AccessDeniedException", "AccessDenied"}


@pytest.mark.vendor
def test_another_evaluator_of_policies_says_the_same_of_all_that_was_asked(
    account: Account, cluster: Topology
) -> None:
    """iam-simulate takes each action's resources and condition keys from the AWS reference, and drops other keys."""
    folder = os.environ.get("MESHLAB_IAM_SIMULATE")
    node = shutil.which("node")
    if not folder or not node:
        needs.skip("iam-simulate")
    for document, evaluated in under_their_policies(account, cluster):
        requests = list({repr(item): item for item in evaluated}.values())
        variants = [document, *(without(document, item["Sid"]) for item in document["Statement"])]
        payload = json.dumps({"policies": variants, "requests": [asdict(item) for item in requests]})
        command = [node, Path(__file__).with_name("ask_iam.mjs"), folder]
        process = subprocess.run(
            command, input=payload, capture_output=True, text=True, check=True, timeout=PATIENCE_S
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


def test_what_an_organisation_forbids_elsewhere_stops_nothing_whatever_the_simulator_says(
    account: Account, cluster: Topology
) -> None:
    account.cloud.caller.organisation = organisation("*", Condition=in_region("eu-west-1"))
    assert account.carry(account.plan(whole(cluster))) is Outcome.DONE, account.said


def test_what_an_organisation_forbids_without_a_dry_run_is_named_and_the_same_plan_goes_on_later(
    account: Account, cluster: Topology
) -> None:
    account.cloud.caller.organisation = organisation("iam:CreateRole")
    assert account.carry(account.plan(whole(cluster))) is Outcome.FAILED
    assert "iam:CreateRole" in account.said and "service control policy" in account.said
    account.cloud.caller.organisation = None
    assert account.carry(account.plan(whole(cluster), serial=1)) is Outcome.DONE, account.said
    assert len(account.ours("vpc")) == 1


def test_a_key_with_a_policy_of_its_own_is_refused(account: Account, loop: Loop) -> None:
    kms = Lab(account.cloud, loop.run).client("kms")
    assert refused(kms.create_key, Policy="{}") == "UnsupportedOperationException"
