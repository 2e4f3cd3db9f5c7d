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

from fakes.fake_world import World, plan_of, small_plan, step
from meshlab.cli import app
from meshlab.commands.bringup import drift, plans, shown, status
from meshlab.commands.bringup.holding import hold
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import data_file, reference
from meshlab.provision.bringup import Difference, Drift, destroy, plan_bringup
from meshlab.provision.compare import compare
from meshlab.provision.guard.guard import Verdict
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import rows, summary
from meshlab.provision.run import drive as driving
from meshlab.provision.run.attach import Progress, _lay_out
from meshlab.provision.run.brief import brief
from meshlab.provision.run.progress import Telling
from meshlab.provision.run.status import standing
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.state.workspace import Workspace


@pytest.fixture
def where(target: Target, tmp_path: Path) -> str:
    path = tmp_path / "target.json"
    target.save(path)
    return str(path)


@pytest.fixture
def begun(world: World, target: Target) -> Plan:
    """A plan with an unfinished run: two steps are done and one is in flight."""
    plan = small_plan(world.path)
    workspace = Workspace.of(target, "hybrid")
    directory = workspace.run(plan.run)
    directory.path.mkdir(parents=True)
    plan.save(directory.plan)
    with Journal(workspace.journal) as journal:
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        first, second, third = (step.id for step in plan.steps[:3])
        for step, kind in ((first, Kind.RESULT), (second, Kind.ADOPTED), (third, Kind.INTENT)):
            journal.add(plan.run, step, kind)
        journal.set_outcome(plan.run, Outcome.RUNNING)
    return plan


def test_a_run_stands_at_so_many_steps_and_says_who_holds_it(begun: Plan, target: Target) -> None:
    run_status = standing(target, "hybrid")
    assert run_status is not None and run_status.open
    assert run_status.place == f"2 of {len(begun)}"
    assert (run_status.state, run_status.alive) == ("interrupted", False)
    assert all(part in run_status.sentence() for part in (begun.run, run_status.state, run_status.place))
    with Journal(Workspace.of(target, "hybrid").journal) as journal:
        journal.hold(True, by="ada")
        run_status = standing(target, "hybrid")
        assert run_status is not None
        assert (run_status.held, run_status.held_by, run_status.alive) == (True, "ada", False)
        assert all(part in run_status.sentence() for part in (begun.run, "paused", run_status.place, "ada"))
        journal.hold(False)
        assert journal.held_by == ""


def test_a_run_that_is_at_work_says_what_it_is_at(begun: Plan, target: Target) -> None:
    run_status = standing(target, "hybrid")
    assert run_status is not None
    title = begun.steps[2].title
    assert replace(run_status, alive=True).sentence().endswith(f"done; now: {title}")
    failed = replace(run_status, outcome=Outcome.FAILED, text="no answer")
    assert failed.sentence().endswith("(failed): no answer")


def test_without_a_run_nothing_stands(target: Target) -> None:
    assert standing(target, "hybrid") is None


