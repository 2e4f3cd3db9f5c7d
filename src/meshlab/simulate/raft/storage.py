"""A Raft member's simulated stable storage, which survives restarts."""

from meshlab.simulate.raft.messages import HardState, RaftEntry, RaftSnapshot, limit_size


class CompactedError(Exception):
    """The requested entry was removed by compaction."""


class EntryUnavailableError(Exception):
    """The requested entry is beyond the end of the log."""


class SnapshotOutOfDate(Exception):
    """The snapshot is no newer than the stored one."""


class RaftStorage:
    """Entries after the last snapshot, the snapshot, and the hard state."""

    def __init__(self) -> None:
        self.hard_state = HardState()
        self._snapshot = RaftSnapshot()
        self._compacted_index = 0
        """The index of the last entry that was discarded. `_entries` follow it."""
        self._compacted_term = 0
        self._entries: list[RaftEntry] = []

    @property
    def first_index(self) -> int:
        return self._compacted_index + 1

    @property
    def last_index(self) -> int:
        return self._compacted_index + len(self._entries)

    def snapshot(self) -> RaftSnapshot:
        """Return the snapshot to send to followers that need compacted entries."""
        return self._snapshot

    def term(self, index: int) -> int:
        """Return an entry's term. Raises CompactedError or EntryUnavailableError."""
        offset = index - self._compacted_index
        if offset < 0:
            raise CompactedError
        if offset > len(self._entries):
            raise EntryUnavailableError
        return self._entries[offset - 1].term if offset else self._compacted_term

    def entries(self, low: int, high: int, limit: int) -> tuple[RaftEntry, ...]:
        """Return the entries in [low, high), up to `limit` bytes."""
        if low <= self._compacted_index:
            raise CompactedError
        if high > self.last_index + 1:
            raise EntryUnavailableError
        first_index = self.first_index
        return limit_size(tuple(self._entries[low - first_index : high - first_index]), limit)

    def append(self, entries: tuple[RaftEntry, ...]) -> None:
        """Store entries, replacing any existing ones from their first index onwards."""
        if not entries:
            return
        first_index = self.first_index
        new_entries = (
            entries
            if entries[0].index >= first_index
            else tuple(entry for entry in entries if entry.index >= first_index)
        )
        if not new_entries:
            return
        offset = new_entries[0].index - first_index
        if offset > len(self._entries):
            raise AssertionError(f"missing entries between {self.last_index} and {new_entries[0].index}")
        self._entries[offset:] = new_entries

    def apply_snapshot(self, snapshot: RaftSnapshot) -> None:
        """Replace the log with a snapshot. Raises SnapshotOutOfDate unless it is newer than the stored one."""
        if self._snapshot.index and self._snapshot.index >= snapshot.index:
            raise SnapshotOutOfDate
        self._snapshot = snapshot
        self._compacted_term, self._compacted_index = snapshot.term, snapshot.index
        self._entries = []

    def compact(self, index: int) -> None:
        """Discard entries up to `index`. Raises CompactedError if they are already gone."""
        if index <= self._compacted_index:
            raise CompactedError
        if index > self.last_index:
            raise EntryUnavailableError
        term = self.term(index)
        del self._entries[: index - self._compacted_index]
        self._compacted_term, self._compacted_index = term, index

    def save_snapshot(self, snapshot: RaftSnapshot) -> None:
        """Store the snapshot for lagging followers without discarding entries."""
        self._snapshot = snapshot
