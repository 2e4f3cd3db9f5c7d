"""How a step handles each kind of failure, and how a resumed run interprets its journal."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from fakes.fake_operations import FakeCloud, make_plan, make_step, register_operation
from meshlab.live.target import Target
from meshlab.model import LiveError
from meshlab.provision.plan.declaration import Declaration, ReplicaChange, ServiceOutage
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed, Unclear, Unreachable
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run import attempt
from meshlab.provision.run.executor import Executor
from meshlab.provision.state.journal import Fenced, Journal
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from support.provision.operation_context import make_context


@dataclass
class ResponseScript:
    """Scripted probe results and call errors. Once they run out, probes return `Absent` and calls succeed."""

    probes: list[Probe | Exception] = field(default_factory=list)
    call_errors: list[Exception] = field(default_factory=list)
    unmet: tuple[str, ...] = ()
    tokens: list[str] = field(default_factory=list)


SCRIPTS: dict[str, ResponseScript] = {}


@register_operation("fake.scripted")
@dataclass(kw_only=True)
class ScriptedOperation(Operation):
    rollback: str = ""
    outage: ServiceOutage | None = None

    def declare(self) -> Declaration:
        return Declaration(rollback=self.rollback, replica=ReplicaChange(outage=self.outage))

    def probe(self, context: OperationContext) -> Probe:
        probes = SCRIPTS[self.step.id].probes
        response = probes.pop(0) if probes else Absent()
        if isinstance(response, Exception):
            raise response
        return response

    def perform(self, context: OperationContext) -> Result:
        script = SCRIPTS[self.step.id]
        script.tokens.append(context.token)
        if script.call_errors:
            raise script.call_errors.pop(0)
        return Result(resource_id="made")

    undo = perform

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        return SCRIPTS[self.step.id].unmet


@dataclass
class ExecutorHarness:
    """Runs plans of scripted steps on one journal."""

    fake_cloud: FakeCloud
    target: Target
    journal: Journal

    def step(self, name: str, script: ResponseScript, *needs: str, **options: object) -> Step:
        SCRIPTS[name] = script
        return make_step(self.fake_cloud.path, name, "scripted", *needs, **options)

    def run(self, plan: Plan, stop: threading.Event | None = None, **timeouts: float) -> Outcome:
        target = replace(self.target, timeouts=replace(self.target.timeouts, **timeouts))
        return replace(self, target=target).executor(plan, stop).run()

    def executor(self, plan: Plan, stop: threading.Event | None = None, **options: Any) -> Executor:
        self.journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        return Executor(
            plan,
            make_context(self.target).with_changes(stop=stop or threading.Event()),
            self.journal,
            **options,
        )

    def list_record_kinds(self, name: str = "a") -> list[RecordKind]:
        return [
            row.kind
            for row in self.journal.records()
            if row.step == name and row.kind is not RecordKind.PROGRESS
        ]

    @property
    def outcome_text(self) -> str:
        return self.journal.runs()[-1].text


@pytest.fixture
def harness(
    fake_cloud: FakeCloud, target: Target, monkeypatch: pytest.MonkeyPatch
) -> Iterator[ExecutorHarness]:
    monkeypatch.setattr(attempt, "BACKOFF_S", 0.001)
    with Lease(Workspace.ensure(target, "hybrid")) as journal:
        yield ExecutorHarness(fake_cloud, target, journal)


def test_spent_token_is_never_reused(harness: ExecutorHarness) -> None:
    script = ResponseScript(
        call_errors=[StepFailed("ended", "retry", spent=True), StepFailed("no room", spent=True)]
    )
    plan = make_plan(harness.step("a", script))
    assert (harness.run(plan), harness.run(plan)) == (Outcome.FAILED, Outcome.DONE)
    assert len(set(script.tokens)) == len(script.tokens) == 3
    assert [row.attempt for row in harness.journal.records() if row.kind is RecordKind.INTENT] == [1, 2, 3]


def test_successful_call_with_lost_response_is_adopted(harness: ExecutorHarness) -> None:
    script = ResponseScript([Absent(), Found(Result(resource_id="it"))], [StepFailed("no answer", "unknown")])
    plan = make_plan(harness.step("a", script))
    assert harness.run(plan) is Outcome.DONE
    assert (len(script.tokens), harness.journal.read_results(plan.run)) == (
        1,
        {"a": Result(resource_id="it")},
    )


def test_lost_call_without_effect_is_retried(harness: ExecutorHarness) -> None:
    probes: list[Probe | Exception] = [Absent(), Unreachable("dark"), StepFailed("busy", "retry")]
    assert (
        harness.run(
            make_plan(harness.step("a", ResponseScript(probes, [StepFailed("no answer", "unknown")])))
        )
        is Outcome.DONE
    )
    assert harness.list_record_kinds() == [
        RecordKind.INTENT,
        RecordKind.FAILED,
        RecordKind.NEVER_HAPPENED,
        RecordKind.INTENT,
        RecordKind.RESULT,
    ]
    assert {"cannot check the current state yet: dark", "cannot check the current state yet: busy"} <= {
        row.text for row in harness.journal.records()
    }


@pytest.mark.parametrize(
    ("script", "outcome", "calls"),
    [
        (lambda: ResponseScript([Unclear("two of them")]), Outcome.NEEDS_YOU, 0),
        (lambda: ResponseScript([StepFailed("forbidden")]), Outcome.FAILED, 0),
        (lambda: ResponseScript([StepFailed("busy", "retry"), Found()]), Outcome.DONE, 0),
        (lambda: ResponseScript([Unreachable("dark")]), Outcome.DONE, 1),
        (lambda: ResponseScript(unmet=("no quorum",)), Outcome.FAILED, 0),
        (lambda: ResponseScript(call_errors=[StepFailed("whose is it", "needs-you")]), Outcome.NEEDS_YOU, 1),
        (
            lambda: ResponseScript([Absent(), Unclear("two")], [StepFailed("no answer", "unknown")]),
            Outcome.NEEDS_YOU,
            1,
        ),
        (
            lambda: ResponseScript([Absent(), StepFailed("no")], [StepFailed("no answer", "unknown")]),
            Outcome.FAILED,
            1,
        ),
    ],
)
def test_probe_decides_whether_to_call(
    harness: ExecutorHarness, script: Callable[[], ResponseScript], outcome: Outcome, calls: int
) -> None:
    responses = script()
    assert (harness.run(make_plan(harness.step("a", responses))), len(responses.tokens)) == (outcome, calls)
    expected_kinds = {
        Outcome.DONE: (RecordKind.RESULT, RecordKind.ADOPTED),
        Outcome.FAILED: (RecordKind.FAILED,),
    }.get(outcome, (RecordKind.NEEDS_YOU,))
    assert harness.list_record_kinds()[-1] in expected_kinds


@pytest.mark.parametrize(("probe", "calls"), [(Found(), 1), (Unclear("perhaps"), 1), (Absent(), 0)])
def test_removal_is_skipped_only_if_absent(harness: ExecutorHarness, probe: Probe, calls: int) -> None:
    script = ResponseScript([probe])
    assert (
        harness.run(make_plan(harness.step("a", script, intent="remove"), purpose="maintenance"))
        is Outcome.DONE
    )
    assert len(script.tokens) == calls


@pytest.mark.parametrize("outage", [Unreachable("dark"), StepFailed("dark", "retry")])
def test_outage_after_lost_response_fails_run(harness: ExecutorHarness, outage: Probe | Exception) -> None:
    plan = make_plan(harness.step("a", script := ResponseScript([outage])))
    harness.journal.add("earlier", "a", RecordKind.INTENT)
    assert (harness.run(plan, retries=0.0), script.tokens) == (Outcome.FAILED, [])


def test_retries_end_at_deadline_or_stop(
    harness: ExecutorHarness,
) -> None:
    busy = [StepFailed("busy", "retry")] * 2
    assert (
        harness.run(make_plan(harness.step("a", ResponseScript(call_errors=list(busy)))), retries=0.0)
        is Outcome.FAILED
    )
    stop = threading.Event()
    after = ResponseScript()
    steps = harness.step("b", ResponseScript(call_errors=list(busy))), harness.step("c", after, "b")
    executor = harness.executor(make_plan(*steps, serial=1), stop, boundary=lambda *_: stop.set())
    assert (executor.run(), len(SCRIPTS["b"].tokens), after.tokens) == (Outcome.HELD, 1, [])


def test_failure_blocks_only_dependents(harness: ExecutorHarness) -> None:
    dependent = ResponseScript()
    independent = ResponseScript()
    steps = [harness.step(name, ResponseScript(call_errors=[StepFailed("no")])) for name in "ab"]
    plan = make_plan(*steps, harness.step("c", dependent, "a"), harness.step("d", independent))
    assert harness.run(plan) is Outcome.FAILED
    assert (len(dependent.tokens), len(independent.tokens)) == (0, 1)
    assert harness.outcome_text in ("no; also failed: a", "no; also failed: b")


@pytest.mark.parametrize(("rollback", "restarts"), [("Restore the image.", 0), ("", 1)])
def test_a_failed_rollout_stops_no_other_replica(
    harness: ExecutorHarness, rollback: str, restarts: int
) -> None:
    restart, independent = ResponseScript(), ResponseScript()
    failing = harness.step("a", ResponseScript(call_errors=[StepFailed("no")]))
    other_chain = harness.step("b", restart)
    outage = {"workload": "tron", "replicas": 2, "required": 1, "seconds": 0.0, "lasting": False}
    plan = make_plan(
        replace(failing, settings={**failing.settings, "rollback": rollback}),
        replace(other_chain, settings={**other_chain.settings, "outage": outage}),
        harness.step("c", independent),
    )
    executor = harness.executor(plan, threading.Event())
    executor.workers = 1  # so that the failure comes first
    assert (executor.run(), len(restart.tokens), len(independent.tokens)) == (Outcome.FAILED, restarts, 1)


@pytest.mark.parametrize(("probe", "adopted"), [(Found(Result(resource_id="it")), True), (Absent(), False)])
def test_dependent_of_failure_is_adopted_but_not_created(
    harness: ExecutorHarness, probe: Probe, adopted: bool
) -> None:
    script = ResponseScript([probe])
    plan = make_plan(
        harness.step("a", ResponseScript(call_errors=[StepFailed("no")])), harness.step("b", script, "a")
    )
    assert harness.run(replace(plan, actions={"a": Action.CREATE, "b": Action.UNCHANGED})) is Outcome.FAILED
    assert (harness.list_record_kinds("b"), script.tokens) == ([RecordKind.ADOPTED] if adopted else [], [])


@pytest.mark.parametrize("error", [ValueError("hunter2"), LiveError("it is in our own words")])
def test_third_party_error_text_is_not_journaled(harness: ExecutorHarness, error: Exception) -> None:
    assert harness.run(make_plan(harness.step("a", ResponseScript(call_errors=[error])))) is Outcome.FAILED
    assert harness.list_record_kinds() == [RecordKind.INTENT, RecordKind.FAILED]
    is_meshlab_error = isinstance(error, LiveError)
    assert (
        str(error) in harness.outcome_text,
        "unexpected ValueError at test_attempt.py" in harness.outcome_text,
    ) == (
        is_meshlab_error,
        not is_meshlab_error,
    )


def test_failure_is_journaled_before_retry(harness: ExecutorHarness) -> None:
    script = ResponseScript([StepFailed("slow", "retry")], [StepFailed("busy", "retry", "request-1")])
    assert harness.run(make_plan(harness.step("a", script))) is Outcome.DONE
    rows = [
        (row.kind, row.text.rpartition(": ")[2], row.request_id)
        for row in harness.journal.records()
        if row.step == "a"
    ]
    assert rows == [
        (RecordKind.PROGRESS, "slow", ""),
        (RecordKind.INTENT, "Make a", ""),
        (RecordKind.FAILED, "busy", "request-1"),
        (RecordKind.PROGRESS, "busy", ""),
        (RecordKind.INTENT, "Make a", ""),
        (RecordKind.RESULT, "", ""),
    ]


@pytest.mark.parametrize(("by_this_run", "calls"), [(True, 1), (False, 0)])
def test_repeatable_call_is_resent_only_by_same_run(
    harness: ExecutorHarness, monkeypatch: pytest.MonkeyPatch, by_this_run: bool, calls: int
) -> None:
    monkeypatch.setattr(ScriptedOperation, "repeatable", True)
    plan = make_plan(harness.step("a", script := ResponseScript([Found()])))
    harness.journal.add(plan.run if by_this_run else "earlier", "a", RecordKind.INTENT)
    assert (harness.run(plan), len(script.tokens)) == (Outcome.DONE, calls)


@pytest.mark.parametrize(
    ("probe", "intent", "kind", "text"),
    [
        (Absent("it is not listed"), "ensure", RecordKind.NEVER_HAPPENED, "it is not listed"),
        (
            Absent(),
            "ensure",
            RecordKind.NEVER_HAPPENED,
            "not found, even after waiting for eventual consistency",
        ),
        (Found(), "ensure", RecordKind.ADOPTED, "found by name a"),
        (Found(), "remove", RecordKind.NEVER_HAPPENED, "the resource still exists"),
        (Absent(), "remove", RecordKind.ADOPTED, "the resource was removed"),
    ],
)
def test_resolution_of_earlier_intent_is_journaled(
    harness: ExecutorHarness, probe: Probe, intent: str, kind: RecordKind, text: str
) -> None:
    harness.journal.add("earlier", "a", RecordKind.INTENT)
    assert (
        harness.run(
            make_plan(harness.step("a", ResponseScript([probe]), intent=intent), purpose="maintenance")
        )
        is Outcome.DONE
    )
    assert (kind, text) in [(row.kind, row.text) for row in harness.journal.records()]


EXPECTED_BOUNDARIES = ["before-intent", "after-intent", "after-effect", "before-result", "after-result"]


@pytest.mark.parametrize("calls", [[], [StepFailed("no answer", "unknown")]])
def test_all_boundaries_fire_even_with_lost_response(
    harness: ExecutorHarness, calls: list[Exception]
) -> None:
    passed: list[str] = []
    plan = make_plan(harness.step("a", ResponseScript([Absent(), Found()], list(calls))))
    assert harness.executor(plan, boundary=lambda name, _: passed.append(name)).run() is Outcome.DONE
    assert passed == EXPECTED_BOUNDARIES


def test_fenced_runner_stops_without_writing(harness: ExecutorHarness) -> None:
    stop = threading.Event()
    plan = make_plan(harness.step("a", ResponseScript(call_errors=[Fenced("another one")])))
    with pytest.raises(Fenced):
        harness.executor(plan, stop).run()
    assert stop.is_set() and harness.list_record_kinds() == [RecordKind.INTENT]
    assert harness.journal.runs()[-1].outcome is Outcome.RUNNING


def test_stop_prevents_independent_steps(harness: ExecutorHarness) -> None:
    stop = threading.Event()
    plan = make_plan(harness.step("a", ResponseScript()), harness.step("b", later := ResponseScript()))
    executor = harness.executor(plan, stop, workers=1, boundary=lambda *_: stop.set())
    assert (executor.run(), later.tokens) == (Outcome.HELD, [])


@pytest.mark.parametrize(
    ("waits", "outcome", "message"),
    [(False, Outcome.HELD, "held"), (True, Outcome.HELD, "paused")],
)
def test_held_run_starts_no_step(
    harness: ExecutorHarness, waits: bool, outcome: Outcome, message: str
) -> None:
    stop = threading.Event()
    seen = list[Outcome]()

    def permit() -> None:
        seen.append(harness.journal.runs()[-1].outcome)
        stop.set()

    harness.journal.hold(True)
    plan = make_plan(harness.step("a", script := ResponseScript()))
    assert harness.executor(plan, stop, waits_on_hold=waits, permit=permit).run() is outcome
    assert harness.outcome_text.startswith(message) and not script.tokens and seen == [Outcome.HELD] * waits


def test_released_run_resumes(harness: ExecutorHarness) -> None:
    seen: list[Outcome] = []
    harness.journal.hold(True)
    executor = harness.executor(
        make_plan(harness.step("a", ResponseScript())),
        waits_on_hold=True,
        permit=lambda: harness.journal.hold(False),
        boundary=lambda *_: seen.append(harness.journal.runs()[-1].outcome),
    )
    assert (executor.run(), set(seen), harness.outcome_text) == (Outcome.DONE, {Outcome.RUNNING}, "")


def test_failed_destroy_keeps_generation(harness: ExecutorHarness) -> None:
    script = ResponseScript([Found()], [StepFailed("no")])
    assert (
        harness.run(make_plan(harness.step("a", script, intent="remove"), purpose="destroy"))
        is Outcome.FAILED
    )
    assert (harness.journal.read_generation(), harness.outcome_text) == (0, "no")


@pytest.mark.parametrize(("reads", "adopted"), [("a", False), ("c", True)])
def test_early_adoption_waits_for_probe_inputs(harness: ExecutorHarness, reads: str, adopted: bool) -> None:
    failing = harness.step("a", ResponseScript(call_errors=[StepFailed("no")]))
    other = harness.step("c", ResponseScript())
    plan = make_plan(failing, other, harness.step("b", ResponseScript([Found()]), "a", "c", reads=(reads,)))
    harness.run(replace(plan, actions={"a": Action.CREATE, "c": Action.CREATE, "b": Action.UNCHANGED}))
    assert harness.list_record_kinds("b") == [RecordKind.ADOPTED] * adopted
