"""The summary of an incident and its episodes. It is stored as ``gathered.json``, and printed with ``--json``."""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields

from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.graph.alerts import Alert
from meshlab.incident.serialization import OPTIONAL
from meshlab.incident.summary.causes import Cause, Change, Line, Ranking, RejectedCause
from meshlab.incident.summary.evidence import (
    CapturedState,
    ClientFailure,
    Clock,
    FailingObject,
    LogDigest,
    MonitoredPeriod,
    RaftMembers,
    ReadFile,
    Replica,
    ScrapedPeriod,
    SealStatus,
    TimelineEntry,
    UnreadFile,
)
from meshlab.incident.summary.written import StatedFacts, Written
from meshlab.model.chains.states import StateInterval


@dataclass(frozen=True)
class UnclassifiedError:
    """A run of similar messages that no rule explains. `reason` says why it is unusual."""

    severity: str
    count: int
    at: str | None
    component: str
    text: str
    proof: tuple[str, ...]
    last: str | None = None
    template: str = ""
    reason: str = "background"
    raw: str = ""


@dataclass(frozen=True)
class EpisodeSummary(Ranking):
    """A period of related findings, with its ranking.

    Attributes
    ----------
    occurrences, count
        The start and end of each time that it occurred, and their number.
    failing
        Whether it is the episode of the objects that fail at capture.
    truncated
        The logs that have lost its beginning.
    findings
        Indexes into `Summary.findings`.
    unexplained_lines
        The decisive errors and shifted series that no rule explains.
    automatic, is_added
        The episode before the operator's edits, and whether they added it where the analysis found none.
    """

    start: str | None = None
    end: str | None = None
    occurrences: tuple[tuple[str | None, ...], ...] = ()
    count: int = 1
    failing: bool = False
    resolved: bool | None = None
    resolution: str = ""
    title: str = ""
    severity: float = 0.0
    notable: bool = True
    components: tuple[str, ...] = ()
    truncated: tuple[str, ...] = ()
    findings: tuple[int, ...] = ()
    unexplained_lines: tuple[Line, ...] = ()
    changes: tuple[Change, ...] = ()
    anomalies: tuple[UnclassifiedError, ...] = ()
    rejected: tuple[RejectedCause, ...] = ()
    written: Written = field(default=Written(), metadata=OPTIONAL)
    statement: StatedFacts | None = field(default=None, metadata=OPTIONAL)
    automatic: EpisodeSummary | None = field(default=None, metadata=OPTIONAL)
    is_added: bool = field(default=False, metadata=OPTIONAL)

    @property
    def ranking(self) -> Ranking:
        return Ranking(**{one.name: getattr(self, one.name) for one in fields(Ranking)})


@dataclass(frozen=True)
class BackgroundFinding:
    finding: int
    reason: str


@dataclass(frozen=True)
class FocusState:
    name: str
    summary: str


@dataclass(frozen=True, kw_only=True)
class Summary:
    """The evidence of an incident and its diagnosis. The fields without a default are in every stored one.

    Attributes
    ----------
    not_understood, heard, silent
        The numbers of each file's unparsed lines, the period that each component's logs cover, and the machines
        without logs.
    cut, about, alert
        Whether a period, an object or an alert limits the diagnosis.
    watched
        The file of a recording's probes.
    episode
        The index of the selected episode, which `headline`, `ranking`, `unexplained` and `recent_errors` describe.
    users_saw, failing_requests
        The measured failures: as the opening of the headline, and by service.
    automatic_ranking, unapplied_edits
        The ranking before the operator's edits, and the edits that match no episode.
    """

    format: str
    name: str = ""
    files: tuple[ReadFile, ...]
    unread: tuple[UnreadFile, ...]
    not_understood: Mapping[str, tuple[int, ...]]
    clocks: tuple[Clock, ...]
    contradictions: tuple[str, ...] = ()
    clock_warnings: tuple[str, ...] = ()
    components: tuple[str, ...] = ()
    start: str | None = None
    end: str | None = None
    logs_from: str | None = None
    heard: Mapping[str, tuple[str | None, ...]]
    silent: tuple[str, ...]
    cut: bool = field(default=False, metadata=OPTIONAL)
    about: FocusState | None = field(default=None, metadata=OPTIONAL)
    alert: Alert | None = field(default=None, metadata=OPTIONAL)
    watched: str | None = field(default=None, metadata=OPTIONAL)
    observer_notes: tuple[str, ...] = ()

    findings: tuple[IncidentFinding, ...]
    background: tuple[BackgroundFinding, ...] = ()
    active_errors: tuple[UnclassifiedError, ...] = ()
    other_errors: tuple[UnclassifiedError, ...] = ()
    members: tuple[RaftMembers, ...]
    seals: tuple[SealStatus, ...]
    replicas: tuple[Replica, ...] = ()
    ongoing: bool | None = None
    capture: CapturedState = CapturedState()
    failing: tuple[FailingObject, ...] = ()
    broken_references: tuple[FailingObject, ...] = ()
    failing_logs: tuple[LogDigest, ...] = ()
    history: tuple[Change, ...] = ()
    history_notes: tuple[str, ...] = ()
    has_baseline: bool = False
    client_failures: tuple[ClientFailure, ...] = ()
    monitored_states: tuple[MonitoredPeriod, ...] = ()
    scraped_pods: tuple[ScrapedPeriod, ...] = ()
    timeline_entries: tuple[TimelineEntry, ...] = ()
    users_saw: str = ""
    failing_requests: Mapping[str, str] = field(default_factory=dict)

    episodes: tuple[EpisodeSummary, ...] = ()
    episode: int | None = None
    headline: str = ""
    ranking: Ranking
    unexplained: tuple[UnclassifiedError, ...] = ()
    recent_errors: tuple[UnclassifiedError, ...] = ()
    automatic_ranking: Ranking | None = field(default=None, metadata=OPTIONAL)
    unapplied_edits: tuple[str, ...] = ()

    @property
    def selected(self) -> EpisodeSummary:
        """The selected episode, or an empty one if there is none."""
        return EpisodeSummary() if self.episode is None else self.episodes[self.episode]

    @property
    def first_cause(self) -> Cause | None:
        return next(iter(self.ranking.causes), None)

    @property
    def intervals(self) -> list[StateInterval]:
        """The states of all chain replicas."""
        return [interval for replica in self.replicas for interval in replica.intervals]

    @property
    def fruitless_files(self) -> list[str]:
        """The files that have text, but no line in a known format and none that a finding cites."""
        cited = {place.rpartition(":")[0] for finding in self.findings for place in finding.proof}
        unparsed = (file.path for file in self.files if file.not_understood and not file.rows)
        return [path for path in unparsed if path not in cited]
