"""The capacity plan as a result."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from meshlab.api.result import Table, frame_of
from meshlab.model import InputError, Topology
from meshlab.planning.explore import Exploration
from meshlab.planning.report import answers, capacity_plan, document
from meshlab.views.bar import Bar
from meshlab.views.links import Links
from meshlab.views.plots.plan_files import check_output, write_plans


class CapacityReport(Table):
    """A verdict per capacity-planning question. Returned by `Cluster.report`.

    Attributes
    ----------
    files
        The pages that were written.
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
    ) -> None:
        self.files = tuple(Path(file).expanduser() for file in files)
        for path in self.files:
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
            except OSError as error:
                raise InputError.single(path.parent, f"cannot be created: {error.strerror}") from None
            check_output(path)
        with Bar("Computing the capacity plan") as bar:
            found = answers(
                topology, horizon=horizon, samples=samples, seed=seed, changed=against, progress=bar.at
            )
            if self.files:
                self._report = write_plans(found, self.files, exploration=exploration, progress=bar.at)[
                    0
                ].report
            else:
                self._report = capacity_plan(found, exploration=exploration)
        assumed = sum(len(component.gaps) for component in topology)
        notes = [f"{line}." for line in found.sizing.lines] if found.sizing else []
        notes += [f"Values assumed rather than specified: {assumed}. See cluster.gaps."] if assumed else []
        super().__init__(
            f"Capacity plan for {topology.name}",
            frame_of(self._rows(0), dict.fromkeys(("question", "verdict", "answer"), str)),
            notes,
        )

    def actions(self) -> Table:
        """Return the recommended changes, most urgent first."""
        frame = frame_of(self._rows(1), {"priority": int, "action": str, "reason": str, "monthly_cost": str})
        return Table("Recommended changes" if len(frame) else "No change is recommended", frame)

    def _rows(self, section: int) -> list[list[str]]:
        tables = (
            block for block in self._report.sections[section].blocks if isinstance(block, document.Table)
        )
        return [[document.plain(cell) for cell in row] for table in tables for row in table.rows]

    def _repr_html_(self) -> str:
        links = Links((path, "the full plan, with methods and sources") for path in self.files)
        return super()._repr_html_() + (links._repr_html_() if self.files else "")
