"""What a run's status says about a long wait, a stop, a failed update, and the changes that were made."""

from __future__ import annotations

import json
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest

from fakes.fake_operations import make_plan, make_step, register_operation
from meshlab.api.provisioning.runs import Run
from meshlab.commands.bringup.journals import _print_runs
from meshlab.model import LiveError
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.run.executor import Executor
from meshlab.provision.run.progress import ProgressReporter
from meshlab.provision.run.status import ROLLBACK_HINT, RunStatus
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems import context as context_module
from meshlab.provision.systems.chains.operations import WaitForChainRpc
from meshlab.provision.systems.interface import WaitOperation
from meshlab.views.panels.components.run_status import describe_status
from support.clock import until
from support.provision.aws_account import build_aws_steps
from support.provision.operation_context import make_context

SYNCED = threading.Event()


@register_operation("fake.syncing")
class SyncWait(WaitOperation):
    def check(self, context):
        return Found() if SYNCED.is_set() else Absent("at block 7411")


@pytest.mark.parametrize("intent", ["ensure", "check"])
def test_a_stopped_wait_is_paused_and_resumes(fake_cloud, target, intent):
    SYNCED.clear()
    plan = make_plan(make_step(fake_cloud.path, "sync", "syncing", intent=intent))
    workspace = Workspace.ensure(target, "hybrid")
    context = make_context(target)

    with Lease(workspace) as journal:
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        runner = threading.Thread(target=Executor(plan, context, journal, waits_on_hold=True).run)
        runner.start()
        until(lambda: RunStatus.read(workspace, plan).progress.get("sync"), "the first message")
        for hold in (False, True):  # Ctrl-C sets the flag, and the wait goes on.
            journal.hold(hold)
            status = RunStatus.read(workspace, plan)
            assert "7411" in status.describe() and "7411" in " ".join(describe_status(status))
        context.stop.set()
        runner.join()

    status = RunStatus.read(workspace, plan)
    assert (status.state, status.progress) == ("paused", {"sync": "at block 7411"})
    assert "failed" not in status.steps.values()

    SYNCED.set()
    with Lease(workspace) as journal:
        journal.hold(False)
        assert Executor(plan, make_context(target), journal).run() is Outcome.DONE


def test_a_long_wait_reports_once_per_interval(target, monkeypatch):
    seconds = iter(range(10_000))
    monkeypatch.setattr(context_module, "time", type("Clock", (), {"monotonic": lambda: next(seconds)}))
    messages = []
    context = make_context(replace(target, timeouts=replace(target.timeouts, poll=0.0)))
    probes = iter([*(Absent(f"at block {height}") for height in range(600)), Found()])

    context.with_changes(report_progress=messages.append).wait_until(lambda: next(probes), 3600, "sync")

    assert len(messages) == 30 + 19 and messages[-1] == "at block 599"


def record_run(cluster, target, outcome, rows, **fields):
    workspace = Workspace.ensure(target, "hybrid")
    with Lease(workspace) as journal:
        steps = build_aws_steps(cluster, target, "bring-up")
        steps += (replace(steps[0], id="talos/bootstrap"),)
        plan = Plan("Bring up", "bring-up", "hybrid", "live", "direct", steps, serial=journal.next_serial())
        if fields:
            actions = {step.id: Action.CHANGE if step.id in rows else Action.UNCHANGED for step in plan}
            plan = replace(plan, actions=actions, **fields)
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        workspace.run(plan.run).path.mkdir(parents=True)
        plan.save(workspace.run(plan.run).plan)
        for step, kind in rows.items():
            journal.add(plan.run, step, kind)
        journal.set_outcome(plan.run, outcome, "no capacity")
    return RunHandle(plan, cluster, target)


def test_a_step_with_its_own_rollback_advice_gives_it_once(cluster, target):
    record_run(cluster, target, Outcome.DONE, {"aws/master-1": RecordKind.RESULT})
    status = record_run(cluster, target, Outcome.FAILED, {"aws/master-2": RecordKind.FAILED}).read_status()
    first, *others = status.plan.steps
    first = first.with_operation(WaitForChainRpc(rollback="Restore the image."))
    plan = replace(status.plan, steps=(first, *others))
    status = replace(status, plan=plan, text="it crashes\nRestore the image.")
    lines = [*describe_status(status), *status.format_pause_notes()]
    event = SimpleNamespace(kind=RecordKind.FAILED, step=first.id, text=status.text)
    ProgressReporter(plan, (), lines.append).handle_event(event)
    text = " ".join(lines)
    assert (text.count("Restore the image."), text.count(ROLLBACK_HINT)) == (1, 0)


@pytest.mark.parametrize(("first", "is_update"), [(Outcome.DONE, True), (Outcome.SUPERSEDED, False)])
def test_only_a_cluster_that_never_finished_is_offered_a_destroy(cluster, target, first, is_update):
    record_run(cluster, target, first, {"aws/master-1": RecordKind.RESULT})
    handle = record_run(cluster, target, Outcome.FAILED, {"aws/master-2": RecordKind.FAILED})

    with pytest.raises(LiveError) as caught:
        Run(handle, progress=False).wait()

    status = handle.read_status()
    for lines in (caught.value.__notes__, Run(handle).notes, status.format_pause_notes()):
        text = " ".join(lines)
        assert ("destroy" not in text, ROLLBACK_HINT in text) == (is_update, is_update)
    assert (status.billing is None, ROLLBACK_HINT in describe_status(status)) == (is_update, is_update)


def test_the_journal_lists_what_each_run_changed(cluster, target, capsys):
    record_run(cluster, target, Outcome.DONE, {"aws/vpc": RecordKind.RESULT})
    rows = {
        "aws/vpc": RecordKind.ADOPTED,
        "aws/master-1": RecordKind.RESULT,
        "aws/running": RecordKind.RESULT,
    }
    edits = {"aws/master-1": (FieldDiff("volume IOPS", 3000, 6000),)}
    handle = record_run(cluster, target, Outcome.DONE, rows, edits=edits)

    _print_runs(Workspace.ensure(target, "hybrid").directory, as_json=True)

    first, second = json.loads(capsys.readouterr().out)["runs"]
    assert (first["plan"], first["changes"]) == ("Bring up", [handle.plan["aws/vpc"].title])
    assert second["plan"] == "Update hybrid"
    (change,) = second["changes"]
    assert "master-1" in change and "3000 to 6000" in change
    assert change in handle.read_status().describe() and change in " ".join(Run(handle).notes)


def test_a_finished_run_takes_one_line_without_json(cluster, target):
    record_run(cluster, target, Outcome.DONE, {"aws/vpc": RecordKind.RESULT})
    rule = {"from": [{"ipBlock": {"cidr": "10.0.0.0/8"}}]}
    rows = dict.fromkeys(("aws/vpc", "aws/master-1", "aws/master-2"), RecordKind.RESULT)
    edits = dict.fromkeys(rows, (FieldDiff("spec.ingress", None, rule),))
    status = record_run(cluster, target, Outcome.DONE, rows, edits=edits).read_status()
    assert "{" not in status.describe() and status.describe().endswith("(spec.ingress) and 2 more steps")
    assert len(status.to_dict()["changes"]) == 3
