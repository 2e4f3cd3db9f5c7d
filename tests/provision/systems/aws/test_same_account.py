"""Plans and runs refuse credentials of another AWS account or region than the cluster's."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from meshlab.emulate.aws.log import ACCOUNT
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import destroy
from meshlab.provision.plan.draft import CannotPlan
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.account import PREFLIGHT, recorded_locations
from support.provision.aws_account import Account, instant
from support.provision.aws_runs import run

__all__ = ["instant"]
OTHER = "111111111111"
OLD_PREFLIGHT = {"account": OTHER, "image": "ami-1", "image_name": "talos-v1.13.9-eu-west-1-amd64"}


def test_a_destroy_elsewhere_is_neither_planned_nor_run(instant: Account, cluster: Topology) -> None:
    assert instant.carry(instant.plan(cluster, only="aws/vpc")) is Outcome.DONE
    before = len(list(instant.cloud.log))
    identity = instant.cloud.caller.identity()
    with pytest.raises(CannotPlan, match="eu-west-1"):
        destroy(cluster, replace(instant.target, region="eu-west-1"), aws_only=True)
    instant.cloud.caller.identity = lambda: identity | {"Account": OTHER}
    with pytest.raises(CannotPlan, match=f"{ACCOUNT}.*{OTHER}"):
        destroy(cluster, instant.target, aws_only=True)
    plan = instant.plan(cluster, "destroy", serial=1)
    assert run(instant, plan, cluster) is Outcome.FAILED and OTHER in instant.said
    instant.cloud.faults.deny("GetCallerIdentity")
    assert run(instant, plan, cluster) is Outcome.FAILED
    assert {entry.operation for entry in list(instant.cloud.log)[before:]} == {"GetCallerIdentity"}


def test_a_preflight_in_the_wrong_account_is_repeated(instant: Account, cluster: Topology) -> None:
    plan = instant.plan(cluster, only="aws/vpc")
    with instant.at_work() as (journal, _):
        journal.add(plan.run, PREFLIGHT, Kind.ADOPTED, data=OLD_PREFLIGHT)
    assert run(instant, plan, cluster) is Outcome.DONE, instant.said
    with instant.at_work() as (journal, _):
        assert recorded_locations(journal) == {(ACCOUNT, "us-east-1")}


@pytest.mark.parametrize(
    ("kind", "data", "expected"),
    [
        (Kind.RESULT, {}, {(OTHER, "eu-west-1")}),
        (Kind.RESULT, {"arn": f"arn:aws:kms:eu-west-1:{ACCOUNT}:key/1"}, {(ACCOUNT, "eu-west-1")}),
        (Kind.FAILED, {"reaction": "unknown"}, {(OTHER, "eu-west-1")}),
        (Kind.FAILED, {"reaction": "stop"}, set()),
    ],
)
def test_the_location_in_an_old_journal(
    target: Target, kind: Kind, data: dict[str, Any], expected: set[tuple[str, str]]
) -> None:
    with Lease(Workspace.of(target, "hybrid")) as journal:
        journal.add("run", PREFLIGHT, Kind.ADOPTED, data=OLD_PREFLIGHT)
        journal.add("run", "aws/disk-key", Kind.INTENT)
        journal.add("run", "aws/disk-key", kind, data=data)
        assert recorded_locations(journal) == expected
        journal.end_life()
        assert not recorded_locations(journal)
