"""Pods that wait: for a network, a volume, an image or a place; that were sent away; or that end again and again."""

from __future__ import annotations

import math
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from meshlab.incident.detect.interface import (
    Evidence,
    Finding,
    distinct,
    machine_of,
    moment,
    places,
    span,
)
from meshlab.incident.detect.words import counted, first, times
from meshlab.incident.store.rows import Row
from meshlab.model import Topology
from meshlab.model.states import State

_WAITS = {
    "addresses-used-up": (
        "an address",
        r"(?:[Nn]o (?:more |available )?(?:IPs?|addresses)\b|range is full|failed to allocate for range"
        r"|failed to assign an IP address|all IP addresses .{0,40}used|InsufficientFreeAddressesInSubnet"
        r"|InsufficientCidrBlocks|no remaining CIDRs left)[^\n]{0,80}",
    ),
    "network-plugin": (
        "a network",
        r"(?:plugin type=|[Nn]etwork ?[Pp]lugin|loadFlannelSubnetEnv|to setup network|cni config)[^\n]{0,300}",
    ),
    "volume-held": ("a volume that another node holds", r"Multi-Attach error[^\n]{0,300}"),
    "volume": ("a volume", r"(?:AttachVolume|MountVolume|[Uu]nable to (?:attach or )?mount)[^\n]{0,300}"),
    "image": (
        "an image",
        r"(?:[Ff]ailed to pull|ImagePullBackOff|ErrImagePull|[Bb]ack-off pulling)[^\n]{0,300}",
    ),
    "pod-security": ("admission", r"violates PodSecurity[^\n]{0,300}"),
    "no-place": ("a place", r"\d+/\d+ nodes are available[^\n]{0,300}"),
}
"""What a pod may wait for, by the fault that it tells of; the first whose words are there counts.

Words of kubelet, the attach-detach controller and the scheduler (Kubernetes 1.13 to 1.36), and of the CNI plugins
host-local, flannel, Cilium, Calico and amazon-vpc-cni-k8s.
"""
_WORDS = {fault: re.compile(words) for fault, (_, words) in _WAITS.items()}
AT_ONCE_S, JOINS_S = 30.0, 900.0
"""How long a pod may wait for a place without any fault: at any time, and while nodes join (estimates)."""


def waiting(evidence: Evidence) -> Iterator[Finding]:
    """Pods that are placed or made, and do not start: what they wait for, in the words of who could not give it."""
    of: dict[tuple[str, str], list[tuple[Row, str]]] = defaultdict(list)
    attached = _attached(evidence)
    pending = distinct(evidence.of("pending"))
    early = _placed_in_time(evidence, pending)
    if early:
        yield _early(early)
    excused = set(map(id, early))
    for row in pending:
        if id(row) not in excused and (found := _first(row.text)):
            if found[0].startswith("volume") and _attached_since(row, attached):
                yield _moved(row, found[1])
            else:
                of[found[0], workload_of(_pods([row])[0], evidence.topology)].append((row, found[1]))
    for (fault, _), told in sorted(of.items()):
        rows = [row for row, _ in told]
        names = _pods(rows)
        text = (
            f"{first(names, 2)} {'waits' if len(names) == 1 else 'wait'} for {_WAITS[fault][0]}: {told[0][1]}"
        )
        start, end = span(rows)
        yield Finding(
            "pending", _about(evidence, names), text, start, end, State.DEGRADED, places(rows), fault
        )


