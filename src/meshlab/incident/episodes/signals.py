"""Decide for each finding and each unusual error whether it has recovered, and whether it is background."""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from statistics import median

from meshlab.base.units import humanize_duration
from meshlab.importers.snapshot import Record
from meshlab.incident.catalogue.interface import FaultDefinition
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.capture import StatusCheck
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    TimeBounds,
    get_fault_definition,
    get_float,
)
from meshlab.incident.episodes.baseline import CHRONIC_BURSTS, CHRONIC_S, GAP_S, Baseline, Burst
from meshlab.incident.graph.logs import ERROR_LEVELS
from meshlab.incident.graph.objects import CONTROL_PLANE_PODS
from meshlab.incident.graph.repeats import MAX_PAUSE_S
from meshlab.incident.graph.subjects import Subjects
from meshlab.incident.parse.shifts import Shift

RETRY_S = 120.0
"""Kubernetes and Talos components retry a failing operation, and log it again, well within this time."""
SUSTAINED_LINES = 5
"""An error is sustained if it has this many lines over at least half of `RETRY_S`."""
MIN_RECURRENCES = 3
"""A fault that occurs this often is reported as one episode with a count."""
_EXITED_LOG_SUFFIX = "-exited.log"
"""How a Talos support bundle marks the log of a container that is not running."""
_CONTROL_PLANE = ("etcd", "kube-apiserver", "kubelet")
NODE_PROGRAMS = ("talos", "kernel", "kubelet", "containerd", "cri", "machined", "kubernetes", "etcd")


@dataclass(frozen=True, eq=False)
class Signal:
    """A finding or a burst of unclassified errors, with its period (Unix seconds; NaN if unknown) and status.

    Parameters
    ----------
    node, service
        The node that logged its decisive line, and the Talos service that the line refers to.
    resolved, resolution
        Whether it had ended at capture (None if unknown), and the reason.
    background
        Why it does not open an episode: boot, chronic, undated or before the recording. Empty if it does.
    check
        The status check of the object that it is about, else of the one that logged it.
    confirmed
        Whether a failing status check at capture shows it.
    probed
        Whether the probes of a recording show it.
    refuted
        Whether `check` passed well after its last line.
    outdated
        Whether its node or pod has become Ready, finished or been deleted since. This also refutes it.
    source
        The object that wrote its line, or whose Event or status that is.
    failing
        Whether it is among the last messages of a pod or service that fails at capture.
    truncated
        Whether it begins at the start of its log, and so may have begun earlier.
    age_s
        For rows of an event table, which have no timestamps: the age of the most recent one.
    """

    start: float
    last: float
    file: str
    program: str
    component: str
    count: int
    finding: IncidentFinding | None = None
    burst: Burst | None = None
    node: str = ""
    service: str = ""
    resolved: bool | None = None
    resolution: str = ""
    background: str = ""
    confirmed: bool = False
    probed: bool = False
    failing: bool = False
    truncated: bool = False
    age_s: float = 0.0
    check: StatusCheck | None = None
    refuted: bool = False
    outdated: bool = False
    source: Record | None = None

    @property
    def places(self) -> tuple[str, ...]:
        """The ``file:line`` of the lines that it cites."""
        if self.burst:
            return (self.burst.place,)
        return self.finding.proof if self.finding else ()

    @property
    def dated(self) -> bool:
        return math.isfinite(self.start)

    @property
    def fault(self) -> FaultDefinition | None:
        return get_fault_definition(self.finding) if self.finding else None

    @property
    def shift(self) -> Shift | None:
        """Its strongest series, if it rests only on a comparison with the past."""
        return self.finding.shifts[0] if self.finding and self.finding.shifts else None

    @property
    def role(self) -> str:
        return self.fault.role if self.fault else "symptom" if self.finding else "unclassified"

    @property
    def lacks_rule(self) -> bool:
        """Whether it is only evidence: an unclassified error, or a series that changed but reached no known limit."""
        return self.burst is not None or (self.shift is not None and self.role != "cause")

    @property
    def serious(self) -> bool:
        """Whether it matters even when every status check passes."""
        if self.shift and self.role != "cause":
            return False
        if self.fault:
            return self.fault.role != "symptom" and self.fault.severity != "minor"
        return self.burst is not None and self.burst.fatal

    @property
    def sustained(self) -> bool:
        return self.count >= SUSTAINED_LINES and self.last - self.start >= RETRY_S / 2


