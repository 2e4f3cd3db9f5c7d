"""The interface for extracting clock constraints from log records.

A constraint limits how far two machines' clocks can differ. For example, a Raft vote cannot precede its request.
"""

from abc import ABC, abstractmethod
from typing import ClassVar

from meshlab.incident.clocks.observations import ClockObservations, ClockReading
from meshlab.incident.parse.parsers.interface import LogRecord


class ConstraintExtractor(ABC):
    """Extract one type of clock constraint. Each incident gets its own instance, which may keep state."""

    kinds: ClassVar[tuple[str, ...]] = ()
    """The record kinds to receive."""
    program: ClassVar[str] = ""
    text_pattern = ""
    """Also receive unclassified records of `program` that match this pattern, which must suit both RE2 and `re`.

    Their text may be the raw line, with no parsed fields.
    """
    accepts_undated: ClassVar[bool] = False
    """Whether to also receive records without a timestamp."""

    @abstractmethod
    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        """Add a record's constraints to `observations`. For an undated record, `reading` only identifies the clock."""
