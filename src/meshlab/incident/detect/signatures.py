"""Turn log lines that match the fault catalogue's signatures into findings.

A signature is a set of patterns that identifies a known fault. There is one finding per fault, component and
burst, where a burst is a series of matching lines without a long pause.
"""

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
from meshlab.incident.detect.bursts import build_finding, group_by, split_bursts
from meshlab.incident.detect.chains import nodes as chains
from meshlab.incident.detect.formatting import format_occurrences, shorten_text, summarize_names
from meshlab.incident.detect.interface import (
    UNKNOWN_TIME,
    UNNAMED_MACHINE,
    Evidence,
    IncidentFinding,
    SignatureMatch,
    deduplicate_rows,
    get_fault_definition,
    get_int,
    get_machine_name,
    get_time_bounds,
    get_time_span,
)
from meshlab.incident.detect.kubernetes.pods import get_pod_name, get_pod_workload
from meshlab.incident.detect.subjects import get_failing_program, identify
from meshlab.incident.parse.blocks import ANSI_ESCAPE_PATTERN
from meshlab.incident.store.rows import EvidenceRow, sort_rows
from meshlab.incident.store.search import StoredRecord, search

MAX_UNFOLDED_MATCHES = 100
"""The number of matches of a signature per log that are stored individually."""
FOLD_INTERVAL_S = 30.0
"""Beyond `MAX_UNFOLDED_MATCHES`, only the first and last match within this interval are stored."""
CONFIRMATION_WINDOW_S = 3_600.0
"""How far from a burst a line may be and still confirm it."""
POD_MERGE_WINDOW_S = 120.0
"""Pods that start to fail in the same way within this time share a finding."""
_NON_MESSAGE_KINDS = ("command", "note", "sample", "step")
"""Kinds of rows that signatures skip: a typed ``grep`` for an error is not that error."""
_PODS_COMPONENT = "pods"
_NODE_PROGRAMS = ("kernel", "kubelet", "kubectl", "talos", "talosctl", "systemd")
"""Programs whose lines are about a node, even if they do not name it."""
_ENDPOINT_PATTERN = re.compile(
    r"(?:https://|dial tcp )(?!127\.|localhost)(?P<host>[\w.-]{1,253}):(?P<port>\d{1,5})"
)
_POD_NOTATIONS = (
    re.compile(r'"pod":\{"name":"(?P<pod>[\w.-]+)","namespace":"(?P<namespace>[\w-]+)"'),
    re.compile(r'\bpod="(?P<namespace>[\w-]+)/(?P<pod>[\w.-]+)"'),
    re.compile(r"\bpod=(?P<pod>[a-z\d.-]+)_(?P<namespace>[a-z\d-]+)\("),
)

MatchBurst = list[SignatureMatch]


def scan(folder: Path, catalogue: Catalogue = BUILT_IN) -> tuple[SignatureMatch, ...]:
    """Match a catalogue against the original lines of an incident."""
    series: dict[tuple[Matcher, str, str], list[tuple[StoredRecord, list[int]]]] = defaultdict(list)
    for candidate in search(folder, catalogue.prefilters, catalogue.events):
        entry = candidate.entry
        resolved = candidate.resolved
        if entry.kind in _NON_MESSAGE_KINDS:
            continue
        for matcher in catalogue.classify(
            candidate.searchable, candidate.program, entry.kind, entry.level, entry.file
        ):
            matches = series[matcher, entry.file, resolved.component]
            # The difference is NaN for undated lines, which are folded too.
            fold = (
                len(matches) > MAX_UNFOLDED_MATCHES
                and not abs(resolved.earliest - matches[-2][0].resolved.earliest) > FOLD_INTERVAL_S
            )
            lines = matches.pop()[1] if fold else []
            lines.append(entry.line)
            matches.append((candidate, lines))
    return tuple(
        SignatureMatch(
            candidate.to_row(), matcher, b"" if matcher.role == "harmless" else candidate.searchable, lines
        )
        for (matcher, _, _), matches in series.items()
        for candidate, lines in matches
    )


