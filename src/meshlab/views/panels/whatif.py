"""The what-if panel, with sliders for growth, planning horizon, traffic, inter-site delay and workers."""

import threading
from collections.abc import Callable, Sequence
from dataclasses import replace
from html import escape
from pathlib import Path
from typing import Any

import ipywidgets as widgets

from meshlab.base.errors import MeshlabError
from meshlab.base.keywords import accepts_keywords
from meshlab.base.messages.sanitize import format_count
from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.progress import Progress
from meshlab.capacity.report import compute_answers
from meshlab.capacity.report.formatting import span
from meshlab.capacity.whatif.change import Change, get_max_inter_site_latency, resolve_change
from meshlab.model import Topology
from meshlab.model.resolved_design import resolve
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.views.links import render_link
from meshlab.views.panels.components.outputs import BackgroundOutputs
from meshlab.views.panels.components.panel import Panel, synchronized
from meshlab.views.panels.components.purchases import render_purchases
from meshlab.views.plots.plan_files import WrittenPlan, write_plans
from meshlab.views.progress_bar import render_progress_bar
from meshlab.views.state_badges import render_status
from meshlab.views.whatif_tables import get_verdict, render_tables, render_verdict

SECONDS_PER_MONTH = 31_557_600.0 / 12
DEFAULT_MONTHS = 24
MAX_EXTRA_WORKERS = 3
NO_CHANGES = "current design"
EXPORT_PROGRESS_LABEL = f"computing {DEFAULT_SAMPLE_COUNT:,} Monte Carlo samples"

type _Experiment = tuple[EvaluatedDesign, EvaluatedDesign]
"""The design with the sliders' changes, and without them."""


