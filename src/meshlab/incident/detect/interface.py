"""The evidence that detectors read, the findings they return, and helpers for grouping rows."""

from __future__ import annotations

import json
import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from typing import Any, NamedTuple

from meshlab.incident.catalogue.interface import BURST_GAP_S, Fault
from meshlab.incident.catalogue.patterns import encoded
from meshlab.incident.catalogue.schema import fault_from_dict, fault_to_dict
from meshlab.incident.catalogue.table import BUILT_IN, FAULTS, Matcher
from meshlab.incident.parse.names import Names
from meshlab.incident.store.events import rfc3339
from meshlab.incident.store.rows import Row
from meshlab.incident.store.topology import ORIGIN, STANDS_IN
from meshlab.model import Topology
from meshlab.model.states import State

Moment = tuple[float, float]
"""The earliest and latest possible time of an instant, in Unix seconds."""
UNKNOWN: Moment = (-math.inf, math.inf)
COPY_S = 1.0
"""Talos writes one event to several logs, with timestamps up to this far apart."""
NOT_MESSAGES = ("command", "sample", "step")
"""Kinds of rows that signatures skip: a typed ``grep`` for an error is not that error."""


@dataclass(frozen=True)
class Finding:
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
        Whether independent evidence confirms it. Destructive advice requires this.
    details
        Values for commands, such as ``node``, ``address``, ``pod`` and ``namespace``.
    definition
        The user's rule that produced it, stored so that the incident opens without the rule files.
    """

    kind: str
    component: str
    text: str
    start: Moment = UNKNOWN
    end: Moment | None = None
    state: State | None = None
    proof: tuple[str, ...] = ()
    fault: str = ""
    dead_voters: tuple[str, ...] = ()
    """The ids of etcd members in this finding that count towards quorum but have no running machine."""
    last: Moment = field(default=UNKNOWN, compare=False)
    count: int = 0
    recovery: str = ""
    corroborated: bool = False
    details: Mapping[str, str] = field(default_factory=dict, hash=False)
    definition: Fault | None = field(default=None, compare=False, repr=False)

    def to_dict(self) -> dict[str, Any]:
        """Serialize the finding for JSON.

        ``from`` is the earliest possible start and ``to`` the latest possible end. ``began`` and ``ended`` are
        the best estimates. Unknown times and open ends are None.
        """
        optional = {
            "dead_voters": list(self.dead_voters),
            "last": _middle(self.last),
            "count": self.count,
            "recovery": self.recovery,
            "corroborated": self.corroborated,
            "details": dict(self.details),
            "rule": self.definition and fault_to_dict(self.definition),
        }
        return {
            "kind": self.kind,
            "component": self.component,
            "text": self.text,
            "from": rfc3339(self.start[0]),
            "to": rfc3339(self.end[1]) if self.end else None,
            "began": _middle(self.start),
            "ended": _middle(self.end) if self.end else None,
            "state": self.state.value if self.state else None,
            "proof": list(self.proof),
            "fault": self.fault,
            **{key: value for key, value in optional.items() if value},
        }

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> Finding:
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
            start=_around(data["began"], data["from"]) or UNKNOWN,
            end=_around(data["ended"], data["to"]),
            state=State(data["state"]) if data["state"] else None,
            proof=tuple(map(str, data["proof"])),
            fault=str(data["fault"]),
            dead_voters=tuple(map(str, data.get("dead_voters", ()))),
            last=_around(data.get("last"), data.get("last")) or UNKNOWN,
            count=int(data.get("count", 0)),
            recovery=str(data.get("recovery", "")),
            corroborated=data.get("corroborated") is True,
            details={str(key): str(value) for key, value in dict(data.get("details", {})).items()},
            definition=fault_from_dict(data["rule"]) if "rule" in data else None,
        )


def fault_of(finding: Finding) -> Fault | None:
    """Return the catalogue entry or user rule of a finding, or None if it is not a fault."""
    return finding.definition or FAULTS.get(finding.fault or finding.kind)


class Match(NamedTuple):
    """A row that matches a signature. `text` is what was searched; `lines` includes the repeats folded into it."""

    row: Row
    matcher: Matcher
    text: bytes
    lines: Sequence[int]

    @property
    def fault(self) -> Fault:
        return self.matcher.fault

    @property
    def role(self) -> str:
        return self.matcher.role


def _around(middle: str | None, edge: str | None) -> Moment | None:
    if middle is None or edge is None:
        return None
    middle_s, edge_s = (datetime.fromisoformat(text).timestamp() for text in (middle, edge))
    return middle_s - abs(edge_s - middle_s), middle_s + abs(edge_s - middle_s)


def _middle(of: Moment) -> str | None:
    return rfc3339(sum(of) / 2) if of != UNKNOWN else None


@dataclass(frozen=True)
class Evidence:
    """The input of all detectors: the notable rows, the topology and the component aliases.

    Rows are in chronological order, with undated rows last.
    """

    rows: tuple[Row, ...]
    topology: Topology
    names: Names = field(default_factory=Names)
    matches: tuple[Match, ...] | None = None
    """The result of `signatures.scan`. Without it, the built-in signatures are matched against `rows`."""
    _selections: dict[object, list[Row]] = field(default_factory=dict, init=False, repr=False, compare=False)

    @cached_property
    def machines(self) -> Mapping[str, tuple[str, ...]]:
        """Each machine's aliases. This includes machines known only as the source of a system log."""
        rows = (*self.rows, *(match.row for match in self.matches or ()))
        logs = (row for row in rows if row.actor in ("kernel", "talos", "etcd", "systemd", "kubelet"))
        names = {row.component for row in logs if row.component not in ("", row.actor, row.keys.get("name"))}
        return {**dict.fromkeys(filter(self.names.named, sorted(names)), ()), **self.names.machines}

    @cached_property
    def namespaces(self) -> Mapping[str, str]:
        """The namespace of each object whose name occurs in only one."""
        by_name: dict[str, set[str]] = defaultdict(set)
        for row in self.rows:
            if row.keys.get("namespace") and row.keys.get("name"):
                by_name[str(row.keys["name"])].add(str(row.keys["namespace"]))
        return {name: candidates.pop() for name, candidates in by_name.items() if len(candidates) == 1}

    @cached_property
    def matched(self) -> tuple[Match, ...]:
        """The rows that match a signature."""
        if self.matches is not None:
            return self.matches
        rows = (row for row in self.rows if row.kind not in NOT_MESSAGES)
        texts = ((row, encoded(f"{row.text}\n{json.dumps(dict(row.keys), default=str)}")) for row in rows)
        return tuple(
            Match(row, matcher, text, (row.line,))
            for row, text in texts
            for matcher in BUILT_IN.classify(text, row.actor, row.kind, row.severity, row.source)
        )

    def without(self, matches: Iterable[Match]) -> Evidence:
        """Return the evidence without the rows of some matches."""
        hidden = {(match.row.source, line, match.row.kind) for match in matches for line in match.lines}
        rows = tuple(row for row in self.rows if (row.source, row.line, row.kind) not in hidden)
        return Evidence(rows, self.topology, self.names, self.matched) if len(rows) < len(self.rows) else self

    @property
    def designed(self) -> bool:
        """Whether the topology comes from a spec instead of being inferred from the evidence."""
        return bool(self.topology.machines) and self.topology.origin not in (ORIGIN, STANDS_IN)

    def of(self, *kinds: str, by: str = "") -> list[Row]:
        """Return the rows of some kinds in chronological order, optionally only those logged `by` one program."""
        if (kinds, by) not in self._selections:
            self._selections[kinds, by] = [
                row for row in self.rows if row.kind in kinds and by in ("", row.actor)
            ]
        return self._selections[kinds, by]

    def about(self, component: str) -> list[Row]:
        """Return the rows of one component in chronological order."""
        if component not in self._selections:
            self._selections[component] = [row for row in self.rows if row.component == component]
        return self._selections[component]

    def near(self, time: float, before: float, after: float, *kinds: str, by: str = "") -> list[Row]:
        """Return the rows of some kinds from ``time - before_s`` to ``time + after_s``, in chronological order."""
        rows = self.of(*kinds, by=by)
        return rows[bisect_left(rows, time - before, key=_time) : bisect_right(rows, time + after, key=_time)]

    def around(self, burst: Iterable[Row], *kinds: str, by: str = "") -> list[Row]:
        """Return the rows of some kinds that are undated or within `BURST_GAP_S` of a burst."""
        start, end = span(burst)
        rows = self.of(*kinds, by=by)
        if end is None:
            return rows
        dated = self.near(start[0], BURST_GAP_S, end[1] - start[0] + BURST_GAP_S, *kinds, by=by)
        return dated + rows[bisect_left(rows, math.inf, key=_time) :]

    def name(self, of: object) -> str:
        """Resolve a hostname, address or id to a machine name. An unknown alias is returned unchanged."""
        return self.names.meant(str(of)).component or str(of)