class RecoveryIndex:
    """The lines that match `recovery` signatures. They close the findings of signatures and Python rules alike."""

    def __init__(self, evidence: Evidence) -> None:
        lines = [
            match for match in evidence.signature_matches if match.role == "recovery" and match.row.dated
        ]
        lines.sort(key=lambda match: match.row.time)
        self._lines = group_by(lines, lambda match: (match.fault.id, _resolve_component(match, evidence)))

    def close(self, finding: IncidentFinding) -> IncidentFinding:
        """End a finding at the first later recovery of its component whose named groups agree with its details."""
        fault = get_fault_definition(finding)
        last_seen_at = sum(finding.last) / 2
        if fault is None or finding.recovery or not math.isfinite(last_seen_at):
            return finding
        lines = self._lines[fault.id, finding.component]
        for row, matcher, text, _ in lines[
            bisect_right(lines, last_seen_at, key=lambda match: match.row.time) :
        ]:
            sets_end = finding.end is None or row.time < finding.last[1] + BURST_GAP_S
            if not (sets_end or fault.persistent):
                break
            captured = patterns.extract_captures(matcher.signature, text)
            if all(finding.details.get(name) == value for name, value in captured.items()):
                return replace(
                    finding, end=get_time_bounds(row) if sets_end else finding.end, recovery=row.evidence
                )
        return finding


def detect_signature_findings(
    evidence: Evidence, recoveries: RecoveryIndex, ignored: Collection[str] = ()
) -> Iterator[IncidentFinding]:
    """Yield the findings of all signatures, ignoring each ``file:line`` in `ignored`."""
    matches = (
        match
        for match in evidence.signature_matches
        if match.role != "harmless" and match.row.evidence not in ignored
    )
    groups = group_by(
        matches, lambda match: (match.role, match.fault.id, _resolve_component(match, evidence))
    )
    # Groups of (pod names, their matches) to merge into one finding, by fault id and workload.
    pods: dict[tuple[str, str], list[tuple[list[str], MatchBurst]]] = defaultdict(list)
    results = []
    for (role, fault, component), group in sorted(groups.items()):
        by_row = {id(match.row): match for match in group if role == "fault"}
        for rows in split_bursts(sort_rows(deduplicate_rows(match.row for match in by_row.values()))):
            burst = [by_row[id(row)] for row in rows]
            if _is_significant(burst):
                confirmation = _find_confirmation(burst, groups.get(("confirmation", fault, component), ()))
                finding = _build_signature_finding(component, component, burst, rows, confirmation)
                results.append((recoveries.close(finding), burst))
    for finding, burst in sorted(results, key=lambda pair: (pair[0].start[0], pair[0].component)):
        is_open = not (finding.recovery or finding.corroborated)
        if burst[0].fault.subject != "pod" or not is_open or _is_node(finding.component, burst, evidence):
            yield finding
            continue
        pod_groups = pods[burst[0].fault.id, get_pod_workload(finding.component, evidence.topology)]
        if not pod_groups or finding.start[0] > pod_groups[-1][1][0].row.t_lo + POD_MERGE_WINDOW_S:
            pod_groups.append(([], []))
        pod_names, pod_matches = pod_groups[-1]
        pod_names.append(finding.component)
        pod_matches.extend(burst)
    for (_, workload), pod_groups in pods.items():
        for names, burst in pod_groups:
            component = names[0] if len(names) == 1 else workload or _PODS_COMPONENT
            yield _build_signature_finding(
                component, summarize_names(names), burst, [match.row for match in burst]
            )


def _resolve_component(match: SignatureMatch, evidence: Evidence) -> str:
    row = match.row
    subject = match.fault.subject
    if match.matcher.signature.component:
        return match.matcher.signature.component
    if subject == "pod":
        return _extract_pod(match).get("pod") or get_pod_name(row) or _PODS_COMPONENT
    if subject == "chain" and (chain := chains.identify_chain(chains.get_chain_program(row))):
        return chains.get_workload_name(evidence, chains.ChainNodeKey(chain, chains.get_host(evidence, row)))
    return get_machine_name(row) if row.actor in _NODE_PROGRAMS else row.component or UNNAMED_MACHINE


def _is_node(component: str, burst: MatchBurst, evidence: Evidence) -> bool:
    return "address" in identify(component, evidence) and not burst[0].row.keys.get("namespace")


