"""The sections of an incident's report, one function each."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from meshlab.incident.collect.observe.margin import compute_quorum_margins
from meshlab.incident.collect.observe.timeline_builder import SPARE_VOTERS_SERIES, get_overload_notes
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.rank.simulation.explain import Cause, Explanation
from meshlab.incident.rank.simulation.replay import Outage
from meshlab.incident.rank.simulation.window import BLIP_S
from meshlab.incident.record import Incident
from meshlab.incident.report.actions import Action, last_troubles
from meshlab.incident.report.blocks import OTHERWISE, RANKING, REPLAY, listing
from meshlab.incident.report.formatting import (
    ALL_SILENT,
    BUDGET,
    UNKNOWN_CAUSE,
    blur,
    budget,
    expected,
    lasted,
    measured,
    moment,
    outage_lines,
    percent,
    through_the_cluster,
    unasked_line,
    unknown_share,
)
from meshlab.incident.report.lines import EVERY_LINE
from meshlab.incident.report.logs import bursts
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import Interval, State, Timeline
from meshlab.model.units import humanize_duration
from meshlab.reporting.blocks import Block, Figure, Section, Statement, Table

AUTOMATIC = frozenset({"election", "restart", "eviction", "unseal", "leader-transfer", "membership"})
"""Kinds of events that the cluster does by itself."""
MOST_STEPS = 40
_LANES = Figure(
    "timeline",
    "States over time, predicted above observed",
    "Swim lanes per component: the upper row is the most typical replicate of the most likely cause, the"
    " lower row what was observed. The next section lists every observed change.",
)
STATES = Section("Predicted and observed states", (_LANES,))
EXPLORER = Section("Log explorer", (EVERY_LINE,))


def summary(
    incident: Incident, explanation: Explanation, table: Sequence[Outage], savings: Mapping[str, str]
) -> Section:
    """What it was, what it cost, whether it is over, and which of some changes would have saved most."""
    observed = incident.timeline
    blocks: list[Block] = []
    first = explanation.first_sign
    if explanation.all_silent:
        blocks.append(
            Statement(f"{_sentence(ALL_SILENT)} This report assumes that the observer was working.")
        )
    if named := explanation.first_named:
        said = f"Most likely cause: {named.name} ({percent(named.probability)}; reported directly, not simulated)"
        blocks.append(Statement(f"{said}: {named.text}.", named.proof))
    elif first is not None:
        blocks.append(
            Statement(_cause_sentence(explanation.best, explanation), (*first.evidence[:1], RANKING))
        )
    if hidden := unasked_line(explanation):
        blocks.append(Statement(_sentence(hidden), last_troubles(observed, ["management"])))
    if first is None:
        blocks.append(
            Statement(f"No failure was observed in {humanize_duration(observed.horizon)} of recording.")
        )
        return Section("Summary", tuple(blocks))
    if explanation.known and (reason := explanation.best.behind):
        blocks.append(Statement(f"Underlying cause: {reason.name}: {reason.text}.", reason.proof))
    blocks.append(_at_the_end(observed))
    blocks += helped_most(savings)
    blocks += _outages(incident, table, foreseen=explanation.known)
    blocks.append(
        Statement(
            f"First symptom at {moment(observed, first.start)}: {first.component} became {first.state}"
            f" ({first.cause or 'no cause recorded'}).",
            first.evidence[:1],
        )
    )
    blocks += _before(explanation.unexplained)
    blocks += [Statement(_sentence(note)) for note in get_overload_notes(observed)]
    if incident.notes.strip():
        blocks.append(Statement(f"Operator notes: {incident.notes.strip()}"))
    return Section("Summary", tuple(blocks))


def _outages(incident: Incident, table: Sequence[Outage], *, foreseen: bool) -> list[Statement]:
    """Each service's outage with its share of the error budget, the longest first; then those that nobody saw."""
    observed = incident.timeline
    seconds = {one.service: one.observed for one in table}
    indirect = through_the_cluster(observed, incident.topology)
    found = []
    for line in outage_lines(sorted(table, key=lambda one: -(one.observed or 0.0)), foreseen=foreseen):
        text = line.text
        service = line.services[0]
        if gone := seconds.get(service):
            text += f"; {budget(gone)} of a month's error budget"
        if gone and service in indirect:
            text += "; unreachable only through the cluster"
        seen = [one for name in line.services for one in observed.get_intervals(name)]
        lines = _first_lines([one for one in seen if one.state is not State.UP] or seen)[:1]
        found.append(Statement(f"{text}.", (*lines, *[REPLAY] * line.compared)))
    if unseen := [name for name, gone in seconds.items() if gone is None]:
        found.append(Statement(f"Not observed: {', '.join(unseen)}."))
    return found


