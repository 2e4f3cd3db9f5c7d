"""The candidates for the timeline of an episode: changes, symptoms, failing objects and recoveries."""

import math
from collections.abc import Iterator, Sequence

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.formatting import join_names
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding
from meshlab.incident.impact.service import Impact
from meshlab.incident.impact.spans import Span
from meshlab.incident.rank.scenario import FindingScenario
from meshlab.incident.rank.stated import describe_together
from meshlab.incident.record import Incident
from meshlab.incident.report.facts import (
    DETECTION,
    GAP,
    IMPACT,
    RECOVERY,
    REPLICA,
    RESPONSE,
    STATED,
    WRITTEN,
    Milestone,
)
from meshlab.incident.report.from_logs.changes import get_trigger
from meshlab.incident.report.from_logs.replicas import list_outages
from meshlab.incident.report.from_logs.summary import CONTEXT_S, brief, format_error_suffix, period, seconds
from meshlab.incident.report.response import EARLY_WARNING_S
from meshlab.incident.report.timeline import MAX_EARLIER_CHANGES
from meshlab.incident.summary.evidence import FirstError
from meshlab.incident.summary.records import Summary
from meshlab.model import Topology
from meshlab.model.chains.states import ReplicaState
from meshlab.simulate.scenario.kinds.interface import format_target
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Fault

BOOT_S = 120.0
STATED_NOTES_S = 12 * 3600.0
"""A team's notes on the trigger and the follow-up can lie this far outside the period that it stated."""
_ENTRY_LABELS = {"alert": DETECTION, "resolved": "Alert", "note": WRITTEN}
_ENDINGS = {
    "pause": "the pause of {} ends",
    "load": "the load on {} returns to normal",
    "slow": "the slowdown of {} ends",
    "errors": "the errors of {} stop",
    "halt": "the {} blockchain resumes",
    "partition": "the partition heals",
}
"""How a stated fault of each kind ends."""


def list_milestones(incident: Incident, summary: Summary, impacts: Sequence[Impact]) -> tuple[Milestone, ...]:
    """Return the milestones of the selected episode. Labels that come first are the last to be left out."""
    outages = [milestone for impact in impacts for milestone in _list_outage_milestones(impact)]
    # Where a chain fails or recovers with a replica, the chain's entry stands for both.
    times = {milestone.time for milestone in outages}
    outages += [milestone for milestone in _list_replica_milestones(summary) if milestone.time not in times]
    symptoms = list(_list_symptoms(incident, summary))
    alerts = filter(None, [summary.alert])
    recoveries = [milestone.time for milestone in outages if milestone.label == RECOVERY]
    recoveries += [outage.recovery.start for outage in list_outages(summary) if outage.recovery]
    end = [] if summary.selected.statement or summary.watched else _find_end(summary, recoveries)
    return (
        *symptoms[:1],
        *outages,
        *(Milestone(seconds(alert["at"]), DETECTION, f"the alert {alert['name']} fired") for alert in alerts),
        *end,
        *_list_entries(summary),
        *_list_acknowledgements(incident, summary),
        *_list_history(summary),
        *_list_failing(summary, symptoms),
        *symptoms[1:],
    )


def list_stated_milestones(
    setup: FindingScenario, topology: Topology, impacts: Sequence[Impact]
) -> Iterator[Milestone]:
    """Yield the start of each stated fault, and its stated end unless something else shows what happened then.

    That is the next fault of its target, or for errors the measured end of the failed requests.
    """
    starts = {(fault.at, format_target(fault)) for fault in setup.scenario.faults if fault.targets}

    def has_stated_end(fault: Fault) -> bool:
        if fault.targets and (fault.until, format_target(fault)) in starts:
            return False
        if fault.kind != "errors":
            return True
        members = topology.platform.list_service_members(fault.targets[0])
        outages = (outage for impact in impacts if impact.service in members for outage in impact.outages)
        stated = setup.zero + fault.at, setup.zero + fault.until
        return not any(
            outage[-1].fails_requests
            and outage[-1].has_ended
            and any(span.overlaps(stated) for span in outage)
            for outage in outages
        )

    simultaneous = group_by(setup.scenario.faults, lambda fault: (fault.at, fault.lasts))
    for faults in simultaneous.values():
        first = faults[0]
        stored = join_names(KINDS[fault.kind].describe(fault) for fault in faults)
        yield Milestone(
            round(setup.zero + first.at, 3), STATED, describe_together(faults), stored_text=stored
        )
        ended = list(filter(has_stated_end, faults))
        if ended and 0 < first.lasts < math.inf:
            stored = "end of the fault" + (f": {stored}" if len(simultaneous) > 1 else "")
            yield Milestone(
                round(setup.zero + first.until, 3), STATED, _describe_end(ended), stored_text=stored
            )


