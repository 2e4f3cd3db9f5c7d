"""Turn the faults of a statement into a scenario, and the faults of a scenario into those of a statement."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from meshlab.base.errors import Problem
from meshlab.base.messages.suggestions import suggest_names
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import join_names
from meshlab.incident.episodes.scope import SHARED_CAUSE, seconds
from meshlab.incident.graph.objects import guess_workload_name
from meshlab.incident.impact.service import format_duration
from meshlab.incident.rank.scenario import BEFORE_S, SharedCauses
from meshlab.incident.summary.records import EpisodeSummary, Summary
from meshlab.model import InputError, Topology
from meshlab.model.platform.chain_names import get_pod_name, name_replicas
from meshlab.simulate.scenario.dump import dump_fault
from meshlab.simulate.scenario.file import load_scenario
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Fault, Scenario

Pods = Mapping[str, tuple[str, str]]
"""The component and the machine of each pod, by its name."""


def locate_pods(topology: Topology, summary: Summary) -> Pods:
    """Return where each pod runs: where the evidence shows it, or else where the spec places it."""
    pods = {}
    for workload in topology.workloads:
        if workload.is_blockchain:
            for machine, replica in name_replicas(workload).items():
                pods[replica] = pods[get_pod_name(replica)] = workload.name, machine
        elif workload.role == "vault":
            for ordinal, machine in enumerate(workload.machines):
                pods[f"vault-{ordinal}"] = pods[f"{workload.name}-{ordinal}"] = workload.name, machine
    programs = [
        ("etcd", group.name, group.voters) for group in topology.raft_groups if group.engine == "etcd"
    ]
    programs += [("kube-apiserver", api.name, api.members) for api in topology.services if api.role == "api"]
    pods |= {f"{program}-{node}": (name, node) for program, name, nodes in programs for node in nodes}
    seen = {one.replica: one.machine for one in summary.replicas}
    seen |= {check.name: check.node for check in summary.capture.checks if check.kind == "pod"}
    for pod, machine in seen.items():
        name = pod.rpartition("/")[2]
        component = pods[name][0] if name in pods else guess_workload_name(name)
        if machine and machine in topology and component in topology:
            pods[name] = component, machine
    return pods


def build_stated_scenario(
    episode: EpisodeSummary, topology: Topology, pods: Pods, lines: Sequence[tuple[str, int]] = ()
) -> tuple[Scenario, float]:
    """Return the scenario of a stated episode, which ends with its period, and its start in Unix seconds.

    `lines` has the file and line of each fault, for error messages.

    Raises
    ------
    InputError
        A fault is invalid for this cluster, or begins after the period.
    """
    assert episode.statement is not None
    faults, end = episode.statement.faults, seconds(episode.end)
    zero = min([seconds(episode.start), *(seconds(fault["at"]) - BEFORE_S for fault in faults)])
    document = {"name": "statement", "horizon": f"{end - zero:.3f}s"}
    entries: list[dict[str, Any]] = []
    leaders = {group: pods.get(name, ("", name))[1] for group, name in episode.statement.leaders.items()}
    file, line = "leaders", 0
    try:
        scenario = load_scenario({**document, "leaders": leaders}, topology)
        for index, fault in enumerate(faults):
            file, line = lines[index] if lines else (f"fault {index + 1}", 0)
            if seconds(fault["at"]) >= end:
                raise InputError.single(file, f"{fault['at']} is after the period", "correct one of them")
            entries.append(_convert_fault(fault, zero, topology, pods))
            scenario = load_scenario({**document, "leaders": leaders, "faults": entries}, topology)
    except InputError as error:
        raise InputError(Problem(file, line, 0, one.message, one.hint) for one in error.problems) from None
    return scenario, zero


def group_shared_faults(
    episode: EpisodeSummary, topology: Topology, pods: Pods, scenario: Scenario, zero: float
) -> SharedCauses:
    """Return the faults of `build_stated_scenario` that the statement attributes to each shared cause.

    An entry that stands for several faults, such as one of all uplinks of a site, is a shared cause too.
    """
    assert episode.statement is not None
    causes: dict[str, list[Fault]] = {}
    document = {"name": scenario.name, "horizon": f"{scenario.horizon:.3f}s"}
    for entry in episode.statement.faults:
        converted = _convert_fault(entry, zero, topology, pods)
        faults = load_scenario({**document, "faults": [converted]}, topology).faults
        if SHARED_CAUSE in entry or len(faults) > 1:
            name = entry.get(SHARED_CAUSE, f"{entry.get(faults[0].kind)} at {entry['at']}")
            causes.setdefault(str(name), []).extend(faults)
    return {name: sorted(faults, key=lambda fault: fault.at) for name, faults in causes.items()}


def _convert_fault(fault: Mapping[str, Any], zero: float, topology: Topology, pods: Pods) -> dict[str, Any]:
    """Return a stated fault as an entry of a scenario that starts at `zero`."""
    entry = {key: value for key, value in _resolve_pod(fault, topology, pods).items() if key != SHARED_CAUSE}
    return entry | {"at": f"{seconds(fault['at']) - zero:.3f}s"}


def _resolve_pod(fault: Mapping[str, Any], topology: Topology, pods: Pods) -> Mapping[str, Any]:
    """Return a fault of a pod as that of its process. It never becomes a fault of the pod's machine."""
    for kind in (kind for kind in KINDS if isinstance(fault.get(kind), str) and fault[kind] not in topology):
        name = fault[kind].rpartition("/")[2]
        if name not in pods:
            candidates = suggest_names(name, [*pods, *(component.name for component in topology)])
            if candidates and candidates[0] in pods:
                raise InputError.single(
                    kind, f"unknown pod {name[:60]!r}", f"did you mean {candidates[0]!r}?"
                )
            continue
        component, machine = pods[name]
        if "machine" not in KINDS[kind].keys:
            raise InputError.single(kind, f"{kind!r} does not apply to a pod", f"{name} runs on {machine}")
        return {"machine": machine, **fault, kind: component}
    return fault


def describe_faults(scenario: Scenario, zero: float, *, has_times: bool = True) -> str:
    """Return the faults in words, with clock times. `zero` is the scenario's start in Unix seconds."""

    def describe(faults: Sequence[Fault]) -> str:
        first = faults[0]
        at = f" at {datetime.fromtimestamp(round(zero + first.at), UTC):%H:%M:%S} UTC" * has_times
        duration = f" for {format_duration(first.lasts)}" if 0 < first.lasts < math.inf else ""
        return f"{describe_together(faults)}{at}{duration}"

    simultaneous = group_by(scenario.faults, lambda fault: (fault.at, fault.lasts))
    return "; ".join(map(describe, simultaneous.values()))


def describe_together(faults: Sequence[Fault]) -> str:
    """Return simultaneous faults as one clause, such as ``isp-a and isp-b fail``."""
    texts = [KINDS[fault.kind].describe(fault) for fault in faults]
    if texts[1:] and all(fault.kind == "fail" for fault in faults):
        return f"{join_names(text.removesuffix(' fails') for text in texts)} fail"
    return join_names(texts)


def state_fault(fault: Fault, zero: float) -> dict[str, Any]:
    """Return a fault as an entry of a statement, to the second."""
    lasts = float(math.ceil(fault.lasts)) if math.isfinite(fault.lasts) else fault.lasts
    at = datetime.fromtimestamp(round(zero + fault.at), UTC)
    entry = {**dump_fault(replace(fault, lasts=lasts)), "at": at.isoformat()}
    return entry | {"for": f"{lasts / 60:.0f}m"} if "for" in entry and lasts % 60 == 0 else entry
