"""The panel that previews a plan, takes its approval and steps through it.

The panel keeps no state of its own. It reads the run's journal, so a new panel attaches after a kernel restart.
"""

from __future__ import annotations

import shlex
import threading
import time
from collections.abc import Callable, Sequence
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.model import MeshlabError, State, Topology
from meshlab.provision.doctor.preflight import approve_more_wipes, preflight
from meshlab.provision.plan.phases import phases
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import summary
from meshlab.provision.run import others
from meshlab.provision.run.attach import RUNNER, Attached, attach, start_or_attach
from meshlab.provision.run.progress import status_label
from meshlab.provision.run.status import Standing
from meshlab.provision.run.stops import is_irreversible
from meshlab.provision.state.approval import approve, phrase, split_phrase
from meshlab.provision.state.records import Outcome, Record
from meshlab.provision.state.workspace import Workspace
from meshlab.views.panels.components.background import Later
from meshlab.views.panels.components.destination import aws_account, destination_html
from meshlab.views.panels.components.gate import NotYet, approved_beforehand
from meshlab.views.panels.components.lit import in_words, lit
from meshlab.views.panels.components.panel import ADVICE, Panel, in_turn, put
from meshlab.views.panels.components.run_words import (
    FAILURES,
    OVER,
    STANDS,
    log_html,
    next_lines,
    since_then,
    status_lines,
)
from meshlab.views.panels.components.step_preview import Consequences, preview_html
from meshlab.views.panels.components.steps import StepList, counted, steps_html
from meshlab.views.state_badges import sharp_html

if TYPE_CHECKING:
    import ipywidgets as widgets

    from meshlab.live.target import Target

POLL_S = 0.5
IDLE_POLL_S = 1.0
_ACTIVE = ("running", "pausing")


