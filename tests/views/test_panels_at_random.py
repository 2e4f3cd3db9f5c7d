"""Whatever the user does, the run panel says what the journal has, and the drill's panel what the emulator has.

Two panels stand for two tabs. Reattaching replaces one of them, as a restarted kernel does.
"""

from __future__ import annotations

import queue
import random
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from ipywidgets import Widget

from fakes.fake_operations import FakeCloud, make_fast_target, make_plan, make_step
from meshlab.emulate.control import SupervisorClient
from meshlab.incident.record import HEADER_FILE
from meshlab.live.target import Target
from meshlab.model.spec import reference
from meshlab.provision.run.attach import RunHandle
from meshlab.provision.run.status import RunStatus
from meshlab.provision.state.approval import format_approval_phrase
from meshlab.views.panels import bringup, fault_injection
from meshlab.views.panels.bringup import BringUpPanel
from meshlab.views.panels.components.diagram import Diagram
from meshlab.views.panels.fault_injection import BreakPanel
from support.clock import WAIT_TIMEOUT_S, until
from support.provision.crash_points import get_fake_runner

SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(1, 12))]
STEP_KINDS = {"a": "once", "b": "named", "c": "named", "d": "once", "e": "once", "f": "named"}
HEADLINES = {"paused": "Paused", "done": "Done"}


@pytest.fixture
def target(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Target]:
    monkeypatch.delenv("MESHLAB_APPROVE", raising=False)
    for module, name in ((bringup, "POLL_S"), (bringup, "IDLE_POLL_S"), (fault_injection, "POLL_S")):
        monkeypatch.setattr(module, name, 0.05)
    monkeypatch.setattr(bringup, "DOUBLE_CLICK_S", 0.3)
    monkeypatch.setattr(Diagram, "show", lambda *_, **__: None)  # Drawing takes most of the time.
    yield make_fast_target(tmp_path / "state")
    Widget.close_all()


def close(panel: BringUpPanel | BreakPanel) -> None:
    panel._heartbeat.close()


def shows_run(panel: BringUpPanel, status: RunStatus | None) -> bool:
    text = re.sub("<[^>]*>", "", panel._status.value)
    if status is None:
        return text.startswith("Not started") and set(panel._steps.states.values()) == {"waiting"}
    return (
        text.startswith(HEADLINES[status.state])
        and f"; {status.progress_label} steps" in text
        and ("before an irreversible step" in text) == (status.pause_reason == "irreversible")
        and "✖" not in text
        and panel._steps.states == status.steps
        and panel._bar.value == len(status.completed_steps)
        and panel._run_all.disabled == (status.state == "done")
    )


