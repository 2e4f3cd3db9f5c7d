"""Running a plan step by step: stop points, pauses, the in-process runner and the command line."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from matplotlib.figure import Figure
from typer.testing import CliRunner

import meshlab
from fakes import fake_operations
from fakes.fake_operations import FakeCloud, make_fast_target, make_plan, make_step
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.commands.cli import app
from meshlab.live.clients import Clients
from meshlab.live.target import NoTarget, Target
from meshlab.model import CheckFailed, InputError, LiveError, State
from meshlab.model.spec import data_file, reference
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.rule import Refused
from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.step import Effect, Step
from meshlab.provision.request import PlanRequest
from meshlab.provision.run import executor, runner, stops
from meshlab.provision.run.attach import (
    RunHandle,
    RunStillOpen,
    attach,
    list_open_runs,
    start_or_attach,
)
from meshlab.provision.run.progress import ProgressReporter, prefix_title
from meshlab.provision.state.approval import NotApproved, approve, format_approval_phrase
from meshlab.provision.state.hung_writer import kill_hung_writer
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome, Record, RecordKind
from meshlab.provision.state.workspace import ClientsRequired, Workspace
from support.clock import until
from support.provision.crash_points import get_fake_runner

CLUSTER = reference()
Planner = Callable[..., ClusterPlan]


@pytest.fixture
def fake_system(tmp_path: Path) -> FakeCloud:
    return FakeCloud(tmp_path / "world")


@pytest.fixture
def target(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Target]:
    """A target with user-supplied clients, so that runs execute in a thread of the test."""
    monkeypatch.setattr(executor, "HOLD_POLL_S", 0.02)
    for name in ("attach.POLL_S", "attach.QUIET_POLL_S", "runner_thread.POLL_S"):
        monkeypatch.setattr(f"meshlab.provision.run.{name}", 0.02)
    client_target = replace(make_fast_target(tmp_path / "state"), clients=Clients())
    yield client_target
    for run in list_open_runs(client_target, "hybrid"):
        attach(client_target, "hybrid", run).end()


@pytest.fixture
def plan_factory(fake_system: FakeCloud, target: Target) -> Planner:
    """A function that builds a plan. Steps given by name are independent, so only a stop point delays them."""

    def build(*steps: str | Step, **options: object) -> ClusterPlan:
        built_steps = (
            make_step(fake_system.path, item, "named") if isinstance(item, str) else item for item in steps
        )
        return ClusterPlan(make_plan(*built_steps, **options), CLUSTER, target)

    return build


def list_created(fake_system: FakeCloud) -> list[str]:
    return sorted(str(row["name"]) for row in fake_system.log())


def test_until_step_resume_and_wait(plan_factory: Planner, fake_system: FakeCloud) -> None:
    plan = plan_factory("a", "b", "c", "d")
    assert plan.run is None
    run = plan.apply(approve=plan.approval, until="b")
    assert (run.state, run.next_step, list_created(fake_system)) == ("paused", "c", ["a", "b"])
    run.step()
    assert list(run.to_frame()["attempts"]) == [1, 1, 1, 0]
    for again in ({"until": "b"}, {"step": True}, {}):
        assert plan.apply(plan.approval, **again).next_step == "d"
    axes = Figure().subplots()
    assert run.plot(axes) is axes and len(axes.collections[0].get_paths()) == 3
    run.resume()
    run.wait()
    assert (run.state, run.next_step, list_created(fake_system)) == ("done", None, ["a", "b", "c", "d"])


@pytest.mark.parametrize("stop", [{"until": "a"}, {"step": True}])
def test_retry_after_failure_obeys_stop_point(
    plan_factory: Planner, fake_system: FakeCloud, stop: dict[str, Any]
) -> None:
    check = make_step(fake_system.path, "verify", "claims", "a", intent="check")
    plan = plan_factory("a", check, make_step(fake_system.path, "b", "named", "verify"))
    with pytest.raises(CheckFailed):
        plan.apply(plan.approval, **stop).resume(wait=True)
    (fake_system.path / "holds").touch()
    assert (plan.apply(plan.approval, **stop).state, list_created(fake_system)) == ("paused", ["a"])


def test_nothing_starts_without_the_phrase_or_with_an_unknown_step(
    plan_factory: Planner, target: Target
) -> None:
    plan = plan_factory("aws/vpc")
    for wrong in (None, True, "apply 00000000"):
        with pytest.raises(NotApproved):
            plan.apply(wrong)
    with pytest.raises(NotApproved):
        RunHandle(plan.plan, CLUSTER, target).step()
    with Journal(Workspace.ensure(target, "hybrid").journal) as journal:
        approval = approve(plan.plan, plan.approval, journal)
        with pytest.raises(InputError, match="did you mean 'aws/vpc'"):
            start_or_attach(plan.plan, CLUSTER, target, approval, until="aws/vcp")
        assert journal.runs() == []
        assert journal.use_approval(approval.nonce, plan.plan.hash, "apply", "unused")


def test_a_killed_runner_is_replaced_and_obeys_the_stop_point(
    plan_factory: Planner, fake_system: FakeCloud, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_TEST_KILL", "inside-effect:a")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(fake_system.path / "killed"))
    command = get_fake_runner()
    plan = plan_factory("a", "b").plan
    detached = replace(target, clients=None)
    with Journal(Workspace.ensure(target, "hybrid").journal) as journal:
        approval = approve(plan, format_approval_phrase(plan), journal)
    assert (
        start_or_attach(plan, CLUSTER, detached, approval, runner=command, step=True).wait() is Outcome.FAILED
    )
    again = start_or_attach(plan, CLUSTER, detached, runner=command)
    assert (again.wait(), again.alive, list_created(fake_system)) == (Outcome.HELD, True, ["a"])


def test_each_irreversible_step_is_confirmed_separately(
    plan_factory: Planner, fake_system: FakeCloud, target: Target
) -> None:
    plan = plan_factory(
        "a", make_step(fake_system.path, "b", "once"), "c", make_step(fake_system.path, "d", "once")
    )
    for _ in range(2):
        run = plan.apply(plan.approval, pause_before_irreversible=True)
        assert list_created(fake_system) == ["a"]
    assert run.resume().wait().next_step == "d"
    handle = RunHandle(plan.plan, CLUSTER, target)
    assert handle.read_status().pause_reason == "irreversible"
    handle.pause_before_irreversible = False
    assert run.wait().state == "paused"
    assert run.step().state == "done"


def test_ctrl_c_pauses_and_running_the_cell_again_does_not_resume(
    plan_factory: Planner, fake_system: FakeCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    plan = plan_factory(
        make_step(fake_system.path, "a", "slow"), make_step(fake_system.path, "b", "named", "a")
    )
    with monkeypatch.context() as patch:
        patch.setattr(ProgressReporter, "handle_event", interrupt)
        with pytest.raises(KeyboardInterrupt):
            plan.apply(plan.approval)
    assert plan.run.state == "pausing"
    with pytest.raises(TimeoutError):
        plan.run.wait("0s")
    (fake_system.path / "gate").touch()
    assert (plan.apply(plan.approval).state, list_created(fake_system)) == ("paused", ["a"])


def test_a_voter_lost_during_a_pause_makes_the_guard_refuse(
    plan_factory: Planner, fake_system: FakeCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    down: list[str] = []
    for module in ("run.runner", "guard.live_membership"):
        monkeypatch.setattr(
            f"meshlab.provision.{module}.create_guard", lambda *_: Guard(CLUSTER, lambda: down)
        )
    first = make_step(fake_system.path, "a", "named", effects=(Effect("master-1", during=State.BOOTING),))
    second = make_step(
        fake_system.path, "b", "named", "a", effects=(Effect("master-2", during=State.BOOTING),)
    )
    plan = plan_factory(first, second, purpose="maintenance")
    run = plan.apply(plan.approval, step=True)
    down.append("master-3")
    with pytest.raises(Refused):
        run.step()
    assert (run.state, list_created(fake_system)) == ("refused", ["a"])
    down.clear()
    assert run.step().state == "done"


def test_a_time_critical_sequence_is_never_split(plan_factory: Planner, fake_system: FakeCloud) -> None:
    first = "omni/talos-version"
    last = "vault/kept-unsealed"
    plan = plan_factory(
        make_step(fake_system.path, first, "slow"), make_step(fake_system.path, last, "named", first), "z"
    )
    with pytest.raises(InputError, match=last):
        plan.apply(plan.approval, until=first)
    run = plan.apply(plan.approval, step=True, wait=False)
    until(lambda: run.to_frame().loc[first, "state"] == "working", "the first step to start")
    run.pause(wait=False)
    (fake_system.path / "gate").touch()
    assert (run.wait().state, list_created(fake_system)) == ("paused", [first, last])


def test_upgrade_plans_have_their_critical_sequence_and_pause_warnings() -> None:
    cluster = meshlab.reference()
    [sequence] = stops.find_critical_sequences(cluster.plan(upgrade="talos", mode="omni").plan)
    assert "omni/talos-upgraded" in sequence.steps
    direct = cluster.plan(upgrade="talos", mode="direct").plan
    cordoned, sealed = stops.format_pause_warnings(direct, direct.ancestors("talos/installer-master-1"))
    assert "kubernetes/uncordon-master-1" in cordoned and "vault/unseal" in sealed
    assert stops.format_pause_warnings(direct, direct.ancestors("talos/install-master-2")) == []


def test_a_paused_run_keeps_the_lease_until_it_is_replaced(
    plan_factory: Planner, fake_system: FakeCloud
) -> None:
    first = plan_factory("a", "b")
    second = plan_factory("c", serial=1)
    run = first.apply(first.approval, step=True)
    with pytest.raises(RunStillOpen):
        second.apply(second.approval)
    second.apply(second.approval, replace=True)
    with pytest.raises(NotApproved):
        run.resume()
    assert (run.state, list_created(fake_system)) == ("superseded", ["a", "c"])


def test_in_process_run_resumes_only_with_bound_clients(
    plan_factory: Planner, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    used: list[Clients] = []
    monkeypatch.setattr(
        fake_operations.NamedOperation,
        "perform",
        lambda _, context: used.append(context.target.clients) or Result(),
    )
    monkeypatch.setattr(os, "kill", lambda *_: pytest.fail("a signal was sent"))
    plan = plan_factory("a", "b", "c")
    plan.apply(plan.approval, step=True)
    rebound = ClusterPlan(plan.plan, CLUSTER, replace(target, clients=Clients()))
    rebound.run.step()

    terminal = RunHandle(plan.plan, CLUSTER, replace(target, clients=None))
    assert terminal.runner_pid is None and terminal.end()
    with pytest.raises(ClientsRequired):
        terminal.resume()
    with pytest.raises(ClientsRequired):
        runner.execute_run(Workspace.ensure(target, "hybrid").run(plan.plan.run), None)
    assert rebound.run.state == "paused"
    assert rebound.run.resume().wait().state == "done"
    assert used == [target.clients, rebound.target.clients, rebound.target.clients]


def test_a_kernel_that_blocks_the_journal_is_not_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("meshlab.provision.state.hung_writer._SAMPLE_INTERVAL_S", 0.0)
    code = """