def _placed_in_time(evidence: Evidence, pending: Sequence[Row]) -> list[Row]:
    """Gives the scheduler's complaints of pods that it placed at once after all, or as soon as a new node was ready."""
    of: dict[tuple[object, ...], list[Row]] = defaultdict(list)
    for row in pending:
        if row.keys.get("reason") == "FailedScheduling" and row.keys.get("name") and row.dated:
            of[_which(row)].append(row)
    well = [row for row in evidence.of("healthy") if row.dated]
    placed: dict[tuple[object, ...], list[float]] = defaultdict(list)
    for row in well:
        if row.keys.get("reason") == "Scheduled":
            placed[_which(row)].append(row.time)
    were_away = {
        row.component for row in evidence.of("unhealthy") if row.keys.get("reason") == "NodeNotReady"
    }
    joined = [
        row.time for row in well if row.keys.get("reason") == "NodeReady" and row.component not in were_away
    ]
    found = []
    for pod, rows in of.items():
        since = rows[0].time
        until = next((time for time in placed[pod] if time >= rows[-1].time - 1.0), math.inf)  # whole seconds
        joins = any(since <= time <= until for time in joined)
        if until - since <= (JOINS_S if joins else AT_ONCE_S):
            found += rows
    return found


def _which(row: Row) -> tuple[object, ...]:
    """Gives which pod an event is of: a StatefulSet makes one after another with the same name."""
    return row.keys.get("namespace"), row.keys.get("name"), row.keys.get("uid")


def _early(rows: Sequence[Row]) -> Finding:
    """Gives that pods were made before there was a place for them: so it is whenever a cluster is brought up."""
    text = f"{first(_pods(rows), 2)} waited for a place, and got one soon or when a node joined: that is no fault"
    return Finding("false-alarm", "pods", text, *span(rows), None, places(rows, len(rows)))


def _by_workload(evidence: Evidence, rows: Sequence[Row]) -> list[list[Row]]:
    """Gives lines apart by the workload of the design whose pods they are about; those of all other pods together."""
    of: dict[str, list[Row]] = defaultdict(list)
    for row in rows:
        of[workload_of(_pods([row])[0], evidence.topology)].append(row)
    return [some for _, some in sorted(of.items())]


def workload_of(pod: str, topology: Topology) -> str:
    """Gives the workload that a pod is of, as StatefulSets number theirs; nothing where it is none of the design."""
    name, _, number = pod.rpartition("-")
    return name if number.isdecimal() and any(one.name == name for one in topology.workloads) else ""


def _about(evidence: Evidence, names: Sequence[str]) -> str:
    """Gives the component of a fact about pods that are of one workload, or of none."""
    if len(names) > 1:
        return workload_of(names[0], evidence.topology) or "pods"
    return "pods" if names == [NOBODY] else names[0]


def _attached(evidence: Evidence) -> dict[str, Row]:
    """Gives when a volume was attached, by its name."""
    return {
        name[1]: row
        for row in evidence.of("healthy")
        if row.keys.get("reason") == "SuccessfulAttachVolume" and (name := _VOLUME.search(row.text))
    }


def _attached_since(row: Row, attached: Mapping[str, Row]) -> bool:
    """Tells whether a volume that a pod waited for was attached later. A table has ages only."""
    name = _VOLUME.search(row.text)
    then = attached.get(name[1]) if name else None
    if then is None:
        return False
    if row.dated and then.dated:
        return then.time > row.time
    ages = row.keys.get("age"), then.keys.get("age")
    return None not in ages and ages[0] > ages[1]  # type: ignore[operator]


def _moved(row: Row, words: str) -> Finding:
    """Gives that a volume came after its pod had waited for it: so it is whenever a pod moves to another node."""
    text = f"a pod waited for its volume, which was attached then: that is no fault ({words})"
    return Finding("false-alarm", "pods", text, moment(row), None, None, places([row]))


def _first(text: str) -> tuple[str, str] | None:
    """Gives the first of `_WAITS` whose words a text has, with them."""
    found = ((fault, words.search(text)) for fault, words in _WORDS.items())
    return next(((fault, match[0]) for fault, match in found if match), None)


def evicted(evidence: Evidence) -> Iterator[Finding]:
    """Pods that were sent away because their node ran low on something: the kubelet frees what it can, pods first."""
    rows = [row for row in distinct(evidence.of("evicted")) if _EVICTS in row.text or _LOW.search(row.text)]
    for some in _by_workload(evidence, rows):
        yield _sent_away(evidence, some)


