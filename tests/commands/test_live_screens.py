"""The live and incident commands fit on one screen, and never leave out what the user approves."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from typer.testing import CliRunner

import meshlab
from fakes.user_clients import state  # noqa: F401
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.api.live.drift import DriftReport, FieldComparison
from meshlab.api.live.managed_state import ManagedState
from meshlab.api.provisioning.doctor import DoctorReport
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.commands.cli import app
from meshlab.commands.screen import format_result
from meshlab.importers.snapshot import Snapshot
from meshlab.live import yaml_text
from meshlab.live.checks import CheckResult
from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.model.spec import data_file
from meshlab.provision.doctor.checklist import Checklist
from meshlab.provision.guard.rule import GuardVerdict
from meshlab.provision.plan.data_loss import DataLoss
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Action
from meshlab.provision.request import PlanRequest
from meshlab.views.terminal import SCREEN_LINES, SCREEN_WIDTH, count_screen_lines
from support.addresses import network
from support.provision.doctor_lab import lab  # noqa: F401

# ruff: noqa: F811
pytestmark = pytest.mark.usefixtures("state")


@pytest.fixture(autouse=True)
def screen_width(monkeypatch):
    monkeypatch.setenv("COLUMNS", str(SCREEN_WIDTH))


@pytest.fixture(scope="module")
def bring_up():
    return meshlab.reference().plan(mode="omni")


@pytest.fixture
def print_plan(tmp_path, monkeypatch):
    """Return the output of `meshlab plan` for a given plan and the guard's verdicts."""
    target = Target("offline", tmp_path, clients=Clients())  # without clients, nothing can be contacted
    monkeypatch.setattr("meshlab.commands.bringup.options.resolve_target", lambda *_, **__: target)

    def run(plan, *options, verdicts=()):
        by_step = {verdict.step: verdict for verdict in verdicts}
        monkeypatch.setattr(PlanRequest, "plan", lambda *_: plan)
        monkeypatch.setattr("meshlab.provision.guard.live_membership.evaluate_plan", lambda *_: by_step)
        arguments = ["plan", "reference", *options]
        return CliRunner().invoke(app, arguments, catch_exceptions=False).stdout

    return run


def unwrap(text):
    return " ".join(text.split())


def test_a_bring_up_fits_and_names_every_irreversible_step(bring_up, print_plan):
    irreversible = bring_up.to_frame().query("irreversible").index
    assert "omni/cluster" in irreversible
    for text in (print_plan(bring_up.plan), repr(bring_up)):
        assert "ring up hybrid" in text.splitlines()[0] and count_screen_lines(text) <= SCREEN_LINES
        assert all(step in text for step in irreversible) and "aws/gateway" not in text
    assert "aws/gateway" in print_plan(bring_up.plan, "--verbose")


def test_refusals_and_data_loss_stay_visible_beyond_one_screen(bring_up, print_plan):
    verdicts = [
        GuardVerdict(step.id, "refused", f"reason {step.id}", "etcd") for step in bring_up.plan.steps[:30]
    ]
    losses = tuple(DataLoss("omni/cluster", "worker-1", f"shop/data-{n}", "volume") for n in range(30))
    plan = replace(bring_up.plan, losses=losses)
    output = print_plan(plan, verdicts=verdicts)
    assert "REFUSED" in "".join(output.splitlines()[:3])
    for text in map(unwrap, (output, repr(ClusterPlan(plan, bring_up.topology, None, verdicts)))):
        assert all(f"reason {verdict.step}" in text for verdict in verdicts)
        assert all(f"wipe {loss.name}" in text for loss in losses)


def test_a_long_plan_names_what_it_alters_or_deletes(bring_up, print_plan):
    destroy = meshlab.reference().plan(destroy=True, mode="direct").plan
    actions = {step.id: Action.CREATE for step in bring_up.plan} | {"aws/routes": Action.CHANGE}
    assert bring_up.plan["aws/routes"].title in unwrap(print_plan(replace(bring_up.plan, actions=actions)))
    text = print_plan(destroy)
    for step in (step for step in destroy if step.intent == "remove"):
        assert all(name in unwrap(text) for name in step.declaration.deletes or [step.title])
    assert count_screen_lines(text) <= SCREEN_LINES


