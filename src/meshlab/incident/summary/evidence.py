"""What the evidence shows, whichever episode is selected: files, clocks, the state at capture and chain replicas."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from meshlab.incident.serialization import OPTIONAL
from meshlab.model.chains.states import StateInterval


@dataclass(frozen=True)
class ReadFile:
    """A file with its numbers of lines: all, parsed (`rows`), blank and unparsed."""

    path: str
    formats: tuple[str, ...]
    lines: int
    rows: int
    blank: int
    not_understood: int
    parser_errors: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True)
class UnreadFile:
    path: str
    why: str


@dataclass(frozen=True)
class ClockStep:
    at: str | None
    by_s: tuple[float | None, ...]


@dataclass(frozen=True)
class Clock:
    """See `ClockCorrections.summarize`. `offset_s` and the size of a step are pairs of bounds."""

    clock: str
    offset_s: tuple[float | None, ...]
    steps: tuple[ClockStep, ...]
    how: str
    why: str = ""


@dataclass(frozen=True)
class RaftMembers:
    group: str
    voters: tuple[str, ...]
    learners: tuple[str, ...]
    led_last: str
    proof: tuple[str, ...]


@dataclass(frozen=True)
class SealStatus:
    server: str
    sealed: bool
    since: str | None
    proof: tuple[str, ...]


@dataclass(frozen=True)
class CheckResult:
    kind: str
    name: str
    node: str
    healthy: bool | None
    status: str
    since: str | None
    proof: tuple[str, ...]
    namespace: str = ""


@dataclass(frozen=True)
class CheckCoverage:
    complete: bool = False
    summary: str = ""
    covered: tuple[str, ...] = ()
    not_covered: tuple[str, ...] = ()
    gaps: tuple[str, ...] = ()


@dataclass(frozen=True)
class CapturedState:
    """The state of the cluster when the evidence was collected."""

    at: str | None = None
    summary: str = ""
    healthy: bool | None = None
    checks: tuple[CheckResult, ...] = ()
    coverage: CheckCoverage = CheckCoverage()


@dataclass(frozen=True)
class FirstError:
    at: str
    place: str


@dataclass(frozen=True)
class FailingObject:
    """An object that fails at capture. A root cause has no `caused_by`, and only a broken reference a `title`."""

    object: str
    kind: str
    namespace: str
    name: str
    node: str
    status: str
    fault: str
    explanation: str
    proof: tuple[str, ...]
    caused_by: str | None = None
    title: str = field(default="", metadata=OPTIONAL)
    first_error: FirstError | None = field(default=None, metadata=OPTIONAL)


@dataclass(frozen=True)
class DigestLine:
    place: str
    raw: str
    count: int
    is_last: bool


@dataclass(frozen=True)
class LogDigest:
    """The most repeated message, the last error and the last line of a failing program."""

    name: str
    is_replica: bool
    lines: tuple[DigestLine, ...]


@dataclass(frozen=True)
class ServiceSize:
    name: str
    replicas: int
    needed: int


@dataclass(frozen=True)
class Replica:
    """The states of a chain replica. `lag` has pairs of a time and a lag, and `step_s` is the scrape interval."""

    workload: str
    replica: str
    block_s: float
    intervals: tuple[StateInterval, ...]
    service: str = ""
    service_spec: ServiceSize | None = None
    machine: str = ""
    role: str = ""
    files: tuple[str, ...] = ()
    step_s: float = 0.0
    lag: tuple[tuple[float, ...], ...] = ()


@dataclass(frozen=True)
class ClientFailure:
    """A period in which a program's requests to a service kept failing. `select_client_failures` sets `ongoing`."""

    service: str
    program: str
    component: str
    start: str
    end: str
    duration_s: float
    errors: int
    proof: tuple[str, ...]
    ongoing: bool | None = field(default=None, metadata=OPTIONAL)


@dataclass(frozen=True)
class MonitoredPeriod:
    """A period, in Unix seconds, in which metrics or alerts show a service in one state."""

    service: str
    source: str
    state: str
    start: float = field(metadata={"key": "start"})
    end: float = field(metadata={"key": "end"})
    resolution_s: float
    has_ended: bool
    proof: tuple[str, ...]


@dataclass(frozen=True)
class ScrapedPeriod:
    """A period, in Unix seconds, in which a pod answered its scrapes."""

    pod: str
    start: float = field(metadata={"key": "start"})
    end: float = field(metadata={"key": "end"})
    proof: tuple[str, ...]


@dataclass(frozen=True)
class TimelineEntry:
    """An entry that is no finding. `kind` is ``alert``, ``resolved`` or ``note``."""

    at: str | None
    kind: str
    text: str
    proof: tuple[str, ...]
