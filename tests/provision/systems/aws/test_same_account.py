"""Plans and runs refuse credentials of another AWS account or region than the cluster's."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from meshlab.emulate.aws.log import ACCOUNT
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import destroy
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.aws.account import PREFLIGHT_STEP_ID, read_recorded_locations
from support.provision.aws_account import EmulatedAccount, instant
from support.provision.aws_runs import execute_with_runner

__all__ = ["instant"]
OTHER_ACCOUNT = "111111111111"
OLD_PREFLIGHT = {"account": OTHER_ACCOUNT, "image": "ami-1", "image_name": "talos-v1.13.9-eu-west-1-amd64"}


def test_destroy_in_other_location_is_refused(instant: EmulatedAccount, cluster: Topology) -> None:
    assert instant.execute(instant.plan(cluster, only="aws/vpc")) is Outcome.DONE
    before = len(list(instant.cloud.log))
    identity = instant.cloud.caller.identity()
    with pytest.raises(CannotPlan, match="eu-west-1"):
        destroy(cluster, replace(instant.target, region="eu-west-1"), aws_only=True)
    instant.cloud.caller.identity = lambda: identity | {"Account": OTHER_ACCOUNT}
    with pytest.raises(CannotPlan, match=f"{ACCOUNT}.*{OTHER_ACCOUNT}"):
        destroy(cluster, instant.target, aws_only=True)
    plan = instant.plan(cluster, "destroy", serial=1)
    assert (
        execute_with_runner(instant, plan, cluster) is Outcome.FAILED
        and OTHER_ACCOUNT in instant.last_run_message
    )
    instant.cloud.faults.deny("GetCallerIdentity")
    assert execute_with_runner(instant, plan, cluster) is Outcome.FAILED
    assert {entry.operation for entry in list(instant.cloud.log)[before:]} == {"GetCallerIdentity"}


def test_a_preflight_in_the_wrong_account_is_repeated(instant: EmulatedAccount, cluster: Topology) -> None:
    plan = instant.plan(cluster, only="aws/vpc")
    with instant.acquire_runner() as (journal, _):
        journal.add(plan.run, PREFLIGHT_STEP_ID, RecordKind.ADOPTED, data=OLD_PREFLIGHT)
    assert execute_with_runner(instant, plan, cluster) is Outcome.DONE, instant.last_run_message
    with instant.acquire_runner() as (journal, _):
        assert read_recorded_locations(journal) == {(ACCOUNT, "us-east-1")}


@pytest.mark.parametrize(
    ("kind", "data", "expected"),
    [
        (RecordKind.RESULT, {}, {(OTHER_ACCOUNT, "eu-west-1")}),
        (RecordKind.RESULT, {"arn": f"arn:aws:kms:eu-west-1:{ACCOUNT}:key/1"}, {(ACCOUNT, "eu-west-1")}),
        (RecordKind.FAILED, {"reaction": "unknown"}, {(OTHER_ACCOUNT, "eu-west-1")}),
        (RecordKind.FAILED, {"reaction": "stop"}, set()),
    ],
)
def test_location_is_read_from_old_journal(
    target: Target, kind: RecordKind, data: dict[str, Any], expected: set[tuple[str, str]]
) -> None:
    with Lease(Workspace.ensure(target, "hybrid")) as journal:
        journal.add("run", PREFLIGHT_STEP_ID, RecordKind.ADOPTED, data=OLD_PREFLIGHT)
        journal.add("run", "aws/disk-key", RecordKind.INTENT)
        journal.add("run", "aws/disk-key", kind, data=data)
        assert read_recorded_locations(journal) == expected
        journal.end_generation()
        assert not read_recorded_locations(journal)
