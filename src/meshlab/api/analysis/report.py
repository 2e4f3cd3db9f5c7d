"""The result of `Cluster.report`: a capacity plan that combines the analyses, optionally written to files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.api import arguments
from meshlab.api.result import Result, Table, build_frame
from meshlab.model import InputError, Topology
from meshlab.planning.explore import Exploration
from meshlab.planning.progress import Progress
from meshlab.planning.report import Signed, answers, capacity_plan, document
from meshlab.views.links import Links
from meshlab.views.plots.plan_files import WrittenPlan, check_output, write_plans
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    import pandas as pd


class CapacityReport(Result):
    """A verdict per capacity-planning question. Returned by `Cluster.report`.

    `horizon` is in seconds, `growth` multiplies all growth rates, and `load` is in requests per second.
    `against` holds other designs to compare with, by label.

    Attributes
    ----------
    files, pages
        The paths of the pages that were written, and their contents.
    sizing
        When the workloads stop fitting after the loss of a node, host or zone, and the changes that prevent it.
    """

    def __init__(
        self,
        topology: Topology,
        files: Sequence[str | Path],
        horizon: float,
        against: Mapping[str, Topology],
        exploration: Exploration | None,
        *,
        samples: int,
        seed: int,
        growth: float = 1.0,
        load: float = 0.0,
        day: date | None = None,
        spec_name: str = "",
        signature: Signed | None = None,
        progress: Progress | None = None,
    ) -> None:
        samples, seed = arguments.check_sampling(samples, seed)
        self._topology = topology
        self.files = tuple(Path(file).expanduser() for file in files)
        for path in self.files:
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
            except OSError as error:
                raise InputError.single(path.parent, f"cannot be created: {error.strerror}") from None
            check_output(path)
        self.pages: tuple[WrittenPlan, ...] = ()
        with NotebookProgressBar("Computing the capacity plan") as bar:
            progress = progress or bar.update
            results = answers(
                topology,
                horizon=horizon,
                growth=growth,
                load=load,
                samples=samples,
                seed=seed,
                day=day,
                changed=against,
                progress=progress,
            )
            if self.files:
                self.pages = write_plans(
                    results,
                    self.files,
                    design=spec_name,
                    exploration=exploration,
                    signed=signature,
                    progress=progress,
                )
                self._report = self.pages[0].report
            else:
                self._report = capacity_plan(results, exploration=exploration)
        self.sizing = results.sizing

    @property
    def title(self) -> str:
        return f"Capacity plan for {self._topology.name}"

    @property
    def notes(self) -> Sequence[str]:
        notes = [f"{line}." for line in self.sizing.lines] if self.sizing else []
        if assumed_count := sum(len(component.gaps) for component in self._topology):
            notes.append(f"Values assumed rather than specified: {assumed_count}. See cluster.gaps.")
        return tuple(notes)

    def to_frame(self) -> pd.DataFrame:
        """Return ``verdict`` and ``answer`` by question."""
        return build_frame(self._extract_rows(0), dict.fromkeys(("question", "verdict", "answer"), str))

    def actions(self) -> Table:
        """Return the recommended changes, most urgent first."""
        frame = build_frame(
            self._extract_rows(1), {"priority": int, "action": str, "reason": str, "monthly_cost": str}
        )
        return Table("Recommended changes" if len(frame) else "No change is recommended", frame)

    def _extract_rows(self, section: int) -> list[list[str]]:
        """Return the table rows of a report section as text. Section 0 has the verdicts, and 1 the actions."""
        tables = (
            block for block in self._report.sections[section].blocks if isinstance(block, document.Table)
        )
        return [[document.to_plain_text(cell) for cell in row] for table in tables for row in table.rows]

    def _repr_html_(self) -> str:
        links = Links((path, "the full plan, with methods and sources") for path in self.files)
        return super()._repr_html_() + (links._repr_html_() if self.files else "")
