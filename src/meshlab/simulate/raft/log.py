"""A simulated member's Raft log: persisted entries, an unpersisted tail, and the commit and apply indices.

As in etcd-io/raft, "stable" means persisted and "unstable" means not yet persisted.
"""

from collections.abc import Callable

from meshlab.simulate.raft.messages import (
    INFINITE_BYTES,
    RaftEntry,
    RaftSnapshot,
    count_encoded_bytes,
    limit_size,
)
from meshlab.simulate.raft.storage import CompactedError, EntryUnavailableError, RaftStorage

RaftLogger = Callable[[str, str], None]
"""A callback that receives a level (DEBUG, INFO, WARN or ERROR) and a message."""


class UnstableLog:
    """The unpersisted tail of a log. It starts at `offset`, and entries before `in_progress` are being written."""

    __slots__ = ("entries", "in_progress", "logger", "offset", "snapshot", "snapshot_in_progress")

    def __init__(self, offset: int, logger: RaftLogger | None) -> None:
        self.snapshot: RaftSnapshot | None = None
        self.entries: tuple[RaftEntry, ...] = ()
        self.offset = offset
        self.snapshot_in_progress = False
        self.in_progress = offset
        self.logger = logger

    def term(self, index: int) -> int | None:
        if index < self.offset:
            return self.snapshot.term if self.snapshot and self.snapshot.index == index else None
        position = index - self.offset
        return self.entries[position].term if position < len(self.entries) else None

    def next_entries(self) -> tuple[RaftEntry, ...]:
        return self.entries[self.in_progress - self.offset :]

    def next_snapshot(self) -> RaftSnapshot | None:
        return None if self.snapshot_in_progress else self.snapshot

    def accept_in_progress(self) -> None:
        """Mark all entries and the snapshot as being written."""
        if self.entries:
            self.in_progress = self.entries[-1].index + 1
        if self.snapshot is not None:
            self.snapshot_in_progress = True

    def stable_to(self, term: int, index: int) -> None:
        """Drop the entries that have been persisted, unless they were overwritten in the meantime."""
        stored_term = self.term(index)
        if stored_term is None:
            self._log_info(f"entry at index {index} missing from unstable log; ignoring")
        elif index < self.offset:
            self._log_info(f"entry at index {index} matched unstable snapshot; ignoring")
        elif stored_term != term:
            self._log_info(
                f"entry at (index,term)=({index},{term}) mismatched with "
                f"entry at ({index},{stored_term}) in unstable log; ignoring"
            )
        else:
            self.entries = self.entries[index + 1 - self.offset :]
            self.offset = index + 1
            self.in_progress = max(self.in_progress, self.offset)

    def stable_snapshot_to(self, index: int) -> None:
        if self.snapshot is not None and self.snapshot.index == index:
            self.snapshot = None
            self.snapshot_in_progress = False

    def restore(self, snapshot: RaftSnapshot) -> None:
        self.offset = self.in_progress = snapshot.index + 1
        self.entries = ()
        self.snapshot = snapshot
        self.snapshot_in_progress = False

    def append(self, entries: tuple[RaftEntry, ...]) -> None:
        """Append entries, replacing any existing ones from their first index onwards."""
        first_index = entries[0].index
        if first_index == self.offset + len(self.entries):
            self.entries += entries
        elif first_index <= self.offset:
            self._log_info(f"replace the unstable entries from index {first_index}")
            self.entries = entries
            self.offset = self.in_progress = first_index
        else:
            self._log_info(f"truncate the unstable entries before index {first_index}")
            self.entries = self.entries[: first_index - self.offset] + entries
            self.in_progress = min(self.in_progress, first_index)

    def slice(self, low: int, high: int) -> tuple[RaftEntry, ...]:
        return self.entries[low - self.offset : high - self.offset]

    def _log_info(self, text: str) -> None:
        if self.logger:
            self.logger("INFO", text)


