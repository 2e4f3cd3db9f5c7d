"""The report of an incident: what happened, how sure that is, how near it was, what to do - with evidence."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.rank.simulation.explain import Explanation
from meshlab.incident.rank.simulation.replay import Outage, Replay, outages
from meshlab.incident.record import Incident
from meshlab.incident.report import counterfactuals, sections
from meshlab.incident.report.actions import Action, actions
from meshlab.incident.report.blocks import OTHERWISE, RANKING, REPLAY, Page, blameless
from meshlab.incident.report.formatting import UNKNOWN_CAUSE, urgent
from meshlab.incident.report.quotes import quoted
from meshlab.incident.store.store import ENTRIES_FILE
from meshlab.model import Estimate, Timeline, Topology
from meshlab.model.units import humanize_duration
from meshlab.simulate import Prediction

if TYPE_CHECKING:
    from meshlab.parameters import Parameters


@dataclass(frozen=True)
class Report(Page):
    """A report as data, with what its pictures are made of; `html` and `markdown` (beside this file) write it."""

    observed: Timeline
    predicted: Timeline
    outages: tuple[Outage, ...]
    topology: Topology
    actions: tuple[Action, ...] = ()
    tried: tuple[counterfactuals.Counterfactual, ...] | None = None
    """The counterfactuals; None if the cause is unknown."""

    def to_dict(self) -> dict[str, Any]:
        return {
            "title": self.title,
            "subtitle": self.subtitle,
            "outages": [outage.to_dict() for outage in self.outages],
            "sections": [section.title for section in self.sections],
        }

    @property
    def predicted_estimates(self) -> dict[str, Estimate]:
        return {outage.service: outage.predicted for outage in self.outages}

    @property
    def observed_seconds(self) -> dict[str, float]:
        return {outage.service: outage.observed for outage in self.outages if outage.observed is not None}

    @property
    def uncertainties(self) -> dict[str, float]:
        return {outage.service: outage.uncertainty for outage in self.outages if outage.observed is not None}


def build_report(
    incident: Incident,
    prediction: Prediction | Replay,
    explanation: Explanation,
    *,
    parameters: Parameters | None = None,
    author: str = "",
) -> Report:
    """Gives the report of an incident.

    Parameters
    ----------
    prediction
        What the simulator says of the best hypothesis: `replay(...)`, or its prediction.
    parameters
        Those of the replay, for the "what would have been" section; without them that uses the defaults.
    """
    incident = replace(incident, timeline=incident.timeline.shifted(0.0))
    if isinstance(prediction, Replay):
        table = prediction.outages
        predicted = prediction.predicted
        prediction = prediction.prediction
    else:
        table = outages(prediction, incident.timeline)
        predicted = prediction.typical()
    how = f"{prediction.replicates} replicates, seed {prediction.seed}"
    tried = _otherwise(incident, explanation, parameters)
    found = actions(incident, explanation, table, tried or ())
    later = [action for action in found if action not in urgent(found)]
    parts = {
        "summary": sections.summary(incident, explanation, table, counterfactuals.worthwhile(tried or ())),
        "actions": sections.to_do("Immediate actions", urgent(found), "Nothing is urgent."),
        "sequence": sections.course(incident, explanation),
        "impact": sections.impact(table, how),
        "states": sections.STATES,
        "timeline": sections.changes(incident),
        "causes": sections.causes(explanation),
        "ruled-out": sections.discarded(explanation),
        "automation": sections.automation(incident),
        "margin": sections.margin(incident),
        "follow-up": sections.to_do("Follow-up actions", later, "None."),
        "counterfactuals": None if tried is None else counterfactuals.section(tried),
        "before": sections.before(incident),
        "events": sections.logs(incident),
        "explorer": sections.EXPLORER
        if incident.folder and (incident.folder / ENTRIES_FILE).exists()
        else None,
        "limits": sections.limits(incident, explanation),
    }
    report = Report(
        _title(incident, explanation),
        _subtitle(incident, author),
        tuple(replace(section, anchor=anchor) for anchor, section in parts.items() if section),
        incident.timeline,
        predicted,
        table,
        incident.topology,
        found,
        tried,
    )
    report = replace(report, sections=blameless(report.sections, incident.rows))
    cited = set(report.places())
    quotes = {name: text for name, text in _simulations(explanation, how).items() if name in cited}
    if incident.folder is None:
        return replace(report, quotes=quotes)
    sources = incident.folder / SOURCES
    return replace(report, quotes=quoted(incident.folder, sources, cited) | quotes, evidence=sources)


def _simulations(explanation: Explanation, how: str) -> dict[str, str]:
    """Says what each simulation was, so that it can be played again."""
    scenario = explanation.best.scenario
    faults = "; ".join(map(str, scenario.faults)) or "no fault"
    leaders = "".join(f"; {name} leads {group}" for group, name in sorted(scenario.initial.items()))
    return {
        RANKING: f"{explanation.simulations} simulations of {explanation.candidates} candidates, each compared with"
        " the recording; the scores are in explanation.json.",
        REPLAY: (
            "The best-fitting candidate, "
            f"simulated for {humanize_duration(scenario.horizon)}: {faults}{leaders}. {how}."
        ),
        OTHERWISE: f"The faults of the best candidate ({faults}), simulated with and without each change; seed 0.",
    }


def _otherwise(
    incident: Incident, explanation: Explanation, parameters: Parameters | None
) -> tuple[counterfactuals.Counterfactual, ...] | None:
    """What another design would have saved; of a cause that is not known nothing can be said."""
    if not explanation.known or explanation.best.fault is None:
        return None
    responded = sections.responded(incident, explanation)
    return counterfactuals.evaluate(
        incident.topology, explanation.best.scenario, parameters, responded=responded
    )


def _title(incident: Incident, explanation: Explanation) -> str:
    if explanation.first_named:
        happened = explanation.first_named.name
    elif explanation.first_deviation is None:
        happened = "no failure observed"
    elif not explanation.known:
        happened = UNKNOWN_CAUSE
    else:
        happened = (explanation.best.behind or explanation.best).name
    return f"Post-mortem of {incident.topology.name}: {happened}"


def _subtitle(incident: Incident, author: str) -> str:
    """When it was, how long it was watched, and the name that people gave it."""
    observed = incident.timeline
    folder = incident.folder
    given = "" if folder is not None and incident.name == folder.name else incident.name
    watched = f"{humanize_duration(observed.horizon)} recorded"
    if observed.epoch is not None:
        start = datetime.fromtimestamp(observed.epoch, UTC)
        watched = f"{start:%Y-%m-%d %H:%M:%S} UTC, {watched}"
    return " · ".join(part for part in (watched, given, author) if part)