def helped_most(savings: Mapping[str, str]) -> list[Statement]:
    """The first of what `counterfactuals.worthwhile` gives, where there is any."""
    return [
        Statement(f"Most effective change: {change}, which {saves}.", (OTHERWISE,))
        for change, saves in list(savings.items())[:1]
    ]


def _at_the_end(observed: Timeline) -> Statement:
    lanes = [lane for name in observed.components if (lane := observed.get_intervals(name))]
    last = [lane[-1] for lane in lanes]
    left = [
        one
        for lane, one in zip(lanes, last, strict=True)
        if one.state is not State.UP
        and (one.length > BLIP_S or all(own.state is not State.UP for own in lane[-2:]))
    ]
    # A way that loses large packets shows in no service. A boot id stays another for ever.
    ends = {one.component: one for one in observed.parts}.values()
    lasting = (one for one in ends if one.end >= observed.horizon and one.length > BLIP_S)
    left = left or [one for one in lasting if one.state not in (State.UP, State.BOOTING)]
    if not left:
        return Statement(
            "Resolved: all observed components were healthy when the recording ended.", _first_lines(last)[:2]
        )
    states = dict.fromkeys(one.state for one in left)
    still = "; ".join(
        f"{', '.join(one.component for one in left if one.state is state)} {state}" for state in states
    )
    return Statement(f"Ongoing when the recording ended: {still}.", _first_lines(left)[:2])


def _before(odd: Sequence[Interval]) -> list[Statement]:
    if not odd:
        return []
    one = odd[0]
    text = (
        f"This cause does not explain {len(odd)} earlier {'anomaly' if len(odd) == 1 else 'anomalies'},"
        f" such as {one.component} {one.state} for {humanize_duration(one.length)} ({one.cause})."
    )
    return [Statement(text, one.evidence)]


def _cause_sentence(best: Cause, explanation: Explanation) -> str:
    share = percent(best.probability)
    if not explanation.known:
        return (
            f"The cause is unknown ({percent(explanation.none_of_these)}): none of {explanation.candidates - 1}"
            " candidate faults explains the observations."
        ) + f" Closest candidate: {best.name} ({share})." * bool(best.fault)
    if best.fault is None:
        return f"Most likely nothing failed ({share}): occasional probe timeouts are normal."
    text = f"Most likely of {explanation.candidates - 1} candidate faults: {best.name} ({share})."
    if best.alike:
        text += f" The recording cannot distinguish it from: {', '.join(best.looks_like)};"
        text += " it ranks first because it is more common."
    return text


def to_do(title: str, found: Sequence[Action], otherwise: str) -> Section:
    """Proposals, most urgent first."""
    rows = ((action.kind, action.text, action.why, action.evidence) for action in found)
    table = listing("Review each action before taking it.", ("kind", "action", "reason"), rows)
    return Section(title, table or (Statement(otherwise),))


def impact(table: Sequence[Outage], how: str) -> Section:
    """Each service's outage, predicted and observed."""
    rows = tuple(
        (
            o.service,
            expected(o),
            humanize_duration(o.expected.mid),
            measured(o),
            "" if o.inside is None else "yes" if o.inside else "no",
            budget(o.observed) if o.observed else "",
            o.note,
        )
        for o in table
    )
    judged = [o for o in table if o.inside is not None]
    inside = sum(bool(o.inside) for o in judged)
    headings = (
        "service",
        "predicted outage (90 %)",
        "median",
        "observed outage",
        "as predicted",
        "error budget",
        "note",
    )
    return Section(
        "Impact",
        (
            Table(
                f"Outage per service: predicted for the most likely cause ({how}), and observed. {BUDGET}",
                headings,
                rows,
                source=(REPLAY,),
            ),
            Statement(
                f"{inside} of {len(judged)} observed outages overlap their predicted 90 % interval. The observed"
                " range allows for probe timing, stalled writes and unobserved time. A mismatch points to an error in"
                " the model or to a second fault.",
                (REPLAY,),
            ),
            Figure(
                "outages",
                "Predicted and observed outage per service",
                "For each service a bar for the predicted 90 % interval and a diamond for what was observed; the table"
                " above has the same numbers.",
            ),
        ),
    )


