"""Answer which designs would have saved requests or downtime in an incident, and at what price.

A `Counterfactual` is the effect of one change on one service: ``was`` is its median downtime in seconds without the
change, and ``would`` with it. Its ``loss`` has the same figures for failed requests if the service is a blockchain.

The base class `Result` displays `_answer` as the title, the table of `_display_frame` and the notes. It collapses
("folds") the rows for which `_fold_rows` gives a noun to count them by.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import pandas as pd

import meshlab
from meshlab.api import arguments
from meshlab.api.incidents.frames import tabulate_counterfactuals
from meshlab.api.incidents.inputs import PathArgument
from meshlab.api.result import SHOWN, Table, as_warnings
from meshlab.incident.record import Incident
from meshlab.incident.report.compared_requests import MAX_FAILOVER_S
from meshlab.incident.report.counterfactuals import (
    MIN_EFFECT_S,
    MIN_SAVED_SHARE,
    Counterfactual,
    evaluate_design,
)
from meshlab.incident.report.designs import adapt_faults, find_blocker
from meshlab.incident.report.episode.replay import (
    CauseSimulation,
    NotSimulated,
    has_stated_cause,
    resolve_on_incident_day,
)
from meshlab.incident.report.savings import (
    MISMATCH_NOTE,
    describe_best_change,
    describe_effects,
    list_drawbacks,
    select_worthwhile,
)
from meshlab.incident.summary.records import Summary
from meshlab.model import InputError, Topology
from meshlab.model.spec import load
from meshlab.model.topology import UnknownComponent
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    from meshlab.api.design import Design

_log = logging.getLogger(__name__)

NO_DESIGN_NOTE = "No design is recommended, so .apply(cluster) changes nothing."
_ANSWERS = {
    "worse": "would have made the outage worse",
    "shorter": "would have shortened the outage, but not prevented it",
    "fewer failures": "would have saved some of the failed requests",
    "prevented": "would have prevented the outage",
    "no effect": "would not have prevented the outage",
    "no outage": "makes no difference: the replay has no outage or overload",
    "not simulated": "could not be simulated",
}
"""By the effect on a service. The first one that applies to any service describes the design."""


class Counterfactuals(Table):
    """What each change would have saved, and its cost. Returned by `Incident.counterfactuals`."""

    def __init__(self, title: str, results: Sequence[Counterfactual], notes: Iterable[str] = ()) -> None:
        recommended = select_worthwhile(results)
        has_design = any(result.apply and result.change in recommended for result in results)
        no_design = [] if has_design else [NO_DESIGN_NOTE]
        drawbacks = list(list_drawbacks(results))
        if any(result.drawbacks.errors for result in results):
            drawbacks = [*as_warnings(drawbacks)]
        super().__init__(title, tabulate_counterfactuals(results), [*drawbacks, *notes, *no_design])
        self._results = results

    @property
    def recommended(self) -> list[str]:
        """The changes that helped in the replay, the best first. Of nearly equal ones, the cheapest leads."""
        return list(select_worthwhile(self._results))

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame()
        requests_column = "failed_requests_saved"
        if not frame[requests_column].any() and frame["traffic_saved_s"].any():
            requests_column = "traffic_saved_s"
        # The smallest saving can take a chain below the share of failed requests at which it is down.
        frame["saved_p50_s"] = frame["saved_p50_s"].where(frame["traffic_saved_s"].isna())
        shown = ["effect", requests_column, "saved_p50_s", "extra_usd_per_month"]
        frame = frame[[name for name in shown if name in frame and frame[name].notna().any()]]
        return frame.rename(columns={"saved_p50_s": "saved_s", "extra_usd_per_month": "extra USD/month"})

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Show the best change, those that save most of a loss, and each of the user's own designs at least once."""
        if "effect" not in frame:
            worthwhile = select_worthwhile(self._results)
            best = list(worthwhile)[:1]
            best += [
                change for change, effects in worthwhile.items() if any(one.saves_most for one in effects)
            ]
            return [SHOWN if change in best else "other result" for change, _ in frame.index]
        is_first = ~frame.index.get_level_values("change").duplicated()
        is_shown = is_first | ~frame["effect"].isin(["no effect", "no outage"])
        return [SHOWN if shown else "unchanged service" for shown in is_shown]

    def _list_simulated(self) -> list[Counterfactual]:
        return [result for result in self._results if not math.isnan(result.was)]

    def apply(self, cluster: Topology, change: str | None = None) -> Design:
        """Return your cluster with a change, ready for `Cluster.save`. A design of your own is returned as it is.

        By default, that is the first `recommended` change to the design. If there is none, nothing changes.
        Nor does it if that change does not fit your cluster, as may happen with an example. A warning then says so.

        Raises
        ------
        UnknownComponent
            No design has this name.
        InputError
            The `change` that you named does not fit the cluster.
        """
        changes = {result.change: result.apply for result in self._results if result.apply}
        if change is not None and change not in changes:
            raise UnknownComponent(change, changes, "design")
        unchanged = _to_cluster(cluster)
        if change is not None:
            return _to_cluster(changes[change](unchanged))
        best = next((name for name in self.recommended if name in changes), None)
        if best is None:
            return unchanged
        try:
            return _to_cluster(changes[best](unchanged))
        except InputError, UnknownComponent:
            _log.warning("Nothing was changed: %r does not fit the cluster %s.", best, cluster.name)
            return unchanged


