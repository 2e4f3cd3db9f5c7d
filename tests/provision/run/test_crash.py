"""A real runner process, killed with SIGKILL at every boundary of every step: each effect happens exactly once."""

from __future__ import annotations

import itertools
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from fakes.fake_operations import FakeCloud, make_plan, make_small_plan, make_step
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.run import attach
from meshlab.provision.run.attach import RunHandle, start_or_attach
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from support.clock import until
from support.provision.crash_points import BOUNDARIES, STEPS, approve_and_start


@pytest.mark.parametrize(
    ("boundary", "killed"),
    [
        pytest.param(boundary, killed, marks=() if killed == STEPS[n % 4] else pytest.mark.long)
        for n, boundary in enumerate(BOUNDARIES)
        for killed in STEPS
    ],
)
def test_killed_run_resumes_and_acts_exactly_once(
    boundary: str,
    killed: str,
    fake_cloud: FakeCloud,
    cluster: Topology,
    target: Target,
    fake_runner: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("MESHLAB_TEST_KILL", f"{boundary}:{killed}")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))
    plan = make_small_plan(fake_cloud.path)
    run = approve_and_start(plan, cluster, target, fake_runner)
    run.wait()
    assert (tmp_path / "killed").exists()
    assert run.outcome is Outcome.RUNNING

    resumed = start_or_attach(plan, cluster, target, runner=fake_runner)

    assert resumed.wait() is Outcome.DONE
    assert {s.id: fake_cloud.count_creations(s.id) for s in plan} == {s.id: 1 for s in plan}
    assert set(resumed.results()) == {s.id for s in plan}


@pytest.mark.parametrize("polls", range(6))
def test_lease_expiry_between_polls_triggers_takeover(
    polls: int, fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_small_plan(fake_cloud.path)
    counter = itertools.count()
    restarts = []
    Workspace.ensure(target, plan.cluster)
    monkeypatch.setattr(attach, "POLL_S", 0.0)
    monkeypatch.setattr(attach, "is_runner_alive", lambda workspace: next(counter) < polls)
    monkeypatch.setattr(attach, "is_runner_hung", lambda workspace: next(counter) >= polls)
    monkeypatch.setattr(RunHandle, "_ensure_runner", lambda handle: restarts.append(handle))
    assert list(RunHandle(plan, cluster, target).follow()) == []
    assert len(restarts) == 1


@pytest.mark.long
@pytest.mark.parametrize("boundary", ["before-intent", "after-intent", "inside-effect"])
def test_replaced_hung_runner_creates_no_duplicate(
    boundary: str,
    fake_cloud: FakeCloud,
    cluster: Topology,
    target: Target,
    fake_runner: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """CreateVpc has no client token, so a late request would create a second VPC."""
    monkeypatch.setenv("MESHLAB_TEST_KILL", f"{boundary}:vpc")
    monkeypatch.setenv("MESHLAB_TEST_SIGNAL", str(int(signal.SIGSTOP)))
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "stopped"))
    plan = make_small_plan(fake_cloud.path)
    run = approve_and_start(plan, cluster, target, fake_runner)
    until((tmp_path / "stopped").exists, "the runner to stop")
    hanging = run.runner_pid
    assert hanging

    try:
        second = start_or_attach(plan, cluster, target, runner=fake_runner)
        assert second.wait() is Outcome.DONE, second.text
        with suppress(ProcessLookupError):  # it was killed if it stopped during a journal write
            os.kill(hanging, signal.SIGCONT)
        until(lambda: not psutil.pid_exists(hanging), "the older runner to give up")
    finally:
        with suppress(ProcessLookupError):
            os.kill(hanging, signal.SIGKILL)
    assert {s.id: fake_cloud.count_creations(s.id) for s in plan} == {s.id: 1 for s in plan}
    assert run.outcome is Outcome.DONE


def test_unverifiable_irreversible_step_needs_operator(
    fake_cloud: FakeCloud,
    cluster: Topology,
    target: Target,
    fake_runner: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("MESHLAB_TEST_KILL", "inside-effect:init")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))
    plan = make_plan(make_step(fake_cloud.path, "init", "blind-once"))
    approve_and_start(plan, cluster, target, fake_runner).wait()

    resumed = start_or_attach(plan, cluster, target, runner=fake_runner)

    assert resumed.wait() is Outcome.NEEDS_YOU
    assert "outcome is unknown" in resumed.text
    assert fake_cloud.count_creations("init") == 1


@pytest.mark.long
def test_concurrent_commands_share_one_run(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, fake_runner: tuple[str, ...]
) -> None:
    plan = make_small_plan(fake_cloud.path)
    with ThreadPoolExecutor(6) as pool:
        runs = [pool.submit(approve_and_start, plan, cluster, target, fake_runner) for _ in range(6)]
        assert {run.result().wait() for run in runs} == {Outcome.DONE}
    assert {s.id: fake_cloud.count_creations(s.id) for s in plan} == {s.id: 1 for s in plan}


def test_late_runner_leaves_finished_run_unchanged(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, fake_runner: tuple[str, ...]
) -> None:
    """A finished run must not return to "running", even briefly."""
    plan = make_small_plan(fake_cloud.path)
    assert approve_and_start(plan, cluster, target, fake_runner).wait() is Outcome.DONE
    workspace = Workspace.ensure(target, plan.cluster)
    with Journal(workspace.journal) as journal:
        before = journal.run(plan.run)

    subprocess.run([*fake_runner, str(workspace.run(plan.run).path)], check=True)

    with Journal(workspace.journal) as journal:
        assert journal.run(plan.run) == before


def test_running_the_cell_again_attaches_and_applies_nothing(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, fake_runner: tuple[str, ...]
) -> None:
    plan = make_small_plan(fake_cloud.path)
    assert approve_and_start(plan, cluster, target, fake_runner).wait() is Outcome.DONE
    before = fake_cloud.log()

    resumed = start_or_attach(plan, cluster, target, runner=fake_runner)

    assert resumed.wait() is Outcome.DONE
    assert fake_cloud.log() == before


def test_next_plan_resolves_superseded_intent(
    fake_cloud: FakeCloud,
    cluster: Topology,
    target: Target,
    fake_runner: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("MESHLAB_TEST_KILL", "inside-effect:gateway")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))
    approve_and_start(make_small_plan(fake_cloud.path), cluster, target, fake_runner).wait()

    other = make_plan(
        make_step(fake_cloud.path, "vpc", "named"),
        make_step(fake_cloud.path, "gateway", "lagging", "vpc"),
        serial=1,
    )

    assert approve_and_start(other, cluster, target, fake_runner).wait() is Outcome.DONE
    assert fake_cloud.count_creations("gateway") == 1