def _count_occurrences(burst: MatchBurst) -> int:
    """Count occurrences. A Kubernetes event or a table row carries its own count."""
    return sum(max(len(match.lines), get_int(match.row, "count")) for match in burst)


def _is_significant(burst: MatchBurst) -> bool:
    """Return whether a burst reaches the count and duration that one of its signatures requires."""
    counts = {id(match.row): _count_occurrences([match]) for match in burst}
    return any(
        sum(counts[id(row)] for row in run) >= signature.min_count
        and max(run.seconds, 0) >= signature.min_seconds
        for signature in (matcher.signature for matcher in {match.matcher for match in burst})
        for run in split_bursts((match.row for match in burst), signature.max_gap)
    )


def _find_confirmation(burst: MatchBurst, matches: Sequence[SignatureMatch]) -> EvidenceRow | None:
    """Return a line from about the same time that confirms a burst and is not part of it."""
    burst_lines = {match.row.evidence for match in burst}
    start, end = get_time_span(match.row for match in burst)
    for row in (match.row for match in matches if match.row.evidence not in burst_lines):
        if end is None or (
            row.dated and start[0] - CONFIRMATION_WINDOW_S <= row.time <= end[1] + CONFIRMATION_WINDOW_S
        ):
            return row
    return None


def _build_signature_finding(
    component: str,
    name: str,
    burst: MatchBurst,
    rows: Sequence[EvidenceRow],
    confirmation: EvidenceRow | None = None,
) -> IncidentFinding:
    fault = burst[0].fault
    count = _count_occurrences(burst)
    decisive_match = min(burst, key=lambda match: fault.signatures.index(match.matcher.signature))
    details = _extract_details(decisive_match)
    title = fault.describe(name, details.get("program", ""))
    text = f"{title} ({format_occurrences(count)}): {_quote(decisive_match)}{_describe_variants(burst)}"
    return replace(
        build_finding(fault, component, text, rows, decisive_match.row, confirmation),
        last=get_time_span(rows)[1] or UNKNOWN_TIME,
        count=count,
        corroborated=confirmation is not None,
        details=details,
        definition=None if fault.group else fault,
    )


def _describe_variants(burst: MatchBurst) -> str:
    """List the values of named groups that differ within a burst, since only one line is quoted."""
    captured: dict[str, set[str]] = defaultdict(set)
    for match in burst:
        for name, value in patterns.extract_captures(match.matcher.signature, match.text).items():
            captured[name].add(shorten_text(value, 80))
    return "".join(
        f"; {name}: {summarize_names(sorted(variants))}"
        for name, variants in sorted(captured.items())
        if len(variants) > 1
    )


def _extract_pod(match: SignatureMatch) -> dict[str, str]:
    """Return the ``pod`` and ``namespace`` that a record names, from its fields or the kubelet's notations."""
    keys = match.row.keys
    if keys.get("namespace") and keys.get("name"):
        return {"namespace": str(keys["namespace"]), "pod": str(keys["name"])}
    text = match.text.decode("utf-8", "replace")
    return next(
        (pod_match.groupdict() for notation in _POD_NOTATIONS if (pod_match := notation.search(text))), {}
    )


def _quote(match: SignatureMatch) -> str:
    """Return the parsed message if it contains the error, and otherwise the original line that does."""
    text = match.row.text
    if match.matcher.signature.event:
        return shorten_text(text)
    for pattern in patterns.get_required_patterns(match.matcher.signature)[-1:]:
        lines = (patterns.encode_text(text), *match.text.split(b"\n")[:-1])
        text = next(filter(patterns.compile_pattern(pattern).search, lines), lines[0]).decode(
            "utf-8", "replace"
        )
    return shorten_text(ANSI_ESCAPE_PATTERN.sub("", text))


def _extract_details(match: SignatureMatch) -> dict[str, str]:
    endpoint = _ENDPOINT_PATTERN.search(match.text.decode("utf-8", "replace"))
    details = endpoint.groupdict() if endpoint else {}
    if match.fault.subject == "pod":
        details |= _extract_pod(match)
    if "{program}" in match.fault.title and (program := get_failing_program(match.row)):
        details["program"] = program
    return details | patterns.extract_captures(match.matcher.signature, match.text)
