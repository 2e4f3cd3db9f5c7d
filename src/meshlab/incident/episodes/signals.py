"""Decide for each finding and each unusual error whether it has recovered, and whether it is background."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace

from meshlab.incident.catalogue.interface import FaultDefinition
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.capture import Capture, StatusCheck
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.interface import Evidence, IncidentFinding, TimeBounds, get_fault_definition
from meshlab.incident.detect.row_fields import get_float
from meshlab.incident.episodes.baseline import CHRONIC_BURSTS, CHRONIC_S, GAP_S, Baseline, Burst
from meshlab.model.units import humanize_duration

RETRY_S = 120.0
"""Kubernetes and Talos components retry a failing operation, and log it again, well within this time."""
SUSTAINED_LINES = 5
"""So many lines over half of `RETRY_S` are more than a transient error."""
_EXITED_LOG_SUFFIX = "-exited.log"
"""How a Talos support bundle marks the log of a container that is not running."""
_CONTROL_PLANE = ("etcd", "kube-apiserver", "kubelet")
_NODE_PROGRAMS = ("talos", "kernel", "kubelet", "containerd", "cri", "machined", "kubernetes", "etcd")


@dataclass(frozen=True, eq=False)
class Signal:
    """A finding, or a burst of errors that no rule knows, placed in time (Unix seconds; NaN if unknown).

    Parameters
    ----------
    node, service
        Where its decisive line was logged, and the Talos service that the line is about.
    resolved, resolution
        Whether it was over at capture (None if the evidence cannot tell), and why.
    background
        Why it does not open an episode: boot, chronic or undated. Empty if it does.
    confirmed
        Whether a failing status check at capture shows it.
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
    failing: bool = False
    truncated: bool = False
    age_s: float = 0.0

    @property
    def dated(self) -> bool:
        return math.isfinite(self.start)

    @property
    def fault(self) -> FaultDefinition | None:
        return get_fault_definition(self.finding) if self.finding else None

    @property
    def role(self) -> str:
        return self.fault.role if self.fault else "symptom" if self.finding else "unclassified"

    @property
    def serious(self) -> bool:
        """Whether it matters even when every status check passes."""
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
    capture: Capture,
    baseline: Baseline,
    until: float = math.inf,
) -> list[Signal]:
    """Return the classified signals of findings, and of the bursts that none of them cites.

    `until` is the time after which lines were left out of the findings.
    """
    history = _History(evidence, capture, baseline)
    known = [
        history.of_finding(one, until)
        for one in found
        if one.component != CHANGES_COMPONENT and (one.state or get_fault_definition(one))
    ]
    unknown = [
        Signal(one.start, one.last, of.file, of.program, of.component, one.count, burst=one)
        for one in bursts
        for of in (one.template,)
        if of.level != "warning" or (one.unusual and (one.count >= SUSTAINED_LINES or of.program == "kernel"))
    ]
    repeats = group_by(
        (one for one in known if one.fault and one.dated), lambda one: (one.fault, one.component)
    )
    chronic = {one for group in repeats.values() for one in _usual(group)}
    classified = (history.classify(one, one in chronic) for one in (*known, *unknown))
    # A program that has been failing for days makes its own error chronic.
    return [one for one in classified if one.burst is None or one.burst.unusual or one.failing]