def test_the_steps_catch_up_if_a_run_ends_between_the_panels_two_reads(
    tmp_path: Path, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = make_plan(make_step(FakeCloud(tmp_path / "world").path, "a", "named"))
    panel = BringUpPanel(plan, reference(), target, dict, runner=get_fake_runner())
    panel.widget()
    panel._approval_input.value = format_approval_phrase(plan)
    read_status = RunHandle.read_status

    def read_earlier_status(handle: RunHandle) -> RunStatus:
        return replace(read_status(handle), steps={"a": "working"})

    with monkeypatch.context() as patch:
        patch.setattr(RunHandle, "read_status", read_earlier_status)
        panel._run_all.click()
        until(lambda: panel.status().startswith("Done"), "the run to end")
        panel._follow()
        assert panel._steps.states == {"a": "working"}

    panel._follow()

    assert panel._steps.states == {"a": "done"}
    close(panel)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_run_panel_says_what_the_journal_has(tmp_path: Path, target: Target, seed: int) -> None:
    rng, cloud, topology = random.Random(seed), FakeCloud(tmp_path / "world"), reference()
    plan = make_plan(*(make_step(cloud.path, name, kind) for name, kind in STEP_KINDS.items()))
    phrase, handle = format_approval_phrase(plan), RunHandle(plan, topology, target)

    def open_panel() -> BringUpPanel:
        panel = BringUpPanel(plan, topology, target, dict, runner=get_fake_runner())
        panel.widget()
        return panel

    def read_status() -> RunStatus | None:
        return handle.read_status() if handle.started else None

    def is_shown() -> bool:
        status = read_status()
        is_stopped = status is None or status.state in HEADLINES
        return is_stopped and all(shows_run(panel, status) for panel in panels)

    def settle() -> RunStatus | None:
        until(is_shown, "both panels to show the stopped run", pause_s=0.1)
        return read_status()

    panels = [open_panel(), open_panel()]
    status = settle()
    try:
        while status is None or status.open:
            index = rng.randrange(2)
            panel, was_approved = panels[index], status is not None
            typed, warning = panel._approval_input.value, "Continuing confirms it" in panel._status.value
            before = status.completed_steps if status else frozenset()
            confirmable = {next(name for name in STEP_KINDS if name not in before)}
            action = rng.choice(["type", "select", "reattach", "click", "click", "double click"])
            if action == "type" and not was_approved:
                panel._approval_input.value = rng.choice([phrase, phrase, phrase[:-1], "yes"])
                assert ("Ready to run" in panel._prompt.value) == (panel._approval_input.value == phrase)
                assert typed == panel._approval_input.value or "✖" not in panel._status.value
            elif action == "select":
                panel._steps.chosen = rng.choice(list(STEP_KINDS))
                assert f"Make {panel._steps.chosen}" in panel._preview.value
            elif action == "reattach":
                close(panel)
                panels[index] = open_panel()
            elif "click" in action:
                button = rng.choice([panel._next, panel._run_to, panel._run_all, panel._pause, panel._abort])
                for _ in action.split():
                    button.click()
            status = settle()
            assert was_approved or status is None or typed == phrase
            ran = status.completed_steps - before if status else set()
            # Only the step that the panel has warned of may run, or the first one, which Next step names.
            is_confirmed = warning or (not was_approved and "click" in action and button is panel._next)
            assert {name for name in ran if STEP_KINDS[name] == "once"} <= (
                confirmable if is_confirmed else set()
            )
    finally:
        panels[0].abort()
    assert [cloud.count_creations(name) for name in STEP_KINDS] == [1] * len(STEP_KINDS)


class FakeEmulator:
    """The control API of the emulator, and a recorder that moves on only when it is told to."""

    def __init__(self) -> None:
        self.faults: list[dict[str, Any]] = []
        self.injections = self.recordings = 0
        self.is_recording = False
        self.ticks: queue.Queue[float | None] = queue.Queue()

    def call(self, path: str, body: dict[str, Any] | None, timeout_s: float) -> dict[str, Any]:
        if body is None or path == "/traffic":
            return {"faults": list(self.faults), "replaced": []}
        if body["fault"] == "heal":
            self.faults.clear()
            return {"text": "healed"}
        self.injections += 1
        self.faults.append({"text": f"fault {self.injections}", "components": []})
        return self.faults[-1]

    def watch(self, _topology: object, _target: object, folder: Path, *, progress: Any, **_: object) -> None:
        assert not self.is_recording
        self.is_recording, self.recordings = True, self.recordings + 1
        while (now := self.ticks.get(timeout=WAIT_TIMEOUT_S)) is not None:
            progress(now, 75.0, "")
            self.ticks.task_done()
        folder.mkdir()
        (folder / HEADER_FILE).touch()
        self.is_recording = False
        self.ticks.task_done()

    def advance(self, now: float | None) -> None:
        """Move the recording to this second, or end it with None."""
        if self.is_recording:
            self.ticks.put(now)
            self.ticks.join()


@pytest.mark.parametrize("seed", SEEDS)
def test_the_drills_panel_says_what_the_emulator_has(
    tmp_path: Path, target: Target, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng, emulator, topology = random.Random(seed), FakeEmulator(), reference()
    monkeypatch.setattr(SupervisorClient, "load", lambda _: emulator)
    monkeypatch.setattr("meshlab.incident.watch.watch", emulator.watch)

    def open_panel() -> BreakPanel:
        panel = BreakPanel(topology, target, tmp_path / "drill", seconds=rng.choice([0.0, 75.0, 75.0]))
        panel.widget()
        return panel

    def shows_emulator(panel: BreakPanel) -> bool:
        text, faults = panel._status.value, [fault["text"] for fault in emulator.faults]
        return (
            re.findall(r"fault \d+", text) == faults
            and ("No fault is active" in text) == (not faults)
            and not (faults and "healed" in text)
            and ("▶" in text) == emulator.is_recording
            and panel._button.disabled == bool(faults or emulator.is_recording)
        )

    panels = [open_panel(), open_panel()]
    try:
        for _ in range(40):
            index = rng.randrange(2)
            panel, before = panels[index], emulator.injections + emulator.recordings
            action = rng.choice(["click", "double click", "select", "reattach", "advance", "heal elsewhere"])
            if "click" in action:
                button = rng.choice([panel._button, panel._button, panel._heal_button])
                for _ in action.split():
                    button.click()
            elif action == "select" and not panel._choice.disabled:
                panel._choice.value = rng.choice(panel.fault_options)
            elif action == "reattach":
                close(panel)
                panels[index] = open_panel()
            elif action == "advance":
                emulator.advance(rng.choice([1.0, 20.0, None]))
            elif action == "heal elsewhere":
                emulator.faults.clear()
            until(lambda: any(other.watching for other in panels) == emulator.is_recording, "the recorder")
            until(lambda: all(map(shows_emulator, panels)), "both panels to show the emulator")
            allowed = 1 if "click" in action or action == "advance" else 0
            assert emulator.injections + emulator.recordings - before <= allowed
    finally:
        emulator.advance(None)
    assert emulator.injections + emulator.recordings > 1
