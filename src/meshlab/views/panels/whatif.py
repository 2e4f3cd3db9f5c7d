"""The what-if panel, with sliders for growth, planning horizon, load, inter-site delay and workers."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.model import Topology
from meshlab.planning.report.formatting import span
from meshlab.planning.sampling import WORLDS
from meshlab.planning.whatif import Change, Quick, QuickAnswer, changed, farthest
from meshlab.views.bar import bar_html
from meshlab.views.links import link_html
from meshlab.views.panels.components.heap import set_aside
from meshlab.views.panels.components.panel import Panel, in_turn
from meshlab.views.state_badges import status_html
from meshlab.views.whatif_tables import answer_html, words

if TYPE_CHECKING:
    import ipywidgets as widgets

    from meshlab.planning.progress import Progress
    from meshlab.views.plots.plan_files import WrittenPlan

MONTH = 31_557_600.0 / 12
MOST_WORKERS = 3
COMPUTED = f"computing {WORLDS:,} Monte Carlo samples"


class WhatIfPanel(Panel):
    """Sliders that show how changes affect availability, latency, capacity and cost.

    Parameters
    ----------
    topology
        The cluster model. It is not modified.
    folder
        Where `export` writes the plan.
    design
        The design's name in the plan, usually its file name.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> panel = WhatIfPanel(reference())
    >>> before = panel.answer.first.days_left.mid
    >>> panel.turn(growth=2.0)
    >>> round(before / panel.answer.first.days_left.mid, 6)
    2.0
    """

    name = "meshlab-whatif-panel"

    def __init__(
        self, topology: Topology, folder: Path | str = ".", *, design: str = "", seed: int = 0
    ) -> None:
        super().__init__()
        self.topology = topology
        self.folder = Path(folder)
        self.design = design or topology.name
        self.quick = Quick(topology, seed=seed)
        self.change = Change()
        self.months = 24
        self.base: QuickAnswer = self.quick(self.change, self.horizon)
        self.answer = self.base
        self._placing = False
        self._writer: threading.Thread | None = None

    @property
    def horizon(self) -> float:
        """The planning horizon in seconds."""
        return self.months * MONTH

    @in_turn
    def turn(
        self,
        *,
        growth: float | None = None,
        months: int | None = None,
        load: float | None = None,
        distance: float | None = None,
        workers: int | None = None,
    ) -> None:
        """Set the given sliders and update the results."""
        current = self.change
        self.change = Change(
            current.growth if growth is None else growth,
            current.load if load is None else load,
            current.distance if distance is None else distance,
            current.workers if workers is None else workers,
        )
        self.months = self.months if months is None else months
        with set_aside():
            self.answer = self.quick(self.change, self.horizon)
            self._refresh()

    def reset(self) -> None:
        """Reset all sliders."""
        self.turn(growth=1.0, months=24, load=0.0, distance=1.0, workers=0)

    def _place(self) -> None:
        """Move any slider that differs from the current settings."""
        change = self.change
        values = (change.growth, self.months, change.load, change.distance * self._near, change.workers)
        self._placing = True
        try:
            for slider, value in zip(self._sliders, values, strict=True):
                slider.max = max(slider.max, value)
                if abs(slider.value - value) > 1e-9:
                    slider.value = value
        finally:
            self._placing = False

    @in_turn
    def _moved(self, **by: Any) -> None:
        if not self._placing:
            self.turn(**by)

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        return answer_html(self.answer, self.base, bars=False)

    def export(
        self,
        samples: int = WORLDS,
        progress: Progress | None = None,
        *,
        tick: Callable[[], None] | None = None,
    ) -> tuple[WrittenPlan, ...]:
        """Write the capacity plan for the current settings as HTML and Markdown.

        Parameters
        ----------
        progress
            Called before each step with (completed, total, step name).
        tick
            Called without arguments as the work advances, ``meshlab.planning.report.STEPS`` times.

        Raises
        ------
        InputError
            The folder cannot be written to.
        """
        from meshlab.planning.report import answers
        from meshlab.views.plots.plan_files import write_plans

        self.folder.mkdir(parents=True, exist_ok=True)
        with self._turn:
            change = self.change
            horizon = self.horizon
        results = answers(
            changed(self.topology, change),
            horizon=horizon,
            growth=change.growth,
            load=change.load,
            samples=samples,
            seed=self.quick.seed,
            progress=progress,
            tick=tick,
        )
        note = "" if change == Change() else turned(change)
        files = [self.folder / f"capacity-plan{suffix}" for suffix in (".html", ".md")]
        return write_plans(results, files, design=self.design, note=note, progress=progress)

    def said(self) -> str:
        """Describe the current changes."""
        return turned(self.change)

    @in_turn
    def said_in_full(self) -> str:
        """Describe the current changes and their results."""
        return f"{self.said()[0].upper()}{self.said()[1:]}: {words(self.answer)}"

    def _build(self) -> Sequence[widgets.Widget]:
        import ipywidgets as widgets

        box = widgets.Layout
        style = {"description_width": "190px"}
        wide = box(width="460px")
        common: dict[str, Any] = {"style": style, "layout": wide, "continuous_update": True}
        self._near = round(1000 * farthest(self.topology), 3)
        growth = widgets.FloatSlider(
            value=1.0,
            min=0.0,
            max=5.0,
            step=0.1,
            description="data growth multiplier",
            readout_format=".1f",
            **common,
        )
        months = widgets.IntSlider(
            value=24, min=3, max=120, step=3, description="planning horizon (months)", **common
        )
        load = widgets.FloatSlider(
            value=0.0,
            min=0.0,
            max=2000.0,
            step=20.0,
            description="load (requests/s)",
            readout_format=".0f",
            **common,
        )
        delay = widgets.FloatSlider(
            value=self._near,
            min=min(0.5, self._near),
            max=max(100.0, 2 * self._near),
            step=0.5,
            description="inter-site delay (ms, one way)",
            readout_format=".1f",
            disabled=not self._near,
            **common,
        )
        workers = widgets.IntSlider(value=0, min=0, max=MOST_WORKERS, description="extra workers", **common)
        growth.observe(lambda change: self._moved(growth=change["new"]), names="value")
        months.observe(lambda change: self._moved(months=change["new"]), names="value")
        load.observe(lambda change: self._moved(load=change["new"]), names="value")
        delay.observe(
            lambda change: self._moved(distance=round(change["new"], 3) / self._near), names="value"
        )
        workers.observe(lambda change: self._moved(workers=change["new"]), names="value")
        self._sliders = (growth, months, load, delay, workers)
        reset_button = widgets.Button(
            description="Reset", tooltip="reset all sliders", layout=box(width="auto")
        )
        reset_button.on_click(lambda _: self.reset())
        self._save = widgets.Button(
            description="Export the plan",
            tooltip="write capacity-plan.html and capacity-plan.md",
            layout=box(width="auto"),
        )
        self._save.on_click(lambda _: self._export())
        self._status = widgets.HTML()
        self._shown = widgets.HTML()
        buttons = widgets.HBox([reset_button, self._save, self._status], layout=box(flex_flow="row wrap"))
        return [widgets.VBox([*self._sliders, buttons]), self._shown]

    def _refresh(self) -> None:
        if self._whole is not None:
            self._place()
            self._shown.value = answer_html(self.answer, self.base)

    @in_turn
    def _export(self) -> None:
        """Export the plan in a background thread so that the sliders stay responsive."""
        if self._writer is not None and self._writer.is_alive():
            return
        self._save.disabled = True
        self._writer = threading.Thread(target=self._write, name="meshlab-export", daemon=True)
        self._writer.start()

    def _write(self) -> None:
        from meshlab.model.errors import MeshlabError

        changes = self.said()
        self._say(bar_html(COMPUTED, 0, 0))
        try:
            written = self.export(progress=self._told)
        except (MeshlabError, OSError) as error:
            self._say(escape(f"✖ export failed: {error}"), bad=True)
        else:
            names = " and ".join(link_html(plan.files[0]) for plan in written)
            numbers = f"{written[0].numbers} numbers with their sources ({changes})"
            self._say(f"● exported {names}, {escape(numbers)}")
        finally:
            self._save.disabled = False

    def _told(self, done: int, count: int, what: str) -> None:
        if what:
            self._say(bar_html(f"{COMPUTED}: {what}", done, count))

    def _say(self, html: str, bad: bool = False) -> None:
        self._status.value = status_html(html, bad=bad)

    def __repr__(self) -> str:
        return f"WhatIfPanel of {self.topology.name}, for {span(self.horizon)}: {self.said()}. {words(self.answer)}"


def turned(change: Change) -> str:
    """List the settings that differ from the current design."""
    parts = []
    if change.growth != 1:
        parts.append(f"growth x {change.growth:g}")
    if change.load:
        parts.append(f"{change.load:g} requests/s")
    if change.distance != 1:
        parts.append(f"inter-site latency x {change.distance:.3g}")
    if change.workers:
        parts.append(f"{change.workers} more worker{'s' if change.workers > 1 else ''}")
    return ", ".join(parts) or "current design"
