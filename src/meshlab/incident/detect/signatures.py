"""Turn lines that match the catalogue's signatures into findings, one per fault, component and burst."""

from __future__ import annotations

import math
import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from meshlab.incident.catalogue import patterns
from meshlab.incident.catalogue.table import BUILT_IN, Catalogue, Matcher
from meshlab.incident.detect.chains import nodes as chains
from meshlab.incident.detect.interface import (
    BURST_GAP_S,
    NOT_MESSAGES,
    UNNAMED,
    Evidence,
    Finding,
    Match,
    bursts,
    distinct,
    machine_of,
    moment,
    places,
    span,
)
from meshlab.incident.detect.kubernetes.pods import pod_of, workload_of
from meshlab.incident.detect.subjects import identify
from meshlab.incident.detect.values import whole
from meshlab.incident.detect.words import first, short, times
from meshlab.incident.parse.blocks import ANSI
from meshlab.incident.store.rows import ALWAYS, Row
from meshlab.incident.store.search import Candidate, search
from meshlab.model.states import State

UNFOLDED, FOLD_S = 100, 30.0
"""After this many matches of a signature in a log, only the first and last line of each half minute are kept."""
CONFIRMS_S = 3_600.0
"""How far from a burst a line may be and still confirm it."""
TOGETHER_S = 120.0
"""Pods that start to fail in the same way within this time share a finding."""
_PODS = "pods"
_NODE_PROGRAMS = ("kernel", "kubelet", "kubectl", "talos", "talosctl", "systemd")
"""Programs whose lines are about a node, even if they do not name it."""
_ENDPOINT = re.compile(r"(?:https://|dial tcp )(?!127\.|localhost)(?P<host>[\w.-]{1,253}):(?P<port>\d{1,5})")
_POD_NOTATIONS = (
    re.compile(r'"pod":\{"name":"(?P<pod>[\w.-]+)","namespace":"(?P<namespace>[\w-]+)"'),
    re.compile(r'\bpod="(?P<namespace>[\w-]+)/(?P<pod>[\w.-]+)"'),
    re.compile(r"\bpod=(?P<pod>[a-z\d.-]+)_(?P<namespace>[a-z\d-]+)\("),
)

Burst = list[Match]


def scan(
    folder: Path, catalogue: Catalogue = BUILT_IN, within: tuple[float, float] = ALWAYS
) -> tuple[Match, ...]:
    """Match a catalogue against the original lines of an incident, within a range of Unix time."""
    series: dict[tuple[Matcher, str, str], list[tuple[Candidate, list[int]]]] = defaultdict(list)
    for one in search(folder, catalogue.prefilters, catalogue.events):
        entry, when = one.entry, one.concluded
        if entry.kind in NOT_MESSAGES or when.latest + entry.took < within[0] or when.earliest > within[1]:
            continue
        for matcher in catalogue.classify(one.searchable, one.program, entry.kind, entry.level, entry.file):
            kept = series[matcher, entry.file, when.component]
            # The difference is NaN for undated lines, which are folded too.
            fold = len(kept) > UNFOLDED and not abs(when.earliest - kept[-2][0].concluded.earliest) > FOLD_S
            lines = kept.pop()[1] if fold else []
            lines.append(entry.line)
            kept.append((one, lines))
    return tuple(
        Match(one.row(), matcher, b"" if matcher.role == "harmless" else one.searchable, lines)
        for (matcher, _, _), kept in series.items()
        for one, lines in kept
    )


def detect(evidence: Evidence, excused: Collection[str] = ()) -> Iterator[Finding]:
    """Yield the findings of all signatures, ignoring the lines at the `excused` places."""
    groups: dict[tuple[str, str, str], Burst] = defaultdict(list)
    for match in evidence.matched:
        if match.role != "harmless" and match.row.evidence not in excused:
            groups[match.role, match.fault.id, _component(match, evidence)].append(match)
    pods: dict[tuple[str, str], list[tuple[str, Burst]]] = defaultdict(list)
    for (role, fault, component), matches in sorted(groups.items()):
        if role != "fault":
            continue
        by_row = {id(match.row): match for match in matches}
        runs = [
            [by_row[id(row)] for row in rows] for rows in bursts(distinct(match.row for match in matches))
        ]
        recoveries = [match.row for match in groups.get(("recovery", fault, component), ())]
        for burst, following in zip(runs, [*runs[1:], None], strict=True):
            if not _significant(burst):
                continue
            recovery = _recovery(burst, following, recoveries)
            confirmation = _confirmation(burst, groups.get(("confirmation", fault, component), ()))
            alone = recovery or confirmation or _is_node(component, burst, evidence)
            if burst[0].fault.subject == "pod" and not alone:
                pods[fault, workload_of(component, evidence.topology)].append((component, burst))
            else:
                yield _finding(component, component, burst, recovery, confirmation)
    for (_, workload), failing in pods.items():
        for names, burst in _together(failing):
            yield _finding(names[0] if len(names) == 1 else workload or _PODS, first(names), burst)


