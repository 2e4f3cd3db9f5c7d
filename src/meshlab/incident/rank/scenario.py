"""The scenario of a cause that lines name: the vocabulary's example, moved to the parts and the time of its fact."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding
from meshlab.incident.rank.joined import BY_OTHERS
from meshlab.incident.rank.simulation.together import machines_of
from meshlab.incident.record import Incident
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.topology import is_derived
from meshlab.model import RaftGroup, State, Topology
from meshlab.model.spec import reference
from meshlab.model.units import humanize_duration
from meshlab.simulate import Fault, Scenario, parse_scenario
from meshlab.simulate.scenario.checks import check_faults
from meshlab.simulate.scenario.kinds.interface import KUBELET

BEFORE_S = 10.0
"""A scenario begins so long before its fault."""
SHORTEST_S = 10.0
"""Files that end sooner after a fault without an end leave nothing to play: no election of Vault is over by then."""
LONGEST_S = 86400.0
OF_ANY_PROGRAM = frozenset(
    {"ended", "oom-kill", "killed-by-oom-controller", "crash", "process-lost", "open-files", "evicted"}
    | {"ends-again", "full-disk", "throttled", "overload"}
)
"""Faults whose example has one program, and which any may have."""
PROGRAMS = {"kube-apiserver": "kubernetes-api", "bao": "vault"} | {
    name: name for name in ("etcd", "vault", KUBELET)
}
"""What the examples call the programs that lines name."""
_NAMING = ("process", "processes", "service", "unit", "container")
NO_DESIGN = (
    "the files do not list the cluster's nodes; add the output of `kubectl get nodes -o json`,"
    " or import them with a spec (--spec SPEC; in Python, cluster=)"
)


class NotPlayedError(Exception):
    """Says what is not known, without which there is no scenario."""


@dataclass(frozen=True)
class Staged:
    """A scenario and the fact that it plays; `zero` is its beginning in Unix seconds.

    `endless`: the fault needs a length and no line shows its end, so it lasts as long as the scenario.
    """

    scenario: Scenario
    finding: IncidentFinding
    zero: float
    endless: bool
    logged: frozenset[str] = frozenset()
    """The Raft groups whose leader the logs show. In the others, a voter that the fault hits is assumed to lead."""


def designed(incident: Incident) -> bool:
    """Says whether somebody gave the topology of an incident; else it is put together of names and assumptions."""
    return bool(incident.about.get("asked", {}).get("designed"))


def modelled(incident: Incident) -> bool:
    """Return whether the incident's topology can be simulated: it was given, or derived from the evidence."""
    return designed(incident) or is_derived(incident.topology)


def fact_of(incident: Incident, cause: Mapping[str, Any]) -> IncidentFinding | None:
    """Return the first finding of a ranked cause."""
    return next((incident.findings[index] for index in cause.get("findings", ())), None)


def staged(
    incident: Incident, finding: IncidentFinding, until: float = math.inf, captured: float = 0.0
) -> Staged:
    """Return the scenario of a finding. It ends at `until`, when the evidence was `captured`, or after a day.

    Raises
    ------
    NotPlayedError
        The design, the part, the time or the size of the fault is not known, or the simulator has nothing for it.
    """
    if not modelled(incident):
        raise NotPlayedError(NO_DESIGN)
    word = finding.fault or finding.kind
    topology = incident.topology
    entry = FAULTS.get(word)  # a user's rule has no scenario
    on_pod = entry and finding.component not in topology and entry.pod_scenario
    examples = _examples(word, on_pod or (entry.scenario if entry else ()))
    rows = [row for row in incident.rows if row.evidence in finding.proof]
    faults = [_moved(one, word, finding.component, rows, topology) for one in examples]
    finding = _taking_effect(finding, incident.findings)
    if finding.start == UNKNOWN_TIME:
        raise NotPlayedError("the fault's start time is unknown")
    began = sum(finding.start) / 2
    lasts = round(sum(finding.end) / 2 - began, 1) if finding.end else math.inf
    left = min(until, max(captured, (incident.timeline.epoch or 0.0) + incident.timeline.horizon)) - began
    timed = any(map(_has_length, faults))
    if timed and lasts <= 0:
        raise NotPlayedError("the fault's duration is unknown: all its lines have the same time")
    if timed and math.isinf(lasts) and left < SHORTEST_S:
        after = humanize_duration(round(max(left, 0.0), 1))
        raise NotPlayedError(f"the fault's duration is unknown: the logs end {after} after it began")
    scenario = Scenario(
        incident.name,
        BEFORE_S + min(max(round(left, 1), SHORTEST_S), LONGEST_S),
        tuple(replace(one, lasts=lasts) if _has_length(one) else one for one in faults),
    )
    if wrong := next(check_faults(scenario, topology), None):
        raise NotPlayedError(f"the scenario does not fit the cluster: {wrong.message}")
    zero = began - BEFORE_S
    names = services(topology)
    groups = topology.raft_groups
    led = {
        names.get(group): name for since, group, name in incident.about.get("leaders", ()) if since <= zero
    }
    logged = {one.name: led[one.name] for one in groups if led.get(one.name) in one.voters}
    hit = ((one, voters_hit(scenario, one, topology)) for one in groups)
    assumed = {one.name: voters[0] for one, voters in hit if 0 < len(voters) < len(one.voters)}
    scenario = replace(scenario, initial=assumed | logged)
    return Staged(scenario, finding, zero, timed and math.isinf(lasts), frozenset(logged))


