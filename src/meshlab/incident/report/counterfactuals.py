"""What the same incident would have done to another design, or with other conduct: simulated draw by draw."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial, reduce
from typing import TYPE_CHECKING

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.rank.scenario import voters_hit
from meshlab.incident.report.blocks import OTHERWISE
from meshlab.model import InputError, State, Topology
from meshlab.model.units import humanize_duration
from meshlab.planning.explore.dimensions import DIMENSIONS
from meshlab.reporting.blocks import Section, Statement, Table
from meshlab.simulate import Prediction, Scenario
from meshlab.simulate.scenario.checks import check_faults
from meshlab.simulate.scenario.kinds.table import KINDS

if TYPE_CHECKING:
    from meshlab.parameters import Parameters

TITLE = "Counterfactuals"
REPLICATES = 40
WORTH_S = 1.0
"""What changes an outage by less is not worth a row."""
CALLED_S = 300.0
"""From the first sign until people are at work whom an alarm calls at once. [E]"""
DAY_S = 86400.0
FILLING = ("fill", "block-audit")
"""Faults that come of something that fills up, which can be seen before."""


@dataclass(frozen=True)
class Counterfactual:
    """One service's outage with another design, in seconds: as it is and as it would be, and what that saves.

    `was` and `would` are medians; `saved` has the median of the differences between the bounds of nine of ten.
    """

    change: str
    service: str
    was: float
    would: float
    saved: tuple[float, float, float]
    chance: bool = False
    """Whether it is luck, such as which member led, rather than a change that can be made."""


def by_kms(topology: Topology) -> Topology:
    """Gives the topology with Vault unsealed by a key of AWS KMS."""
    vaults = (replace(one, seal="awskms") for one in topology.workloads if one.role == "vault")
    return reduce(Topology.with_component, vaults, topology)


def with_pre_vote(topology: Topology) -> Topology:
    """Gives the topology with members that ask whether they could win before they call an election."""
    groups = (replace(group, prevote=True) for group in topology.raft_groups)
    return reduce(Topology.with_component, groups, topology)


def _more(dimension: str, value: str) -> Callable[[Topology], Topology]:
    """Gives the change to this many of something; a design that has them already stays as it is."""

    def change(topology: Topology) -> Topology:
        today = DIMENSIONS[dimension].today(topology)
        has = today is None or not today.isdecimal() or int(today) >= int(value)
        return topology if has else DIMENSIONS[dimension].change(topology, value)

    return change


BY_KMS = "Vault unsealed by a KMS key"
CHANGES: tuple[tuple[str, Callable[[Topology], Topology]], ...] = (
    ("five control-plane nodes", _more("masters", "5")),
    ("a control plane in three zones", _more("zones", "3")),
    (BY_KMS, by_kms),
    ("PreVote in every Raft group", with_pre_vote),
    ("Vault on the workers", lambda topology: DIMENSIONS["vault"].change(topology, "workers")),
    ("two nodes of each chain", _more("chain-replicas", "2")),
)
IN_THE_SPEC = {
    "five control-plane nodes": "five 'machines' with 'role: control-plane', all listed as 'voters' in 'raft-groups'",
    "a control plane in three zones": "a different 'zone' for each of the control plane's 'machines'",
    BY_KMS: "'seal: awskms' in Vault's entry of 'workloads'",
    "PreVote in every Raft group": "'prevote: true' in 'raft-groups'",
    "Vault on the workers": "workers as Vault's 'machines' in 'workloads' and as its 'voters' in 'raft-groups'",
    "two nodes of each chain": "'replicas: 2' and a second entry in 'machines' for each chain in 'workloads'",
}
"""What each of the `CHANGES` is in a spec."""


def evaluate(
    topology: Topology,
    was: Scenario,
    parameters: Parameters | None = None,
    replicates: int = REPLICATES,
    seed: int = 0,
    responded: float | None = None,
) -> tuple[Counterfactual, ...]:
    """Gives what each change would have saved each service, or cost it, within the time of a scenario.

    The same faults come at the same times, with the same random draws where both designs have the same part.
    Where the second of two faults waits for the first, both are followed until they are over.

    Parameters
    ----------
    responded
        When something was first changed after the first sign, in the seconds of the scenario.
    """
    from meshlab.simulate import simulate

    def play(design: Topology, scenario: Scenario) -> Prediction:
        voters = {group.name: group.voters for group in design.raft_groups}
        leaders = {g: name for g, name in scenario.initial.items() if name in voters.get(g, ())}
        scenario = replace(scenario, initial=leaders)
        return simulate(
            design, scenario, replicates=replicates, seed=seed, parameters=parameters, fail_not_ready=False
        )

    if not was.faults:
        return ()
    today = play(topology, was)
    hit = [name for name, outlook in today.services.items() if outlook.p95 >= WORTH_S]
    found = [
        replace(one, chance=True)
        for words, scenario in _other_leaders(topology, was)
        for one in _compared(words, list(today.services), today, play(topology, scenario))
    ]
    if not hit:
        return tuple(found)
    machines = {machine.name for machine in topology.machines}
    split = any(machines <= {name for side in fault.groups for name in side} for fault in was.faults)
    for words, design in _designs(topology):
        if split and len(design.machines) > len(machines):
            continue  # Added machines would be on neither side of the partition, and so bridge it.
        if not any(check_faults(was, design)):  # a process may run elsewhere there
            found += _compared(words, hit, today, play(design, was))
    for words, scenario in _alarms(was, responded):
        found += _compared(words, hit, today, play(topology, scenario))
    if waited := _waited(was, partial(play, topology)):
        words, scenario = waited
        longer = play(topology, replace(was, horizon=scenario.horizon))
        found += _compared(words, hit, longer, play(topology, scenario))
    return tuple(found)


def _other_leaders(topology: Topology, was: Scenario) -> Iterator[tuple[str, Scenario]]:
    """Yield the scenario with a fault that hit a leader hitting a follower instead, or the reverse."""
    for group in topology.raft_groups:
        leader = was.initial.get(group.name)
        hit = voters_hit(was, group, topology)
        others = [voter for voter in group.voters if (voter in hit) != (leader in hit)]
        if leader and others:
            swapped = replace(was, initial={**was.initial, group.name: others[0]})
            yield f"{others[0]} as {group.name} leader instead of {leader}", swapped


def _alarms(was: Scenario, responded: float | None) -> Iterator[tuple[str, Scenario]]:
    """Gives the faults as they would have been with an alarm; people then need as long as they did."""
    if len(others := tuple(one for one in was.faults if one.kind not in FILLING)) < len(was.faults):
        yield "an alert at 80 % usage, acted on before space ran out", replace(was, faults=others)
    first, *later = was.faults
    if responded is not None and first.at + CALLED_S < responded < first.until < math.inf:
        took = responded - first.at
        shorter = replace(first, lasts=first.lasts - took + CALLED_S)
        words = f"an alert with a response in {humanize_duration(CALLED_S)} instead of {humanize_duration(round(took))}"
        yield words, replace(was, faults=(shorter, *later))


def _waited(was: Scenario, play: Callable[[Scenario], Prediction]) -> tuple[str, Scenario] | None:
    """Gives two faults that end, the second of them when every service is well again after the first."""
    if len(was.faults) != 2 or any(math.isinf(one.lasts) for one in was.faults):
        return None
    first, second = was.faults
    alone = play(replace(was, faults=(first,), horizon=DAY_S))
    lanes = (run.get_intervals(name) for run in alone.timelines for name in alone.services)
    over = max((one.end for lane in lanes for one in lane if one.state is not State.UP), default=0.0)
    if not second.at < over < DAY_S:
        return None
    what = KINDS[second.kind].describe(second)
    later = humanize_duration(round(over - second.at))
    words = f"'{what}' postponed until full recovery, by up to {later}"
    return words, replace(was, faults=(first, replace(second, at=over + 1.0)), horizon=over + DAY_S)


def _designs(topology: Topology) -> Iterator[tuple[str, Topology]]:
    """Gives the changed designs; a change that this one cannot have, or has, is left out."""
    for words, change in CHANGES:
        try:
            changed = change(topology)
        except InputError:
            continue
        if changed != topology:
            yield words, changed


def _compared(
    words: str, services: list[str], today: Prediction, changed: Prediction
) -> Iterator[Counterfactual]:
    import numpy

    for service in services:
        was, would = (
            numpy.array([timeline.downtime(service) for timeline in one.timelines])
            for one in (today, changed)
        )
        low, mid, high = (float(q) for q in numpy.quantile(was - would, [0.05, 0.5, 0.95]))
        if abs(mid) >= WORTH_S:
            yield Counterfactual(
                words, service, float(numpy.median(was)), float(numpy.median(would)), (low, mid, high)
            )


def section(
    found: tuple[Counterfactual, ...], within: str = "for the length of the recording", seed: int = 0
) -> Section:
    """Gives the section of a report; the greatest saving first."""
    if not found:
        return Section(
            TITLE,
            (Statement("None of the simulated changes would have shortened an outage.", (OTHERWISE,)),),
        )
    rows = tuple(
        (one.change, one.service, humanize_duration(one.was), humanize_duration(one.would), _saves(one.saved))
        for one in sorted(found, key=lambda one: -one.saved[1])
    )
    headings = ("change", "service", "downtime without it", "downtime with it", "saving (90 % interval)")
    caption = f"The same faults, {within}; a postponed fault is simulated until recovery."
    caption += f" {REPLICATES} simulations of each, seed {seed}."
    return Section(TITLE, (Table(caption, headings, rows, source=(OTHERWISE,)),))


def worthwhile(found: Sequence[Counterfactual]) -> dict[str, str]:
    """Gives the changes that save more than they cost, the greatest saving first, with what they do to each service.

    One whose every interval reaches down to nothing may be chance, and is left out.
    """
    ordered = sorted((one for one in found if not one.chance), key=lambda one: -one.saved[1])
    return {
        change: "; ".join(
            f"{'saves ' * (one.saved[1] > 0)}{_saves(one.saved)} of {one.service} downtime" for one in own
        )
        for change, own in group_by(ordered, lambda one: one.change).items()
        if sum(one.saved[1] for one in own) > 0 and any(one.saved[0] > 0 for one in own)
    }


def _saves(saved: tuple[float, float, float]) -> str:
    low, mid, high = saved
    word = "" if mid > 0 else "costs "
    return f"{word}{humanize_duration(abs(mid))} ({_signed(low)} to {_signed(high)})"


def _signed(seconds: float) -> str:
    return humanize_duration(seconds) if seconds >= 0 else f"-{humanize_duration(-seconds)}"
