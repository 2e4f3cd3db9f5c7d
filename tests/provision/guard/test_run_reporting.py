"""Run status, progress lines, plan summaries and the commands suggested for resuming."""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from fakes.fake_operations import FakeCloud, make_plan, make_small_plan, make_step
from meshlab.commands.bringup import drift, plan_text, plans, status
from meshlab.commands.bringup.pause import pause
from meshlab.commands.cli import app
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import data_file, reference
from meshlab.provision.bringup import Drift, DriftEntry, destroy, plan_bringup
from meshlab.provision.compare import compare
from meshlab.provision.guard.guard import GuardVerdict
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import build_step_rows, summarize_plan
from meshlab.provision.run.approval_summary import format_approval_summary
from meshlab.provision.run.attach import _write_run_directory
from meshlab.provision.run.change_summary import list_writes
from meshlab.provision.run.progress import ProgressReporter
from meshlab.provision.run.status import read_run_status
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome, Record, RecordKind
from meshlab.provision.state.workspace import Workspace


@pytest.fixture
def target_file(target: Target, tmp_path: Path) -> str:
    path = tmp_path / "target.json"
    target.save(path)
    return str(path)


@pytest.fixture
def open_plan(fake_cloud: FakeCloud, target: Target) -> Plan:
    """A plan with an unfinished run: two steps are done and one is in flight."""
    plan = make_small_plan(fake_cloud.path)
    workspace = Workspace.ensure(target, "hybrid")
    directory = workspace.run(plan.run)
    directory.path.mkdir(parents=True)
    plan.save(directory.plan)
    with Journal(workspace.journal) as journal:
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        first, second, third = (step.id for step in plan.steps[:3])
        for step, kind in (
            (first, RecordKind.RESULT),
            (second, RecordKind.ADOPTED),
            (third, RecordKind.INTENT),
        ):
            journal.add(plan.run, step, kind)
        journal.set_outcome(plan.run, Outcome.RUNNING)
    return plan


def test_status_reports_progress_and_pausing_user(open_plan: Plan, target: Target) -> None:
    run_status = read_run_status(target, "hybrid")
    assert run_status is not None and run_status.open
    assert run_status.progress_label == f"2 of {len(open_plan)}"
    assert (run_status.state, run_status.alive) == ("interrupted", False)
    assert all(
        part in run_status.describe() for part in (open_plan.run, run_status.state, run_status.progress_label)
    )
    with Journal(Workspace.ensure(target, "hybrid").journal) as journal:
        journal.hold(True, by="ada")
        run_status = read_run_status(target, "hybrid")
        assert run_status is not None
        assert (run_status.held, run_status.held_by, run_status.alive) == (True, "ada", False)
        assert all(
            part in run_status.describe()
            for part in (open_plan.run, "paused", run_status.progress_label, "ada")
        )
        journal.hold(False)
        assert journal.held_by == ""


def test_active_run_reports_current_step(open_plan: Plan, target: Target) -> None:
    run_status = read_run_status(target, "hybrid")
    assert run_status is not None
    title = open_plan.steps[2].title
    assert replace(run_status, alive=True).describe().endswith(f"done; now: {title}")
    failed = replace(run_status, outcome=Outcome.FAILED, text="no answer")
    assert failed.describe().endswith("(failed): no answer")


def test_status_is_none_without_runs(target: Target) -> None:
    assert read_run_status(target, "hybrid") is None


