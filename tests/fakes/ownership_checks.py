"""Shared assertions for tests that plant a resource which the state does not own."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

import pytest

from meshlab.provision.ownership import NotOwned, check_plan
from meshlab.provision.plan.outcome import Result, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.attempt import StepAttempt
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.operations import OPERATIONS


def find_name_based_operations(system: str) -> set[str]:
    """Return the operations that find resources by name, as implemented in a system's package."""
    return {
        name
        for name, operation in OPERATIONS.items()
        if operation.find_resources is not Operation.find_resources
        and f".{system}." in operation.find_resources.__module__
    }


def make_single_step_plan(step: Step) -> Plan:
    return Plan("test", "maintenance", "test", "test", "direct", (replace(step, needs=(), reads=()),))


def settle(step: Step, context: OperationContext) -> Result:
    """Run one step as the runner does."""
    return StepAttempt("run", step, context, context.journal, lambda *_: None).execute()


def assert_refused(step: Step, context: OperationContext) -> list[str]:
    """Assert that the planner and the runner both refuse a step, and return the ids that are not owned."""
    with pytest.raises(NotOwned) as refusal:
        check_plan(make_single_step_plan(step), context)
    before = len(context.journal.records())
    with suppress(StepFailed):
        settle(step, context)
    (row,) = context.journal.records()[before:]
    assert row.kind is RecordKind.NEEDS_YOU and "--adopt" in row.text, (step.id, row.text)
    return [resource.uid for resource in refusal.value.resources]
