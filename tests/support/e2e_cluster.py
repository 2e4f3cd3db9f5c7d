"""The reference cluster for tests of the whole road, with addresses of its own; and runs that are begun and killed."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Sequence
from pathlib import Path

from fakes.fake_world import mark_of
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import data_file, load
from meshlab.provision.compare import waits
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import Attached, start_or_attach
from meshlab.provision.state.approval import approve, phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.state.workspace import Workspace
from support.addresses import network

WHOLE_MATRIX = os.environ.get("MESHLAB_CRASHES") == "all"
"""Whether kills are at all five moments around an effect, and in bad weather."""
MOMENTS = (
    "before-intent after-intent after-effect before-result after-result" if WHOLE_MATRIX else "after-effect"
)
_MOVED = {f"10.{old}.": f"{network(new)}." for old, new in ((20, 6), (40, 7), (244, 8))}


def moved_reference(folder: Path) -> Topology:
    """The reference cluster where no other embedded cluster on this machine is disturbed."""
    text = data_file("reference.yaml").read_text()
    for old, new in _MOVED.items():
        text = text.replace(old, new)
    path = folder / "moved.yaml"
    path.write_text(text)
    return load(path)


def start(plan: Plan, topology: Topology, target: Target) -> Attached:
    """Approves a plan and begins its run, or joins it."""
    with Journal(Workspace.of(target, plan.cluster).journal) as journal:
        approval = approve(plan, phrase(plan), journal) if plan.changes else None
    return start_or_attach(plan, topology, target, approval)


def spare_the_waits(plan: Plan, marks: Path) -> int:
    """Lets a step that only looks be killed once, where others are at each of the `MOMENTS`; gives how many less."""
    once = "after-intent" if WHOLE_MATRIX else MOMENTS
    looks = [step.id for step in plan if waits(step) or step.intent == "check"]
    spared = [mark_of(marks, moment, step) for step in looks for moment in MOMENTS.split() if moment != once]
    for mark in spared:
        mark.touch()
    return len(spared)


def carried_through_kills(
    plan: Plan,
    topology: Topology,
    target: Target,
    runner: Sequence[str],
    marks: Path,
    ask: Callable[[], Plan],
) -> Attached:
    """Gives the same command again for as long as its runner dies, and each death is one that was asked for.

    Parameters
    ----------
    ask
        Gives the plan, as the command would after each death.
    marks
        Where a runner leaves a file before it kills itself.
    """
    with Journal(Workspace.of(target, plan.cluster).journal) as journal:
        approval = approve(plan, phrase(plan), journal) if plan.changes else None
    while True:
        before = len(list(marks.iterdir()))
        run = start_or_attach(plan, topology, target, approval, runner=runner)
        run.wait()
        if run.outcome is not Outcome.RUNNING:
            assert run.outcome is Outcome.DONE, run.text
            return run
        assert len(list(marks.iterdir())) > before, run.text
        assert ask().hash == plan.hash


def kill_runner_at(run: Attached, step: str) -> None:
    """Kills the run's runner with SIGKILL as soon as a step was begun."""
    for progress in run.follow():
        if (progress.step, progress.kind) == (step, Kind.INTENT):
            assert run.runner_pid is not None
            os.kill(run.runner_pid, signal.SIGKILL)
            break
    for _ in run.follow():
        pass