class RaftLog:
    """A member's complete log. `limit` caps the encoded bytes of entries that are being applied at once."""

    def __init__(
        self, storage: RaftStorage, logger: RaftLogger | None = None, limit: int = INFINITE_BYTES
    ) -> None:
        self.storage = storage
        self.unstable = UnstableLog(storage.last_index + 1, logger)
        self.logger = logger
        self.committed = self.applying = self.applied = storage.first_index - 1
        self.limit = limit
        self._applying_size = 0
        self._paused = False
        """Whether further committed entries are withheld until earlier ones have been applied."""

    def __str__(self) -> str:
        unstable = self.unstable
        return (
            f"committed={self.committed}, applied={self.applied}, applying={self.applying}, "
            f"unstable.offset={unstable.offset}, unstable.offsetInProgress={unstable.in_progress}, "
            f"len(unstable.Entries)={len(unstable.entries)}"
        )

    @property
    def has_apply_limit(self) -> bool:
        return self.limit < INFINITE_BYTES

    # --- indices and terms

    @property
    def first_index(self) -> int:
        snapshot = self.unstable.snapshot
        return snapshot.index + 1 if snapshot else self.storage.first_index

    @property
    def last_index(self) -> int:
        unstable = self.unstable  # it starts after the storage or its own snapshot
        return unstable.offset + len(unstable.entries) - 1

    def get_last_entry_id(self) -> tuple[int, int]:
        """Return (term, index) of the last entry."""
        index = self.last_index
        return self.term(index), index

    def term(self, index: int) -> int:
        """Return an entry's term. Raises CompactedError or EntryUnavailableError."""
        unstable = self.unstable
        if index >= unstable.offset or unstable.snapshot is not None:
            unstable_term = unstable.term(index)
            if unstable_term is not None:
                return unstable_term
            if index + 1 < self.first_index:
                raise CompactedError
            if index > self.last_index:
                raise EntryUnavailableError
        return self.storage.term(index)

    def term_or_zero(self, index: int) -> int:
        try:
            return self.term(index)
        except CompactedError, EntryUnavailableError:
            return 0

    def matches(self, term: int, index: int) -> bool:
        try:
            return self.term(index) == term
        except CompactedError, EntryUnavailableError:
            return False

    def is_up_to_date(self, term: int, index: int) -> bool:
        """Return whether a log ending at (term, index) is at least as recent as this one (Raft paper 5.4.1)."""
        return (term, index) >= self.get_last_entry_id()

    # --- appending

    def try_append(
        self, prev_term: int, prev_index: int, entries: tuple[RaftEntry, ...], committed: int
    ) -> int | None:
        """Append a leader's entries and return the last new index, or None if the preceding entry differs."""
        if not self.matches(prev_term, prev_index):
            return None
        last_index = prev_index + len(entries)
        conflict_index = self._find_conflict(entries)
        if conflict_index:
            if conflict_index <= self.committed:
                raise AssertionError(f"entry {conflict_index} conflicts with the committed one")
            self.append(entries[conflict_index - prev_index - 1 :])
        self.commit_to(min(committed, last_index))
        return last_index

    def append(self, entries: tuple[RaftEntry, ...]) -> int:
        """Append entries without a consistency check and return the last index."""
        if entries:
            if entries[0].index - 1 < self.committed:
                raise AssertionError(f"entry {entries[0].index} would replace a committed one")
            self.unstable.append(entries)
        return self.last_index

    def _find_conflict(self, entries: tuple[RaftEntry, ...]) -> int:
        """Return the index of the first entry that is missing or has a different term, or 0 if all match."""
        for entry in entries:
            if not self.matches(entry.term, entry.index):
                if self.logger and entry.index <= self.last_index:
                    self.logger(
                        "INFO",
                        f"found conflict at index {entry.index} [existing term: "
                        f"{self.term_or_zero(entry.index)}, conflicting term: {entry.term}]",
                    )
                return entry.index
        return 0

    def find_conflict_by_term(self, index: int, term: int) -> tuple[int, int]:
        """Return the last (index, term) up to `index` that could match a log with `term` at that index.

        Terms never decrease along a log, so entries with a higher term cannot match (Raft thesis 5.3).
        """
        while index > 0:
            try:
                our_term = self.term(index)
            except CompactedError, EntryUnavailableError:
                return index, 0
            if our_term <= term:
                return index, our_term
            index -= 1
        return 0, 0

    def restore(self, snapshot: RaftSnapshot) -> None:
        if self.logger:
            self.logger(
                "INFO",
                f"log [{self}] starts to restore snapshot [index: {snapshot.index}, term: {snapshot.term}]",
            )
        self.committed = snapshot.index
        self.unstable.restore(snapshot)

    # --- committing and applying

    def commit_to(self, index: int) -> None:
        if self.committed < index:
            if self.last_index < index:
                raise AssertionError(f"commit index {index} is beyond the log's end {self.last_index}")
            self.committed = index

    def try_commit(self, term: int, index: int) -> bool:
        """Commit up to `index` if that entry is from `term`, and return whether it did (Raft paper 5.4.2)."""
        if term and index > self.committed and self.matches(term, index):
            self.commit_to(index)
            return True
        return False

    def _get_apply_bound(self, unstable: bool) -> int:
        return self.committed if unstable else min(self.committed, self.unstable.offset - 1)

    def next_committed(self, unstable: bool) -> tuple[RaftEntry, ...]:
        """Return the next entries to apply. Unpersisted entries are included only if `unstable` is true."""
        if not self.has_committed(unstable):
            return ()
        budget_bytes = self.limit - self._applying_size
        if budget_bytes <= 0:
            raise AssertionError(f"the apply limit is reached: {self._applying_size} of {self.limit} bytes")
        return self.slice(self.applying + 1, self._get_apply_bound(unstable) + 1, budget_bytes)

    def has_committed(self, unstable: bool) -> bool:
        if self._paused or self.unstable.snapshot is not None:
            return False
        return self.applying < self._get_apply_bound(unstable)

    def accept_applying(self, index: int, size: int, unstable: bool) -> None:
        """Mark entries up to `index` as being applied, and pause further ones if the limit is reached."""
        self.applying = index
        self._applying_size += size
        self._paused = self._applying_size >= self.limit or index < self._get_apply_bound(unstable)

    def applied_to(self, index: int, size: int) -> None:
        if not self.applied <= index <= self.committed:
            raise AssertionError(f"applied {index} is not in [{self.applied}, {self.committed}]")
        self.applied = index
        self.applying = max(self.applying, index)
        self._applying_size = max(0, self._applying_size - size)
        self._paused = self._applying_size >= self.limit

    # --- reading

    def snapshot(self) -> RaftSnapshot:
        return self.unstable.snapshot or self.storage.snapshot()

    def entries_from(self, index: int, limit: int) -> tuple[RaftEntry, ...]:
        """Return the entries from `index` onwards, up to `limit` bytes. Raises CompactedError."""
        last_index = self.last_index
        return () if index > last_index else self.slice(index, last_index + 1, limit)

    def slice(self, low: int, high: int, limit: int = INFINITE_BYTES) -> tuple[RaftEntry, ...]:
        """Return the entries in [low, high), up to `limit` bytes. Raises CompactedError."""
        if low < self.first_index:
            raise CompactedError
        if high > self.last_index + 1:
            raise AssertionError(f"slice [{low},{high}) is out of [{self.first_index},{self.last_index}]")
        if low >= high:
            return ()
        offset = self.unstable.offset
        if low >= offset:
            return limit_size(self.unstable.slice(low, high), limit)
        stable_end = min(high, offset)
        stable_entries = self.storage.entries(low, stable_end, limit)
        if high <= offset or len(stable_entries) < stable_end - low:
            return stable_entries
        size = count_encoded_bytes(stable_entries) if limit < INFINITE_BYTES else 0
        if size >= limit:
            return stable_entries
        unstable_entries = limit_size(self.unstable.slice(offset, high), limit - size)
        if len(unstable_entries) == 1 and limit < INFINITE_BYTES and size + unstable_entries[0].size > limit:
            return stable_entries
        return stable_entries + unstable_entries