def test_hold_and_status_say_the_same(
    begun: Plan, where: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("getpass.getuser", lambda: "ada")
    hold(data_file("reference.yaml"), where)
    capsys.readouterr()
    status.status(data_file("reference.yaml"), where)
    output = capsys.readouterr().out
    assert f"is paused at 2 of {len(begun)} by ada" in output
    assert "cannot be resumed here" in output and "no credentials" in output
    status.status(data_file("reference.yaml"), where, as_json=True)
    run = json.loads(capsys.readouterr().out)["run"]
    assert (run["done"], run["of"], run["held"], run["held_by"]) == (2, len(begun), True, "ada")


@pytest.fixture
def typed(
    cluster: Topology, target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Callable[[Plan], Plan]:
    """A function that starts a run, invokes the command that `status` suggests, and returns the resumed plan."""
    folder = tmp_path / "my clusters"  # the space tests shell quoting
    folder.mkdir()
    spec = folder / "spec.yaml"
    target_path = folder / "target.json"
    spec.write_text(data_file("reference.yaml").read_text())
    target.save(target_path)
    monkeypatch.setattr(status, "_chains", lambda *_: {})
    resumed: list[Plan] = []

    def capture_plan(made: Plan, *_: object) -> None:
        resumed.append(made)
        raise typer.Exit

    monkeypatch.setattr(plans, "_run", capture_plan)

    def start_and_resume(begun: Plan, spec_now: str = "") -> Plan:
        workspace = Workspace.of(target, "hybrid")
        _lay_out(workspace.run(begun.run), begun, cluster, target)
        with Journal(workspace.journal) as journal:
            journal.begin(begun.run, begun.hash, begun.purpose, begun.serial)
        spec.write_text(spec_now or spec.read_text())
        output = CliRunner().invoke(app, ["status", str(spec), "--target", str(target_path)]).output
        argv = shlex.split(
            " ".join(output.partition("to continue: ")[2].partition("\ncannot check")[0].split())
        )
        result = CliRunner().invoke(app, argv[1:], catch_exceptions=False)
        assert result.exit_code == 0, (output, result.output)
        return resumed[-1]

    return start_and_resume


@pytest.mark.parametrize("left_out", [(), ("worker-3",), ("worker-1", "worker-3")])
def test_the_command_that_status_names_goes_on_with_a_destroy_as_it_was_begun(
    left_out: tuple[str, ...], cluster: Topology, target: Target, typed: Callable[[Plan], Plan]
) -> None:
    plan = destroy(cluster, target, leave_out=left_out, looked=False)
    assert typed(plan) == plan


@pytest.mark.parametrize("machines", [["master-2"], ["worker-2", "master-1", "master-3"]])
def test_the_command_that_status_names_goes_on_with_the_same_reboots(
    machines: list[str], cluster: Topology, target: Target, typed: Callable[[Plan], Plan]
) -> None:
    plan = plan_reboot(cluster, target, machines)
    assert typed(plan) == plan


def test_the_command_that_status_names_goes_on_with_a_bring_up_although_the_spec_was_changed(
    cluster: Topology, target: Target, typed: Callable[[Plan], Plan]
) -> None:
    plan = plan_bringup(cluster, target, looked=False)
    changed = data_file("reference.yaml").read_text().replace("m6i.xlarge", "m6i.2xlarge")
    assert typed(plan, changed) == plan


def test_a_plan_that_is_on_its_way_begins_with_that_and_leaves_out_what_is_done(
    begun: Plan, target: Target
) -> None:
    run_status = standing(target, "hybrid")
    assert run_status is not None
    assert shown.standing(run_status)[0].startswith(f"Run {begun.run} was interrupted at 2 of")
    assert shown.standing(replace(run_status, outcome=Outcome.DONE)) == []
    table = shown.steps(begun, rows(begun, None, run_status.steps), every=False, why=False)
    assert begun.steps[0].id not in table and begun.steps[2].id in table
    assert "2 more steps are done" in table
    assert "already done" in shown.steps(begun, rows(begun, None, run_status.steps), every=True, why=False)


def test_a_plan_shows_what_cannot_be_undone_and_explains_the_guard(world: World) -> None:
    plan = small_plan(world.path)
    first = plan.steps[0]
    second = plan.steps[1]
    plan = replace(plan, steps=(replace(first, irreversible=True), *plan.steps[1:]))
    verdicts = {
        first.id: Verdict(first.id, "untouched", ""),
        second.id: Verdict(second.id, "refused", "etcd would lose its quorum", "etcd"),
    }
    verdict_dicts = {name: verdict.to_dict() for name, verdict in verdicts.items()}
    text = shown.steps(plan, rows(plan, verdict_dicts), every=False, why=False)
    assert "irreversible" in text and "guard: refused" in text
    assert "untouched" not in text and "True" not in text and "False" not in text
    assert "guard: refused - the step must not run now" in text
    short = brief(plan, verdicts)
    assert f"{first.title} ({first.id})" in short
    assert f"{second.id}: etcd would lose its quorum" in short


def test_a_destroy_says_that_it_is_for_good(world: World) -> None:
    assert "cannot be recovered" in brief(replace(small_plan(world.path), purpose="destroy"))


def test_approval_is_asked_for_below_the_plan(
    world: World, target: Target, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = small_plan(world.path)

    class Guard:
        def __enter__(self) -> Guard:
            return self

        def __exit__(self, *_: object) -> None: ...

        def verdicts(self, plan: Plan) -> tuple[Verdict, ...]:
            return ()

        def insist(self, plan: Plan) -> None: ...

    monkeypatch.setattr(driving, "live_guard", lambda *_: Guard())
    monkeypatch.setattr(sys, "stdin", type("Terminal", (), {"isatty": lambda self: True})())
    seen: list[str] = []

    def decline(prompt: str) -> str:
        seen.append(capsys.readouterr().err)
        return "no"

    monkeypatch.setattr("builtins.input", decline)
    with pytest.raises(Exception, match="type exactly: apply"):
        plans._run(plan, reference(), target, None, False)
    [above] = seen
    assert above.startswith(f"{plan.name} on {plan.target}: ")
    assert above.rstrip().endswith(f"to approve, type: apply {plan.short}")
    assert all(system in above for system in {step.system for step in plan.changes})


def told(plan: Plan, *events: tuple[str, Kind, str]) -> list[str]:
    lines: list[str] = []
    reporter = Telling(plan, (), lines.append)
    for number, (name, kind, text) in enumerate(events):
        reporter.tell(Progress(number, 0.0, name, kind, text))
    reporter.flush()
    return lines


def test_a_run_tells_how_far_it_is_and_folds_what_was_there_already(world: World) -> None:
    plan = small_plan(world.path)
    ids = [step.id for step in plan]
    lines = told(
        plan,
        (ids[0], Kind.ADOPTED, "it is there already"),
        (ids[1], Kind.ADOPTED, "it is there already"),
        (ids[2], Kind.PROGRESS, "no answer yet"),
        (ids[2], Kind.PROGRESS, "no answer yet"),
        (ids[2], Kind.PROGRESS, "passed: a claim (measured)"),
        (ids[2], Kind.RESULT, ""),
        (ids[3], Kind.FAILED, "no"),
    )
    total = len(plan)
    assert lines[0] == f"2 of {total}  2 steps already in place"
    assert lines[1].strip() == f"{plan[ids[2]].title}: no answer yet"
    assert lines[2].startswith(f"3 of {total}  {plan[ids[2]].title}")
    assert lines[3] == f"3 of {total}  failed: {plan[ids[3]].title}: no"
    assert len(lines) == 4


def test_what_was_done_before_and_lies_below_something_missing_is_no_sure_change(
    world: World, target: Target
) -> None:
    """One fault, such as a sealed pod, must not be counted as a change in every dependent step."""
    from support.provision.operation_context import context

    dependents = [step(world.path, name, "inside", "vpc", reads=("vpc",)) for name in ("gateway", "instance")]
    plan = plan_of(step(world.path, "vpc", "named"), *dependents)
    with Journal(Workspace.of(target, "hybrid").journal) as journal:
        fresh = compare(plan, context(target), journal)
        assert fresh.unlooked == ()
        journal.begin("earlier", "hash", "bring-up", 0)
        for completed in plan:
            journal.add("earlier", completed.id, Kind.RESULT)
        again = compare(plan, context(target), journal)
    assert again.unlooked == ("gateway", "instance")
    assert {again.actions[name] for name in again.unlooked} == {Action.CREATE}
    confirmed = len(again.changes) - len(again.unlooked)
    assert f"{confirmed} change" in brief(
        again
    ) and f"{len(again.unlooked)} more that cannot be checked" in brief(again)
    assert f"{len(again.unlooked)} not checked" in summary(again)
    assert Plan.from_dict(again.to_dict()) == again and again.hash != fresh.hash
    assert "unlooked" not in fresh.to_dict()


def test_drift_counts_true_differences_and_names_the_rest_in_one_line(
    where: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    unchecked = tuple(Difference(f"vault/{n}", "t", "create", "not checked: it needs x") for n in "abcdefgh")
    report = Drift((Difference("vault/unseal-vault-1", "Unseal vault-1", "create", "sealed"),), (), unchecked)
    monkeypatch.setattr("meshlab.provision.bringup.drift", lambda *_: report)
    with pytest.raises(Exception) as caught:
        drift.drift(data_file("reference.yaml"), where)
    assert getattr(caught.value, "exit_code", None) == 1
    output = capsys.readouterr().out
    assert output.startswith("1 difference\n") and output.count("not checked") == 0
    assert "8 dependent steps could not be checked: vault/a, vault/b, vault/c, vault/d …" in output


def test_destroy_can_be_looked_at_beforehand(
    where: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], world: World
) -> None:
    plan = replace(small_plan(world.path), purpose="destroy")
    monkeypatch.setattr("meshlab.provision.bringup.destroy", lambda *_, **__: plan)
    monkeypatch.setattr("meshlab.provision.guard.observed.verdicts", lambda *_: {})
    plans.plan(data_file("reference.yaml"), where, destroy=True)
    output = capsys.readouterr().out
    assert (
        f'meshlab destroy {data_file("reference.yaml")} --target {where} --approve "destroy {plan.short}"'
        in " ".join(output.split())
    )


def test_a_run_that_finishes_while_it_is_read_is_not_done_with_steps_left(begun, target, monkeypatch):
    read = Journal.records

    def finish_after_reading(journal, *arguments):
        monkeypatch.setattr(Journal, "records", read)
        records = read(journal, *arguments)
        with Journal(journal.path) as runner:
            for plan_step in begun:
                runner.add(begun.run, plan_step.id, Kind.RESULT)
            runner.set_outcome(begun.run, Outcome.DONE)
        return records

    monkeypatch.setattr(Journal, "records", finish_after_reading)
    during = standing(target, "hybrid")
    after = standing(target, "hybrid")
    assert (during.outcome, len(during.settled)) == (Outcome.RUNNING, 2)
    assert (after.outcome, len(after.settled)) == (Outcome.DONE, len(begun))