def _time(row: Row) -> float:
    return row.time if row.dated else math.inf


Rule = Callable[[Evidence], Iterable[Finding]]
"""A function that yields the findings that the evidence supports."""


UNNAMED = "a machine"
"""The placeholder for a machine that no log line names."""


def machine_of(row: Row) -> str:
    """Return the machine of a row, or `UNNAMED_MACHINE` if only the logging program is known."""
    return row.component if row.component not in ("", row.actor) else UNNAMED


def moment(row: Row) -> Moment:
    return row.t_lo, row.t_hi


def distinct(rows: Iterable[Row]) -> list[Row]:
    """Drop repeated lines, and copies of a line in other logs of its node. The copy that names its node is kept."""
    all_rows = list(rows)
    owners: dict[tuple[object, ...], set[str]] = defaultdict(set)
    previous: dict[tuple[str, str], Row] = {}
    unique_ids = set()
    for row in sorted(all_rows, key=lambda row: (row.component == row.actor, row.t_lo)):
        seen = owners[(row.t_lo, row.t_hi, row.text) if row.dated else (row.source, row.line)]
        if row.component in seen or (seen and row.component in ("", row.actor)):
            continue
        seen.add(row.component)
        other = previous.get((row.component, row.text))
        if not (other and other.source != row.source and abs(row.time - other.time) < COPY_S):
            previous[row.component, row.text] = row
            unique_ids.add(id(row))
    return [row for row in all_rows if id(row) in unique_ids]