def _sent_away(evidence: Evidence, rows: Sequence[Row]) -> Finding:
    what = sorted({low[1] for row in rows if (low := _LOW.search(row.text))})
    sent = [row for row in rows if not row.keys.get("refused")]
    names = _pods(sent or rows)
    text = f"{counted(len(names), 'pod')} {'was' if len(names) == 1 else 'were'}"
    text += f" {'sent away from' if sent else 'refused by'} a node that was low on"
    text += f" {first(what) or 'something'}: {first(names)}"
    start, end = span(rows)
    return Finding("evicted", _about(evidence, names), text, start, end, State.DEGRADED, places(rows))


def pressed(evidence: Evidence) -> Iterator[Finding]:
    """A node that runs low on something and frees what it can, where no line says which pods it sent away."""
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("overload")):
        if row.keys.get("reason") == "EvictionThresholdMet" and _LOW.search(row.text):
            of[machine_of(row)].append(row)
    for machine, rows in sorted(of.items()):
        what = sorted({low[1] for row in rows if (low := _LOW.search(row.text))})
        text = f"{machine} runs low on {first(what)}, and frees what it can ({times(sum(map(_count, rows)))})"
        start, end = span(rows)
        yield Finding("overload", machine, text, start, end, State.DEGRADED, places(rows), "runs-low")


def ending(evidence: Evidence) -> Iterator[Finding]:
    """Pods whose containers end each time they are started. Why is in their own last words."""
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("crash")):
        if row.keys.get("reason") in _AGAIN or row.keys.get("reason_"):
            of[_pods([row])[0]].append(row)
    for name, rows in sorted(of.items())[:MOST_TOLD]:
        text = f"{name} ends again and again ({times(max(len(rows), max(map(_count, rows))))})"
        start, end = span(rows)
        yield Finding("crash", name, text, start, end, State.DEGRADED, places(rows), "ends-again")
    if len(of) > MOST_TOLD:
        text = f"{counted(len(of) - MOST_TOLD, 'more pod')} end again and again"
        proof = places(row for rows in list(of.values())[MOST_TOLD:] for row in rows)
        yield Finding("crash", "pods", text, proof=proof, fault="ends-again")


def probed(evidence: Evidence) -> Iterator[Finding]:
    """Pods whose probes failed many times: they run, and get no requests, or are restarted."""
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("unhealthy")):
        if row.keys.get("reason") == "Unhealthy":
            of[_pods([row])[0]].append(row)
    for name, rows in sorted(of.items())[:MOST_TOLD]:
        if (count := sum(map(_count, rows))) >= MANY:
            text = f"{name} does not pass its probes ({times(count)}): {rows[0].text[:MOST_QUOTED]}"
            start, end = span(rows)
            yield Finding("unhealthy", name, text, start, end, State.DEGRADED, places(rows), "probes-fail")


MANY = 10
"""Probes that fail more seldom do so at a start, or for a moment."""
MOST_QUOTED = 200
MOST_TOLD = 4
NOBODY = "a pod"
"""A pod whose name was not copied."""
_EVICTS = "viction manager: "
"""Who sends pods away for no other reason."""
_LOW = re.compile(
    r"(?:low on resource: |ha(?:d condition|s conditions): \[|to reclaim )\[?([A-Za-z][\w-]*(?:\.[a-z]+)*)"
)
_VOLUME = re.compile(r"volume \"([^\"]+)\"")
_AGAIN = ("BackOff", "CrashLoopBackOff")


def _pods(rows: Sequence[Row]) -> list[str]:
    """Gives the names of pods that lines are about."""
    # Of an event that was copied without its object only who told it is known.
    names = {
        str(row.keys.get("name") or (row.component != row.actor and row.component) or "") for row in rows
    }
    return sorted(names - {""}) or [NOBODY]


def _count(row: Row) -> int:
    count = row.keys.get("count")
    return count if isinstance(count, int) else 1
