"""The result of `Cluster.chains`: one row for each blockchain workload.

The base class `Result` displays `_answer` as the title (after any warning of `_describe_caveat`), the table of
`_display_frame` and the notes. It collapses ("folds") the rows for which `_fold_rows` gives a noun to count them by.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.api.analysis.chain_paths import ChainCuts, ChainDependencies, ChainLatency
from meshlab.api.analysis.downtime_causes import describe_halts
from meshlab.api.chain_table import tabulate_chains
from meshlab.api.result import SHOWN, Result, build_frame, format_name_list, mark_scope_notes
from meshlab.model import Topology
from meshlab.model.assumptions.platform_notes import list_shared_services
from meshlab.model.assumptions.scope import compute_scope
from meshlab.model.chains.load import describe_margins, format_load
from meshlab.model.chains.serving import find_total_loss
from meshlab.model.health.forks import judge_on
from meshlab.model.messages.warning_note import WarningNote
from meshlab.model.tables.expiry import describe_fork_doubts
from meshlab.model.units import humanize_duration
from meshlab.planning.capacity.dated_demand import list_planned, without_planned
from meshlab.planning.capacity.unknown_storage import describe_unknown_storage
from meshlab.planning.chains import (
    HEADINGS,
    ChainSummary,
    list_fork_outages,
    list_replica_outages,
    list_unknown_inputs,
    summarize_chains,
)
from meshlab.planning.latency.chains.long_run import describe_usual_failure, settle_requests
from meshlab.planning.usage.readings import list_request_notes
from meshlab.review.blockers import describe_blockers
from meshlab.views.shortlist import SHARED_WORKLOAD

if TYPE_CHECKING:
    import pandas as pd

_NO_REPLICA = "No replica serves"
_TOO_FEW = "Too few replicas serve"
_OVERLOADED = "Even without a loss, the peak overloads"
_STOPPED_BY_LOSS = "One loss stops"
_OVERLOADED_BY_LOSS = "One loss overloads"
_UNKNOWN_LOAD = "The load after a loss is unknown for"
_METHOD_NOTES = (
    "Load after a loss is the peak load of the replicas that the worst single loss leaves. Dates assume median growth.",
    'A chain\'s cost covers its machines, traffic and proxy. `cost(by="workload")` adds the shared costs.',
)


def _list_problems(row: ChainSummary) -> list[str]:
    """Return what is wrong with a Service. Each problem starts a sentence that ends with the Service's name."""
    problems = []
    if not row.serving:
        problems.append(_NO_REPLICA)
    elif row.serving < row.needed:
        problems.append(_TOO_FEW)
    if row.is_overloaded:
        problems.append(_OVERLOADED)
    if row.serving == row.needed:
        problems.append(_STOPPED_BY_LOSS)
    if problems:
        return problems
    if row.is_overloaded_by_a_loss:
        return [_OVERLOADED_BY_LOSS]
    if row.exceeds_margin:
        return [f"One loss exceeds the `max-load` of {format_load(row.demand.max_load)} for"]
    if row.slow_after_loss:
        return [
            f"One loss exceeds the `max-latency` of {humanize_duration(row.demand.max_latency_s or 0.0)} for"
        ]
    return [_UNKNOWN_LOAD] if row.load_after_loss is None else []


def _rank_problem(problem: str) -> int:
    """A missed objective comes after the outages, and before an unknown load."""
    outages = (_NO_REPLICA, _TOO_FEW, _OVERLOADED, _STOPPED_BY_LOSS, _OVERLOADED_BY_LOSS)
    if problem in outages:
        return outages.index(problem)
    return len(outages) + 1 if problem == _UNKNOWN_LOAD else len(outages)


def _format_load_with_loss(row: ChainSummary) -> str:
    has_load = row.load_after_loss is not None and row.serving > row.needed
    return f"{row.format_load()} ({row.worst_loss})" if has_load and row.worst_loss else row.format_load()


