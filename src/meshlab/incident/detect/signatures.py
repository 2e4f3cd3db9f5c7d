"""Turn lines that match the catalogue's signatures into findings, one per fault, component and burst."""

from __future__ import annotations

import math
import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from meshlab.incident.catalogue import patterns
from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.catalogue.table import BUILT_IN, Catalogue, Matcher
from meshlab.incident.detect.bursts import finding, grouped, split
from meshlab.incident.detect.chains import nodes as chains
from meshlab.incident.detect.formatting import first, short, times
from meshlab.incident.detect.interface import (
    NOT_MESSAGES,
    UNKNOWN,
    UNNAMED,
    Evidence,
    Finding,
    Match,
    distinct,
    fault_of,
    machine_of,
    moment,
    span,
)
from meshlab.incident.detect.kubernetes.pods import pod_of, workload_of
from meshlab.incident.detect.subjects import failing_program, identify
from meshlab.incident.detect.values import whole
from meshlab.incident.parse.blocks import ANSI
from meshlab.incident.store.rows import Row, ordered
from meshlab.incident.store.search import Candidate, search

UNFOLDED = 100
"""The number of matches of a signature per log that are stored individually."""
FOLD_S = 30.0
"""Of further matches, only the first and last within this interval are stored."""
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


def scan(folder: Path, catalogue: Catalogue = BUILT_IN) -> tuple[Match, ...]:
    """Match a catalogue against the original lines of an incident."""
    series: dict[tuple[Matcher, str, str], list[tuple[Candidate, list[int]]]] = defaultdict(list)
    for candidate in search(folder, catalogue.prefilters, catalogue.events):
        entry = candidate.entry
        resolved = candidate.concluded
        if entry.kind in NOT_MESSAGES:
            continue
        for matcher in catalogue.classify(
            candidate.searchable, candidate.program, entry.kind, entry.level, entry.file
        ):
            matches = series[matcher, entry.file, resolved.component]
            # The difference is NaN for undated lines, which are folded too.
            fold = (
                len(matches) > UNFOLDED
                and not abs(resolved.earliest - matches[-2][0].concluded.earliest) > FOLD_S
            )
            lines = matches.pop()[1] if fold else []
            lines.append(entry.line)
            matches.append((candidate, lines))
    return tuple(
        Match(candidate.row(), matcher, b"" if matcher.role == "harmless" else candidate.searchable, lines)
        for (matcher, _, _), matches in series.items()
        for candidate, lines in matches
    )


class Recoveries:
    """The lines that match `recovery` signatures. They close the findings of signatures and Python rules alike."""

    def __init__(self, evidence: Evidence) -> None:
        lines = [match for match in evidence.matched if match.role == "recovery" and match.row.dated]
        lines.sort(key=lambda match: match.row.time)
        self._lines = grouped(lines, lambda match: (match.fault.id, _component(match, evidence)))

    def close(self, found: Finding) -> Finding:
        """End a finding at the first later recovery of its component whose named groups agree with its details."""
        fault = fault_of(found)
        last = sum(found.last) / 2
        if fault is None or found.recovery or not math.isfinite(last):
            return found
        lines = self._lines[fault.id, found.component]
        for row, matcher, text, _ in lines[bisect_right(lines, last, key=lambda match: match.row.time) :]:
            sets_end = found.end is None or row.time < found.last[1] + BURST_GAP_S
            if not (sets_end or fault.persistent):
                break
            captured = patterns.captures(matcher.signature, text)
            if all(found.details.get(name) == value for name, value in captured.items()):
                return replace(found, end=moment(row) if sets_end else found.end, recovery=row.evidence)
        return found


