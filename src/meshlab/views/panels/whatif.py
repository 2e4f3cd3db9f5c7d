"""The what-if panel, with sliders for growth, planning horizon, load, inter-site delay and workers."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.report.formatting import span
from meshlab.capacity.whatif.change import Change, get_max_inter_site_latency, resolve_change
from meshlab.model import Topology
from meshlab.model.resolved_design import resolve
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.views.links import render_link
from meshlab.views.panels.components.heap import freeze_heap
from meshlab.views.panels.components.panel import Panel, synchronized
from meshlab.views.progress_bar import render_progress_bar
from meshlab.views.state_badges import render_status
from meshlab.views.whatif_tables import get_verdict, render_result

if TYPE_CHECKING:
    import ipywidgets as widgets

    from meshlab.capacity.progress import Progress
    from meshlab.views.plots.plan_files import WrittenPlan

SECONDS_PER_MONTH = 31_557_600.0 / 12
DEFAULT_MONTHS = 24
MAX_EXTRA_WORKERS = 3
NO_CHANGES = "current design"
EXPORT_PROGRESS_LABEL = f"computing {DEFAULT_SAMPLE_COUNT:,} Monte Carlo samples"


class WhatIfPanel(Panel):
    """Sliders that show how changes affect availability, latency, capacity and cost.

    The design editor extends this panel.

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
    >>> before = panel.answer.resources[0].days_left.mid
    >>> panel.set_sliders(growth=2.0)
    >>> round(before / panel.answer.resources[0].days_left.mid, 6)
    2.0
    """

    name = "meshlab-whatif-panel"
    samples = DEFAULT_SAMPLE_COUNT

    def __init__(
        self, topology: Topology, folder: Path | str = ".", *, design: str = "", seed: int = 0
    ) -> None:
        super().__init__()
        self.topology = topology
        self.folder = Path(folder)
        self.design = design or topology.name
        self.seed = seed
        self.change = Change()
        self.months = DEFAULT_MONTHS
        self._original = topology  # a subclass that edits the design replaces `topology`
        self._syncing_controls = False  # true while code sets the sliders, whose events are then ignored
        self._writer: threading.Thread | None = None  # runs the latest export

    @property
    def horizon(self) -> float:
        """The planning horizon in seconds."""
        return self.months * SECONDS_PER_MONTH

    @property
    def base(self) -> EvaluatedDesign:
        """The original design, with the sliders at their defaults."""
        conditions = Conditions(DEFAULT_MONTHS * SECONDS_PER_MONTH, samples=self.samples, seed=self.seed)
        return EvaluatedDesign(resolve(self._original), conditions)

    @property
    @synchronized
    def answer(self) -> EvaluatedDesign:
        """The design at the current sliders. Its figures are computed when they are read."""
        change = self.change
        conditions = Conditions(
            self.horizon, change.growth, change.load, samples=self.samples, seed=self.seed
        )
        return EvaluatedDesign(resolve_change(resolve(self.topology), change.design), conditions)

    @synchronized
    def set_sliders(
        self,
        *,
        growth: float | None = None,
        months: int | None = None,
        load: float | None = None,
        distance: float | None = None,
        workers: int | None = None,
    ) -> None:
        """Set the given sliders and update the results. None leaves a slider unchanged.

        `growth` multiplies growth rates, `months` is the horizon, `load` is in requests per second, `distance`
        multiplies inter-site latency, and `workers` counts extra workers.
        """
        current = self.change
        change = Change(
            current.growth if growth is None else growth,
            current.load if load is None else load,
            current.distance if distance is None else distance,
            current.workers if workers is None else workers,
        )
        self.months = self.months if months is None else months
        with freeze_heap():
            self._set_change(change)
            self._refresh()

    def _set_change(self, change: Change) -> None:
        self.change = change

    def reset(self) -> None:
        """Reset all sliders."""
        self.set_sliders(growth=1.0, months=DEFAULT_MONTHS, load=0.0, distance=1.0, workers=0)

    def _sync_controls(self) -> None:
        """Move any slider that differs from the current settings."""
        change = self.change
        self._baseline_delay_ms = self._measure_delay_ms()
        self._delay_slider.disabled = not self._baseline_delay_ms
        values = (
            change.growth,
            self.months,
            change.load,
            change.distance * self._baseline_delay_ms,
            change.workers,
        )
        self._syncing_controls = True
        try:
            for slider, value in zip(self._sliders, values, strict=True):
                slider.min = min(slider.min, value)
                slider.max = max(slider.max, value)
                if abs(slider.value - value) > 1e-9:
                    slider.value = value
        finally:
            self._syncing_controls = False

    def _measure_delay_ms(self) -> float:
        return round(1000 * get_max_inter_site_latency(self.topology), 3)

    @synchronized
    def _on_slider_change(self, **settings: Any) -> None:
        if not self._syncing_controls:
            self.set_sliders(**settings)

    @synchronized
    def _on_delay_change(self, delay_ms: float) -> None:
        if self._baseline_delay_ms:
            self._on_slider_change(distance=round(delay_ms, 3) / self._baseline_delay_ms)

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        return render_result(self.answer, self.base)

    def export(
        self,
        samples: int = DEFAULT_SAMPLE_COUNT,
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
            Called without arguments as the work advances, ``meshlab.capacity.report.STEPS`` times.

        Raises
        ------
        InputError
            The folder cannot be written to.
        """
        from meshlab.capacity.report import compute_answers
        from meshlab.views.plots.plan_files import write_plans

        self.folder.mkdir(parents=True, exist_ok=True)
        with self._lock:
            answer, changes = self.answer, self.describe_changes()
        results = compute_answers(
            answer.resolved.spec,
            horizon=answer.conditions.horizon_s,
            growth=answer.conditions.growth,
            load=answer.conditions.load,
            samples=samples,
            seed=self.seed,
            progress=progress,
            tick=tick,
        )
        note = "" if changes == NO_CHANGES else changes
        files = [self.folder / f"capacity-plan{suffix}" for suffix in (".html", ".md")]
        return write_plans(results, files, design=self.design, note=note, progress=progress)

    def describe_changes(self) -> str:
        """Describe the current changes."""
        return format_change(self.change)

    def _build(self) -> Sequence[widgets.Widget]:
        import ipywidgets as widgets

        make_layout = widgets.Layout
        style = {"description_width": "190px"}
        wide_layout = make_layout(width="460px")
        slider_options: dict[str, Any] = {"style": style, "layout": wide_layout, "continuous_update": True}
        self._baseline_delay_ms = self._measure_delay_ms()
        growth = widgets.FloatSlider(
            value=1.0,
            min=0.0,
            max=5.0,
            step=0.1,
            description="data growth multiplier",
            readout_format=".1f",
            **slider_options,
        )
        months = widgets.IntSlider(
            value=DEFAULT_MONTHS,
            min=3,
            max=120,
            step=3,
            description="planning horizon (months)",
            **slider_options,
        )
        load = widgets.FloatSlider(
            value=0.0,
            min=0.0,
            max=2000.0,
            step=20.0,
            description="load (requests/s)",
            readout_format=".0f",
            **slider_options,
        )
        delay = widgets.FloatSlider(
            value=self._baseline_delay_ms,
            min=min(0.5, self._baseline_delay_ms),
            max=max(100.0, 2 * self._baseline_delay_ms),
            step=0.5,
            description="inter-site delay (ms, one way)",
            readout_format=".1f",
            disabled=not self._baseline_delay_ms,
            **slider_options,
        )
        workers = widgets.IntSlider(
            value=0, min=0, max=MAX_EXTRA_WORKERS, description="extra workers", **slider_options
        )
        growth.observe(lambda change: self._on_slider_change(growth=change["new"]), names="value")
        months.observe(lambda change: self._on_slider_change(months=change["new"]), names="value")
        load.observe(lambda change: self._on_slider_change(load=change["new"]), names="value")
        delay.observe(lambda change: self._on_delay_change(change["new"]), names="value")
        workers.observe(lambda change: self._on_slider_change(workers=change["new"]), names="value")
        self._delay_slider = delay
        self._sliders = (growth, months, load, delay, workers)
        reset_button = widgets.Button(
            description="Reset", tooltip="reset all sliders", layout=make_layout(width="auto")
        )
        reset_button.on_click(lambda _: self.reset())
        self._export_button = widgets.Button(
            description="Export the plan",
            tooltip="write capacity-plan.html and capacity-plan.md",
            layout=make_layout(width="auto"),
        )
        self._export_button.on_click(lambda _: self._start_export())
        self._status = widgets.HTML()
        self._results = widgets.HTML()
        buttons = widgets.HBox(
            [reset_button, self._export_button, self._status], layout=make_layout(flex_flow="row wrap")
        )
        return [widgets.VBox([*self._sliders, buttons]), self._results]

    def _refresh(self) -> None:
        if self._container is not None:
            self._sync_controls()
            self._show_results()

    def _show_results(self) -> None:
        self._results.value = render_result(self.answer, self.base)

    @synchronized
    def _start_export(self) -> None:
        """Export the plan in a background thread so that the sliders stay responsive."""
        if self._writer is not None and self._writer.is_alive():
            return
        self._export_button.disabled = True
        self._writer = threading.Thread(target=self._run_export, name="meshlab-export", daemon=True)
        self._writer.start()

    def _run_export(self) -> None:
        from meshlab.base.errors import MeshlabError

        changes = self.describe_changes()
        self._show_status(render_progress_bar(EXPORT_PROGRESS_LABEL, 0, 0))
        try:
            written_plans = self.export(progress=self._show_progress)
        except (MeshlabError, OSError) as error:
            self._show_status(escape(f"✖ export failed: {error}"), is_error=True)
        else:
            names = " and ".join(render_link(plan.files[0]) for plan in written_plans)
            numbers = f"{written_plans[0].numbers} numbers with their sources ({changes})"
            self._show_status(f"● exported {names}, {escape(numbers)}")
        finally:
            self._export_button.disabled = False

    def _show_progress(self, done: int, count: int, step_name: str) -> None:
        if step_name:
            self._show_status(render_progress_bar(f"{EXPORT_PROGRESS_LABEL}: {step_name}", done, count))

    def _show_status(self, html: str, is_error: bool = False) -> None:
        self._status.value = render_status(html, is_error=is_error)

    def __repr__(self) -> str:
        return (
            f"WhatIfPanel of {self.topology.name}, for {span(self.horizon)}: {self.describe_changes()}."
            f" {get_verdict(self.answer).text}"
        )


def format_change(change: Change) -> str:
    """List the settings that differ from the current design."""
    descriptions = []
    if change.growth != 1:
        descriptions.append(f"growth x {change.growth:g}")
    if change.load:
        descriptions.append(f"{change.load:g} requests/s")
    if change.distance != 1:
        descriptions.append(f"inter-site latency x {change.distance:.3g}")
    if change.workers:
        descriptions.append(f"{change.workers} more worker{'s' if change.workers > 1 else ''}")
    return ", ".join(descriptions) or NO_CHANGES
