"""Apply the operator's edits to a diagnosis.

An edited episode keeps the original as `EpisodeSummary.automatic`, so the edits can be changed or undone
without analysing the evidence again.
"""

import math
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path

from meshlab.incident.advise.actions import build_advice, build_fault_advice
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.edits.matching import assign_episodes, list_overlapping
from meshlab.incident.edits.model import NO_FAULT, Edits, EpisodeEdits, StatedCause
from meshlab.incident.edits.storage import load_edits
from meshlab.incident.episodes.selection import UNKNOWN_CAUSE, select
from meshlab.incident.record import TOPOLOGY_FILE
from meshlab.incident.report.actions import OPERATOR
from meshlab.incident.report.from_logs.summary import ASSUMED_FAULT, CONFIRMED, seconds
from meshlab.incident.serialization import from_json
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.summary.causes import Cause, CauseAdvice, ChainLink, Line, RejectedCause
from meshlab.incident.summary.records import EpisodeSummary, Summary
from meshlab.incident.summary.written import StatedFacts, Written
from meshlab.model import Topology
from meshlab.model.spec import load_stored


def apply_saved_edits(summary: Summary, folder: Path, *, select_edited: bool = True) -> Summary:
    """Return a diagnosis with the edits of its folder. By default, the episode that was edited last is selected."""
    edits = load_edits(folder)
    if not edits:
        return summary
    return apply_edits(summary, edits, load_stored(folder / TOPOLOGY_FILE), select_edited=select_edited)


def apply_edits(
    summary: Summary, edits: Edits, topology: Topology, *, select_edited: bool = False
) -> Summary:
    """Return a diagnosis with these edits in place of any earlier ones.

    Edits that match no episode are described in `Summary.unapplied_edits`.
    """
    summary = remove_edits(summary)
    if not edits:
        return summary
    episodes = list(summary.episodes)
    assigned = assign_episodes(summary, edits)
    for index, edit in sorted(assigned.items()):
        if index == len(episodes):
            episodes.append(_create_episode(edit))
        automatic = episodes[index]
        episode = _cover_period(automatic, edit, summary) if edit.is_stated else automatic
        confirmed = _confirm_faults(edit, episode, summary, topology)
        episode = _edit_episode(episode, confirmed, summary.findings, topology)
        episodes[index] = replace(episode, automatic=automatic)
    unapplied = tuple(edit.describe() for edit in edits if edit not in assigned.values())
    selection = list(assigned)[-1] if assigned and select_edited else summary.episode
    edited = replace(
        summary, episodes=tuple(episodes), automatic_ranking=summary.ranking, unapplied_edits=unapplied
    )
    return select(edited, index=selection)


def _cover_period(episode: EpisodeSummary, statement: EpisodeEdits, summary: Summary) -> EpisodeSummary:
    """Return an episode with the stated period, and with the findings of every episode in it."""
    start, end = (format_rfc3339(seconds(timestamp)) for timestamp in (statement.start, statement.end))
    overlapping = list_overlapping(summary, statement).values()
    return replace(
        episode,
        start=start,
        end=end,
        occurrences=((start, end),),
        count=1,
        resolved=True,
        resolution="the operator stated its end",
        truncated=(),
        findings=tuple(sorted({index for other in overlapping for index in other.findings})),
        statement=StatedFacts(
            faults=statement.faults,
            has_cause=bool(statement.confirmed),
            leaders=statement.leaders,
            requests={service: asdict(series) for service, series in statement.requests.items()},
            request_lines=statement.request_lines,
            utc_offset=str(statement.start)[-6:],
            timezone=statement.timezone,
        ),
    )


def _confirm_faults(
    edit: EpisodeEdits, episode: EpisodeSummary, summary: Summary, topology: Topology
) -> EpisodeEdits:
    """Check the stated faults, and make them the cause unless the operator has put that in words."""
    if not edit.faults:
        return edit
    # This imports the simulator, which the triage of logs does not need.
    from meshlab.incident.rank.stated import build_stated_scenario, describe_faults, locate_pods

    scenario, zero = build_stated_scenario(
        episode, topology, locate_pods(topology, summary), edit.fault_lines
    )
    components = tuple(dict.fromkeys(name for fault in scenario.faults for name in fault.names))
    cause = StatedCause(describe_faults(scenario, zero, has_times=False), components=components)
    return replace(edit, confirmed=edit.confirmed or (cause,))


def remove_edits(summary: Summary) -> Summary:
    """Return the diagnosis as the analysis produced it, with the same episode selected."""
    if summary.automatic_ranking is None:
        return summary
    episodes = tuple(episode.automatic or episode for episode in summary.episodes if not episode.is_added)
    restored = replace(
        summary,
        episodes=episodes,
        ranking=summary.automatic_ranking,
        automatic_ranking=None,
        unapplied_edits=(),
    )
    index = summary.episode
    return select(restored, index=index if index is not None and index < len(episodes) else None)


def _edit_episode(
    episode: EpisodeSummary, edit: EpisodeEdits, findings: Sequence[IncidentFinding], topology: Topology
) -> EpisodeSummary:
    edited = _edit_ranking(episode, edit, findings, topology)
    # A finding that the operator cites belongs to this episode, wherever the analysis placed it.
    cited = {line.location for cause in edit.confirmed if cause.fault != NO_FAULT for line in cause.evidence}
    cited_findings = (index for index, finding in enumerate(findings) if not cited.isdisjoint(finding.proof))
    titles = [cause.name for cause in edited.causes[: max(len(edit.confirmed), 1)]]
    return replace(
        edited,
        title=" and ".join(titles) or (UNKNOWN_CAUSE if episode.causes else episode.title),
        findings=tuple(sorted({*episode.findings, *cited_findings})),
        written=Written(
            **vars(edit.details),
            **vars(edit.write_up),
            added_events=edit.added_events,
            removed_events=edit.removed_events,
            removed_actions=edit.removed_actions,
            first_actions=edit.first_actions,
        ),
    )


