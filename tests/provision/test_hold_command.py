"""Pausing, releasing and stopping a run with `meshlab pause`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fakes.fake_operations import FakeCloud, make_plan, make_small_plan, make_step
from meshlab.api.live.managed_state import ManagedState
from meshlab.commands.bringup.pause import pause
from meshlab.commands.bringup.status import _format_runs
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.spec import data_file
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import RunHandle, RunStillOpen, start_or_attach
from meshlab.provision.state.approval import approve, format_approval_phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from support.clock import until


@pytest.fixture
def target_file(target: Target, tmp_path: Path) -> str:
    path = tmp_path / "target.json"
    target.save(path)
    return str(path)


def test_an_open_run_is_held_and_released(
    fake_cloud: FakeCloud, target: Target, target_file: str, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = make_small_plan(fake_cloud.path)
    with Journal(Workspace.ensure(target, "hybrid").journal) as journal:
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        pause(data_file("reference.yaml"), target_file, as_json=True)
        assert journal.held
        assert json.loads(capsys.readouterr().out) == {
            "run": plan.run,
            "held": True,
            "runner_alive": False,
            "billing": None,
        }
        pause(data_file("reference.yaml"), target_file, release=True)
        assert not journal.held
        assert "repeat the command" in capsys.readouterr().out


def test_hold_without_open_run_is_an_error(target_file: str) -> None:
    with pytest.raises(InputError, match="hybrid has no unfinished run"):
        pause(data_file("reference.yaml"), target_file)


def test_stopping_stuck_run_allows_another_plan(
    fake_cloud: FakeCloud, target: Target, target_file: str, cluster: Topology, fake_runner: tuple[str, ...]
) -> None:
    def begin(plan: Plan) -> RunHandle:
        with Journal(Workspace.ensure(target, "hybrid").journal) as journal:
            approval = approve(plan, format_approval_phrase(plan), journal)
        return start_or_attach(plan, cluster, target, approval, runner=fake_runner)

    waiting = begin(make_plan(make_step(fake_cloud.path, "gate", "slow")))
    until(lambda: any(row.kind is RecordKind.PROGRESS for row in waiting.records()), "it waits")
    managed = ManagedState(run=waiting.read_status())
    lines = _format_runs(managed, cluster, data_file("reference.yaml"), target, target_file)
    assert len(lines) == 1, "a run that is running needs no command to continue"
    with pytest.raises(RunStillOpen, match="--stop"):
        begin(make_small_plan(fake_cloud.path))
    pause(data_file("reference.yaml"), target_file, end=True)
    other = begin(make_small_plan(fake_cloud.path))
    assert other.wait() is Outcome.DONE, other.text
    assert waiting.outcome is Outcome.SUPERSEDED
