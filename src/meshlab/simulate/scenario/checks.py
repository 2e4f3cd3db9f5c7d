"""Validate a scenario against a topology: names, fault kinds, times and conflicts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from meshlab.model.errors import InputError, Problem
from meshlab.model.suggestions import near_names
from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.simulate.scenario.kinds.interface import KUBELET
from meshlab.simulate.scenario.kinds.processes import no_process
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Fault, Scenario

WHOLE = -1
"""The index of an issue that concerns the whole scenario instead of one fault."""
MOST_FAULTS = 1_000
LONGEST_DELAY_S = 3_600.0
LONGEST_S = 100 * 31_557_600.0


@dataclass(frozen=True)
class Finding:
    """A validation error, located by the fault's index and the offending key."""

    index: int
    key: str
    message: str
    hint: str = ""


def check_scenario(scenario: Scenario, topology: Topology) -> None:
    """Raise an InputError that lists every problem with the scenario, if there are any."""
    findings = [*faults_findings(scenario, topology), *initial_findings(scenario, topology)]
    if findings:
        where = f"scenario {scenario.name}"
        raise InputError(Problem(where, 0, 0, f.message, f.hint) for f in findings)


def faults_findings(scenario: Scenario, topology: Topology) -> Iterator[Finding]:
    """Yield the issues with the horizon and the faults, in order."""
    if scenario.horizon > LONGEST_S:
        yield Finding(
            WHOLE,
            "horizon",
            f"the horizon (simulated time) of {duration(scenario.horizon)} exceeds 100 years",
            "shorten the horizon",
        )
    if len(scenario.faults) > MOST_FAULTS:
        message = f"the scenario has {len(scenario.faults)} faults; the limit is {MOST_FAULTS}"
        yield Finding(WHOLE, "faults", message, "split it into several scenarios")
        return
    for index, fault in enumerate(scenario.faults):
        yield from _names(index, fault, topology)
        yield from _times(index, fault, scenario)
    if all(fault.kind in KINDS for fault in scenario.faults):
        yield from _contradictions(scenario)


def initial_findings(scenario: Scenario, topology: Topology) -> Iterator[Finding]:
    groups = {group.name: group for group in topology.raft_groups}
    for name, machine in scenario.initial.items():
        if name not in groups:
            yield Finding(0, name, f"unknown Raft group {name!r}", _near(name, groups))
        elif machine not in groups[name].voters:
            yield Finding(
                0,
                name,
                f"{machine!r} is not a voter of {name}",
                _near(machine, groups[name].voters) or f"voters: {', '.join(groups[name].voters)}",
            )


def _names(index: int, fault: Fault, topology: Topology) -> Iterator[Finding]:
    known = [component.name for component in topology]
    if fault.kind not in KINDS:
        yield Finding(index, fault.kind, f"unknown fault {fault.kind!r}", _near(fault.kind, KINDS))
        return
    kind = KINDS[fault.kind]
    unknown = [name for name in fault.names if name not in topology]
    for name in fault.names:
        if name in unknown:
            hint = "select a kubelet with machine: MACHINE" if name == KUBELET else _near(name, known)
            yield Finding(index, fault.kind, f"unknown component {name!r}", hint)
        elif not fault.machine and (problem := kind.objection(topology[name], topology)):
            yield Finding(index, fault.kind, *problem)
    if fault.machine and not unknown:
        yield from _process(index, fault, topology)
    if not unknown:
        for conflict in kind.clashes(fault, topology):
            yield Finding(index, fault.kind, *conflict)


def _process(index: int, fault: Fault, topology: Topology) -> Iterator[Finding]:
    """Yield an issue if the fault cannot target the process that it names."""
    if "machine" not in KINDS[fault.kind].keys:
        yield Finding(index, "machine", f"fault {fault.kind!r} cannot target a single process")
    elif problem := no_process(fault.targets[0], fault.machine, topology):
        yield Finding(index, "machine", *problem)


def _times(index: int, fault: Fault, scenario: Scenario) -> Iterator[Finding]:
    if fault.at < 0:
        yield Finding(index, "at", f"the fault's start time is negative: {duration(fault.at)}")
    if fault.at >= scenario.horizon:
        yield Finding(
            index,
            "at",
            f"the fault at {duration(fault.at)} must start before the scenario's horizon of "
            f"{duration(scenario.horizon)}",
            "start the fault earlier, or increase the horizon",
        )
    if fault.lasts < 0:
        yield Finding(index, "for", f"the fault's duration is negative: {duration(fault.lasts)}")
    if fault.latency < 0:
        yield Finding(index, "latency", "the added latency is negative")
    if fault.latency > LONGEST_DELAY_S:
        yield Finding(
            index,
            "latency",
            f"the added latency of {duration(fault.latency)} is too high",
            f"the maximum is {duration(LONGEST_DELAY_S)}; use a partition to cut the path",
        )
    if not 0 <= fault.loss <= 1:
        yield Finding(index, "loss", f"packet loss must be between 0 and 1, got {fault.loss:g}")


def _contradictions(scenario: Scenario) -> Iterator[Finding]:
    """Find overlapping faults on one target by comparing each with the earlier fault that ends last."""
    last: dict[tuple[object, ...], tuple[int, Fault]] = {}
    for index, fault in sorted(enumerate(scenario.faults), key=lambda pair: (pair[1].at, pair[0])):
        key = _thing(fault)
        if key in last:
            earlier_index, earlier = last[key]
            if fault.at < max(earlier.until, earlier.at + 1e-9):
                yield Finding(
                    max(index, earlier_index),
                    fault.kind,
                    f"conflicting faults: '{earlier}' overlaps '{fault}'",
                    "end one fault before the other starts, or merge them",
                )
            if earlier.until > fault.until:
                continue
        last[key] = (index, fault)


def _thing(fault: Fault) -> tuple[object, ...]:
    """Return a key that is equal for faults that must not overlap."""
    if KINDS[fault.kind].stops:
        return ("power", fault.targets, fault.machine)
    return (fault.kind, fault.targets, fault.groups, fault.machine)


def _near(name: str, known: Iterable[str]) -> str:
    suggestions = near_names(name, known)
    return f"did you mean {suggestions[0]!r}?" if suggestions else ""
