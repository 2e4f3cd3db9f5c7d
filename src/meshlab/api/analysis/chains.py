"""The result of `Cluster.chains`: one row for each blockchain workload."""

from __future__ import annotations

import math
from collections.abc import Sequence
from datetime import date
from typing import TYPE_CHECKING

from meshlab.api.analysis.chain_paths import ChainCuts, ChainDependencies, ChainLatency
from meshlab.api.analysis.downtime_causes import describe_halts
from meshlab.api.chain_table import tabulate_chains
from meshlab.api.result import SHOWN, Result, as_warnings, build_frame, format_name_list, mark_scope_notes
from meshlab.capacity.chains import (
    HEADINGS,
    ChainSummary,
    list_replica_outages,
    list_unknown_inputs,
    summarize_chains,
)
from meshlab.capacity.forecast.exhaustion import describe_unknown_storage
from meshlab.capacity.outcomes import check_outcomes
from meshlab.capacity.usage.readings import list_request_notes
from meshlab.model import Topology
from meshlab.model.assumptions.platform_notes import list_shared_services
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.expiry import describe_uncertain_forks
from meshlab.review.blockers import describe_blockers
from meshlab.simulate.verdict.headlines import describe_survival
from meshlab.simulate.verdict.table import get_loss_table
from meshlab.views.shortlist import SHARED_WORKLOAD

if TYPE_CHECKING:
    import pandas as pd

_OUTCOME_COLUMNS = {
    "errors": ("failed_request_fraction", "measured_failed_fraction"),
    "p99": ("p99_ms", "measured_p99_ms"),
}
_METHOD_NOTES = (
    "Load after a loss is the peak load of the bottleneck, after the worst loss that the chain must survive.",
    "Dates assume median growth.",
    'A chain\'s cost covers its machines, traffic and proxy. `cost(by="workload")` adds the shared costs.',
)


def _format_load_with_loss(chain: ChainSummary) -> str:
    row = chain.worst_row
    is_named = row and row.loss.name and (row.load or 0.0) > 0 and row.is_available
    return f"{chain.format_load()} ({row.loss})" if row and is_named else chain.format_load()


class Chains(Result):
    """Each chain's replicas, load after a loss, first limit, downtime and cost. Returned by `Cluster.chains`."""

    def __init__(self, design: Topology, day: date) -> None:
        self._design = resolve(design, day)
        self._rows = summarize_chains(design, day)
        self._outcomes = [item for row in self._rows for item in check_outcomes(self._design.topology, row)]

    def _describe_caveat(self) -> str:
        names = [row.workload.name for row in self._rows]
        return describe_blockers(self._design.topology, names, self._design.day)

    @property
    def _answer(self) -> str:
        if not self._rows:
            return "The cluster runs no blockchain node"
        table = get_loss_table(self._design.upgraded)
        if not table.services:
            names = format_name_list(row.service for row in self._rows)
            return f"The load after a loss is unknown for {names}, because the spec has no request rates"
        return describe_survival(table)

    @property
    def notes(self) -> Sequence[str]:
        spec, running = self._design.spec, self._design.topology
        planned = [workload for workload in self._design.planned if workload.is_blockchain]
        warnings = [
            *(item.describe() for item in self._outcomes if item.is_outside),
            *list_replica_outages(spec, self._design.day),
            describe_unknown_storage(running),
            *list_request_notes(spec),
            *list_unknown_inputs(spec, self._rows),
            *(f"{chain.name} is left out until it starts on {chain.starts}" for chain in planned),
        ]
        notes: list[str] = [*as_warnings(f"{text}." for text in warnings if text)]
        notes += [f"{item.describe()}." for item in self._outcomes if not item.is_outside]
        chains = [row.workload for row in self._rows]
        notes += describe_uncertain_forks(spec, [chain.name for chain in chains])
        notes += mark_scope_notes(self._design.coverage)
        notes += list_shared_services(running)
        notes += describe_halts(chain for chain in chains if chain.is_blockchain)
        return (*notes, *_METHOD_NOTES) if chains else tuple(notes)

    def to_frame(self) -> pd.DataFrame:
        """Return one row per chain. An unknown value is missing.

        ``survives`` is the largest single loss that the chain carries: none, machine, site or provider.
        ``load_after_loss`` is 1.0 at full load, and infinite if the loss stops the chain.
        ``limited_by`` runs out first, on the date ``runs_out``; that is missing if nothing does within 20 years,
        or if ``limited_by`` names an unknown input. ``usd_per_million_requests`` divides the Service's cost by its
        requests at the day's mean rate.

        If workloads share a Service, the column ``service`` names its main workload. That row includes the replicas
        and the cost of the others. If a client lacks a past fork, ``upgraded_downtime_min_per_year`` has the downtime
        once that is fixed.

        With measured errors or p99, ``measured_failed_fraction`` and ``measured_p99_ms`` stand beside the predicted
        ``failed_request_fraction`` and ``p99_ms``. ``input_to_correct`` is empty if both are within their range.
        """
        frame = tabulate_chains(self._rows)
        if not self._outcomes:
            return frame
        for quantity, (predicted, measured) in _OUTCOME_COLUMNS.items():
            items = {
                item.outcome.subject: item for item in self._outcomes if item.outcome.quantity == quantity
            }
            frame[predicted] = [items[name].predicted if name in items else math.nan for name in frame.index]
            frame[measured] = [
                items[name].outcome.value if name in items else math.nan for name in frame.index
            ]
        outside = [item for item in self._outcomes if item.is_outside]
        frame["input_to_correct"] = [
            "; ".join(item.inputs for item in outside if item.outcome.subject == name) for name in frame.index
        ]
        return frame

    def dependencies(self) -> ChainDependencies:
        """Return the sites, connections, machines and clients whose loss alone stops a chain or fails its requests."""
        return ChainDependencies(self._design)

    def cuts(self) -> ChainCuts:
        """Return the fewest uplinks and links whose loss cuts all replicas of each chain off from the internet."""
        return ChainCuts(self._design)

    def latency(self) -> ChainLatency:
        """Return the time that each group of users waits for the network, the queue and the node of each chain."""
        return ChainLatency(self._design)

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        return [SHOWN if row.is_main else SHARED_WORKLOAD for row in self._rows]

    def _display_frame(self) -> pd.DataFrame:
        rows = ((row.workload.name, *row.format_cells()) for row in self._rows)
        frame = build_frame(rows, dict.fromkeys(("chain", *HEADINGS), str))
        frame["load after a loss"] = [_format_load_with_loss(row) for row in self._rows]
        prices = [row.usd_per_million_requests for row in self._rows]
        if any(prices):
            frame["USD per million requests"] = [
                "unknown" if usd is None else f"{usd:,.3g}" for usd in prices
            ]
        return frame
