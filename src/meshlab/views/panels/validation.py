"""A panel that compares a validation experiment's measurements with its simulation."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from html import escape
from typing import TYPE_CHECKING, Any

from meshlab.reporting.html import html_table
from meshlab.validation.stored import cell_name
from meshlab.validation.tables import TITLES
from meshlab.views.panels.components.background import Later
from meshlab.views.panels.components.panel import STALE, Panel, in_turn, put
from meshlab.views.plots.curves import LONG_MS, plot_curves
from meshlab.views.state_badges import sharp_html, status_html

if TYPE_CHECKING:
    import ipywidgets as widgets
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

SIMULATED, PUTS = 300, 4000
"""Sample sizes for a plot, which take a few seconds to simulate."""
SYSTEMS = {"etcd": "etcd", "vault": "Vault", "api": "Kubernetes API", "mesh": "WireGuard"}


Samples = Mapping[str, Sequence[float]]


@dataclass(frozen=True)
class Question:
    """The selected experiment (`cell`) and metric (`quantity`)."""

    cell: str
    quantity: str


@dataclass(frozen=True)
class Curves:
    """A request, its simulated samples and, if the panel is displayed, the rendered plot."""

    question: Question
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
        self.documents = {name: document for name, document in documents.items() if _quantities(document)}
        cell = chosen or next(iter(self.documents))
        self.asked = Question(cell, _quantities(self.documents[cell])[0])
        self.shown = Curves(self.asked, {})
        self._placing = False
        self._samples: dict[str, Samples] = {}
        self._answers: Later[Question, Curves] = Later(self._simulate, self._show, self._turn, self._failed)

    @property
    def document(self) -> dict[str, Any]:
        """The stored results of the displayed experiment."""
        return self.documents[self.shown.question.cell]

    @property
    def quantity(self) -> str:
        """The displayed metric."""
        return self.shown.question.quantity

    def choose(self, name: str, quantity: str = "") -> None:
        """Select an experiment and metric, and wait for them to be displayed."""
        self._ask(name, quantity)
        self._answers.settle(600.0)

    def settle(self) -> bool:
        """Wait for pending updates to be displayed."""
        return self._answers.settle()

    @in_turn
    def _ask(self, cell: str, quantity: str) -> None:
        known = _quantities(self.documents[cell])
        self.asked = Question(cell, quantity if quantity in known else known[0])
        if self._whole is not None:
            self._place()
            self._say("▶", "simulating …")
            self._curves.add_class(STALE)
            self._table.add_class(STALE)
        self._answers.ask(self.asked)

    def figure(self, ax: Axes | None = None) -> Figure:
        """Plot the measured and simulated cumulative distributions."""
        if not self.shown.samples:
            self._answers.ask(self.asked)
            self._answers.settle(600.0)
        return self._figure(self.shown, ax)

    def _figure(self, curves: Curves, ax: Axes | None = None) -> Figure:
        document = self.documents[curves.question.cell]
        quantity = curves.question.quantity
        setting = document["setting"]
        title = (
            f"{SYSTEMS[setting['system']]}: {TITLES[quantity]}, measured and simulated\n{cell_name(setting)}"
        )
        real = document["real"][quantity]
        return plot_curves(real, curves.samples[quantity], title, TITLES[quantity], ax)

    def _simulate(self, asked: Question) -> Curves:
        from meshlab.validation.cell import simulated_side

        document = self.documents[asked.cell]
        if asked.cell not in self._samples:
            count = PUTS if document["setting"]["measure"] == "commit" else SIMULATED
            self._samples[asked.cell] = simulated_side(document, count)
        curves = Curves(asked, self._samples[asked.cell])
        return curves if self._whole is None else self._drawn(curves)

    def _drawn(self, curves: Curves) -> Curves:
        alt_text = f"Cumulative distributions, measured and simulated: {TITLES[curves.question.quantity]}"
        return replace(curves, picture=sharp_html(self._figure(curves), alt_text))

    def _show(self, curves: Curves) -> None:
        self.shown = curves
        self._refresh()

    def _failed(self, error: Exception) -> None:
        if self._whole is not None:
            self._say("✖", f"simulation failed: {error}", bad=True)

    def table(self) -> str:
        """Return the experiment's stored quantiles as an HTML table."""
        rows = []
        compared = [self.document["comparison"][key] for key in _quantities(self.document)]
        times = [
            quantile["value"]
            for comparison in compared
            for side in ("real", "simulated")
            for quantile in comparison[side]
        ]
        use_seconds = max(times) >= LONG_MS
        for key in _quantities(self.document):
            comparison = self.document["comparison"][key]
            for side in ("real", "simulated"):
                values = [_time(quantile["value"], use_seconds) for quantile in comparison[side]]
                count = f"{comparison[f'{side}_n']:,}"
                rows.append((f"{TITLES[key]}, {'measured' if side == 'real' else side}", count, *values))
        caption = f"{SYSTEMS[self.document['setting']['system']]}, {cell_name(self.document['setting'])}"
        return html_table("meshlab-cell", caption, ["metric", "samples", "median", "p90", "p99"], rows)

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        return self.table()

    def _build(self) -> Sequence[widgets.Widget]:
        import ipywidgets as widgets

        wide = widgets.Layout(width="560px", max_width="98%")
        self._which = widgets.Dropdown(
            options=self._options(), value=self.asked.cell, description="experiment", layout=wide
        )
        self._what = widgets.Dropdown(
            options=self._choices(), value=self.asked.quantity, description="metric", layout=wide
        )
        self._which.observe(lambda change: self._chosen(cell=change["new"]), names="value")
        self._what.observe(lambda change: self._chosen(quantity=change["new"]), names="value")
        self._status, self._table, self._curves = widgets.HTML(), widgets.HTML(), widgets.HTML()
        return [widgets.VBox([self._which, self._what, self._status]), self._curves, self._table]

    def _options(self) -> list[tuple[str, str]]:
        named = [(document["setting"], name) for name, document in self.documents.items()]
        return [(f"{SYSTEMS[setting['system']]}: {cell_name(setting)}", name) for setting, name in named]

    def _choices(self) -> list[tuple[str, str]]:
        return [(TITLES[key], key) for key in _quantities(self.documents[self.asked.cell])]

    @in_turn
    def _chosen(self, cell: str = "", quantity: str = "") -> None:
        if not self._placing:
            self._ask(cell or self.asked.cell, quantity or self.asked.quantity)

    def _place(self) -> None:
        """Set the dropdowns to the current request, offering only that experiment's metrics."""
        self._placing = True
        try:
            self._which.value = self.asked.cell
            if self._what.options != tuple(self._choices()):
                self._what.options = self._choices()
            self._what.value = self.asked.quantity
        finally:
            self._placing = False

    def _refresh(self) -> None:
        if self._whole is None:
            return
        if not self.shown.picture:
            self._ask(self.asked.cell, self.asked.quantity)
            put(self._table, self.table())
            return
        put(self._curves, self.shown.picture)
        put(self._table, self.table())
        if self.shown.question == self.asked:
            self._curves.remove_class(STALE)
            self._table.remove_class(STALE)
            self._say("●", f"{cell_name(self.document['setting'])}: {TITLES[self.quantity]}")

    def _say(self, mark: str, text: str, *, bad: bool = False) -> None:
        put(self._status, status_html(f"{mark} {escape(text)}", bad=bad))

    def __repr__(self) -> str:
        return f"ValidationPanel: {self.shown.question.cell}, {TITLES[self.quantity]}"


def _quantities(document: dict[str, Any]) -> list[str]:
    """Return the metrics that have both measured and simulated samples."""
    return [key for key in TITLES if key in document["comparison"]]


def _time(milliseconds: float, long: bool) -> str:
    """Format a time in the unit chosen for the whole table, so that rows are easy to compare."""
    return f"{milliseconds / 1000:.2f} s" if long else f"{milliseconds:.4g} ms"
