"""Validate a fault scenario against a cluster: component names, fault kinds, times and conflicts.

The horizon is the length of the simulated period.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass

from meshlab.base.errors import InputError, Problem
from meshlab.base.units import humanize_duration
from meshlab.model.hints import suggest_or
from meshlab.model.site_providers import list_site_providers
from meshlab.model.tables.chain_clients import list_running_clients
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import KUBELET
from meshlab.simulate.scenario.kinds.processes import check_process
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Fault, Scenario

SCENARIO_INDEX = -1
"""The index of an issue that concerns the whole scenario instead of one fault."""
MAX_FAULTS = 1_000
MAX_LATENCY_S = 3_600.0
MAX_HORIZON_S = 100 * 31_557_600.0
"""100 years."""


@dataclass(frozen=True)
class ScenarioIssue:
    """A validation error, located by the fault's index and the offending key."""

    index: int
    key: str
    message: str
    hint: str = ""


def check_scenario(scenario: Scenario, topology: Topology) -> None:
    """Raise an InputError that lists every problem with the scenario, if there are any."""
    issues = [*check_faults(scenario, topology), *check_initial_leaders(scenario, topology)]
    if issues:
        location = f"scenario {scenario.name}"
        raise InputError(Problem(location, 0, 0, issue.message, issue.hint) for issue in issues)


def check_faults(scenario: Scenario, topology: Topology) -> Iterator[ScenarioIssue]:
    """Yield the issues with the horizon and the faults, in order."""
    if math.isnan(scenario.horizon):
        yield ScenarioIssue(SCENARIO_INDEX, "horizon", "the horizon (simulated time) is not a number")
    if scenario.horizon > MAX_HORIZON_S:
        yield ScenarioIssue(
            SCENARIO_INDEX,
            "horizon",
            f"the horizon (simulated time) of {humanize_duration(scenario.horizon)} exceeds 100 years",
            "shorten the horizon",
        )
    if len(scenario.faults) > MAX_FAULTS:
        message = f"the scenario has {len(scenario.faults)} faults; the limit is {MAX_FAULTS}"
        yield ScenarioIssue(SCENARIO_INDEX, "faults", message, "split it into several scenarios")
        return
    for index, fault in enumerate(scenario.faults):
        yield from _check_targets(index, fault, topology)
        yield from _check_ranges(index, fault, scenario)
    if all(fault.kind in KINDS for fault in scenario.faults):
        yield from _check_overlaps(scenario)


def check_initial_leaders(scenario: Scenario, topology: Topology) -> Iterator[ScenarioIssue]:
    groups = {group.name: group for group in topology.raft_groups}
    for name, machine in scenario.initial.items():
        if name not in groups:
            yield ScenarioIssue(0, name, f"unknown Raft group {name!r}", suggest_or(name, groups))
        elif machine not in groups[name].voters:
            yield ScenarioIssue(
                0,
                name,
                f"{machine!r} is not a voter of {name}",
                suggest_or(machine, groups[name].voters, f"voters: {', '.join(groups[name].voters)}"),
            )


