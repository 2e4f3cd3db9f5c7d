"""What a witness offers: it looks at what was said, and notes by what two clocks can be held against each other."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import ClassVar

from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord


class Witness(ABC):
    """Knows one way in which logs tell of time. There is one for each incident: it may remember what it saw."""

    kinds: ClassVar[tuple[str, ...]] = ()
    """The kinds of things that it looks at."""
    program: ClassVar[str] = ""
    words = ""
    """It also looks at what `program` says that has no kind, where this pattern (of RE2 and `re` alike) is found in
    it. The text may be the whole line as it stands in its file, without fields."""
    undated: ClassVar[bool] = False
    """Whether it also looks at what has no stamp; then only the clock of `at` counts."""

    @abstractmethod
    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        """Notes what a line tells. `at` is its stamp; of what has none, only whose clock it is about."""
