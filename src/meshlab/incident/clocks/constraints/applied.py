"""Link clocks through Raft entries that all members apply together: compactions and membership changes.

A starting member replays old changes long after the others. Messages are from etcd 3.3 to 3.6:
storage/mvcc/index.go, kvstore_compaction.go, membership/cluster.go.
"""

from __future__ import annotations

import re

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.clocks.streams import Stream
from meshlab.incident.parse.parsers.interface import LogRecord

APPLIED_S = 1.0
"""Followers learn of a commit by the next heartbeat."""
COMPACTED_S = 5.0
"""The duration of a compaction depends on the member's disk."""
STARTS_S = 60.0
"""Membership changes this soon after startup, or after the start of the log, may be replays."""
MANY = 10_000
"""About a month's worth. After each such batch, sample ten times fewer, by revision so that all logs agree."""
_COMPACTION = re.compile(r"(compact tree index|store\.index: compact|finished scheduled compaction)\D*(\d+)")
_BEFORE = len("finished scheduled ")
"""Starting the search this far before the word "compact" is much faster than scanning the line."""
_CHANGES = ("added-peer-id", "removed-remote-peer-id", "promoted-member-id", "updated-remote-peer-id")


class Applied(Witness):
    """Match compactions by revision and membership changes by member ID."""

    kinds = ("membership",)
    program = "etcd"
    words = "compact|newRaft"

    def __init__(self) -> None:
        self._started: dict[Stream, float] = {}
        self._taken = 0

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        stream = at.stretch.stream
        if said.kind:
            started = self._started.get(stream, stream.stretches[0].low)
            if 0 <= at.seconds - started <= STARTS_S:
                return
            for change in _CHANGES:
                if said.fields.get(change):
                    ledger.happened((f"{change} {said.fields[change]}",), at, APPLIED_S)
        elif match := _COMPACTION.search(said.text, max(0, said.text.find("compact") - _BEFORE)):
            within_s = COMPACTED_S if match[1].startswith("finished") else APPLIED_S
            ledger.happened((f"{match[1]} {match[2]}",), at, within_s)
            self._taken += 1
            if self._taken % MANY == 0:
                self.words = rf"compact\D*\d*{'0' * (self._taken // MANY)}\b|newRaft"
        elif "newRaft" in said.text:
            self._started[stream] = at.seconds