def _to_cluster(topology: Topology) -> Design:
    return topology if isinstance(topology, meshlab.Cluster) else meshlab.load(topology)


def price_changes(
    incident: Incident,
    summary: Summary,
    simulation: CauseSimulation | NotSimulated,
    designs: Mapping[str, Topology | PathArgument] | None,
) -> Counterfactuals:
    """Return the effects of the user's designs, or else of the changes that meshlab tries."""
    notes = simulation.notes
    if isinstance(simulation, CauseSimulation):
        assumptions = [*simulation.comparison.list_request_assumptions(), simulation.independence]
        notes = [*filter(None, assumptions), *notes]
    if designs is not None:
        return _compare_designs(incident, summary, simulation, designs, notes)
    if simulation.tried is None:
        title = "No counterfactuals" if isinstance(simulation, NotSimulated) else MISMATCH_NOTE
        return Counterfactuals(title, (), notes)
    title = describe_best_change(simulation.tried) or "No simulated change is recommended"
    return Counterfactuals(title, simulation.tried, notes)


def _compare_designs(
    incident: Incident,
    summary: Summary,
    simulation: CauseSimulation | NotSimulated,
    designs: Mapping[str, Topology | PathArgument],
    notes: Sequence[str],
) -> Counterfactuals:
    """Replay the faults on each design. One that cannot be simulated gets a row without numbers, and a note."""
    if not isinstance(designs, Mapping) or not designs:
        raise InputError.single("designs", "expected clusters by name", 'pass designs={"five": bigger}')
    is_refuted = simulation.check.reproduces is False
    results, answers, caveats = [], [], []
    with NotebookProgressBar("Simulating the designs") as bar:
        for position, (name, source) in enumerate(designs.items()):
            bar.update(position, len(designs), name)
            design = source if isinstance(source, Topology) else load(arguments.check_path("designs", source))
            rows: list[Counterfactual] = []
            if isinstance(simulation, CauseSimulation) and not is_refuted:
                rows, caveat = _replay_design(name, design, incident, summary, simulation)
                caveats += [caveat] if caveat else []
            if not rows:
                rows = [Counterfactual(name, service="", was=math.nan, would=math.nan, saved=(math.nan,) * 3)]
            answers.append(f"{name!r} {_answer(rows)}")
            results += rows
    title = MISMATCH_NOTE if is_refuted else f"The design {'; '.join(answers)}."
    table = Counterfactuals(title, results, [*as_warnings(caveats), *notes])
    effects = {(str(result.change), result.service): _classify(result) for result in results}
    table._frame.insert(0, "effect", [effects[key] for key in table._frame.index])
    return table


def _replay_design(
    name: str, design: Topology, incident: Incident, summary: Summary, simulation: CauseSimulation
) -> tuple[list[Counterfactual], str]:
    """Return the effects of a design, and what could not be compared."""
    actual, scenario, shared = simulation.topology, simulation.setup.scenario, simulation.setup.shared
    if blocker := find_blocker(actual, adapt_faults(actual, scenario, design, shared), design):
        return [], f"{name}: {blocker}. A design must keep the names of the machines and sites that failed."
    changed = resolve_on_incident_day(design, incident, summary)
    effects = evaluate_design(
        actual,
        scenario,
        name,
        changed,
        simulation.conditions,
        shared=shared,
        has_cause=has_stated_cause(summary),
    )
    missing = ", ".join(sorted(set(actual.service_names) - set(design.service_names)))
    caveat = f"{name} lacks these services, which were not compared: {missing}." if missing else ""
    return [replace(effect, apply=partial(_get_design, design)) for effect in effects], caveat


def _get_design(design: Topology, _: Topology) -> Topology:
    return design


def _classify(result: Counterfactual) -> str:
    """Name the effect. A difference counts if its median reaches `MIN_EFFECT_S` and its range has one sign."""
    loss = result.loss
    _, median, high = loss.saved
    if math.isnan(median):
        return "not simulated"
    is_harmful = median <= -max(MIN_EFFECT_S, MIN_SAVED_SHARE * loss.was) and high <= 0
    if is_harmful and (_has_outage(result) or loss.would > MAX_FAILOVER_S):
        return "worse"
    if not result.helps:
        return "no effect" if _has_outage(result) else "no outage"
    if result.would:
        return "shorter"
    was_more_than_failover = result.was or loss.was > MAX_FAILOVER_S
    has_only_failover = was_more_than_failover and loss.would <= min(MAX_FAILOVER_S, loss.was / 2)
    return "prevented" if has_only_failover or not loss.would else "fewer failures"


def _has_outage(result: Counterfactual) -> bool:
    """Return whether a service fails with or without the change, and not only during a failover."""
    has_failed_requests = result.requests and result.requests.was and not result.requests.is_failover
    return bool(result.was or result.would or has_failed_requests)


def _answer(results: Sequence[Counterfactual]) -> str:
    effects = set(map(_classify, results))
    if {"prevented", "no effect"} <= effects:  # prevented for only some of the services
        effects.add("shorter")
    answer = next(answer for effect, answer in _ANSWERS.items() if effect in effects)
    differing = ("shorter", "fewer failures", "prevented", "worse")
    changes = describe_effects([result for result in results if _classify(result) in differing])
    return f"{answer} ({changes})" if changes else answer
