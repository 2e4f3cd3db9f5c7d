"""Pausing, releasing and stopping a run with `meshlab hold`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fakes.fake_world import World, plan_of, small_plan, step
from meshlab.commands.bringup.holding import hold
from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.model.spec import data_file
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import Attached, RunStillOpen, start_or_attach
from meshlab.provision.state.approval import approve, phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.state.workspace import Workspace
from support.clock import until


@pytest.fixture
def where(target: Target, tmp_path: Path) -> str:
    path = tmp_path / "target.json"
    target.save(path)
    return str(path)


def test_an_open_run_is_held_and_released(
    world: World, target: Target, where: str, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = small_plan(world.path)
    with Journal(Workspace.of(target, "hybrid").journal) as journal:
        journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        hold(data_file("reference.yaml"), where, as_json=True)
        assert journal.held
        assert json.loads(capsys.readouterr().out) == {
            "run": plan.run,
            "held": True,
            "runner_alive": False,
            "billing": None,
        }
        hold(data_file("reference.yaml"), where, release=True)
        assert not journal.held
        assert "repeat the command" in capsys.readouterr().out


def test_without_an_open_run_there_is_nothing_to_hold(where: str) -> None:
    with pytest.raises(InputError, match="hybrid has no unfinished run"):
        hold(data_file("reference.yaml"), where)


def test_a_run_that_waits_for_what_never_comes_is_ended_and_another_plan_may_run(
    world: World, target: Target, where: str, cluster: Topology, fake_runner: tuple[str, str]
) -> None:
    def begin(plan: Plan) -> Attached:
        with Journal(Workspace.of(target, "hybrid").journal) as journal:
            approval = approve(plan, phrase(plan), journal)
        return start_or_attach(plan, cluster, target, approval, runner=fake_runner)

    waiting = begin(plan_of(step(world.path, "gate", "slow")))
    until(lambda: any(row.kind is Kind.PROGRESS for row in waiting.records()), "it waits")
    with pytest.raises(RunStillOpen, match="--stop"):
        begin(small_plan(world.path))
    hold(data_file("reference.yaml"), where, end=True)
    other = begin(small_plan(world.path))
    assert other.wait() is Outcome.DONE, other.text
    assert waiting.outcome is Outcome.SUPERSEDED
