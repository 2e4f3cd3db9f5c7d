"""How a step handles each kind of failure, and how a resumed run interprets its journal."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from fakes.fake_world import World, operation, plan_of, step
from meshlab.live.target import Target
from meshlab.model import LiveError
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run import attempt
from meshlab.provision.run.executor import Executor
from meshlab.provision.state.journal import Fenced, Journal
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed, Unclear, Unreachable
from support.provision.operation_context import context


@dataclass
class Script:
    """Scripted probe results and call errors. Once they run out, probes return `Absent` and calls succeed."""

    looks: list[Probe | Exception] = field(default_factory=list)
    calls: list[Exception] = field(default_factory=list)
    unmet: tuple[str, ...] = ()
    tokens: list[str] = field(default_factory=list)


SCRIPTS: dict[str, Script] = {}


@operation("fake.scripted")
class Scripted(Operation):
    def probe(self, context: Context) -> Probe:
        probes = SCRIPTS[self.step.id].looks
        response = probes.pop(0) if probes else Absent()
        if isinstance(response, Exception):
            raise response
        return response

    def perform(self, context: Context) -> Result:
        script = SCRIPTS[self.step.id]
        script.tokens.append(context.token)
        if script.calls:
            raise script.calls.pop(0)
        return {"id": "made"}

    undo = perform

    def unmet(self, context: Context) -> tuple[str, ...]:
        return SCRIPTS[self.step.id].unmet


@dataclass
class Bench:
    """Runs plans of scripted steps on one journal."""

    world: World
    target: Target
    journal: Journal

    def step(self, name: str, script: Script, *needs: str, **more: object) -> Step:
        SCRIPTS[name] = script
        return step(self.world.path, name, "scripted", *needs, **more)

    def run(self, plan: Plan, stop: threading.Event | None = None, **patience: float) -> Outcome:
        target = replace(self.target, patience=replace(self.target.patience, **patience))
        return replace(self, target=target).executor(plan, stop).run()

    def executor(self, plan: Plan, stop: threading.Event | None = None, **more: Any) -> Executor:
        self.journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        return Executor(
            plan, context(self.target).within(stop=stop or threading.Event()), self.journal, **more
        )

    def told(self, name: str = "a") -> list[Kind]:
        return [
            row.kind for row in self.journal.records() if row.step == name and row.kind is not Kind.PROGRESS
        ]

    @property
    def said(self) -> str:
        return self.journal.runs()[-1].text


@pytest.fixture
def bench(world: World, target: Target, monkeypatch: pytest.MonkeyPatch) -> Iterator[Bench]:
    monkeypatch.setattr(attempt, "BACKOFF_S", 0.001)
    with Lease(Workspace.of(target, "hybrid")) as journal:
        yield Bench(world, target, journal)


def test_a_token_that_is_spent_is_never_sent_again_not_even_by_the_next_runner(bench: Bench) -> None:
    script = Script(calls=[StepFailed("ended", "retry", spent=True), StepFailed("no room", spent=True)])
    plan = plan_of(bench.step("a", script))
    assert (bench.run(plan), bench.run(plan)) == (Outcome.FAILED, Outcome.DONE)
    assert len(set(script.tokens)) == len(script.tokens) == 3
    assert [row.attempt for row in bench.journal.records() if row.kind is Kind.INTENT] == [1, 2, 3]


def test_what_was_done_without_an_answer_is_found_and_not_done_again(bench: Bench) -> None:
    script = Script([Absent(), Found({"id": "it"})], [StepFailed("no answer", "unknown")])
    plan = plan_of(bench.step("a", script))
    assert bench.run(plan) is Outcome.DONE
    assert (len(script.tokens), bench.journal.settled(plan.run)) == (1, {"a": {"id": "it"}})


def test_what_was_not_done_after_all_is_written_down_as_such_and_done(bench: Bench) -> None:
    probes: list[Probe | Exception] = [Absent(), Unreachable("dark"), StepFailed("busy", "retry")]
    assert (
        bench.run(plan_of(bench.step("a", Script(probes, [StepFailed("no answer", "unknown")]))))
        is Outcome.DONE
    )
    assert bench.told() == [Kind.INTENT, Kind.FAILED, Kind.NEVER_HAPPENED, Kind.INTENT, Kind.RESULT]
    assert {"cannot check the current state yet: dark", "cannot check the current state yet: busy"} <= {
        row.text for row in bench.journal.records()
    }


@pytest.mark.parametrize(
    ("script", "outcome", "calls"),
    [
        (lambda: Script([Unclear("two of them")]), Outcome.NEEDS_YOU, 0),
        (lambda: Script([StepFailed("forbidden")]), Outcome.FAILED, 0),
        (lambda: Script([StepFailed("busy", "retry"), Found()]), Outcome.DONE, 0),
        (lambda: Script([Unreachable("dark")]), Outcome.DONE, 1),
        (lambda: Script(unmet=("no quorum",)), Outcome.FAILED, 0),
        (lambda: Script(calls=[StepFailed("whose is it", "needs-you")]), Outcome.NEEDS_YOU, 1),
        (
            lambda: Script([Absent(), Unclear("two")], [StepFailed("no answer", "unknown")]),
            Outcome.NEEDS_YOU,
            1,
        ),
        (
            lambda: Script([Absent(), StepFailed("no")], [StepFailed("no answer", "unknown")]),
            Outcome.FAILED,
            1,
        ),
    ],
)
def test_a_look_decides_whether_anything_is_called(
    bench: Bench, script: Callable[[], Script], outcome: Outcome, calls: int
) -> None:
    responses = script()
    assert (bench.run(plan_of(bench.step("a", responses))), len(responses.tokens)) == (outcome, calls)
    expected_kinds = {Outcome.DONE: (Kind.RESULT, Kind.ADOPTED), Outcome.FAILED: (Kind.FAILED,)}.get(
        outcome, (Kind.NEEDS_YOU,)
    )
    assert bench.told()[-1] in expected_kinds


@pytest.mark.parametrize(("probe", "calls"), [(Found(), 1), (Unclear("perhaps"), 1), (Absent(), 0)])
def test_only_what_is_sure_to_be_gone_needs_no_removal(bench: Bench, probe: Probe, calls: int) -> None:
    script = Script([probe])
    assert bench.run(plan_of(bench.step("a", script, intent="remove"), purpose="maintenance")) is Outcome.DONE
    assert len(script.tokens) == calls


@pytest.mark.parametrize("outage", [Unreachable("dark"), StepFailed("dark", "retry")])
def test_silence_after_a_lost_answer_ends_the_run_and_settles_nothing(
    bench: Bench, outage: Probe | Exception
) -> None:
    plan = plan_of(bench.step("a", script := Script([outage])))
    bench.journal.add("earlier", "a", Kind.INTENT)
    assert (bench.run(plan, retries=0.0), script.tokens) == (Outcome.FAILED, [])


def test_a_call_that_keeps_failing_is_given_up_at_the_deadline_or_when_the_run_is_stopped(
    bench: Bench,
) -> None:
    busy = [StepFailed("busy", "retry")] * 2
    assert bench.run(plan_of(bench.step("a", Script(calls=list(busy)))), retries=0.0) is Outcome.FAILED
    stop = threading.Event()
    stop.set()
    after = Script()
    steps = bench.step("b", Script(calls=list(busy))), bench.step("c", after, "b")
    assert bench.run(plan_of(*steps, serial=1), stop) is Outcome.FAILED
    assert (bench.said, after.tokens) == ("the run was stopped", [])


def test_a_failure_ends_what_needs_it_and_nothing_else_and_all_failures_are_named(bench: Bench) -> None:
    dependent = Script()
    independent = Script()
    steps = [bench.step(name, Script(calls=[StepFailed("no")])) for name in "ab"]
    plan = plan_of(*steps, bench.step("c", dependent, "a"), bench.step("d", independent))
    assert bench.run(plan) is Outcome.FAILED
    assert (len(dependent.tokens), len(independent.tokens)) == (0, 1)
    assert bench.said in ("no; also failed: a", "no; also failed: b")


@pytest.mark.parametrize(("probe", "adopted"), [(Found({"id": "it"}), True), (Absent(), False)])
def test_what_the_plan_found_in_place_is_taken_up_below_a_failure_but_never_made_there(
    bench: Bench, probe: Probe, adopted: bool
) -> None:
    script = Script([probe])
    plan = plan_of(bench.step("a", Script(calls=[StepFailed("no")])), bench.step("b", script, "a"))
    assert bench.run(replace(plan, actions={"a": Action.CREATE, "b": Action.UNCHANGED})) is Outcome.FAILED
    assert (bench.told("b"), script.tokens) == ([Kind.ADOPTED] if adopted else [], [])


@pytest.mark.parametrize("error", [ValueError("hunter2"), LiveError("it is in our own words")])
def test_an_error_that_no_step_foresaw_is_in_the_journal_in_our_own_words_only(
    bench: Bench, error: Exception
) -> None:
    assert bench.run(plan_of(bench.step("a", Script(calls=[error])))) is Outcome.FAILED
    assert bench.told() == [Kind.INTENT, Kind.FAILED]
    is_meshlab_error = isinstance(error, LiveError)
    assert (str(error) in bench.said, "unexpected ValueError at run/test_attempt.py" in bench.said) == (
        is_meshlab_error,
        not is_meshlab_error,
    )


def test_each_failed_call_is_written_down_and_said_before_it_is_tried_again(bench: Bench) -> None:
    script = Script([StepFailed("slow", "retry")], [StepFailed("busy", "retry", "request-1")])
    assert bench.run(plan_of(bench.step("a", script))) is Outcome.DONE
    rows = [
        (row.kind, row.text.rpartition(": ")[2], row.request_id)
        for row in bench.journal.records()
        if row.step == "a"
    ]
    assert rows == [
        (Kind.PROGRESS, "slow", ""),
        (Kind.INTENT, "Make a", ""),
        (Kind.FAILED, "busy", "request-1"),
        (Kind.PROGRESS, "busy", ""),
        (Kind.INTENT, "Make a", ""),
        (Kind.RESULT, "", ""),
    ]


@pytest.mark.parametrize(("by_this_run", "calls"), [(True, 1), (False, 0)])
def test_what_may_be_repeated_is_sent_again_only_by_the_run_whose_token_it_had(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, by_this_run: bool, calls: int
) -> None:
    monkeypatch.setattr(Scripted, "repeatable", True)
    plan = plan_of(bench.step("a", script := Script([Found()])))
    bench.journal.add(plan.run if by_this_run else "earlier", "a", Kind.INTENT)
    assert (bench.run(plan), len(script.tokens)) == (Outcome.DONE, calls)


@pytest.mark.parametrize(
    ("probe", "intent", "kind", "text"),
    [
        (Absent("it is not listed"), "ensure", Kind.NEVER_HAPPENED, "it is not listed"),
        (Absent(), "ensure", Kind.NEVER_HAPPENED, "not found, even after waiting for eventual consistency"),
        (Found(), "ensure", Kind.ADOPTED, "found by name a"),
        (Found(), "remove", Kind.NEVER_HAPPENED, "the resource still exists"),
        (Absent(), "remove", Kind.ADOPTED, "the resource was removed"),
    ],
)
def test_the_journal_says_what_became_of_an_earlier_runs_call_and_how_that_is_known(
    bench: Bench, probe: Probe, intent: str, kind: Kind, text: str
) -> None:
    bench.journal.add("earlier", "a", Kind.INTENT)
    assert (
        bench.run(plan_of(bench.step("a", Script([probe]), intent=intent), purpose="maintenance"))
        is Outcome.DONE
    )
    assert (kind, text) in [(row.kind, row.text) for row in bench.journal.records()]


MOMENTS = ["before-intent", "after-intent", "after-effect", "before-result", "after-result"]


@pytest.mark.parametrize("calls", [[], [StepFailed("no answer", "unknown")]])
def test_each_moment_around_an_effect_is_passed_also_where_its_answer_is_lost(
    bench: Bench, calls: list[Exception]
) -> None:
    passed: list[str] = []
    plan = plan_of(bench.step("a", Script([Absent(), Found()], list(calls))))
    assert bench.executor(plan, boundary=lambda name, _: passed.append(name)).run() is Outcome.DONE
    assert passed == MOMENTS


def test_a_runner_that_is_replaced_stops_its_other_steps_and_writes_nothing_more(bench: Bench) -> None:
    stop = threading.Event()
    plan = plan_of(bench.step("a", Script(calls=[Fenced("another one")])))
    with pytest.raises(Fenced):
        bench.executor(plan, stop).run()
    assert stop.is_set() and bench.told() == [Kind.INTENT]
    assert bench.journal.runs()[-1].outcome is Outcome.RUNNING


def test_after_a_stop_nothing_more_is_begun_although_it_waits_for_nobody(bench: Bench) -> None:
    (stop := threading.Event()).set()
    plan = plan_of(
        bench.step("a", Script(calls=[StepFailed("busy", "retry")])), bench.step("b", later := Script())
    )
    assert (bench.executor(plan, stop, workers=1).run(), later.tokens) == (Outcome.FAILED, [])


@pytest.mark.parametrize(
    ("waits", "outcome", "message"),
    [(False, Outcome.HELD, "held"), (True, Outcome.FAILED, "the runner was stopped while")],
)
def test_a_held_run_begins_nothing_and_says_how_it_was_left(
    bench: Bench, waits: bool, outcome: Outcome, message: str
) -> None:
    stop = threading.Event()
    seen = list[Outcome]()

    def permit() -> None:
        seen.append(bench.journal.runs()[-1].outcome)
        stop.set()

    bench.journal.hold(True)
    plan = plan_of(bench.step("a", script := Script()))
    assert bench.executor(plan, stop, waits_on_hold=waits, permit=permit).run() is outcome
    assert bench.said.startswith(message) and not script.tokens and seen == [Outcome.HELD] * waits


def test_a_run_that_is_let_go_runs_again(bench: Bench) -> None:
    seen: list[Outcome] = []
    bench.journal.hold(True)
    executor = bench.executor(
        plan_of(bench.step("a", Script())),
        waits_on_hold=True,
        permit=lambda: bench.journal.hold(False),
        boundary=lambda *_: seen.append(bench.journal.runs()[-1].outcome),
    )
    assert (executor.run(), set(seen), bench.said) == (Outcome.DONE, {Outcome.RUNNING}, "")


def test_a_destroy_that_failed_ends_no_life(bench: Bench) -> None:
    script = Script([Found()], [StepFailed("no")])
    assert bench.run(plan_of(bench.step("a", script, intent="remove"), purpose="destroy")) is Outcome.FAILED
    assert (bench.journal.life(), bench.said) == (0, "no")


@pytest.mark.parametrize(("reads", "adopted"), [("a", False), ("c", True)])
def test_a_step_is_taken_up_early_only_when_what_its_look_reads_is_known(
    bench: Bench, reads: str, adopted: bool
) -> None:
    failing = bench.step("a", Script(calls=[StepFailed("no")]))
    other = bench.step("c", Script())
    plan = plan_of(failing, other, bench.step("b", Script([Found()]), "a", "c", reads=(reads,)))
    bench.run(replace(plan, actions={"a": Action.CREATE, "c": Action.CREATE, "b": Action.UNCHANGED}))
    assert bench.told("b") == [Kind.ADOPTED] * adopted
