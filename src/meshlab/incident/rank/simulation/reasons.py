"""The evidence for and against a cause, from comparing its simulation with the recording."""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.base.units import humanize_duration
from meshlab.incident.rank.simulation.likelihood import Observations
from meshlab.incident.rank.simulation.observation_model import SIGNS
from meshlab.incident.rank.simulation.scores import Score
from meshlab.incident.rank.simulation.window import BLIP_S
from meshlab.model import Interval

MIN_PREDICTED_SHARE = 0.4
"""A symptom is predicted if this share of the replicates has it."""


@dataclass(frozen=True)
class Reasons:
    """Symptoms that are observed and predicted (`explains`), only observed (`misses`) or only predicted.

    `explained_periods` has the component, start and end of each symptom in `explains`, in seconds.
    """

    explains: tuple[str, ...]
    misses: tuple[str, ...]
    would_show: tuple[str, ...]
    explained_periods: tuple[tuple[str, float, float], ...] = ()

    def accounts_for(self, symptom: Interval) -> bool:
        """Return whether the simulation also has a symptom."""
        return any(
            name == symptom.component and symptom.start < end and start < symptom.end
            for name, start, end in self.explained_periods
        )

    def __str__(self) -> str:
        parts = []
        if self.explains:
            parts.append("explains " + "; ".join(self.explains))
        if self.misses:
            parts.append("does not explain " + "; ".join(self.misses))
        if self.would_show:
            parts.append("predicted but not observed: " + "; ".join(self.would_show))
        return ". ".join(parts) or "neither explains nor contradicts any observation"


def list_reasons(observations: Observations, score: Score) -> Reasons:
    """Return the evidence for and against a hypothesis at its best-fitting time."""
    import numpy

    explains: list[str] = []
    misses: list[str] = []
    would_show: list[str] = []
    periods: list[tuple[str, float, float]] = []
    forecast = score.forecast
    for row, runs in enumerate(observations.runs):
        series = forecast.expected[forecast.rows.index(row)] if row in forecast.rows else None
        for run in runs:
            text = f"{run.component} {run.state} for {humanize_duration(run.length)}"
            if series is None:
                misses += [text] if run.sign else []
                continue
            times = numpy.linspace(run.start, run.end, 40) - score.time
            shares = numpy.array(
                [numpy.interp(times, forecast.instants, sign_shares) for sign_shares in series.T]
            )
            is_predicted = shares[0] < 1 - MIN_PREDICTED_SHARE
            brief = run.length < 5 * BLIP_S and score.gains[score.best, row] > 0
            if run.sign and (is_predicted.mean() > MIN_PREDICTED_SHARE or brief):
                explains.append(text)
                periods.append((run.component, run.start, run.end))
            elif run.sign:
                misses.append(text)
            elif (seconds := run.length * (shares[0] < MIN_PREDICTED_SHARE / 2).mean()) > 2 * BLIP_S:
                state = SIGNS[observations.kinds[row]][1 + int(shares[1:].sum(axis=1).argmax())]
                would_show.append(f"{run.component} {state} (about {humanize_duration(round(seconds))})")
    return Reasons(tuple(explains), tuple(misses), tuple(would_show), tuple(periods))