def course(incident: Incident, explanation: Explanation) -> Section:
    """Trigger, detection, response and recovery, and what went well, badly and luckily."""
    first = explanation.first_sign
    observed = incident.timeline
    if first is None:
        return Section("Sequence of events", (Statement("No failure was observed."),))
    epoch = observed.epoch or 0.0
    lines = _facts_since(incident, first)
    told = next((one for one in lines if one.component != CHANGES_COMPONENT), None)
    done = [one for one in lines if one.component == CHANGES_COMPONENT]

    def after(one: IncidentFinding) -> str:
        return f"{humanize_duration(round(max(0.0, sum(one.start) / 2 - epoch - first.start)))} later: {one.text}."

    blocks = [
        Statement(f"Trigger: {_trigger(explanation, observed)}.", first.evidence),
        *_chain(incident, explanation),
        Statement(f"Detection: the observer saw it at {moment(observed, first.start)}.", first.evidence),
        *([Statement(f"First finding in the logs, {after(told)}", told.proof)] if told else []),
        *(Statement(f"Response: a change was made {after(one)}", one.proof) for one in done[:3]),
        *([] if done else [Statement("Response: no later change was logged.")]),
        *_recovery(incident, explanation),
        *_well_and_luckily(incident, explanation),
    ]
    return Section("Sequence of events", tuple(blocks))


def _chain(incident: Incident, explanation: Explanation) -> list[Statement]:
    """What came of the cause, in the order in which it was seen; of two faults, what each brought about."""
    best = explanation.best
    observed = incident.timeline
    if named := explanation.first_named:
        later = "; ".join(f"{of} {kind}" for kind, of in named.follows)
        return [Statement(f"Chain: {named.name} → {later}.", named.proof)] if later else []
    if not explanation.known or best.fault is None:
        return []
    left: dict[tuple[str, State], Interval] = {}
    for one in sorted(explanation.deviations, key=lambda one: one.start):
        if best.why.tells(one) and observed.get_intervals(one.component):
            left.setdefault((one.component, one.state), one)
    links = [(part.name, part) for part in best.parts]
    found: list[Statement] = []
    for name, cause in (*links, ("both together" if links else best.name, best)):
        own = [left.pop(key) for key, one in list(left.items()) if cause.why.tells(one)]
        because = f"{best.behind.name} → " if best.behind and not found else ""
        later = ", then ".join(f"{one.component} {one.state} ({one.start:+.1f} s)" for one in own)
        if own:
            found.append(Statement(f"Chain: {because}{name} → {later}.", (*_first_lines(own)[:4], RANKING)))
    return found


def _facts_since(incident: Incident, first: Interval) -> list[IncidentFinding]:
    """What lines tell of the time from the first sign on."""
    began = (incident.timeline.epoch or 0.0) + first.start_bounds[0]
    since = (one for one in incident.findings if one.start[0] > -math.inf and one.start[1] >= began)
    return [one for one in since if not all(map(incident.is_sample, one.proof))]


def responded(incident: Incident, explanation: Explanation) -> float | None:
    """Gives when something was first changed after the first sign, in seconds of the watch."""
    first = explanation.first_sign
    epoch = incident.timeline.epoch or 0.0
    done = (
        one for one in (_facts_since(incident, first) if first else ()) if one.component == CHANGES_COMPONENT
    )
    return next((sum(one.start) / 2 - epoch for one in done), None)


def _trigger(explanation: Explanation, observed: Timeline) -> str:
    best = explanation.best
    named = explanation.first_named
    if named:
        return named.name
    if not explanation.known or best.fault is None:
        return "unknown"
    return f"{best.name}; in the best-fitting simulation it starts at {moment(observed, best.fault.at)}"


def _recovery(incident: Incident, explanation: Explanation) -> list[Statement]:
    """Which parts were well again, and which not; only the last trouble of each counts."""
    observed = incident.timeline
    last = {one.component: one for one in explanation.deviations if one.length > BLIP_S}
    last = {name: one for name, one in last.items() if observed.get_intervals(name)}
    back = {
        name: one
        for name, one in last.items()
        if observed.state_at(name, observed.horizon - 1e-6) is State.UP
    }
    well = ", ".join(f"{name} at {moment(observed, one.end)}" for name, one in back.items())
    left = [one for name, one in last.items() if name not in back]
    found = [Statement(f"Recovery: {well}.", _first_lines(back.values()))] if back else []
    if left:
        still = ", ".join(f"{one.component} ({one.state})" for one in left)
        found.append(Statement(f"What went badly: no recovery was observed for {still}.", _first_lines(left)))
    return found


