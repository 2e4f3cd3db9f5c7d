"""The entries about clients whose requests kept failing."""

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.impact.client_failures import describe_failures, select_client_failures
from meshlab.incident.report.from_logs.content import Entry
from meshlab.incident.summary.records import Summary


def describe_client_failures(summary: Summary) -> list[Entry]:
    """Return an entry for each service whose clients kept failing in the selected episode."""
    by_service = group_by(select_client_failures(summary), lambda failure: failure.service)
    return [
        Entry(f"{service}: {describe_failures(failures)}", tuple(failures[0].proof))
        for service, failures in by_service.items()
    ]
