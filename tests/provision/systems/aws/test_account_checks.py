"""The read-only account checks find each planted problem and change nothing."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.awslab import Loop
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.wire import AwsFault
from meshlab.live.checks import CheckResult
from meshlab.model import Topology
from meshlab.provision.plan.draft import Draft
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.access.policy import lease_statement
from meshlab.provision.systems.aws.preflight import aws_checks
from meshlab.provision.systems.aws.steps import policy
from support.provision.aws_account import Account, instant, opened_account
from support.provision.aws_designs import grouped, in_region, organisation, whole, without

__all__ = ["instant"]
SIMULATE = {"Sid": "Simulate", "Effect": "Allow", "Action": "iam:SimulatePrincipalPolicy", "Resource": "*"}


def problems(account: Account, cluster: Topology) -> dict[tuple[str, str], CheckResult]:
    """Return the checks that do not pass, by id and status."""
    with account.at_work() as (_, context):
        results = list(aws_checks(context, Draft(cluster, account.target, list(account.plan(cluster)))))
    assert results and all(result.fix for result in results if result.status != "pass")
    assert all(entry.dry_run for entry in account.cloud.log if entry.mutating)
    return {(result.id, result.status): result for result in results if result.status != "pass"}


def least_privilege(account: Account, cluster: Topology) -> dict[str, Any]:
    needed = policy(account.plan(cluster), "us-east-1")["Statement"]
    return {"Statement": [*needed, lease_statement("hybrid", "us-east-1").to_dict(), SIMULATE]}


def test_all_quota_zone_and_image_problems_are_reported_together(
    tmp_path: Path, loop: Loop, moto: MotoBackend, cluster: Topology
) -> None:
    cluster = cluster.with_component(replace(cluster.zones[0], zone_id="use1-az6"))
    cluster = replace(cluster, versions=replace(cluster.versions, talos="v1.13.99"))
    limits = {"standard_vcpus": 11, "addresses": 2, "vpcs": 1, "gateways": 0, "rules_per_group": 2}
    with opened_account(tmp_path, loop, moto, **limits) as account:
        quotas = [f"aws.quota.{name}" for name in ("vcpus", "addresses", "vpcs", "gateways", "rules")]
        assert list(problems(account, cluster)) == [
            (id, "fail") for id in ("aws.zones", "aws.image", *quotas)
        ]
        assert account.carry(account.plan(cluster)) is Outcome.FAILED
        assert "L-F678F1CE" in account.said
        assert not any(entry.committed for entry in account.cloud.log)


def test_the_plans_own_policy_and_exact_quotas_pass(
    tmp_path: Path, loop: Loop, moto: MotoBackend, cluster: Topology
) -> None:
    cluster = grouped(whole(cluster))
    with opened_account(tmp_path, loop, moto, standard_vcpus=12, addresses=3, vpcs=2) as account:
        account.cloud.caller.policy = least_privilege(account, cluster)
        assert not problems(account, cluster)


def test_missing_permissions_are_named_even_if_the_simulator_rejects_batches(
    instant: Account, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = grouped(whole(cluster))
    caller = instant.cloud.caller
    missing = {"ec2:CreateRoute", "kms:CreateGrant", "ssm:PutParameter", "autoscaling:AttachInstances"}
    missing |= {"iam:PassRole", "route53:ChangeResourceRecordSets"}
    caller.policy = least_privilege(instant, cluster)
    caller.policy["Statement"].append({"Effect": "Deny", "Action": sorted(missing), "Resource": "*"})
    simulate = caller.simulate

    def strict(params: dict[str, Any]) -> dict[str, Any]:
        if "kms:CreateGrant" in params["ActionNames"] and len(params["ActionNames"]) > 1:
            raise AwsFault("InvalidInput", "The actions require different authorization information.")
        return simulate(params)

    monkeypatch.setattr(caller, "simulate", strict)
    detail = problems(instant, cluster)["aws.rights", "fail"].detail
    assert set(detail.partition(": ")[2].split(", ")) == missing


def test_without_the_simulator_rights_are_unknown_but_a_denied_launch_fails(
    instant: Account, cluster: Topology
) -> None:
    instant.cloud.caller.policy = without(least_privilege(instant, cluster), "Simulate")
    instant.cloud.faults.deny("GetServiceQuota")
    results = problems(instant, cluster)
    assert {("aws.quota.vcpus", "unknown"), ("aws.rights", "unknown")} < set(results)
    assert {status for _, status in results} == {"unknown"}
    instant.cloud.caller.organisation = organisation("ec2:RunInstances", Condition=in_region("us-east-1"))
    assert "ec2:RunInstances" in problems(instant, cluster)["aws.rights", "fail"].detail


def test_a_denial_fails_only_the_skippable_check(instant: Account, cluster: Topology) -> None:
    instant.cloud.caller.organisation = organisation("ec2:CreateVpc", Condition=in_region("us-east-1"))
    assert "ec2:CreateVpc" in problems(instant, cluster)["aws.rights", "fail"].detail
    assert instant.carry(instant.compared(instant.plan(cluster, only="aws/preflight"))) is Outcome.DONE


@pytest.mark.parametrize("case", ["linked role", "required tag"])
def test_a_policy_that_may_suffice_does_not_fail(instant: Account, cluster: Topology, case: str) -> None:
    cluster = grouped(cluster)
    caller = instant.cloud.caller
    caller.policy = least_privilege(instant, cluster)
    if case == "linked role":
        caller.policy = without(caller.policy, "ScalingRole")
    else:
        for statement in caller.policy["Statement"]:
            if statement["Sid"] in ("MakeVpc", "MakeWithOurTag"):
                statement["Condition"]["StringLike"] = {"aws:RequestTag/Name": "hybrid-*"}
    assert list(problems(instant, cluster)) == [("aws.rights", "unknown")]


def test_rejected_credentials_are_the_only_result(instant: Account, cluster: Topology) -> None:
    instant.cloud.faults.deny("*")
    assert list(problems(instant, cluster)) == [("aws.identity", "fail")]