def _well_and_luckily(incident: Incident, explanation: Explanation) -> list[Statement]:
    observed = incident.timeline
    found = []
    for near in compute_quorum_margins(incident.topology, observed):
        lane = [one for one in observed.get_intervals(near.group) if one.state is not State.UP]
        if near.spare == 0 and near.seconds > BLIP_S and lane:
            if not observed.downtime(near.group):
                said = f"What went well: {near.group} stayed available after losing a voter."
                found.append(Statement(said, _first_lines(lane[:1])))
            said = (
                f"Near miss: {near.group} was one failure from losing "
                f"quorum for {humanize_duration(round(near.seconds))}."
            )
            found.append(Statement(said, _first_lines(lane[:1])))
    lost = {one.group for one in compute_quorum_margins(incident.topology, observed) if one.spare < 0}
    return [] if lost or explanation.all_silent else found


def _first_lines(intervals: Iterable[Interval]) -> tuple[str, ...]:
    return tuple(line for one in intervals for line in one.evidence[:1])


def changes(incident: Incident) -> Section:
    """Every change of state and every election that the observer saw."""
    observed = incident.timeline
    written = {row.evidence for row in incident.rows}
    entries = [
        (one.start, one.uncertainty, one.component, str(one.state), one.cause, one.evidence)
        for one in observed.intervals
        if one.start > 0
    ]
    seen = (one for one in observed.events if written.isdisjoint(one.evidence))
    entries += [(one.time, 0.0, one.component, one.kind, one.text, one.evidence) for one in seen]
    for one in (one for one in incident.findings if one.component == CHANGES_COMPONENT):
        if 0 <= (time := sum(one.start) / 2 - (observed.epoch or 0.0)) <= observed.horizon:
            entries.append((time, (one.start[1] - one.start[0]) / 2, "", "change", one.text, one.proof[:2]))
    caption = "Observed state changes and elections, and the changes logged in the same period."
    table = _chronicle(observed, caption, "state or event", entries, "timeline.json")
    note = Statement("The order of rows is unknown where their times overlap within the uncertainty.")
    return Section("Timeline", (*table, note) if table else (Statement("No state changed."),))


def _chronicle(
    observed: Timeline, caption: str, what: str, entries: Iterable[tuple[Any, ...]], rest: str
) -> tuple[Table, ...]:
    """Tabulate entries of time, uncertainty, component, `what`, description and cited places, sorted by time."""
    ordered = sorted(entries, key=lambda entry: entry[0])
    rows = ((moment(observed, time), blur(error) if error else "", *cells) for time, error, *cells in ordered)
    return listing(caption, ("time", "uncertainty", "component", what, "description"), rows, rest)


def logs(incident: Incident) -> Section:
    """What logs and events say, a burst of like lines folded into one row."""
    start = incident.timeline.epoch or 0.0
    end = incident.timeline.horizon
    told = _told(incident)
    entries = [
        (
            min(max(row.time - start, 0.0), end),
            row.uncertainty,
            row.component,
            row.kind,
            one.text,
            one.evidence,
        )
        for one in bursts(told)
        for row in (one.first,)
    ]
    caption = f"{len(told)} lines in {len(entries)} bursts; similar lines within a few seconds share a row."
    table = _chronicle(incident.timeline, caption, "kind", entries, "rows.jsonl")
    return Section("Log events", table or (Statement("No log was collected."),), folded=True)


def before(incident: Incident) -> Section:
    """What was changed, and what lines found amiss, in the time before the watch: the latest of it."""
    observed = incident.timeline
    epoch = incident.timeline.epoch or 0.0
    found = [one for one in incident.findings if -math.inf < one.start[1] < epoch]
    shown = found[-MOST_STEPS:]
    rows = tuple((moment(observed, sum(one.start) / 2 - epoch), one.component, one.text) for one in shown)
    caption = f"The last {len(shown)} of {len(found)} findings; all are in findings.json."
    table = Table(caption, ("time", "component", "description"), rows, tuple(one.proof for one in shown))
    nothing = Statement("No change or fault was found in the logs; this does not rule one out.")
    return Section("Before the recording", (table if rows else nothing,), folded=True)


def _told(incident: Incident) -> list[EvidenceRow]:
    """The rows of logs, events and our journal that are of the time that was watched."""
    start = incident.timeline.epoch or 0.0
    end = incident.timeline.horizon
    return [row for row in incident.rows if -row.uncertainty <= row.time - start <= end + row.uncertainty]


