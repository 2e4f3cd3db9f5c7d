"""The verdict on a replay, as the report prints it."""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.base.reporting.blocks import Statement


@dataclass(frozen=True)
class ReplayCheck:
    """Whether simulating the cause reproduces what was observed.

    `reproduces` is None if nothing was simulated or nothing could be compared. `details` are the differences,
    or else what was predicted or why nothing was.
    """

    reproduces: bool | None
    details: tuple[Statement, ...]

    @property
    def verdict(self) -> str:
        return {
            True: "The replay reproduces the observed symptoms.",
            False: "The replay does not reproduce the observed symptoms, so the cause or the model is incomplete.",
            None: "",
        }[self.reproduces]

    def describe(self) -> str:
        """Return the verdict and its details as plain text."""
        return " ".join([self.verdict, *(statement.text for statement in self.details)]).strip()

    def list_citations(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(location for statement in self.details for location in statement.evidence))
