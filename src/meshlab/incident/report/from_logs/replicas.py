"""The states of the chain replicas in a summary."""

from __future__ import annotations

from meshlab.incident.detect.chains.nodes import POD_PATTERN
from meshlab.incident.detect.formatting import format_time_of_day
from meshlab.incident.report.from_logs.summary import Summary, Times
from meshlab.incident.store.events import format_rfc3339
from meshlab.model.replica_states import StateInterval


def list_histories(summary: Summary) -> list[list[StateInterval]]:
    """Return the states of each replica. A summary of an earlier release has none."""
    return [list(map(StateInterval.from_dict, one["intervals"])) for one in summary.get("replicas", ())]


def list_chain_pods(summary: Summary) -> dict[str, Summary]:
    """Return the check of each pod that is named like a chain replica."""
    pods = (check for check in summary["capture"]["checks"] if check["kind"] == "pod")
    return {pod["name"]: pod for pod in pods if POD_PATTERN.fullmatch(pod["name"])}


def format_time(summary: Summary, interval: StateInterval, time: float) -> str:
    """Format a time of a replica's states."""
    if interval.is_dated:
        return Times(summary)(format_rfc3339(time))
    return f"{format_time_of_day(time % 86_400)} log time"
