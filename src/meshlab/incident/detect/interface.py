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
"""An instant as far as it is known: not before, not after (Unix seconds)."""
UNKNOWN: Moment = (-math.inf, math.inf)
COPY_S = 1.0
"""Talos writes one event to several logs, with timestamps up to this far apart."""
NOT_MESSAGES = ("command", "sample", "step")
"""Kinds of rows that signatures skip: a typed ``grep`` for an error is not that error."""


@dataclass(frozen=True)
class Finding:
    """A fact, with the lines that prove it.

    Parameters
    ----------
    kind
        What it is, in a word of `kinds.KINDS`.
    component
        What it is about: a part of the topology, a pod, or a pair (``master-1--worker-2``).
    text
        The fact in a sentence, with its numbers; it says nothing that the lines do not prove.
    start, end
        From when to when; an end of None: the evidence shows none.
    state
        How the component was in that time, where that is known.
    proof
        The lines, the most telling first: ``etcd-master-3.log:3``.
    fault
        The catalogue id of its fault, if that differs from its kind.
    last
        The time of its latest evidence.
    count
        How often it was logged; 0 if that was not counted.
    recovery
        The place of the line that shows recovery, if any.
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
    """The ids of those that it tells of which still count for etcd's quorum, and are no machine that runs."""
    last: Moment = field(default=UNKNOWN, compare=False)
    count: int = 0
    recovery: str = ""
    corroborated: bool = False
    details: Mapping[str, str] = field(default_factory=dict, hash=False)
    definition: Fault | None = field(default=None, compare=False, repr=False)

    def to_dict(self) -> dict[str, Any]:
        """Gives the finding for JSON: ``from`` and ``to`` are the earliest and the latest that it can have begun and
        ended, ``began`` and ``ended`` the likeliest; what is not known, or not over, is None."""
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
        """Gives the finding that `to_dict` wrote, to the microsecond.

        Raises
        ------
        KeyError, TypeError, ValueError
            It is none.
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
    at, other = (datetime.fromisoformat(one).timestamp() for one in (middle, edge))
    return at - abs(other - at), at + abs(other - at)


def _middle(of: Moment) -> str | None:
    return rfc3339(sum(of) / 2) if of != UNKNOWN else None


@dataclass(frozen=True)
class Evidence:
    """All rows of note, in the order of time (what has none comes last), with the design and the names of its parts."""

    rows: tuple[Row, ...]
    topology: Topology
    names: Names = field(default_factory=Names)
    matches: tuple[Match, ...] | None = None
    """The result of `signatures.scan`. Without it, the built-in signatures are matched against `rows`."""
    _selections: dict[object, list[Row]] = field(default_factory=dict, init=False, repr=False, compare=False)

    @cached_property
    def machines(self) -> Mapping[str, tuple[str, ...]]:
        """Each machine's aliases. This includes machines known only as the source of a system log."""
        rows = (*self.rows, *(one.row for one in self.matches or ()))
        logs = (row for row in rows if row.actor in ("kernel", "talos", "etcd", "systemd", "kubelet"))
        names = {row.component for row in logs if row.component not in ("", row.actor, row.keys.get("name"))}
        return {**dict.fromkeys(filter(self.names.named, sorted(names)), ()), **self.names.machines}

    @cached_property
    def namespaces(self) -> Mapping[str, str]:
        """The namespace of each object whose name occurs in only one."""
        seen: dict[str, set[str]] = defaultdict(set)
        for row in self.rows:
            if row.keys.get("namespace") and row.keys.get("name"):
                seen[str(row.keys["name"])].add(str(row.keys["namespace"]))
        return {name: found.pop() for name, found in seen.items() if len(found) == 1}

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
        hidden = {(one.row.source, line, one.row.kind) for one in matches for line in one.lines}
        rows = tuple(row for row in self.rows if (row.source, row.line, row.kind) not in hidden)
        return Evidence(rows, self.topology, self.names, self.matched) if len(rows) < len(self.rows) else self

    @property
    def designed(self) -> bool:
        """Whether somebody gave the topology; else it is put together of names and assumptions."""
        return bool(self.topology.machines) and self.topology.origin not in (ORIGIN, STANDS_IN)

    def of(self, *kinds: str, by: str = "") -> list[Row]:
        """Return the rows of some kinds in chronological order, optionally only those logged `by` one program."""
        if (kinds, by) not in self._selections:
            self._selections[kinds, by] = [
                row for row in self.rows if row.kind in kinds and by in ("", row.actor)
            ]
        return self._selections[kinds, by]

    def about(self, component: str) -> list[Row]:
        """Gives the rows of one component, in the order of time."""
        if component not in self._selections:
            self._selections[component] = [row for row in self.rows if row.component == component]
        return self._selections[component]

    def near(self, time: float, before: float, after: float, *kinds: str, by: str = "") -> list[Row]:
        """Gives the rows of some kinds from so many seconds before a moment to so many after it, in that order."""
        rows = self.of(*kinds, by=by)
        return rows[bisect_left(rows, time - before, key=_time) : bisect_right(rows, time + after, key=_time)]

    def around(self, burst: Iterable[Row], *kinds: str, by: str = "") -> list[Row]:
        """Return the rows of some kinds that are undated or within `BURST_GAP_S` of a burst."""
        (start, end), rows = span(burst), self.of(*kinds, by=by)
        if end is None:
            return rows
        dated = self.near(start[0], BURST_GAP_S, end[1] - start[0] + BURST_GAP_S, *kinds, by=by)
        return dated + rows[bisect_left(rows, math.inf, key=_time) :]

    def name(self, of: object) -> str:
        """Gives the machine that goes by a name, an address or an id; what is not known stays as it is."""
        return self.names.meant(str(of)).component or str(of)