class BringUpPanel(Panel):
    """Controls for one run of a plan: Next step, Run to here, Run all, Pause and Abort.

    Creating the panel starts nothing. It attaches to the plan's run if there is one. If the plan has nothing left
    to do, it shows the run that did the work.

    Parameters
    ----------
    plan, topology, target
        The plan, the cluster it was made for, and where to apply it.
    runner
        The command that starts the runner process.
    skip_checks
        Ids of preflight checks whose failure only warns.
    """

    name = "meshlab-bringup-panel"

    def __init__(
        self,
        plan: Plan,
        topology: Topology,
        target: Target,
        *,
        runner: Sequence[str] = RUNNER,
        skip_checks: Sequence[str] = (),
    ) -> None:
        super().__init__()
        self.plan = plan
        self.topology = topology
        self.target = target
        self.run: Attached | None = None
        self._runner = tuple(runner)
        self._skip_checks = skip_checks
        self._warnings: list[str] = []
        self._workspace = Workspace.locate(target, plan.cluster)
        self._existed: set[Path] = set()
        self._done_before = self._last_done()
        self._attach()
        if self.run is None and plan.empty and self._done_before:
            self.run = attach(target, plan.cluster, self._done_before, runner=self._runner)
            self.plan = self.run.plan
        self._stand = {step.id: "waiting" for step in self.plan}
        self._records: list[Record] = []
        self._now: Standing | None = None
        self._rendered = -1
        self._stopped_at = ""
        self._lit: dict[str, State] = {}
        self._pictures: Later[dict[str, State], str] = Later(self._draw, self._show, self._turn)
        self._account: Later[Target, str] = Later(
            lambda destination: aws_account(self.plan, topology, destination),
            self._show_account,
            self._turn,
            lambda error: self._show_account(f"unknown ({type(error).__name__})"),
        )
        self._message = ""
        self._consequences = Consequences(self.plan, topology)
        self._follower: threading.Thread | None = None
        self._following = False
        self._wake = threading.Event()
        self._read()

    def _last_done(self) -> str | None:
        """Return the latest completed run of a plan with the same name since the cluster was last destroyed."""
        prefix = f"{self.plan.purpose}-{self.plan.life}-"
        with self._workspace.open_journal() as journal:
            done = [
                record.run
                for record in journal.runs()
                if record.outcome is Outcome.DONE and record.run.startswith(prefix)
            ]
        for run in reversed(done):
            path = self._workspace.run(run).plan
            if path.exists() and Plan.load(path).name == self.plan.name:
                return run
        return None

    def _attach(self) -> None:
        """Pick up the plan's run, which may have been started from another cell or a terminal."""
        if self.run is None:
            with self._workspace.open_journal() as journal:
                if journal.run(self.plan.run) is not None:
                    self.run = Attached(self.plan, self.topology, self.target, self._runner)

    def _start(self, typed: str, **stops: Any) -> None:
        approval = None
        if self.plan.changes:
            with self._workspace.open_journal() as journal:
                approval = approve(self.plan, typed, journal)
            checked = preflight(self.plan, self.topology, self.target, self._skip_checks)
            checked.require(approval.wipes)
            self._warnings = checked.warnings
        self.run = start_or_attach(
            self.plan, self.topology, self.target, approval, runner=self._runner, **stops
        )

    def _advance(self, proceed: Callable[[Attached], None], **stops: Any) -> None:
        """Continue the run, or start it with the typed approval. Either way it pauses before irreversible steps."""
        if self.run is None:
            self._start(self._typed.value, pause_before_irreversible=True, **stops)
        else:
            approve_more_wipes(self.plan, self.target, self._typed.value)
            self.run.pause_before_irreversible = True
            proceed(self.run)
        self._follow()

    def _run_to_selection(self) -> None:
        selected = self._steps.chosen
        self._advance(lambda run: run.run_to(selected), until=selected)

    @in_turn
    def apply(self, typed: str) -> None:
        """Approve the plan and start all of it. Unlike Run all, this does not pause before irreversible steps.

        Raises
        ------
        NotApproved
            `typed` is not this plan's approval phrase.
        PreflightFailed
            A preflight check failed.
        """
        if self.run is None:
            self._start(typed)
        self._follow()

    @in_turn
    def pause(self) -> None:
        """Let running steps finish and start no more. The pause survives a kernel restart."""
        if self.run is not None:
            self.run.pause()
            self._message = ""
            self._follow()

    hold = pause

    @in_turn
    def resume(self) -> None:
        """Continue a paused, interrupted or failed run."""
        if self.run is not None:
            self._message = ""
            self.run.resume()
            self._follow()

    @in_turn
    def abort(self) -> None:
        """Stop the runner after its current API calls. Nothing is rolled back, and the run can be continued.

        Raises
        ------
        MeshlabError
            The runner has not exited yet.
        """
        if self.run is not None and not self.run.end():
            raise MeshlabError("the runner is in an API call and will exit when it returns")
        self._read()

    def result(self, timeout_s: float = 600.0) -> Attached:
        """Return the completed run, or stop the notebook here until it is complete.

        With ``MESHLAB_APPROVE=embedded``, a plan for an emulated cluster is applied here without pauses.

        Parameters
        ----------
        timeout_s
            How long to wait for a run approved that way, in seconds.

        Raises
        ------
        NotYet
            The run has not finished; the message says what to do.
        MeshlabError
            The run failed.
        """
        self._read()
        if approved_beforehand(self.target):
            if self.run is None:
                self.apply(phrase(self.plan))
            elif self.run.outcome is not Outcome.DONE:
                self.run.pause_before_irreversible = False
                self.resume()
            self._await(time.monotonic() + timeout_s)
            self._read()
        next_action = "When the panel shows Done, run the cells from here on."
        if self.run is None or self._now is None:
            reason = "Nothing has been applied yet:"
            if self._drifted:
                reason = f"{since_then(self.plan)} Run all cells to check again, or"
            approval = f"type `{phrase(self.plan)}` in the panel and " if self.plan.changes else ""
            raise NotYet(f"{reason} {approval}press Next step or Run all. {next_action}")
        if self._now.outcome is Outcome.DONE:
            return self.run
        headline = status_lines(self._now)[0]
        if self._now.outcome.final:
            raise MeshlabError(f"{headline}: {self._now.text}")
        raise NotYet(f"The run is {headline.lower()}. {next_action}")

    def _await(self, deadline: float) -> None:
        run = self.run
        assert run is not None
        while time.monotonic() < deadline:
            alive = run.alive
            if run.outcome is Outcome.DONE or not alive:
                return
            time.sleep(POLL_S)

    @property
    def steps(self) -> dict[str, str]:
        """The state of each step: waiting, working, done, adopted, failed, needs-you or refused."""
        return dict(self._stand)

    @property
    def outcome(self) -> Outcome | None:
        """The run's outcome so far; None before it has started."""
        return None if self.run is None else self.run.outcome

    @property
    def _state(self) -> str:
        return self._now.state if self._now else "new"

    @property
    def _drifted(self) -> bool:
        return bool(self._done_before) and self.plan.purpose == "bring-up"

    def hold_command(self) -> str:
        """Return the shell command that pauses the run; empty unless a detached run is unfinished."""
        if self.run is None or self.run.in_process or self.run.outcome is Outcome.DONE:
            return ""
        target = "" if self.target.name == "embedded" else f" --target {self.target.name}"
        return f"meshlab pause {shlex.quote(self.topology.origin or 'SPEC')}{target}"

    def advice(self) -> str:
        """Return what to do when the kernel does not answer."""
        safe = f"Reattaching applies nothing twice. {ADVICE}"
        if self._now and self._now.open and self._now.in_process:
            return f"The run uses this kernel's clients and stops with it. {safe}"
        if not (command := self.hold_command()):
            return ADVICE
        return f"The run continues without the Jupyter kernel. {safe}\nTo pause it from a terminal: {command}"

    def regions(self) -> dict[str, str]:
        return {"meshlab-preview-box": "Step preview", "meshlab-log-box": "Run log, newest first"}

    @in_turn
    def _read(self) -> None:
        """Load the run's state and its new journal records."""
        existing = {path for path in (self.target.directory, self._workspace.journal) if path.exists()}
        self._existed |= existing
        if existing != self._existed:
            raise MeshlabError("the cluster's journal no longer exists: create a new plan")
        self._attach()
        if self.run is None:
            return
        # Read the status first: if the run has finished by then, no record can be missed.
        self._now = self.run.standing()
        for record in self.run.records(self._records[-1].seq if self._records else 0):
            self._records.append(record)
            if record.step in self._stand and record.kind in STANDS:
                self._stand[record.step] = STANDS[record.kind]

    def status(self) -> str:
        """Return the run's state, its progress and the current or next step, on one line."""
        self._read()
        return " ".join(f"{line.rstrip('.')}." for line in self._status_lines())

    def _status_lines(self) -> list[str]:
        if self._now is not None:
            return status_lines(self._now)
        if self.plan.empty:
            return [summary(self.plan)]
        drift = [since_then(self.plan)] if self._drifted else []
        return [f"Not started. {summary(self.plan)}", *drift, *next_lines(self.plan, ())]

    def _labels(self) -> dict[str, str]:
        return {step.id: status_label(step, self._stand[step.id]) for step in self.plan}

    def steps_html(self) -> str:
        """Return the steps and their states as an HTML table."""
        return steps_html((state, self.plan[name].title) for name, state in self._labels().items())

    def html(self) -> str:
        """Return the static view that a saved notebook shows."""
        heading = f"{self.plan.name}, {len(self.plan)} steps: {counted(self._labels())}"
        return f"<p><b>{escape(heading)}</b></p>{self.steps_html()}"

    def log_html(self, step: str = "") -> str:
        """Return the latest log lines of the run, or of one step, newest first."""
        return log_html(self.plan, self._records, step)

    def settle(self) -> bool:
        """Wait until the diagram and the AWS account are up to date; return False on a timeout."""
        return self._pictures.settle() and self._account.settle()

    def _draw(self, states: dict[str, State]) -> str:
        from meshlab.views.topology.plot import plot_topology

        return sharp_html(plot_topology(self.topology, timeline_state=states, compact=True), in_words(states))

    def _show(self, picture: str) -> None:
        put(self._picture, picture)

    def _show_account(self, account: str) -> None:
        put(self._destination, destination_html(self.plan, self.target, account))

    def widget(self) -> widgets.VBox:
        """Return the panel's widget, which follows the run from now on."""
        container = super().widget()
        self._follow()
        return container

    def _build(self) -> Sequence[widgets.Widget]:
        import ipywidgets as widgets

        self._status, self._log, self._preview, self._ask = (widgets.HTML() for _ in range(4))
        self._own_log, self._picture, self._destination = (widgets.HTML() for _ in range(3))
        self._show_account("checking …")
        self._account.ask(self.target)
        auto_width = {"layout": {"width": "auto"}, "style": {"description_width": "initial"}}
        self._bar = widgets.IntProgress(max=max(1, len(self.plan)), description="Progress", **auto_width)
        self._typed = widgets.Text(description="Approval", continuous_update=True, **auto_width)
        self._typed.observe(lambda _: self._refresh(), names="value")
        self._steps = StepList(
            titles=[[step.id, f"{n}. {step.title}"] for n, step in enumerate(self.plan, 1)],
            stands=self._labels(),
            phases=phases(self.plan, self.topology),
            irreversible=[step.id for step in self.plan.changes if is_irreversible(self.plan, step)],
        )
        self._steps.observe(lambda _: self._show_selection(), names="chosen")
        # Widgets that can grow come after the buttons, so that the buttons never move under the pointer.
        self._controls = widgets.VBox(
            [
                self._destination,
                self._ask,
                self._typed,
                widgets.HBox(self._build_buttons()).add_class("meshlab-buttons"),
                self._bar,
                self._status,
                self._steps.add_class("meshlab-step-box"),
                widgets.VBox([self._preview, self._own_log]).add_class("meshlab-preview-box"),
            ]
        ).add_class("meshlab-controls")
        self._steps.chosen = next((step.id for step in self.plan), "")
        split = widgets.Box([self._controls, self._picture.add_class("meshlab-diagram")])
        return [split.add_class("meshlab-split"), widgets.VBox([self._log]).add_class("meshlab-log-box")]

    def _build_buttons(self) -> list[widgets.Button]:
        import ipywidgets as widgets

        def make_button(text: str, tooltip: str, action: Callable[[], None], busy: str = "Starting") -> Any:
            control = widgets.Button(description=text, tooltip=tooltip)
            control.on_click(lambda _: self._click(control, action, busy))
            return control

        self._next = make_button(
            "Next step", "Run one step, then pause", lambda: self._advance(Attached.step, step=True)
        )
        self._run_to = make_button(
            "Run to here", "Run up to and including the selected step", self._run_to_selection
        )
        self._run_all = make_button(
            "Run all",
            "Run the remaining steps, pausing before irreversible ones",
            lambda: self._advance(Attached.resume),
        )
        self._pause = make_button(
            "Pause", "Let running steps finish and start no more", self.pause, "Pausing"
        )
        self._abort = make_button(
            "Abort", "Stop the runner now; nothing is rolled back", self.abort, "Stopping"
        )
        return [self._next, self._run_to, self._run_all, self._pause, self._abort]

    @in_turn
    def _click(self, button: widgets.Button, action: Callable[[], None], busy: str) -> None:
        # The second half of a double click arrives before the browser disables the button.
        if button.disabled:
            return
        self._message = f"▶ {busy} …"
        self._show_status()
        try:
            action()
            self._message = ""
            self._refresh()
        except MeshlabError as error:
            self._message = f"✖ {error}"
            self._show_status()

    @in_turn
    def _show_selection(self) -> None:
        step = self.plan[self._steps.chosen]
        put(self._preview, preview_html(self.plan, step, self._consequences, self.topology))
        put(self._own_log, self.log_html(step.id))
        self._enable_buttons()

    def _approval_prompt(self) -> str:
        phrase_html = f"<code>{escape(phrase(self.plan))}</code>"
        if not self.plan.changes:
            return "No approval is needed: the plan changes nothing."
        if self.run is not None:
            return f"Approved: {phrase_html}"
        if split_phrase(self._typed.value)[0] == phrase(self.plan):
            return f"✔ Ready to run: {phrase_html}"
        return f"To approve this plan, type: {phrase_html}"

    @in_turn
    def _refresh(self) -> None:
        if self._whole is None:
            return
        if self._rendered != len(self._records):
            self._rendered = len(self._records)
            self._show_progress()
        if self._state in _ACTIVE:
            self._stopped_at = ""
        elif self._now and (step := self._now.next_step) and step.id != self._stopped_at:
            self._stopped_at = self._steps.chosen = step.id
        put(self._ask, f'<div class="meshlab-words">{self._approval_prompt()}</div>')
        if self._state == "needs-you" and self.plan.purpose == "bring-up":
            self._typed.disabled = False  # for a phrase that names a disk to wipe
        elif self.run is not None or not self.plan.changes:
            self._typed.value = ""
            self._typed.disabled = True
        self._enable_buttons()
        self._show_status()
        self._pulse.advice = self.advice()

    def _show_progress(self) -> None:
        self._bar.value = sum(state in OVER for state in self._stand.values())
        self._steps.stands = self._labels()
        put(self._log, self.log_html())
        if self._steps.chosen:
            put(self._own_log, self.log_html(self._steps.chosen))
        if (states := lit(self.plan, self.topology, self._stand)) != self._lit:
            self._lit = states
            self._pictures.ask(states)

    @in_turn
    def _show_status(self) -> None:
        bad = self._message.startswith("✖") or self._state in FAILURES
        caution = self._now is not None and self._now.pause_reason == "irreversible"
        if bad:
            role, style = "alert", " bad"
        elif caution:
            role, style = "alert", " caution"
        else:
            role, style = "status", ""
        text = "<br>".join(
            escape(line) for line in (*self._status_lines(), *self._message.splitlines()) if line
        )
        if self._warnings:
            warnings = "<br>".join(map(escape, self._warnings))
            text += (
                f"<details><summary>Preflight warnings ({len(self._warnings)})</summary>{warnings}</details>"
            )
        put(self._status, f'<div role="{role}" class="meshlab-status{style}">{text}</div>')
        if bad:
            self._bar.bar_style = "danger"
        else:
            self._bar.bar_style = "success" if self._state == "done" else "info"

    def _enable_buttons(self) -> None:
        blocked = self._state in (*_ACTIVE, "done", "superseded")
        self._next.disabled = self._run_all.disabled = blocked
        self._run_to.disabled = blocked or self._stand.get(self._steps.chosen, "done") in OVER
        self._pause.disabled = self._state != "running"
        self._abort.disabled = not (self._now and self._now.open and self._now.alive)

    @in_turn
    def _follow(self) -> None:
        """Update the display now, and from a thread until the run ends or the widget is closed."""
        self._read()
        self._refresh()
        self._wake.set()
        if self._whole is not None and not self._following:
            self._following = True
            self._follower = threading.Thread(target=self._watch, name="meshlab-bringup-panel", daemon=True)
            self._follower.start()

    def _watch(self) -> None:
        while True:
            if self._state not in _ACTIVE:
                self._wake.wait(IDLE_POLL_S)
            self._wake.clear()
            time.sleep(POLL_S)
            with self._turn:
                self._following = False
                if self._pulse.comm is None:
                    return
                try:
                    self._read()
                    self._refresh()
                except MeshlabError as error:
                    self._message = f"✖ {error}"
                    self._show_status()
                    return
                if self._now and self._now.outcome.final and not self._now.alive:
                    break
                self._following = True
        if self._state == "failed":
            threading.Thread(target=self.follow_another, name="meshlab-another", daemon=True).start()

    def follow_another(self) -> None:
        """Show the progress of another operator's run on this cluster until it ends. Read-only.

        The panel calls this when its own run fails, because someone else may hold the cluster's lease.
        """
        try:
            busy = others.at_work(self.topology, self.target)
            for line in others.following(self.topology, self.target) if busy else ():
                self._message = f"◐ {line}"
                self._show_status()
        except MeshlabError as error:
            self._message = f"✖ {error}"
            self._show_status()

    def __repr__(self) -> str:
        return f"BringUpPanel of {len(self.plan)} steps for {self.plan.cluster} on {self.target.name}"
