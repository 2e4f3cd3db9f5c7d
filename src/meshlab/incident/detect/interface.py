"""The detector interface: the evidence that detectors read and the findings that they return.

A row is one parsed log record, with its component and corrected time. A detector is a function that recognises
a fault, symptom or event in the rows and reports it as a finding. Helpers for ordering and citing rows are here
too, and those that read fields defensively: in a corrupt log, a numeric field can hold anything.
"""

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from typing import Any, NamedTuple

from meshlab.incident.catalogue.interface import BURST_GAP_S, FaultDefinition
from meshlab.incident.catalogue.schema import fault_from_dict, fault_to_dict
from meshlab.incident.catalogue.table import FAULTS, Matcher
from meshlab.incident.parse.names import NameResolver
from meshlab.incident.parse.shifts import Shift
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.topology import ORIGIN, PLACEHOLDER_ORIGIN
from meshlab.model import Topology
from meshlab.model.states import State

TimeBounds = tuple[float, float]
"""The earliest and latest possible time of an instant, in Unix seconds."""
UNKNOWN_TIME: TimeBounds = (-math.inf, math.inf)
DUPLICATE_WINDOW_S = 1.0
"""Talos writes one event to several logs, with timestamps up to this far apart."""


@dataclass(frozen=True)
class IncidentFinding:
    """A fault, symptom or event, with the log lines that support it.

    Parameters
    ----------
    kind
        One of `kinds.KINDS`.
    component
        A topology component, a pod, or a pair such as ``master-1--worker-2``.
    text
        A one-sentence description. It claims only what the lines show.
    start, end
        When it began and ended. `end` is None if the evidence shows no end.
    state
        The state of the component in that period, if known.
    proof
        The supporting lines, such as ``etcd-master-3.log:3``, most relevant first.
    fault
        The catalogue id of its fault, if that differs from its kind.
    last
        The time of its latest evidence.
    count
        How often it was logged; 0 if that was not counted.
    recovery
        The ``file:line`` that shows recovery, if any.
    corroborated
        Whether a second log line or program supports it.
    details
        Values for commands, such as ``node``, ``address``, ``pod`` and ``namespace``.
    definition
        The user's rule that produced it, stored so that the incident opens without the rule files.
    shifts
        For a finding that rests on a comparison with the past: its series, the strongest first.
    """

    kind: str
    component: str
    text: str
    start: TimeBounds = UNKNOWN_TIME
    end: TimeBounds | None = None
    state: State | None = None
    proof: tuple[str, ...] = ()
    fault: str = ""
    dead_voters: tuple[str, ...] = ()
    """The ids of etcd members in this finding that count towards quorum but have no running machine."""
    last: TimeBounds = field(default=UNKNOWN_TIME, compare=False)
    count: int = 0
    recovery: str = ""
    corroborated: bool = False
    details: Mapping[str, str] = field(default_factory=dict, hash=False)
    definition: FaultDefinition | None = field(default=None, compare=False, repr=False)
    shifts: tuple[Shift, ...] = field(default=(), compare=False, repr=False)

    @property
    def began(self) -> str | None:
        """The best estimate of its start, in RFC 3339."""
        return _format_midpoint(self.start)

    @property
    def ended(self) -> str | None:
        return _format_midpoint(self.end) if self.end else None

    def to_dict(self) -> dict[str, Any]:
        """Serialize the finding for JSON.

        ``from`` is the earliest possible start and ``to`` the latest possible end. ``began`` and ``ended`` are
        the best estimates. Unknown times and open ends are None.
        """
        optional_fields = {
            "dead_voters": list(self.dead_voters),
            "last": _format_midpoint(self.last),
            "count": self.count,
            "recovery": self.recovery,
            "corroborated": self.corroborated,
            "details": dict(self.details),
            "shifts": list(self.shifts),
            "rule": self.definition and fault_to_dict(self.definition),
        }
        return {
            "kind": self.kind,
            "component": self.component,
            "text": self.text,
            "from": format_rfc3339(self.start[0]),
            "to": format_rfc3339(self.end[1]) if self.end else None,
            "began": self.began,
            "ended": self.ended,
            "state": self.state.value if self.state else None,
            "proof": list(self.proof),
            "fault": self.fault,
            **{key: value for key, value in optional_fields.items() if value},
        }

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> IncidentFinding:
        """Parse the output of `to_dict`. Times are preserved to the microsecond.

        Raises
        ------
        KeyError, TypeError, ValueError
            The data is not a valid finding.
        """
        return cls(
            str(data["kind"]),
            str(data["component"]),
            str(data["text"]),
            start=_parse_bounds(data["began"], data["from"]) or UNKNOWN_TIME,
            end=_parse_bounds(data["ended"], data["to"]),
            state=State(data["state"]) if data["state"] else None,
            proof=tuple(map(str, data["proof"])),
            fault=str(data["fault"]),
            dead_voters=tuple(map(str, data.get("dead_voters", ()))),
            last=_parse_bounds(data.get("last"), data.get("last")) or UNKNOWN_TIME,
            count=int(data.get("count", 0)),
            recovery=str(data.get("recovery", "")),
            corroborated=data.get("corroborated") is True,
            details={str(key): str(value) for key, value in dict(data.get("details", {})).items()},
            definition=fault_from_dict(data["rule"]) if "rule" in data else None,
            shifts=tuple(data.get("shifts", ())),
        )


