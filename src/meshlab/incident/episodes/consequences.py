"""Which finding follows from which other one."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from meshlab.incident.detect.changes import LANE
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding, fault_of
from meshlab.incident.detect.kubernetes.pods import workload_of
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


def parts_of(finding: Finding, topology: Topology) -> frozenset[str]:
    """Gives what a finding is about: both ends of a pair, a pod and its workload."""
    ends = finding.component.split("--")
    return frozenset({*ends, *(workload_of(name, topology) for name in ends)} - {""})


def followed(found: Sequence[Finding], evidence: Evidence) -> Mapping[int, frozenset[int]]:
    """Return, by index, the other findings that each one can have caused, directly or indirectly."""
    direct = direct_effects(found, evidence)
    return {number: frozenset(_reached(number, direct)) for number in direct}


def direct_effects(found: Sequence[Finding], evidence: Evidence) -> dict[int, set[int]]:
    """Return, by index, the other findings that each one can have caused directly."""
    places = [_places(one, evidence) for one in found]
    of_kind: dict[str, list[int]] = defaultdict(list)
    for number, one in enumerate(found):
        if one.component != LANE:
            of_kind[one.kind].append(number)
    return {
        number: {
            other
            for kind in _leads_to(one)
            for other in of_kind.get(kind, ())
            if other != number
            and (kind in EVERYWHERE or places[number] & places[other])
            and _in_time(found[other], one)
        }
        for number, one in enumerate(found)
    }


def _reached(begin: int, direct: Mapping[int, set[int]]) -> set[int]:
    found: set[int] = set()
    left = [begin]
    while left:
        new = direct[left.pop()] - found
        found |= new
        left += new
    return found - {begin}


def _leads_to(finding: Finding) -> Sequence[str]:
    fault = fault_of(finding)
    return fault.leads_to if fault else ()


def _in_time(sign: Finding, cause: Finding) -> bool:
    """Tells whether a sign can have begun after a fault did, and before it was long over."""
    if UNKNOWN in (sign.start, cause.start):
        return True
    over = cause.end[1] if cause.end else float("inf")
    return sign.start[1] >= cause.start[0] - SLACK_S and sign.start[0] <= over + LATER_S


def _places(finding: Finding, evidence: Evidence) -> frozenset[str]:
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
    if finding.kind == "peer-lost" and not any(map(evidence.names.named, names)):
        names |= set(evidence.names.machines)
    return frozenset(names)
