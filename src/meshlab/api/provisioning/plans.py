"""The result of `Cluster.plan`: the steps of a provisioning operation, to inspect, approve and apply.

A "bring-up" creates the cluster or brings it in line with its design. A plan runs only when the user repeats
its approval phrase. The "quorum guard" refuses steps that would leave etcd or Vault without a majority.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import astuple, dataclass
from functools import cached_property
from html import escape
from typing import TYPE_CHECKING, Any

from meshlab.api.provisioning.options import build_request, flags_to_keywords
from meshlab.api.provisioning.runs import Run, advance_and_wait, make_reporter
from meshlab.api.result import (
    Columns,
    Result,
    build_frame,
    describe_frame,
    finish_plot,
    fits_repr,
    format_text_table,
    render_fold,
    tabulate_items,
)
from meshlab.base.reporting.html import render_literal
from meshlab.live.clients import describe_unbound
from meshlab.live.target import NoTarget, Target
from meshlab.model import State, Topology
from meshlab.provision import notices
from meshlab.provision.drain_preview import preview_drains
from meshlab.provision.export.files import render_step_content
from meshlab.provision.guard.guard import Guard
from meshlab.provision.guard.live_membership import evaluate_plan
from meshlab.provision.guard.rule import GuardVerdict
from meshlab.provision.plan.builder import CannotPlan, Mode
from meshlab.provision.plan.phases import phases
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import preview
from meshlab.provision.plan.step import Step
from meshlab.provision.protection.prediction import predict_interruptions
from meshlab.provision.run.applied_spec import SpecEdits, find_spec_edits
from meshlab.provision.run.approval_summary import (
    describe_duration,
    format_cautions,
    format_change_count,
    format_preview_title,
)
from meshlab.provision.run.attach import RunHandle, find_finished_run
from meshlab.provision.run.change_summary import format_plan_changes, list_plan_changes, list_writes
from meshlab.provision.run.kept_versions import with_running_versions
from meshlab.provision.run.start import PauseOptions, start_if_new
from meshlab.provision.run.stops import find_critical_sequences, find_step, is_irreversible
from meshlab.provision.run.user_steps import format_edit_notices, format_user_steps, list_user_steps
from meshlab.provision.state.approval import NotApproved, format_approval_phrase, format_whole_phrase
from meshlab.provision.state.client_requirements import find_missing_clients
from meshlab.provision.state.hung_writer import protect_this_process
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.workloads import get_server, is_workloads_plan

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.views.panels.bringup import BringUpPanel

_PREVIEW_LINES = 22
_READ_TIMEOUT_S = 10.0
_BIND_HINT = "use cluster.bind(...).plan(), or cluster.emulate().plan() to rehearse it"


def plan(topology: Topology, target: Target | None, **options: Any) -> ClusterPlan:
    """Plan a bring-up, or one other operation. If that operation has an unfinished run, return its plan.

    Parameters
    ----------
    topology, target
        The design and the live systems. Without a target the plan is an offline preview.
    **options
        See `Cluster.plan`.

    Raises
    ------
    InputError
        An option is invalid, or two operations were requested.
    CannotPlan
        The operation is not possible in the cluster's state, or needs a live cluster.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> plan(reference(), None, reboot="master-1").to_frame().index[1]
    'kubernetes/drain-master-1'
    """
    request = build_request(topology, options)
    mode: Mode | None = options.get("mode")
    if target is None:
        if not request.has_preview:
            raise CannotPlan(f"the steps of this operation depend on the live cluster's state: {_BIND_HINT}")
        run_plan = request.preview(topology, mode)
        return ClusterPlan(run_plan, topology, None, Guard(topology).verdicts(run_plan), request.leave_out)
    protect_this_process(Workspace.locate(target, topology.name).journal)
    topology = topology if request.destroy else with_running_versions(topology, target)
    run_plan = request.plan(topology, target, mode)
    verdicts = evaluate_plan(run_plan, topology, target)
    return ClusterPlan(run_plan, topology, target, tuple(verdicts.values()), request.leave_out)


@dataclass(frozen=True, repr=False)
class StepPreview:
    """The description of one step. `text` ends with `content`: the masked manifest, template or settings."""

    text: str
    content: str = ""

    def __str__(self) -> str:
        return self.text

    def __repr__(self) -> str:
        lines = self.text.splitlines()
        if len(lines) <= _PREVIEW_LINES + 1:
            return self.text
        return "\n".join(
            [*lines[:_PREVIEW_LINES], f"… {len(lines) - _PREVIEW_LINES} more lines: print() shows all"]
        )

    def _repr_html_(self) -> str:
        description = self.text.removesuffix(self.content).rstrip().removesuffix("\nContent:")
        title, _, body = description.partition("\n")
        html = f"<p><strong>{render_literal(title)}</strong></p>"
        html += f'<p style="white-space: pre-wrap">{render_literal(body)}</p>'
        if self.content:
            content = (
                f'<pre tabindex="0" style="max-height: 24em; overflow: auto">{escape(self.content)}</pre>'
            )
            html += render_fold("What it sends", content)
        return html


class ClusterPlan(Result):
    """The steps of one operation on a cluster, from `Cluster.plan`. Nothing changes until it is approved.

    Attributes
    ----------
    plan, topology, target
        The underlying `Plan`, the design, and the live systems (None for an offline preview).

    Examples
    --------
    >>> import meshlab
    >>> steps = meshlab.reference().plan(mode="omni").to_frame()
    >>> list(steps.index[steps["irreversible"]])
    ['omni/cluster', 'vault/init']
    """

    _displayed_frame_method = "phases"
    _max_unfolded_notes = None  # Show every note, because the user approves them.

    def __init__(
        self,
        plan: Plan,
        topology: Topology,
        target: Target | None,
        verdicts: Sequence[GuardVerdict] = (),
        leave_out: Sequence[str] = (),
    ) -> None:
        """Wrap a plan with the quorum guard's `verdicts`. `leave_out` names machines that a destroy does not wipe."""
        self.plan = plan
        self.topology = topology
        self.target = target
        self._verdicts = {verdict.step: verdict for verdict in verdicts}
        self._leave_out = leave_out

    @property
    def approval(self) -> str:
        """The phrase that approves exactly this plan, such as ``"apply c0dc5391"``."""
        return format_approval_phrase(self.plan)

    @property
    def last_copies(self) -> tuple[str, ...]:
        """The data whose last copy this plan destroys. The approval must add ``wipe NAME`` for each."""
        return self.plan.last_copies

    @property
    def mode(self) -> str:
        """Whether machines are configured through Omni (``"omni"``) or the Talos API (``"direct"``)."""
        return self.plan.mode

    @property
    def empty(self) -> bool:
        """Whether there is nothing to change."""
        return self.plan.empty

    @property
    def run(self) -> Run | None:
        """This plan's run, wherever it was started; None before that. Reading it starts nothing.

        For a plan with nothing to change, it is the last finished run of the same operation.
        """
        if self.target is None:
            return None
        handle = RunHandle(self.plan, self.topology, self.target)
        if handle.started:
            return Run(handle)
        finished_run = find_finished_run(self.target, self.plan) if self.empty else None
        return Run(finished_run) if finished_run else None

    def apply(
        self,
        approve: str | None = None,
        *,
        until: str | None = None,
        step: bool = False,
        pause_before_irreversible: bool = False,
        override: str | None = None,
        replace: bool = False,
        wait: bool = True,
        progress: bool = True,
        skip_checks: Sequence[str] = (),
    ) -> Run:
        """Approve the plan and run it, to the end or to a stop point. Ctrl-C pauses the run.

        Running the cell again is safe: an interrupted or failed run continues up to its stop point, and a paused run
        stays paused. Continue it with the methods of `Run`, or with a new `until`.

        Parameters
        ----------
        approve
            The phrase shown with the plan. Not needed if nothing changes or the run has already started.
            To install over an occupied disk, add ``wipe`` and its name from `Cluster.doctor`.
            Each of `last_copies` must be named in the same way.
        until
            Run the steps up to and including this one, in plan order, then pause.
        step
            Run only the first step, then pause.
        pause_before_irreversible
            Pause before each step that cannot be undone (in a destroy plan, before the first deletion).
        override
            The phrase from a refusal by the quorum guard. It disables the guard for the rest of this run.
        replace
            Abandon a paused run of another plan. Its changes stay in place.
        wait
            Block until the run is paused or done.
        progress
            Print a line per step while waiting.
        skip_checks
            Ids of `Cluster.doctor` checks whose failure only warns. A new bring-up runs those checks first.
            ``lease`` lets a repair proceed although the cluster's lease is unreachable.

        Raises
        ------
        InputError
            `until` is unknown or inside a time-critical sequence. Nothing was started.
        NotApproved
            The phrase is missing or belongs to another plan.
        NoTarget
            The plan is an offline preview.
        CannotPlan
            A step before the stop point needs a client that is not bound. Nothing was started.
        PreflightFailed
            A check of `Cluster.doctor` failed; it is a `CheckFailed`. Nothing was started.
        RunStillOpen
            Another run holds the cluster's lease.
        Refused, CheckFailed, LiveError
            See `Run.wait`. The run remains available as `run`.

        Examples
        --------
        >>> import meshlab
        >>> plan = meshlab.reference().emulate().plan()  # doctest: +SKIP
        >>> plan.apply(approve=plan.approval, step=True, progress=False).state  # doctest: +SKIP
        'paused'
        """
        handle = RunHandle(self.plan, self.topology, self._require_target())

        def refuse_without_phrase(phrase: str) -> str:
            raise NotApproved(f"this plan is not approved: review it, then pass approve={phrase!r}")

        def start() -> None:
            if not start_if_new(
                handle,
                refuse_without_phrase,
                PauseOptions(until, step, bool(pause_before_irreversible)),
                offered_phrase=None if approve is None else str(approve),
                override=None if override is None else str(override),
                skip_checks=skip_checks,
                replace_paused=replace,
                report=make_reporter(progress),
            ):
                handle.reattach(until, pause_before_irreversible, step=step)

        if wait:
            advance_and_wait(handle, start, progress)
        else:
            start()
        return Run(handle, progress)

    def widget(self, *, skip_checks: Sequence[str] = ()) -> BringUpPanel:
        """Return the panel with the approval field and Next step, Run to here, Run all and Pause.

        Parameters
        ----------
        skip_checks
            As for `apply`.

        Raises
        ------
        NoTarget
            The plan is an offline preview.
        """
        target = self._require_target()
        from meshlab.views.panels.bringup import BringUpPanel

        return BringUpPanel(self.plan, self.topology, target, self._read_states, skip_checks=skip_checks)

    def _read_states(self) -> dict[str, State]:
        from meshlab.api.live.binding import Binding

        status = Binding(self._require_target()).status(self.topology, timeout=_READ_TIMEOUT_S)
        known = (name for name in status if name in self.topology and status[name].state in State)
        return {name: State(status[name].state) for name in known}

    def preview(self, step: str) -> StepPreview:
        """Describe one step: its purpose, changes, preconditions, duration, cost and what it sends.

        Parameters
        ----------
        step
            A step id from the index of `to_frame`.

        Raises
        ------
        InputError
            There is no such step; the nearest id is suggested.

        Examples
        --------
        >>> import meshlab
        >>> "[aws/vpc]" in meshlab.reference().plan().preview("aws/vpc").text
        True
        """
        plan_step = find_step(self.plan, step)
        text = preview(self.plan, plan_step, irreversible=is_irreversible(self.plan, plan_step))
        pods = (
            f"Pods: {drain}"
            for drain in preview_drains(self.plan, self.topology)
            if plan_step.id in drain.steps
        )
        content = render_step_content(plan_step, self.topology)
        return StepPreview("\n".join([text, *pods, *(["Content:", content] if content else [])]), content)

    def changes(self) -> pd.DataFrame:
        """Return the edits of the spec since it was last applied, and what this plan does to the cluster.

        Returns
        -------
        pandas.DataFrame
            The columns are component, action, field, before and after. Secrets are masked, and an unset value is
            empty. The actions ``add``, ``edit`` and ``remove`` are edits of the spec. Then come ``restart``,
            ``stop``, ``reboot``, ``reconfigure`` and ``erase``, and finally ``create``, ``update`` and ``delete``
            for live resources.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().plan(reboot="worker-1").changes().query("action == 'reboot'").component.tolist()
        ['worker-1']
        """
        rows = map(astuple, list_plan_changes(self.plan, self._spec_edits))
        columns = dict.fromkeys(("component", "action", "field", "before", "after"), str)
        return build_frame(rows, columns).reset_index()

    @cached_property
    def _spec_edits(self) -> SpecEdits:
        return find_spec_edits(self.plan, self.topology, self.target)

    def _format_changes(self) -> list[str]:
        return [] if self.empty else format_plan_changes(self.plan, self._spec_edits)

    def drains(self) -> pd.DataFrame:
        """Predict from the spec what each drain and reboot of this plan does to pods.

        Returns
        -------
        pandas.DataFrame
            One row per pod, indexed by machine. ``outcome`` is ``moves`` (to ``target``), ``waits`` (for its node),
            ``pending`` or ``blocked`` (the drain cannot evict it). ``interrupted`` means that the workload has too
            few ready pods meanwhile.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().plan().drains().empty
        True
        """
        rows = (
            (
                pod.machine,
                drain.action,
                pod.workload,
                pod.outcome,
                pod.target,
                pod.reason,
                pod.workload in drain.interrupted,
            )
            for drain in preview_drains(self.plan, self.topology)
            for pod in drain.pods
        )
        text_columns = dict.fromkeys(("machine", "action", "workload", "outcome", "target", "reason"), str)
        return build_frame(rows, {**text_columns, "interrupted": bool})

    def interruptions(self) -> pd.DataFrame:
        """Predict how long this plan interrupts each application that has pods on its machines.

        Returns
        -------
        pandas.DataFrame
            Indexed by application. ``predicted_s`` is the time with fewer than ``required`` Ready pods, during the
            maintenance of ``machines``. ``handover_s`` is the time without a primary at each leader change.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().plan(reboot="worker-1").interruptions().loc["solana", "machines"]
        'worker-1'
        """
        columns: Columns = {
            "application": (str, lambda row: row.application),
            "replicas": (int, lambda row: row.replicas),
            "required": (int, lambda row: row.required),
            "machines": (str, lambda row: ", ".join(row.machines)),
            "predicted_s": (float, lambda row: row.seconds),
            "handover_s": (float, lambda row: row.handover_s),
        }
        return tabulate_items(predict_interruptions(self.plan, self.topology), columns)

    def to_frame(self) -> pd.DataFrame:
        """Return one row per step, in plan order, indexed by step id.

        The columns are phase, title, action, guard (the quorum guard's verdict at planning time), irreversible,
        duration_p50_s and duration_p95_s (estimates), and cost_usd_per_month (the change; NaN if the price is unknown).
        """
        phase_by_step = phases(self.plan, self.topology)
        rulings = {name: verdict.ruling for name, verdict in self._verdicts.items()}
        columns: Columns = {
            "step": (str, lambda step: step.id),
            "phase": (str, lambda step: phase_by_step[step.id]),
            "title": (str, lambda step: step.title),
            "action": (str, lambda step: str(self.plan.actions.get(step.id, "unknown"))),
            "guard": (str, lambda step: rulings.get(step.id, "unknown")),
            "irreversible": (bool, lambda step: is_irreversible(self.plan, step)),
            "duration_p50_s": (float, lambda step: step.duration.quantile(0.5)),
            "duration_p95_s": (float, lambda step: step.duration.quantile(0.95)),
            "cost_usd_per_month": (float, lambda step: self._price_step(step)),
        }
        return tabulate_items(self.plan, columns)

    def _price_step(self, step: Step) -> float:
        cost = self.plan.get_cost_change(step)
        return math.nan if cost.missing else cost.monthly or 0.0  # not -0.0

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Plot the steps, their dependencies and the critical path.

        Parameters
        ----------
        ax
            Axes to draw on, which are returned; by default a new figure is.
        """
        from meshlab.views.plots.steps import plot_steps

        return finish_plot(plot_steps(self.plan, ax), ax, f"Steps and dependencies: {self.plan.name}")

    @property
    def title(self) -> str:
        """The operation, its target and mode, and the approval phrase."""
        if self.target is None:
            return format_preview_title(self.plan)
        mode = "" if is_workloads_plan(self.plan) else f", {self.mode} mode"
        kind = "real infrastructure" if self.target.real else "emulated"
        approval = "" if self.empty else f". Approval phrase: {format_whole_phrase(self.plan)}"
        change_count = format_change_count(self.plan)
        place = get_server(self.plan) or self.target.name
        return f"{self.plan.title} on {place} ({kind}{mode}): {change_count}{approval}"

    @property
    def notes(self) -> Sequence[str]:
        """Points to review before approving: refusals, irreversible steps, duration and omissions."""
        run_plan = self.plan
        notes = [
            f"{verdict.step}: {verdict.text}"
            for verdict in self._verdicts.values()
            if verdict.ruling == "refused"
        ]
        if self.target is None:
            notes.append(f"Not compared with a live cluster. To apply it, {_BIND_HINT}.")
        elif not self.empty and (run := self.run):
            notes.append(f"Already started ({run.state}); see plan.run.")
        missing_clients = find_missing_clients(run_plan, self.target) if self.target else {}
        notes += [
            f"{describe_unbound(system)} (first needed by {ids[0]})."
            for system, ids in missing_clients.items()
        ]
        if irreversible_ids := [step.id for step in run_plan.changes if is_irreversible(run_plan, step)]:
            notes.append(f"Irreversible: {', '.join(irreversible_ids)}.")
        if not self.empty:
            notes.append(describe_duration(run_plan, self.topology))
        notes += [
            f"Cannot pause from {sequence.steps[0]} to {sequence.steps[-1]}: {sequence.reason}."
            for sequence in find_critical_sequences(run_plan)
        ]
        notes += map(flags_to_keywords, format_cautions(run_plan))
        plan_notices = [
            *notices.describe_unreachable_steps(run_plan),
            *notices.format_approval_notices(run_plan, self.topology),
            *notices.format_destroy_notices(run_plan, self._leave_out),
            *format_edit_notices(self.topology, self._spec_edits),
        ]
        notes += map(flags_to_keywords, plan_notices)
        return [*notes, *format_user_steps(list_user_steps(run_plan, self.topology, self._spec_edits))]

    def __repr__(self) -> str:
        """The changes and notes are what the user approves, so the table makes room for them."""
        notes = [f"Note: {note}" for note in self.notes]
        table = format_text_table(self.phases())
        summary = [self.title, *self._format_changes()]
        text = "\n".join([*summary, table, *notes, f"({describe_frame(self._displayed_frame_method)})"])
        if self.empty or not fits_repr(text):
            return "\n".join([*summary, *notes, "The steps are in .to_frame()."])
        return text

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Collapse every row, because the changes and notes already say what the phases do."""
        return ["phase"] * len(frame)

    def _repr_html_(self) -> str:
        from meshlab.views.plan_changes import render_changes

        heading, separator, rest = super()._repr_html_().partition("</p>")
        return (
            heading + separator + ("" if self.empty else render_changes(self.plan, self._spec_edits)) + rest
        )

    def phases(self) -> pd.DataFrame:
        """Return the ``steps``, ``changes`` and ``cost_usd_per_month`` of each phase."""
        frame = self.to_frame()
        frame = frame.assign(steps=1, changes=frame.index.isin([step.id for step in list_writes(self.plan)]))
        cost_column = "cost_usd_per_month"
        groups = frame.groupby("phase", sort=False)
        totals = groups[["steps", "changes", cost_column]].sum()
        is_fully_priced = groups[cost_column].count() == totals["steps"]
        totals[cost_column] = totals[cost_column].where(is_fully_priced)
        return totals

    def _require_target(self) -> Target:
        if self.target is None:
            raise NoTarget(f"an offline preview cannot be applied: {_BIND_HINT}")
        return self.target