def get_fault_definition(finding: IncidentFinding) -> FaultDefinition | None:
    """Return the catalogue entry or user rule of a finding, or None if it is not a fault."""
    return finding.definition or FAULTS.get(finding.fault or finding.kind)


class SignatureMatch(NamedTuple):
    """A row that matches a signature. `text` is what was searched; `lines` includes the repeats folded into it."""

    row: EvidenceRow
    matcher: Matcher
    text: bytes
    lines: Sequence[int]

    @property
    def fault(self) -> FaultDefinition:
        return self.matcher.fault

    @property
    def role(self) -> str:
        return self.matcher.role


def _parse_bounds(middle: str | None, edge: str | None) -> TimeBounds | None:
    """Rebuild time bounds from their midpoint and either end, both in RFC 3339. Return None if one is missing."""
    if middle is None or edge is None:
        return None
    middle_s, edge_s = (datetime.fromisoformat(text).timestamp() for text in (middle, edge))
    return middle_s - abs(edge_s - middle_s), middle_s + abs(edge_s - middle_s)


def _format_midpoint(bounds: TimeBounds) -> str | None:
    return format_rfc3339(sum(bounds) / 2) if bounds != UNKNOWN_TIME else None


@dataclass(frozen=True)
class Evidence:
    """The input of all detectors: the notable rows, the topology and the component aliases.

    Rows are in chronological order, with undated rows last.
    """

    rows: tuple[EvidenceRow, ...]
    topology: Topology
    names: NameResolver = field(default_factory=NameResolver)
    signature_matches: tuple[SignatureMatch, ...] = ()
    """The result of `signatures.scan`."""
    _selections: dict[object, list[EvidenceRow]] = field(
        default_factory=dict, init=False, repr=False, compare=False
    )

    @cached_property
    def machines(self) -> Mapping[str, tuple[str, ...]]:
        """Each machine's aliases. This includes machines known only as the source of a system log."""
        rows = (*self.rows, *(match.row for match in self.signature_matches))
        logs = (row for row in rows if row.actor in ("kernel", "talos", "etcd", "systemd", "kubelet"))
        names = {row.component for row in logs if row.component not in ("", row.actor, row.keys.get("name"))}
        return {**dict.fromkeys(filter(self.names.is_name, sorted(names)), ()), **self.names.machines}

    @cached_property
    def machine_by_alias(self) -> Mapping[str, str]:
        """The machine of each alias in `machines`."""
        return {alias: machine for machine, aliases in self.machines.items() for alias in aliases}

    @cached_property
    def namespaces(self) -> Mapping[str, str]:
        """The namespace of each object whose name occurs in only one."""
        by_name: dict[str, set[str]] = defaultdict(set)
        for row in self.rows:
            if row.keys.get("namespace") and row.keys.get("name"):
                by_name[str(row.keys["name"])].add(str(row.keys["namespace"]))
        return {name: candidates.pop() for name, candidates in by_name.items() if len(candidates) == 1}

    def exclude_matches(self, matches: Iterable[SignatureMatch]) -> Evidence:
        """Return the evidence without the rows of some matches."""
        excluded_lines = {
            (match.row.source, line, match.row.kind) for match in matches for line in match.lines
        }
        rows = tuple(row for row in self.rows if (row.source, row.line, row.kind) not in excluded_lines)
        return replace(self, rows=rows) if len(rows) < len(self.rows) else self

    @property
    def has_spec(self) -> bool:
        """Whether the topology comes from a spec instead of being inferred from the evidence."""
        return bool(self.topology.machines) and self.topology.origin not in (ORIGIN, PLACEHOLDER_ORIGIN)

    def select(self, *kinds: str, by: str = "", having: str = "") -> list[EvidenceRow]:
        """Return the rows of some kinds in chronological order.

        `by` keeps only the rows of one program, and `having` only those in which a field has a true value.
        """
        if (kinds, by) not in self._selections:
            self._selections[kinds, by] = [
                row for row in self.rows if row.kind in kinds and by in ("", row.actor)
            ]
        rows = self._selections[kinds, by]
        return [row for row in rows if row.keys.get(having)] if having else rows

    def select_component(self, component: str, *kinds: str) -> list[EvidenceRow]:
        """Return the rows of one component in chronological order, optionally only those of some kinds."""
        if component not in self._selections:
            self._selections[component] = [row for row in self.rows if row.component == component]
        rows = self._selections[component]
        return [row for row in rows if row.kind in kinds] if kinds else rows

    def select_near(
        self, time: float, before_s: float, after_s: float, *kinds: str, by: str = ""
    ) -> list[EvidenceRow]:
        """Return the rows of some kinds from ``time - before_s`` to ``time + after_s``, in chronological order."""
        rows = self.select(*kinds, by=by)
        first = bisect_left(rows, time - before_s, key=_get_sort_time)
        return rows[first : bisect_right(rows, time + after_s, key=_get_sort_time)]

    def select_around(self, burst: Iterable[EvidenceRow], *kinds: str, by: str = "") -> list[EvidenceRow]:
        """Return the rows of some kinds that are undated or within `BURST_GAP_S` of a burst."""
        start, end = get_time_span(burst)
        rows = self.select(*kinds, by=by)
        if end is None:
            return rows
        dated_rows = self.select_near(start[0], BURST_GAP_S, end[1] - start[0] + BURST_GAP_S, *kinds, by=by)
        return dated_rows + rows[bisect_left(rows, math.inf, key=_get_sort_time) :]

    def resolve_name(self, alias: object) -> str:
        """Resolve a hostname, address or id to a machine name. An unknown alias is returned unchanged."""
        return self.names.resolve(str(alias)).component or str(alias)


