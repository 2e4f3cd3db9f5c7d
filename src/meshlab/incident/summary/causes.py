"""The ranked causes of an episode, with their lines, triggers and advice."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from meshlab.incident.serialization import OPTIONAL


@dataclass(frozen=True)
class Line:
    """A cited line: its message as `text`, and the original as `raw`. Only the operator's choices have `at`."""

    file: str
    line: int | None
    text: str
    raw: str = field(default="", metadata=OPTIONAL)
    at: str | None = field(default=None, metadata=OPTIONAL)

    @property
    def location(self) -> str:
        """The ``file:line``, or only the file if the line is unknown."""
        return f"{self.file}:{self.line}" if self.line else self.file


@dataclass(frozen=True)
class Change:
    """A change to the cluster. One that was only logged has a `component` in place of an action and an object."""

    at: str | None
    text: str
    proof: tuple[str, ...]
    component: str = field(default="", metadata=OPTIONAL)
    action: str = ""
    object: str = ""
    differences: tuple[Mapping[str, str], ...] = ()
    undo: str = ""
    undo_note: str = ""


@dataclass(frozen=True)
class ChainLink:
    kind: str
    components: tuple[str, ...]
    caused_by: str | None = None


@dataclass(frozen=True)
class Cause:
    """A candidate cause.

    Attributes
    ----------
    role
        ``symptom`` if it only shows that something failed.
    quote, supporting, against
        The decisive line, the lines for it, and those that it does not explain.
    findings
        Indexes into `Summary.findings`.
    chain
        The fault and its effects. It is empty in the rows for an unknown cause and for no fault.
    alike
        The causes that tie with it.
    object, objects, consequences, clients
        If it fails at capture: the lowest failing object, all like it, and what fails as a result.
    time_of_day
        When it began, if its log has no dates.
    automatic_name, evidence_chosen
        If the operator confirmed it: its name in the ranking, and whether they chose its lines.
    """

    name: str
    kind: str
    probability: float = 0.0
    fault: str = ""
    role: str = ""
    components: tuple[str, ...] = ()
    confidence: str = ""
    confidence_evidence: tuple[str, ...] = ()
    resolved: bool | None = None
    at: str | None = None
    text: str = ""
    quote: Line | None = None
    supporting: tuple[Line, ...] = ()
    against: tuple[Line, ...] = ()
    findings: tuple[int, ...] = ()
    chain: tuple[ChainLink, ...] = ()
    alike: tuple[str, ...] = ()
    trigger: Change | None = None
    object: str | None = field(default=None, metadata=OPTIONAL)
    objects: tuple[str, ...] = ()
    consequences: tuple[str, ...] = ()
    clients: tuple[str, ...] = ()
    time_of_day: str | None = field(default=None, metadata=OPTIONAL)
    automatic_name: str | None = None
    evidence_chosen: bool = False

    @property
    def lines(self) -> list[Line]:
        """The decisive line, and then the supporting ones."""
        return [line for line in (self.quote, *self.supporting) if line]


@dataclass(frozen=True)
class RejectedCause:
    name: str
    fault: str
    findings: tuple[int, ...]


@dataclass(frozen=True)
class CauseAdvice:
    """What to do about a cause. `confirm` is the command that must precede a destructive step."""

    do: str
    why: str = ""
    never: str = ""
    destructive: bool = False
    confirm: str = ""
    commands: tuple[str, ...] = ()
    author: str = field(default="", metadata=OPTIONAL)


@dataclass(frozen=True)
class DecidingCheck:
    between: tuple[str, ...]
    command: str


@dataclass(frozen=True)
class Ranking:
    """The causes, and the weights of an unknown cause and of no fault. It is `quiet` if no fault was seen."""

    causes: tuple[Cause, ...] = ()
    none_of_these: float = 1.0
    nothing_failed: float = 0.0
    decide_by: tuple[DecidingCheck, ...] = ()
    advice: tuple[CauseAdvice, ...] = ()
    quiet: bool = False
