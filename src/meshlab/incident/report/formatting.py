"""Format times and ranges for the report."""

import math
from datetime import UTC, datetime

from meshlab.base.units import humanize_duration
from meshlab.incident.impact.service import BUDGET_S
from meshlab.model import State, Timeline, Topology

MIN_UNCERTAINTY_S = 0.001
"""A probe over a network cannot date an event more precisely."""
BUDGET = f"The error budget is {humanize_duration(BUDGET_S)} (99.9 % over 30 days)."


def format_recording_time(observed: Timeline, time: float) -> str:
    """Format a time in seconds of a recording, preceded by UTC if the recording has an epoch."""
    if observed.epoch is None:
        return f"{time:+.1f} s"
    at = datetime.fromtimestamp(observed.epoch + time, UTC)
    return f"{at:%H:%M:%S}.{int(at.microsecond / 1e5)} ({time:+.1f} s)"


def format_uncertainty(seconds: float) -> str:
    """Format the uncertainty of a time, to two digits and at least a millisecond."""
    seconds = max(seconds, MIN_UNCERTAINTY_S)
    digits = 1 - math.floor(math.log10(seconds))
    return f"±{humanize_duration(round(seconds, digits))}"


def format_range(low: float, high: float) -> str:
    """Format a range of seconds."""
    return " to ".join(dict.fromkeys(map(humanize_duration, (low, high))))


def find_indirect_outages(observed: Timeline, topology: Topology) -> list[str]:
    """Return the workloads that were only unreachable, while one of their machines responded.

    They are probed through the Kubernetes API, which their own clients may not need.
    """
    services = []
    for workload in topology.workloads:
        outages = [
            interval
            for interval in observed.get_intervals(workload.group or workload.name)
            if not interval.state.serving
        ]
        if outages and all(
            interval.state is State.UNREACHABLE
            and any(
                observed.state_at(name, (interval.start + interval.end) / 2) is State.UP
                for name in workload.machines
            )
            for interval in outages
        ):
            services.append(outages[0].component)
    return services


def to_sentence(note: str) -> str:
    return f"{note[:1].upper()}{note[1:]}."
