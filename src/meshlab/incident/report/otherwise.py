"""What the same incident would have done to another design: simulated beside the one there is, draw by draw."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from meshlab.incident.explain.explain import Cause
from meshlab.incident.report.blocks import Section, Statement, Table
from meshlab.model import InputError, Topology
from meshlab.model.units import duration
from meshlab.planning.explore.dimensions import DIMENSIONS
from meshlab.simulate import Prediction
from meshlab.simulate.scenario.checks import faults_findings

if TYPE_CHECKING:
    from meshlab.parameters import Parameters

REPLICATES = 40
WORTH_S = 1.0
"""What changes an outage by less is not worth a row."""


@dataclass(frozen=True)
class Otherwise:
    """One service's outage with another design, in seconds: as it is and as it would be, and what that saves.

    `was` and `would` are medians; `saved` has the median of the differences between the bounds of nine of ten.
    """

    change: str
    service: str
    was: float
    would: float
    saved: tuple[float, float, float]


def by_kms(topology: Topology) -> Topology:
    """Gives the topology with Vault unsealed by a key of AWS KMS."""
    changed = topology
    for workload in topology.workloads:
        if workload.role == "vault":
            changed = changed.with_component(replace(workload, seal="awskms"))
    return changed


def with_pre_vote(topology: Topology) -> Topology:
    """Gives the topology with members that ask whether they could win before they call an election."""
    changed = topology
    for group in topology.raft_groups:
        changed = changed.with_component(replace(group, prevote=True))
    return changed


def _more(dimension: str, value: str) -> Callable[[Topology], Topology]:
    """Gives the change to this many of something; a design that has them already stays as it is."""

    def change(topology: Topology) -> Topology:
        today = DIMENSIONS[dimension].today(topology)
        has = today is None or int(today) >= int(value)
        return topology if has else DIMENSIONS[dimension].change(topology, value)

    return change


CHANGES: tuple[tuple[str, Callable[[Topology], Topology]], ...] = (
    ("five masters", _more("masters", "5")),
    ("Vault unsealed by a KMS key", by_kms),
    ("pre-vote in every raft group", with_pre_vote),
    ("Vault on the workers", lambda topology: DIMENSIONS["vault"].change(topology, "workers")),
    ("two nodes of each chain", _more("chain-replicas", "2")),
)


def otherwise(
    topology: Topology,
    cause: Cause,
    parameters: Parameters | None = None,
    replicates: int = REPLICATES,
    seed: int = 0,
) -> tuple[Otherwise, ...]:
    """Gives what each change would have saved each service, or cost it, within the time that was watched.

    The same faults come at the same times, with the same random draws where both designs have the same part.
    """
    from meshlab.simulate import simulate

    def play(design: Topology) -> Prediction:
        voters = {group.name: group.voters for group in design.raft_groups}
        leaders = {g: name for g, name in cause.scenario.initial.items() if name in voters.get(g, ())}
        scenario = replace(cause.scenario, initial=leaders)
        return simulate(design, scenario, replicates=replicates, seed=seed, parameters=parameters)

    if cause.fault is None:
        return ()
    today = play(topology)
    hit = [name for name, outlook in today.services.items() if outlook.p95 >= WORTH_S]
    found: list[Otherwise] = []
    for words, design in _designs(topology) if hit else ():
        if not any(faults_findings(cause.scenario, design)):  # a process may run elsewhere there
            found += _compared(words, hit, today, play(design))
    return tuple(found)


def _designs(topology: Topology) -> Iterator[tuple[str, Topology]]:
    """Gives the changed designs; a change that this one cannot have, or has, is left out."""
    for words, change in CHANGES:
        try:
            changed = change(topology)
        except InputError:
            continue
        if changed != topology:
            yield words, changed


def _compared(words: str, services: list[str], today: Prediction, changed: Prediction) -> Iterator[Otherwise]:
    import numpy

    for service in services:
        was, would = (
            numpy.array([timeline.downtime(service) for timeline in one.timelines])
            for one in (today, changed)
        )
        low, mid, high = (float(q) for q in numpy.quantile(was - would, [0.05, 0.5, 0.95]))
        if abs(mid) >= WORTH_S:
            yield Otherwise(
                words, service, float(numpy.median(was)), float(numpy.median(would)), (low, mid, high)
            )


def section(found: tuple[Otherwise, ...]) -> Section:
    """Gives the section of a report; the greatest saving first."""
    title = "What another design would have made of it"
    if not found:
        return Section(
            title, (Statement("None of the changes that were tried would have made an outage shorter."),)
        )
    rows = tuple(
        (one.change, one.service, duration(one.was), duration(one.would), _saves(one.saved))
        for one in sorted(found, key=lambda one: -one.saved[1])
    )
    headings = ("with", "service", "away as it is", "away then", "saves (nine of ten between)")
    caption = f"The same faults at the same times, as long as was watched; {REPLICATES} simulations of either design."
    return Section(title, (Table(headings, rows, caption),))


def _saves(saved: tuple[float, float, float]) -> str:
    low, mid, high = saved
    word = "" if mid > 0 else "costs "
    return f"{word}{duration(abs(mid))} ({_signed(low)} to {_signed(high)})"


def _signed(seconds: float) -> str:
    return duration(seconds) if seconds >= 0 else f"-{duration(-seconds)}"
