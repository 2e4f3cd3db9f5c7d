"""Kill a real runner around each AWS change while API faults are injected.

The resumed run must finish unaided, with no orphaned or duplicate resource. The long tests use a fixed sample
of three kill points; `make crash-matrix` uses all of them.
"""

from __future__ import annotations

import os
import random
from collections import Counter
from pathlib import Path
from zlib import crc32

import pytest

from meshlab.emulate.network.api_faults import ApiFaultInjector
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.provision.plan.plan import Plan, Purpose
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.approval import approve, format_approval_phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome
from support.clock import until
from support.provision.aws_account import EmulatedAccount, account, build_aws_steps
from support.provision.aws_crash_checks import EXPECTED_RESOURCE_COUNTS, count_resources, retrying_account
from support.provision.aws_designs import with_kms_and_egress, with_scaling_groups
from support.provision.crash_points import get_fake_runner

__all__ = ["account", "retrying_account"]

BOUNDARIES = ("before-intent", "after-intent", "after-effect", "before-result", "after-result")


def list_kill_points() -> list[tuple[Purpose, str, str]]:
    """Return each combination of step and boundary, or a sample unless MESHLAB_CRASHES is ``all``."""
    purposes: tuple[Purpose, ...] = ("bring-up", "destroy")
    kill_points = [
        (purpose, step.id, boundary)
        for purpose in purposes
        for step in build_aws_steps(
            with_scaling_groups(with_kms_and_egress(reference())), Target.live(), purpose
        )
        for boundary in BOUNDARIES
        if step.id not in ("aws/preflight", "aws/running", "verify/nothing-left")
    ]
    return (
        kill_points if os.environ.get("MESHLAB_CRASHES") == "all" else random.Random(3).sample(kill_points, 3)
    )


def run_to_completion(account: EmulatedAccount, cluster: Topology, plan: Plan) -> Outcome:
    """Run a plan in a runner process, starting another one if it is killed."""
    with Journal(account.workspace.journal) as journal:
        approval = approve(plan, format_approval_phrase(plan), journal)
    attached = start_or_attach(plan, cluster, account.target, approval, runner=get_fake_runner())
    outcome = attached.wait()
    if attached.outcome is Outcome.RUNNING:  # the runner is killed only once
        attached = start_or_attach(plan, cluster, account.target, runner=get_fake_runner())
        outcome = attached.wait()
    assert outcome is Outcome.DONE, attached.text
    return outcome


@pytest.mark.long
@pytest.mark.parametrize(("purpose", "step", "boundary"), list_kill_points())
def test_killed_runner_leaves_no_orphan_or_duplicate(
    purpose: Purpose,
    step: str,
    boundary: str,
    retrying_account: EmulatedAccount,
    cluster: Topology,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = with_scaling_groups(with_kms_and_egress(cluster))
    if purpose == "destroy":
        assert retrying_account.execute(retrying_account.plan(cluster)) is Outcome.DONE
    retrying_account.cloud.faults.api_faults = ApiFaultInjector(crc32(f"{step} {boundary}".encode()))
    monkeypatch.setenv("MESHLAB_TEST_KILL", f"{boundary}:{step}")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))

    assert (
        run_to_completion(retrying_account, cluster, retrying_account.plan(cluster, purpose, serial=1))
        is Outcome.DONE
    )

    assert (tmp_path / "killed").exists()
    retrying_account.cloud.faults.api_faults = ApiFaultInjector()
    wanted = EXPECTED_RESOURCE_COUNTS if purpose == "bring-up" else {}
    until(lambda: count_resources(retrying_account) == Counter(wanted), "what is there")