class WhatIfPanel(Panel):
    """An experiment on a design: sliders, and their effect on the chains, capacity, latency, downtime and cost.

    The panel owns the experiment, and never changes the design. The design editor embeds it.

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
        self._base: EvaluatedDesign | None = None
        self._edits: Sequence[str] = ()
        self._outputs: BackgroundOutputs[_Experiment] | None = None  # None until the widgets are built
        self._syncing_controls = False  # true while code sets the sliders, whose events are then ignored
        self._writer: threading.Thread | None = None  # runs the latest export

    @property
    def horizon(self) -> float:
        """The planning horizon in seconds."""
        return self.months * SECONDS_PER_MONTH

    @property
    @synchronized
    def base(self) -> EvaluatedDesign:
        """The design with the sliders at their defaults."""
        conditions = Conditions(DEFAULT_MONTHS * SECONDS_PER_MONTH, samples=self.samples, seed=self.seed)
        base = EvaluatedDesign(resolve(self.topology), conditions)
        if self._base is None or base != self._base:  # Otherwise its figures are computed already.
            self._base = base
        return self._base

    @property
    @synchronized
    def answer(self) -> EvaluatedDesign:
        """The design at the current sliders. Its figures are computed when they are read."""
        conditions = Conditions(self.horizon, self.change.growth, samples=self.samples, seed=self.seed)
        changed = resolve_change(resolve(self.topology), replace(self.change, growth=1.0))
        answer, base = EvaluatedDesign(changed, conditions), self.base
        return base if answer == base else answer

    @synchronized
    def set_topology(self, topology: Topology, edits: Sequence[str]) -> None:
        """Repeat the experiment on another design. An exported plan names the `edits` that led to it."""
        self.topology = topology
        self._edits = edits
        self._refresh()

    @accepts_keywords(vars(Change()))
    @synchronized
    def set_sliders(self, *, months: int | None = None, **fields: Any) -> None:
        """Set the planning horizon, or any field of `Change` that is not None, and update the results."""
        self.change = replace(
            self.change, **{name: value for name, value in fields.items() if value is not None}
        )
        self.months = months or self.months
        self._refresh()

    def reset(self) -> None:
        """End the experiment."""
        self.set_sliders(months=DEFAULT_MONTHS, **vars(Change()))

    def settle(self) -> bool:
        """Wait until the results are displayed; return False on a timeout."""
        return self._outputs is None or self._outputs.settle()

    def _sync_controls(self) -> None:
        """Move any slider that differs from the current settings."""
        delay_ms = self._measure_delay_ms()
        values = vars(self.change) | {"months": self.months, "distance": self.change.distance * delay_ms}
        self._sliders["distance"].disabled = not delay_ms
        self._adopt_button.disabled = self.change.design == Change()
        self._syncing_controls = True
        try:
            for name, slider in self._sliders.items():
                slider.min = min(slider.min, values[name])
                slider.max = max(slider.max, values[name])
                slider.value = round(values[name], 9)
        finally:
            self._syncing_controls = False

    def _measure_delay_ms(self) -> float:
        return round(1000 * get_max_inter_site_latency(self.topology), 3)

    @synchronized
    def _on_slider_change(self, name: str, value: float) -> None:
        if self._syncing_controls:
            return
        if name == "distance":  # The slider shows the delay, and the experiment has its factor.
            delay_ms = self._measure_delay_ms()
            value = round(value, 3) / delay_ms if delay_ms else 1.0
        self.set_sliders(**{name: round(value, 9)})  # type: ignore[arg-type]

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        return render_verdict(self.answer, self.base) + render_tables(self.answer, self.base)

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
        self.folder.mkdir(parents=True, exist_ok=True)
        with self._lock:
            answer, changes = self.answer, self.describe_changes()
        results = compute_answers(
            answer.resolved.spec,
            horizon=answer.conditions.horizon_s,
            growth=answer.conditions.growth,
            samples=samples,
            seed=self.seed,
            progress=progress,
            tick=tick,
        )
        note = "" if changes == NO_CHANGES else changes
        files = [self.folder / f"capacity-plan{suffix}" for suffix in (".html", ".md")]
        return write_plans(results, files, design=self.design, note=note, progress=progress)

    def describe_changes(self) -> str:
        """Describe the edits of the design, and then the experiment."""
        return ", ".join([*self._edits, *list_settings(self.change)]) or NO_CHANGES

    def _build(self) -> Sequence[widgets.Widget]:
        return self.build_view()

    @synchronized
    def build_view(self, on_adopt: Callable[[], None] | None = None) -> list[widgets.Widget]:
        """Create the sliders and the results. With `on_adopt`, a button offers to keep the experiment."""
        max_delay_ms = max(100.0, 2 * self._measure_delay_ms())
        self._sliders = {
            "traffic": widgets.FloatSlider(min=1, max=10, step=0.1, description="traffic multiplier"),
            "growth": widgets.FloatSlider(min=0, max=5, step=0.1, description="data growth multiplier"),
            "months": widgets.IntSlider(min=3, max=120, step=3, description="planning horizon (months)"),
            "distance": widgets.FloatSlider(
                min=0.5, max=max_delay_ms, step=0.5, description="inter-site delay (ms, one way)"
            ),
            "workers": widgets.IntSlider(min=0, max=MAX_EXTRA_WORKERS, description="extra workers"),
        }
        for name, slider in self._sliders.items():
            slider.style.description_width = "220px"
            slider.layout.width = "490px"
            slider.observe(lambda change, name=name: self._on_slider_change(name, change["new"]), "value")
        reset_button = _create_button("Reset", "end the experiment", self.reset)
        self._adopt_button = _create_button(
            "Add to the design", "make the extra workers and the delay an edit", on_adopt
        )
        self._export_button = _create_button(
            "Export the plan", "write capacity-plan.html and capacity-plan.md", self._start_export
        )
        self._status = widgets.HTML()
        buttons = [reset_button, self._adopt_button, self._export_button]
        self._outputs = BackgroundOutputs(
            lambda experiment: render_verdict(*experiment),
            lambda experiment: render_tables(*experiment),
            _render_orders,
        )
        self._verdict, self._tables, orders = self._outputs.widgets
        self._refresh()
        return [
            *self._sliders.values(),
            widgets.HBox([*buttons, self._status], layout={"flex_flow": "row wrap"}),
            self._verdict,
            self._tables,
            orders.add_class("meshlab-purchases"),
        ]

    def _refresh(self) -> None:
        if self._outputs is not None:
            self._sync_controls()
            self._outputs.submit((self.answer, self.base))

    @synchronized
    def _start_export(self) -> None:
        """Export the plan in a background thread so that the sliders stay responsive."""
        if self._writer is not None and self._writer.is_alive():
            return
        self._export_button.disabled = True
        self._writer = threading.Thread(target=self._run_export, name="meshlab-export", daemon=True)
        self._writer.start()

    def _run_export(self) -> None:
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


def _create_button(label: str, tooltip: str, action: Callable[[], None] | None) -> widgets.Button:
    """Return a button. Without an action, it is hidden."""
    button = widgets.Button(description=label, tooltip=tooltip, layout={"width": "auto"})
    if action:
        button.on_click(lambda _: action())
    else:
        button.layout.display = "none"
    return button


def _render_orders(experiment: _Experiment) -> str:
    answer, base = experiment
    if answer == base:
        return ""
    return render_purchases(answer.resolved.spec, answer.conditions.horizon_s, answer.conditions.growth)


def list_settings(change: Change) -> list[str]:
    """Describe each setting that differs from the design."""
    descriptions = []
    if change.growth != 1:
        descriptions.append(f"growth x {change.growth:g}")
    if change.traffic != 1:
        descriptions.append(f"traffic x {change.traffic:g}")
    if change.distance != 1:
        descriptions.append(f"inter-site latency x {change.distance:.3g}")
    if change.workers:
        descriptions.append(format_count(change.workers, "more worker"))
    return descriptions
