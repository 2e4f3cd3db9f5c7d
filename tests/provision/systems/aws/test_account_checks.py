"""The read-only account checks find each planted problem and change nothing."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.awslab import BackgroundLoop
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.wire import AwsFault
from meshlab.live.checks import CheckResult
from meshlab.model import Topology
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.aws.access.policy import build_lease_statement
from meshlab.provision.systems.aws.preflight import run_aws_checks
from meshlab.provision.systems.aws.steps import build_plan_policy
from support.provision.aws_account import EmulatedAccount, instant, open_account
from support.provision.aws_designs import (
    build_deny_scp,
    build_region_condition,
    with_kms_and_egress,
    with_scaling_groups,
    without_statement,
)

__all__ = ["instant"]
SIMULATE = {"Sid": "Simulate", "Effect": "Allow", "Action": "iam:SimulatePrincipalPolicy", "Resource": "*"}


def find_problems(account: EmulatedAccount, cluster: Topology) -> dict[tuple[str, str], CheckResult]:
    """Return the checks that do not pass, by id and status."""
    with account.acquire_runner() as (_, context):
        results = list(
            run_aws_checks(context, PlanBuilder(cluster, account.target, list(account.plan(cluster))))
        )
    assert results and all(result.fix for result in results if result.status != "pass")
    assert all(entry.dry_run for entry in account.cloud.log if entry.mutating)
    return {(result.id, result.status): result for result in results if result.status != "pass"}


def build_minimal_policy(account: EmulatedAccount, cluster: Topology) -> dict[str, Any]:
    needed = build_plan_policy(account.plan(cluster), "us-east-1")["Statement"]
    return {"Statement": [*needed, build_lease_statement("hybrid", "us-east-1").to_dict(), SIMULATE]}


def test_all_account_problems_are_reported_together(
    tmp_path: Path, loop: BackgroundLoop, moto: MotoBackend, cluster: Topology
) -> None:
    cluster = cluster.with_component(replace(cluster.zones[0], zone_id="use1-az6"))
    cluster = replace(cluster, versions=replace(cluster.versions, talos="v1.13.99"))
    limits = {"standard_vcpus": 11, "addresses": 2, "vpcs": 1, "gateways": 0, "rules_per_group": 2}
    with open_account(tmp_path, loop, moto, **limits) as account:
        quotas = [f"aws.quota.{name}" for name in ("vcpus", "addresses", "vpcs", "gateways", "rules")]
        assert list(find_problems(account, cluster)) == [
            (id, "fail") for id in ("aws.zones", "aws.image", *quotas)
        ]
        assert account.execute(account.plan(cluster)) is Outcome.FAILED
        assert "L-F678F1CE" in account.last_run_message
        assert not any(entry.committed for entry in account.cloud.log)


def test_the_plans_own_policy_and_exact_quotas_pass(
    tmp_path: Path, loop: BackgroundLoop, moto: MotoBackend, cluster: Topology
) -> None:
    cluster = with_scaling_groups(with_kms_and_egress(cluster))
    with open_account(tmp_path, loop, moto, standard_vcpus=12, addresses=3, vpcs=2) as account:
        account.cloud.caller.policy = build_minimal_policy(account, cluster)
        assert not find_problems(account, cluster)


def test_missing_permissions_found_without_batching(
    instant: EmulatedAccount, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = with_scaling_groups(with_kms_and_egress(cluster))
    caller = instant.cloud.caller
    missing = {"ec2:CreateRoute", "kms:CreateGrant", "ssm:PutParameter", "autoscaling:AttachInstances"}
    missing |= {"iam:PassRole", "route53:ChangeResourceRecordSets"}
    caller.policy = build_minimal_policy(instant, cluster)
    caller.policy["Statement"].append({"Effect": "Deny", "Action": sorted(missing), "Resource": "*"})
    simulate = caller.simulate

    def strict(params: dict[str, Any]) -> dict[str, Any]:
        if "kms:CreateGrant" in params["ActionNames"] and len(params["ActionNames"]) > 1:
            raise AwsFault("InvalidInput", "The actions require different authorization information.")
        return simulate(params)

    monkeypatch.setattr(caller, "simulate", strict)
    detail = find_problems(instant, cluster)["aws.rights", "fail"].detail
    assert set(detail.partition(": ")[2].split(", ")) == missing


def test_denied_launch_fails_without_simulator(instant: EmulatedAccount, cluster: Topology) -> None:
    instant.cloud.caller.policy = without_statement(build_minimal_policy(instant, cluster), "Simulate")
    instant.cloud.faults.deny("GetServiceQuota")
    results = find_problems(instant, cluster)
    assert {("aws.quota.vcpus", "unknown"), ("aws.rights", "unknown")} < set(results)
    assert {status for _, status in results} == {"unknown"}
    instant.cloud.caller.organisation = build_deny_scp(
        "ec2:RunInstances", Condition=build_region_condition("us-east-1")
    )
    assert "ec2:RunInstances" in find_problems(instant, cluster)["aws.rights", "fail"].detail


@pytest.mark.parametrize(("region", "problems"), [("us-east-1", [("aws.rights", "fail")]), ("eu-west-1", [])])
def test_an_organization_denial_without_a_dry_run_is_decided(
    instant: EmulatedAccount, cluster: Topology, region: str, problems: list[tuple[str, str]]
) -> None:
    instant.cloud.caller.organisation = build_deny_scp(
        "kms:CreateKey", Condition=build_region_condition(region)
    )
    results = find_problems(instant, cluster)
    assert list(results) == problems
    assert all("kms:CreateKey" in result.detail for result in results.values())


def test_a_denial_fails_only_the_skippable_check(instant: EmulatedAccount, cluster: Topology) -> None:
    instant.cloud.caller.organisation = build_deny_scp(
        "ec2:CreateVpc", Condition=build_region_condition("us-east-1")
    )
    assert "ec2:CreateVpc" in find_problems(instant, cluster)["aws.rights", "fail"].detail
    assert instant.execute(instant.compare_plan(instant.plan(cluster, only="aws/preflight"))) is Outcome.DONE


@pytest.mark.parametrize("case", ["linked role", "required tag"])
def test_a_policy_that_may_suffice_does_not_fail(
    instant: EmulatedAccount, cluster: Topology, case: str
) -> None:
    cluster = with_scaling_groups(cluster)
    caller = instant.cloud.caller
    caller.policy = build_minimal_policy(instant, cluster)
    if case == "linked role":
        caller.policy = without_statement(caller.policy, "ScalingRole")
    else:
        for statement in caller.policy["Statement"]:
            if statement["Sid"] in ("MakeVpc", "MakeWithOurTag"):
                statement["Condition"]["StringLike"] = {"aws:RequestTag/Name": "hybrid-*"}
    assert list(find_problems(instant, cluster)) == [("aws.rights", "unknown")]


def test_rejected_credentials_are_the_only_result(instant: EmulatedAccount, cluster: Topology) -> None:
    instant.cloud.faults.deny("*")
    assert list(find_problems(instant, cluster)) == [("aws.identity", "fail")]
