"""Read-after-create lag on every resource that a bring-up creates."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.awslab import BackgroundLoop
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.live.aws import keys, parameters
from meshlab.model import Topology
from meshlab.provision.run.executor import Executor
from meshlab.provision.run.stops import StopPoints
from meshlab.provision.state.records import Outcome
from support.aws_faults import INSTANT
from support.clock import WAIT_TIMEOUT_S
from support.provision.aws_account import open_account
from support.provision.aws_designs import with_kms_and_egress, with_scaling_groups

CREATED = {
    "CreateVpc": (1, "InvalidVpcID.NotFound"),
    "CreateHostedZone": (1, "NoSuchHostedZone"),
    "CreateSubnet": (3, "InvalidSubnetID.NotFound"),
    "CreateInternetGateway": (1, "InvalidInternetGatewayID.NotFound"),
    "CreateRouteTable": (1, "InvalidRouteTableID.NotFound"),
    "CreateSecurityGroup": (1, "InvalidGroup.NotFound"),
    "CreateKey": (2, "NotFoundException"),
    "CreateRole": (1, "NoSuchEntity"),
    "CreateInstanceProfile": (1, "NoSuchEntity"),
    "CreateLaunchTemplate": (1, "InvalidLaunchTemplateId.NotFound"),
    "RunInstances": (3, "InvalidInstanceID.NotFound"),
    "AllocateAddress": (3, "InvalidAllocationID.NotFound"),
    "CreateAutoScalingGroup": (3, "ValidationError"),
    "CreateAlias": (3, "NotFoundException"),
    "PutParameter": (1, "ParameterNotFound"),
}
"""How often each call must take effect, and the error with which its resource is hidden."""


@pytest.mark.long
def test_resources_are_created_once_despite_read_lag(
    tmp_path: Path, loop: BackgroundLoop, moto: MotoBackend, cluster: Topology
) -> None:
    """Time advances only with a failed request, so every resource is missed. Each step gets a new runner."""

    def count_failures() -> float:
        return float(sum(entry.code != "ok" for entry in account.cloud.log))

    timings = replace(INSTANT, read_lag_s=(0.5, 0.5))
    with open_account(tmp_path, loop, moto, count_failures, timings=timings) as account:
        account.allow_stale_reads(WAIT_TIMEOUT_S)
        plan = account.plan(with_scaling_groups(with_kms_and_egress(cluster)))
        for step in plan:
            with account.acquire_runner() as (journal, context):
                journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
                outcome = Executor(plan, context, journal, stops=lambda step=step: StopPoints(step.id)).run()
            assert outcome is (Outcome.DONE if step is plan.steps[-1] else Outcome.HELD), (
                account.last_run_message
            )
        with account.acquire_runner() as (journal, context):
            aws = context.connections.aws
            key = journal.read_results(plan.run)["aws/disk-key"].resource_id
            keys.create_alias(aws, "alias/another", key)
            assert keys.find_key(aws, "alias/another") is not None
            assert parameters.write(aws, "/lease", "held", 0)
            assert parameters.read(aws, "/lease") == ("held", 1)

    log = list(account.cloud.log)
    committed = Counter(entry.operation for entry in log if entry.committed)
    assert {name for name in committed if name.startswith("Create")} - set(CREATED) == {"CreateRoute"}
    for operation, (count, code) in CREATED.items():
        last = log.index(account.cloud.log.find_committed(operation)[-1])
        assert (committed[operation], next(entry.code for entry in log[last:] if entry.code != "ok")) == (
            count,
            code,
        ), operation
