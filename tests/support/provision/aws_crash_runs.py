"""Run an AWS plan in process, with a simulated runner crash at a chosen point."""

from __future__ import annotations

from collections.abc import Callable

from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.executor import Executor
from meshlab.provision.state.records import Outcome
from support.provision.aws_account import EmulatedAccount


class Killed(BaseException):
    """A simulated process kill. It is not an `Exception`, so the runner does not catch it."""


def make_crash_hook(call_count: int) -> Callable[..., None]:
    """Return a hook for every request and step boundary. It raises `Killed` on all calls after `call_count`."""
    remaining = [call_count]

    def hook(*_: str) -> None:
        remaining[0] -= 1
        if remaining[0] < 0:
            raise Killed

    return hook


def execute_with_hook(account: EmulatedAccount, plan: Plan, hook: Callable[..., None]) -> Outcome | None:
    """Execute a plan as a single runner. Return None if the hook killed it."""
    with account.acquire_runner() as (journal, context):
        if journal.run(plan.run) is None:
            journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        try:
            return Executor(plan, context, journal, boundary=hook, permit=hook).run()
        except Killed:
            return None
