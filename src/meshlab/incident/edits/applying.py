"""Apply the operator's edits to a diagnosis (`PipelineResult.to_dict`).

An edited episode keeps the values that it replaced under ``"automatic"``, so the edits can be changed or undone
without analysing the evidence again.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from meshlab.incident.advise.actions import build_advice, build_fault_advice
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.edits.matching import assign_episodes, list_overlapping
from meshlab.incident.edits.model import NO_FAULT, Edits, EpisodeEdits, StatedCause
from meshlab.incident.edits.storage import load_edits
from meshlab.incident.episodes.selection import RANKING_KEYS, UNKNOWN_CAUSE, select
from meshlab.incident.record import TOPOLOGY_FILE
from meshlab.incident.report.actions import OPERATOR
from meshlab.incident.report.from_logs.summary import ASSUMED_FAULT, CONFIRMED, Summary, seconds
from meshlab.incident.store.events import format_rfc3339
from meshlab.model import Topology
from meshlab.model.spec import load_stored

Json = dict[str, Any]
_PERIOD_KEYS = ("from", "to", "occurrences", "count", "resolved", "resolution", "truncated")
_EDITED_KEYS = (*RANKING_KEYS, *_PERIOD_KEYS, "title", "findings")
_ADDED_KEYS = ("automatic", "rejected", "written", "statement")


def apply_saved_edits(summary: Summary, folder: Path, *, select_edited: bool = True) -> Json:
    """Return a diagnosis with the edits of its folder. By default, the episode that was edited last is selected."""
    edits = load_edits(folder)
    if not edits:
        return dict(summary)
    return apply_edits(summary, edits, load_stored(folder / TOPOLOGY_FILE), select_edited=select_edited)


def apply_edits(summary: Summary, edits: Edits, topology: Topology, *, select_edited: bool = False) -> Json:
    """Return a diagnosis with these edits in place of any earlier ones.

    Edits that match no episode are described under ``"unapplied_edits"``.
    """
    summary = remove_edits(summary)
    if not edits:
        return summary
    episodes = list(summary["episodes"])
    assigned = assign_episodes(summary, edits)
    for index, edit in sorted(assigned.items()):
        if index == len(episodes):
            episodes.append(_create_episode(edit))
        episode = episodes[index]
        automatic = {key: episode[key] for key in _EDITED_KEYS if key in episode}
        if edit.is_stated:
            episode = _cover_period(episode, edit, summary)
        edited = _edit_episode(
            episode, _confirm_faults(edit, episode, summary, topology), summary["findings"], topology
        )
        episodes[index] = edited | {"automatic": automatic if index < len(summary["episodes"]) else None}
    unapplied = [edit.describe() for edit in edits if edit not in assigned.values()]
    selection = list(assigned)[-1] if assigned and select_edited else summary["episode"]
    added = {"automatic_ranking": summary["ranking"], "unapplied_edits": unapplied}
    return select({**summary, **added, "episodes": episodes}, index=selection)


def _cover_period(episode: Mapping[str, Any], statement: EpisodeEdits, summary: Summary) -> Json:
    """Return an episode with the stated period, and with the findings of every episode in it."""
    start, end = (format_rfc3339(seconds(stamp)) for stamp in (statement.start, statement.end))
    overlapping = list_overlapping(summary, statement).values()
    return {
        **episode,
        "from": start,
        "to": end,
        "occurrences": [[start, end]],
        "count": 1,
        "resolved": True,
        "resolution": "the operator stated its end",
        "truncated": [],
        "findings": sorted({index for other in overlapping for index in other["findings"]}),
        "statement": {
            "faults": list(statement.faults),
            "has_cause": bool(statement.confirmed),
            "leaders": dict(statement.leaders),
            "requests": {service: asdict(series) for service, series in statement.requests.items()},
            "request_lines": dict(statement.request_lines),
            "utc_offset": str(statement.start)[-6:],
            "timezone": statement.timezone,
        },
    }


def _confirm_faults(
    edit: EpisodeEdits, episode: Summary, summary: Summary, topology: Topology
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


def remove_edits(summary: Summary) -> Json:
    """Return the diagnosis as the analysis produced it, with the same episode selected."""
    if "automatic_ranking" not in summary:
        return dict(summary)
    episodes = [
        {key: value for key, value in episode.items() if key not in _ADDED_KEYS}
        | episode.get("automatic", {})
        for episode in summary["episodes"]
        if episode.get("automatic", {}) is not None  # None marks an episode that the operator's cause added.
    ]
    restored = {
        key: value for key, value in summary.items() if key not in ("automatic_ranking", "unapplied_edits")
    }
    restored |= {"episodes": episodes, "ranking": summary["automatic_ranking"]}
    index = summary["episode"]
    return select(restored, index=index if index is not None and index < len(episodes) else None)


def _edit_ranking(
    ranking: Mapping[str, Any], edit: EpisodeEdits, findings: Sequence[Mapping[str, Any]], topology: Topology
) -> Json:
    """Return a ranking with the confirmed causes first, the rejected ones under ``"rejected"``, and new advice.

    Confirmed causes share all the probability. That of a rejected cause goes to "unknown cause", because a
    rejection is no evidence for the other candidates.
    """
    automatic = list(ranking["causes"])
    matches = [_find_match(stated, automatic) for stated in edit.confirmed]
    others = [cause for cause in automatic if cause not in matches]
    rejected = [cause for cause in others if any(stated.matches(cause) for stated in edit.rejected)]
    others = [cause for cause in others if cause not in rejected]
    confirmed = [
        _confirm_cause(stated, match, edit) for stated, match in zip(edit.confirmed, matches, strict=True)
    ]
    if confirmed:
        causes = [*confirmed, *({**cause, "probability": 0.0} for cause in others)]
        alternatives = {"none_of_these": 0.0, "nothing_failed": 0.0, "quiet": False}
    else:
        causes = others
        alternatives = {
            "none_of_these": ranking["none_of_these"] + sum(cause["probability"] for cause in rejected)
        }
    advice: list[Json] = []
    for cause, original in list(zip(confirmed, matches, strict=True)) or [
        (cause, cause) for cause in others[:1]
    ]:
        was_first = original is not None and original is automatic[0]
        advice += ranking["advice"] if was_first else _advise(cause, findings, topology)
    advice += [
        {"do": action, "why": "", "never": "", "destructive": False, "commands": [], "author": OPERATOR}
        for action in edit.actions
    ]
    rejected_names = {cause["name"] for cause in rejected}
    checks = [check for check in ranking["decide_by"] if rejected_names.isdisjoint(check["between"])]
    return {
        **ranking,
        **alternatives,
        "causes": causes,
        "rejected": [_serialize_rejection(stated, rejected) for stated in edit.rejected],
        "written": {
            **asdict(edit.details),
            "added_events": list(map(asdict, edit.added_events)),
            "removed_events": list(map(asdict, edit.removed_events)),
            "removed_actions": list(edit.removed_actions),
            "first_actions": list(edit.first_actions),
            "lessons": list(edit.write_up.lessons),
            "owners": dict(edit.write_up.owners),
            "timeline": list(map(asdict, edit.write_up.timeline)),
            "detected": edit.write_up.detected,
            "responded": edit.write_up.responded,
        },
        "advice": advice,
        "decide_by": [] if confirmed else checks,
    }


def _find_match(stated: StatedCause, causes: Sequence[Mapping[str, Any]]) -> Mapping[str, Any] | None:
    return min(filter(stated.matches, causes), key=lambda cause: cause["name"] != stated.name, default=None)


def _serialize_rejection(stated: StatedCause, causes: Sequence[Mapping[str, Any]]) -> Json:
    findings = [index for cause in filter(stated.matches, causes) for index in cause.get("findings", ())]
    return {"name": stated.title, "fault": stated.fault, "findings": findings}


def _confirm_cause(stated: StatedCause, ranked: Mapping[str, Any] | None, edit: EpisodeEdits) -> Json:
    """Return the JSON of a confirmed cause, based on the `ranked` cause that it matches, if any."""
    cause = dict(ranked) if ranked else _create_cause(stated, edit)
    if stated.is_evidence_chosen or not ranked:
        lines = [
            {
                "file": line.file,
                "line": line.line,
                "text": line.message or line.text,
                "raw": line.text,
                "at": line.at,
            }
            for line in stated.evidence
        ]
        cause |= {"for": lines, "quote": next(iter(lines), None)}
    link = ASSUMED_FAULT if stated.is_fault_assumed else "the analysis proposed it as"
    reasons = [f"{link}: {ranked['name']}"] if ranked and stated.text else []
    reasons += [] if ranked or edit.faults else ["it was not among the ranked causes"]
    return cause | {
        "name": stated.text or cause["name"],
        "automatic_name": ranked["name"] if ranked else None,
        "role": "cause",
        "probability": 1 / len(edit.confirmed),
        "confidence": CONFIRMED,
        "confidence_evidence": reasons,
        "evidence_chosen": stated.is_evidence_chosen,
        "alike": [],
    }


def _create_cause(stated: StatedCause, edit: EpisodeEdits) -> Json:
    """Return a cause that the ranking does not have. It began with the episode, or with an earlier cited line."""
    starts = [fault["at"] for fault in edit.faults] or [edit.start]
    times = filter(None, (*starts, *(line.at for line in stated.evidence)))
    kind = FAULTS[stated.fault].kind if stated.fault in FAULTS else stated.fault
    return {
        "kind": kind,
        "fault": stated.fault,
        "name": stated.title,
        "components": list(stated.components),
        "resolved": None,
        "at": format_rfc3339(min(map(seconds, times), default=math.nan)),
        "text": stated.title,
        "findings": [],
        "chain": [{"kind": kind, "components": list(stated.components), "caused_by": None}],
        "against": [],
    }


def _advise(
    cause: Mapping[str, Any], findings: Sequence[Mapping[str, Any]], topology: Topology
) -> list[Json]:
    """Return the catalogue's advice without the steps that can lose data, which need confirming state."""
    for index in cause.get("findings", ())[:1]:
        finding = IncidentFinding.from_dict(findings[index])
        if get_fault_definition(finding):
            return [build_advice(finding, Evidence((), topology), resolved=True)]
    if fault := FAULTS.get(cause.get("fault", cause["kind"])):
        # The components of a ranked cause include those that it affected; a stated one names only its own.
        is_stated = cause.get("automatic_name", "") is None
        component = "--".join(cause["components"] if is_stated else cause["components"][:1])
        return [build_fault_advice(fault, component or "the affected component", topology)]
    return []


