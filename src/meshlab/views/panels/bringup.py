"""The notebook panel that previews a provisioning plan, takes its approval and runs it step by step.

The panel keeps no state of its own. It reads the run's journal, so a new panel attaches after a kernel restart.
"""

import shlex
import threading
import time
from collections.abc import Callable, Sequence
from html import escape
from pathlib import Path

import ipywidgets as widgets

from meshlab.live.target import Target
from meshlab.model import MeshlabError, Topology
from meshlab.provision.plan.phases import phases
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import summarize_plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run import remote_runs
from meshlab.provision.run.applied_spec import find_spec_edits
from meshlab.provision.run.attach import RUNNER_COMMAND, RunHandle, find_finished_run
from meshlab.provision.run.progress import format_step_status
from meshlab.provision.run.start import PauseOptions, start_if_new
from meshlab.provision.run.status import COMPLETED_STATES, RunStatus
from meshlab.provision.run.stops import is_irreversible, next_steps
from meshlab.provision.state.approval import format_whole_phrase
from meshlab.provision.state.records import Outcome, Record
from meshlab.provision.state.workspace import Workspace
from meshlab.views.panels.components.approval import (
    format_preapproval,
    render_approval_prompt,
    render_plan_changes,
)
from meshlab.views.panels.components.background import LatestRequestWorker
from meshlab.views.panels.components.cluster_view import ClusterView, StateReader
from meshlab.views.panels.components.destination import describe_aws_account, render_destination
from meshlab.views.panels.components.diagram import render_diagram_image
from meshlab.views.panels.components.gate import NotYet, is_preapproved
from meshlab.views.panels.components.panel import (
    RECONNECT_ADVICE,
    Panel,
    build_split,
    synchronized,
)
from meshlab.views.panels.components.run_status import (
    FAILURE_HEADLINES,
    describe_drift,
    describe_next_step,
    describe_status,
    get_idle_billing,
    list_unchanged_steps,
    render_log,
    render_run_status,
)
from meshlab.views.panels.components.step_preview import StepImpacts, render_step_preview
from meshlab.views.panels.components.steps import StepList, format_state_counts, render_steps

POLL_S = 0.5
IDLE_POLL_S = 1.0
DOUBLE_CLICK_S = 0.5
"""How long a new pause is displayed before a click can end it."""
_ACTIVE_STATES = ("running", "pausing")


