"""Tests for notebook panels that run without a browser."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from ipywidgets import Widget

from fakes.fake_operations import CANARY, FakeCloud, make_fast_target, make_plan, make_small_plan, make_step
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.incident.record import HEADER_FILE, SAMPLES_FILE, Incident, begin_recording
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.session import AwsSession, CallerIdentity
from meshlab.live.clients import Clients
from meshlab.live.target import Target
from meshlab.model import Interval, IntervalBuilder, MeshlabError, State, Timeline, Topology
from meshlab.model.spec import data_file, reference
from meshlab.model.timeline import Event
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.data_loss import DataLoss
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Effect
from meshlab.provision.run import remote_runs
from meshlab.provision.run.billing import Billing, Charge
from meshlab.provision.run.status import RunStatus
from meshlab.provision.state.approval import NotApproved, format_approval_phrase
from meshlab.provision.state.records import Outcome
from meshlab.views.panels.bringup import BringUpPanel
from meshlab.views.panels.components.gate import NotYet
from meshlab.views.panels.components.step_preview import StepImpacts, render_step_preview
from meshlab.views.panels.components.steps import STEP_SYMBOLS
from meshlab.views.panels.failures import FailurePanel
from meshlab.views.panels.fault_injection import BreakPanel
from meshlab.views.panels.incident import IncidentPanel
from meshlab.views.panels.scenarios import ScenarioPanel
from support.clock import WAIT_TIMEOUT_S, until
from support.provision.crash_points import get_fake_runner


@pytest.fixture(scope="module")
def cluster() -> Topology:
    return reference()


@pytest.fixture
def fake_cloud(tmp_path: Path) -> FakeCloud:
    return FakeCloud(tmp_path / "world")


@pytest.fixture
def target(tmp_path: Path) -> Target:
    return make_fast_target(tmp_path / "state")


@pytest.fixture
def bound_target(target: Target, monkeypatch: pytest.MonkeyPatch) -> Target:
    """A target with the user's clients. Its runs execute in a thread of the test, and are polled often."""
    for name in (
        "views.panels.bringup.POLL_S",
        "views.panels.bringup.IDLE_POLL_S",
        "provision.run.attach.POLL_S",
    ):
        monkeypatch.setattr(f"meshlab.{name}", 0.05)
    monkeypatch.setattr("meshlab.provision.run.executor.HOLD_POLL_S", 0.05)
    return replace(target, clients=Clients())


