"""Format probabilities, times, downtime and conclusions for the report and the terminal."""

from __future__ import annotations

import math
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.incident.impact.service import BUDGET_S, MAX_UNOBSERVED_S
from meshlab.incident.rank.simulation.explain import Explanation, LoggedCause
from meshlab.incident.rank.simulation.replay import Outage
from meshlab.incident.report.actions import Action
from meshlab.model import State, Timeline, Topology

MIN_UNCERTAINTY_S = 0.001
"""A probe over a network cannot date an event more precisely."""
URGENT = ("now", "never", "wake", "tell apart")
ALL_SILENT = "no machine responded, which also happens when the observer is disconnected or overloaded"
"""The caveat that precedes any cause of such a recording."""
UNKNOWN_CAUSE = "unknown cause"
"""The name of a cause that is not among the candidates."""
NOTABLE = 0.01
"""A less probable cause is shown only on request, or if no other is more probable."""
BUDGET = f"The error budget is {humanize_duration(BUDGET_S)} (99.9 % over 30 days)."


def percent(share: float) -> str:
    """Format a probability. The ranking is not calibrated well enough for more digits near 0 and 1."""
    if share > 0.99:
        return "more than 99 %"
    return f"{share:.0%}".replace("%", " %") if share >= 0.01 else "less than 1 %"


def unknown_share(explanation: Explanation) -> str:
    """Format the probability of an unknown cause; empty if it is negligible."""
    return percent(explanation.none_of_these) if explanation.none_of_these >= NOTABLE else ""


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


def format_downtime(outage: Outage) -> str:
    """Format a service's observed downtime and delayed writes."""
    if outage.observed is None:
        return "not probed"
    uncertainty = (
        f" {format_uncertainty(outage.uncertainty)}" if outage.uncertainty > 0 and outage.observed > 0 else ""
    )
    late = f"writes delayed for {humanize_duration(round(outage.late, 1))}" if outage.late >= 0.05 else ""
    if not outage.observed:
        return f"available, {late}" if late else "0 s"
    return ", ".join(filter(None, [humanize_duration(outage.observed) + uncertainty, late]))


def format_expected(outage: Outage) -> str:
    """Format the predicted 90 % interval of a service's downtime."""
    return format_range(outage.expected.low, outage.expected.high)


def format_range(low: float, high: float) -> str:
    """Format a range of seconds."""
    return " to ".join(dict.fromkeys(map(humanize_duration, (low, high))))


def answer_line(explanation: Explanation) -> str:
    """Describe the most likely cause, its probability and the causes that are indistinguishable from it."""
    ranked = "; ".join(
        filter(None, (_describe_first_cause(explanation), describe_unprobed_time(explanation)))
    )
    return f"{ALL_SILENT}; if the observer was working, {ranked}" if explanation.all_silent else ranked


def describe_unprobed_time(explanation: Explanation) -> str:
    """Describe what a failure of Omni may have hidden; empty if it hid nothing."""
    if not explanation.unprobed_s:
        return ""
    seconds = humanize_duration(round(explanation.unprobed_s))
    return (
        f"machines could not be probed through Omni for up to {seconds}, so a machine fault is not ruled out"
    )


def _describe_first_cause(explanation: Explanation) -> str:
    best = explanation.best
    if logged := explanation.leading_logged_cause:
        share = percent(logged.probability)
        return f"most likely cause: {logged.name} ({share}; not simulated): {_cite_finding(logged)}"
    if explanation.first_deviation is None:
        return "no failure was observed"
    if not explanation.known:
        none = percent(explanation.none_of_these)
        nearest = f"; the closest candidate fits poorly: {best.name}" if best.fault else ""
        return f"{UNKNOWN_CAUSE} ({none}){nearest}"
    if best.fault is None:
        return (
            f"most likely nothing failed ({percent(best.probability)}): occasional probe timeouts are normal"
        )
    alike = f"; indistinguishable from: {', '.join(best.tied_names)}" if best.alike else ""
    reason = (
        f"; underlying cause: {best.logged_cause.name}: {_cite_finding(best.logged_cause)}"
        if best.logged_cause
        else ""
    )
    unexplained = "".join(
        f"; unexplained: {_cite_finding(finding)}" for finding in explanation.unexplained_findings
    )
    return f"most likely cause: {best.name} ({percent(best.probability)}{alike}){reason}{unexplained}"


def _cite_finding(cause: LoggedCause) -> str:
    """Return a logged cause's finding with its first citation."""
    return f"{cause.text} [{cause.proof[0]}]" if cause.proof else cause.text


class OutageLine(NamedTuple):
    """A statement about some services. `compared` is whether it compares them with the simulation."""

    text: str
    services: tuple[str, ...]
    compared: bool = False


def describe_outages(outages: Sequence[Outage], *, is_predicted: bool = True) -> list[OutageLine]:
    """Return a line for each service that was down or slow, and one line for all the others.

    With `is_predicted`, which needs a simulated cause, each line includes the predicted downtime.
    """
    lines = []
    available = []
    for outage in outages:
        if outage.observed is None:
            continue
        services = (outage.service,)
        if outage.observed or outage.late >= 0.05:
            verdict = "" if outage.agrees is None else "as expected" if outage.agrees else "not as expected"
            prefix = "unavailable for " if outage.observed else ""
            comparison = f"; expected {format_expected(outage)} ({verdict})" if is_predicted else ""
            more = ", ongoing when the recording ended" * outage.is_ongoing
            more += f", not observable for {humanize_duration(round(outage.unseen))}" * (
                outage.unseen > MAX_UNOBSERVED_S
            )
            lines.append(
                OutageLine(
                    f"{outage.service}: {prefix}{format_downtime(outage)}{more}{comparison}",
                    services,
                    is_predicted,
                )
            )
        elif outage.unseen > MAX_UNOBSERVED_S:
            unseen = f"not observable for {humanize_duration(round(outage.unseen))}"
            lines.append(OutageLine(f"{outage.service}: {unseen}; otherwise available", services))
        elif outage.unseen and outage.note:
            lines.append(OutageLine(f"{outage.service}: no outage observed; {outage.note}", services))
        elif is_predicted and outage.agrees is False:
            text = f"{outage.service}: no outage; expected {format_expected(outage)} (not as expected)"
            lines.append(OutageLine(text, services, compared=True))
        else:
            available.append(outage.service)
    return [
        *lines,
        *([OutageLine(f"no outage: {', '.join(available)}", tuple(available))] if available else []),
    ]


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


def select_urgent(actions: Sequence[Action]) -> list[Action]:
    """Return the actions to take at once."""
    return [action for action in actions if action.kind in URGENT]


def to_sentence(note: str) -> str:
    return f"{note[:1].upper()}{note[1:]}."