def midpoint(moment: TimeBounds | None) -> float:
    """Return the middle of a moment's finite bounds, or NaN if it has none."""
    bounds = [bound for bound in moment or () if math.isfinite(bound)]
    return sum(bounds) / len(bounds) if bounds else math.nan


def signals(
    found: Sequence[IncidentFinding],
    bursts: Sequence[Burst],
    evidence: Evidence,
    subjects: Subjects,
    baseline: Baseline,
    until: float = math.inf,
) -> list[Signal]:
    """Return the classified signals of findings, and of the bursts that none of them cites.

    `until` is the time after which lines were left out of the findings.
    """
    history = _History(evidence, subjects, baseline)
    finding_signals = [
        history.build_signal(finding, until)
        for finding in found
        if finding.component != CHANGES_COMPONENT and (finding.state or get_fault_definition(finding))
    ]
    burst_signals = [_build_burst_signal(burst) for burst in bursts if _is_significant(burst)]
    occurrences = group_by(
        (signal for signal in finding_signals if signal.fault and signal.dated),
        lambda signal: (signal.fault, signal.component),
    )
    chronic = {signal for group in occurrences.values() for signal in _select_chronic(group)}
    classified = (
        history.classify(signal, signal in chronic) for signal in (*finding_signals, *burst_signals)
    )
    return _reopen_recurring(
        [signal for signal in classified if signal.burst is None or signal.burst.unusual], subjects.capture.at
    )


def _reopen_recurring(classified: Sequence[Signal], end: float) -> list[Signal]:
    """Leave a replica's repeated outages unresolved if the evidence ends before the next one is due."""
    outages = group_by(
        (one for one in classified if one.dated and one.finding and "replica_state" in one.finding.details),
        lambda one: one.finding and one.finding.details["replica"],
    )
    reopened: dict[Signal, Signal] = {}
    for repeats in (repeats for repeats in outages.values() if len(repeats) >= MIN_RECURRENCES):
        pause_s = median(later.start - earlier.last for earlier, later in pairwise(repeats))
        if repeats[-1].resolved and end - repeats[-1].last < pause_s <= GAP_S:
            reason = f"it recurred {len(repeats)} times, and the evidence ends before the next is due"
            reopened |= {one: replace(one, resolved=None, resolution=reason) for one in repeats}
    return [reopened.get(signal, signal) for signal in classified]


def _is_significant(burst: Burst) -> bool:
    """Return whether a burst has errors, or unusual warnings that are repeated or come from the kernel."""
    if burst.template.level != "warning":
        return True
    return burst.unusual and (burst.count >= SUSTAINED_LINES or burst.template.program == "kernel")


def _build_burst_signal(burst: Burst) -> Signal:
    template = burst.template
    return Signal(
        burst.start, burst.last, template.file, template.program, template.component, burst.count, burst=burst
    )