def voters_hit(scenario: Scenario, group: RaftGroup, topology: Topology) -> list[str]:
    """Return the voters of a Raft group that a scenario's faults hit or cut off."""
    own = [one for one in scenario.faults if not one.machine or group.name in one.targets]
    hit = {
        name
        for one in own
        for name in (min(one.groups, key=len) if one.groups else machines_of(one, topology))
    }
    return [voter for voter in group.voters if voter in hit]


def _examples(word: str, scenario: tuple[str, ...]) -> tuple[Fault, ...]:
    """Gives the faults that play a word on the reference cluster, where nothing in them is a guess elsewhere."""
    if not scenario:
        raise NotPlayedError(f"the simulator has no scenario for the fault {word}")
    listed = ", ".join(f"{{at: {BEFORE_S}s, {one}}}" for one in scenario)
    faults = parse_scenario(f"horizon: 1h\nfaults: [{listed}]\n", reference()).faults
    if any(one.latency or one.loss or one.rewind_s for one in faults):
        raise NotPlayedError(
            "the scenario needs a latency, loss rate or block count that the logs do not give"
        )
    if any(one.direction != "both" for one in faults):
        raise NotPlayedError("the logs do not show in which direction packets were lost")
    if word in BY_OTHERS:
        raise NotPlayedError(
            "the logs show who rejected a certificate, but not which program failed as a result"
        )
    return faults


def _has_length(fault: Fault) -> bool:
    """A restart takes what it takes, and so does the replacement of a disk."""
    return fault.lasts > 0 and not (fault.kind == "lose-disk" and math.isinf(fault.lasts))


def _taking_effect(finding: IncidentFinding, found: Iterable[IncidentFinding]) -> IncidentFinding:
    """Gives the fact that has a fault's time: that an instance is to be ended is told before it is off."""
    if finding.state is not None or "instance" not in FAULTS[finding.fault or finding.kind].leads_to:
        return finding
    off = (
        one
        for one in found
        if (one.kind, one.component, one.state) == ("instance", finding.component, State.DOWN)
        and one.start[1] >= finding.start[0]
    )
    return next(off, replace(finding, end=None))


def _moved(example: Fault, word: str, component: str, rows: list[EvidenceRow], topology: Topology) -> Fault:
    """Gives an example with the parts of a fact in the place of those of the reference cluster."""
    if example.groups:
        return replace(example, groups=_sides(example, component, topology))
    (target,) = example.targets
    chains = {one.name: one for one in topology.workloads if one.is_blockchain}
    if word in OF_ANY_PROGRAM and component not in chains:
        machine = _machine(component, topology)
        return replace(example, targets=(_service(_program(rows), topology),), machine=machine)
    kind = "" if target == KUBELET else reference()[target].kind
    if word in OF_ANY_PROGRAM or kind == "workload":
        if component not in chains:
            raise NotPlayedError(f"the cluster has no chain node {component}")
        if example.machine and chains[component].replicas > 1:
            raise NotPlayedError(f"the logs do not show which replica of {component} failed")
        return replace(
            example, targets=(component,), machine=example.machine and chains[component].machines[0]
        )
    if kind in ("machine", "zone"):
        return replace(example, targets=(_machine(component, topology) if kind == "machine" else component,))
    machine = example.machine and _machine(component, topology)
    return replace(example, targets=(_service(target, topology),), machine=machine)


def _sides(example: Fault, component: str, topology: Topology) -> tuple[tuple[str, ...], ...]:
    if len(example.groups[1]) > 1:  # one machine against all others
        alone = _machine(component, topology)
        return (alone,), tuple(one.name for one in topology.machines if one.name != alone)
    if len(ends := component.split("--")) != 2:
        raise NotPlayedError(
            f"the scenario needs both ends of a network path, but the logs name only {component}"
        )
    return tuple((end,) for end in ends)


def _machine(component: str, topology: Topology) -> str:
    for machine in topology.machines:
        if component and component in (machine.name, machine.address, *machine.other_addresses):
            return machine.name
    hint = "" if component in topology else f" (if it is one, add --map {component}=MACHINE)"
    raise NotPlayedError(
        f"the scenario needs a machine, and {component} is not a machine of the cluster{hint}"
    )


def _program(rows: list[EvidenceRow]) -> str:
    """Gives the one program that lines are about, or else are by."""
    about = [str(row.keys[key]) for row in rows for key in _NAMING if row.keys.get(key)]
    words = {
        word.rpartition("/")[2].removesuffix(".service")
        for text in about or [row.actor for row in rows]
        for word in re.findall(r"[\w./-]+", text)
    }
    if len(named := {PROGRAMS[word] for word in words if word in PROGRAMS}) != 1:
        raise NotPlayedError(
            "only failures of etcd, the API server, Vault, the kubelet and chain nodes are modelled"
        )
    return named.pop()


def services(topology: Topology) -> dict[str, str]:
    """Gives what a design calls etcd, the API, Vault and Omni, by the names that facts and examples have for them."""
    found = [("etcd" if one.engine == "etcd" else "vault", one.name) for one in topology.raft_groups]
    found += [("kubernetes-api", one.name) for one in topology.services if one.role == "api"]
    found += [("omni", one.name) for one in topology if one.kind == "orchestrator"]
    return dict(reversed(found))


def _service(name: str, topology: Topology) -> str:
    return services(topology).get(name, name)