def _edit_ranking(
    episode: EpisodeSummary, edit: EpisodeEdits, findings: Sequence[IncidentFinding], topology: Topology
) -> EpisodeSummary:
    """Return an episode with the confirmed causes first, the rejected ones apart, and new advice.

    Confirmed causes share all the probability. That of a rejected cause goes to "unknown cause", because a
    rejection is no evidence for the other candidates.
    """
    matches = [_find_match(stated, episode.causes) for stated in edit.confirmed]
    others = [cause for cause in episode.causes if cause not in matches]
    rejected = [cause for cause in others if any(stated.matches(cause) for stated in edit.rejected)]
    others = [cause for cause in others if cause not in rejected]
    confirmed = [
        _confirm_cause(stated, match or _create_cause(stated, edit, episode), match is not None, edit)
        for stated, match in zip(edit.confirmed, matches, strict=True)
    ]
    advice: list[CauseAdvice] = []
    for cause, original in zip(confirmed or others[:1], matches or others[:1], strict=True):
        was_first = original is not None and original is episode.causes[0]
        advice += episode.advice if was_first else _advise(cause, original is None, findings, topology)
    advice += [CauseAdvice(action, author=OPERATOR) for action in edit.actions]
    rejections = tuple(_describe_rejection(stated, rejected) for stated in edit.rejected)
    episode = replace(episode, advice=tuple(advice), rejected=rejections)
    if confirmed:
        causes = (*confirmed, *(replace(cause, probability=0.0) for cause in others))
        return replace(
            episode, causes=causes, none_of_these=0.0, nothing_failed=0.0, quiet=False, decide_by=()
        )
    rejected_names = {cause.name for cause in rejected}
    return replace(
        episode,
        causes=tuple(others),
        none_of_these=episode.none_of_these + sum(cause.probability for cause in rejected),
        decide_by=tuple(check for check in episode.decide_by if rejected_names.isdisjoint(check.between)),
    )


def _find_match(stated: StatedCause, causes: Sequence[Cause]) -> Cause | None:
    return min(filter(stated.matches, causes), key=lambda cause: cause.name != stated.name, default=None)


def _describe_rejection(stated: StatedCause, causes: Sequence[Cause]) -> RejectedCause:
    findings = (index for cause in filter(stated.matches, causes) for index in cause.findings)
    return RejectedCause(stated.title, stated.fault, tuple(findings))


def _confirm_cause(stated: StatedCause, cause: Cause, is_ranked: bool, edit: EpisodeEdits) -> Cause:
    """Return a cause with the operator's words and lines."""
    if stated.is_evidence_chosen or not is_ranked:
        lines = [
            Line(one.file, one.line, one.message or one.text, one.text, one.at) for one in stated.evidence
        ]
        cause = replace(cause, supporting=tuple(lines), quote=next(iter(lines), None))
    link = ASSUMED_FAULT if stated.is_fault_assumed else "the analysis proposed it as"
    reasons = [f"{link}: {cause.name}"] if is_ranked and stated.text else []
    reasons += [] if is_ranked or edit.faults else ["it was not among the ranked causes"]
    return replace(
        cause,
        name=stated.text or cause.name,
        automatic_name=cause.name if is_ranked else None,
        role="cause",
        probability=1 / len(edit.confirmed),
        confidence=CONFIRMED,
        confidence_evidence=tuple(reasons),
        evidence_chosen=stated.is_evidence_chosen,
        alike=(),
    )


def _create_cause(stated: StatedCause, edit: EpisodeEdits, episode: EpisodeSummary) -> Cause:
    """Return a cause that the ranking does not have. It began with the episode, or with an earlier cited line."""
    starts = [fault["at"] for fault in edit.faults] or [edit.start]
    times = filter(None, (*starts, *(line.at for line in stated.evidence)))
    kind = FAULTS[stated.fault].kind if stated.fault in FAULTS else stated.fault
    return Cause(
        stated.title,
        kind,
        fault=stated.fault,
        components=stated.components,
        resolved=bool(episode.resolved),
        at=format_rfc3339(min(map(seconds, times), default=math.nan)),
        text=stated.title,
        chain=(ChainLink(kind, stated.components),),
    )


def _advise(
    cause: Cause, is_stated: bool, findings: Sequence[IncidentFinding], topology: Topology
) -> list[CauseAdvice]:
    """Return the catalogue's advice without the steps that can lose data, which need confirming state."""
    for finding in (findings[index] for index in cause.findings[:1]):
        if get_fault_definition(finding):
            return [from_json(CauseAdvice, build_advice(finding, Evidence((), topology), resolved=True))]
    if fault := FAULTS.get(cause.fault):
        # The components of a ranked cause include those that it affected; a stated one names only its own.
        component = "--".join(cause.components if is_stated else cause.components[:1])
        advice = build_fault_advice(fault, component or "the affected component", topology)
        return [from_json(CauseAdvice, advice)]
    return []


def _create_episode(edit: EpisodeEdits) -> EpisodeSummary:
    """Return an episode for a cause in a period where the analysis found none."""
    components = tuple(sorted({name for cause in edit.confirmed for name in cause.components}))
    return EpisodeSummary(
        start=edit.start,
        end=edit.end,
        resolution="added by the operator",
        components=components,
        is_added=True,
    )
