"""What the operator wrote or stated about an episode."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any


def check_timestamps(*timestamps: str | None) -> None:
    """Raise `ValueError` for a time that is not in RFC 3339, which only a hand-edited file can contain."""
    for timestamp in filter(None, timestamps):
        datetime.fromisoformat(timestamp)


@dataclass(frozen=True)
class ReportDetails:
    """The parts of a post-mortem that only the team knows. `impact` is the effect on customers."""

    title: str = ""
    owner: str = ""
    trigger: str = ""
    resolution: str = ""
    impact: str = ""


@dataclass(frozen=True)
class TimelineEvent:
    """An entry that the operator added to the timeline or removed from it. `at` is in RFC 3339."""

    at: str
    text: str

    def __post_init__(self) -> None:
        check_timestamps(self.at)


@dataclass(frozen=True)
class ChosenEvent:
    """Selects an entry for the short timeline by its time (RFC 3339), by words from its text, or by both."""

    at: str | None = None
    text: str = ""

    def __post_init__(self) -> None:
        check_timestamps(self.at)


@dataclass(frozen=True)
class WriteUp:
    """The author's choices for the two pages of the report.

    Attributes
    ----------
    owners
        The owner of an action, by its text.
    timeline
        The entries of the short timeline. Without any, meshlab chooses them.
    detected, responded
        When the team learned of the incident and when someone began to work on it, in RFC 3339.
    """

    lessons: tuple[str, ...] = ()
    owners: Mapping[str, str] = field(default_factory=dict, hash=False)
    timeline: tuple[ChosenEvent, ...] = ()
    detected: str | None = None
    responded: str | None = None

    def __post_init__(self) -> None:
        check_timestamps(self.detected, self.responded)


@dataclass(frozen=True)
class Written(WriteUp, ReportDetails):
    """The edits that concern only the report. See `EpisodeEdits`."""

    added_events: tuple[TimelineEvent, ...] = ()
    removed_events: tuple[TimelineEvent, ...] = ()
    removed_actions: tuple[str, ...] = ()
    first_actions: tuple[str, ...] = ()


@dataclass(frozen=True)
class StatedFacts:
    """The parts of a statement that the impact and the replay need. See `EpisodeEdits`."""

    faults: tuple[Mapping[str, Any], ...]
    has_cause: bool
    leaders: Mapping[str, str]
    requests: Mapping[str, Mapping[str, Any]]
    request_lines: Mapping[str, tuple[str, int]]
    utc_offset: str
    timezone: str
