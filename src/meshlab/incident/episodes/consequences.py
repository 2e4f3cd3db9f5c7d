"""Look up the findings that another finding can have caused, by kind, component and time."""

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Container, Iterable, Sequence
from itertools import product

from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.detect.kubernetes.pods import get_pod_workload

SLACK_S = 10.0
"""A cause may be logged this long after its effect."""
LATER_S = 900.0
"""A finding that begins this long after a fault ended is not its effect."""
EVERYWHERE = frozenset(
    {
        "election",
        "no-leader",
        "lease",
        "unhealthy",
        "client-fault",
        "pending",
        "webhook",
        "provider-away",
        "timeout",
        "disruptive-rejoin",
        "chain-stands",
    }
)
"""Kinds of effects that can appear on any component. Other kinds must share a component with their cause."""
_Index = dict[tuple[str, str, bool], list[int]]
"""Positions of findings in order of their start, by kind, component and whether the start is precise."""


class Consequences:
    """Findings indexed by kind, place and time, so that a lookup costs about as much as the effects it returns.

    Findings are identified by their position in `findings`. Those in `ignored` are never returned as effects.
    """

    def __init__(
        self, findings: Sequence[IncidentFinding], evidence: Evidence, ignored: Container[int] = ()
    ) -> None:
        self._findings = findings
        self._components = [_resolve_components(finding, evidence) for finding in findings]
        self._index: _Index = defaultdict(list)
        for position, finding in sorted(enumerate(findings), key=lambda pair: pair[1].start[0]):
            if finding.component != CHANGES_COMPONENT and position not in ignored:
                precise = finding.start[1] - finding.start[0] <= LATER_S
                for component in self._get_index_keys(finding.kind, position):
                    self._index[finding.kind, component, precise].append(position)

    def direct(self, cause: int) -> list[int]:
        """Return the findings that one can have caused directly."""
        return sorted(self._find_effects(cause, self._index) - {cause})

    def reached(self, *causes: int) -> set[int]:
        """Return the other findings that some can have caused, directly or indirectly."""
        unvisited = {key: list(positions) for key, positions in self._index.items()}
        seen = set(causes)
        pending = list(causes)
        while pending:
            new = self._find_effects(pending.pop(), unvisited, remove=True) - seen
            seen |= new
            pending += new
        return seen.difference(causes)

    def _get_index_keys(self, kind: str, position: int) -> Iterable[str]:
        return ("",) if kind in EVERYWHERE else self._components[position]

    def _find_effects(self, position: int, index: _Index, *, remove: bool = False) -> set[int]:
        findings = self._findings
        cause = self._findings[position]
        effects = set[int]()
        since = cause.start[0] - SLACK_S
        until = cause.end[1] + LATER_S if cause.end and cause.start != UNKNOWN_TIME else math.inf
        for kind in fault.leads_to if (fault := get_fault_definition(cause)) else ():
            for component, precise in product(self._get_index_keys(kind, position), (True, False)):
                if others := index.get((kind, component, precise)):
                    low = 0
                    if precise:
                        low = bisect_left(others, since - LATER_S, key=lambda n: findings[n].start[0])
                    high = bisect_right(others, until, key=lambda n: findings[n].start[0])
                    effects.update(n for n in others[low:high] if findings[n].start[1] >= since)
                    if remove:
                        others[low:high] = [n for n in others[low:high] if n not in effects]
        return effects


def _resolve_components(finding: IncidentFinding, evidence: Evidence) -> frozenset[str]:
    """Return both ends of a pair, or a pod and its workload, with their aliases and machines.

    An unidentified etcd member can be on any machine.
    """
    ends = finding.component.split("--")
    names = {*ends, *(get_pod_workload(name, evidence.topology) for name in ends)} - {""}
    for name in tuple(names):
        names.update(evidence.machines.get(name, ()))
        names.add(evidence.machine_by_alias.get(name, name))
        workloads = (workload for workload in evidence.topology.workloads if workload.name == name)
        names.update(machine for workload in workloads for machine in workload.machines)
    if finding.kind == "peer-lost" and not any(map(evidence.names.is_name, names)):
        names |= set(evidence.machines)
    return frozenset(names)