def _time(row: Row) -> float:
    return row.time if row.dated else math.inf


Rule = Callable[[Evidence], Iterable[Finding]]
"""Gives what it finds; nothing where the evidence does not say it."""


UNNAMED = "a machine"
"""One whose name no line says."""


def machine_of(row: Row) -> str:
    """Gives the machine that a line is of; where only the program is known that wrote it, there is no name for it."""
    return row.component if row.component not in ("", row.actor) else UNNAMED


def moment(row: Row) -> Moment:
    """Gives when a row was."""
    return row.t_lo, row.t_hi


def distinct(rows: Iterable[Row]) -> list[Row]:
    """Drop repeated lines, and copies of a line in other logs of its node. The copy that names its node is kept."""
    all_ = list(rows)
    owners: dict[tuple[object, ...], set[str]] = defaultdict(set)
    previous: dict[tuple[str, str], Row] = {}
    kept = set()
    for row in sorted(all_, key=lambda row: (row.component == row.actor, row.t_lo)):
        seen = owners[(row.t_lo, row.t_hi, row.text) if row.dated else (row.source, row.line)]
        if row.component in seen or (seen and row.component in ("", row.actor)):
            continue
        seen.add(row.component)
        other = previous.get((row.component, row.text))
        if not (other and other.source != row.source and abs(row.time - other.time) < COPY_S):
            previous[row.component, row.text] = row
            kept.add(id(row))
    return [row for row in all_ if id(row) in kept]


def as_said(rows: Iterable[Row]) -> list[Row]:
    """Gives rows as they followed each other: what has no time stands after the line before it in its file."""
    times: list[tuple[float, str, int, Row]] = []
    time = -math.inf
    source = ""
    for row in sorted(rows, key=lambda row: (row.source, row.line)):
        time = row.time if row.dated else time if row.source == source else -math.inf
        source = row.source
        times.append((time, source, row.line, row))
    return [one[3] for one in sorted(times, key=lambda one: one[:3])]


def gap(one: Row, other: Row) -> Moment:
    """Gives the least and the most seconds from one row to another; what one file says is measured by one clock."""
    if one.source == other.source and one.clock == other.clock:
        return other.time - one.time, other.time - one.time
    return other.t_lo - one.t_hi, other.t_hi - one.t_lo


def span(rows: Iterable[Row]) -> tuple[Moment, Moment | None]:
    """Gives when the first and the last of some rows were; unknown where none has a time."""
    dated = [row for row in rows if row.dated]
    if not dated:
        return UNKNOWN, None
    first = min(dated, key=lambda row: row.time)
    last = max(dated, key=lambda row: row.time)
    return (first.t_lo, first.t_hi), (last.t_lo, last.t_hi)


def lasted(rows: Iterable[Row]) -> tuple[Moment, Moment]:
    """Gives from when to when something went on that each row, all of them dated, says the length of."""
    rows = list(rows)
    begun = min(rows, key=lambda row: row.time)
    ended = max(rows, key=lambda row: row.time + row.took)
    return (begun.t_lo, begun.t_hi), (ended.t_lo + ended.took, ended.t_hi + ended.took)


def places(rows: Iterable[Row], most: int = 6) -> tuple[str, ...]:
    """Return the ``file:line`` of the first few rows. The latest row is always among them."""
    rows = list(rows)
    found = tuple(dict.fromkeys(row.evidence for row in rows))[:most]
    latest = max((row for row in rows if row.dated), key=lambda row: row.time, default=None)
    return found if latest is None or latest.evidence in found else (*found[:-1], latest.evidence)


def cited_line(place: str, text: str = "") -> dict[str, Any]:
    """Return a ``file:line`` and its text for JSON. The line is None if the place names only a file."""
    file, _, number = place.rpartition(":")
    line = int(number) if number.isdecimal() else None
    return {"file": place if line is None else file, "line": line, "text": text}
