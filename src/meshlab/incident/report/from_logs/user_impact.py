"""Open the headline of a diagnosis with what users saw, if requests or probes measured that."""

from dataclasses import replace

from meshlab.incident.episodes.selection import select
from meshlab.incident.impact.assessment import assess_impact, list_unread_files, measure_requests
from meshlab.incident.record import Incident, get_requested_period
from meshlab.incident.report.headline import describe_impact
from meshlab.incident.summary.records import Summary


def add_user_impact(incident: Incident, summary: Summary) -> Summary:
    """Return the summary with the measured failures of the stated period, or else of all the evidence."""
    if incident.samples or summary.selected.statement:
        impacts = [
            one for one in assess_impact(incident, summary).services if one.requests or incident.samples
        ]
    else:
        impacts = list(measure_requests(incident, get_requested_period(incident)))
    failing = [impact for impact in impacts if impact.failures or impact.has_untimed_failures]
    measured = replace(
        summary,
        failing_requests={impact.service: f"{impact.text} (from {impact.basis})" for impact in failing},
        users_saw=describe_impact(failing),
        unread=tuple(list_unread_files(summary, impacts)),
    )
    return select(measured, index=summary.episode)


def apply_stated_impact(incident: Incident, summary: Summary) -> Summary:
    """Measure again if there is a statement, which sets the period and can name the series."""
    return add_user_impact(incident, summary) if summary.selected.statement else summary
