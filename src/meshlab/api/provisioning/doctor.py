"""The result of `Cluster.doctor`: the checks of accounts, machines, disks and images before provisioning."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import astuple
from html import escape

import pandas as pd

from meshlab.api.provisioning.options import build_request
from meshlab.api.result import (
    Result,
    build_frame,
    build_text_frame,
    describe_frame,
    render_fold,
    render_table,
)
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision import bringup
from meshlab.provision.doctor import checklist
from meshlab.provision.doctor.first_bring_up import STEPS, StepStatus
from meshlab.provision.plan.builder import Mode
from meshlab.provision.run.handover import download_state
from meshlab.provision.state.hung_writer import protect_this_process
from meshlab.provision.state.workspace import Workspace
from meshlab.views.links import link_manual
from meshlab.views.tables import Sheet

_STATUS_LABELS = {"fail": "✖\N{NO-BREAK SPACE}fail", "unknown": "?\N{NO-BREAK SPACE}unknown"}
_LEADING_CHECKS = ("disk.install/", "disk.data/", "outside.")
"""The passed checks that a user should read: the disks that will be written to, and the outside servers."""


class DoctorReport(Result):
    """The checks before a bring-up, from `Cluster.doctor`.

    Examples
    --------
    >>> import meshlab
    >>> meshlab.reference().emulate().doctor().to_frame().query("status != 'pass'")  # doctest: +SKIP
    """

    def __init__(self, results: checklist.Checklist, *, is_real: bool = True) -> None:
        self._checklist = results
        self._is_real = is_real
        self._leading_note_count = self._min_notes_in_repr = len(self.notes)

    @property
    def ok(self) -> bool:
        """Whether no check failed. Some results may be unknown."""
        return not self._checklist.filter_by_status("fail")

    @property
    def wipes(self) -> tuple[str, ...]:
        """The occupied install disks. To erase one, add ``wipe`` and its name to the approval phrase."""
        return self._checklist.wipes

    @property
    def title(self) -> str:
        """The verdict in one line."""
        return self._checklist.summary

    @property
    def notes(self) -> Sequence[str]:
        # Problems are not table cells, which would break a disk name or a command across lines.
        notes = []
        for check in self._checklist.filter_by_status("fail", "unknown"):
            notes += [f"{check.status.upper()} {check.id}: {check.detail}", f"  fix: {check.fix}"]
        return [*notes, *self._format_steps()]

    def steps(self) -> pd.DataFrame:
        """Return one row per step of a first bring-up: ``done``, ``open`` or ``not checked``, and its command."""
        columns = {"number": int} | dict.fromkeys(("step", "title", "state", "reason", "command"), str)
        return build_frame(map(astuple, self._checklist.steps), columns)

    @property
    def _steps_heading(self) -> str:
        place = "this target" if self._is_real else "the emulator only"
        return f"Steps of a first bring-up, checked on {place} (docs/first-bring-up.md):"

    def _format_steps(self) -> list[str]:
        """Return one line for each step that is left, and one for all that are done."""
        steps = self._checklist.steps
        if not steps:
            return []
        lines = [self._steps_heading]
        if done := [f"{step.number} {step.id}" for step in steps if step.state == "done"]:
            lines.append(f"  done: {', '.join(done)}")
        for step in steps:
            if step.state != "done":
                lines.append(f"  {step.state}: {step.number}. {_describe_step(step)}: {step.command}")
        return lines

    def to_frame(self) -> pd.DataFrame:
        """Return one row per check, failures first: status (``pass``, ``fail`` or ``unknown``), detail and fix."""
        rows = ((check.id, check.status, check.detail, check.fix) for check in self._checklist.results)
        return build_frame(rows, dict.fromkeys(("check", "status", "detail", "fix"), str))

    def _display_frame(self) -> pd.DataFrame:
        """The passed checks. The others are the notes above them."""
        passed = self._checklist.filter_by_status("pass")
        passed.sort(key=lambda check: not check.id.startswith(_LEADING_CHECKS))
        return build_text_frame(["passed", "detail"], [[check.id, check.detail] for check in passed])

    def _repr_html_(self) -> str:
        """A page has room for the problems as a table. It folds the passed checks and the finished steps."""
        frame = self.to_frame()
        passed_checks = frame[frame["status"] == "pass"]
        problems = frame[frame["status"] != "pass"]
        html = f"<p><strong>{escape(self.title)}</strong></p>"
        html += render_table(problems.assign(status=problems["status"].map(_STATUS_LABELS)))
        html += self._render_steps()
        if len(passed_checks):
            table = Sheet(passed_checks[["detail"]])._repr_html_()
            source = f"<p><small>{describe_frame(self._displayed_frame_method)}</small></p>"
            html += render_fold(f"✔ {len(passed_checks)} passed", link_manual(table) + source)
        return html

    def _render_steps(self) -> str:
        """Show the steps that are left for a real target. A rehearsal needs none of them."""
        steps = self._checklist.steps
        if not steps:
            return ""
        heading = link_manual(f"<p>{escape(self._steps_heading)}</p>")
        numbers = {step.number for step in steps}
        if omitted := [f"{n}. {step.title}" for n, step in enumerate(STEPS, 1) if n not in numbers]:
            heading += f"<p>Not needed here: {escape('; '.join(omitted))}.</p>"
        left = [step for step in steps if step.state != "done"]
        if not self._is_real:
            return render_fold(
                f"Steps left for a real bring-up: {len(left)}", heading + _render_step_table(steps)
            )
        done = [step for step in steps if step.state == "done"]
        return (
            heading + _render_step_table(left) + render_fold(f"✔ {len(done)} done", _render_step_table(done))
        )


def _render_step_table(steps: Sequence[StepStatus]) -> str:
    rows = [[f"{step.number}. {_describe_step(step)}", step.state, f"`{step.command}`"] for step in steps]
    return render_table(build_text_frame(["step", "state", "command"], rows))


def _describe_step(step: StepStatus) -> str:
    return f"{step.title} ({step.reason})" if step.reason else step.title


def run_doctor(topology: Topology, target: Target, mode: Mode | None = None) -> DoctorReport:
    """Run the checklist; see `Cluster.doctor`."""
    build_request(topology, {"mode": mode})  # rejects an unknown mode
    protect_this_process(Workspace.locate(target, topology.name).journal)
    download_state(target, topology.name)
    return DoctorReport(bringup.doctor(topology, target, mode), is_real=target.real)
