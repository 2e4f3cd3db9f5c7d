"""`Incident.replay`: the simulated hypothesis beside the observed states.

The base class `Result` displays `_answer` as the title, the table of `_display_frame` and the notes. It collapses
("folds") the rows for which `_fold_rows` gives a noun to count them by.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Literal

import pandas as pd

from meshlab.api.incidents.frames import sort_chains_first
from meshlab.api.incidents.inputs import TimeArgument
from meshlab.api.result import SHOWN, Result, as_warnings, build_frame, finish_plot
from meshlab.base.units import humanize_duration
from meshlab.incident.edits.statement import parse_clock_time
from meshlab.incident.impact.service import Impact
from meshlab.incident.report.comparison import LABELS
from meshlab.incident.report.episode.replay import NO_USERS_NOTE, CauseSimulation
from meshlab.incident.report.failed_shares import describe_failed_shares, list_failed_shares
from meshlab.incident.report.runs import count_unserved
from meshlab.model import InputError, Topology
from meshlab.model.topology import UnknownComponent
from meshlab.views.tables import Paragraph

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure


class IncidentReplay(Result):
    """The replay of an incident's faults, compared with its evidence. Returned by `Incident.replay`."""

    def __init__(self, topology: Topology, simulation: CauseSimulation) -> None:
        self._topology = topology
        self._simulation = simulation
        self._comparison = simulation.comparison

    @property
    def matches(self) -> bool | None:
        """Whether it explains every symptom and predicts none that did not happen; None without symptoms."""
        return self._simulation.check.reproduces

    @property
    def conclusion(self) -> str:
        """One sentence with the share of each chain's requests that fails in the replay, and the measured share."""
        return Paragraph(describe_failed_shares(list_failed_shares(self._comparison)))

    @property
    def _answer(self) -> str:
        return f"{self._simulation.check.verdict} Simulated: {self._simulation.faults}"

    @property
    def notes(self) -> Sequence[str]:
        """What the replay explains, where it differs, and what it assumes."""
        notes = list(self._simulation.check.details)
        if not self.matches:
            notes = [*as_warnings(notes)]
        if self._simulation.lacks_users:
            notes += as_warnings([NO_USERS_NOTE])
        notes += filter(None, [self._simulation.traffic])
        notes += self._comparison.list_request_assumptions()
        notes += [repair.describe() for repair in self._simulation.repairs]
        return [*notes, self._simulation.leaders]

    def to_frame(self) -> pd.DataFrame:
        """Return the downtime and the failed requests of each ``service``, and whether the replay ``matches``.

        The downtime is ``observed_s``, ``predicted_p05_s``, ``predicted_p50_s`` and ``predicted_p95_s``. The requests
        are ``observed_failed_requests`` and ``failed_requests_p50``, which is at the measured traffic if there is
        any. Both include lost requests, and stale answers outside a ``halt``.
        What the evidence does not show is missing.
        """
        impacts = {impact.service: impact for impact in self._comparison.impact.services}
        requests = self._comparison.requests
        rows = []
        for name, replayed in self._simulation.prediction.services.items():
            impact = impacts.get(name, Impact(name))
            downtimes = impact.downtime_s, replayed.p05, replayed.p50, replayed.p95
            unserved = count_unserved(impact) if impact.requests else None
            observed = unserved.total if unserved else None
            predicted = requests[name].course.median_failed_requests if name in requests else None
            rows.append((name, *downtimes, self._comparison.matches(name), observed, predicted))
        durations = dict.fromkeys(
            ("observed_s", "predicted_p05_s", "predicted_p50_s", "predicted_p95_s"), float
        )
        counts = dict.fromkeys(("observed_failed_requests", "failed_requests_p50"), float)
        return build_frame(rows, {"service": "string", **durations, "matches": "boolean", **counts})

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame().drop(columns=["predicted_p05_s", "predicted_p95_s"])
        frame = sort_chains_first(frame, self._topology).rename(columns={"predicted_p50_s": "replayed_s"})
        names = {"observed_failed_requests": "failed requests", "failed_requests_p50": "failed in the replay"}
        impacts = self._comparison.impact.services
        if any(impact.stale_requests for impact in impacts):
            names["observed_failed_requests"] = "failed or stale"
        elif any(impact.lost_requests for impact in impacts):
            names["observed_failed_requests"] = "failed or lost"
        return frame.drop(columns=[name for name in names if not frame[name].any()]).rename(columns=names)

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Show the services for which the evidence has a symptom, or contradicts the replay."""
        affected = {symptom.component for symptom in self._comparison.symptoms}
        affected |= {name for name in frame.index if self._comparison.matches(name) is False}
        return [SHOWN if name in affected else "other service" for name in frame.index]

    def symptoms(self) -> pd.DataFrame:
        """Return ``component``, ``verdict`` (explained, unexplained or not observed), ``description``, ``evidence``."""
        ordered = sorted(self._comparison.symptoms, key=lambda symptom: list(LABELS).index(symptom.verdict))
        rows = [
            (symptom.component, symptom.verdict, symptom.text, ", ".join(symptom.evidence))
            for symptom in ordered
        ]
        columns = dict.fromkeys(("component", "verdict", "description", "evidence"), "string")
        return build_frame(rows, columns).reset_index()

    def repairs(self) -> pd.DataFrame:
        """Return how long each failed component took to repair, ``repair_s``, and the spec's ``planned_mean_s``.

        To plan with it, pass it to `Cluster.update` as ``repair``. One incident is a small sample.
        """
        repairs = self._simulation.repairs
        return build_frame(repairs, {"component": "string", "repair_s": float, "planned_mean_s": float})

    def plot(
        self, ax: Axes | None = None, *, view: Literal["requests", "states"] | None = None
    ) -> Figure | Axes:
        """Draw the observed and the predicted failed requests, or the states of the components that failed.

        The default `view` is ``"requests"`` if a series measured them, or if they fail while their chain stays up.
        """
        from meshlab.views.plots.failed_requests import has_failed_requests, plot_failed_requests
        from meshlab.views.plots.replay import plot_replay_states

        if view not in (None, "requests", "states"):
            raise UnknownComponent(str(view), ("requests", "states"), "view")
        comparison = self._comparison
        if view == "requests" or (view is None and has_failed_requests(comparison.impact, comparison)):
            figure = plot_failed_requests(comparison.impact, comparison, ax)
            if ax is None:
                figure.axes[0].set_title(comparison.check.verdict, loc="left", fontsize=10.5)
        else:
            figure = plot_replay_states(self._topology, comparison.observed, comparison.predicted, ax)
        return finish_plot(figure, ax, self.title)

    def diagram(self, at: TimeArgument = None) -> Figure | Axes:
        """Draw the cluster as observed and as simulated, at a clock time in UTC. The default is the worst moment."""
        from meshlab.views.plots.replay import plot_replay_diagrams

        observed = self._comparison.observed
        zero = self._simulation.setup.zero  # the Unix time at which the replay starts
        time = None
        if at is not None:
            near = datetime.fromtimestamp(zero + observed.horizon / 2, UTC)
            time = parse_clock_time(at, near, "at").timestamp() - zero
            if not 0 <= time < observed.horizon:
                start = f"{datetime.fromtimestamp(zero, UTC):%Y-%m-%d %H:%M:%S} UTC"
                hint = f"it covers {humanize_duration(observed.horizon)} from {start}"
                raise InputError.single("at", "is outside the replay", hint)
        figure = plot_replay_diagrams(self._topology, self._comparison, time)
        return finish_plot(figure, None, self.title)
