"""Group log rows into bursts, and turn each burst into a finding.

A burst is one occurrence of a problem: related rows that follow each other closely. It ends after a long pause,
or at a row that shows recovery.
"""

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from meshlab.incident.catalogue.interface import BURST_GAP_S, FaultDefinition
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.formatting import format_dateless_time
from meshlab.incident.detect.interface import (
    UNKNOWN_TIME,
    IncidentFinding,
    TimeBounds,
    cite_rows,
    get_time_bounds,
    get_time_span,
    measure_gap,
)
from meshlab.incident.store.rows import EvidenceRow, sort_rows
from meshlab.model.states import State

NORMAL_RESTART_S = 120.0
"""A state that recovers within this time is part of an ordinary restart."""


class RowBurst(list[EvidenceRow]):
    """The log rows of one occurrence of a problem.

    `recovery` is the row that shows that the problem ended. `lapsed` is true if the rows stopped without a
    prompt recovery.
    """

    recovery: EvidenceRow | None = None
    lapsed = False

    @property
    def seconds(self) -> float:
        """The shortest possible time from its first dated row to the end of its last."""
        dated = [row for row in self if row.dated]
        return max((measure_gap(dated[0], row)[0] + row.took for row in dated), default=0.0)

    @property
    def transient(self) -> bool:
        """Whether it recovered, and is not known to have lasted `NORMAL_RESTART_S`."""
        first = next((row for row in self if row.dated), self[0])
        last = self[-1] if self.lapsed or not self.recovery else self.recovery
        return self.recovery is not None and not measure_gap(first, last)[0] >= NORMAL_RESTART_S

    @property
    def open_end(self) -> TimeBounds | None:
        """The end of a lasting state: its last row if it lapsed, else its recovery, else None."""
        if self.lapsed:
            return get_time_span(self)[1]
        return get_time_bounds(self.recovery) if self.recovery else None


def group_by[Item, Key](items: Iterable[Item], key: Callable[[Item], Key]) -> dict[Key, list[Item]]:
    """Group items by key, keeping their order."""
    groups: dict[Key, list[Item]] = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups


def split_bursts(
    rows: Iterable[EvidenceRow], max_gap_s: float = BURST_GAP_S, until: Sequence[str] = ()
) -> list[RowBurst]:
    """Split chronological rows at gaps longer than `max_gap_s`, and at each row whose kind is in `until`.

    An undated row joins the latest burst, unless it follows that burst's recovery in the same file.
    """
    result: list[RowBurst] = []
    latest_row = None
    for row in rows:
        recovery = result[-1].recovery if result else None
        follows_pause = latest_row is None or measure_gap(latest_row, row)[0] - latest_row.took > max_gap_s
        if row.kind in until:
            if result and not recovery:
                result[-1].recovery = row
                result[-1].lapsed = follows_pause
        elif follows_pause or (recovery and (row.dated or row.source == recovery.source)):
            result.append(RowBurst([row]))
            latest_row = row
        else:
            result[-1].append(row)
            # A row with a duration can outlast those that start after it.
            if not (latest_row and latest_row.end_time > row.end_time):
                latest_row = row
    for burst in result[:-1]:
        burst.lapsed |= burst.recovery is None
    return result


def group_bursts[Key](
    rows: Iterable[EvidenceRow],
    key: Callable[[EvidenceRow], Key],
    max_gap_s: float = BURST_GAP_S,
    until: Sequence[str] = (),
) -> list[tuple[Key, RowBurst]]:
    """Group rows by key and split each group into bursts."""
    return [
        (name, burst)
        for name, group in group_by(rows, key).items()
        for burst in split_bursts(group, max_gap_s, until)
    ]


def get_subject(row: EvidenceRow) -> str:
    """Return the component that a row is about, or else the program that logged it."""
    return row.component or row.actor


def group_overlapping[Item](items: Iterable[Item], period: Callable[[Item], TimeBounds]) -> list[list[Item]]:
    """Group items whose periods overlap, directly or through others, in chronological order."""
    groups: list[list[Item]] = []
    until = -math.inf
    for item in sorted(items, key=period):
        start, end = period(item)
        if not groups or start > until:
            groups.append([])
        groups[-1].append(item)
        until = max(until, end)
    return groups


def group_concurrent(states: Iterable[RowBurst]) -> list[list[RowBurst]]:
    """Group lasting states that overlap in time. Those that never ended are kept apart from the others."""
    by_outcome = group_by(states, lambda rows: rows.open_end is None).values()
    return [
        group
        for same_outcome in by_outcome
        for group in group_overlapping(
            same_outcome, lambda rows: (rows[0].t_lo, (rows.open_end or UNKNOWN_TIME)[1])
        )
    ]


def merge_bursts(states: Sequence[RowBurst]) -> RowBurst:
    """Return concurrent states as one that ends with the last of them."""
    burst = RowBurst(sort_rows(row for rows in states for row in rows))
    last = max(states, key=lambda rows: (rows.open_end or UNKNOWN_TIME)[1])
    burst.recovery, burst.lapsed = last.recovery, last.lapsed
    return burst


def build_finding(
    entry: str | FaultDefinition,
    component: str,
    text: str,
    rows: Sequence[EvidenceRow],
    *cited: EvidenceRow | None,
    **fields: Any,
) -> IncidentFinding:
    """Return the finding that spans some rows, with the kind and state of a catalogue entry.

    It ends at its recovery or its last row; the latest burst of a persistent fault stays open. An `entry` outside the
    catalogue is the kind of a stateless event. `cited` rows lead the proof, and `fields` override the result's.
    """
    fault = (
        FAULTS.get(entry) or FaultDefinition(entry, "", entry, state="none")
        if isinstance(entry, str)
        else entry
    )
    burst = rows if isinstance(rows, RowBurst) else RowBurst(rows)
    start, last = get_time_span(rows)
    end = burst.open_end if fault.persistent or burst.recovery else last
    state = None if fault.state == "none" else State(fault.state)
    proof = cite_rows([*cited, *rows])
    fault_id = fault.id if fault.id != fault.kind else ""
    result = IncidentFinding(fault.kind, component, text, start, end, state, proof, fault_id)
    if last and "series" in rows[-1].keys:
        # All samples of a response share one line, so the proof does not date the last one.
        result = replace(result, last=last)
    if start == UNKNOWN_TIME and rows and (time_of_day := format_dateless_time(rows[0])):
        fields["details"] = {**fields.get("details", {}), "time_of_day": time_of_day}
    return replace(result, recovery=burst.recovery.evidence if burst.recovery else "", **fields)
