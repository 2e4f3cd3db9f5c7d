"""Link clocks through Raft entries that all members apply together: compactions and membership changes.

A starting member replays old changes long after the others. Messages are from etcd 3.3 to 3.6:
storage/mvcc/index.go, kvstore_compaction.go, membership/cluster.go.
"""

import re

from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.observations import ClockObservations, ClockReading
from meshlab.incident.clocks.streams import TimestampStream
from meshlab.incident.parse.parsers.interface import LogRecord

APPLY_WINDOW_S = 1.0
"""Followers learn of a commit by the next heartbeat."""
COMPACTION_WINDOW_S = 5.0
"""The duration of a compaction depends on the member's disk."""
REPLAY_WINDOW_S = 60.0
"""Membership changes this soon after startup, or after the start of the log, may be replays."""
COMPACTIONS_PER_THINNING = 10_000
"""After this many compactions (about a month), the sampling rate drops tenfold.

Compactions are sampled by revision number, so that all logs keep the same ones.
"""
_COMPACTION_PATTERN = re.compile(
    r"(compact tree index|store\.index: compact|finished scheduled compaction)\D*(\d+)"
)
_MAX_PREFIX_LENGTH = len("finished scheduled ")
"""Starting the search this far before the word "compact" is much faster than scanning the line."""
_MEMBERSHIP_FIELDS = (
    "added-peer-id",
    "removed-remote-peer-id",
    "promoted-member-id",
    "updated-remote-peer-id",
)


class AppliedEntryExtractor(ConstraintExtractor):
    """Match compactions by revision and membership changes by member ID."""

    kinds = ("membership",)
    program = "etcd"
    text_pattern = "compact|newRaft"

    def __init__(self) -> None:
        self._start_times: dict[TimestampStream, float] = {}
        self._compaction_count = 0

    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        stream = reading.section.stream
        if record.kind:
            started = self._start_times.get(stream, stream.sections[0].low)
            if 0 <= reading.seconds - started <= REPLAY_WINDOW_S:
                return
            for change in _MEMBERSHIP_FIELDS:
                if record.fields.get(change):
                    observations.add_concurrent_event(
                        f"{change} {record.fields[change]}", reading, APPLY_WINDOW_S
                    )
        elif match := _COMPACTION_PATTERN.search(
            record.text, max(0, record.text.find("compact") - _MAX_PREFIX_LENGTH)
        ):
            within_s = COMPACTION_WINDOW_S if match[1].startswith("finished") else APPLY_WINDOW_S
            observations.add_concurrent_event(f"{match[1]} {match[2]}", reading, within_s)
            self._compaction_count += 1
            if self._compaction_count % COMPACTIONS_PER_THINNING == 0:
                self.text_pattern = (
                    rf"compact\D*\d*{'0' * (self._compaction_count // COMPACTIONS_PER_THINNING)}\b|newRaft"
                )
        elif "newRaft" in record.text:
            self._start_times[stream] = reading.seconds
