"""Helpers that test_crash_schedules.py shares with other tests."""

from __future__ import annotations

from collections.abc import Callable

from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.executor import Executor
from meshlab.provision.state.records import Outcome
from support.provision.aws_account import Account


class Killed(BaseException):
    """The process is gone: nothing catches it, and whoever asks after it gets the same."""


def killed_after(chances: int) -> Callable[..., None]:
    """Gives what a runner asks before each request and at each boundary; it dies there after so many times."""
    left = [chances]

    def ask(*_: str) -> None:
        left[0] -= 1
        if left[0] < 0:
            raise Killed

    return ask


def carried(account: Account, plan: Plan, ask: Callable[..., None]) -> Outcome | None:
    """Carries a plan as one runner does; None where it died."""
    with account.at_work() as (journal, context):
        if journal.run(plan.run) is None:
            journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        try:
            return Executor(plan, context, journal, boundary=ask, permit=ask).run()
        except Killed:
            return None
