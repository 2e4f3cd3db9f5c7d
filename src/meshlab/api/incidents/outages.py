"""The table of `Incident.outages`.

The base class `Result` displays the title, the table of `_display_frame` and the notes. It collapses ("folds") the rows
for which `_fold_rows` gives a noun to count them by.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import pandas as pd

from meshlab.api.incidents.frames import FLOAT_DTYPE, TEXT_DTYPE, build_frame, sort_chains_first
from meshlab.api.result import SHOWN, Table, as_warnings, format_name_list
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.impact.assessment import IncidentImpact
from meshlab.incident.impact.service import Impact
from meshlab.incident.impact.spans import Source
from meshlab.incident.report.formatting import BUDGET
from meshlab.incident.report.headline import describe_impact, is_impact_unknown
from meshlab.incident.store.events import format_rfc3339
from meshlab.model import Topology

_PREDICTION_COLUMNS = dict.fromkeys(("predicted_p05_s", "predicted_p50_s", "predicted_p95_s"), FLOAT_DTYPE)
_IMPACT_COLUMNS = {
    "verdict": TEXT_DTYPE,
    **dict.fromkeys(("error_budget_fraction", "failed_requests", "degraded_s", "resolution_s"), FLOAT_DTYPE),
    "sources": TEXT_DTYPE,
    "disagreement_s": FLOAT_DTYPE,
    "evidence": TEXT_DTYPE,
    **dict.fromkeys(("failed_fraction", "lost_requests", "stale_requests"), FLOAT_DTYPE),
}
_MEASURING = frozenset({Source.REQUESTS, Source.PROBES})
_QUIET_VERDICTS = {
    "served": "unaffected service",
    "followed": "synced chain",
    "unknown": "unobserved service",
}
"""The nouns that count the folded rows, by verdict."""


class Outages(Table):
    """The impact on each service. `to_frame` has more columns than the display."""

    def __init__(
        self, title: str, frame: pd.DataFrame, notes: Iterable[str] = (), *, order: Sequence[str] = ()
    ) -> None:
        """`order` lists the services as they are displayed; by default as in the frame."""
        super().__init__(title, frame, notes)
        self._order = list(order or frame.index)

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame().loc[self._order]
        frame["error budget (%)"] = 100 * frame["error_budget_fraction"]
        columns = ["logged", "predicted_p50_s", "error budget (%)"]
        return frame[[name for name in columns if frame[name].notna().any()]]

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        return [_QUIET_VERDICTS.get(verdict, SHOWN) for verdict in self._frame.loc[frame.index, "verdict"]]


def _make_title(impacts: Sequence[Impact]) -> str:
    """Say what users saw. Services whose state is unknown are not claimed to have served."""
    if outcome := describe_impact(impacts):
        return outcome
    title = "The impact is unknown" if is_impact_unknown(impacts) else "The evidence shows no outage"
    if degraded := [impact.service for impact in impacts if impact.verdict == "degraded"]:
        return f"{title}. Degraded: {format_name_list(degraded)}"
    return title


def tabulate_outages(
    impact: IncidentImpact,
    predicted: Mapping[str, Mapping[str, float]],
    is_resolved: bool,
    topology: Topology,
    notes: Sequence[str],
) -> Table:
    """Return the downtime that the evidence shows, and the prediction if there is one.

    ``ongoing`` is missing for a service without outages or client failures. Unless requests or probes measured it,
    it is False if the episode `is_resolved`.
    """
    rows = []
    for service in impact.services:
        is_ongoing = None
        if service.failures or service.client_failures:
            is_ongoing = service.is_ongoing and not (is_resolved and _MEASURING.isdisjoint(service.sources))
        observed_s = None
        if service.at_least_s is not None:
            observed_s = max(service.at_least_s, service.downtime_s or 0.0)
        quantiles = predicted.get(service.service, {})
        predicted_s = [quantiles.get(quantile) for quantile in ("p05", "p50", "p95")]
        cells = (service.at_least_s, is_ongoing, *predicted_s, service.text, observed_s)
        rows.append((service.service, *cells, *_get_impact_cells(service)))
    frame = build_frame(
        rows,
        service=TEXT_DTYPE,
        observed_at_least_s=FLOAT_DTYPE,
        ongoing="boolean",
        **_PREDICTION_COLUMNS,
        logged=TEXT_DTYPE,
        observed_s=FLOAT_DTYPE,
        **_IMPACT_COLUMNS,
    ).set_index("service")
    order = list(sort_chains_first(frame, topology).index)
    title = _make_title([impact[name] for name in order])
    return Outages(title, frame, [*_iter_notes(impact), *notes], order=order)


def _get_impact_cells(impact: Impact) -> tuple[Any, ...]:
    return (
        impact.verdict,
        impact.error_budget_fraction,
        impact.failed_requests,
        *((impact.degraded_s, impact.resolution_s) if impact.spans else (None, None)),
        ", ".join(impact.sources) or None,
        sum(disagreement.duration_s for disagreement in impact.disagreements),
        ", ".join(impact.proof) or None,
        impact.failed_fraction,
        impact.lost_requests if impact.requests else None,
        impact.stale_requests,
    )


def _iter_notes(impact: IncidentImpact) -> Iterator[str]:
    if impact.period:
        start, end = (str(format_rfc3339(time))[:19].replace("T", " ") for time in impact.period)
        yield f"The period is {start} to {end} UTC. {BUDGET}"
    for basis, services in group_by(impact.services, lambda service: service.basis).items():
        if basis:
            yield f"From {basis}: {format_name_list([service.service for service in services])}."
    yield from as_warnings(impact.notes)
    yield "Logs give a lower bound on downtime. A missing service or value means unknown, not zero."
