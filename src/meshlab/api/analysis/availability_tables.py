"""The tables that notebooks and commands show for `Cluster.availability`.

A component without a failure rate counts as never failing. The downtime is then a lower bound (≥), and the
availability an upper bound (≤).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.api.result import build_frame
from meshlab.base.messages.sanitize import join_truncated
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR, ServiceAvailability

if TYPE_CHECKING:
    import pandas as pd

HALTS_HEADING = "plus network halts"
_MAX_COMPONENTS = 10
_MAX_SINGLE_POINTS = 3


def format_minutes(unavailability: float) -> str:
    """Format an unavailability as minutes per year, with at least two digits."""
    minutes = unavailability * MINUTES_PER_YEAR
    return f"{minutes:,.0f}" if minutes >= 10 else f"{minutes:.2g}"


def _is_bound(service: ServiceAvailability) -> bool:
    return bool(service.unrated) and service.unavailability < 1


def format_percent(service: ServiceAvailability) -> str:
    """Format availability as a percentage, with two digits after the leading nines."""
    if service.unknown:
        return "unknown"
    digits = max(0, int(min(service.nines, 13))) if service.unavailability else 0
    return f"{'≤' if _is_bound(service) else ''}{100 * (1 - service.unavailability):.{digits}f} %"


def format_downtime(service: ServiceAvailability, *, with_interval: bool = False) -> str:
    """Format yearly downtime in minutes. It has an interval only if the spec gives a range (`fails-between`)."""
    if service.unknown:
        return "-"
    text = f"{'≥' if _is_bound(service) else ''}{format_minutes(service.unavailability)}"
    low, high = map(format_minutes, service.interval)
    return f"{text} ({low} to {high})" if with_interval and low != high else text


def format_outage_risk(service: ServiceAvailability) -> str:
    """Format the probability of an outage within the mission; empty if none was given."""
    if service.mission is None or service.unknown:
        return ""
    bounds = dict.fromkeys(f"{100 * bound:.3g}" for bound in service.mission.unreliability)
    return f"{' to '.join(bounds)} % within {service.mission.seconds / 86400:g} days"


def format_halts(service: ServiceAvailability) -> str:
    """Format the public halts of a chain's network, which its downtime leaves out; empty if there are none."""
    minutes = service.network_halt_min_per_year
    return f"{minutes:,.0f} min/year" if minutes and minutes > 0 else ""


def format_main_cause(service: ServiceAvailability) -> str:
    """Name the failures that add the most downtime, with their share of it."""
    if service.unknown:
        return "missing failure rates"
    if not service.cut_sets or not service.unavailability:
        return "nothing that can fail"
    cause = service.main_cause
    if not cause.events:
        return "a missed fork" if service.upgraded else "the design (never available)"
    return f"{' + '.join(cause.events)} ({100 * min(1.0, cause.probability / service.unavailability):.0f} %)"


def format_single_points(service: ServiceAvailability) -> str:
    """Name the first single points of failure. A service that is never available has none to name."""
    if service.unavailability == 1:
        return "-"
    return join_truncated(service.single_points_of_failure, _MAX_SINGLE_POINTS) or "none"


def tabulate_importance(service: ServiceAvailability) -> pd.DataFrame:
    """Return the most important components. Criticality equals the exact Fussell-Vesely measure."""
    rows = (
        (measure.component, measure.criticality, measure.birnbaum, measure.raw, measure.rrw, measure.shapley)
        for measure in service.importance[:_MAX_COMPONENTS]
    )
    measures = ("criticality", "Birnbaum", "risk achievement worth", "risk reduction worth", "Shapley")
    return build_frame(rows, {"component": str, **dict.fromkeys(measures, float)})