def _select_chronic(repeats: Sequence[Signal]) -> list[Signal]:
    """Return the ordinary occurrences of a fault that keeps coming back, leaving out much larger ones."""
    starts = [signal.start for signal in repeats]
    if len({start // GAP_S for start in starts}) < CHRONIC_BURSTS or max(starts) - min(starts) < CHRONIC_S:
        return []
    typical = sorted(signal.count for signal in repeats)[len(repeats) // 2]
    return [signal for signal in repeats if signal.count < 4 * typical]


class _History:
    """Boots, restarts and status checks, against which signals are classified."""

    def __init__(self, evidence: Evidence, subjects: Subjects, baseline: Baseline) -> None:
        capture = self._capture = subjects.capture
        self._subjects = subjects
        self._baseline = baseline
        self._rows = {match.row.evidence: match.row for match in evidence.signature_matches}
        self._rows |= {row.evidence: row for row in evidence.rows}
        self._failing = {location: check for check in capture.failing for location in check.proofs}
        self._status_files = {check.proof.rpartition(":")[0] for check in capture.checks}
        self._status_files |= {
            record.file for record in capture.snapshot.superseded if record.kind in ("Node", "Pod")
        }
        self._namespaces = {check.namespace for check in capture.checks if check.kind == "pod"} - {""}
        self._nodes = {check.node for check in capture.checks if check.node}
        self._nodes |= {alias for node in self._nodes for alias in evidence.machines.get(node, ())}
        self._ready = [row for row in evidence.rows if row.keys.get("ready") is True and row.dated]
        self._ready = [row for row in self._ready if not row.keys.get("capture")]
        self._boots = [
            (boot.component, boot.time, self._find_ready_time(boot.component, boot.time))
            for boot in evidence.select("booted")
            if boot.dated and not boot.keys.get("ready")
        ]
        # The kernel's first lines are often overwritten. A log that starts shortly before "ready" shows a boot too.
        self._boots += [
            (row.component, first, row.time)
            for row in self._ready
            if row.time - (first := baseline.span(row.source)[0]) < GAP_S
        ]
        self._starts = [
            row for row in evidence.select("started") if row.dated and row.actor in _CONTROL_PLANE
        ]

    def _find_ready_time(self, node: str, time: float) -> float:
        return next((row.time for row in self._ready if row.component == node and row.time >= time), math.nan)

    def build_signal(self, finding: IncidentFinding, until: float) -> Signal:
        location = finding.proof[0] if finding.proof else ""
        row = self._rows.get(location)
        file = location.rpartition(":")[0]
        start = midpoint(finding.start)
        start = start if math.isfinite(start) else self._baseline.locate(location)[1]
        ends = [end for end in (start, midpoint(finding.end), midpoint(finding.last)) if math.isfinite(end)]
        if ends and max(ends) + GAP_S > until:  # the end of the selected period is not a recovery
            ends.append(self._baseline.continues_until(location, max(ends)))
        return Signal(
            start,
            max(ends) if math.isfinite(start) else math.nan,
            file,
            row.actor if row else "",
            finding.component,
            max(finding.count, len(finding.proof), 1),
            finding,
            node=row.component if row else "",
            service=str(row.keys.get("service", "")) if row else "",
            truncated=start - self._baseline.span(file)[0] < RETRY_S,
            age_s=min((self._get_event_age(location) for location in finding.proof), default=0.0),
        )

    def _get_event_age(self, location: str) -> float:
        row = self._rows.get(location)
        return get_float(row, "age") if row and "reason" in row.keys and "object" in row.keys else 0.0

    def classify(self, signal: Signal, repeats: bool) -> Signal:
        if signal.shift:
            return self._classify_shift(signal, signal.shift)
        if signal.finding and "replica_state" in signal.finding.details:
            return self._classify_outage(signal, signal.finding)
        current_places = [place for place in signal.places if not self._is_outdated(place)]
        if current_places and signal.dated:
            start = min(self._subjects.find_relapse(place, signal.start) for place in current_places)
            signal = replace(signal, start=min(start, signal.last))
        if check := self._confirming(signal):
            reason = f"{check.label} is still failing at capture"
            return replace(signal, resolved=False, resolution=reason, confirmed=True, check=check)
        location = next(iter(current_places or signal.places), "")
        check = self._subjects.find_check(signal.component, signal.service or signal.program, location)
        is_later = not self._capture.checked_at - signal.last < RETRY_S
        outdated = bool(location and not current_places) or (
            check is not None and self._subjects.became_ready_after(check, signal.last)
        )
        signal = replace(
            signal,
            check=check,
            refuted=outdated or bool(check and check.healthy and is_later),
            outdated=outdated,
            source=self._subjects.find_object(location),
        )
        if check and not check.healthy and not outdated and self._is_among_last_lines(signal):
            reason = f"{check.label} is still failing at capture"
            return replace(signal, resolved=False, resolution=reason, failing=True)
        if not repeats and self._outlasts_readiness(signal):
            reason = "it is still being logged, and the pod's probes do not test it"
            return replace(signal, resolved=False, resolution=reason, refuted=False)
        chronic = repeats or self._is_routine(signal) or self._is_tolerated(signal)
        resolved, reason = self._decide_status(signal, chronic)
        signal = replace(signal, resolved=resolved, resolution=reason)
        if not signal.dated:
            return replace(signal, background="undated" if resolved else "")
        if resolved and self._is_during_startup(signal):
            return replace(signal, background="boot")
        # The occurrences of a serious fault are reported together as one episode.
        is_background = chronic and resolved and not (repeats and signal.serious)
        return replace(signal, background="chronic" if is_background else "")

    def _classify_outage(self, signal: Signal, finding: IncidentFinding) -> Signal:
        """Decide by the replica's state: a passing probe may not test it."""
        check = self._subjects.find_check(finding.details["replica"], "", signal.places[0])
        signal = replace(signal, check=check, source=self._subjects.find_object(signal.places[0]))
        if finding.recovery:
            return replace(signal, resolved=True, resolution=f"recovery is logged at {finding.recovery}")
        if "doubt" in finding.details or self._capture.at - signal.last > GAP_S:
            return replace(signal, resolution=finding.details.get("doubt", "its later state is unknown"))
        reason = f"{finding.details['replica']} is still {finding.details['replica_state']}"
        return replace(signal, resolved=False, resolution=reason, failing=bool(check and not check.healthy))

    def _classify_shift(self, signal: Signal, shift: Shift) -> Signal:
        """Decide by the series itself: a passing probe says nothing about it."""
        place = signal.places[0]
        check = self._subjects.find_check(signal.component, "", place)
        signal = replace(
            signal, check=check, source=self._subjects.find_object(place), node="", truncated=False
        )
        if not shift["ongoing"]:
            return replace(signal, resolved=True, resolution="the series returned to its usual level")
        if self._capture.at - signal.last > GAP_S:
            return replace(signal, resolved=True, resolution="the series ends well before the capture")
        if signal.last - self._baseline.span(signal.file)[1] > RETRY_S / 2:
            return replace(signal, resolution="its log is silent, or was saved earlier")
        if check and not check.healthy:
            return replace(
                signal, resolved=False, resolution=f"the change lasts, and {check.label} is failing"
            )
        return replace(signal, resolution="the change lasts, but nothing shows that it is harmful")

    def _outlasts_readiness(self, signal: Signal) -> bool:
        """Return whether a Ready pod is still logging an error that is not a normal part of its log."""
        check = signal.check
        if check is None or check.kind != "pod" or signal.outdated or signal.file in self._status_files:
            return False
        duration_s = signal.last - signal.start
        if signal.count < 2 or not duration_s >= RETRY_S / 4 or (signal.finding and signal.finding.recovery):
            return False
        interval_s = duration_s / (signal.count - 1)
        if not self._capture.at - signal.last <= 2 * interval_s + 1:
            return False
        if signal.fault and signal.fault.subject == "chain":
            return True
        template, _ = self._baseline.locate(next(iter(signal.places), ""))
        if template is None or template.level not in ERROR_LEVELS or signal.count < SUSTAINED_LINES:
            return False
        if self._baseline.is_routine(template, signal.start, signal.last):
            return False
        is_new = signal.start - self._baseline.span(signal.file)[0] >= RETRY_S
        if check.namespace != "kube-system":
            return is_new or interval_s <= RETRY_S
        # The control plane logs errors about other objects, which have checks of their own.
        return not check.name.startswith(CONTROL_PLANE_PODS) and (is_new or interval_s <= MAX_PAUSE_S)

    def _is_tolerated(self, signal: Signal) -> bool:
        """Return whether errors that last until capture have coexisted with passing status checks all along."""
        if not (signal.sustained and self._capture.at - signal.last < GAP_S and self._passes_checks(signal)):
            return False
        age = signal.last - signal.start
        if signal.serious:
            return signal.role != "cause" and signal.truncated and age > CHRONIC_S
        if signal.burst is None:
            return age > 3 * GAP_S
        no_baseline = signal.start - self._baseline.span(signal.file)[0] < GAP_S
        is_new_error = signal.burst.reason == "new" and signal.burst.template.level != "warning"
        return age > 3 * GAP_S or no_baseline or not is_new_error

    def _is_routine(self, signal: Signal) -> bool:
        if not signal.finding or not signal.finding.proof or signal.serious:
            return False
        template, _ = self._baseline.locate(signal.finding.proof[0])
        return template is not None and self._baseline.is_routine(template, signal.start, signal.last)

    def _is_among_last_lines(self, signal: Signal) -> bool:
        if signal.finding and signal.finding.recovery:
            return False
        last = self._baseline.last_logged(signal.component, signal.service or signal.program)
        if not (signal.component and signal.program):
            last = self._baseline.span(signal.file)[1]
        if not math.isfinite(last):
            return not self._capture.at - signal.last > GAP_S
        return not last - signal.last > RETRY_S / 2

    def _confirming(self, signal: Signal) -> StatusCheck | None:
        proof = signal.finding.proof if signal.finding else ()
        return next((self._failing[location] for location in proof if location in self._failing), None)

    def _passes_checks(self, signal: Signal) -> bool:
        """Return whether status checks taken after a signal began pass, and cover the program that logged it."""
        if signal.start > self._capture.checked_at + GAP_S:
            return False
        # A healthy program reports the failures of others, so its current errors stand while anything fails.
        if not self._capture.nodes_healthy:
            return signal.refuted and signal.role != "symptom"
        if signal.check:
            return signal.check.healthy
        if signal.file in self._status_files and not self._capture.scope.gaps:
            return True
        if signal.program in NODE_PROGRAMS and not self._nodes.isdisjoint((signal.component, signal.node)):
            return True
        return any(folder in self._namespaces or folder in self._nodes for folder in signal.file.split("/"))

    def _decide_status(self, signal: Signal, chronic: bool) -> tuple[bool | None, str]:
        if signal.finding and signal.finding.recovery:
            return True, f"recovery is logged at {signal.finding.recovery}"
        if signal.outdated:
            return True, "the objects that it concerns have since become Ready, finished or been deleted"
        passes_checks = self._passes_checks(signal)
        passing = "the status checks pass at capture"
        if not signal.dated:
            if signal.age_s > GAP_S and not (signal.fault and signal.fault.persistent):
                return True, f"last reported {humanize_duration(signal.age_s)} before the events were listed"
            return (True, passing) if passes_checks else (None, "the lines have no date")
        if math.isfinite(self._find_ready_time(signal.component, signal.last)):
            return True, f"{signal.component} became ready afterwards"
        # A log in local time can end after the capture.
        silence = max(self._capture.at, self._baseline.span(signal.file)[1]) - signal.last
        logged = min(self._baseline.span(signal.file)[1] - signal.last, silence)
        if silence <= GAP_S and self._is_in_back_off(signal):
            if not passes_checks:
                return False, "its container is waiting to be restarted"
            if signal.sustained and not self._is_during_startup(signal):
                return None, f"it crashed repeatedly until shortly before capture, although {passing}"
        persistent = signal.fault is not None and signal.fault.persistent
        # A message that repeated every few seconds is over sooner than one that came every few minutes.
        interval = (signal.last - signal.start) / (signal.count - 1) if signal.count > 1 else 0.0
        is_refuted_burst = signal.refuted and signal.count >= SUSTAINED_LINES and signal.role != "cause"
        is_regular = signal.sustained or is_refuted_burst
        timeout = GAP_S if signal.serious and not is_regular else min(max(4 * interval, RETRY_S), GAP_S)
        if not passes_checks:  # a short pause does not end hours of errors
            timeout = max(timeout, (signal.last - signal.start) / 20)
        if silence > timeout:
            quiet = f"not logged in the last {humanize_duration(round(silence / 60) * 60)}"
            if passes_checks or (self._capture.nodes_healthy and logged > timeout):
                return True, f"{quiet}, and {passing}"
            if persistent:
                return None, f"{quiet}, but this fault lasts until it is fixed and no recovery is logged"
            # Ready nodes say nothing about an application whose log ends with an error.
            error = signal.fault is not None or (
                signal.burst is not None and signal.burst.template.level != "warning"
            )
            unchecked = error and self._capture.passing and logged < RETRY_S / 2
            if logged > timeout or (self._capture.checks and not signal.serious and not unchecked):
                return True, quiet
            return None, "its log ends without showing a recovery"
        if chronic and not persistent and (passes_checks or (self._capture.passing and not signal.serious)):
            return True, f"logged routinely, and {passing}"
        if passes_checks:
            if self._is_during_startup(signal) or not (signal.serious or signal.sustained):
                return True, f"transient, and {passing}"
            if signal.role != "cause" or not (persistent or signal.sustained):
                return None, f"logged shortly before capture, although {passing}"
        if self._capture.passing and not signal.serious:
            return None, "logged shortly before capture by a program that no status check covers"
        if signal.burst and signal.burst.template.level == "warning":
            return None, "it is still being logged, but nothing shows that it is harmful"
        if persistent or (signal.count > 1 and silence <= max(4 * interval, RETRY_S / 2)):
            return False, "no recovery is logged before the evidence ends"
        return None, "the evidence ends too soon to show a recovery"

    def _is_outdated(self, place: str) -> bool:
        row = self._rows.get(place)
        return bool(row and self._subjects.is_about_deleted_pod(row)) or self._subjects.is_outdated(place)

    def _is_in_back_off(self, signal: Signal) -> bool:
        """Return whether a signal shows a crashed container. The kubelet waits up to five minutes to restart one."""
        if signal.fault and signal.fault.id == "ends-again":
            return True
        is_error = signal.fault is not None or (signal.burst is not None and signal.burst.fatal)
        successor = signal.file.removesuffix(_EXITED_LOG_SUFFIX) + ".log"
        return (
            is_error
            and signal.file.endswith(_EXITED_LOG_SUFFIX)
            and self._baseline.span(signal.file)[1] - signal.last < RETRY_S / 2
            and not self._baseline.span(successor)[1] > signal.last
        )

    def _is_during_startup(self, signal: Signal) -> bool:
        """Return whether a signal is confined to a node's boot, or to the start of a control-plane component."""
        fault = signal.fault
        expected = not signal.serious or fault is None or fault.during_boot
        for node, booted, ready in self._boots:
            succeeded = ready - booted < CHRONIC_S
            if not succeeded and signal.role == "cause" and signal.sustained:
                continue
            settled = (ready if succeeded else booted) + GAP_S / 2
            if booted - RETRY_S <= signal.start and signal.last <= settled:
                is_own_boot = node == signal.component and booted <= signal.start and signal.last <= ready
                if (expected and (not signal.serious or booted - 1 <= signal.start)) or is_own_boot:
                    return True
        return (expected or signal.role != "cause") and any(
            row.time - 5 <= signal.start and signal.last <= row.time + RETRY_S
            for row in self._starts
            if row.source == signal.file
        )
