"""The words of a report and of the terminal: shares, seconds with their spread, the answer in a sentence."""

from __future__ import annotations

import math
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from meshlab.incident.rank.simulation.explain import Cause, Explanation, Named
from meshlab.incident.rank.simulation.replay import Outage
from meshlab.incident.report.actions import Action
from meshlab.model import State, Timeline, Topology
from meshlab.model.units import humanize_duration

LEAST_BLUR_S = 0.001
"""Nothing that is asked over a network is known more exactly."""
URGENT = ("now", "never", "wake", "tell apart")
ALL_SILENT = "no machine responded, which also happens when the observer is disconnected or overloaded"
"""What stands before any cause of such an incident."""
UNKNOWN_CAUSE = "unknown cause"
"""How a cause is called that is no candidate: on the console, on the page, while an incident goes on."""
UNSEEN_S = 5.0
"""A service that nobody could look at for longer is not said to have been there."""
NOTABLE = 0.01
"""What is less likely is shown only when all is asked for, or when nothing is likelier."""
BUDGET_S = 30 * 86400 * 0.001
"""What a service may be away in 30 days at 99.9 %; a design names no objective, so this is a yardstick."""
BUDGET = f"The error budget is {humanize_duration(BUDGET_S)} (99.9 % over 30 days)."


def budget(seconds: float) -> str:
    """Gives an outage as a share of the error budget."""
    share = 100 * seconds / BUDGET_S
    return f"{share:.2g} %" if share < 10 else f"{share:,.0f} %"


def percent(share: float) -> str:
    """Gives a share of the ranking; it is too sure of itself to be said more exactly at its ends."""
    if share > 0.99:
        return "more than 99 %"
    return f"{share:.0%}".replace("%", " %") if share >= 0.01 else "less than 1 %"


def unknown_share(explanation: Explanation) -> str:
    """Gives what is left for a cause that is none of the candidates; empty where that is hardly anything."""
    return percent(explanation.none_of_these) if explanation.none_of_these >= NOTABLE else ""


def moment(observed: Timeline, time: float) -> str:
    """Gives an instant as people read it: UTC where the timeline has an epoch, and seconds from its zero."""
    if observed.epoch is None:
        return f"{time:+.1f} s"
    at = datetime.fromtimestamp(observed.epoch + time, UTC)
    return f"{at:%H:%M:%S}.{int(at.microsecond / 1e5)} ({time:+.1f} s)"


def blur(seconds: float) -> str:
    """Gives the half-width in which an instant is known, to two digits and never below a millisecond."""
    seconds = max(seconds, LEAST_BLUR_S)
    digits = 1 - math.floor(math.log10(seconds))
    return f"±{humanize_duration(round(seconds, digits))}"


def downtime(outage: Outage) -> str:
    """Gives how long a service was seen to be away."""
    if outage.observed is None:
        return "not probed"
    spread = f" {blur(outage.uncertainty)}" if outage.uncertainty > 0 and outage.observed > 0 else ""
    late = f"writes delayed for {humanize_duration(round(outage.late, 1))}" if outage.late >= 0.05 else ""
    if not outage.observed:
        return f"available, {late}" if late else "0 s"
    return ", ".join(filter(None, [humanize_duration(outage.observed) + spread, late]))


def measured(outage: Outage) -> str:
    """Return the observed outage, including stalled writes, with the range that the prediction is compared with."""
    if outage.measured is None or outage.measured_range is None:
        return downtime(outage)
    low, high = outage.measured_range
    return humanize_duration(outage.measured) + (f" ({spread(low, high)})" if low < high else "")


def expected(outage: Outage) -> str:
    """Gives the interval in which nine of ten such incidents have a service away."""
    return spread(outage.expected.low, outage.expected.high)


def spread(low: float, high: float) -> str:
    """Gives an interval of seconds."""
    return (
        humanize_duration(high) if low == high else f"{humanize_duration(low)} to {humanize_duration(high)}"
    )


