"""A notebook panel that compares a validation experiment's measurements with its simulation.

Validation checks the simulator against real software. A cell is one experiment: a system in one particular setting.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import ipywidgets as widgets
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.base.reporting.html import html_table
from meshlab.base.units import humanize_duration
from meshlab.validation.results import describe_experiment
from meshlab.validation.runner import simulate_samples
from meshlab.validation.tables import TITLES
from meshlab.views.images import render_svg_image
from meshlab.views.panels.components.outputs import BackgroundOutputs
from meshlab.views.panels.components.panel import Panel, synchronized
from meshlab.views.plots.curves import plot_curves

SIMULATED_FAULTS, SIMULATED_PUTS = 300, 4000
"""Sample sizes for a plot, which take a few seconds to simulate."""
SYSTEM_LABELS = {"etcd": "etcd", "vault": "Vault", "api": "Kubernetes API", "mesh": "WireGuard"}


@dataclass(frozen=True)
class ComparisonRequest:
    """The selected experiment (`cell`) and metric (`quantity`)."""

    cell: str
    quantity: str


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
        self._syncing_controls = False  # true while code sets the controls, whose events are then ignored
        self._samples: dict[str, Mapping[str, Sequence[float]]] = {}  # simulated, by experiment and metric
        self._outputs = BackgroundOutputs(self._render_table, self._render_curves)

    @property
    def quantities(self) -> list[str]:
        """The metrics of the selected experiment."""
        return _list_comparable_metrics(self.documents[self.request.cell])

    @synchronized
    def choose(self, name: str, quantity: str = "") -> None:
        """Select an experiment, and this metric if it has it."""
        metrics = _list_comparable_metrics(self.documents[name])
        self.request = ComparisonRequest(name, quantity if quantity in metrics else metrics[0])
        self._refresh()

    def settle(self) -> bool:
        """Wait for pending updates to be displayed."""
        return self._outputs.settle()

    def figure(self, ax: Axes | None = None) -> Figure:
        """Plot the measured and simulated cumulative distributions."""
        return self._plot(self.request, ax)

    def _plot(self, request: ComparisonRequest, ax: Axes | None = None) -> Figure:
        document, quantity = self.documents[request.cell], request.quantity
        setting = document["setting"]
        if request.cell not in self._samples:
            count = SIMULATED_PUTS if setting["measure"] == "commit" else SIMULATED_FAULTS
            self._samples[request.cell] = simulate_samples(document, count)
        title = (
            f"{SYSTEM_LABELS[setting['system']]}: {TITLES[quantity]}, measured and simulated\n"
            f"{describe_experiment(setting)}"
        )
        simulated = self._samples[request.cell][quantity]
        return plot_curves(document["real"][quantity], simulated, title, TITLES[quantity], ax)

    def _render_curves(self, request: ComparisonRequest) -> str:
        alt_text = f"Cumulative distributions, measured and simulated: {TITLES[request.quantity]}"
        return render_svg_image(self._plot(request), alt_text)

    def _render_table(self, request: ComparisonRequest) -> str:
        document = self.documents[request.cell]
        rows = []
        for key in _list_comparable_metrics(document):
            comparison = document["comparison"][key]
            for side in ("real", "simulated"):
                values = [humanize_duration(quantile["value"] / 1000) for quantile in comparison[side]]
                count = f"{comparison[f'{side}_n']:,}"
                rows.append((f"{TITLES[key]}, {'measured' if side == 'real' else side}", count, *values))
        setting = document["setting"]
        caption = f"{SYSTEM_LABELS[setting['system']]}, {describe_experiment(setting)}"
        return html_table("meshlab-cell", caption, ["metric", "samples", "median", "p90", "p99"], rows)

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook: the experiment's stored quantiles."""
        return self._render_table(self.request)

    def _build(self) -> Sequence[widgets.Widget]:
        layout = widgets.Layout(width="560px", max_width="98%")
        experiments = self._list_experiment_options()
        self._experiment_picker = widgets.Dropdown(
            options=experiments, description="experiment", layout=layout
        )
        self._metric_picker = widgets.Dropdown(description="metric", layout=layout)
        self._experiment_picker.observe(lambda change: self._on_select(cell=change["new"]), names="value")
        self._metric_picker.observe(lambda change: self._on_select(quantity=change["new"]), names="value")
        self._table, curves = self._outputs.widgets
        return [self._experiment_picker, self._metric_picker, curves, self._table]

    def _list_experiment_options(self) -> list[tuple[str, str]]:
        named_settings = [(document["setting"], name) for name, document in self.documents.items()]
        return [
            (f"{SYSTEM_LABELS[setting['system']]}: {describe_experiment(setting)}", name)
            for setting, name in named_settings
        ]

    @synchronized
    def _on_select(self, cell: str = "", quantity: str = "") -> None:
        if not self._syncing_controls:
            self.choose(cell or self.request.cell, quantity or self.request.quantity)

    def _refresh(self) -> None:
        if self._container is None:
            return
        self._syncing_controls = True
        try:
            self._experiment_picker.value = self.request.cell
            self._metric_picker.options = [(TITLES[key], key) for key in self.quantities]
            self._metric_picker.value = self.request.quantity
        finally:
            self._syncing_controls = False
        self._outputs.submit(self.request)

    def __repr__(self) -> str:
        return f"ValidationPanel: {self.request.cell}, {TITLES[self.request.quantity]}"


def _list_comparable_metrics(document: dict[str, Any]) -> list[str]:
    """Return the metrics that have both measured and simulated samples."""
    return [key for key in TITLES if key in document["comparison"]]
