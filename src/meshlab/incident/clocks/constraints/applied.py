"""Raft: all members apply an entry of the log within a moment, be it a compaction or a change of the members.

etcd 3.3 to 3.6: storage/mvcc/index.go, kvstore_compaction.go, membership/cluster.go. A member that starts applies old
changes again, long after the others.
"""

from __future__ import annotations

import re

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.clocks.streams import Stream
from meshlab.incident.parse.parsers.interface import LogRecord

APPLIED_S = 1.0
"""Followers learn with the next heartbeat at the latest that an entry may be applied."""
COMPACTED_S = 5.0
"""A compaction takes as long as a member's disk needs for it."""
STARTS_S = 60.0
"""After its start a member applies what was long applied; so it may when its log only begins."""
MANY = 10_000
"""Compactions, those of a month; of each further so many a tenth is looked at, by revision: the same in all logs."""
_COMPACTION = re.compile(r"(compact tree index|store\.index: compact|finished scheduled compaction)\D*(\d+)")
_BEFORE = len("finished scheduled ")
"""It is looked for only near the word that is in all of them: that is much quicker."""
_CHANGES = ("added-peer-id", "removed-remote-peer-id", "promoted-member-id", "updated-remote-peer-id")


class Applied(Witness):
    """Compactions by their revision, changes of members by their ids."""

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
        elif found := _COMPACTION.search(said.text, max(0, said.text.find("compact") - _BEFORE)):
            within = COMPACTED_S if found[1].startswith("finished") else APPLIED_S
            ledger.happened((f"{found[1]} {found[2]}",), at, within)
            self._taken += 1
            if self._taken % MANY == 0:
                self.words = rf"compact\D*\d*{'0' * (self._taken // MANY)}\b|newRaft"
        elif "newRaft" in said.text:
            self._started[stream] = at.seconds
