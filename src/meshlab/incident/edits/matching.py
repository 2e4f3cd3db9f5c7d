"""Find the episode that each edit belongs to, after the evidence may have been analysed again or replaced."""

import json
from hashlib import sha256

from meshlab.incident.edits.model import Edits, EpisodeEdits
from meshlab.incident.report.from_logs.summary import seconds
from meshlab.incident.summary.records import EpisodeSummary, Summary

CLOCK_TOLERANCE_S = 60.0
"""More evidence can change the clock corrections, and with them the times of an episode."""


def create_episode_edits(summary: Summary) -> EpisodeEdits:
    """Return empty edits for the selected episode, or for all the evidence if there is no episode."""
    episode = summary.selected
    scope = summary if summary.episode is None else episode
    return EpisodeEdits(scope.start, scope.end, episode.components, digest_evidence(summary))


def assign_episodes(summary: Summary, edits: Edits) -> dict[int, EpisodeEdits]:
    """Return the edits by episode index, the most recently changed last.

    An index beyond the last episode stands for a period in which the analysis found none. Edits of other evidence,
    such as an earlier incident that was stored in the same folder, are left out.
    """
    assigned: dict[int, EpisodeEdits] = {}
    next_index = len(summary.episodes)
    for edit in edits:
        is_same_incident = _is_same_incident(summary, edit)
        if edit.is_stated:
            severities = {n: episode.severity for n, episode in list_overlapping(summary, edit).items()}
            index = max(severities, key=severities.__getitem__, default=None)
        else:
            index = _find_episode(summary, edit, is_same_incident)
        is_written = is_same_incident and edit.confirmed and not summary.cut
        if index is None and is_same_incident and summary.watched and not edit.is_stated:
            # A recording is one incident, even if its probes found nothing. Until 0.7.0, it had no episodes to edit.
            severities = {n: episode.severity for n, episode in enumerate(summary.episodes)}
            index = max(severities, key=severities.__getitem__, default=None)
            is_written = True
        if index is None and (edit.is_stated or is_written):
            index, next_index = next_index, next_index + 1
        if index is not None:
            assigned.pop(index, None)
            assigned[index] = edit
    return assigned


def list_overlapping(summary: Summary, edit: EpisodeEdits) -> dict[int, EpisodeSummary]:
    """Return the episodes in the period of an edit, by index."""
    return {index: episode for index, episode in enumerate(summary.episodes) if _overlaps(episode, edit)}


def digest_evidence(summary: Summary) -> str:
    """Return what ties an edit to the evidence that it was made on."""
    files = sorted((file.path, file.lines) for file in summary.files)
    return sha256(json.dumps([files, summary.start, summary.end]).encode()).hexdigest()[:16]


def _is_same_incident(summary: Summary, edit: EpisodeEdits) -> bool:
    """Return whether the files are unchanged, or still contain a cited line of that period."""
    if edit.evidence_digest == digest_evidence(summary):
        return True
    lines = (line for cause in (*edit.confirmed, *edit.rejected) for line in cause.evidence)
    return any(line.line is not None for line in lines) and _overlaps(summary, edit)


def _find_episode(summary: Summary, edit: EpisodeEdits, is_same_incident: bool) -> int | None:
    distances = {}
    for index, episode in enumerate(summary.episodes):
        shares_component = not set(edit.components).isdisjoint(episode.components)
        if _overlaps(episode, edit) and (is_same_incident or (shares_component and edit.start)):
            shift_s = abs(seconds(episode.start) - seconds(edit.start))
            shift_s += abs(seconds(episode.end) - seconds(edit.end))
            changed_components = set(edit.components).symmetric_difference(episode.components)
            distances[index] = (not shares_component, shift_s, len(changed_components))
    return min(distances, key=distances.__getitem__, default=None)


def _overlaps(period: Summary | EpisodeSummary, edit: EpisodeEdits) -> bool:
    """Return whether the evidence or an episode overlaps an edit. Two undated periods overlap."""
    if not (period.start and edit.start):
        return not (period.start or edit.start)
    start = max(seconds(period.start), seconds(edit.start))
    end = min(seconds(period.end or period.start), seconds(edit.end or edit.start))
    return start <= end + CLOCK_TOLERANCE_S