def _edit_episode(
    episode: Mapping[str, Any], edit: EpisodeEdits, findings: Sequence[Mapping[str, Any]], topology: Topology
) -> Json:
    edited = _edit_ranking(episode, edit, findings, topology)
    causes = edited["causes"]
    for cause in causes[: len(edit.confirmed)]:
        cause["resolved"] = bool(episode["resolved"]) if cause["resolved"] is None else cause["resolved"]
    # A finding that the operator cites belongs to this episode, wherever the analysis placed it.
    cited = {line.location for cause in edit.confirmed if cause.fault != NO_FAULT for line in cause.evidence}
    cited_findings = (
        index for index, finding in enumerate(findings) if not cited.isdisjoint(finding["proof"])
    )
    titles = [cause["name"] for cause in causes[: max(len(edit.confirmed), 1)]]
    return edited | {
        "title": " and ".join(titles) or (UNKNOWN_CAUSE if episode["causes"] else episode["title"]),
        "findings": sorted({*episode["findings"], *cited_findings}),
    }


def _create_episode(edit: EpisodeEdits) -> Json:
    """Return an episode for a cause in a period where the analysis found none."""
    return {
        "from": edit.start,
        "to": edit.end,
        "resolved": None,
        "resolution": "added by the operator",
        "title": "",
        "severity": 0.0,
        "notable": True,
        "components": sorted({name for cause in edit.confirmed for name in cause.components}),
        "none_of_these": 1.0,
        "nothing_failed": 0.0,
        "quiet": False,
        **{
            key: []
            for key in ("causes", "decide_by", "advice", "findings", "truncated", "changes", "anomalies")
        },
    }