def answer_line(explanation: Explanation) -> str:
    """Gives the most likely cause, how sure that is and what it cannot be told from."""
    ranked = "; ".join(filter(None, (_ranked_first(explanation), unasked_line(explanation))))
    return f"{ALL_SILENT}; if the observer was working, {ranked}" if explanation.all_silent else ranked


def unasked_line(explanation: Explanation) -> str:
    """Gives what Omni's trouble may have hidden; empty where it hid nothing."""
    if not explanation.unasked:
        return ""
    seconds = humanize_duration(round(explanation.unasked))
    return (
        f"machines could not be probed through Omni for up to {seconds}, so a machine fault is not ruled out"
    )


def _ranked_first(explanation: Explanation) -> str:
    best = explanation.best
    if named := explanation.first_named:
        return (
            f"most likely cause: {named.name} ({percent(named.probability)}; not simulated): {cited(named)}"
        )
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
    alike = f"; indistinguishable from: {', '.join(best.looks_like)}" if best.alike else ""
    reason = f"; underlying cause: {best.behind.name}: {cited(best.behind)}" if best.behind else ""
    beside = "".join(f"; unexplained: {cited(one)}" for one in explanation.beside)
    return f"most likely cause: {best.name} ({percent(best.probability)}{alike}){reason}{beside}"


def cited(named: Named) -> str:
    """Gives the fact that names a fault, with its first line."""
    return f"{named.text} [{named.proof[0]}]" if named.proof else named.text


class OutageLine(NamedTuple):
    """What is said of some services; `compared` where it holds them against the simulation."""

    text: str
    services: tuple[str, ...]
    compared: bool = False


def outage_lines(outages: Sequence[Outage], *, foreseen: bool = True) -> list[OutageLine]:
    """Gives a line for each service that was away or late, observed against expected; the others in one.

    Where the cause is none that was simulated, nothing was `foreseen`.
    """
    lines = []
    well = []
    for outage in outages:
        if outage.observed is None:
            continue
        own = (outage.service,)
        if outage.observed or outage.late >= 0.05:
            verdict = "" if outage.inside is None else "as expected" if outage.inside else "not as expected"
            word = "unavailable for " if outage.observed else ""
            beside = f"; expected {expected(outage)} ({verdict})" if foreseen else ""
            more = ", ongoing when the recording ended" * outage.goes_on
            more += f", not observable for {humanize_duration(round(outage.unseen))}" * (
                outage.unseen > UNSEEN_S
            )
            lines.append(
                OutageLine(f"{outage.service}: {word}{downtime(outage)}{more}{beside}", own, foreseen)
            )
        elif outage.unseen > UNSEEN_S:
            unseen = f"not observable for {humanize_duration(round(outage.unseen))}"
            lines.append(OutageLine(f"{outage.service}: {unseen}; otherwise available", own))
        elif foreseen and outage.inside is False:
            text = f"{outage.service}: no outage; expected {expected(outage)} (not as expected)"
            lines.append(OutageLine(text, own, compared=True))
        else:
            well.append(outage.service)
    return [*lines, *([OutageLine(f"no outage: {', '.join(well)}", tuple(well))] if well else [])]


def through_the_cluster(observed: Timeline, topology: Topology) -> list[str]:
    """Gives the services in pods that were away only by being silent while a machine of theirs answered.

    They are asked through the API, which their own clients need not do.
    """
    found = []
    for pods in topology.workloads:
        lacking = [one for one in observed.get_intervals(pods.group or pods.name) if not one.state.serving]
        if lacking and all(
            one.state is State.UNREACHABLE
            and any(observed.state_at(name, (one.start + one.end) / 2) is State.UP for name in pods.machines)
            for one in lacking
        ):
            found.append(lacking[0].component)
    return found


def urgent(found: Sequence[Action]) -> list[Action]:
    """Gives what is to be done at once."""
    return [action for action in found if action.kind in URGENT]


def lasted(cause: Cause) -> str:
    """Gives how long a fault lasted."""
    if cause.fault is None or cause.fault.lasts == 0:
        return ""
    return "ongoing" if math.isinf(cause.fault.lasts) else humanize_duration(cause.fault.lasts)