def _describe_end(faults: Sequence[Fault]) -> str:
    endings = []
    for kind, alike in group_by(faults, lambda fault: fault.kind).items():
        targets = [format_target(fault) for fault in alike if fault.targets]
        if kind == "fail":
            endings.append(f"{join_names(targets)} {'are' if targets[1:] else 'is'} restored")
        else:
            default = "the fault of {} ends" if targets else "the network recovers"
            endings.append(_ENDINGS.get(kind, default).format(join_names(targets)))
    return join_names(dict.fromkeys(endings))


def find_impact_start(impacts: Sequence[Impact]) -> Milestone | None:
    """Return when a service first failed some requests."""
    starts = [(span.start, span.proof[:1]) for impact in impacts for span in impact.failures if span.is_dated]
    starts += [
        (seconds(failure.start), tuple(failure.proof[:1]))
        for impact in impacts
        for failure in impact.client_failures
    ]
    moments = (Milestone(time, IMPACT, "the start of the impact", proof) for time, proof in starts)
    return min(moments, default=None)


def find_impact_end(summary: Summary, impacts: Sequence[Impact]) -> Milestone | None:
    """Return when the last service recovered. Without an impact, it is when the last replica or symptom did."""
    if any(impact.is_end_unknown for impact in impacts):
        return None
    ends = [
        (span.end, span.proof[-1:]) for impact in impacts for span in impact.failures[-1:] if span.is_dated
    ]
    ends += [
        (seconds(failure.end), tuple(failure.proof[-1:]))
        for impact in impacts
        for failure in impact.client_failures
    ]
    if ends:
        time, proof = max(ends)
        return Milestone(time, RECOVERY, "the end of the impact", proof)
    if recoveries := [outage.recovery for outage in list_outages(summary)]:
        moments = [
            Milestone(state.start, RECOVERY, "the last replica's recovery", state.evidence)
            for state in recoveries
            if state and state.is_dated
        ]
        return max(moments) if len(moments) == len(recoveries) else None
    episode = summary.selected
    if not episode.statement and episode.resolved and episode.end:
        return Milestone(seconds(episode.end), "End", "the last symptom")
    return None


def find_onset(summary: Summary, milestones: Sequence[Milestone]) -> float | None:
    """Return the Unix time at which the episode or its impact began, whichever is earlier."""
    if summary.selected.statement:
        labels = (IMPACT, REPLICA, "Cause", STATED)
        return min((milestone.time for milestone in milestones if milestone.label in labels), default=None)
    if not (start := seconds(summary.selected.start)):
        return None
    return min([start, *(milestone.time for milestone in milestones if milestone.label in (IMPACT, REPLICA))])


def _list_entries(summary: Summary) -> Iterator[Milestone]:
    """Yield the alerts of the period, and the notes among the evidence that are near it."""
    note_margin_s = STATED_NOTES_S if summary.selected.statement else CONTEXT_S
    for entry in summary.timeline_entries:
        start, end = period(summary, note_margin_s if entry.kind == "note" else BOOT_S)
        if entry.kind == "alert":
            start = period(summary, EARLY_WARNING_S)[0]
        if start <= (time := seconds(entry.at)) <= end:
            yield Milestone(time, _ENTRY_LABELS[entry.kind], entry.text, tuple(entry.proof))


def _list_acknowledgements(incident: Incident, summary: Summary) -> Iterator[Milestone]:
    start, end = period(summary, EARLY_WARNING_S)
    for row in incident.rows:
        is_acknowledgement = row.keys.get("alert") and row.keys.get("state") == "acknowledged"
        if is_acknowledgement and row.dated and start <= row.time <= end + CONTEXT_S:
            yield Milestone(
                row.time, RESPONSE, f"the alert {row.keys['alert']} was acknowledged", (row.evidence,)
            )


