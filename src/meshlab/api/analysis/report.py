"""The result of `Cluster.report`: a capacity plan that combines the analyses, optionally written to files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.api import arguments
from meshlab.api.analysis.path import build_decision
from meshlab.api.comparison import DesignComparison, compare
from meshlab.api.orders import build_bill_step_frame
from meshlab.api.result import Result, Table, build_frame, fits_repr
from meshlab.base.environment.manual import resolve_references
from meshlab.base.messages.warning_note import WarningNote
from meshlab.base.reporting import blocks
from meshlab.base.reporting.html import keep_dates_whole, render
from meshlab.capacity.evaluated_design import Conditions
from meshlab.capacity.explore.designs import CURRENT_DESIGN_NAME
from meshlab.capacity.progress import Progress
from meshlab.capacity.report import Signature, capacity_plan, compute_answers, formatting
from meshlab.capacity.report.chapters import actions
from meshlab.capacity.report.chapters.search import SearchText
from meshlab.capacity.report.chapters.tables import TextTable
from meshlab.capacity.report.text import format_risks
from meshlab.model import InputError, Topology
from meshlab.views.links import Links
from meshlab.views.plots.plan_files import WrittenPlan, check_output, write_plans
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.api.analysis.design_search import DesignSearch


def _tabulate(caption: str, frame: pd.DataFrame) -> TextTable:
    frame = frame.reset_index()
    return TextTable(caption, tuple(frame.columns), list(frame.itertuples(index=False)))


class CapacityReport(Result):
    """The orders, the bill, the main risks and a verdict per question. Returned by `Cluster.report`.

    `horizon` is in seconds, `growth` multiplies all growth rates, and `load` is in requests per second.
    `against` holds other designs to compare with, by label. With only one, the plan opens with the move to it.
    Without any, it opens with the move that the `search` recommends.

    Attributes
    ----------
    files, pages
        The paths of the pages that were written, and their contents.
    sizing
        When the workloads stop fitting after the loss of a node, host or zone, and the changes that prevent it.
    schedule
        The orders that make the first of those changes.
    group_promises
        The rows of `promises`.
    """

    def __init__(
        self,
        topology: Topology,
        files: Sequence[str | Path],
        horizon: float,
        against: Mapping[str, Topology],
        search: DesignSearch | None,
        *,
        samples: int,
        seed: int,
        growth: float = 1.0,
        load: float = 0.0,
        budget: float | None = None,
        day: date | None = None,
        spec_name: str = "",
        signature: Signature | None = None,
        progress: Progress | None = None,
        overwrite: bool = False,
    ) -> None:
        samples, seed = arguments.check_sampling(samples, seed)
        self._topology = topology
        self._against = dict(against)
        self._compare = partial(
            compare, horizon=f"{horizon}s", growth=growth, load=load, on=day, samples=samples, seed=seed
        )
        self.files = tuple(arguments.check_path("file", file) for file in files)
        for path in self.files:
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
            except OSError as error:
                raise InputError.single(path.parent, f"cannot be created: {error.strerror}") from None
            check_output(path)
        self.pages: tuple[WrittenPlan, ...] = ()
        searched, choices = None, self._against
        if search:
            designs = _tabulate(search.title, search._display_frame())
            searched = SearchText(search.recommended, designs, tuple(search.notes))
            if not choices and search.recommended and search.recommended != CURRENT_DESIGN_NAME:
                choices = {search.recommended: search.design(search.recommended)}
        with NotebookProgressBar("Computing the capacity plan") as bar:
            progress = progress or bar.update
            results = compute_answers(
                topology,
                horizon=horizon,
                growth=growth,
                load=load,
                samples=samples,
                seed=seed,
                day=day,
                budget=arguments.check_budget(budget),
                progress=progress,
            )
            decision = None
            if len(choices) == 1:
                [(label, chosen)] = choices.items()
                conditions = Conditions(horizon, growth, load, samples=samples, seed=seed)
                decision = build_decision(
                    topology,
                    chosen,
                    label=label,
                    conditions=conditions,
                    day=results.day,
                    budget=results.schedule.budget,
                )
            if self.files:
                self.pages = write_plans(
                    results,
                    self.files,
                    design=spec_name,
                    searched=searched,
                    comparison=self._tabulate_comparison(),
                    decision=decision,
                    signed=signature,
                    overwrite=overwrite,
                    progress=progress,
                )
                self._report = self.pages[0].report
            else:
                self._report = capacity_plan(results, searched=searched, decision=decision)
        self.sizing = results.sizing
        self.schedule = results.schedule
        self.group_promises = results.promises

    @cached_property
    def comparison(self) -> DesignComparison | None:
        """This design and those of `against`, as `meshlab.compare` gives them; None if there are no others."""
        if not self._against:
            return None
        label = "today" if "today" not in self._against else f"{self._topology.name} (this report)"
        return self._compare({label: self._topology, **self._against})

    def _tabulate_comparison(self) -> TextTable | None:
        if self.comparison is None:
            return None
        return _tabulate(self.comparison.title, self.comparison._split_rows().shown)

    @property
    def title(self) -> str:
        return " ".join(map(blocks.to_plain_text, self._report.summary.headline))

    @property
    def notes(self) -> Sequence[str]:
        summary = self._report.summary
        notes = []
        for line in (*summary.money, *summary.details):
            note = blocks.to_plain_text(line)
            notes.append(WarningNote(note) if note.removesuffix(".") in self.schedule.warnings else note)
        if assumed_count := sum(len(component.gaps) for component in self._topology):
            notes.append(f"Values assumed rather than specified: {assumed_count}. See cluster.gaps.")
        return tuple(notes)

    def to_frame(self) -> pd.DataFrame:
        """Return ``verdict`` and ``answer`` by question, starting with N+1 capacity, its fix and the worst risk."""
        return build_frame(
            self._report.summary.list_rows(), dict.fromkeys(("question", "verdict", "answer"), str)
        )

    def orders(self) -> pd.DataFrame:
        """Return today's bill, the orders by date, and the bill afterwards, which is the sum of the rows above it.

        Minor orders share one row. ``purchase_usd`` is NaN where nothing with a known price is bought.
        """
        return build_bill_step_frame(self._report.summary.bill_steps)

    def costs(self) -> pd.DataFrame:
        """Return the priced part of today's bill: chains, other workloads, shared costs and their ``total``."""
        return build_frame(self._report.summary.bill_parts.items(), {"part": str, "usd_per_month": float})

    def promises(self) -> pd.DataFrame:
        """Return what each group of `users` can be promised for each chain, without halts of its network.

        ``monthly_uptime`` is missed in at most one of 20 months; NaN if no usual objective is that safe.
        ``p99_after_loss_ms`` is for the worst loss that the chain must survive, which is that of a machine unless it
        has a `survives`. It is infinite if that loss stops the chain, or fails 1 % of the requests.
        """
        rows = (promise.to_dict().values() for promise in self.group_promises)
        numbers = ("monthly_uptime", "failed_request_fraction", "p99_ms", "p99_after_loss_ms")
        return build_frame(map(tuple, rows), {"group": str, "chain": str, **dict.fromkeys(numbers, float)}, 2)

    def actions(self) -> Table:
        """Return the recommended changes, most urgent first."""
        [section] = (section for section in self._report.sections if section.title == actions.TITLE)
        tables = (block for block in section.blocks if isinstance(block, blocks.Table))
        rows = ([blocks.to_plain_text(cell) for cell in row] for table in tables for row in table.rows)
        frame = build_frame(rows, {"priority": int, "action": str, "reason": str, "monthly_cost": str})
        if fix := self.sizing.fix:  # this table is read without the schedule
            frame = frame.replace({"action": {actions.PLACE_ORDERS: formatting.capitalise(fix.description)}})
        return Table(actions.TITLE if len(frame) else "No change is recommended", frame)

    def __repr__(self) -> str:
        summary = self._report.summary
        lines = [
            *map(blocks.to_plain_text, (*summary.headline, *summary.context)),
            *self._split_notes()[0],
            *format_risks(summary),
        ]
        pointer = "(more in .orders(), .actions(), .notes and .to_frame())"
        while not fits_repr("\n".join([*lines, pointer])) and len(lines) > len(summary.headline):
            lines.pop()
        return resolve_references("\n".join([*lines, pointer]))

    @property
    def links(self) -> Links:
        """The written files, which a notebook displays as links without the summary."""
        return Links((path, "the full plan") for path in self.files)

    def _repr_html_(self) -> str:
        summary = keep_dates_whole(
            render("views/plan_summary.html", summary=self._report.summary, notes=self._render_notes())
        )
        comparison = self.comparison._repr_html_() if self.comparison else ""
        return summary + comparison + (self.links._repr_html_() if self.files else "")
