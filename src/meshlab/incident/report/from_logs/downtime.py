"""The sections on what an incident of saved files cost, proven beside predicted, and on what would have helped."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.incident.detect.formatting import join_names
from meshlab.incident.record import Incident
from meshlab.incident.report import counterfactuals
from meshlab.incident.report.actions import changes
from meshlab.incident.report.blocks import OTHERWISE, REPLAY, listing
from meshlab.incident.report.formatting import BUDGET, spread
from meshlab.incident.report.from_logs.impact import Impact, impacts
from meshlab.incident.report.from_logs.simulated import NotSimulated, Simulated
from meshlab.incident.report.sections import helped_most, to_do
from meshlab.model.units import humanize_duration
from meshlab.reporting.blocks import Block, Section, Statement

SLACK_S = 1.0
"""A proven outage that is longer than the predicted ones by no more does not speak against the scenario."""


def in_short(hit: Sequence[Impact], played: Simulated | NotSimulated) -> Iterator[Statement]:
    """Says what is proven of each service, what is predicted, and which change would have saved most."""
    for one in (one for one in hit if one.spells or one.troubles):
        share = f"; {one.share} of a month's error budget" if one.least else ""
        yield Statement(f"{one.service}: {one.text}{share}.", one.proof)
    if not any(one.spells for one in hit):
        yield Statement("The logs prove no outage; downtime and error budget use are unknown.")
    else:
        yield from _not_known(hit)
    if isinstance(played, NotSimulated):
        yield Statement(f"Not simulated: {played.why}.")
        return
    scenario = played.staged.scenario
    outlooks = played.prediction.services
    away = [
        f"{name} unavailable for {spread(one.p05, one.p95)}"
        for name, one in outlooks.items()
        if one.p95 >= counterfactuals.WORTH_S
    ]
    within = humanize_duration(round(scenario.horizon - scenario.faults[0].at))
    said = join_names(away) if away else "no outage of a second or more"
    endless = ", assuming that the fault persisted" * played.staged.endless
    derived = " on a topology derived from the evidence" * bool(played.assumed)
    yield Statement(f"Simulated for {within}{derived}{endless}: {said}.", (REPLAY,))
    yield from helped_most(counterfactuals.worthwhile(played.tried))


def _not_known(hit: Sequence[Impact]) -> list[Statement]:
    rest = [one.service for one in hit if not (one.spells or one.troubles)]
    return [Statement(f"Availability unknown: {join_names(rest)}.")] if rest else []


def impact(incident: Incident, hit: Sequence[Impact], played: Simulated | NotSimulated) -> Section:
    """Each service's outage as lines prove it; and, from the cause on, beside what its simulation predicts."""
    caption = f"Lower bounds from the logs of this episode. {BUDGET}"
    rows = ((one.service, one.text, one.share, one.proof) for one in hit if one.spells or one.troubles)
    table = listing(caption, ("service", "proven outage", "error budget"), rows)
    blocks: list[Block] = [*table] or [Statement("No finding concerns a service as a whole.")]
    blocks += _not_known(hit)
    if isinstance(played, Simulated):
        blocks += _predicted(incident, played)
    return Section("Impact", tuple(blocks))


def _predicted(incident: Incident, played: Simulated) -> Iterator[Block]:
    made = played.staged
    outlooks = played.prediction.services
    hit = impacts(incident, made.zero, made.zero + made.scenario.horizon)
    hit = tuple(one for one in hit if one.service in outlooks)
    beyond = [one for one in hit if (one.least or 0.0) > outlooks[one.service].p95 + SLACK_S]
    rows = (
        (one.service, spread(own.p05, own.p95), humanize_duration(own.p50), one.text, one.proof)
        for one in hit
        for own in [outlooks[one.service]]
    )
    caption = f"The first cause alone, simulated for {humanize_duration(made.scenario.horizon)}."
    headings = ("service", "predicted outage (90 %)", "median", "logged in that period")
    yield from (replace(table, source=(REPLAY,)) for table in listing(caption, headings, rows))
    yield Statement(
        f"Scenario: {played.faults}. It models one uninterrupted fault, without other faults or operator actions."
        " Its times come from the logs, so agreement with them does not confirm the cause.",
        (*made.finding.proof[:1], REPLAY),
    )
    if made.endless:
        yield Statement(
            "No end was logged, so the fault lasts until the simulation ends. Its real duration is unknown.",
            (*made.finding.proof[:1], REPLAY),
        )
    for one in beyond:
        said = f"The logs show more {one.service} downtime than predicted, so the scenario is incomplete."
        yield Statement(said, (*one.proof, REPLAY))


def shorter(played: Simulated | NotSimulated) -> tuple[Section, ...]:
    """What changes would have saved, and those of them that are worth making."""
    if isinstance(played, NotSimulated):
        return ()
    section = counterfactuals.section(played.tried, "for the same period", played.prediction.seed)
    drawn = Statement(
        f"{played.leaders} Savings in fewer than half of the replicates are not shown.", (OTHERWISE,)
    )
    section = replace(section, blocks=(*section.blocks, drawn))
    return section, to_do(
        "Follow-up actions", changes(played.tried), "No simulated change reliably saves downtime."
    )