def _list_history(summary: Summary) -> Iterator[Milestone]:
    """Yield the trigger and the changes nearest to the episode. Logged upgrades are findings, and listed as such."""
    episode = summary.selected
    start, end = seconds(episode.start), period(summary, 60.0)[1]
    changes = [
        change
        for change in summary.history
        if start and change.action != "upgrade" and start - CONTEXT_S <= seconds(change.at) <= end
    ]
    trigger = None if episode.written.trigger else get_trigger(summary)
    changes.sort(key=lambda change: (change != trigger, abs(seconds(change.at) - start)))
    for change in changes[: MAX_EARLIER_CHANGES + 1]:
        time = seconds(change.at)
        label = "Change" if time <= start else "Later change"
        yield Milestone(time, "Trigger" if change == trigger else label, change.text, tuple(change.proof))


def _list_failing(summary: Summary, symptoms: Sequence[Milestone]) -> Iterator[Milestone]:
    """Yield when each object that still fails at capture began to, unless a symptom of that time names it."""
    start, end = period(summary, CONTEXT_S)
    for check in summary.capture.checks if summary.selected.failing else ():
        since = seconds(check.since)
        is_listed = any(check.name in symptom.text and abs(symptom.time - since) < 1 for symptom in symptoms)
        if check.healthy is False and since and start <= since <= end and not is_listed:
            text = f"{check.kind} {check.name}: {brief(check.status)}"
            yield Milestone(since, "Failing", text, tuple(check.proof))


def _list_symptoms(incident: Incident, summary: Summary) -> Iterator[Milestone]:
    """Yield the first cause's finding, then the first finding of each other fault in the episode, unless rejected."""
    episode = summary.selected
    causes = summary.ranking.causes[:1]
    cause_indexes = [index for cause in causes if cause.role != "symptom" for index in cause.findings[:1]]
    rejected = {index for cause in episode.rejected for index in cause.findings}
    if episode.failing:
        # Errors that passed by themselves, as many do during a boot, are not part of a failure that lasts.
        passed = (cause for cause in summary.ranking.causes[1:] if cause.resolved)
        rejected.update(index for cause in passed for index in cause.findings)
    line_times = {row.evidence: row.time for row in incident.rows if row.dated}
    line_times |= {error.place: seconds(error.at) for error in get_first_errors(summary).values()}
    # An alert has its own entry, at the time when it fired.
    listed = {entry.proof[0] for entry in summary.timeline_entries if entry.kind == "alert"}
    for index in (*cause_indexes, *episode.findings):
        finding = incident.findings[index]
        keys = {finding.fault or finding.kind, *finding.proof[:1]}
        if (
            index in rejected
            or finding.start == UNKNOWN_TIME
            or finding.component == CHANGES_COMPONENT
            or keys & listed
            or "replica_state" in finding.details
            or (index not in cause_indexes and _is_boot_noise(finding, summary))
        ):
            continue
        listed |= keys
        # A failing object without a start time is dated at the capture, but its own line may be older.
        time = min(
            sum(finding.start) / 2, *(line_times.get(line, math.inf) for line in finding.proof[:1]), math.inf
        )
        onset_lines = [line for line in finding.proof if abs(line_times.get(line, math.inf) - time) < 1]
        proof = tuple(dict.fromkeys((*onset_lines, *finding.proof)))
        margins = (0.0, 0.0) if onset_lines else (max(time - finding.start[0], 0.0), finding.start[1] - time)
        if index in cause_indexes:
            yield Milestone(
                time, "Cause", brief(finding.text) + format_error_suffix(causes[0]), proof, *margins
            )
        else:
            yield Milestone(time, "Finding", brief(finding.text), proof, *margins)


def get_first_errors(summary: Summary) -> dict[str, FirstError]:
    """Return the first error of each Ready pod that logs errors until capture."""
    return {pod.object: pod.first_error for pod in summary.failing if pod.first_error}


