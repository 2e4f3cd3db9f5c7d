"""Bring-up and destroy on AWS under seeded runner crashes, manual deletions and API faults.

A runner can crash before any request or step boundary, which also ends its concurrent steps. The test suite
runs one schedule; `make crash-matrix` runs a thousand.
"""

from __future__ import annotations

import os
from collections import Counter
from random import Random

import pytest

from meshlab.emulate.network.api_faults import Weather
from meshlab.model import Topology
from meshlab.provision.plan.plan import Purpose
from meshlab.provision.state.records import Outcome
from support.provision.aws_account import Account, account
from support.provision.aws_crash_checks import WHOLE, counted, patient
from support.provision.aws_crash_runs import carried, killed_after
from support.provision.aws_designs import grouped, whole

__all__ = ["account", "patient"]

SEEDS = range(1000) if os.environ.get("MESHLAB_CRASHES") == "all" else range(1)
MOST_ROUNDS = 4


def interfere(account: Account, chance: Random) -> None:
    """Delete an instance or the launch template, as a user of the AWS console might."""
    with account.connections() as connections:
        ec2 = connections.aws.client("ec2")
        machines = account.ours("instance")
        if machines and chance.random() < 0.7:
            instance_id = chance.choice(machines).id
            ec2.modify_instance_attribute(InstanceId=instance_id, DisableApiTermination={"Value": False})
            ec2.terminate_instances(InstanceIds=[instance_id])
        elif templates := account.ours("launch-template"):
            ec2.delete_launch_template(LaunchTemplateId=templates[0].id)


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
def test_whatever_comes_between_there_is_one_of_each_in_the_end_and_then_nothing(
    seed: int, patient: Account, cluster: Topology
) -> None:
    rng = Random(seed)
    cluster = grouped(whole(cluster))
    serial = 0
    purposes: tuple[tuple[Purpose, dict[str, int]], ...] = (("bring-up", WHOLE), ("destroy", {}))
    for purpose, expected in purposes:
        for _ in range(rng.randint(1, MOST_ROUNDS)):
            patient.cloud.faults.weather = Weather(rng.randrange(2**32))
            plan = patient.compared(patient.plan(cluster, purpose, serial=serial))
            outcome = carried(patient, plan, killed_after(int(rng.expovariate(1 / 40))))
            assert outcome is not Outcome.NEEDS_YOU
            patient.cloud.faults.weather = Weather()
            if purpose == "bring-up" and rng.random() < 0.4:
                interfere(patient, rng)
            serial += rng.random() < 0.5 or outcome is Outcome.DONE  # otherwise resume the same run
        for _ in range(2):
            serial += 1
            plan = patient.compared(patient.plan(cluster, purpose, serial=serial))
            assert carried(patient, plan, lambda *_: None) is Outcome.DONE
        assert counted(patient) == Counter(expected)
