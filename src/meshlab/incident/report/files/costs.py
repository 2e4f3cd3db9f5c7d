"""The sections on what an incident of saved files cost, proven beside predicted, and on what would have helped."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.incident.detect.words import joined
from meshlab.incident.record import Incident
from meshlab.incident.report import otherwise
from meshlab.incident.report.actions import changes
from meshlab.incident.report.blocks import OTHERWISE, REPLAY
from meshlab.incident.report.files.impact import Impact, impacts
from meshlab.incident.report.files.simulated import NotSimulated, Simulated
from meshlab.incident.report.sections import helped_most, to_do
from meshlab.incident.report.words import BUDGET, spread
from meshlab.model.units import duration
from meshlab.reporting.blocks import Block, Section, Statement, Table

SLACK_S = 1.0
"""A proven outage that is longer than the predicted ones by no more does not speak against the scenario."""


def in_short(hit: Sequence[Impact], played: Simulated | NotSimulated) -> Iterator[Statement]:
    """Says what is proven of each service, what is predicted, and which change would have saved most."""
    for one in (one for one in hit if one.spells or one.troubles):
        share = f"; {one.share} of a month's error budget" if one.least else ""
        yield Statement(f"{one.service}: {one.told}{share}.", one.proof)
    if not any(one.spells for one in hit):
        yield Statement(
            "No line proves an outage: how long each service was away is not known, nor the error budget."
        )
    else:
        yield from _not_known(hit)
    if isinstance(played, NotSimulated):
        yield Statement(f"Nothing was simulated: {played.why}.")
        return
    scenario, outlooks = played.staged.scenario, played.prediction.services
    away = [
        f"{name} away for {spread(one.p05, one.p95)}"
        for name, one in outlooks.items()
        if one.p95 >= otherwise.WORTH_S
    ]
    within = duration(round(scenario.horizon - scenario.faults[0].at))
    said = joined(away) if away else "no service away for a second"
    endless = ", had it lasted (no end is seen)" * played.staged.endless
    yield Statement(
        f"Simulated, not proven, for the {within} from the first cause on{endless}: {said}.", (REPLAY,)
    )
    yield from helped_most(otherwise.worthwhile(played.tried))


def _not_known(hit: Sequence[Impact]) -> list[Statement]:
    rest = [one.service for one in hit if not (one.spells or one.troubles)]
    return [Statement(f"Whether they were up or away is not known of: {joined(rest)}.")] if rest else []


def impact(incident: Incident, hit: Sequence[Impact], played: Simulated | NotSimulated) -> Section:
    """Each service's outage as lines prove it; and, from the cause on, beside what its simulation predicts."""
    caption = (
        f"What lines prove, in all the time of the files. Where no line tells, nothing is known. {BUDGET}"
    )
    told = [one for one in hit if one.spells or one.troubles]
    rows = tuple((one.service, one.told, one.share) for one in told)
    table = Table(
        caption, ("service", "proven outage", "error budget"), rows, tuple(one.proof for one in told)
    )
    blocks: list[Block] = [table if rows else Statement("No fact tells of a service as a whole.")]
    blocks += _not_known(hit)
    if isinstance(played, Simulated):
        blocks += _predicted(incident, played)
    return Section("Impact", tuple(blocks))


def _predicted(incident: Incident, played: Simulated) -> Iterator[Block]:
    made, outlooks = played.staged, played.prediction.services
    hit = impacts(incident, made.zero, made.zero + made.scenario.horizon)
    hit = tuple(one for one in hit if one.service in outlooks)
    beyond = [one for one in hit if (one.least or 0.0) > outlooks[one.service].p95 + SLACK_S]
    rows = tuple(
        (one.service, spread(own.p05, own.p95), duration(own.p50), one.told)
        for one in hit
        for own in [outlooks[one.service]]
    )
    yield Table(
        f"The first cause alone, simulated for {duration(made.scenario.horizon)}.",
        ("service", "predicted outage (90 %)", "median", "proven in that time"),
        rows,
        tuple(one.proof for one in hit),
        (REPLAY,),
    )
    yield Statement(
        f"It was played as: {played.faults}. That is what the vocabulary takes this fault for, once and without a"
        " break; other faults and what people did are not played. Its times are"
        " taken from the lines, so that it agrees with them does not confirm it.",
        (*made.finding.proof[:1], REPLAY),
    )
    if made.endless:
        yield Statement(
            "How long it lasted is not known: no line shows its end. It is played as lasting to the end of the"
            " simulation, and may have been shorter or longer.",
            (*made.finding.proof[:1], REPLAY),
        )
    for one in beyond:
        said = f"Lines prove more of {one.service} than is predicted: the scenario is not all that happened."
        yield Statement(said, (*one.proof, REPLAY))


def shorter(played: Simulated | NotSimulated) -> tuple[Section, ...]:
    """What changes would have saved, and those of them that are worth making."""
    if isinstance(played, NotSimulated):
        return (
            Section(otherwise.TITLE, (Statement(f"Not known, as nothing was simulated: {played.why}."),)),
        )
    section = otherwise.section(played.tried, "as long as was simulated", played.prediction.seed)
    drawn = Statement(
        "Who led is drawn by lot: a saving in less than half of the draws is not shown.", (OTHERWISE,)
    )
    section = replace(section, blocks=(*section.blocks, drawn))
    if found := changes(played.tried):
        return section, to_do("What to do later", found, "")
    none = Statement("No change that was tried surely saves more than it costs.", (OTHERWISE,))
    return section, Section("What to do later", (none,))