def _get_sort_time(row: EvidenceRow) -> float:
    return row.time if row.dated else math.inf


Detector = Callable[[Evidence], Iterable[IncidentFinding]]
"""A function that yields the findings that the evidence supports."""


UNNAMED_MACHINE = "a machine"
"""The placeholder for a machine that no log line names."""


def get_machine_name(row: EvidenceRow) -> str:
    """Return the machine of a row, or `UNNAMED_MACHINE` if only the logging program is known."""
    return row.component if row.component not in ("", row.actor) else UNNAMED_MACHINE


def get_time_bounds(row: EvidenceRow) -> TimeBounds:
    return row.t_lo, row.t_hi


def deduplicate_rows(rows: Iterable[EvidenceRow]) -> list[EvidenceRow]:
    """Drop repeated lines, and copies of a line in other logs of its node. The copy that names its node is kept."""
    all_rows = list(rows)
    owners: dict[tuple[object, ...], set[str]] = defaultdict(set)
    previous: dict[tuple[str, str], EvidenceRow] = {}
    unique_ids = set()
    for row in sorted(all_rows, key=lambda row: (row.component == row.actor, row.t_lo)):
        seen = owners[(row.t_lo, row.t_hi, row.text) if row.dated else (row.source, row.line)]
        if row.component in seen or (seen and row.component in ("", row.actor)):
            continue
        seen.add(row.component)
        other = previous.get((row.component, row.text))
        if not (other and other.source != row.source and abs(row.time - other.time) < DUPLICATE_WINDOW_S):
            previous[row.component, row.text] = row
            unique_ids.add(id(row))
    return [row for row in all_rows if id(row) in unique_ids]