def detect(evidence: Evidence, recoveries: Recoveries, excused: Collection[str] = ()) -> Iterator[Finding]:
    """Yield the findings of all signatures, ignoring each ``file:line`` in `excused`."""
    matches = (
        match for match in evidence.matched if match.role != "harmless" and match.row.evidence not in excused
    )
    groups = grouped(matches, lambda match: (match.role, match.fault.id, _component(match, evidence)))
    pods: dict[tuple[str, str], list[tuple[list[str], Burst]]] = defaultdict(list)
    results = []
    for (role, fault, component), group in sorted(groups.items()):
        by_row = {id(match.row): match for match in group if role == "fault"}
        for rows in split(ordered(distinct(match.row for match in by_row.values()))):
            burst = [by_row[id(row)] for row in rows]
            if _significant(burst):
                confirmation = _confirmation(burst, groups.get(("confirmation", fault, component), ()))
                detected = _finding(component, component, burst, rows, confirmation)
                results.append((recoveries.close(detected), burst))
    for detected, burst in sorted(results, key=lambda pair: (pair[0].start[0], pair[0].component)):
        if (
            burst[0].fault.subject != "pod"
            or detected.recovery
            or detected.corroborated
            or _is_node(detected.component, burst, evidence)
        ):
            yield detected
            continue
        merged = pods[burst[0].fault.id, workload_of(detected.component, evidence.topology)]
        if not merged or detected.start[0] > merged[-1][1][0].row.t_lo + TOGETHER_S:
            merged.append(([], []))
        pod_names, pod_matches = merged[-1]
        pod_names.append(detected.component)
        pod_matches.extend(burst)
    for (_, workload), merged in pods.items():
        for names, burst in merged:
            component = names[0] if len(names) == 1 else workload or _PODS
            yield _finding(component, first(names), burst, [match.row for match in burst])


def _component(match: Match, evidence: Evidence) -> str:
    row = match.row
    subject = match.fault.subject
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
    counts = {id(match.row): _count([match]) for match in burst}
    return any(
        sum(counts[id(row)] for row in run) >= signature.min_count
        and max(run.seconds, 0) >= signature.min_seconds
        for signature in (matcher.signature for matcher in {match.matcher for match in burst})
        for run in split((match.row for match in burst), signature.max_gap)
    )


def _confirmation(burst: Burst, matches: Sequence[Match]) -> Row | None:
    """Return a line from about the same time that confirms a burst and is not part of it."""
    burst_lines = {match.row.evidence for match in burst}
    start, end = span(match.row for match in burst)
    for row in (match.row for match in matches if match.row.evidence not in burst_lines):
        if end is None or (row.dated and start[0] - CONFIRMS_S <= row.time <= end[1] + CONFIRMS_S):
            return row
    return None


def _finding(
    component: str, name: str, burst: Burst, rows: Sequence[Row], confirmation: Row | None = None
) -> Finding:
    fault = burst[0].fault
    count = _count(burst)
    decisive = min(burst, key=lambda match: fault.signatures.index(match.matcher.signature))
    details = _details(decisive)
    title = fault.describe(name, details.get("program", ""))
    text = f"{title} ({times(count)}): {_quote(decisive)}{_variants(burst)}"
    return replace(
        finding(fault, component, text, rows, decisive.row, confirmation),
        last=span(rows)[1] or UNKNOWN,
        count=count,
        corroborated=confirmation is not None,
        details=details,
        definition=None if fault.group else fault,
    )


def _variants(burst: Burst) -> str:
    """List the values of named groups that differ within a burst, since only one line is quoted."""
    captured: dict[str, set[str]] = defaultdict(set)
    for match in burst:
        for name, value in patterns.captures(match.matcher.signature, match.text).items():
            captured[name].add(short(value, 80))
    return "".join(
        f"; {name}: {first(sorted(variants))}"
        for name, variants in sorted(captured.items())
        if len(variants) > 1
    )


def _pod(match: Match) -> dict[str, str]:
    """Return the ``pod`` and ``namespace`` that a record names, from its fields or the kubelet's notations."""
    keys = match.row.keys
    if keys.get("namespace") and keys.get("name"):
        return {"namespace": str(keys["namespace"]), "pod": str(keys["name"])}
    text = match.text.decode("utf-8", "replace")
    return next(
        (pod_match.groupdict() for notation in _POD_NOTATIONS if (pod_match := notation.search(text))), {}
    )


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
    if "{program}" in match.fault.title and (program := failing_program(match.row)):
        details["program"] = program
    return details | patterns.captures(match.matcher.signature, match.text)
