"""Read-after-create lag on every resource that a bring-up creates."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.awslab import Loop
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.settings import INSTANT
from meshlab.live.aws import keys, parameters
from meshlab.model import Topology
from meshlab.provision.run.executor import Executor
from meshlab.provision.run.stops import Stops
from meshlab.provision.state.records import Outcome
from support.clock import PATIENCE_S
from support.provision.aws_account import opened_account
from support.provision.aws_designs import grouped, whole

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
def test_every_resource_is_created_once_although_it_is_first_not_found(
    tmp_path: Path, loop: Loop, moto: MotoBackend, cluster: Topology
) -> None:
    """Time advances only with a failed request, so every resource is missed. Each step gets a new runner."""

    def count_failures() -> float:
        return float(sum(entry.code != "ok" for entry in account.cloud.log))

    timings = replace(INSTANT, read_lag_s=(0.5, 0.5))
    with opened_account(tmp_path, loop, moto, count_failures, timings=timings) as account:
        account.allow_stale_reads(PATIENCE_S)
        plan = account.plan(grouped(whole(cluster)))
        for step in plan:
            with account.at_work() as (journal, context):
                journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
                outcome = Executor(plan, context, journal, stops=lambda step=step: Stops(step.id)).run()
            assert outcome is (Outcome.DONE if step is plan.steps[-1] else Outcome.HELD), account.said
        with account.at_work() as (journal, context):
            aws = context.connections.aws
            key = journal.settled(plan.run)["aws/disk-key"]["id"]
            keys.create_alias(aws, "alias/another", key)
            assert keys.key(aws, "alias/another") is not None
            assert parameters.write(aws, "/lease", "held", 0)
            assert parameters.read(aws, "/lease") == ("held", 1)

    log = list(account.cloud.log)
    committed = Counter(entry.operation for entry in log if entry.committed)
    assert {name for name in committed if name.startswith("Create")} - set(CREATED) == {"CreateRoute"}
    for operation, (count, code) in CREATED.items():
        last = log.index(account.cloud.log.committed(operation)[-1])
        assert (committed[operation], next(entry.code for entry in log[last:] if entry.code != "ok")) == (
            count,
            code,
        ), operation
