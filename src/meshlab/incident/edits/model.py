"""The data of the operator's edits. It names causes and episodes by content, since a reanalysis renumbers them."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any

from meshlab.base.masking.text import mask_text
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.messages.suggestions import suggest_names
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.impact.selectors import StatedSeries
from meshlab.incident.summary.causes import Cause
from meshlab.incident.summary.written import ReportDetails, TimelineEvent, WriteUp, check_timestamps
from meshlab.model import InputError

MAX_TEXT_LENGTH, MAX_PARAGRAPH_LENGTH = 500, 2_000
NO_FAULT = "nothing"
"""The fault id that marks a false alarm."""
UNCLASSIFIED = "unknown"
"""The fault id of a cause that is not in the catalogue."""


@dataclass(frozen=True)
class KnownCause:
    """A confirmed fault: its catalogue id and the components that it affected."""

    kind: str
    components: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.kind}={'+'.join(self.components)}" if self.components else self.kind


def parse_known_cause(text: str, argument: str = "--cause") -> KnownCause:
    """Parse ``machine-lost=master-1``, ``mesh-pair-down=master-1+worker-2`` or ``nothing``.

    Raises
    ------
    InputError
        The fault is not in the catalogue.
    """
    kind, _, components = text.partition("=")
    if kind != NO_FAULT and kind not in FAULTS:
        suggestions = suggest_names(kind, [*FAULTS, NO_FAULT])
        hint = f"did you mean {suggestions[0]!r}?" if suggestions else "docs/faults.md lists the faults"
        raise InputError.single(argument, f"there is no fault {kind[:60]!r}", hint)
    return KnownCause(kind, tuple(filter(None, components.split("+"))))


def clean_text(text: str, argument: str, max_length: int = MAX_TEXT_LENGTH) -> str:
    """Return the operator's words on one line, with secrets masked."""
    if not isinstance(text, str) or not text.strip():
        raise InputError.single(argument, "expected text that is not empty")
    line = " ".join(sanitize_text(mask_text(text)).split())
    if len(line) > max_length:
        message = f"has {len(line):,} characters; the limit is {max_length}"
        raise InputError.single(argument, message, "state it in a sentence or two")
    return line


@dataclass(frozen=True)
class CitedLine:
    """A line of evidence with its masked text, by which it is found again if the logs are replaced.

    `line` is None if the current evidence no longer contains the text. `at` is its time in RFC 3339, and
    `message` is the parsed message, without the timestamp and other prefixes.
    """

    file: str
    line: int | None
    text: str
    at: str | None = None
    message: str = ""

    def __post_init__(self) -> None:
        check_timestamps(self.at)

    @property
    def location(self) -> str:
        return self.file if self.line is None else f"{self.file}:{self.line}"


@dataclass(frozen=True)
class StatedCause:
    """A cause that the operator confirmed or rejected.

    Attributes
    ----------
    name, fault, components
        As in the ranking or the catalogue. `name` is empty for a cause that is only written.
    text
        The operator's wording, which replaces `name` in the diagnosis.
    evidence
        The lines that the operator chose if `is_evidence_chosen`, and otherwise those that the ranking cited.
    is_fault_assumed
        Whether meshlab, and not the operator, linked the words to `fault`.
    """

    name: str = ""
    fault: str = UNCLASSIFIED
    components: tuple[str, ...] = ()
    text: str = ""
    evidence: tuple[CitedLine, ...] = ()
    is_evidence_chosen: bool = False
    is_fault_assumed: bool = False

    @property
    def title(self) -> str:
        return self.text or self.name

    def matches(self, cause: Cause) -> bool:
        """Return whether a ranked cause is this one, even if a later release words it differently."""
        if cause.name == self.name:
            return True
        if self.fault == UNCLASSIFIED or self.fault != cause.fault:
            return False
        return set(self.components) <= set(cause.components)


@dataclass(frozen=True)
class EpisodeEdits:
    """The edits of one episode, or of a whole recording.

    Attributes
    ----------
    start, end, components
        The period (RFC 3339) and components of the episode when it was edited.
    evidence_digest
        Identifies the files that had been analysed.
    actions
        Follow-up actions in the operator's words.
    removed_actions, first_actions
        The texts of the recommendations to leave out, and of the actions to list first.
    is_stated
        Whether these edits are the incident's statement. The operator then chose the period, which can span episodes.
    faults, leaders
        The stated faults in the scenario syntax, with ``at`` in RFC 3339, and the Raft leaders before them.
    fault_lines
        The file and line of each fault, for error messages.
    requests, request_lines
        The series that show what the users of each service saw, and the file and line that name them.
    file_zones
        The time zone of each file of the evidence that the statement lists, by the name that it uses.
    timezone
        The team's zone as the statement names it, such as ``Europe/Berlin``; empty if it names none.
    """

    start: str | None = None
    end: str | None = None
    components: tuple[str, ...] = ()
    evidence_digest: str = ""
    confirmed: tuple[StatedCause, ...] = ()
    rejected: tuple[StatedCause, ...] = ()
    actions: tuple[str, ...] = ()
    details: ReportDetails = ReportDetails()
    added_events: tuple[TimelineEvent, ...] = ()
    removed_events: tuple[TimelineEvent, ...] = ()
    removed_actions: tuple[str, ...] = ()
    first_actions: tuple[str, ...] = ()
    is_stated: bool = False
    faults: tuple[Mapping[str, Any], ...] = field(default=(), hash=False)
    leaders: Mapping[str, str] = field(default_factory=dict, hash=False)
    fault_lines: tuple[tuple[str, int], ...] = field(default=(), compare=False)
    requests: Mapping[str, StatedSeries] = field(default_factory=dict, hash=False)
    request_lines: Mapping[str, tuple[str, int]] = field(default_factory=dict, compare=False)
    file_zones: Mapping[str, str] = field(default_factory=dict, hash=False)
    timezone: str = ""
    write_up: WriteUp = field(default_factory=WriteUp)

    def __post_init__(self) -> None:
        check_timestamps(self.start, self.end)

    def describe(self) -> str:
        """Return the edits in one line."""
        parts = [f"period: {self.start} to {self.end}"] if self.is_stated else []
        parts += [f"confirmed: {cause.title}" for cause in self.confirmed]
        parts += [f"rejected: {cause.title}" for cause in self.rejected]
        parts += [f"action: {action}" for action in self.actions]
        parts += [f"{name}: {text}" for name, text in asdict(self.details).items() if text]
        parts += [f"event: {event.text}" for event in self.added_events]
        parts += [f"removed event: {event.text}" for event in self.removed_events]
        parts += [f"removed action: {text}" for text in self.removed_actions]
        parts += [f"first action: {text}" for text in self.first_actions]
        parts += [f"lesson: {text}" for text in self.write_up.lessons]
        parts += [f"chosen event: {event.text or event.at}" for event in self.write_up.timeline]
        times = {"detected": self.write_up.detected, "responded": self.write_up.responded}
        parts += [f"{name}: {time}" for name, time in times.items() if time]
        return "; ".join(parts)


Edits = tuple[EpisodeEdits, ...]
"""All edits of an incident, the most recently changed episode last."""
