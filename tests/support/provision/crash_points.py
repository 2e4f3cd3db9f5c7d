"""The steps and boundaries at which crash tests kill a runner, and a function to start one."""

from __future__ import annotations

from pathlib import Path

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import RunHandle, start_or_attach
from meshlab.provision.state.approval import approve, format_approval_phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.workspace import Workspace
from support.warm_python import start_warm_python

BOUNDARIES = (
    "before-intent",
    "after-intent",
    "inside-effect",
    "after-effect",
    "before-result",
    "after-result",
)


def get_fake_runner() -> tuple[str, ...]:
    """Return the command of a real runner process with the fake operations and the crash points."""
    return (*start_warm_python(), str(Path(__file__).parents[2] / "fake_runner.py"))


def approve_and_start(plan: Plan, cluster: Topology, target: Target, runner: tuple[str, ...]) -> RunHandle:
    with Journal(Workspace.ensure(target, plan.cluster).journal) as journal:
        approval = approve(plan, format_approval_phrase(plan), journal)
    return start_or_attach(plan, cluster, target, approval, runner=runner)


STEPS = ("vpc", "gateway", "instance", "bootstrap")