def _component(match: Match, evidence: Evidence) -> str:
    row, subject = match.row, match.fault.subject
    if match.matcher.signature.component:
        return match.matcher.signature.component
    if subject == "pod":
        return _pod(match).get("pod") or pod_of(row) or _PODS
    if subject == "chain" and (chain := chains.chain(chains.program(row))):
        return chains.component(evidence, chains.Node(chain, chains.machine(evidence, row)))
    return machine_of(row) if row.actor in _NODE_PROGRAMS else row.component or UNNAMED


def _is_node(component: str, burst: Burst, evidence: Evidence) -> bool:
    return "address" in identify(component, evidence) and not burst[0].row.keys.get("namespace")


def _count(burst: Burst) -> int:
    """Count occurrences. A Kubernetes event or a table row carries its own count."""
    return sum(max(len(match.lines), whole(match.row, "count")) for match in burst)


def _significant(burst: Burst) -> bool:
    """Return whether a burst reaches the count and duration that one of its signatures requires."""
    dated = [match.row.time for match in burst if match.row.dated]
    count, seconds = _count(burst), dated[-1] - dated[0] if dated else 0.0
    signatures = (matcher.signature for matcher in {match.matcher for match in burst})
    return any(count >= one.min_count and seconds >= one.min_seconds for one in signatures)


def _recovery(burst: Burst, following: Burst | None, rows: Sequence[Row]) -> Row | None:
    """Return the first recovery line between a burst and the next one."""
    _, last = span(match.row for match in burst)
    if last is None:
        return None
    until = following[0].row.time if following else math.inf
    if not burst[0].fault.persistent:
        until = min(until, last[1] + BURST_GAP_S)
    later = (row for row in rows if row.dated and sum(last) / 2 < row.time < until)
    return min(later, key=lambda row: row.time, default=None)


def _confirmation(burst: Burst, matches: Sequence[Match]) -> Row | None:
    """Return a line from about the same time that confirms a burst and is not part of it."""
    own = {match.row.evidence for match in burst}
    start, end = span(match.row for match in burst)
    for row in (match.row for match in matches if match.row.evidence not in own):
        if end is None or (row.dated and start[0] - CONFIRMS_S <= row.time <= end[1] + CONFIRMS_S):
            return row
    return None


def _together(failing: Sequence[tuple[str, Burst]]) -> list[tuple[list[str], Burst]]:
    merged: list[tuple[list[str], Burst]] = []
    for name, burst in sorted(failing, key=lambda one: (one[1][0].row.t_lo, one[0])):
        if not merged or burst[0].row.t_lo > merged[-1][1][0].row.t_lo + TOGETHER_S:
            merged.append(([], []))
        merged[-1][0].append(name)
        merged[-1][1].extend(burst)
    return merged


def _finding(
    component: str, name: str, burst: Burst, recovery: Row | None = None, confirmation: Row | None = None
) -> Finding:
    fault, count = burst[0].fault, _count(burst)
    decisive = min(burst, key=lambda match: fault.signatures.index(match.matcher.signature))
    rows = [match.row for match in burst]
    start, last = span(rows)
    return Finding(
        fault.kind,
        component,
        f"{fault.describe(name)} ({times(count)}): {_quote(decisive)}{_variants(burst)}",
        start,
        moment(recovery) if recovery else None if fault.persistent else last,
        None if fault.state == "none" else State(fault.state),
        places([decisive.row, *filter(None, [confirmation]), *rows]),
        "" if fault.id == fault.kind else fault.id,
        last=last or start,
        count=count,
        recovery=recovery.evidence if recovery else "",
        corroborated=confirmation is not None,
        details=_details(decisive),
        definition=None if fault.group else fault,
    )


def _variants(burst: Burst) -> str:
    """List the values of named groups that differ within a burst, since only one line is quoted."""
    values: dict[str, set[str]] = defaultdict(set)
    for match in burst:
        for name, value in patterns.captures(match.matcher.signature, match.text).items():
            values[name].add(short(value, 80))
    return "".join(
        f"; {name}: {first(sorted(seen))}" for name, seen in sorted(values.items()) if len(seen) > 1
    )


def _pod(match: Match) -> dict[str, str]:
    """Return the ``pod`` and ``namespace`` that a record names, from its fields or the kubelet's notations."""
    keys = match.row.keys
    if keys.get("namespace") and keys.get("name"):
        return {"namespace": str(keys["namespace"]), "pod": str(keys["name"])}
    text = match.text.decode("utf-8", "replace")
    return next((found.groupdict() for notation in _POD_NOTATIONS if (found := notation.search(text))), {})


def _quote(match: Match) -> str:
    """Return the parsed message if it contains the error, and otherwise the original line that does."""
    text = match.row.text
    if match.matcher.signature.event:
        return short(text)
    for pattern in patterns.required(match.matcher.signature)[-1:]:
        lines = (patterns.encoded(text), *match.text.split(b"\n")[:-1])
        text = next(filter(patterns.compiled(pattern).search, lines), lines[0]).decode("utf-8", "replace")
    return short(ANSI.sub("", text))


def _details(match: Match) -> dict[str, str]:
    endpoint = _ENDPOINT.search(match.text.decode("utf-8", "replace"))
    details = endpoint.groupdict() if endpoint else {}
    if match.fault.subject == "pod":
        details |= _pod(match)
    return details | patterns.captures(match.matcher.signature, match.text)
