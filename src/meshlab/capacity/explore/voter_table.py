"""Present an exploration that compares placements of etcd's voters."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from meshlab.capacity.explore import formatting
from meshlab.capacity.explore.limits import MINUTES_PER_YEAR
from meshlab.model.assumptions.scope import PARTIAL_RESULT
from meshlab.model.resolved_design import resolve

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.capacity.explore.exploration import EvaluatedDesign, Exploration

HEADINGS = ("design", "down, min/y", "write, ms", "timers, ms", "USD/month", "critical site", "verdict")
_MAX_ROWS = 10


def summarize(exploration: Exploration) -> str:
    """Name the recommended placement, and say whether its quorum survives the loss of a site."""
    recommendation = exploration.recommendation
    name, answer = recommendation.design, "Recommended:"
    if not name and recommendation.nearest:
        name, answer = recommendation.nearest.design, "No placement meets every limit. Closest:"
    if not name or not (voters := exploration[name].voters):
        return "No placement meets every limit"
    design = exploration[name].design
    label = f"{design.choices['voters']}, as today" if design.is_today else name.replace("voters=", "")
    sites = " or ".join(voters.critical_sites)
    survival = f"loses quorum if {sites} fails" if sites else "survives the loss of any site"
    text = f"{answer} {label}; etcd {survival}"
    return f"{PARTIAL_RESULT} {text}" if resolve(design.topology).coverage.missing else text


def list_notes(exploration: Exploration) -> list[str]:
    """Return the reason for the recommendation, the meaning of the columns, the assumptions and the rejections."""
    recommendation = exploration.recommendation
    notes = [f"Reason: {recommendation.why}."] if recommendation.design else []
    notes += [
        "Downtime is that of etcd. Write: p99 of etcd-put under the best / worst leader.",
        "Timers: the heartbeat / election timeout that etcd needs. Critical site: its loss ends the quorum.",
        "Assumed: a moved node keeps its pods, and has the NAT, failure rate and price of a machine at its new site.",
    ]
    if ignored := " and ".join(violation.constraint for violation in exploration.ignored_limits):
        notes.append(
            f"Limits not checked, because the current design misses them too: {ignored}. See `capacity`."
        )
    if any(candidate.measures.unpriced for candidate in exploration.designs):
        notes.append("A cost with + excludes items without a price; `cost` lists them.")
    if len(exploration.designs) > _MAX_ROWS:
        notes.append(
            f"Shown: {_MAX_ROWS} of {len(exploration.designs)} designs. to_frame() and --json have all."
        )
    return [*notes, *formatting.format_rejections(exploration)]


def select_displayed_designs(exploration: Exploration) -> list[EvaluatedDesign]:
    """Return the current and the recommended design, then the least downtime first."""
    recommended = exploration.recommendation.design
    designs = sorted(
        exploration.designs,
        key=lambda c: (
            not c.design.is_today,
            c.design.name != recommended,
            bool(c.rejected),
            _get_etcd_downtime(c),
        ),
    )
    return designs[:_MAX_ROWS]


def _get_etcd_downtime(candidate: EvaluatedDesign) -> float:
    """Return the minutes per year."""
    etcd = next(group.name for group in candidate.design.topology.raft_groups if group.engine == "etcd")
    return MINUTES_PER_YEAR * candidate.measures.downtime[etcd].point


def format_rows(exploration: Exploration) -> list[list[str]]:
    """Return the cells under `HEADINGS`."""
    return [_format_row(candidate, exploration) for candidate in select_displayed_designs(exploration)]


def _format_row(candidate: EvaluatedDesign, exploration: Exploration) -> list[str]:
    voters = candidate.voters
    assert voters is not None
    latencies = [
        "fails" if math.isinf(p99) else f"{1000 * p99:.1f}" for _, p99 in (voters.best, voters.worst)
    ]
    return [
        candidate.design.name.replace("voters=", ""),
        formatting.format_minutes(_get_etcd_downtime(candidate)),
        " / ".join(latencies),
        f"{1000 * voters.heartbeat_s:g} / {1000 * voters.election_timeout_s:g}",
        f"{candidate.measures.cost_mid:,.0f}{'+' if candidate.measures.unpriced else ''}",
        ", ".join(voters.critical_sites) or "none",
        formatting.format_verdict(candidate, exploration),
    ]


def build_display_frame(exploration: Exploration) -> pd.DataFrame:
    """Return `format_rows` as a DataFrame."""
    import pandas as pd

    return pd.DataFrame(format_rows(exploration), columns=list(HEADINGS)).set_index("design")


def build_frame(exploration: Exploration) -> pd.DataFrame:
    """Return the columns that a comparison of placements adds to that of other designs."""
    import pandas as pd

    rows = {}
    for candidate in exploration.designs:
        if not (voters := candidate.voters):
            continue
        best_leader, best_p99_s = voters.best
        worst_leader, worst_p99_s = voters.worst
        rows[candidate.design.name] = {
            "etcd_downtime_min_per_year": _get_etcd_downtime(candidate),
            "best_leader": best_leader,
            "best_leader_p99_ms": 1000 * best_p99_s,
            "worst_leader": worst_leader,
            "worst_leader_p99_ms": 1000 * worst_p99_s,
            "heartbeat_ms": 1000 * voters.heartbeat_s,
            "election_timeout_ms": 1000 * voters.election_timeout_s,
            "critical_sites": ", ".join(voters.critical_sites),
        }
    return pd.DataFrame.from_dict(rows, orient="index").rename_axis("design")
