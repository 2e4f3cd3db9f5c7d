"""Record which kinds of object a cluster snapshot could read.

This distinguishes an object that does not exist from one that was not read, for example because access was denied.
"""

from dataclasses import dataclass
from enum import StrEnum

from meshlab.importers.snapshot.kinds import get_reporting_system


class Outcome(StrEnum):
    """The result of a read."""

    READ = "read"
    NOT_SERVED = "not-served"
    """The cluster has no such API, so it has no such objects."""
    DENIED = "denied"
    FAILED = "failed"
    """The request failed or timed out, or the file is damaged."""
    ABSENT = "absent"
    """The files do not contain this kind, or no connection to the system that reports it is configured."""


@dataclass(frozen=True)
class Coverage:
    """The result of one attempt to list a kind of object.

    Attributes
    ----------
    scope
        The namespace, machine or region that was read; empty for the whole cluster.
    at
        Unix time of the read; None if the source does not record it.
    source
        The system or file.
    detail
        Why the read failed, or what was assumed about it.
    """

    kind: str
    outcome: Outcome = Outcome.READ
    scope: str = ""
    at: float | None = None
    source: str = ""
    detail: str = ""

    @property
    def system(self) -> str:
        """The system that reports this kind."""
        return get_reporting_system(self.kind)

    @property
    def complete(self) -> bool:
        """Whether an object without a record in this scope is known not to exist."""
        return self.outcome in (Outcome.READ, Outcome.NOT_SERVED)