def test_equal_diffs_are_shown_once_and_keep_their_effects(bring_up, print_plan):
    edits = tuple(FieldDiff(f"key{number}", None, 1, reboots=True) for number in range(30))
    steps = [step for step in bring_up.plan if step.operation == "aws.subnet"]
    text = unwrap(print_plan(replace(bring_up.plan, edits={step.id: edits for step in steps})))
    assert text.count("+ key0:") == text.count("# needs a reboot") == 1
    assert len(steps) == 3 and all(step.declaration.changes[0] in text for step in steps)


def test_previews_show_embedded_files_on_their_own_lines(bring_up):
    assert "\\n" not in bring_up.preview("omni/cluster").content
    for step in bring_up.plan:
        if "manifest" in step.settings:
            assert yaml_text.load(bring_up.preview(step.id).content) == step.settings["manifest"]


@pytest.mark.parametrize("problem_count", [1, 30])
def test_doctor_shows_every_problem_and_then_the_disks(problem_count):
    problems = [CheckResult(f"quota/{n}", "fail", "too low", f"raise-{n}.") for n in range(problem_count)]
    passed = [CheckResult(name, "pass", "fine") for name in (*map(str, range(40)), "disk.install/rack-1")]
    report = DoctorReport(Checklist.from_results([*passed, *problems]))
    for text in (format_result(report, verbose=False), repr(report)):
        assert all(check.id in text and check.fix in text for check in problems)
        assert ("disk.install/rack-1" in text) == (count_screen_lines(text) <= SCREEN_LINES)
        assert ("disk.install/rack-1" in text) == (problem_count == 1)


def test_drift_shows_long_differences_and_what_was_not_read():
    comparisons = [
        FieldComparison("cp-1", "voters", "a", "word " * 1000 + "LAST", "talos"),
        FieldComparison("rack-1", "Node", "present", None, "kubernetes"),
    ]
    report = DriftReport("shop", comparisons, ())
    for text in (format_result(report, verbose=False), repr(report), report._repr_html_()):
        assert "cp-1" in text and "rack-1" in text
    assert "LAST" in format_result(report, verbose=True)


def test_status_folds_the_dates_of_a_valid_certificate():
    managed = ManagedState(vault_certificate_dates={"ends": "2999-05-01", "renewed_from": "2999-01-01"})
    status = ClusterStatus(meshlab.reference().topology, Snapshot(), managed)
    assert "2999-05-01" not in format_result(status, verbose=False)
    assert "2999-05-01" in format_result(status, verbose=True)
    assert "2999-05-01" in status._repr_html_().split("<details>")[-1]


@pytest.mark.long
def test_previews_of_a_new_cluster_fit(lab, monkeypatch):
    cluster = lab.start(aws={}, edit=("10.20.", f"{network(6)}."))
    # The printed commands repeat the files' paths, so a long temporary path would wrap them.
    monkeypatch.chdir(lab.folder)
    outputs = {
        command: CliRunner().invoke(app, [command, "spec.yaml", "--target", "target.json"]).stdout
        for command in ("plan", "doctor", "status", "drift")
    }
    assert all(0 < count_screen_lines(text) <= SCREEN_LINES for text in outputs.values()), outputs
    assert unwrap(outputs["status"]).startswith(cluster.status().title)
    document = json.loads(lab.command("drift", "--json").stdout)
    full_text = lab.command("drift", "--verbose").stdout
    assert all(row["step"] in full_text for row in (*document["drift"], *document["unseen"]))


@pytest.mark.long
def test_incident_commands_fit(tmp_path):
    folder = str(tmp_path / "incident")
    for arguments in (
        ["incident", "ingest", str(data_file("examples") / "slow-disk"), "-o", folder],
        ["triage", folder],
        *(["incident", command, folder] for command in ("explain", "cause", "edit")),
        ["incident", "keep", folder, "--cause", "nothing"],
        ["incident", "recheck", folder],
    ):
        text = CliRunner().invoke(app, arguments, catch_exceptions=False).stdout
        assert 0 < count_screen_lines(text) <= SCREEN_LINES, text