def _check_targets(index: int, fault: Fault, topology: Topology) -> Iterator[ScenarioIssue]:
    known_names = dict.fromkeys(component.name for component in (*topology, *topology.providers))
    if fault.kind not in KINDS:
        yield ScenarioIssue(index, fault.kind, f"unknown fault {fault.kind!r}", suggest_or(fault.kind, KINDS))
        return
    kind = KINDS[fault.kind]
    for key, option_problem in kind.check_options(fault):
        yield ScenarioIssue(index, key, *option_problem)
    clients, providers = list_running_clients(topology), list_site_providers(topology)
    # Providers and blockchain client programs are not components, but can be the target of `fail`.
    if fault.targets and fault.targets[0] not in topology:
        target = fault.targets[0]
        fails_entirely = fault.kind == "fail" and not fault.machine
        if target in providers:
            if not fails_entirely:
                message = f"the provider {target} can only fail, and only with all its sites"
                yield ScenarioIssue(index, fault.kind, message, "name a site instead")
            return
        if target in clients:
            if not fails_entirely:
                message = f"the client {target} can only fail, and only on all its machines"
                yield ScenarioIssue(index, fault.kind, message, "name a workload instead")
            return
    unknown_names = [name for name in fault.names if name not in known_names]
    for name in fault.names:
        if name in unknown_names:
            hint = suggest_or(name, [*known_names, *clients, *providers])
            if name == KUBELET:
                hint = "select a kubelet with machine: MACHINE"
            elif named := [workload.name for workload in topology.workloads if workload.role == name]:
                hint = f"that is a role; name its workload: {', '.join(named)}"
            yield ScenarioIssue(index, fault.kind, f"unknown component {name!r}", hint)
        elif not fault.machine and (problem := kind.check_target(topology[name], topology)):
            yield ScenarioIssue(index, fault.kind, *problem)
    if unknown_names:
        return
    if fault.machine and "machine" not in kind.keys:
        yield ScenarioIssue(index, "machine", f"fault {fault.kind!r} cannot target a single process")
    elif fault.machine and (problem := check_process(fault.targets[0], fault.machine, topology)):
        yield ScenarioIssue(index, "machine", *problem)
    for conflict in kind.check_arguments(fault, topology):
        yield ScenarioIssue(index, fault.kind, *conflict)


def _check_ranges(index: int, fault: Fault, scenario: Scenario) -> Iterator[ScenarioIssue]:
    for key, seconds in (("at", fault.at), ("for", fault.lasts), ("latency", fault.latency)):
        if math.isnan(seconds):
            yield ScenarioIssue(index, key, f"`{key}` is not a number")
    if fault.at < 0:
        yield ScenarioIssue(index, "at", f"the fault's start time is negative: {humanize_duration(fault.at)}")
    if fault.at >= scenario.horizon:
        yield ScenarioIssue(
            index,
            "at",
            f"the fault at {humanize_duration(fault.at)} must start before the scenario's horizon of "
            f"{humanize_duration(scenario.horizon)}",
            "start the fault earlier, or increase the horizon",
        )
    if fault.lasts < 0:
        yield ScenarioIssue(
            index, "for", f"the fault's duration is negative: {humanize_duration(fault.lasts)}"
        )
    if fault.latency < 0:
        yield ScenarioIssue(index, "latency", "the added latency is negative")
    if fault.latency > MAX_LATENCY_S:
        yield ScenarioIssue(
            index,
            "latency",
            f"the added latency of {humanize_duration(fault.latency)} is too high",
            f"the maximum is {humanize_duration(MAX_LATENCY_S)}; use a partition to cut the path",
        )
    if not 0 <= fault.loss <= 1:
        yield ScenarioIssue(index, "loss", f"packet loss must be between 0 and 1, got {fault.loss:g}")


def _check_overlaps(scenario: Scenario) -> Iterator[ScenarioIssue]:
    """Find overlapping faults on one target by comparing each with the earlier fault that ends last."""
    last_ending_faults: dict[tuple[object, ...], tuple[int, Fault]] = {}
    for index, fault in sorted(enumerate(scenario.faults), key=lambda pair: (pair[1].at, pair[0])):
        key = _get_conflict_key(fault)
        if key in last_ending_faults:
            earlier_index, earlier = last_ending_faults[key]
            # The margin makes an instantaneous fault conflict with another at the same time.
            if fault.at < max(earlier.until, earlier.at + 1e-9):
                yield ScenarioIssue(
                    max(index, earlier_index),
                    fault.kind,
                    f"conflicting faults: '{earlier}' overlaps '{fault}'",
                    "end one fault before the other starts, or merge them",
                )
            if earlier.until > fault.until:
                continue
        last_ending_faults[key] = (index, fault)


def _get_conflict_key(fault: Fault) -> tuple[object, ...]:
    """Return a key that is equal for faults that must not overlap."""
    if KINDS[fault.kind].stops:
        return ("power", fault.targets, fault.machine)
    return (fault.kind, fault.targets, fault.groups, fault.machine)
