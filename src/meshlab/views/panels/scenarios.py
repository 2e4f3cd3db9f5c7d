"""A panel that simulates a failure scenario and shows downtime, the diagram over time and a state timeline."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from html import escape
from pathlib import Path

import ipywidgets as widgets

from meshlab.base.units import humanize_duration
from meshlab.model import Interval, State, Timeline, Topology
from meshlab.review.blockers import describe_blockers
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.requests.course import RequestCourse, apply_requests, follow_requests
from meshlab.simulate.run.prediction import Prediction
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario
from meshlab.simulate.scenario.scenario import Scenario
from meshlab.views.images import render_svg_image
from meshlab.views.panels.components.background import LatestRequestWorker
from meshlab.views.panels.components.diagram import TimelineDiagram, describe_states, render_diagram_image
from meshlab.views.panels.components.panel import (
    STALE_CSS_CLASS,
    Panel,
    build_split,
    render_caveat,
    render_collapsed,
    render_service_table,
    render_side_by_side,
    synchronized,
)
from meshlab.views.plots.request_load import plot_request_load
from meshlab.views.plots.timeline import plot_timeline
from meshlab.views.shortlist import (
    describe_omitted,
    describe_unaffected,
    get_simulated_impact,
    is_affected,
    list_service_rows,
    most_affected,
)
from meshlab.views.state_badges import render_status
from meshlab.views.topology.drawing import get_states_at

REPLICATE_CHOICES = (5, 20, 50, 200)


@dataclass(frozen=True)
class ScenarioRequest:
    """The selected scenario and number of replicates."""

    scenario: str
    replicates: int


@dataclass(frozen=True)
class ScenarioPanelResult:
    """A prediction paired with its request, so that the two are always displayed together."""

    request: ScenarioRequest
    prediction: Prediction
    timeline_html: str = ""
    replicas: Sequence[Interval] = ()
    """The states of the chain replicas in the typical replicate."""
    requests: Mapping[str, RequestCourse] = field(default_factory=dict)


class ScenarioPanel(Panel):
    """Simulate a selected scenario. Results are reproducible for a given seed.

    `chosen` is the label to start with; empty for the first. ``request`` is the latest selection, and
    ``answer`` the displayed result, which lags behind it during a simulation.

    Parameters
    ----------
    scenarios
        Scenarios and their files, by label.
    prepare
        Applied to each scenario before it is simulated, for example to start from the observed state.
    """

    name = "meshlab-scenario-panel"

    def __init__(
        self,
        topology: Topology,
        scenarios: Mapping[str, Scenario | Path],
        chosen: str = "",
        *,
        replicates: int = 20,
        seed: int = 0,
        parameters: Parameters | None = None,
        prepare: Callable[[Scenario], Scenario] = lambda scenario: scenario,
    ) -> None:
        super().__init__()
        self.topology = topology
        self.scenarios = scenarios
        self._parameters = parameters
        self._prepare = prepare
        self.seed = seed
        self.request = ScenarioRequest(chosen or next(iter(self.scenarios)), replicates)
        self.answer = self._simulate(self.request)
        self._worker: LatestRequestWorker[ScenarioRequest, ScenarioPanelResult] = LatestRequestWorker(
            self._simulate, self._show_result, self._lock, self._show_error
        )

    @property
    def chosen(self) -> str:
        """The scenario that is shown."""
        return self.answer.request.scenario

    @property
    def replicates(self) -> int:
        """The number of replicates simulated."""
        return self.answer.request.replicates

    @property
    def prediction(self) -> Prediction:
        """The displayed simulation result."""
        return self.answer.prediction

    def choose(self, scenario: str, replicates: int | None = None) -> None:
        """Simulate a scenario and wait for the result to be displayed."""
        self._update_request(scenario=scenario, replicates=replicates or self.request.replicates)
        self._worker.wait_until_idle(600.0)

    def settle(self) -> bool:
        """Wait for pending updates to be displayed."""
        return self._worker.wait_until_idle()

    @synchronized
    def _update_request(self, **changed_fields: str | int) -> None:
        """Change fields of the current request and submit it for simulation."""
        self.request = replace(self.request, **changed_fields)  # type: ignore[arg-type]
        if self._container is not None:
            self._show_status(
                "▶", f"simulating {self.request.scenario}, {self.request.replicates} replicates …"
            )
            for output in (self._table, self._plots, self.diagram):
                output.add_class(STALE_CSS_CLASS)
        self._worker.submit(self.request)

    def _simulate(self, request: ScenarioRequest) -> ScenarioPanelResult:
        scenario = self.scenarios[request.scenario]
        if isinstance(scenario, Path):
            scenario = load_scenario(scenario, self.topology)
        prediction = simulate(
            self.topology,
            self._prepare(scenario),
            replicates=request.replicates,
            seed=self.seed,
            parameters=self._parameters,
        )
        chain_layers = prediction.typical().chain_layers
        replicas = chain_layers.list_replica_intervals() if chain_layers else []
        courses = follow_requests(self.topology, prediction)
        prediction = replace(prediction, services=apply_requests(prediction, courses.values()).services)
        result = ScenarioPanelResult(request, prediction, replicas=replicas, requests=courses)
        return result if self._container is None else self._add_timeline(result)

    def _add_timeline(self, result: ScenarioPanelResult) -> ScenarioPanelResult:
        alt_text = f"Component states in a typical run of {result.request.scenario}"
        title = f"{result.request.scenario}: component states in a typical run"
        figure = plot_timeline(result.prediction.typical(), topology=self.topology, title=title, zoom=True)
        html = render_svg_image(figure, alt_text)
        if failing := [course for course in result.requests.values() if course.median_failed_s]:
            title = f"{result.request.scenario}: what users see in that run"
            figure = plot_request_load(failing, title, timeline=result.prediction.typical())
            html += render_svg_image(figure, title)
        return replace(result, timeline_html=html)

    def _show_result(self, result: ScenarioPanelResult) -> None:
        self.answer = result
        self._refresh()

    def _show_error(self, error: Exception) -> None:
        if self._container is not None:
            self._show_status("✖", f"{self.request.scenario} could not be simulated: {error}", is_error=True)

    def table(self, *, only_affected: bool = False) -> str:
        """Return the predicted downtime of each service, or of those that the scenario affects, as an HTML table."""
        courses = {name: course for name, course in self.answer.requests.items() if course.median_failed_s}
        impact = get_simulated_impact(self.prediction)
        names = list_service_rows(self.topology, most_affected(self.topology, impact))
        notes = describe_omitted(len(list_service_rows(self.topology, impact)) - len(names), ".prediction")
        if only_affected:
            affected = [
                name for name in names if name in courses or is_affected(self.prediction.services[name])
            ]
            notes += describe_unaffected(len(names) - len(affected))
            names = affected
        rows = []
        for name in names:
            service = self.prediction.services[name]
            spread = f"{humanize_duration(service.p05)} to {humanize_duration(service.p95)}"
            recovered = "no: downtime is a lower bound" if service.truncated else "yes"
            median, degraded = humanize_duration(service.p50), humanize_duration(service.degraded_p50)
            row = [name, median, spread, degraded, recovered]
            if courses:
                row.append(courses[name].describe_failed() if name in courses else "")
            rows.append(row)
        horizon = humanize_duration(self.prediction.horizon)
        caption = f"{self.chosen}: {self.replicates} replicates of {horizon} each"
        headings = ["service", "downtime (median)", "90 % interval", "degraded (median)", "recovered"]
        if courses:
            headings.append("failed requests")
        table = render_service_table("meshlab-prediction", caption, headings, rows, notes)
        assumptions = self.prediction.assumptions
        caveat = render_caveat(describe_blockers(self.topology))
        return caveat + table + render_collapsed(f"Assumptions ({len(assumptions)})", assumptions)

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook: the table beside the diagram at the first failure."""
        timeline = self.prediction.typical()
        time = _find_first_failure(timeline)
        states = get_states_at((*timeline.intervals, *self.answer.replicas), time)
        description = f"At {humanize_duration(time)}: {describe_states(states)}"
        image = render_diagram_image(self.topology, states, description)
        return render_side_by_side(self.table(only_affected=True), image)

    def _build(self) -> Sequence[widgets.Widget]:
        scenario_picker = widgets.Dropdown(
            options=list(self.scenarios), value=self.chosen, description="scenario", layout={"width": "340px"}
        )
        replicate_picker = widgets.Dropdown(
            options=sorted({*REPLICATE_CHOICES, self.replicates}),
            value=self.replicates,
            description="replicates",
        )
        scenario_picker.observe(lambda change: self._update_request(scenario=change["new"]), names="value")
        replicate_picker.observe(lambda change: self._update_request(replicates=change["new"]), names="value")
        self._status, self._table, self._plots = widgets.HTML(), widgets.HTML(), widgets.HTML()
        controls = widgets.HBox(
            [scenario_picker, replicate_picker, self._status], layout={"flex_flow": "row wrap"}
        )
        self.diagram = TimelineDiagram(self.topology, self.prediction.typical())
        return [controls, build_split([self._table], self.diagram), self._plots]

    def _refresh(self) -> None:
        if self._container is None:
            return
        if not self.answer.timeline_html:
            self.answer = self._add_timeline(self.answer)
        self._table.value = self.table()
        self._plots.value = self.answer.timeline_html
        timeline = self.prediction.typical()
        loads = [load for course in self.answer.requests.values() for load in course.list_loads(timeline)]
        self.diagram.set_timeline(timeline, _find_first_failure(timeline), self.answer.replicas, loads)
        if self.answer.request == self.request:
            for output in (self._table, self._plots, self.diagram):
                output.remove_class(STALE_CSS_CLASS)
            self._show_status("●", f"{self.chosen} simulated")

    def _show_status(self, symbol: str, text: str, *, is_error: bool = False) -> None:
        self._status.value = render_status(f"{symbol} {escape(text)}", is_error=is_error)

    def __repr__(self) -> str:
        return f"ScenarioPanel: {self.chosen}, {self.replicates} replicates of {self.topology.name}"


def _find_first_failure(timeline: Timeline) -> float:
    return min(
        (interval.start for interval in timeline.intervals if interval.state is not State.UP), default=0.0
    )