def _is_boot_noise(finding: IncidentFinding, summary: Summary) -> bool:
    """Return whether a finding ended while its machine was still starting."""
    boots = (
        seconds(change.at)
        for change in summary.history
        if change.action == "reboot" and change.object == f"Node {finding.component}"
    )
    end = finding.end[1] if finding.end else math.inf
    return any(boot <= finding.start[1] and end <= boot + BOOT_S for boot in boots)


def _list_replica_milestones(summary: Summary) -> Iterator[Milestone]:
    """Yield when each replica stopped following its chain, began its last catch-up, and followed it again."""
    for (first, *later), recovery in (
        outage for outage in list_outages(summary) if outage.states[0].is_dated
    ):
        is_recovering = first.state is ReplicaState.CATCHING_UP and not later and recovery
        label = "Catch-up" if is_recovering else REPLICA
        yield Milestone(first.start, label, f"{first.replica} was {first.state}", first.evidence)
        for interval in (interval for interval in later[-1:] if interval.state is ReplicaState.CATCHING_UP):
            yield Milestone(
                interval.start, "Catch-up", f"{interval.replica} began to catch up", interval.evidence
            )
        if recovery:
            text = f"{recovery.replica} followed its chain again"
            yield Milestone(recovery.start, REPLICA, text, recovery.evidence)


def _list_ends(impact: Impact, failures: Sequence[Span]) -> Iterator[Milestone]:
    """Yield both ends of one outage, and of the partial failures before and after it."""
    name = impact.service
    down = [span for span in failures if not span.state.serving]
    start, end = failures[0], failures[-1]
    # Samples at the edges of an outage fail in part, and are no events of their own.
    margin_s = 2 * impact.resolution_s
    has_tail = not down or end.end > down[-1].end + margin_s
    if down and not impact.dependency:
        first, last = down[0], down[-1]
        text = f"{name} began to give stale answers" if first.is_stale else f"{name} became unavailable"
        yield Milestone(
            first.start, IMPACT, text, first.proof[:1], earlier_s=first.margin_s, later_s=first.margin_s
        )
        if last.has_ended:
            stored = f"the outage of {name} ended"
            text = f"{name} began to recover" if has_tail else stored
            text = f"{name} gave current answers again" if last.is_stale else text
            yield Milestone(
                last.end,
                RECOVERY,
                text,
                last.proof[-1:],
                earlier_s=last.margin_s,
                later_s=last.margin_s,
                stored_text=stored,
            )
    if not down or start.start < down[0].start - margin_s:
        yield Milestone(start.start, IMPACT, f"requests to {name} began to fail", start.proof[:1])
    if has_tail and end.has_ended:
        yield Milestone(end.end, RECOVERY, f"requests to {name} succeeded again", end.proof[-1:])


def _list_outage_milestones(impact: Impact) -> Iterator[Milestone]:
    """Yield both ends of each outage of a service, and of the failures that its clients logged."""
    name = impact.service
    for outage in impact.outages:
        yield from _list_ends(impact, outage)
    if impact.requests and impact.failures and impact.is_end_unknown:
        text = f"the last evidence that {name} failed requests; the end is unknown"
        yield Milestone(impact.failures[-1].end, GAP, text, impact.failures[-1].proof[-1:])
    if failures := impact.client_failures:
        earliest = min(failures, key=lambda failure: failure.start)
        began = f"requests to {name} began to fail"
        yield Milestone(seconds(earliest.start), IMPACT, began, tuple(earliest.proof[:1]))
        if not impact.is_end_unknown:
            latest = max(failures, key=lambda failure: failure.end)
            text = f"the last logged request to {name} failed"
            yield Milestone(seconds(latest.end), RECOVERY, text, tuple(latest.proof[-1:]))


def _find_end(summary: Summary, recoveries: Sequence[float]) -> list[Milestone]:
    """Return the end of the episode, unless one of the times of `recoveries` stands for it."""
    episode = summary.selected
    if not episode.end or episode.end == episode.start:
        return []
    end = seconds(episode.end)
    if any(abs(time - end) < 1 for time in recoveries):
        return []
    text = {
        True: "the last symptom",
        False: "the incident was still ongoing",
        None: "the last symptom" if recoveries else "the last symptom; no recovery was logged",
    }
    return [Milestone(end, "End" if episode.resolved else "Status", text[episode.resolved])]