class Chains(Result):
    """Each chain's replicas, load after a loss, first limit, downtime and cost. Returned by `Cluster.chains`."""

    def __init__(self, design: Topology, day: date) -> None:
        self._design = design
        self._day = day
        self._rows = summarize_chains(design, day)

    def _describe_caveat(self) -> str:
        names = [row.workload.name for row in self._rows]
        running = without_planned(self._design, self._day)
        caveats = (describe_blockers(running, names, self._day), describe_unknown_storage(running))
        return ". ".join(filter(None, caveats))

    @property
    def _answer(self) -> str:
        upgraded = [row for row in self._services if row.upgraded_downtime_min_per_year is not None]
        if not upgraded:
            return self._verdict
        minutes = format_name_list(
            f"{row.service} {row.upgraded_downtime_min_per_year:,.0f}" for row in upgraded
        )
        return f"{self._verdict}. With upgraded clients, the minutes down per year are: {minutes}"

    @property
    def _heading(self) -> str:
        return ". ".join(filter(None, (self._caveat, self._verdict)))

    @property
    def _services(self) -> list[ChainSummary]:
        return [row for row in self._rows if row.is_main]

    @cached_property
    def _verdict(self) -> str:
        if not self._rows:
            return "The cluster runs no blockchain node"
        names_by_problem: dict[str, list[str]] = {}
        safe = []
        for row in self._services:
            problems = _list_problems(row)
            for problem in problems:
                names_by_problem.setdefault(problem, []).append(row.service)
            if not problems:
                safe.append(row)
        worst_first = sorted(names_by_problem, key=_rank_problem)
        sentences = [f"{problem} {format_name_list(names_by_problem[problem])}" for problem in worst_first]
        sentences += self._describe_usual_failures()
        margins = describe_margins([row.demand for row in safe])
        if not sentences:
            verdict = f"Every chain carries its peak after the loss of a replica, {margins}"
            sentences.append(verdict.removesuffix(", "))
        elif safe:
            names = format_name_list(row.service for row in safe)
            sentences.append(f"The loss of a replica leaves {names} {margins}")
        return ". ".join((*sentences, *self._describe_total_losses()))

    def _describe_total_losses(self) -> list[str]:
        """Name the hosts, zones and sites that have all replicas of a chain. N+1 capacity does not cover their loss."""
        running = without_planned(self._design, self._day)
        names_by_loss: dict[str, list[str]] = {}
        for row in self._services:
            has_spare = row.workload.is_blockchain and row.serving > row.needed
            if has_spare and (loss := find_total_loss(running, row.workload)):
                names_by_loss.setdefault(f"{loss.domain} {loss.name}", []).append(row.service)
        return [f"Losing {loss} stops {format_name_list(names)}" for loss, names in names_by_loss.items()]

    def _describe_usual_failures(self) -> list[str]:
        """Describe the requests that an uplink or a timeout fails, even with enough replicas and no loss."""
        settled = settle_requests(judge_on(without_planned(self._design, self._day), self._day), (), {})
        sentences = []
        for row in self._services:
            requests = settled.get(row.service)
            if requests and requests.fails_requests and row.serving >= row.needed and not row.is_overloaded:
                sentences.append(describe_usual_failure(row.service, requests))
        return sentences

    @property
    def notes(self) -> Sequence[str]:
        planned = [workload for workload in list_planned(self._design, self._day) if workload.is_blockchain]
        warnings = [
            *list_replica_outages(self._design, self._day),
            *list_request_notes(self._design),
            *list_unknown_inputs(self._design, self._rows),
        ]
        if unequal := [row.service for row in self._services if row.demand.has_unequal_limits]:
            warnings.append(
                f"The load of {format_name_list(unequal)} is that of the smallest replica, with an equal share of "
                "the requests. `fail` says whether requests fail"
            )
        warnings += [f"{chain.name} is left out until it starts on {chain.starts}" for chain in planned]
        in_headline = list_fork_outages(self._design, self._day)
        notes = [f"{text}." if text in in_headline else WarningNote(f"{text}.") for text in warnings]
        chains = [row.workload for row in self._rows]
        notes += describe_fork_doubts(self._design, [chain.name for chain in chains])
        notes += mark_scope_notes(compute_scope(self._design))
        notes += list_shared_services(without_planned(self._design, self._day))
        notes += describe_halts(chain for chain in chains if chain.is_blockchain)
        return (*notes, *_METHOD_NOTES) if chains else tuple(notes)

    def to_frame(self) -> pd.DataFrame:
        """Return one row per chain. An unknown value is missing.

        ``load_after_loss`` is 1.0 at full load, and infinite if a chain with requests has no other replica.
        ``limited_by`` runs out first, on the date ``runs_out``; that is missing if nothing does within 20 years,
        or if ``limited_by`` names an unknown input. ``usd_per_million_requests`` divides the Service's cost by its
        requests at the day's mean rate.

        If workloads share a Service, the column ``service`` names its main workload. That row includes the replicas
        and the cost of the others. If a client lacks a past fork, ``upgraded_downtime_min_per_year`` has the downtime
        once that is fixed.
        """
        return tabulate_chains(self._rows)

    def dependencies(self) -> ChainDependencies:
        """Return the sites, connections, machines and clients whose loss alone stops a chain or fails its requests."""
        return ChainDependencies(without_planned(self._design, self._day))

    def cuts(self) -> ChainCuts:
        """Return the fewest uplinks and links whose loss cuts all replicas of each chain off from the internet."""
        return ChainCuts(without_planned(self._design, self._day))

    def latency(self) -> ChainLatency:
        """Return the time that each group of users waits for the network, the queue and the node of each chain."""
        return ChainLatency(without_planned(self._design, self._day))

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
