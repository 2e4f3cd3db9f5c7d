"""Export of a capacity plan as a single HTML page, or as Markdown with PNG files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from meshlab.model.errors import InputError
from meshlab.planning.explore import Exploration
from meshlab.planning.progress import Progress, StepCounter
from meshlab.planning.report import Answers, Report, Signature, capacity_plan, html, markdown
from meshlab.reporting.blocks import Number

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


def write_plan(
    answers: Answers,
    path: Path,
    *,
    design: str = "",
    note: str = "",
    exploration: Exploration | None = None,
    signed: Signature | None = None,
    progress: Progress | None = None,
) -> WrittenPlan:
    """Write a capacity plan in the format given by the file suffix.

    `progress` is called before each figure and document with (completed, total, step name). The other keyword
    arguments are passed to the report builder.

    Raises
    ------
    InputError
        The file cannot be written.
    """
    [written_plan] = write_plans(
        answers, [path], design=design, note=note, exploration=exploration, signed=signed, progress=progress
    )
    return written_plan


def write_plans(
    answers: Answers,
    paths: Sequence[Path],
    *,
    design: str = "",
    note: str = "",
    exploration: Exploration | None = None,
    signed: Signature | None = None,
    progress: Progress | None = None,
) -> tuple[WrittenPlan, ...]:
    """Like `write_plan`, but write several files and draw the figures only once."""
    from meshlab.views.plots.plan_figures import DPI, get_figure_factories
    from meshlab.views.state_badges import render_png

    for path in paths:
        check_output(path)
    report = capacity_plan(answers, design=design, note=note, exploration=exploration, signed=signed)
    factories = get_figure_factories(answers)
    pictures = {}
    steps = StepCounter(len(factories) + len(paths), progress)
    for name, draw in factories.items():
        steps.begin(f"drawing the {name} figure")
        pictures[name] = render_png(draw(), DPI)
    written_plans = []
    for path in paths:
        steps.begin(path.name)
        written_plans.append(WrittenPlan(_write_document(path, report, pictures), report))
    steps.end()
    return tuple(written_plans)


def _write_document(path: Path, report: Report, pictures: Mapping[str, bytes]) -> tuple[Path, ...]:
    files = [path]
    try:
        if path.suffix == ".html":
            path.write_text(html(report, pictures), encoding="utf-8")
        else:
            names = {name: f"{path.stem}-{name}.png" for name in pictures}
            path.write_text(markdown(report, names), encoding="utf-8")
            for name, picture in pictures.items():
                files.append(path.with_name(names[name]))
                files[-1].write_bytes(picture)
    except OSError as error:
        raise InputError.single(
            str(path), f"cannot be written: {error.strerror}", "choose another path"
        ) from None
    return tuple(files)
