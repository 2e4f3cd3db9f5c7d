"""Export of a capacity plan as a single HTML page, or as Markdown with PNG files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.base.errors import InputError
from meshlab.base.folders import write_document
from meshlab.base.reporting.blocks import Figure, Number, to_plain_text
from meshlab.capacity.progress import Progress, StepCounter
from meshlab.capacity.report import Answers, Report, Signature, capacity_plan, html, markdown
from meshlab.capacity.report.chapters.move import Decision
from meshlab.capacity.report.chapters.search import SearchText
from meshlab.capacity.report.chapters.tables import TextTable
from meshlab.views.images import render_png, render_svg_image

if TYPE_CHECKING:
    from matplotlib.figure import Figure as Drawing

_DPI = 150
_SUPPORTED_SUFFIXES = (".html", ".md")


@dataclass(frozen=True)
class WrittenPlan:
    """An exported report and its files, with the main document first."""

    files: tuple[Path, ...]
    report: Report

    @property
    def numbers(self) -> int:
        """The count of sourced numbers in the report."""
        return sum(isinstance(fragment, Number) for line in self.report.lines() for fragment in line)

    @property
    def answer(self) -> list[list[str]]:
        """The key results as rows of question, verdict and answer."""
        return self.report.summary.list_rows()


def check_output(path: Path) -> None:
    """Raise `InputError` unless `path` is a .html or .md file name in an existing directory."""
    if path.suffix not in _SUPPORTED_SUFFIXES:
        raise InputError.single(str(path), "the file name must end in .html or .md", "for example plan.html")
    if not path.parent.is_dir():
        raise InputError.single(str(path), f"directory {path.parent} does not exist", "create it first")


def write_plans(
    answers: Answers,
    paths: Sequence[Path],
    *,
    design: str = "",
    note: str = "",
    searched: SearchText | None = None,
    comparison: TextTable | None = None,
    decision: Decision | None = None,
    signed: Signature | None = None,
    progress: Progress | None = None,
    overwrite: bool = False,
) -> tuple[WrittenPlan, ...]:
    """Write a capacity plan to each path, in the format of its suffix. Each figure is built only once.

    `progress` is called before each figure and document with (completed, total, step name). For `overwrite`, see
    `write_document`. The other keyword arguments are passed to the report builder.
    """
    from meshlab.views.plots.plan_figures import get_figure_factories

    for path in paths:
        check_output(path)
    report = capacity_plan(
        answers,
        design=design,
        note=note,
        searched=searched,
        comparison=comparison,
        decision=decision,
        signed=signed,
    )
    factories = get_figure_factories(answers)
    blocks = (block for section in report.sections for block in section.blocks)
    shown = {block.name: block for block in blocks if isinstance(block, Figure) and block.name in factories}
    suffixes = {path.suffix for path in paths}
    images: dict[str, str] = {}
    pngs: dict[str, bytes] = {}
    steps = StepCounter(len(shown) + len(paths), progress)
    for name in filter(shown.__contains__, factories):
        steps.begin(f"drawing the {name} figure")
        figure = factories[name]()
        if ".md" in suffixes:
            pngs[name] = render_png(figure, _DPI)
        if ".html" in suffixes:
            images[name] = _render_image(figure, to_plain_text(shown[name].caption))
    written_plans = []
    for path in paths:
        steps.begin(path.name)
        files = (
            {path: html(report, images)} if path.suffix == ".html" else _render_markdown(path, report, pngs)
        )
        write_document(files, overwrite=overwrite)
        written_plans.append(WrittenPlan(tuple(files), report))
    steps.end()
    return tuple(written_plans)


def _render_image(figure: Drawing, caption: str) -> str:
    """Return an ``<img>`` tag with SVG whose text the browser draws. That takes half the time of a PNG."""
    import matplotlib

    with matplotlib.rc_context({"svg.fonttype": "none"}):
        return render_svg_image(figure, caption)


def _render_markdown(path: Path, report: Report, pngs: Mapping[str, bytes]) -> dict[Path, str | bytes]:
    names = {name: f"{path.stem}-{name}.png" for name in pngs}
    figures = {path.with_name(names[name]): png for name, png in pngs.items()}
    return {path: markdown(report, names), **figures}
