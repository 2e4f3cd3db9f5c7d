"""Whether a chain survives the losses of one level. A finding has no status of its own: its rows decide."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.simulate.verdict.row import LossRow, Status

if TYPE_CHECKING:
    from meshlab.simulate.verdict.losses import Level


def combine_statuses(statuses: Iterable[Status]) -> Status:
    """Return the worst status. Nothing proves a claim without any, so that is unknown."""
    worst = None
    for status in statuses:
        if status is Status.FAILS:
            return status
        if worst is not Status.UNKNOWN:
            worst = status
    return worst or Status.UNKNOWN


@dataclass(frozen=True, eq=False)
class Finding:
    """The claim that `service` meets its objectives after no loss, and after each loss up to `level`.

    Attributes
    ----------
    rows
        The rows of those losses, that of no loss first. There are none if the spec does not place the replicas.
    unknown_input
        What the spec lacks to list all those losses, as a clause; empty if it lacks nothing.
    """

    service: str
    level: Level
    rows: Sequence[LossRow]
    unknown_input: str = ""

    @cached_property
    def status(self) -> Status:
        status = combine_statuses(row.status for row in self.rows)
        return Status.UNKNOWN if status is Status.HOLDS and self.unknown_input else status

    @property
    def holds(self) -> bool:
        return self.status is Status.HOLDS

    @cached_property
    def deciding_row(self) -> LossRow | None:
        """The row to report: the worst of the smallest losses that fail, or else the worst of all."""
        failing = next((row for row in self.rows if row.status is Status.FAILS), None)
        rows = [row for row in self.rows if failing is None or row.loss.level == failing.loss.level]
        return max(rows, key=lambda row: row.impact_rank, default=None)
