"""Plan execution: ordering, adoption, retries, pausing, approvals and secret handling."""

from __future__ import annotations

import threading
import time
from pathlib import Path

import pytest

from fakes.fake_operations import CANARY, FakeCloud, NamedOperation, make_plan, make_small_plan, make_step
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.compare import compare
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.run.executor import Executor
from meshlab.provision.run.timelines import build_executed_timeline
from meshlab.provision.state.approval import NotApproved, approve, format_approval_phrase
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.state.workspace import Workspace
from support.clock import WAIT_TIMEOUT_S
from support.provision.operation_context import make_context, open_journal
from support.provision.planned_timeline import build_planned_timeline


def execute_plan(plan: Plan, target: Target, **options: object) -> Outcome:
    with Lease(Workspace.ensure(target, "hybrid")) as journal:
        if journal.run(plan.run) is None:
            journal.begin(plan.run, plan.hash, plan.purpose, plan.serial)
        return Executor(plan, make_context(target, journal), journal, **options).run()  # type: ignore[arg-type]


def test_progress_does_not_repeat_the_title(
    fake_cloud: FakeCloud, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    step = make_step(fake_cloud.path, "a", "named")
    monkeypatch.setattr(
        NamedOperation,
        "find_unmet_preconditions",
        lambda _, context: context.report_progress(f"{step.title}: no answer") or (),
    )
    assert execute_plan(make_plan(step), target) is Outcome.DONE
    with open_journal(target) as journal:
        assert {row.text for row in journal.records() if row.kind is RecordKind.PROGRESS} == {"no answer"}


def test_step_waits_for_durable_dependency_results(fake_cloud: FakeCloud, target: Target) -> None:
    plan = make_small_plan(fake_cloud.path)
    assert execute_plan(plan, target) is Outcome.DONE
    with open_journal(target) as journal:
        rows = [(record.step, record.kind) for record in journal.records()]
    for dependent in plan:
        for need in dependent.needs:
            assert rows.index((need, RecordKind.RESULT)) < rows.index((dependent.id, RecordKind.INTENT))


def test_existing_resource_is_adopted(fake_cloud: FakeCloud, target: Target) -> None:
    fake_cloud.create("vpc")
    plan = make_plan(make_step(fake_cloud.path, "vpc", "named"))
    assert execute_plan(plan, target) is Outcome.DONE
    assert fake_cloud.count_creations("vpc") == 1
    with open_journal(target) as journal:
        assert [record.kind for record in journal.records()] == [RecordKind.ADOPTED]


def test_a_plan_after_apply_is_empty(fake_cloud: FakeCloud, target: Target) -> None:
    plan = make_plan(
        make_step(fake_cloud.path, "vpc", "named"), make_step(fake_cloud.path, "boot", "once", "vpc")
    )
    before = compare(plan, make_context(target), None)
    assert set(before.actions.values()) == {Action.CREATE}
    execute_plan(plan, target)
    with open_journal(target) as journal:
        assert compare(plan, make_context(target), journal).empty


def test_unrecorded_resource_is_planned_as_adoption(fake_cloud: FakeCloud, target: Target) -> None:
    fake_cloud.create("vpc")
    plan = make_plan(make_step(fake_cloud.path, "vpc", "named"))
    with open_journal(target) as journal:
        assert compare(plan, make_context(target), journal).actions == {"vpc": Action.ADOPT}


def test_throttled_call_is_retried_with_same_token(
    fake_cloud: FakeCloud, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("meshlab.provision.run.attempt.BACKOFF_S", 0.01)
    plan = make_plan(make_step(fake_cloud.path, "vpc", "flaky"))
    assert execute_plan(plan, target) is Outcome.DONE
    with open_journal(target) as journal:
        intents = [record for record in journal.records() if record.kind is RecordKind.INTENT]
    assert len(intents) == 3
    assert len({record.token for record in intents}) == 1
    assert fake_cloud.count_creations("vpc") == 1


def test_completed_irreversible_step_is_not_repeated(fake_cloud: FakeCloud, target: Target) -> None:
    first = make_plan(make_step(fake_cloud.path, "boot", "once"))
    execute_plan(first, target)
    fake_cloud.delete("boot")
    second = make_plan(make_step(fake_cloud.path, "boot", "once"), serial=1)
    assert execute_plan(second, target) is Outcome.NEEDS_YOU
    with open_journal(target) as journal:
        text = journal.runs()[-1].text
    assert "cannot be repeated" in text
    assert fake_cloud.count_creations("boot") == 1


def test_destroy_starts_new_generation(fake_cloud: FakeCloud, target: Target) -> None:
    execute_plan(
        make_plan(
            make_step(fake_cloud.path, "vpc", "named"), make_step(fake_cloud.path, "boot", "once", "vpc")
        ),
        target,
    )
    teardown = make_plan(
        make_step(fake_cloud.path, "boot", "once", intent="remove"),
        make_step(fake_cloud.path, "vpc", "named", "boot", intent="remove"),
        purpose="destroy",
        serial=1,
    )
    assert execute_plan(teardown, target) is Outcome.DONE
    assert fake_cloud.find("vpc") is None and fake_cloud.find("boot") is None
    rebuild = make_plan(
        make_step(fake_cloud.path, "vpc", "named"),
        make_step(fake_cloud.path, "boot", "once", "vpc"),
        life=1,
        serial=2,
    )
    assert execute_plan(rebuild, target) is Outcome.DONE
    assert fake_cloud.count_creations("boot") == 2


def test_failed_verification_is_rechecked_on_resume(fake_cloud: FakeCloud, target: Target) -> None:
    plan = make_plan(make_step(fake_cloud.path, "verify", "claims", intent="check"))
    assert execute_plan(plan, target) is Outcome.CHECK_FAILED
    (fake_cloud.path / "holds").touch()
    assert execute_plan(plan, target) is Outcome.DONE


def test_no_secret_reaches_plan_journal_log_or_exception(
    fake_cloud: FakeCloud, target: Target, cluster: Topology, fake_runner: tuple[str, ...]
) -> None:
    plan = make_plan(make_step(fake_cloud.path, "init", "secret"))
    with open_journal(target) as journal:
        approval = approve(plan, format_approval_phrase(plan), journal)
    run = start_or_attach(plan, cluster, target, approval, runner=fake_runner)
    assert run.wait() is Outcome.FAILED
    assert "unexpected ValueError" in run.text
    again = start_or_attach(plan, cluster, target, runner=fake_runner)
    assert again.wait() is Outcome.DONE
    shown = repr(again.records()) + again.text + repr(again.results())
    assert CANARY not in shown
    for path in target.directory.rglob("*"):
        if path.is_file():
            assert CANARY.encode() not in path.read_bytes(), path


def test_held_run_waits_until_resumed(
    fake_cloud: FakeCloud, target: Target, cluster: Topology, fake_runner: tuple[str, ...]
) -> None:
    plan = make_plan(
        make_step(fake_cloud.path, "first", "slow"), make_step(fake_cloud.path, "second", "named", "first")
    )
    with open_journal(target) as journal:
        approval = approve(plan, format_approval_phrase(plan), journal)
    run = start_or_attach(plan, cluster, target, approval, runner=fake_runner)
    wait_until(lambda: any(record.kind is RecordKind.INTENT for record in run.records()))
    run.hold()
    (fake_cloud.path / "gate").touch()
    wait_until(lambda: run.outcome is Outcome.HELD)
    assert fake_cloud.count_creations("first") == 1
    assert fake_cloud.count_creations("second") == 0
    run.resume()
    assert run.wait() is Outcome.DONE
    assert fake_cloud.count_creations("second") == 1


def test_approval_is_plan_bound_single_use_and_expires(
    fake_cloud: FakeCloud, target: Target, cluster: Topology
) -> None:
    plan = make_plan(make_step(fake_cloud.path, "a", "named"))
    other = make_plan(make_step(fake_cloud.path, "b", "named"))
    with open_journal(target) as journal:
        with pytest.raises(NotApproved, match=plan.short):
            approve(plan, "yes", journal)
        approval = approve(plan, format_approval_phrase(plan), journal)
        old = approve(plan, format_approval_phrase(plan), journal, lifetime_s=-1)
        with pytest.raises(NotApproved, match="another plan"):
            start_or_attach(other, cluster, target, approval)
        with pytest.raises(NotApproved, match="expired"):
            start_or_attach(plan, cluster, target, old)
        assert journal.use_approval(approval.nonce, plan.hash, "apply", "r")
        assert not journal.use_approval(approval.nonce, plan.hash, "apply", "r")
    with pytest.raises(NotApproved, match="type"):
        start_or_attach(plan, cluster, target)


def test_independent_steps_run_concurrently(fake_cloud: FakeCloud, target: Target) -> None:
    plan = make_plan(*(make_step(fake_cloud.path, f"s{n}", "slow") for n in range(3)))
    opener = threading.Thread(target=_open_when_all_wait, args=(target, fake_cloud, 3))
    opener.start()
    assert execute_plan(plan, target, workers=3) is Outcome.DONE
    opener.join()


def _open_when_all_wait(target: Target, fake_cloud: FakeCloud, count: int) -> None:
    def all_wait() -> bool:
        with open_journal(target) as journal:
            return sum(record.kind is RecordKind.INTENT for record in journal.records()) == count

    wait_until(all_wait)
    (fake_cloud.path / "gate").touch()


def wait_until(condition: object, timeout_s: float = WAIT_TIMEOUT_S) -> None:
    assert callable(condition)
    deadline = time.monotonic() + timeout_s
    while not condition():
        assert time.monotonic() < deadline, "not in time"
        time.sleep(0.02)


def test_planned_and_executed_timelines_share_components(
    fake_cloud: FakeCloud, target: Target, cluster: Topology
) -> None:
    plan = make_small_plan(fake_cloud.path)
    execute_plan(plan, target)
    with open_journal(target) as journal:
        done = build_executed_timeline(plan, cluster, journal.records())
    intended = build_planned_timeline(plan, cluster)
    assert intended.components == done.components == ("us-east-1",)
    assert intended.horizon == 3.0
    assert done.get_intervals("us-east-1")[-1].state.serving


def test_plan_file_round_trips_and_detects_edits(fake_cloud: FakeCloud, tmp_path: Path) -> None:
    plan = make_small_plan(fake_cloud.path)
    path = tmp_path / "plan.json"
    plan.save(path)
    assert Plan.load(path) == plan
    path.write_text(path.read_text().replace("Make vpc", "Make many"))
    with pytest.raises(Exception, match="altered"):
        Plan.load(path)