@pytest.fixture(autouse=True)
def isolated_widgets(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Clear any pre-approval, and close all widgets after the test."""
    monkeypatch.delenv("MESHLAB_APPROVE", raising=False)
    yield
    Widget.close_all()


@pytest.fixture(scope="module", autouse=True)
def drawing_finished() -> Iterator[None]:
    """A daemon thread that is inside matplotlib when Python exits aborts the process."""
    yield
    for thread in threading.enumerate():
        if thread.name == "meshlab-later":
            thread.join(WAIT_TIMEOUT_S)


def make_panel(plan: Plan, cluster: Topology, target: Target) -> BringUpPanel:
    return BringUpPanel(plan, cluster, target, dict, runner=get_fake_runner())


def run_to_completion(panel: BringUpPanel, monkeypatch: pytest.MonkeyPatch) -> BringUpPanel:
    """Pre-approve the plan and wait for the run to finish."""
    monkeypatch.setenv("MESHLAB_APPROVE", "embedded")
    panel.result(WAIT_TIMEOUT_S)
    return panel


def get_enabled_buttons(panel: BringUpPanel) -> set[str]:
    buttons = (panel._next, panel._run_to, panel._run_all, panel._pause, panel._abort)
    return {button.description for button in buttons if not button.disabled}


def wait_for_pause(panel: BringUpPanel, before: str) -> list[str]:
    """Wait until the panel shows a pause before a step, and return the steps that have started."""
    until(
        lambda: f"Next: Make {before}" in panel._status.value and not panel._run_all.disabled,
        f"a pause before {before}",
    )
    return [name for name, state in panel.steps.items() if state != "waiting"]


def test_buttons_pause_before_irreversible_steps(
    fake_cloud: FakeCloud, cluster: Topology, target: Target
) -> None:
    kinds = {"a": "named", "b": "named", "c": "named", "d": "slow", "e": "named", "f": "once", "g": "once"}
    plan = make_plan(
        *(make_step(fake_cloud.path, name, kind, *["d"] * (name == "e")) for name, kind in kinds.items())
    )
    panel = make_panel(plan, cluster, target)
    observer = make_panel(plan, cluster, target)
    panel.widget()
    observer.widget()
    assert panel._steps.irreversible == ["f", "g"]
    for button in (panel._next, panel._run_to, panel._run_all):
        button.click()
        assert panel.run is None
    panel._approval_input.value = format_approval_phrase(plan)
    panel._next.click()
    try:
        assert wait_for_pause(panel, "b") == ["a"] and panel._steps.chosen == "b"
        panel._steps.chosen = "a"
        assert get_enabled_buttons(panel) == {"Next step", "Run all", "Abort"}
        panel._steps.chosen = "c"
        panel._run_to.click()
        assert wait_for_pause(panel, "d") == wait_for_pause(observer, "d") == list("abc")

        panel._run_all.click()
        until(lambda: panel.steps["d"] == "working", "the slow step")
        assert get_enabled_buttons(panel) == {"Pause", "Abort"}
        panel._pause.click()
        panel._run_all.click()  # disabled, so it must not cancel the pause
        (fake_cloud.path / "gate").touch()
        assert wait_for_pause(panel, "e") == list("abcd")

        for irreversible in "fg":
            panel._run_all.click()
            assert irreversible not in wait_for_pause(panel, irreversible)
            assert "status warning" in panel._status.value and fake_cloud.count_creations(irreversible) == 0
        panel._next.click()
        panel._follower.join(WAIT_TIMEOUT_S)
        assert panel.result().outcome is Outcome.DONE
    finally:
        panel.abort()
    assert {line.count("Make a") for line in panel.log_html().split("<p>")} == {0, 1}
    assert "Make a" not in panel.log_html("a")


def test_pause_shows_the_warning_and_one_cost_line(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_plan(make_step(fake_cloud.path, "a", "named"), make_step(fake_cloud.path, "b", "once", "a"))
    panel = make_panel(plan, cluster, target)
    panel.widget()
    panel._approval_input.value = format_approval_phrase(plan)
    panel._run_all.click()
    try:
        wait_for_pause(panel, "b")
        charges = tuple(Charge(f"aws/{i}", f"instance {i}", f"i-{i}", 10.0, True, "") for i in range(15))
        monkeypatch.setattr(RunStatus, "billing", property(lambda _: Billing(charges, False, "destroy it")))
        panel._show_status()
        visible, collapsed = panel._status.value.split("</summary>", 1)
    finally:
        panel.abort()
    assert "cannot be undone" in visible and "150 USD" in visible and "instance" not in visible
    assert collapsed.count("instance") == len(charges)


def test_approval_shows_target_account_and_mode(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_plan(
        make_step(fake_cloud.path, "vpc", "named"), name="<i>", mode="omni", actions={"vpc": Action.CREATE}
    )

    def get_destination_html(where: Target) -> str:
        panel = make_panel(plan, cluster, where)
        panel.widget()
        assert panel.settle()
        return panel._destination.value

    def denied(_: AwsSession) -> CallerIdentity:
        raise AwsError(ErrorKind.DENIED, "ExpiredToken", "the token has expired")

    monkeypatch.setattr(AwsSession, "identity", lambda _: CallerIdentity("210987654321", "arn", False))
    real = get_destination_html(replace(target, name="prod", real=True))
    assert all(text in real for text in ("meshlab-target real", "prod", "210987654321", "omni", "&lt;i&gt;"))
    monkeypatch.setattr(AwsSession, "identity", denied)
    emulated = get_destination_html(target)
    assert "unknown" in emulated and "ExpiredToken" in emulated and "real" not in emulated


def test_wrong_approval_phrase_starts_nothing(
    fake_cloud: FakeCloud, cluster: Topology, target: Target
) -> None:
    panel = make_panel(make_small_plan(fake_cloud.path), cluster, target)
    with pytest.raises(NotApproved, match="type exactly: apply"):
        panel.apply("apply")
    assert panel.run is None
    assert fake_cloud.log() == []


def test_wrong_approval_phrase_shows_alert(fake_cloud: FakeCloud, cluster: Topology, target: Target) -> None:
    panel = make_panel(make_small_plan(fake_cloud.path), cluster, target)
    panel.widget()
    panel._approval_input.value = "yes"
    panel._run_all.click()
    assert "type exactly" in panel._status.value
    assert 'role="alert"' in panel._status.value
    panel._approval_input.value = format_approval_phrase(panel.plan)
    assert "Ready to run" in panel._prompt.value and "alert" not in panel._status.value
    assert fake_cloud.log() == []


def test_the_whole_phrase_is_shown_and_accepted(
    fake_cloud: FakeCloud, cluster: Topology, bound_target: Target
) -> None:
    loss = DataLoss("a", "worker-3", "tron:last-copy", "chain data")
    plan = make_plan(make_step(fake_cloud.path, "a", "named"), losses=(loss,))
    phrase = f"apply {plan.short} wipe tron:last-copy"
    panel = make_panel(plan, cluster, bound_target)
    panel.widget()
    panel._run_all.click()
    with pytest.raises(NotYet, match=phrase):
        panel.result()
    assert all(phrase in text for text in (panel._prompt.value, panel._status.value))
    assert ClusterPlan(plan, cluster, bound_target).title.endswith(phrase)
    panel._approval_input.value = phrase
    panel._run_all.click()
    try:
        assert wait_for_pause(panel, "a") == [] and "It erases the last copy" in panel._status.value
    finally:
        panel.abort()


def test_unchanged_steps_are_folded_and_passed_over(
    fake_cloud: FakeCloud, cluster: Topology, bound_target: Target
) -> None:
    steps = [make_step(fake_cloud.path, name, "named") for name in "abcd"]
    plan = make_plan(*steps, actions=dict(zip("abcd", [Action.UNCHANGED, Action.CREATE] * 2, strict=True)))
    panel = make_panel(plan, cluster, bound_target)
    panel.widget()
    assert [name for name, _ in panel._steps.titles] == ["b", "d"] and panel._steps.chosen == "b"
    panel._show_unchanged.value = True
    assert len(panel._steps.titles) == 4
    panel._approval_input.value = format_approval_phrase(plan)
    panel._next.click()
    try:
        assert wait_for_pause(panel, "d") == ["a", "b"]
    finally:
        panel.abort()


def test_correct_approval_phrase_runs_all_steps(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_small_plan(fake_cloud.path)
    panel = make_panel(plan, cluster, target)
    panel.widget()
    panel._approval_input.value = format_approval_phrase(plan)
    panel._run_all.click()
    run_to_completion(panel, monkeypatch)
    panel._follower.join(WAIT_TIMEOUT_S)
    assert set(panel.steps.values()) == {"done"}
    assert panel._bar.value == panel._bar.max == len(plan)
    assert panel._status.value.count("Done; 4 of 4 steps") == 1
    assert f"{STEP_SYMBOLS['done']} done" in panel.html() and "pending" not in panel.html()
    assert "<img" in panel.html()
    assert panel._steps.states == panel.steps
    assert panel._approval_input.value == "" and "type:" not in panel._prompt.value
    assert get_enabled_buttons(panel) == set()


def test_rerunning_cell_attaches_without_changes(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_small_plan(fake_cloud.path)
    run_to_completion(make_panel(plan, cluster, target), monkeypatch)
    before = fake_cloud.log()
    reopened = make_panel(plan, cluster, target)
    assert reopened.outcome is Outcome.DONE
    assert reopened.result().plan == plan
    assert fake_cloud.log() == before


def test_new_panel_shows_completed_run_or_drift(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_small_plan(fake_cloud.path)
    run_to_completion(make_panel(plan, cluster, target), monkeypatch)
    empty_plan = make_plan(*plan.steps, serial=1, actions={s.id: "unchanged" for s in plan})
    reopened = make_panel(empty_plan, cluster, target)
    assert (reopened.plan, reopened.outcome) == (plan, Outcome.DONE)
    monkeypatch.delenv("MESHLAB_APPROVE")
    unseen = make_plan(*plan.steps, serial=1, actions={**empty_plan.actions, "gateway": Action.UNREACHABLE})
    with pytest.raises(NotYet, match=f"but “{plan['gateway'].title}” could not be verified. Run all"):
        make_panel(unseen, cluster, target).result()
    edited = cluster.with_component(replace(cluster.workload("tron"), image="tron:2"))
    assert "An earlier run" not in make_panel(unseen, edited, target).status()


def test_interrupted_run_needs_explicit_resume(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_TEST_KILL", "after-effect:gateway")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))
    plan = make_small_plan(fake_cloud.path)
    first = make_panel(plan, cluster, target)
    first.apply(format_approval_phrase(plan))
    first.run.wait()
    before = fake_cloud.log()

    reopened = make_panel(plan, cluster, target)
    reopened.widget()
    assert "Interrupted" in reopened.status()
    with pytest.raises(NotYet, match="interrupted"):
        reopened.result()
    assert fake_cloud.log() == before
    assert not reopened._run_all.disabled

    reopened._run_all.click()
    run_to_completion(reopened, monkeypatch)
    assert fake_cloud.count_creations("gateway") == 1


def test_pause_persists_across_panels(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_plan(
        make_step(fake_cloud.path, "one", "slow"), make_step(fake_cloud.path, "two", "named", "one")
    )
    panel = make_panel(plan, cluster, target)
    panel.apply(format_approval_phrase(plan))
    panel.pause()
    (fake_cloud.path / "gate").touch()
    other = make_panel(plan, cluster, target)

    def is_paused() -> bool:
        other._wait_for_run(0)
        return other.outcome is Outcome.HELD

    until(is_paused, "the hold to be heard of")
    assert fake_cloud.count_creations("two") == 0
    other.resume()
    run_to_completion(other, monkeypatch)
    assert fake_cloud.count_creations("two") == 1


def test_waiting_run_shows_eta_aborts_and_resumes(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_plan(
        make_step(fake_cloud.path, "one", "slow"), make_step(fake_cloud.path, "two", "named", "one")
    )
    panel = make_panel(plan, cluster, target)
    panel.widget()
    panel.apply(format_approval_phrase(plan))
    until(lambda: "the gate is shut" in panel._step_log.value, "the chosen step's own log")
    assert "the gate is shut" not in panel.log_html("two") and "about 2 s left" in panel.status()
    panel._abort.click()
    assert panel.run is not None and not panel.run.alive and fake_cloud.count_creations("two") == 0
    until(lambda: panel._abort.disabled and not panel._run_all.disabled, "Run all")
    (fake_cloud.path / "gate").touch()
    panel.resume()
    run_to_completion(panel, monkeypatch)


def test_diagram_shows_only_the_states_that_were_read(
    fake_cloud: FakeCloud, cluster: Topology, bound_target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    live = {"worker-1": State.UP, "worker-2": State.DOWN}
    reboot = make_step(fake_cloud.path, "one", "slow", effects=(Effect("worker-1", during=State.BOOTING),))
    plan = make_plan(reboot, purpose="maintenance")
    panel = BringUpPanel(plan, cluster, bound_target, live.copy, runner=get_fake_runner())

    def read_shown() -> dict[str, str]:
        assert panel.settle()
        return {name: text.split()[1] for name, text in panel.diagram.scene["states"].items()}

    panel.widget()
    assert read_shown() == live and "Make one" in str(panel.diagram.scene["verdict"])
    panel.apply(format_approval_phrase(plan))
    until(lambda: read_shown() == {"worker-2": "down"}, "the rebooting machine to lose its colour")
    live["worker-1"] = State.DEGRADED
    (fake_cloud.path / "gate").touch()
    run_to_completion(panel, monkeypatch)
    assert read_shown() == live


def test_pause_command_is_shown_only_during_run(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_plan(
        make_step(fake_cloud.path, "one", "slow"), make_step(fake_cloud.path, "two", "named", "one")
    )
    panel = make_panel(plan, cluster, target)
    assert panel.hold_command() == "" and "meshlab pause" not in panel.advice()
    panel.apply(format_approval_phrase(plan))
    assert panel.hold_command() == f"meshlab pause {cluster.origin}"
    assert panel.hold_command() in panel.advice()
    (fake_cloud.path / "gate").touch()
    run_to_completion(panel, monkeypatch)
    assert panel.hold_command() == ""


def test_panels_provide_reconnect_advice(fake_cloud: FakeCloud, cluster: Topology, target: Target) -> None:
    """A lost connection needs a reload; a restarted kernel needs the cells above to be rerun."""
    for panel in (FailurePanel(cluster), make_panel(make_small_plan(fake_cloud.path), cluster, target)):
        assert "Reload the page" in panel.advice() and "Run All Above" in panel.advice()


def test_approval_prompt_stays_until_approved(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_small_plan(fake_cloud.path)
    panel = make_panel(plan, cluster, target)
    panel.widget()
    panel._approval_input.value = "yes"
    panel._run_all.click()
    assert f"To approve this plan, type: <code>{format_approval_phrase(plan)}</code>" in panel._prompt.value
    panel._approval_input.value = format_approval_phrase(plan)
    panel._run_all.click()
    assert panel._approval_input.value == "" and "type exactly" not in panel._status.value
    assert f"Approved: <code>{format_approval_phrase(plan)}</code>" in panel._prompt.value
    run_to_completion(panel, monkeypatch)


def test_status_is_below_buttons(fake_cloud: FakeCloud, cluster: Topology, target: Target) -> None:
    panel = make_panel(make_small_plan(fake_cloud.path), cluster, target)
    children = list(panel.widget().children[1].children[0].children)
    controls = next(k for k, child in enumerate(children) if panel._pause in getattr(child, "children", ()))
    assert controls < children.index(panel._status)


def test_selecting_step_shows_preview(fake_cloud: FakeCloud, cluster: Topology, target: Target) -> None:
    plan = make_small_plan(fake_cloud.path)
    panel = make_panel(plan, cluster, target)
    panel.widget()
    for plan_step in plan:
        panel._steps.chosen = plan_step.id
        assert plan_step.id in panel._preview.value


def test_machine_preview_includes_inherited_settings(cluster: Topology, target: Target) -> None:
    plan = plan_bringup(cluster, target, "direct", compare_live=False)
    machine = cluster.control_plane[0]
    markup = render_step_preview(plan, plan[f"aws/{machine.name}"], StepImpacts(plan, cluster), cluster)
    for expected in ("type: m6i.", f"Talos version: {cluster.versions.talos}", f"address: {machine.address}"):
        assert expected in markup
    assert "disk, GiB: " in markup
    assert markup.index("Cost") < markup.index("Components affected")


def test_result_raises_before_approval(fake_cloud: FakeCloud, cluster: Topology, target: Target) -> None:
    plan = make_small_plan(fake_cloud.path)
    with pytest.raises(NotYet, match=f"type `{format_approval_phrase(plan)}`"):
        make_panel(plan, cluster, target).result()


def test_preapproval_is_ignored_for_real_target(
    fake_cloud: FakeCloud, cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_APPROVE", "live")
    real = Target(name="live", directory=tmp_path / "live")
    with pytest.raises(NotYet):
        make_panel(make_small_plan(fake_cloud.path), cluster, real).result()
    assert fake_cloud.log() == []


def test_failed_step_is_reported_without_secrets(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_plan(make_step(fake_cloud.path, "vpc", "secret"))
    panel = make_panel(plan, cluster, target)
    panel.widget()
    panel.apply(format_approval_phrase(plan))
    panel.run.wait()
    until(lambda: 'role="alert"' in panel._status.value, "the alert")
    assert panel.steps["vpc"] in ("failed", "needs-you")
    state = repr([w.get_state() for w in Widget._instances.values()] if hasattr(Widget, "_instances") else "")
    shown = state + panel.log_html() + panel.status() + panel.advice() + repr(panel)
    assert CANARY not in shown


def test_failed_panel_follows_other_operator(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    shown: list[str] = []

    def following(*_: object) -> Iterator[str]:
        for done in (1, 2):
            yield f"ana@laptop works on this cluster: Upgrade Talos ({done} of 2 steps)"
            shown.append(panel._status.value)

    monkeypatch.setattr(remote_runs, "describe_remote_run", lambda *_: "ana@laptop")
    monkeypatch.setattr(remote_runs, "follow_remote_run", following)
    plan = make_plan(make_step(fake_cloud.path, "vpc", "secret"))
    panel = make_panel(plan, cluster, target)
    panel.widget()
    panel.apply(format_approval_phrase(plan))

    until(lambda: len(shown) == 2, "both words of the other")
    assert "(1 of 2 steps)" in shown[0] and "(2 of 2 steps)" in shown[1]


def test_preview_shows_simulated_impact(fake_cloud: FakeCloud, cluster: Topology) -> None:
    steps = [
        make_step(fake_cloud.path, name, "named", effects=(Effect(name, after=State.UP),))
        for name in ("master-1", "master-2", "master-3")
    ]
    plan = make_plan(*steps)
    consequences = StepImpacts(plan, cluster)
    assert consequences.predict_after(plan["master-1"]) == (("mesh", State.DOWN, State.UP),)
    changed = {name: (old, new) for name, old, new in consequences.predict_after(plan["master-2"])}
    assert changed["etcd"][0] is State.NO_QUORUM and changed["etcd"][1].serving
    html = render_step_preview(plan, plan["master-2"], consequences, cluster)
    assert "etcd: ✖ no-quorum" in html


def test_reboot_preview_shows_temporary_outage(fake_cloud: FakeCloud, cluster: Topology) -> None:
    reboot = make_step(
        fake_cloud.path, "reboot", "named", effects=(Effect("worker-3", during=State.BOOTING),)
    )
    plan = make_plan(reboot, purpose="maintenance")
    consequences = StepImpacts(plan, cluster)
    (change,) = [c for c in consequences.predict_during(reboot) if c[0] == "tron"]
    assert change[1] is State.UP and not change[2].serving
    assert consequences.predict_after(reboot) == ()


def test_rolling_reboot_preview_keeps_quorum(fake_cloud: FakeCloud, cluster: Topology) -> None:
    effects = tuple(Effect(machine.name, during=State.BOOTING) for machine in cluster.control_plane)
    request_step = make_step(
        fake_cloud.path, "asked", "named", effects=effects, until="followed", caution="mind the gap"
    )
    plan = make_plan(
        request_step, make_step(fake_cloud.path, "followed", "named", "asked"), purpose="maintenance"
    )
    consequences = StepImpacts(plan, cluster)
    assert State.NO_QUORUM not in {new for _, _, new in consequences.predict_during(request_step)}
    assert "mind the gap" in render_step_preview(plan, request_step, consequences, cluster)


def test_preview_escapes_step_text(fake_cloud: FakeCloud, cluster: Topology) -> None:
    plan = make_plan(make_step(fake_cloud.path, "vpc", "named", why="<script>x</script>"))
    assert "<script>" not in render_step_preview(plan, plan["vpc"], StepImpacts(plan, cluster), cluster)


def test_slider_shows_states_at_selected_time(cluster: Topology) -> None:
    lane = IntervalBuilder("etcd")
    lane.set_state(10.0, State.NO_LEADER, "master-1 is silent")
    lane.set_state(12.0, State.DEGRADED, "master-2 leads")
    observed = Timeline("observed", 60.0, (*lane.build(60.0), Interval("master-1", State.UP, 0, 60)))
    panel = IncidentPanel(cluster, observed)
    panel.widget()
    assert "● up" in panel._table.value
    panel.diagram.time = 11.0
    assert "◇ no-leader" in panel._table.value and "master-1 is silent" in panel._table.value
    assert ("12 s: etcd degraded", 12.0) in panel.list_state_changes()
    assert panel.diagram.scene["description"] == panel.describe() == "At 11 s: etcd ◇ no-leader"


def test_long_events_are_truncated_in_caption(cluster: Topology) -> None:
    lines = tuple(Event(10.0, "master-1", "apply request took too long, " + "key " * 40) for _ in range(5))
    observed = Timeline("observed", 60.0, (Interval("master-1", State.UP, 0, 60),), lines)
    (caption,) = re.findall("<caption[^>]*>(.*)</caption>", IncidentPanel(cluster, observed).table(10.0))
    assert caption.startswith("At 10 s: apply request took too long") and caption.endswith("…; 3 more")
    assert len(caption) < 150


def test_slider_dropdown_and_cursor_stay_in_step(cluster: Topology) -> None:
    lane = IntervalBuilder("etcd")
    lane.set_state(10.0, State.NO_LEADER)
    panel = IncidentPanel(cluster, Timeline("observed", 60.0, tuple(lane.build(60.0))), note="<b>differs</b>")
    panel.widget()
    panel._jump.value = 10.0
    assert (panel.time, panel.diagram.time) == (10.0, 10.0)
    panel.diagram.time = 12.5
    assert (panel.time, panel._jump.value) == (12.5, None)
    positions = [
        re.search(r"left:([\d.]+)%", line)
        for line in (panel._cursor.value, panel._timeline_image.render_cursor(12.0))
    ]
    assert all(positions) and float(positions[0].group(1)) > float(positions[1].group(1))
    assert "&lt;b&gt;differs" in panel.html()


def test_scenario_diagram_follows_the_selection(cluster: Topology) -> None:
    files = {name: data_file(f"scenarios/{name}.yaml") for name in ("lose-zone", "lose-master")}
    panel = ScenarioPanel(cluster, files, "lose-zone", replicates=2)
    panel.widget()
    assert "down" in panel.diagram.scene["states"]["us-east-1a"]
    panel.choose("lose-master")
    assert "down" not in panel.diagram.scene["states"].get("us-east-1a", "")
    assert panel.diagram.horizon == panel.prediction.horizon


def test_scenario_selection_is_reproducible(cluster: Topology) -> None:
    files = {name: data_file(f"scenarios/{name}.yaml") for name in ("lose-zone", "lose-master")}
    panel = ScenarioPanel(cluster, files, "lose-zone", replicates=2)
    panel.choose("lose-master")
    first = panel.table()
    panel.choose("lose-zone")
    assert panel.table() != first
    panel.choose("lose-master")
    assert panel.table() == first
    assert "lose-master: 2 replicates" in first


def test_fault_injection_refuses_real_target(cluster: Topology, tmp_path: Path) -> None:
    with pytest.raises(MeshlabError, match="real"):
        BreakPanel(cluster, Target(name="live", directory=tmp_path), tmp_path / "incident")


def test_result_without_recording_gives_instructions(
    cluster: Topology, target: Target, tmp_path: Path
) -> None:
    panel = BreakPanel(cluster, target, tmp_path / "incident")
    with pytest.raises(NotYet, match="press `Record and power off master-1`"):
        panel.result()


def write_incident(folder: Path) -> bytes:
    """Save a small incident and return the contents of its metadata file."""
    lane = IntervalBuilder("etcd")
    lane.set_state(10.0, State.NO_LEADER, "master-1 is silent")
    lane.set_state(12.0, State.UP, "master-2 leads")
    Incident("small", reference(), Timeline("observed", 60.0, tuple(lane.build(60.0)))).save(folder)
    return (folder / HEADER_FILE).read_bytes()


@pytest.fixture
def without_traffic(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(BreakPanel, "_replace_traffic", lambda *_: {})


@pytest.mark.usefixtures("without_traffic")
def test_new_recording_does_not_overwrite_previous(
    cluster: Topology, target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = tmp_path / "incident"
    before = write_incident(first)
    watched: list[Path] = []

    def watch(topology: Topology, target: Target, folder: Path, **_: object) -> None:
        watched.append(folder)
        write_incident(folder)

    monkeypatch.setattr("meshlab.incident.watch.watch", watch)
    panel = BreakPanel(cluster, target, first)
    assert panel.recorded and panel.result() == first
    panel.widget()
    assert "another in incident-2" in panel._status.value
    for count in (2, 3):
        panel._button.click()
        if panel._worker is not None:
            panel._worker.join(WAIT_TIMEOUT_S)
        assert watched[-1] == panel.result() == tmp_path / f"incident-{count}"
    assert (first / HEADER_FILE).read_bytes() == before


def test_a_killed_recording_is_not_the_result(cluster: Topology, target: Target, tmp_path: Path) -> None:
    folder = tmp_path / "incident"
    folder.mkdir()
    begin_recording(folder, cluster, "incident", {})
    (folder / SAMPLES_FILE).touch()
    panel = BreakPanel(cluster, target, folder)
    assert "was interrupted" in panel.status() and "no incident recorded yet" in panel.html()
    with pytest.raises(NotYet, match="press `Record and power off master-1`"):
        panel.result()
    write_incident(tmp_path / "incident-2")
    assert panel.result().name == "incident-2" and "was interrupted" not in panel.status()


def test_the_cells_of_a_runbook_can_be_repeated(
    cluster: Topology, target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    panel = BreakPanel(cluster, target, tmp_path / "incident", "worker-1", seconds=0)
    emulator = {"faults": [{"text": "worker-1 lost power", "components": ["worker-1"]}], "replaced": []}

    def replace_hardware(body: dict[str, object]) -> None:
        emulator["faults"].clear()
        emulator["replaced"].append(body["component"])

    monkeypatch.setattr(panel, "_call", lambda _: emulator)
    monkeypatch.setattr(panel, "_post_fault", replace_hardware)
    with pytest.raises(NotYet, match="worker-1 lost power: press `Heal`"):
        panel.require_no_fault()
    for _ in range(2):
        panel.require_fault()
        panel.replace_hardware()
    panel.require_no_fault()
    assert emulator["replaced"] == ["worker-1"]


def test_heal_reports_result(
    cluster: Topology, target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    panel = BreakPanel(cluster, target, tmp_path / "incident")
    requests: list[dict[str, object]] = []

    def fault(body: dict[str, object]) -> str:
        requests.append(body)
        return "healed: master-1 lost power"

    monkeypatch.setattr(panel, "_post_fault", fault)
    panel.widget()
    heal = panel._container.children[1].children[2]
    heal.click()
    assert requests == [{"fault": "heal"}]
    assert "● healed: master-1 lost power" in panel._status.value
    assert "sealed" in panel._status.value and "meshlab drift" in panel._status.value


@pytest.mark.usefixtures("without_traffic")
def test_link_partition_can_be_injected(
    cluster: Topology, target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    panel = BreakPanel(cluster, target, tmp_path / "incident", baseline_s=1.0)
    panel.widget()
    panel._choice.value = next(
        option for option in panel.fault_options if option.button_label == "cut us-east-1 - dc-1"
    )
    assert panel._button.description == "Record and cut us-east-1 - dc-1"
    injected: list[dict[str, object]] = []
    monkeypatch.setattr(panel, "_post_fault", lambda body: injected.append(body) or "cut")

    def watch(topology: Topology, target: Target, folder: Path, *, progress: Any, **_: object) -> None:
        for now in (0.5, 1.5, 2.5):
            progress(now, 3.0, "")
        write_incident(folder)

    monkeypatch.setattr("meshlab.incident.watch.watch", watch)
    panel.start()
    if panel._worker is not None:
        panel._worker.join(WAIT_TIMEOUT_S)
    assert injected == [{"fault": "partition", "a": "us-east-1", "b": "dc-1"}]


@pytest.mark.usefixtures("without_traffic")
def test_fault_is_injected_after_baseline_period(
    cluster: Topology, target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    panel = BreakPanel(cluster, target, tmp_path / "incident")
    injected = []
    monkeypatch.setattr(panel, "_post_fault", lambda body: injected.append(panel._elapsed_s))

    def watch(*_: object, baseline_s: float, progress: Any, **__: object) -> None:
        assert baseline_s == panel.baseline_s
        with pytest.raises(MeshlabError, match="heal the cluster when it has finished"):
            panel.heal()
        for now in (*range(int(baseline_s)), *range(75)):
            progress(float(now), 75.0, "")

    monkeypatch.setattr("meshlab.incident.watch.watch", watch)
    panel.record()
    assert injected == [panel.baseline_s]


def test_panels_have_static_html_fallback(
    fake_cloud: FakeCloud, cluster: Topology, target: Target, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = run_to_completion(make_panel(make_small_plan(fake_cloud.path), cluster, target), monkeypatch)
    assert run._repr_mimebundle_()["text/html"].count("● done") == 4
    write_incident(tmp_path / "incident")
    observed = Timeline.from_dict(json.loads((tmp_path / "incident" / "timeline.json").read_text()))
    broken = BreakPanel(cluster, target, tmp_path / "incident")._repr_mimebundle_()["text/html"]
    assert 'alt="Timeline of observed states" src="data:image/png;base64,' in broken
    markup = IncidentPanel(cluster, observed)._repr_mimebundle_()["text/html"]
    assert "<img" in markup and "◇ no-leader" in markup and "master-1 is silent" in markup


def test_not_yet_renders_as_single_line() -> None:
    assert NotYet("press Apply")._render_traceback_() == ["○ press Apply"]


def test_step_symbols_are_unique() -> None:
    assert len(set(STEP_SYMBOLS.values())) == len(STEP_SYMBOLS)