def _usual(repeats: Sequence[Signal]) -> list[Signal]:
    """Return the ordinary occurrences of a fault that keeps coming back, leaving out much larger ones."""
    starts = [one.start for one in repeats]
    if len({start // GAP_S for start in starts}) < CHRONIC_BURSTS or max(starts) - min(starts) < CHRONIC_S:
        return []
    typical = sorted(one.count for one in repeats)[len(repeats) // 2]
    return [one for one in repeats if one.count < 4 * typical]


class _History:
    """Boots, restarts and status checks, against which signals are classified."""

    def __init__(self, evidence: Evidence, capture: Capture, baseline: Baseline) -> None:
        self._capture = capture
        self._baseline = baseline
        self._rows = {match.row.evidence: match.row for match in evidence.signature_matches}
        self._rows |= {row.evidence: row for row in evidence.rows}
        self._failing = {place: check for check in capture.failing for place in check.proofs}
        self._checks: dict[tuple[str, str], StatusCheck] = {}
        self._status_files = {check.proof.rpartition(":")[0] for check in capture.checks}
        self._status_files |= {one.file for one in capture.snapshot.superseded if one.kind in ("Node", "Pod")}
        self._namespaces = {check.namespace for check in capture.checks if check.kind == "pod"} - {""}
        self._nodes = {check.node for check in capture.checks if check.node}
        self._nodes |= {alias for node in self._nodes for alias in evidence.names.machines.get(node, ())}
        for check in capture.checks:
            if check.kind == "service":
                self._checks[check.node, check.name] = check
            elif check.kind in ("pod", "seal"):
                self._checks[check.name, ""] = check
                self._checks[check.node, check.name.removesuffix(f"-{check.node}")] = check
        self._ready = [row for row in evidence.rows if row.keys.get("ready") is True and row.dated]
        self._ready = [row for row in self._ready if not row.keys.get("capture")]
        self._boots = [
            (boot.component, boot.time, self._ready_after(boot.component, boot.time))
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

    def _ready_after(self, node: str, time: float) -> float:
        return next((row.time for row in self._ready if row.component == node and row.time >= time), math.nan)

    def of_finding(self, finding: IncidentFinding, until: float) -> Signal:
        place = finding.proof[0] if finding.proof else ""
        row = self._rows.get(place)
        file = place.rpartition(":")[0]
        start = midpoint(finding.start)
        start = start if math.isfinite(start) else self._baseline.locate(place)[1]
        ends = [end for end in (start, midpoint(finding.end), midpoint(finding.last)) if math.isfinite(end)]
        if ends and max(ends) + GAP_S > until:  # the end of the selected period is not a recovery
            ends.append(self._baseline.continues_until(place, max(ends)))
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
        if check := self._confirming(signal):
            why = f"{check.label} is still failing at capture"
            return replace(signal, resolved=False, resolution=why, confirmed=True)
        check = self._check_of(signal)
        if check and not check.healthy and self._among_last_lines(signal):
            why = f"{check.label} is still failing at capture"
            return replace(signal, resolved=False, resolution=why, failing=True)
        chronic = repeats or self._routine(signal) or self._tolerated(signal)
        resolved, why = self._status(signal, chronic)
        signal = replace(signal, resolved=resolved, resolution=why)
        if not signal.dated:
            return replace(signal, background="undated" if resolved else "")
        if resolved and self._during_startup(signal):
            return replace(signal, background="boot")
        # The occurrences of a serious fault are reported together as one episode.
        is_background = chronic and resolved and not (repeats and signal.serious)
        return replace(signal, background="chronic" if is_background else "")

    def _tolerated(self, signal: Signal) -> bool:
        """Return whether errors that last until capture have coexisted with passing status checks all along."""
        if not (signal.sustained and self._capture.at - signal.last < GAP_S and self._vouched_for(signal)):
            return False
        age = signal.last - signal.start
        if signal.serious:
            return signal.role != "cause" and signal.truncated and age > CHRONIC_S
        if signal.burst is None:
            return age > 3 * GAP_S
        no_baseline = signal.start - self._baseline.span(signal.file)[0] < GAP_S
        return (
            age > 3 * GAP_S
            or no_baseline
            or signal.burst.reason != "new"
            or signal.burst.template.level == "warning"
        )

    def _routine(self, signal: Signal) -> bool:
        if not signal.finding or not signal.finding.proof or signal.serious:
            return False
        template, _ = self._baseline.locate(signal.finding.proof[0])
        return template is not None and self._baseline.is_routine(template, signal.start, signal.last)

    def _check_of(self, signal: Signal) -> StatusCheck | None:
        """Return the status check of the pod or service that a signal is about, else of the one that logged it."""
        own = self._checks.get((signal.component, ""))
        if check := own or self._checks.get((signal.component, signal.service or signal.program)):
            return check
        # Bundles name a container's log after the container, which usually shares its first word with the pod.
        word = signal.program.partition("-")[0]
        for check in self._capture.failing:
            alike = word not in ("kube", *_NODE_PROGRAMS) and check.name.startswith(f"{word}-")
            if check.kind == "pod" and (
                check.name in signal.file or (alike and check.node == signal.component)
            ):
                return check
        return None

    def _among_last_lines(self, signal: Signal) -> bool:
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
        return next((self._failing[place] for place in proof if place in self._failing), None)

    def _vouched_for(self, signal: Signal) -> bool:
        """Return whether status checks taken after a signal began pass, and cover the program that logged it."""
        if not self._capture.nodes_healthy or signal.start > self._capture.checked_at + GAP_S:
            return False
        if check := self._check_of(signal):
            return check.healthy
        return (
            (signal.file in self._status_files and not self._capture.scope.gaps)
            or any(folder in self._namespaces or folder in self._nodes for folder in signal.file.split("/"))
            or (
                signal.program in _NODE_PROGRAMS
                and not self._nodes.isdisjoint((signal.component, signal.node))
            )
        )

    def _status(self, signal: Signal, chronic: bool) -> tuple[bool | None, str]:
        if signal.finding and signal.finding.recovery:
            return True, f"recovery is logged at {signal.finding.recovery}"
        vouched = self._vouched_for(signal)
        passing = "the status checks pass at capture"
        if not signal.dated:
            if signal.age_s > GAP_S and not (signal.fault and signal.fault.persistent):
                return True, f"last reported {humanize_duration(signal.age_s)} before the events were listed"
            return (True, passing) if vouched else (None, "the lines have no timestamp")
        if math.isfinite(self._ready_after(signal.component, signal.last)):
            return True, f"{signal.component} became ready afterwards"
        # A log in local time can end after the capture.
        silence = max(self._capture.at, self._baseline.span(signal.file)[1]) - signal.last
        logged = min(self._baseline.span(signal.file)[1] - signal.last, silence)
        if silence <= GAP_S and self._is_in_back_off(signal):
            if not vouched:
                return False, "its container is waiting to be restarted"
            if signal.sustained and not self._during_startup(signal):
                return None, f"it crashed repeatedly until shortly before capture, although {passing}"
        persistent = signal.fault is not None and signal.fault.persistent
        # A message that repeated every few seconds is over sooner than one that came every few minutes.
        interval = (signal.last - signal.start) / (signal.count - 1) if signal.count > 1 else 0.0
        timeout = GAP_S if signal.serious and not signal.sustained else min(max(4 * interval, RETRY_S), GAP_S)
        if not vouched:  # a short pause does not end hours of errors
            timeout = max(timeout, (signal.last - signal.start) / 20)
        if silence > timeout:
            quiet = f"not logged in the last {humanize_duration(round(silence / 60) * 60)}"
            if vouched or (self._capture.nodes_healthy and logged > timeout):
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
        if chronic and not persistent and (vouched or (self._capture.passing and not signal.serious)):
            return True, f"logged routinely, and {passing}"
        if vouched:
            if self._during_startup(signal) or not (signal.serious or signal.sustained):
                return True, f"transient, and {passing}"
            if signal.role != "cause" or not (persistent or signal.sustained):
                return None, f"logged shortly before capture, although {passing}"
        if self._capture.passing and not signal.serious:
            return None, "logged shortly before capture by a program that no status check covers"
        if persistent or (signal.count > 1 and silence <= max(4 * interval, RETRY_S / 2)):
            return False, "no recovery is logged before the evidence ends"
        return None, "the evidence ends too soon to show a recovery"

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

    def _during_startup(self, signal: Signal) -> bool:
        """Return whether a signal is confined to a node's boot, or to the start of a control-plane component."""
        fault = signal.fault
        expected = not signal.serious or fault is None or fault.during_boot
        for node, booted, ready in self._boots:
            succeeded = ready - booted < CHRONIC_S
            if not succeeded and signal.role == "cause" and signal.sustained:
                continue
            settled = (ready if succeeded else booted) + GAP_S / 2
            if booted - RETRY_S <= signal.start and signal.last <= settled:
                own = node == signal.component and booted <= signal.start and signal.last <= ready
                if (expected and (not signal.serious or booted - 1 <= signal.start)) or own:
                    return True
        return (expected or signal.role != "cause") and any(
            row.time - 5 <= signal.start and signal.last <= row.time + RETRY_S
            for row in self._starts
            if row.source == signal.file
        )