def sort_in_log_order(rows: Iterable[EvidenceRow]) -> list[EvidenceRow]:
    """Sort rows by time, placing each undated row after the preceding line of its file."""
    entries: list[tuple[float, str, int, EvidenceRow]] = []
    time = -math.inf
    source = ""
    for row in sorted(rows, key=lambda row: (row.source, row.line)):
        if row.dated:
            time = row.time
        elif row.source != source:
            time = -math.inf
        source = row.source
        entries.append((time, source, row.line, row))
    return [entry[3] for entry in sorted(entries, key=lambda entry: entry[:3])]


def measure_gap(earlier: EvidenceRow, later: EvidenceRow) -> TimeBounds:
    """Return the minimum and maximum seconds between two rows. The gap is exact within one file and clock."""
    if earlier.source == later.source and earlier.clock == later.clock:
        return later.time - earlier.time, later.time - earlier.time
    return later.t_lo - earlier.t_hi, later.t_hi - earlier.t_lo


def get_end_bounds(row: EvidenceRow) -> TimeBounds:
    """Return the time bounds of the end of a row's duration."""
    return row.t_lo + row.took, row.t_hi + row.took


def get_time_span(rows: Iterable[EvidenceRow]) -> tuple[TimeBounds, TimeBounds | None]:
    """Return the start and end of the period that rows cover, or ``(UNKNOWN_TIME, None)`` if none is dated."""
    dated_rows = [row for row in rows if row.dated]
    if not dated_rows:
        return UNKNOWN_TIME, None
    first_row = min(dated_rows, key=lambda row: row.time)
    last_row = max(dated_rows, key=lambda row: row.end_time)
    return get_time_bounds(first_row), get_end_bounds(last_row)


def cite_rows(rows: Iterable[EvidenceRow | None], limit: int = 6) -> tuple[str, ...]:
    """Return the ``file:line`` of the first few rows, skipping None. The latest row is always among them."""
    cited = list(filter(None, rows))
    locations = tuple(dict.fromkeys(row.evidence for row in cited))[:limit]
    latest = max((row for row in cited if row.dated), key=lambda row: row.end_time, default=None)
    return locations if latest is None or latest.evidence in locations else (*locations[:-1], latest.evidence)


def serialize_citation(location: str, text: str = "") -> dict[str, Any]:
    """Return a ``file:line`` and its text for JSON. The line is None if the location names only a file."""
    file, _, number = location.rpartition(":")
    line = int(number) if number.isdecimal() else None
    return {"file": location if line is None else file, "line": line, "text": text}


def get_float(row: EvidenceRow, name: str) -> float:
    """Return a numeric field, or 0 if it is missing or not a finite number."""
    value = row.keys.get(name)
    if not isinstance(value, (int, float)) or isinstance(value, bool) or not math.isfinite(value):
        return 0.0
    return float(value)


def get_int(row: EvidenceRow, name: str) -> int:
    """Return an integer field such as a block height, or 0 if it is missing, invalid or negative."""
    return max(int(get_float(row, name)), 0)


def collect_values(rows: Iterable[EvidenceRow], *names: str) -> list[str]:
    """Return the distinct non-empty values of some fields, sorted."""
    return sorted({str(row.keys[name]) for row in rows for name in names if row.keys.get(name)})
