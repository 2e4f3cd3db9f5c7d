"""Bring-up and destroy on AWS under seeded runner crashes, manual deletions and API faults.

A runner can crash before any request or step boundary, which also ends its concurrent steps. The test suite
runs one schedule; `make crash-matrix` runs a thousand.
"""

from __future__ import annotations

import os
from collections import Counter
from random import Random

import pytest

from meshlab.emulate.network.api_faults import ApiFaultInjector
from meshlab.model import Topology
from meshlab.provision.plan.plan import Purpose
from meshlab.provision.state.records import Outcome
from support.provision.aws_account import EmulatedAccount, account
from support.provision.aws_crash_checks import EXPECTED_RESOURCE_COUNTS, count_resources, retrying_account
from support.provision.aws_crash_runs import execute_with_hook, make_crash_hook
from support.provision.aws_designs import with_kms_and_egress, with_scaling_groups

__all__ = ["account", "retrying_account"]

SEEDS = range(1000) if os.environ.get("MESHLAB_CRASHES") == "all" else range(1)
MAX_ROUNDS = 4


def delete_random_resource(account: EmulatedAccount, rng: Random) -> None:
    """Delete an instance or the launch template, as a user of the AWS console might."""
    with account.connections() as connections:
        ec2 = connections.aws.client("ec2")
        machines = account.find_resources("instance")
        if machines and rng.random() < 0.7:
            instance_id = rng.choice(machines).id
            ec2.modify_instance_attribute(InstanceId=instance_id, DisableApiTermination={"Value": False})
            ec2.terminate_instances(InstanceIds=[instance_id])
        elif templates := account.find_resources("launch-template"):
            ec2.delete_launch_template(LaunchTemplateId=templates[0].id)


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
def test_runs_converge_despite_random_failures(
    seed: int, retrying_account: EmulatedAccount, cluster: Topology
) -> None:
    rng = Random(seed)
    cluster = with_scaling_groups(with_kms_and_egress(cluster))
    serial = 0
    purposes: tuple[tuple[Purpose, dict[str, int]], ...] = (
        ("bring-up", EXPECTED_RESOURCE_COUNTS),
        ("destroy", {}),
    )
    for purpose, expected in purposes:
        for _ in range(rng.randint(1, MAX_ROUNDS)):
            retrying_account.cloud.faults.api_faults = ApiFaultInjector(rng.randrange(2**32))
            plan = retrying_account.compare_plan(retrying_account.plan(cluster, purpose, serial=serial))
            outcome = execute_with_hook(retrying_account, plan, make_crash_hook(int(rng.expovariate(1 / 40))))
            assert outcome is not Outcome.NEEDS_YOU
            retrying_account.cloud.faults.api_faults = ApiFaultInjector()
            if purpose == "bring-up" and rng.random() < 0.4:
                delete_random_resource(retrying_account, rng)
            serial += rng.random() < 0.5 or outcome is Outcome.DONE  # otherwise resume the same run
        for _ in range(2):
            serial += 1
            plan = retrying_account.compare_plan(retrying_account.plan(cluster, purpose, serial=serial))
            assert execute_with_hook(retrying_account, plan, lambda *_: None) is Outcome.DONE
        assert count_resources(retrying_account) == Counter(expected)