def test_status_reflects_hold_command(
    open_plan: Plan, target_file: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("getpass.getuser", lambda: "ada")
    pause(data_file("reference.yaml"), target_file)
    capsys.readouterr()
    status.status(data_file("reference.yaml"), target_file)
    output = capsys.readouterr().out
    assert f"is paused at 2 of {len(open_plan)} by ada" in output
    assert "cannot be resumed here" in output and "no credentials" in output
    status.status(data_file("reference.yaml"), target_file, as_json=True)
    run = json.loads(capsys.readouterr().out)["run"]
    assert (run["done"], run["of"], run["held"], run["held_by"]) == (2, len(open_plan), True, "ada")


@pytest.fixture
def resume_via_status(
    cluster: Topology, target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Callable[[Plan], Plan]:
    """A function that starts a run, invokes the command that `status` suggests, and returns the resumed plan."""
    folder = tmp_path / "my clusters"  # the space tests shell quoting
    folder.mkdir()
    spec = folder / "spec.yaml"
    target_path = folder / "target.json"
    spec.write_text(data_file("reference.yaml").read_text())
    target.save(target_path)
    resumed: list[Plan] = []

    def capture_plan(plan: Plan, *_: object, **__: object) -> None:
        resumed.append(plan)
        raise typer.Exit

    monkeypatch.setattr(plans, "_execute_plan", capture_plan)

    def start_and_resume(started: Plan, spec_now: str = "") -> Plan:
        workspace = Workspace.ensure(target, "hybrid")
        _write_run_directory(workspace.run(started.run), started, cluster, target)
        with Journal(workspace.journal) as journal:
            journal.begin(started.run, started.hash, started.purpose, started.serial)
        spec.write_text(spec_now or spec.read_text())
        status = CliRunner().invoke(app, ["status", str(spec), "--target", str(target_path)])
        assert status.exit_code == 1, "the run has no runner"
        output = status.stdout
        argv = shlex.split(
            " ".join(output.partition("to continue: ")[2].partition("\ncannot check")[0].split())
        )
        result = CliRunner().invoke(app, argv[1:], catch_exceptions=False)
        assert result.exit_code == 0, (output, result.output)
        return resumed[-1]

    return start_and_resume


@pytest.mark.parametrize("left_out", [(), ("worker-3",), ("worker-1", "worker-3")])
def test_suggested_command_resumes_destroy(
    left_out: tuple[str, ...], cluster: Topology, target: Target, resume_via_status: Callable[[Plan], Plan]
) -> None:
    plan = destroy(cluster, target, leave_out=left_out, compare_live=False)
    assert resume_via_status(plan) == plan


@pytest.mark.parametrize("machines", [["master-2"], ["worker-2", "master-1", "master-3"]])
def test_suggested_command_resumes_reboots(
    machines: list[str], cluster: Topology, target: Target, resume_via_status: Callable[[Plan], Plan]
) -> None:
    plan = plan_reboot(cluster, target, machines)
    assert resume_via_status(plan) == plan


def test_suggested_command_resumes_despite_spec_change(
    cluster: Topology, target: Target, resume_via_status: Callable[[Plan], Plan]
) -> None:
    plan = plan_bringup(cluster, target, compare_live=False)
    changed = data_file("reference.yaml").read_text().replace("m6i.xlarge", "m6i.2xlarge")
    assert resume_via_status(plan, changed) == plan


def test_open_plan_shows_status_and_hides_done_steps(open_plan: Plan, target: Target) -> None:
    run_status = read_run_status(target, "hybrid")
    assert run_status is not None
    assert plan_text.format_run_status(run_status)[0].startswith(
        f"Run {open_plan.run} was interrupted at 2 of"
    )
    assert plan_text.format_run_status(replace(run_status, outcome=Outcome.DONE)) == []
    table = plan_text.format_steps(
        open_plan, build_step_rows(open_plan, None, run_status.steps), show_all=False, show_reasons=False
    )
    assert open_plan.steps[0].id not in table and open_plan.steps[2].id in table
    assert "2 more steps are done" in table
    assert "already done" in plan_text.format_steps(
        open_plan, build_step_rows(open_plan, None, run_status.steps), show_all=True, show_reasons=False
    )


def test_plan_shows_irreversible_steps_and_verdicts(fake_cloud: FakeCloud) -> None:
    plan = make_small_plan(fake_cloud.path)
    first = plan.steps[0]
    second = plan.steps[1]
    plan = replace(plan, steps=(replace(first, irreversible=True), *plan.steps[1:]))
    verdicts = {
        first.id: GuardVerdict(first.id, "untouched", ""),
        second.id: GuardVerdict(second.id, "refused", "etcd would lose its quorum", "etcd"),
    }
    verdict_dicts = {name: verdict.to_dict() for name, verdict in verdicts.items()}
    text = plan_text.format_steps(
        plan, build_step_rows(plan, verdict_dicts), show_all=False, show_reasons=False
    )
    assert "irreversible" in text and "guard: refused" in text
    assert "untouched" not in text and "True" not in text and "False" not in text
    assert "guard: refused - the step must not run now" in text
    short = format_approval_summary(plan, verdicts)
    assert f"{first.title} ({first.id})" in short
    assert f"{second.id}: etcd would lose its quorum" in short
    assert "quorum guard: 1 step must not run now" in short


def test_destroy_summary_warns_of_data_loss(fake_cloud: FakeCloud) -> None:
    assert "cannot be recovered" in format_approval_summary(
        replace(make_small_plan(fake_cloud.path), purpose="destroy")
    )


def test_approval_prompt_follows_plan_summary(
    fake_cloud: FakeCloud, target: Target, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = make_small_plan(fake_cloud.path)

    class Guard:
        def __enter__(self) -> Guard:
            return self

        def __exit__(self, *_: object) -> None: ...

        def verdicts(self, plan: Plan) -> tuple[GuardVerdict, ...]:
            return ()

        def require_safe(self, plan: Plan) -> None: ...

    monkeypatch.setattr("meshlab.provision.run.start.open_live_guard", lambda *_: Guard())
    monkeypatch.setattr(sys, "stdin", type("Terminal", (), {"isatty": lambda self: True})())
    seen: list[str] = []

    def decline(prompt: str) -> str:
        seen.append(capsys.readouterr().err)
        return "no"

    monkeypatch.setattr("builtins.input", decline)
    with pytest.raises(Exception, match="type exactly: apply"):
        plans._execute_plan(plan, reference(), target, None, False)
    [above] = seen
    assert above.startswith(f"{plan.name} on {plan.target}: ")
    assert above.rstrip().endswith(f"to approve, type: apply {plan.short}")
    assert all(step.title in above for step in list_writes(plan))


def report_events(plan: Plan, *events: tuple[str, RecordKind, str]) -> list[str]:
    lines: list[str] = []
    reporter = ProgressReporter(plan, (), lines.append)
    for number, (name, kind, text) in enumerate(events):
        reporter.handle_event(Record(number, "run", name, kind, text=text))
    reporter.flush()
    return lines


def test_progress_groups_adopted_steps(fake_cloud: FakeCloud) -> None:
    plan = make_small_plan(fake_cloud.path)
    ids = [step.id for step in plan]
    lines = report_events(
        plan,
        (ids[0], RecordKind.ADOPTED, "it is there already"),
        (ids[1], RecordKind.ADOPTED, "it is there already"),
        (ids[2], RecordKind.PROGRESS, "no answer yet"),
        (ids[2], RecordKind.PROGRESS, "no answer yet"),
        (ids[2], RecordKind.PROGRESS, "passed: a claim (measured)"),
        (ids[2], RecordKind.RESULT, ""),
        (ids[3], RecordKind.FAILED, "no"),
    )
    total = len(plan)
    assert lines[0] == f"2 of {total}  2 steps already in place"
    assert lines[1].strip() == f"{plan[ids[2]].title}: no answer yet"
    assert lines[2].startswith(f"3 of {total}  {plan[ids[2]].title}")
    assert lines[3] == f"3 of {total}  failed: {plan[ids[3]].title}: no"
    assert len(lines) == 4


def test_completed_dependents_of_missing_step_are_unchecked(fake_cloud: FakeCloud, target: Target) -> None:
    """One fault, such as a sealed pod, must not be counted as a change in every dependent step."""
    from support.provision.operation_context import make_context

    dependents = [
        make_step(fake_cloud.path, name, "inside", "vpc", reads=("vpc",)) for name in ("gateway", "instance")
    ]
    plan = make_plan(make_step(fake_cloud.path, "vpc", "named"), *dependents)
    with Journal(Workspace.ensure(target, "hybrid").journal) as journal:
        fresh = compare(plan, make_context(target), journal)
        assert fresh.unlooked == ()
        journal.begin("earlier", "hash", "bring-up", 0)
        for completed in plan:
            journal.add("earlier", completed.id, RecordKind.RESULT)
        again = compare(plan, make_context(target), journal)
    assert again.unlooked == ("gateway", "instance")
    assert {again.actions[name] for name in again.unlooked} == {Action.CREATE}
    confirmed = len(again.changes) - len(again.unlooked)
    assert f"{confirmed} change" in format_approval_summary(
        again
    ) and f"{len(again.unlooked)} more that cannot be checked" in format_approval_summary(again)
    assert f"{len(again.unlooked)} not checked" in summarize_plan(again)
    assert Plan.from_dict(again.to_dict()) == again and again.hash != fresh.hash
    assert "unlooked" not in fresh.to_dict()


def test_drift_summarizes_unchecked_dependents(
    target_file: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    unchecked = tuple(DriftEntry(f"vault/{n}", "t", "create", "not checked: it needs x") for n in "abcdefgh")
    report = Drift((DriftEntry("vault/unseal-vault-1", "Unseal vault-1", "create", "sealed"),), (), unchecked)
    monkeypatch.setattr("meshlab.provision.bringup.detect_drift", lambda *_: report)
    with pytest.raises(Exception) as caught:
        drift.drift(data_file("reference.yaml"), target_file)
    assert getattr(caught.value, "exit_code", None) == 1
    output = capsys.readouterr().out
    assert output.startswith("hybrid: 1 difference from") and "vault/h" not in output
    assert "8 dependent steps could not be checked: vault/a, vault/b, vault/c, vault/d and 4 more" in output


def test_destroy_can_be_previewed(
    target_file: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    fake_cloud: FakeCloud,
) -> None:
    plan = replace(make_small_plan(fake_cloud.path), purpose="destroy")
    monkeypatch.setattr("meshlab.provision.bringup.destroy", lambda *_, **__: plan)
    monkeypatch.setattr("meshlab.provision.guard.live_membership.evaluate_plan", lambda *_: {})
    plans.plan(data_file("reference.yaml"), target_file, destroy=True)
    output = capsys.readouterr().out
    assert (
        f'meshlab destroy {data_file("reference.yaml")} --target {target_file} --approve "destroy {plan.short}"'
        in " ".join(output.split())
    )


def test_status_is_consistent_if_run_finishes_mid_read(open_plan, target, monkeypatch):
    read = Journal.records

    def finish_after_reading(journal, *arguments):
        monkeypatch.setattr(Journal, "records", read)
        records = read(journal, *arguments)
        with Journal(journal.path) as runner:
            for plan_step in open_plan:
                runner.add(open_plan.run, plan_step.id, RecordKind.RESULT)
            runner.set_outcome(open_plan.run, Outcome.DONE)
        return records

    monkeypatch.setattr(Journal, "records", finish_after_reading)
    during = read_run_status(target, "hybrid")
    after = read_run_status(target, "hybrid")
    assert (during.outcome, len(during.completed_steps)) == (Outcome.RUNNING, 2)
    assert (after.outcome, len(after.completed_steps)) == (Outcome.DONE, len(open_plan))
