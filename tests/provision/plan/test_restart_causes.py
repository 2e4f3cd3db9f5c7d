"""A plan says why it restarts something that no edit explains, and ends with the steps that are left to the user."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

import meshlab
from fakes.deployed_cluster import DeployedCluster, record_run
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.applied_spec import SpecEdits, find_spec_edits
from meshlab.provision.run.approval_summary import format_changes
from meshlab.provision.run.restart_causes import find_restart_causes
from meshlab.provision.run.user_steps import list_user_steps
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.interface import VerificationResult
from meshlab.provision.systems.results import VerificationReport
from meshlab.provision.systems.talos.manifest_sync import format_sync_command
from meshlab.provision.systems.verify import VERIFY_STEP_ID

BASE = meshlab.load("hardened")
EDITED = BASE.update("tron", memory="48GiB")


@pytest.fixture(scope="module")
def deployed(tmp_path_factory):
    with pytest.MonkeyPatch.context() as monkeypatch:
        yield DeployedCluster.create(BASE, tmp_path_factory.mktemp("state"), "omni", monkeypatch)


@pytest.fixture(scope="module")
def update(deployed):
    """A plan that restarts the replicas of Tron."""
    return deployed.plan(EDITED).plan


def list_kinds(plan, applied, has_spec_edits=False, has_unfinished_run=False):
    causes = find_restart_causes(
        plan, [applied], has_spec_edits=has_spec_edits, has_unfinished_run=has_unfinished_run
    )
    assert all(cause.components == ("tron-0", "tron-1") for cause in causes)
    return [cause.kind for cause in causes]


def test_an_edit_needs_no_other_cause(deployed, update):
    assert find_spec_edits(update, EDITED.topology, deployed.target).restart_causes == ()


def test_other_settings_from_the_same_spec_come_from_a_file_or_a_release(deployed, update):
    assert list_kinds(update, deployed.first_plan) == ["file"]
    earlier = replace(deployed.first_plan, release="")
    assert list_kinds(update, earlier) == list_kinds(update, earlier, has_spec_edits=True) == ["release"]


def test_the_same_settings_mean_drift_or_an_unfinished_run(update):
    assert list_kinds(update, update) == list_kinds(update, replace(update, release="")) == ["drift"]
    assert list_kinds(update, update, has_unfinished_run=True) == ["unfinished-run"]


def test_the_summary_gives_the_cause_from_the_stored_run(deployed, update, tmp_path):
    target = replace(deployed.target, directory=tmp_path)
    record_run(replace(deployed.first_plan, release=""), EDITED.topology, target, Outcome.DONE)
    edits = find_spec_edits(update, EDITED.topology, target)
    [cause] = edits.restart_causes
    assert (edits.changes, cause.kind) == ((), "release")
    assert str(cause) in format_changes(update, edits)


def test_the_release_is_saved_outside_the_hash(update, tmp_path):
    file = tmp_path / "plan.json"
    update.save(file)
    assert Plan.load(file).release == meshlab.__version__
    document = json.loads(file.read_text())
    del document["release"]
    file.write_text(json.dumps(document))
    assert (Plan.load(file).release, Plan.load(file).hash) == ("", update.hash)


def test_a_sync_that_the_plan_and_two_checks_need_is_listed_once(update):
    edit = FieldDiff("cluster.proxy", effect="manifest-sync")
    plan = replace(update, edits={"omni/cluster": (edit,)})
    command = format_sync_command(BASE.topology, "omni")
    checks = [VerificationResult.pending(name, "not yet", command).to_dict() for name in "ab"]
    results = {VERIFY_STEP_ID: VerificationReport(optional=tuple(checks))}
    for steps in (
        list_user_steps(plan, BASE.topology, SpecEdits()),
        list_user_steps(plan, BASE.topology, SpecEdits(), results),
        list_user_steps(update, BASE.topology, SpecEdits(), results),
    ):
        assert [step.command for step in steps] == [command]


@pytest.mark.parametrize(
    ("old", "new", "arguments"),
    [
        (["a=1:PreferNoSchedule"], [], "a:PreferNoSchedule-"),
        (["a=1:PreferNoSchedule"], ["a=2:PreferNoSchedule"], "a=2:PreferNoSchedule --overwrite"),
        (["a:PreferNoSchedule"], ["a:PreferNoSchedule"], ""),
    ],
)
def test_changed_taints_of_a_running_worker_are_left_to_the_user(update, old, new, arguments):
    applied, desired = (BASE.update("worker-1", taints=taints).topology for taints in (old, new))
    steps = list_user_steps(update, desired, SpecEdits(applied_machines=applied))
    expected = [f"kubectl taint nodes worker-1 {arguments}"] if arguments else []
    assert [step.command for step in steps] == expected


def test_a_plan_reads_the_old_taints_from_the_stored_run(deployed, update, tmp_path):
    target = replace(deployed.target, directory=tmp_path)
    tainted = BASE.update("worker-1", taints=["a=1:PreferNoSchedule"])
    record_run(deployed.first_plan, tainted.topology, target)
    [step] = list_user_steps(update, BASE.topology, find_spec_edits(update, BASE.topology, target))
    assert step.command.endswith("a:PreferNoSchedule-")