def causes(explanation: Explanation) -> Section:
    """The likeliest causes, with what speaks for and against the first three."""
    none = unknown_share(explanation)
    blocks: list[Block] = [
        Table(
            f"The best of {explanation.candidates} candidates, from {explanation.simulations} simulations"
            f" in {humanize_duration(explanation.seconds)}. Likelihoods are relative to no failure.",
            ("rank", "cause", "probability", "began", "lasted", "rate per year", "log likelihood ratio"),
            tuple(
                (
                    str(n),
                    c.name + (f" (indistinguishable from: {', '.join(c.looks_like)})" if c.alike else ""),
                    percent(c.probability),
                    f"+{c.fault.at:.1f} s" if c.fault else "",
                    lasted(c),
                    f"{c.rate_per_year:.3g}",
                    f"{c.score:.1f}",
                )
                for n, c in enumerate(explanation.causes[:8], 1)
            )
            + tuple(
                ("", f"{one.name} (not simulated)", percent(one.probability), "", "", "", "")
                for one in explanation.named[:4]
            )
            + ((("", UNKNOWN_CAUSE, none, "", "", "", ""),) if none else ()),
            source=(RANKING,),
        )
    ]
    lasting = [one for one in explanation.deviations if one.length > BLIP_S]
    for number, cause in enumerate(explanation.causes[:3], 1):
        why = cause.why
        for label, items, explained in (
            ("explains", why.explains, True),
            ("does not explain", why.misses, False),
            ("predicted but not observed", why.would_show, None),
        ):
            lines = _first_lines(one for one in lasting if why.tells(one) is explained)[:4]
            if items:
                text = f"{number}. {cause.name} - {label}: {'; '.join(items)}."
                blocks.append(Statement(text, (*lines, RANKING)))
    return Section("Causes, ranked by simulation", tuple(blocks))


def discarded(explanation: Explanation) -> Section:
    """The candidates that were thrown away, and why."""
    table = Table(
        "Candidates that explain none of the observed symptoms.",
        ("candidate", "reason"),
        explanation.discarded,
        source=(RANKING,),
    )
    return Section(
        "Ruled out", (table if table.rows else Statement("No candidate was ruled out."),), folded=True
    )


def automation(incident: Incident) -> Section:
    """Elections, restarts and steps of ours."""
    observed = incident.timeline
    done = [(event.time, event.text, event.evidence) for event in observed.events if event.kind in AUTOMATIC]
    steps = (row for row in _told(incident) if row.kind == "step")
    done += [(row.time - (observed.epoch or 0.0), row.text, (row.evidence,)) for row in steps]
    blocks = [Statement(f"{moment(observed, time)}: {text}.", cited) for time, text, cited in done]
    if not blocks:
        blocks = [Statement("No election, restart or meshlab plan step was observed.")]
    shown = blocks[:MOST_STEPS]
    if len(blocks) > len(shown):
        shown.append(Statement(f"{len(blocks) - len(shown)} more are in timeline.json and rows.jsonl."))
    return Section("Automatic actions", tuple(shown))


def margin(incident: Incident) -> Section:
    """How long each raft group was how far from losing its quorum."""
    observed = incident.timeline
    rows = []
    for one in compute_quorum_margins(incident.topology, observed):
        if one.spare > 0:
            meaning = f"tolerates {one.spare} more failure{'s' * (one.spare > 1)}"
        elif one.spare == 0:
            meaning = "one failure from losing its quorum"
        else:
            meaning = f"{-one.spare} voter{'s' * (one.spare < -1)} short of quorum"
        counted = (
            own
            for own in observed.series
            if (own.component, own.quantity) == (one.group, SPARE_VOTERS_SERIES)
        )
        samples = (pair for own in counted for pair in zip(own.evidence, own.values, strict=False))
        cited = [place for place, spare in samples if place and spare == one.spare][:1]
        rows.append(
            (
                one.group,
                meaning,
                humanize_duration(one.seconds),
                cited or last_troubles(observed, [one.group]),
            )
        )
    caption = "Time that each Raft group spent at each margin. Learners and sealed pods do not vote."
    table = listing(caption, ("Raft group", "margin", "duration"), rows)
    return Section("Quorum margin", table or (Statement("No Raft group was observed."),))


def limits(incident: Incident, explanation: Explanation) -> Section:
    """What the answer rests on, and what was not to be had."""
    blocks = [Statement(_sentence(note)) for note in explanation.notes]
    blocks += [Statement(f"Not collected: {what}.") for what in incident.not_collected]
    blocks += [Statement(_sentence(note)) for note in incident.timeline.notes]
    return Section("Assumptions and limits", tuple(blocks))


def _sentence(note: str) -> str:
    return f"{note[:1].upper()}{note[1:]}."