class BringUpPanel(Panel):
    """Controls for one run of a plan: Next step, Run to here, Run all, Pause and Abort.

    Creating the panel starts nothing. It attaches to the plan's run if there is one. If the plan has nothing left
    to do, it shows the run that did the work.

    Parameters
    ----------
    plan, topology, target
        The plan, the cluster it was made for, and where to apply it.
    read_states
        Reads the cluster for the diagram.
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
        read_states: StateReader,
        *,
        runner: Sequence[str] = RUNNER_COMMAND,
        skip_checks: Sequence[str] = (),
    ) -> None:
        super().__init__()
        self.plan = plan
        self.topology = topology
        self.target = target
        self.run: RunHandle | None = None
        self._runner = tuple(runner)
        self._skip_checks = skip_checks
        self._warnings: list[str] = []
        self._workspace = Workspace.locate(target, plan.cluster)
        # The state directory and journal file, once seen to exist. Used to detect their deletion.
        self._known_paths: set[Path] = set()
        self._attach()
        if self.run is None and plan.empty and (finished_run := find_finished_run(target, plan)):
            self.run, self.plan = finished_run, finished_run.plan
        self._spec_edits = find_spec_edits(self.plan, topology, target)
        self._unchanged_steps = list_unchanged_steps(self.plan)
        self._records: list[Record] = []
        self._run_status: RunStatus | None = None
        self._rendered_progress: tuple[int, dict[str, str]] | None = None
        self._position: object = None  # the state and the next step that are displayed
        self._position_since_s = 0.0
        self._cluster_view = ClusterView(self.plan, topology, read_states, self._lock)
        self.diagram = self._cluster_view.diagram
        self._account_worker: LatestRequestWorker[Target, str] = LatestRequestWorker(
            lambda destination: describe_aws_account(self.plan, topology, destination),
            self._show_account,
            self._lock,
            lambda error: self._show_account(f"unknown ({type(error).__name__})"),
        )
        self._message = ""
        self._step_impacts = StepImpacts(self.plan, topology)
        self._follower: threading.Thread | None = None  # polls the journal while `_following` is true
        self._following = False
        self._wake = threading.Event()  # ends the follower's idle wait
        self._read_journal()

    def _attach(self) -> None:
        """Pick up the plan's run, which may have been started from another cell or a terminal."""
        if self.run is None:
            with self._workspace.open_journal() as journal:
                if journal.run(self.plan.run) is not None:
                    self.run = RunHandle(self.plan, self.topology, self.target, self._runner)

    def _start_if_new(self, typed: str, pause_options: PauseOptions) -> bool:
        handle = self.run or RunHandle(self.plan, self.topology, self.target, self._runner)
        warnings: list[str] = []
        is_new = start_if_new(
            handle,
            None,
            pause_options,
            offered_phrase=typed.strip() or None,
            skip_checks=self._skip_checks,
            report=warnings.append,
        )
        self._warnings += warnings
        self.run = handle
        return is_new

    def _advance(
        self, proceed: Callable[[RunHandle], None], until: str | None = None, step: bool = False
    ) -> None:
        """Continue the run, or start it with the typed approval. Either way it pauses before irreversible steps."""
        pause_options = PauseOptions(until, step, pause_before_irreversible=True)
        if not self._start_if_new(self._approval_input.value, pause_options):
            assert self.run is not None
            self.run.pause_before_irreversible = True
            proceed(self.run)
        self._follow()

    def _run_until(self, step_id: str) -> None:
        self._advance(lambda run: run.run_to(step_id), until=step_id)

    def _run_next_step(self) -> None:
        """Run the next step that has work to do, with the unchanged ones before it."""
        upcoming_steps = self._list_upcoming_steps()
        if upcoming_steps and upcoming_steps != next_steps(self.plan, self._completed_steps):
            self._run_until(upcoming_steps[-1].id)
        else:
            self._advance(RunHandle.step, step=True)

    def _list_upcoming_steps(self) -> tuple[Step, ...]:
        return next_steps(self.plan, self._completed_steps | self._unchanged_steps)

    @synchronized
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
            self._start_if_new(typed, PauseOptions())
        self._follow()

    @synchronized
    def pause(self) -> None:
        """Let running steps finish and start no more. The pause survives a kernel restart."""
        if self.run is not None:
            self.run.pause()
            self._follow()

    @synchronized
    def resume(self) -> None:
        """Continue a paused, interrupted or failed run."""
        if self.run is not None:
            self.run.resume()
            self._follow()

    @synchronized
    def abort(self) -> None:
        """Stop the runner after its current API calls. Nothing is rolled back, and the run can be continued.

        Raises
        ------
        MeshlabError
            The runner has not exited yet.
        """
        self.pause()
        if self.run is not None and not self.run.end():
            raise MeshlabError("the runner is in an API call and will exit when it returns")
        self._read_journal()

    def result(self, timeout_s: float = 600.0) -> RunHandle:
        """Return the completed run, or stop the notebook here until it is complete.

        With ``MESHLAB_APPROVE=embedded``, a plan for an emulated cluster is applied here without pauses.
        That covers chain data which has another copy, but no last copy.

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
        self._read_journal()
        if is_preapproved(self.target):
            if self.run is None:
                self.apply(format_preapproval(self.plan))
            elif self.run.outcome is not Outcome.DONE:
                self.run.pause_before_irreversible = False
                self.resume()
            self._wait_for_run(time.monotonic() + timeout_s)
            self._follow()
            self._cluster_view.settle()
        next_action = "When the panel shows Done, run the cells from here on."
        if self.run is None or self._run_status is None:
            reason = "Nothing has been applied yet:"
            if drift := describe_drift(self.plan, self._spec_edits):
                reason = f"{drift[0]} Run all cells to check again, or"
            approval = (
                f"type `{format_whole_phrase(self.plan)}` in the panel and " if self.plan.changes else ""
            )
            raise NotYet(f"{reason} {approval}press Next step or Run all. {next_action}")
        if self._run_status.outcome is Outcome.DONE:
            return self.run
        headline = describe_status(self._run_status)[0]
        if self._run_status.outcome.final:
            raise MeshlabError(f"{headline}: {self._run_status.text}")
        raise NotYet(f"The run is {headline.lower()}. {next_action}")

    def _wait_for_run(self, deadline: float) -> None:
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
        return (
            dict(self._run_status.steps) if self._run_status else {step.id: "waiting" for step in self.plan}
        )

    @property
    def outcome(self) -> Outcome | None:
        """The run's outcome so far; None before it has started."""
        return None if self.run is None else self.run.outcome

    @property
    def _state(self) -> str:
        return self._run_status.state if self._run_status else "new"

    @property
    def _completed_steps(self) -> frozenset[str]:
        return self._run_status.completed_steps if self._run_status else frozenset()

    def hold_command(self) -> str:
        """Return the shell command that pauses the run; empty unless a detached run is unfinished."""
        if self.run is None or self.run.in_process or self.run.outcome is Outcome.DONE:
            return ""
        target = "" if self.target.name == "embedded" else f" --target {self.target.name}"
        return f"meshlab pause {shlex.quote(self.topology.origin or 'SPEC')}{target}"

    def advice(self) -> str:
        """Return what to do when the kernel does not answer."""
        reattach_note = f"Reattaching applies nothing twice. {RECONNECT_ADVICE}"
        if self._run_status and self._run_status.open and self._run_status.in_process:
            return f"The run uses this kernel's clients and stops with it. {reattach_note}"
        if not (command := self.hold_command()):
            return RECONNECT_ADVICE
        return f"The run continues without the Jupyter kernel. {reattach_note}\nTo pause it from a terminal: {command}"

    def regions(self) -> dict[str, str]:
        return {"meshlab-preview-box": "Step preview", "meshlab-log-box": "Run log, newest first"}

    @synchronized
    def _read_journal(self) -> None:
        """Load the run's state and its new journal records."""
        existing_paths = {path for path in (self.target.directory, self._workspace.journal) if path.exists()}
        self._known_paths |= existing_paths
        if existing_paths != self._known_paths:
            raise MeshlabError("the cluster's journal no longer exists: create a new plan")
        self._attach()
        if self.run is None:
            return
        # Read the status first: if the run has finished by then, no record can be missed.
        self._run_status = self.run.read_status()
        self._records += self.run.records(self._records[-1].seq if self._records else 0)

    def status(self) -> str:
        """Return the run's state, its progress and the current or next step, on one line."""
        self._read_journal()
        billing = get_idle_billing(self._run_status)
        billing_notes = billing.lines() if billing else []
        return " ".join(f"{line.rstrip('.')}." for line in (*self._build_status_lines(), *billing_notes))

    def _build_status_lines(self) -> list[str]:
        if self._run_status is not None:
            return describe_status(self._run_status)
        if self.plan.empty:
            return [summarize_plan(self.plan)]
        drift = describe_drift(self.plan, self._spec_edits)
        return [f"Not started. {summarize_plan(self.plan)}", *drift, *describe_next_step(self.plan, ())[:1]]

    def _build_step_labels(self) -> dict[str, str]:
        return {name: format_step_status(self.plan[name], state) for name, state in self.steps.items()}

    def html(self) -> str:
        """Return the static view that a saved notebook shows."""
        labels = self._build_step_labels()
        heading = f"{self.plan.title}, {len(self.plan)} steps: {format_state_counts(labels)}"
        image = render_diagram_image(self.topology, self._cluster_view.states, self._cluster_view.describe())
        steps = render_steps((state, self.plan[name].title) for name, state in labels.items())
        return f"<p><b>{escape(heading)}</b></p>{image}<details><summary>All steps</summary>{steps}</details>"

    @synchronized
    def _summarize(self) -> str:
        return f"{self!r}. {self._cluster_view.describe()}"

    def log_html(self, step: str = "") -> str:
        """Return the latest log lines of the run, or of one step, newest first."""
        return render_log(self.plan, self._records, step)

    def settle(self) -> bool:
        """Wait until the AWS account and the cluster are displayed; return False on a timeout."""
        return self._account_worker.wait_until_idle() and self._cluster_view.settle()

    def _show_account(self, account: str) -> None:
        self._destination.value = render_destination(self.plan, self.target, account)

    def widget(self) -> widgets.VBox:
        """Return the panel's widget, which follows the run from now on."""
        container = super().widget()
        self._follow()
        return container

    def _build(self) -> Sequence[widgets.Widget]:
        self._status, self._log, self._preview, self._prompt = (widgets.HTML() for _ in range(4))
        self._step_log, self._destination = widgets.HTML(), widgets.HTML()
        self._changes = widgets.HTML(render_plan_changes(self.plan, self.topology, self._spec_edits))
        self._show_account("checking …")
        self._account_worker.submit(self.target)
        auto_width = {"layout": {"width": "auto"}, "style": {"description_width": "initial"}}
        self._bar = widgets.IntProgress(max=max(1, len(self.plan)), description="Progress", **auto_width)
        self._approval_input = widgets.Text(description="Approval", continuous_update=True, **auto_width)
        self._approval_input.observe(lambda _: self._show_message(""), names="value")
        self._steps = StepList(
            states=self._build_step_labels(),
            phases=phases(self.plan, self.topology),
            irreversible=[step.id for step in self.plan.changes if is_irreversible(self.plan, step)],
        )
        self._steps.observe(lambda _: self._show_selection(), names="chosen")
        label = f"Show the unchanged steps ({len(self._unchanged_steps)})"
        self._show_unchanged = widgets.Checkbox(description=label, indent=False)
        self._show_unchanged.observe(lambda _: self._show_steps(), names="value")
        # Widgets that can grow come after the buttons, so that the buttons never move under the pointer.
        controls = [
            self._destination,
            self._prompt,
            self._approval_input,
            widgets.HBox(self._build_buttons()).add_class("meshlab-buttons"),
            self._bar,
            self._status,
            self._steps.add_class("meshlab-step-box"),
            *([self._show_unchanged] if self._unchanged_steps else []),
            widgets.VBox([self._preview, self._step_log]).add_class("meshlab-preview-box"),
        ]
        beside = widgets.VBox([self._changes, self.diagram]).add_class("meshlab-beside")
        return [build_split(controls, beside), widgets.VBox([self._log]).add_class("meshlab-log-box")]

    def _create_button(
        self, text: str, tooltip: str, action: Callable[[], None], busy_label: str = "Starting"
    ) -> widgets.Button:
        button = widgets.Button(description=text, tooltip=tooltip)
        button.on_click(lambda _: self._on_click(button, action, busy_label))
        return button

    def _build_buttons(self) -> list[widgets.Button]:
        self._next = self._create_button("Next step", "Run one step, then pause", self._run_next_step)
        self._run_to = self._create_button(
            "Run to here",
            "Run up to and including the selected step",
            lambda: self._run_until(self._steps.chosen),
        )
        self._run_all = self._create_button(
            "Run all",
            "Run the remaining steps, pausing before irreversible ones",
            lambda: self._advance(RunHandle.resume),
        )
        self._pause = self._create_button(
            "Pause", "Let running steps finish and start no more", self.pause, "Pausing"
        )
        self._abort = self._create_button(
            "Abort", "Stop the runner now; nothing is rolled back", self.abort, "Stopping"
        )
        return [self._next, self._run_to, self._run_all, self._pause, self._abort]

    @synchronized
    def _on_click(self, button: widgets.Button, action: Callable[[], None], busy_label: str) -> None:
        try:
            # A double click, or another tab, may have moved the run since the browser showed this button.
            self._follow()
            if not button.disabled:
                self._show_message(f"▶ {busy_label} …")
                action()
                self._show_message("")
        except MeshlabError as error:
            self._show_message(f"✖ {error}")

    @synchronized
    def _show_message(self, message: str) -> None:
        """Show a message until the user types or clicks, or the run moves on."""
        self._refresh()
        self._message = message
        self._show_status()

    @synchronized
    def _show_selection(self) -> None:
        step = self.plan[self._steps.chosen]
        self._preview.value = render_step_preview(self.plan, step, self._step_impacts, self.topology)
        self._show_steps()
        self._refresh()

    @synchronized
    def _refresh(self) -> None:
        if self._container is None:
            return
        is_running = self._state in _ACTIVE_STATES
        next_step = self._run_status.next_step if self._run_status else None
        if (self._state, next_step) != self._position:
            self._position, self._position_since_s = (self._state, next_step), time.monotonic()
            self._message = ""
            if not (is_running and self._steps.chosen):
                self._select_next_step()
            if self._state == "failed":
                threading.Thread(target=self.follow_another, name="meshlab-another", daemon=True).start()
        # The records can be one reading ahead of the steps' states, so either may change alone.
        if self._rendered_progress != (len(self._records), self.steps):
            self._show_steps()
        selected = self.plan[self._steps.chosen] if self._steps.chosen else None
        self._cluster_view.follow(self.steps, selected, is_running=is_running)
        prompt = render_approval_prompt(self.plan, self._approval_input.value, self.run is not None)
        self._prompt.value = prompt
        if self.run is not None:  # The summary is for the approval. The diagram needs its space.
            self._changes.value = ""
        if self._state == "needs-you":
            self._approval_input.disabled = False  # for a phrase that names data to wipe
        elif self.run is not None or not self.plan.changes:
            self._approval_input.value = ""
            self._approval_input.disabled = True
        self._enable_buttons()
        self._show_status()
        self._heartbeat.advice = self.advice()

    def _select_next_step(self) -> None:
        """Select the step that has failed, or else the next one that has work to do."""
        failed = [name for name, state in self.steps.items() if state in FAILURE_HEADLINES]
        upcoming = [step.id for step in self._list_upcoming_steps() or self.plan.steps[-1:]]
        self._steps.chosen = next(iter([*failed, *upcoming]), "")

    @synchronized
    def _show_steps(self) -> None:
        """Show the progress. An unchanged step is listed only on request, or if the run found work for it."""
        self._rendered_progress = (len(self._records), self.steps)
        idle = {name for name, state in self.steps.items() if state in ("waiting", "adopted")}
        folded = (
            set() if self._show_unchanged.value else (self._unchanged_steps & idle) - {self._steps.chosen}
        )
        numbered = enumerate(self.plan, 1)
        with self._steps.hold_sync():
            self._steps.states = self._build_step_labels()
            self._steps.titles = [
                [step.id, f"{n}. {step.title}"] for n, step in numbered if step.id not in folded
            ]
        self._bar.value = len(self._completed_steps)
        self._log.value = self.log_html()
        self._step_log.value = self.log_html(self._steps.chosen) if self._steps.chosen else ""

    @synchronized
    def _show_status(self) -> None:
        is_error = self._message.startswith("✖") or self._state in FAILURE_HEADLINES
        lines = [*self._build_status_lines(), *self._message.splitlines()]
        self._status.value = render_run_status(self._run_status, lines, self._warnings, is_error=is_error)
        usual_style = "success" if self._state == "done" else "info"
        self._bar.bar_style = "danger" if is_error else usual_style

    def _enable_buttons(self) -> None:
        is_new_pause = self._state == "paused" and time.monotonic() < self._position_since_s + DOUBLE_CLICK_S
        blocked = is_new_pause or self._state in (*_ACTIVE_STATES, "done", "superseded")
        self._next.disabled = self._run_all.disabled = blocked
        self._run_to.disabled = blocked or self.steps.get(self._steps.chosen, "done") in COMPLETED_STATES
        self._pause.disabled = not (self._state == "running" and self._run_status and self._run_status.alive)
        self._abort.disabled = not (self._run_status and self._run_status.open and self._run_status.alive)

    @synchronized
    def _follow(self) -> None:
        """Update the display now, and from a thread until the run ends or the widget is closed."""
        self._read_journal()
        self._refresh()
        self._wake.set()
        if self._container is not None and not self._following:
            self._following = True
            self._follower = threading.Thread(
                target=self._poll_run, name="meshlab-bringup-panel", daemon=True
            )
            self._follower.start()

    def _poll_run(self) -> None:
        while True:
            if self._state not in _ACTIVE_STATES:
                self._wake.wait(IDLE_POLL_S)
            self._wake.clear()
            time.sleep(POLL_S)
            with self._lock:
                self._following = False
                if self._heartbeat.comm is None:  # the widget was closed
                    return
                try:
                    self._read_journal()
                    self._refresh()
                except MeshlabError as error:
                    self._show_message(f"✖ {error}")
                    return
                # A run that has failed can be continued from elsewhere.
                if self._run_status and not (self._run_status.open or self._run_status.alive):
                    return
                self._following = True

    def follow_another(self) -> None:
        """Show the progress of another operator's run on this cluster until it ends. Read-only.

        The panel calls this when its own run fails, because someone else may hold the cluster's lease.
        """
        try:
            remote_run = remote_runs.describe_remote_run(self.topology, self.target)
            for line in remote_runs.follow_remote_run(self.topology, self.target) if remote_run else ():
                self._show_message(f"◐ {line}")
            if remote_run:
                self._show_message("")
        except MeshlabError as error:
            self._show_message(f"✖ {error}")

    def __repr__(self) -> str:
        counts = format_state_counts(self._build_step_labels())
        return f"BringUpPanel for {self.plan.cluster} on {self.target.name}: {counts}"