import pathlib, sqlite3, sys
from meshlab.provision.state.hung_writer import protect_this_process
protect_this_process(pathlib.Path(sys.argv[1]))
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.executescript("PRAGMA journal_mode=WAL; BEGIN IMMEDIATE")
print(flush=True)
sys.stdin.read()
"""
    journal = tmp_path / "journal.sqlite"
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", code, journal], stdin=pipe, stdout=pipe) as kernel:
        kernel.stdout.readline()
        assert not kill_hung_writer(journal)
        (tmp_path / f".user-process-{kernel.pid}").unlink()
        assert kill_hung_writer(journal)
    assert kernel.returncode == -signal.SIGKILL


def test_missing_stop_points_terminate_the_runner(
    plan_factory: Planner, fake_system: FakeCloud, target: Target
) -> None:
    plan = plan_factory("a", "b")
    run = plan.apply(plan.approval, step=True)
    path = Workspace.ensure(target, "hybrid").run(run.id).stops
    intact = path.read_text()
    path.unlink()
    with pytest.raises(LiveError):
        run.wait()
    for damaged in (intact[:20], "[]", intact.replace('"a"', '"x"'), intact.replace("1", "2")):
        path.write_text(damaged)
        with pytest.raises(InputError):
            run.resume()
    assert list_created(fake_system) == ["a"]


def test_a_failed_check_is_reported_and_can_be_retried(plan_factory: Planner, fake_system: FakeCloud) -> None:
    plan = plan_factory(
        make_step(fake_system.path, "verify", "claims", intent="check"), purpose="maintenance"
    )
    with pytest.raises(CheckFailed):
        plan.apply()
    assert list(plan.run.checks().to_frame()["passed"]) == [False]
    (fake_system.path / "holds").touch()
    assert list(plan.run.step().checks().to_frame()["passed"]) == [True]


@pytest.mark.parametrize("command", ["apply", "destroy"])
def test_the_command_line_pauses_and_status_shows_the_next_step(
    command: str, plan_factory: Planner, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(PlanRequest, "plan", lambda *_, **__: plan_factory("a", "b", "c").plan)
    monkeypatch.setattr("meshlab.commands.bringup.options.resolve_target", lambda *_, **__: target)

    def call(verb: str, *options: str) -> Any:
        words = [verb, str(data_file("reference.yaml")), "--json", *options]
        result = CliRunner().invoke(app, words, catch_exceptions=False)
        assert result.exit_code == 0
        return json.loads(result.stdout)

    assert call(command, "--yes", "--until", "a")["next_step"] == "b"
    assert call(command, "--until", "a")["next_step"] == "b"
    assert call(command, "--step")["steps"] == {"a": "done", "b": "done", "c": "waiting"}
    run = call("status")["run"]
    assert (run["state"], run["pause_reason"], run["next_step"]) == ("paused", "stop-point", "c")
    assert call(command)["outcome"] == "done"


def test_an_offline_preview_touches_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for variable in ("MESHLAB_STATE", "MESHLAB_KEYS"):
        monkeypatch.setenv(variable, str(tmp_path / variable))
    monkeypatch.setattr(socket.socket, "connect", lambda *_: pytest.fail("a connection was opened"))
    plan = meshlab.reference().plan()
    frame = plan.to_frame()
    assert frame["cost_usd_per_month"].sum() == pytest.approx(plan.plan.monthly_cost)
    assert list(frame.index[frame["irreversible"]]) == ["omni/cluster", "vault/init"]
    assert len(repr(plan)) < 2000
    with pytest.raises(NoTarget):
        plan.apply(plan.approval)
    assert not list(tmp_path.glob("MESHLAB_*"))


def test_the_display_names_target_mode_and_phrase_and_escapes_text(plan_factory: Planner) -> None:
    plan = plan_factory("<i>", name="<i>")
    html = plan._repr_html_() + plan.preview("<i>")._repr_html_()
    assert all(text in html for text in ("embedded", "direct", plan.approval)) and "<i>" not in html


@pytest.mark.parametrize(
    ("options", "pattern"),
    [
        ({"rebot": "master-1"}, "'reboot'"),
        ({"reboot": "mastr-1"}, "'master-1'"),
        ({"reboot": []}, "reboot"),
        ({"destroy": "no"}, "True or False"),
        ({"upgrade": "1.14"}, "'talos' or 'kubernetes'"),
        ({"destroy": True, "rotate_jwt": True}, "rotate_jwt="),
        ({"snapshot": "etcd"}, "bind"),
    ],
)
def test_invalid_options_are_named(options: dict[str, Any], pattern: str) -> None:
    with pytest.raises(meshlab.MeshlabError, match=pattern):
        meshlab.reference().plan(**options)


def test_progress_shows_checks_as_passed_and_titles_once(fake_system: FakeCloud) -> None:
    lines: list[str] = []
    reporter = ProgressReporter(
        make_plan(make_step(fake_system.path, "a", "named", operation="aws.preflight")), (), lines.append
    )
    reporter.handle_event(Record(1, "run", "a", RecordKind.ADOPTED, text="it is there already"))
    reporter.flush()
    assert lines[0].endswith(": passed")
    assert (prefix_title("Fetch", "Fetch"), prefix_title("Fetch", "Fetch: denied")) == (
        "Fetch",
        "Fetch: denied",
    )
