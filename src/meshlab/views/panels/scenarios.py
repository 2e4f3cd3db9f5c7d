"""A panel that simulates a failure scenario and shows downtime and a state timeline."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.model import Topology
from meshlab.model.units import duration
from meshlab.reporting.html import html_table
from meshlab.simulate import Prediction, Scenario, load_scenario, simulate
from meshlab.views.panels.components.background import Later
from meshlab.views.panels.components.panel import STALE, Panel, in_turn, put
from meshlab.views.shortlist import most_affected, omitted, simulated_harm
from meshlab.views.state_badges import png, sharp_html, status_html

if TYPE_CHECKING:
    import ipywidgets as widgets
    from matplotlib.figure import Figure

    from meshlab.parameters import Parameters

REPLICATES = (5, 20, 50, 200)


@dataclass(frozen=True)
class Question:
    """The selected scenario and number of replicates."""

    scenario: str
    replicates: int


@dataclass(frozen=True)
class Answer:
    """A prediction paired with its request, so that the two are always displayed together."""

    question: Question
    prediction: Prediction
    lanes: str = ""


class ScenarioPanel(Panel):
    """Simulate a selected scenario. Results are reproducible for a given seed.

    Parameters
    ----------
    scenarios
        Scenario files, or scenarios and files by label.
    prepare
        Applied to each scenario before it is simulated, for example to start from the observed state.
    """

    name = "meshlab-scenario-panel"

    def __init__(
        self,
        topology: Topology,
        scenarios: Sequence[Path] | Mapping[str, Scenario | Path],
        chosen: str = "",
        *,
        replicates: int = 20,
        seed: int = 0,
        parameters: Parameters | None = None,
        prepare: Callable[[Scenario], Scenario] = lambda scenario: scenario,
    ) -> None:
        super().__init__()
        self.topology = topology
        self.scenarios: dict[str, Scenario | Path] = (
            dict(scenarios)
            if isinstance(scenarios, Mapping)
            else {path.stem: path for path in sorted(scenarios)}
        )
        self._parameters = parameters
        self._prepare = prepare
        self.seed = seed
        self.asked = Question(chosen or next(iter(self.scenarios)), replicates)
        self.answer = self._play(self.asked)
        self._answers: Later[Question, Answer] = Later(self._play, self._show, self._turn, self._failed)

    @property
    def chosen(self) -> str:
        """The scenario that is shown."""
        return self.answer.question.scenario

    @property
    def replicates(self) -> int:
        """The number of replicates simulated."""
        return self.answer.question.replicates

    @property
    def prediction(self) -> Prediction:
        """The displayed simulation result."""
        return self.answer.prediction

    def choose(self, scenario: str, replicates: int | None = None) -> None:
        """Simulate a scenario and wait for the result to be displayed."""
        self._ask(scenario=scenario, replicates=replicates or self.asked.replicates)
        self._answers.settle(600.0)

    def settle(self) -> bool:
        """Wait for pending updates to be displayed."""
        return self._answers.settle()

    @in_turn
    def _ask(self, **changed: str | int) -> None:
        """Change fields of the current request and submit it for simulation."""
        self.asked = replace(self.asked, **changed)  # type: ignore[arg-type]
        if self._whole is not None:
            self._say("▶", f"simulating {self.asked.scenario}, {self.asked.replicates} replicates …")
            self._table.add_class(STALE)
            self._lanes.add_class(STALE)
        self._answers.ask(self.asked)

    def _play(self, asked: Question) -> Answer:
        chosen = self.scenarios[asked.scenario]
        scenario = self._prepare(
            chosen if isinstance(chosen, Scenario) else load_scenario(chosen, self.topology)
        )
        prediction = simulate(
            self.topology, scenario, replicates=asked.replicates, seed=self.seed, parameters=self._parameters
        )
        answer = Answer(asked, prediction)
        return answer if self._whole is None else self._drawn(answer)

    def _drawn(self, answer: Answer) -> Answer:
        alt_text = f"Component states in a typical run of {answer.question.scenario}"
        return replace(answer, lanes=sharp_html(self._figure(answer), alt_text))

    def _show(self, answer: Answer) -> None:
        self.answer = answer
        self._refresh()

    def _failed(self, error: Exception) -> None:
        if self._whole is not None:
            self._say("✖", f"{self.asked.scenario} could not be simulated: {error}", bad=True)

    def table(self) -> str:
        """Return the predicted downtime of each service as an HTML table."""
        rows = []
        for name in most_affected(self.topology, simulated_harm(self.prediction)):
            outlook = self.prediction.services[name]
            spread = f"{_seconds(outlook.p05)} to {_seconds(outlook.p95)}"
            recovered = "no: downtime is a lower bound" if outlook.truncated else "yes"
            rows.append((name, _seconds(outlook.p50), spread, _seconds(outlook.degraded_p50), recovered))
        caption = f"{self.chosen}: {self.replicates} replicates of {duration(self.prediction.horizon)} each"
        notes = [
            *omitted(len(self.prediction.services) - len(rows), ".prediction"),
            *self.prediction.assumptions,
        ]
        return html_table(
            "meshlab-outlook",
            caption,
            ["service", "downtime (median)", "90 % interval", "degraded (median)", "recovered"],
            rows,
        ) + "".join(f"<p>{escape(note)}</p>" for note in notes)

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        return self.table()

    def lanes(self) -> bytes:
        """Return the timeline of a typical replicate as a PNG."""
        return png(self._figure(self.answer), dpi=76)

    def _figure(self, answer: Answer) -> Figure:
        from meshlab.views.plots.timeline import plot_timeline

        title = f"{answer.question.scenario}: component states in a typical run"
        return plot_timeline(answer.prediction.typical(), topology=self.topology, title=title, zoom=True)

    def _build(self) -> Sequence[widgets.Widget]:
        import ipywidgets as widgets

        box = widgets.Layout
        scenario_picker = widgets.Dropdown(
            options=list(self.scenarios), value=self.chosen, description="scenario", layout=box(width="340px")
        )
        replicate_picker = widgets.Dropdown(
            options=sorted({*REPLICATES, self.replicates}), value=self.replicates, description="replicates"
        )
        scenario_picker.observe(lambda change: self._ask(scenario=change["new"]), names="value")
        replicate_picker.observe(lambda change: self._ask(replicates=change["new"]), names="value")
        self._status, self._table, self._lanes = widgets.HTML(), widgets.HTML(), widgets.HTML()
        controls = widgets.HBox(
            [scenario_picker, replicate_picker, self._status], layout=box(flex_flow="row wrap")
        )
        return [controls, self._table, self._lanes]

    def _refresh(self) -> None:
        if self._whole is None:
            return
        if not self.answer.lanes:
            self.answer = self._drawn(self.answer)
        put(self._table, self.table())
        put(self._lanes, self.answer.lanes)
        if self.answer.question == self.asked:
            self._table.remove_class(STALE)
            self._lanes.remove_class(STALE)
            self._say("●", f"{self.chosen} simulated")

    def _say(self, mark: str, text: str, *, bad: bool = False) -> None:
        put(self._status, status_html(f"{mark} {escape(text)}", bad=bad))

    def __repr__(self) -> str:
        return f"ScenarioPanel: {self.chosen}, {self.replicates} replicates of {self.topology.name}"


def _seconds(value: float) -> str:
    return duration(round(value, 1) if value < 60 else round(value))
