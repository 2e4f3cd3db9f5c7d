"""Which finding follows from which other one."""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Container, Iterable, Sequence
from itertools import product

from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.detect.kubernetes.pods import get_pod_workload
from meshlab.model import Topology

SLACK_S = 10.0
"""What shows a fault may be written this much later than what it led to."""
LATER_S = 900.0
"""What begins so long after a fault was over did not come of it."""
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
"""Kinds of findings that show at others than where the fault is; all others follow only in the same place."""
_Index = dict[tuple[str, str, bool], list[int]]


def parts_of(finding: IncidentFinding, topology: Topology) -> frozenset[str]:
    """Gives what a finding is about: both ends of a pair, a pod and its workload."""
    ends = finding.component.split("--")
    return frozenset({*ends, *(get_pod_workload(name, topology) for name in ends)} - {""})


class Consequences:
    """Findings indexed by kind, place and time, so that a lookup costs about as much as the effects it returns.

    Findings are identified by their position in `found`. Those in `ignored` are never returned as effects.
    """

    def __init__(
        self, found: Sequence[IncidentFinding], evidence: Evidence, ignored: Container[int] = ()
    ) -> None:
        self._found = found
        self._places = [_places(one, evidence) for one in found]
        self._index: _Index = defaultdict(list)
        for number, one in sorted(enumerate(found), key=lambda pair: pair[1].start[0]):
            if one.component != CHANGES_COMPONENT and number not in ignored:
                for place in self._where(one.kind, number):
                    self._index[one.kind, place, one.start[1] - one.start[0] <= LATER_S].append(number)

    def direct(self, cause: int) -> list[int]:
        """Return the findings that one can have caused directly."""
        return sorted(self._effects(cause, self._index) - {cause})

    def reached(self, *causes: int) -> set[int]:
        """Return the other findings that some can have caused, directly or indirectly."""
        unvisited = {key: list(numbers) for key, numbers in self._index.items()}
        seen = set(causes)
        pending = list(causes)
        while pending:
            new = self._effects(pending.pop(), unvisited, remove=True) - seen
            seen |= new
            pending += new
        return seen.difference(causes)

    def _where(self, kind: str, number: int) -> Iterable[str]:
        return ("",) if kind in EVERYWHERE else self._places[number]

    def _effects(self, number: int, index: _Index, *, remove: bool = False) -> set[int]:
        found = self._found
        cause = self._found[number]
        effects = set[int]()
        since = cause.start[0] - SLACK_S
        until = cause.end[1] + LATER_S if cause.end and cause.start != UNKNOWN_TIME else math.inf
        for kind in fault.leads_to if (fault := get_fault_definition(cause)) else ():
            for place, precise in product(self._where(kind, number), (True, False)):
                if others := index.get((kind, place, precise)):
                    low = (
                        bisect_left(others, since - LATER_S, key=lambda n: found[n].start[0])
                        if precise
                        else 0
                    )
                    high = bisect_right(others, until, key=lambda n: found[n].start[0])
                    effects.update(n for n in others[low:high] if found[n].start[1] >= since)
                    if remove:
                        others[low:high] = [n for n in others[low:high] if n not in effects]
        return effects


def _places(finding: IncidentFinding, evidence: Evidence) -> frozenset[str]:
    """Gives the names of what a finding is about: both ends of a pair, a pod and its machine, a chain's machines.

    A member of etcd that nothing names may be any of them.
    """
    names = set(parts_of(finding, evidence.topology))
    for name in tuple(names):
        names |= {name, *evidence.names.machines.get(name, ())}
        names |= {machine for machine, also in evidence.names.machines.items() if name in also}
        names |= {
            machine for one in evidence.topology.workloads if one.name == name for machine in one.machines
        }
    if finding.kind == "peer-lost" and not any(map(evidence.names.is_name, names)):
        names |= set(evidence.names.machines)
    return frozenset(names)
