"""Determine the outcome of a call whose response was never recorded, for example after a crash."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from meshlab.provision.plan.outcome import Found, Result, StepFailed, Unclear, Unreachable
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation


@dataclass(frozen=True)
class Resolution:
    """The verdict on an interrupted call. `result` is set if the call took effect and was adopted."""

    verdict: Literal["adopted", "never-happened", "needs-you"]
    reason: str
    result: Result | None = None


def resolve(
    operation: Operation,
    context: OperationContext,
    intended_at: float,
    *,
    clock: Callable[[], float] = time.monotonic,
) -> Resolution:
    """Probe whether an intended change took effect, waiting a bounded time for eventual consistency.

    Parameters
    ----------
    intended_at
        The intent's Unix time, for messages. The wait always starts now.
    clock
        Returns monotonic seconds.

    Raises
    ------
    StepFailed
        The live system stays unreachable. The run stops and can be resumed.
    """
    is_removal = operation.step.intent == "remove"
    timeouts = context.target.timeouts
    lag_s = timeouts.read_lag if operation.eventually_consistent else 0.0
    lag_deadline = clock() + lag_s
    retry_deadline = clock() + timeouts.retries
    while True:
        probe_started = clock()  # a slow probe's result may be as old as its start
        try:
            probe = operation.probe(context)
        except StepFailed as error:
            if error.reaction not in ("retry", "unknown") or clock() >= retry_deadline:
                raise
            context.report_progress(f"cannot check the current state yet: {error}")
            _pause(context)
            continue
        if isinstance(probe, Unreachable):
            if clock() >= retry_deadline:
                raise StepFailed(f"{operation.step.title}: {probe.reason}", "retry", unresponsive=True)
            context.report_progress(f"cannot check the current state yet: {probe.reason}")
            _pause(context)
            continue
        if isinstance(probe, Found) and not probe.differs and not is_removal:
            return Resolution(
                "adopted", "found by " + (operation.step.natural_key or "looking"), probe.result
            )
        if isinstance(probe, Found):
            return Resolution("never-happened", probe.reason or "the resource still exists")
        if probe_started >= lag_deadline:
            break
        _pause(context)
    if is_removal:
        return Resolution("adopted", "the resource was removed", Result())
    if isinstance(probe, Unclear):
        return Resolution("needs-you", probe.reason)
    if operation.absence_proves_no_effect(context):
        return Resolution(
            "never-happened", probe.reason or "not found, even after waiting for eventual consistency"
        )
    return Resolution(
        "needs-you",
        f"{operation.step.title} started at {format_timestamp(intended_at)}, but its outcome is unknown"
        + (f" ({probe.reason})" if probe.reason else "")
        + "; the step is irreversible, so it is not retried automatically",
    )


def _pause(context: OperationContext) -> None:
    if context.stop.wait(context.target.timeouts.poll):
        raise StepFailed("the run was stopped while checking an interrupted step", "stop")


def format_timestamp(unix_time: float) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(unix_time))
