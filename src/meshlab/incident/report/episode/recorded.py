"""Present a recording without a statement as one episode, whose causes are those ranked by simulation.

The episode takes the place of a statement: its period is the recording's, and its faults are those of the first
cause. The impact, the replay and the report then follow from it as they do for any other evidence.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from meshlab.base.reporting.blocks import Section, Statement, Table
from meshlab.base.units import humanize_duration
from meshlab.incident.collect.observe.timeline_builder import get_overload_notes
from meshlab.incident.episodes.selection import select, with_episodes
from meshlab.incident.rank.simulation.explain import Explanation
from meshlab.incident.record import Incident
from meshlab.incident.report import formatting
from meshlab.incident.report.blocks import RANKING, build_table
from meshlab.incident.report.episode.probes import cite_last_failures, list_unhealthy_at_end
from meshlab.incident.report.formatting import UNKNOWN_CAUSE, percent, to_sentence
from meshlab.incident.report.from_logs.content import citation
from meshlab.incident.report.from_logs.summary import Summary, list_confirmed
from meshlab.incident.store.events import format_rfc3339
from meshlab.model import Timeline

MAX_SIMULATED_CAUSES = 8
MAX_LOGGED_CAUSES = 4


def summarize_recording(
    incident: Incident, stored: Summary | None, explanation: Explanation, ranking: Mapping[str, Any]
) -> Summary:
    """Return the `stored` diagnosis of a recording with a single episode. `ranking` is `explanation` as JSON."""
    recording = incident.timeline.shifted(0.0)
    epoch = recording.epoch or 0.0
    summary = {
        **(stored or _summarize_unstored(incident, epoch, epoch + recording.horizon)),
        "findings": [finding.to_dict() for finding in incident.findings],
    }
    is_named = list_confirmed(ranking) or explanation.leading_logged_cause or is_simulated(explanation)
    unhealthy = list_unhealthy_at_end(recording)
    states = "; ".join(
        f"{', '.join(interval.component for interval in unhealthy if interval.state is state)} {state}"
        for state in dict.fromkeys(interval.state for interval in unhealthy)
    )
    first = explanation.first_symptom
    last_end = max((interval.end for interval in explanation.deviations), default=recording.horizon)
    causes = [_convert_cause(cause, incident) for cause in ranking["causes"]] if is_named else []
    cited = {index for cause in causes[:1] for index in cause["findings"]}
    episode = {
        **ranking,
        "causes": causes,
        "from": format_rfc3339(epoch + first.start) if first else None,
        "to": format_rfc3339(epoch + (recording.horizon if unhealthy else last_end)) if first else None,
        # A logged fault without any symptom, such as an expiring certificate, may still be present.
        "resolved": not unhealthy if first else None,
        "resolution": states or ("all probed components were healthy again" if first else ""),
        "title": causes[0]["name"] if causes else UNKNOWN_CAUSE,
        "notable": True,
        "findings": [
            index
            for index, finding in enumerate(incident.findings)
            if index in cited or epoch <= finding.start[1] < math.inf
        ],
        "anomalies": [anomaly for other in summary["episodes"] for anomaly in other["anomalies"]],
        **{key: [] for key in ("truncated", "changes")},
    }
    return select({**summary, "episodes": [episode], "background": []}, index=0)


def is_simulated(explanation: Explanation) -> bool:
    """Return whether the first cause is a fault of the simulator."""
    return explanation.known and explanation.best.fault is not None


def _summarize_unstored(incident: Incident, start: float, end: float) -> Summary:
    """Return the diagnosis of a recording that has no folder, and so no files."""
    empty: dict[str, Any] = {
        **{key: [] for key in ("files", "unread", "clocks", "members", "seals", "unexplained", "silent")},
        **{key: {} for key in ("not_understood", "heard")},
        "findings": [],
        "ranking": {"causes": []},
    }
    period = {"from": format_rfc3339(start), "to": format_rfc3339(end)}
    return with_episodes({**empty, **period, "name": incident.name, "watched": incident.samples})


def _convert_cause(cause: Mapping[str, Any], incident: Incident) -> dict[str, Any]:
    """Return a cause with the keys that those of logs have. Its findings are those whose lines it cites."""
    findings = (
        index
        for location in map(citation, cause["for"])
        for index, finding in enumerate(incident.findings)
        if location in finding.proof
    )
    tie = f"it is more common than faults that look the same: {', '.join(cause.get('alike', ()))}"
    return {
        "fault": cause["kind"],
        "role": "cause",
        "confidence": percent(cause["probability"]),
        "confidence_evidence": [tie] if cause.get("alike") else [],
        **cause,
        "findings": list(dict.fromkeys(findings)),
    }


def conclude_from_ranking(explanation: Explanation) -> Statement:
    """Return the first cause in a sentence that includes how certain it is."""
    best = explanation.best
    share = percent(best.probability)
    if logged := explanation.leading_logged_cause:
        text = f"Most likely cause, not confirmed: {logged.name} ({percent(logged.probability)}; reported directly)."
        return Statement(text, logged.proof[:2])
    if (first := explanation.first_symptom) is None:
        return Statement("No failure was observed.")
    evidence = (*first.evidence[:1], RANKING)
    count = explanation.candidates - 1
    if not explanation.known:
        closest = f" Closest candidate: {best.name} ({share})." if best.fault else ""
        text = f"The cause is unknown ({percent(explanation.none_of_these)}): "
        text += f"none of {count} candidate faults explains the observations.{closest}"
        return Statement(text, evidence)
    if best.fault is None:
        text = f"Most likely nothing failed ({share}): occasional probe timeouts are normal."
        return Statement(text, evidence)
    reason = f" Underlying cause: {best.logged_cause.name}." if best.logged_cause else ""
    text = f"Most likely of {count} candidate faults, not confirmed: {best.name} ({share}).{reason}"
    return Statement(text, evidence)


def list_ranking_caveats(recording: Timeline, explanation: Explanation) -> Iterator[Statement]:
    """Yield the anomalies before the cause, and whatever may have misled the observer."""
    if anomalies := explanation.unexplained:
        first = anomalies[0]
        count = f"{len(anomalies)} earlier {'anomaly' if len(anomalies) == 1 else 'anomalies'}"
        example = f"{first.component} {first.state} for {humanize_duration(first.length)} ({first.cause})"
        yield Statement(f"This cause does not explain {count}, such as {example}.", first.evidence)
    if explanation.all_silent:
        yield Statement(
            f"{to_sentence(formatting.ALL_SILENT)} This report assumes that the observer was working."
        )
    if hidden := formatting.describe_unprobed_time(explanation):
        yield Statement(to_sentence(hidden), cite_last_failures(recording, ["management"]))
    yield from (Statement(to_sentence(note)) for note in get_overload_notes(recording))


def describe_ranking(explanation: Explanation) -> str:
    return (
        f"{explanation.simulations} simulations of {explanation.candidates} candidates, each compared with the"
        " recording; the scores are in explanation.json."
    )


def list_ranking_sections(explanation: Explanation) -> Sequence[Section]:
    """Return the most likely causes with what each explains, and the candidates that were ruled out."""
    rows = [
        (
            cause.name,
            percent(cause.probability),
            "; ".join(cause.why.misses),
            "; ".join(cause.why.would_show),
            ", ".join(cause.tied_names),
        )
        for cause in explanation.causes[:MAX_SIMULATED_CAUSES]
    ]
    rows += [
        (f"{cause.name} (not simulated)", percent(cause.probability), "", "", "")
        for cause in explanation.logged_causes[:MAX_LOGGED_CAUSES]
    ]
    if unknown := formatting.unknown_share(explanation):
        rows.append((UNKNOWN_CAUSE, unknown, "", "", ""))
    headings = ("cause", "probability", "does not explain", "predicted, not observed", "looks the same as")
    causes = Table(
        f"The best of {explanation.candidates} candidates.", headings, tuple(rows), source=(RANKING,)
    )
    ruled_out = build_table(
        "Candidates that explain none of the observed symptoms.",
        ("candidate", "reason"),
        ((*row, (RANKING,)) for row in explanation.discarded),
    )
    notes = (Statement(to_sentence(note)) for note in explanation.notes)
    return (
        Section("Causes, ranked by simulation", (causes, *notes), anchor="causes"),
        Section("Ruled out", ruled_out, folded=True, anchor="ruled-out"),
    )
