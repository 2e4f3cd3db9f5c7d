"""Bring-up and destroy on AWS while runners die, people interfere and calls fail, all drawn from a seed.

A runner dies before any one of its requests and boundaries: whatever else it had begun ends with it. One schedule is
run in the tests, `make crash-matrix` runs a thousand.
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
    """Somebody takes away at the console what the cluster needs, as far as it is there."""
    with account.connections() as connections:
        ec2 = connections.aws.client("ec2")
        machines = account.ours("instance")
        if machines and chance.random() < 0.7:
            gone = chance.choice(machines).id
            ec2.modify_instance_attribute(InstanceId=gone, DisableApiTermination={"Value": False})
            ec2.terminate_instances(InstanceIds=[gone])
        elif templates := account.ours("launch-template"):
            ec2.delete_launch_template(LaunchTemplateId=templates[0].id)


@pytest.mark.long
@pytest.mark.parametrize("seed", SEEDS)
def test_whatever_comes_between_there_is_one_of_each_in_the_end_and_then_nothing(
    seed: int, patient: Account, cluster: Topology
) -> None:
    chance = Random(seed)
    cluster = grouped(whole(cluster))
    serial = 0
    purposes: tuple[tuple[Purpose, dict[str, int]], ...] = (("bring-up", WHOLE), ("destroy", {}))
    for purpose, wanted in purposes:
        for _ in range(chance.randint(1, MOST_ROUNDS)):
            patient.cloud.faults.weather = Weather(chance.randrange(2**32))
            plan = patient.compared(patient.plan(cluster, purpose, serial=serial))
            outcome = carried(patient, plan, killed_after(int(chance.expovariate(1 / 40))))
            assert outcome is not Outcome.NEEDS_YOU
            patient.cloud.faults.weather = Weather()
            if purpose == "bring-up" and chance.random() < 0.4:
                interfere(patient, chance)
            serial += chance.random() < 0.5 or outcome is Outcome.DONE  # else the same run goes on
        for _ in range(2):
            serial += 1
            plan = patient.compared(patient.plan(cluster, purpose, serial=serial))
            assert carried(patient, plan, lambda *_: None) is Outcome.DONE
        assert counted(patient) == Counter(wanted)
