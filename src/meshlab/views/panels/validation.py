"""A notebook panel that compares a validation experiment's measurements with its simulation.

Validation checks the simulator against real software. A cell is one experiment: a system in one particular setting.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from html import escape
from typing import TYPE_CHECKING, Any

from meshlab.base.reporting.html import html_table
from meshlab.base.units import humanize_duration
from meshlab.validation.results import describe_experiment
from meshlab.validation.tables import TITLES
from meshlab.views.panels.components.background import LatestRequestWorker
from meshlab.views.panels.components.panel import STALE_CSS_CLASS, Panel, set_if_changed, synchronized
from meshlab.views.plots.curves import plot_curves
from meshlab.views.state_badges import render_status, render_svg_image

if TYPE_CHECKING:
    import ipywidgets as widgets
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

SIMULATED_FAULTS, SIMULATED_PUTS = 300, 4000
"""Sample sizes for a plot, which take a few seconds to simulate."""
SYSTEM_LABELS = {"etcd": "etcd", "vault": "Vault", "api": "Kubernetes API", "mesh": "WireGuard"}


Samples = Mapping[str, Sequence[float]]


@dataclass(frozen=True)
class ComparisonRequest:
    """The selected experiment (`cell`) and metric (`quantity`)."""

    cell: str
    quantity: str


@dataclass(frozen=True)
class ComparisonCurves:
    """A request, its simulated samples and, if the panel is displayed, the rendered plot."""

    request: ComparisonRequest
    samples: Samples
    picture: str = ""


class ValidationPanel(Panel):
    """Compare the measured and simulated distributions of a validation experiment.

    Parameters
    ----------
    documents
        Stored results by experiment name. The simulated curve is computed on demand with the current model.
    chosen
        The experiment to show initially. Defaults to the first.
    """

    name = "meshlab-validation-panel"

    def __init__(self, documents: Mapping[str, dict[str, Any]], chosen: str = "") -> None:
        super().__init__()
        self.documents = {
            name: document for name, document in documents.items() if _list_comparable_metrics(document)
        }
        cell = chosen or next(iter(self.documents))
        self.request = ComparisonRequest(cell, _list_comparable_metrics(self.documents[cell])[0])
        self.shown = ComparisonCurves(self.request, {})
        self._syncing_controls = False  # true while code sets the controls, whose events are then ignored
        self._samples: dict[str, Samples] = {}  # cached simulations, by experiment
        self._worker: LatestRequestWorker[ComparisonRequest, ComparisonCurves] = LatestRequestWorker(
            self._simulate, self._show_curves, self._lock, self._show_error
        )

    @property
    def document(self) -> dict[str, Any]:
        """The stored results of the displayed experiment."""
        return self.documents[self.shown.request.cell]

    @property
    def quantity(self) -> str:
        """The displayed metric."""
        return self.shown.request.quantity

    def choose(self, name: str, quantity: str = "") -> None:
        """Select an experiment and metric, and wait for them to be displayed."""
        self._update_request(name, quantity)
        self._worker.wait_until_idle(600.0)

    def settle(self) -> bool:
        """Wait for pending updates to be displayed."""
        return self._worker.wait_until_idle()

    @synchronized
    def _update_request(self, cell: str, quantity: str) -> None:
        metrics = _list_comparable_metrics(self.documents[cell])
        self.request = ComparisonRequest(cell, quantity if quantity in metrics else metrics[0])
        if self._container is not None:
            self._sync_controls()
            self._show_status("▶", "simulating …")
            self._curves.add_class(STALE_CSS_CLASS)
            self._table.add_class(STALE_CSS_CLASS)
        self._worker.submit(self.request)

    def figure(self, ax: Axes | None = None) -> Figure:
        """Plot the measured and simulated cumulative distributions."""
        if not self.shown.samples:
            self._worker.submit(self.request)
            self._worker.wait_until_idle(600.0)
        return self._plot(self.shown, ax)

    def _plot(self, curves: ComparisonCurves, ax: Axes | None = None) -> Figure:
        document = self.documents[curves.request.cell]
        quantity = curves.request.quantity
        setting = document["setting"]
        title = (
            f"{SYSTEM_LABELS[setting['system']]}: {TITLES[quantity]}, measured and simulated\n"
            f"{describe_experiment(setting)}"
        )
        measured_samples = document["real"][quantity]
        return plot_curves(measured_samples, curves.samples[quantity], title, TITLES[quantity], ax)

    def _simulate(self, request: ComparisonRequest) -> ComparisonCurves:
        from meshlab.validation.runner import simulate_samples

        document = self.documents[request.cell]
        if request.cell not in self._samples:
            count = SIMULATED_PUTS if document["setting"]["measure"] == "commit" else SIMULATED_FAULTS
            self._samples[request.cell] = simulate_samples(document, count)
        curves = ComparisonCurves(request, self._samples[request.cell])
        return curves if self._container is None else self._add_plot(curves)

    def _add_plot(self, curves: ComparisonCurves) -> ComparisonCurves:
        alt_text = f"Cumulative distributions, measured and simulated: {TITLES[curves.request.quantity]}"
        return replace(curves, picture=render_svg_image(self._plot(curves), alt_text))

    def _show_curves(self, curves: ComparisonCurves) -> None:
        self.shown = curves
        self._refresh()

    def _show_error(self, error: Exception) -> None:
        if self._container is not None:
            self._show_status("✖", f"simulation failed: {error}", is_error=True)

    def table(self) -> str:
        """Return the experiment's stored quantiles as an HTML table."""
        rows = []
        for key in _list_comparable_metrics(self.document):
            comparison = self.document["comparison"][key]
            for side in ("real", "simulated"):
                values = [humanize_duration(quantile["value"] / 1000) for quantile in comparison[side]]
                count = f"{comparison[f'{side}_n']:,}"
                rows.append((f"{TITLES[key]}, {'measured' if side == 'real' else side}", count, *values))
        setting = self.document["setting"]
        caption = f"{SYSTEM_LABELS[setting['system']]}, {describe_experiment(setting)}"
        return html_table("meshlab-cell", caption, ["metric", "samples", "median", "p90", "p99"], rows)

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        return self.table()

    def _build(self) -> Sequence[widgets.Widget]:
        import ipywidgets as widgets

        wide_layout = widgets.Layout(width="560px", max_width="98%")
        self._experiment_picker = widgets.Dropdown(
            options=self._list_experiment_options(),
            value=self.request.cell,
            description="experiment",
            layout=wide_layout,
        )
        self._metric_picker = widgets.Dropdown(
            options=self._list_metric_options(),
            value=self.request.quantity,
            description="metric",
            layout=wide_layout,
        )
        self._experiment_picker.observe(lambda change: self._on_select(cell=change["new"]), names="value")
        self._metric_picker.observe(lambda change: self._on_select(quantity=change["new"]), names="value")
        self._status, self._table, self._curves = widgets.HTML(), widgets.HTML(), widgets.HTML()
        return [
            widgets.VBox([self._experiment_picker, self._metric_picker, self._status]),
            self._curves,
            self._table,
        ]

    def _list_experiment_options(self) -> list[tuple[str, str]]:
        named_settings = [(document["setting"], name) for name, document in self.documents.items()]
        return [
            (f"{SYSTEM_LABELS[setting['system']]}: {describe_experiment(setting)}", name)
            for setting, name in named_settings
        ]

    def _list_metric_options(self) -> list[tuple[str, str]]:
        return [(TITLES[key], key) for key in _list_comparable_metrics(self.documents[self.request.cell])]

    @synchronized
    def _on_select(self, cell: str = "", quantity: str = "") -> None:
        if not self._syncing_controls:
            self._update_request(cell or self.request.cell, quantity or self.request.quantity)

    def _sync_controls(self) -> None:
        """Set the dropdowns to the current request, offering only that experiment's metrics."""
        self._syncing_controls = True
        try:
            self._experiment_picker.value = self.request.cell
            if self._metric_picker.options != tuple(self._list_metric_options()):
                self._metric_picker.options = self._list_metric_options()
            self._metric_picker.value = self.request.quantity
        finally:
            self._syncing_controls = False

    def _refresh(self) -> None:
        if self._container is None:
            return
        if not self.shown.picture:
            self._update_request(self.request.cell, self.request.quantity)
            set_if_changed(self._table, self.table())
            return
        set_if_changed(self._curves, self.shown.picture)
        set_if_changed(self._table, self.table())
        if self.shown.request == self.request:
            self._curves.remove_class(STALE_CSS_CLASS)
            self._table.remove_class(STALE_CSS_CLASS)
            self._show_status(
                "●", f"{describe_experiment(self.document['setting'])}: {TITLES[self.quantity]}"
            )

    def _show_status(self, symbol: str, text: str, *, is_error: bool = False) -> None:
        set_if_changed(self._status, render_status(f"{symbol} {escape(text)}", is_error=is_error))

    def __repr__(self) -> str:
        return f"ValidationPanel: {self.shown.request.cell}, {TITLES[self.quantity]}"


def _list_comparable_metrics(document: dict[str, Any]) -> list[str]:
    """Return the metrics that have both measured and simulated samples."""
    return [key for key in TITLES if key in document["comparison"]]