def as_said(rows: Iterable[Row]) -> list[Row]:
    """Sort rows by time, placing each undated row after the preceding line of its file."""
    entries: list[tuple[float, str, int, Row]] = []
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


def gap(one: Row, other: Row) -> Moment:
    """Return the minimum and maximum seconds between two rows. The gap is exact within one file and clock."""
    if one.source == other.source and one.clock == other.clock:
        return other.time - one.time, other.time - one.time
    return other.t_lo - one.t_hi, other.t_hi - one.t_lo


def span(rows: Iterable[Row]) -> tuple[Moment, Moment | None]:
    """Return the time bounds of the first and last dated rows, or ``(UNKNOWN_TIME, None)`` if there are none."""
    dated = [row for row in rows if row.dated]
    if not dated:
        return UNKNOWN, None
    first = min(dated, key=lambda row: row.time)
    last = max(dated, key=lambda row: row.time)
    return (first.t_lo, first.t_hi), (last.t_lo, last.t_hi)


def lasted(rows: Iterable[Row]) -> tuple[Moment, Moment]:
    """Return the start and end of the period that dated rows cover, including each row's duration."""
    rows = list(rows)
    first = min(rows, key=lambda row: row.time)
    last = max(rows, key=lambda row: row.time + row.took)
    return (first.t_lo, first.t_hi), (last.t_lo + last.took, last.t_hi + last.took)


def places(rows: Iterable[Row], most: int = 6) -> tuple[str, ...]:
    """Return the ``file:line`` of the first few rows. The latest row is always among them."""
    rows = list(rows)
    locations = tuple(dict.fromkeys(row.evidence for row in rows))[:most]
    latest = max((row for row in rows if row.dated), key=lambda row: row.time, default=None)
    return locations if latest is None or latest.evidence in locations else (*locations[:-1], latest.evidence)


def cited_line(place: str, text: str = "") -> dict[str, Any]:
    """Return a ``file:line`` and its text for JSON. The line is None if the location names only a file."""
    file, _, number = place.rpartition(":")
    line = int(number) if number.isdecimal() else None
    return {"file": place if line is None else file, "line": line, "text": text}
