"""The risk that an Auto Scaling group replaces more voters than a Raft group can lose."""

import math
from collections.abc import Sequence

from meshlab.base.units import UNITS
from meshlab.model.components import RaftGroup
from meshlab.model.topology import Topology

_YEAR_S = UNITS["duration"]["y"]
_DAY_S = UNITS["duration"]["d"]


def describe_replacement_risk(topology: Topology, group: RaftGroup, members: Sequence[str]) -> str:
    """Return the yearly chance of losing quorum, taking each failure of one of the `members` as a replacement."""
    reliabilities = [topology.machine(name).reliability for name in group.voters if name in members]
    if len(reliabilities) <= group.tolerance:
        return "These replacements alone cannot lose quorum, but each uses up a spare vote until an operator acts."
    rates = [reliability.rate for reliability in reliabilities if reliability]
    if len(rates) < len(reliabilities):
        return "The chance of losing quorum is unknown: set `fails` on the voters."
    unattended = _compute_at_least(group.tolerance + 1, rates, _YEAR_S)
    # A replacement is fatal if enough others preceded it by less than a day.
    fatal_rate = sum(
        rate * _compute_at_least(group.tolerance, [*rates[:i], *rates[i + 1 :]], _DAY_S)
        for i, rate in enumerate(rates)
    )
    return (
        f"At {sum(rates) * _YEAR_S:.3g} instance failures a year, the chance of losing quorum within a year is "
        f"{_format_percent(unattended)} if nobody replaces dead members, and "
        f"{_format_percent(-math.expm1(-fatal_rate * _YEAR_S))} if that takes a day."
        + (" Simulate `asg-replaces-master` to see two replacements." if len(rates) > 1 else "")
    )


def _format_percent(probability: float) -> str:
    return f"{probability:.0%}" if probability >= 0.1 else f"{100 * probability:.2g}%"


def _compute_at_least(count: int, rates: Sequence[float], seconds: float) -> float:
    """Return the probability that at least `count` machines fail within a period."""
    exactly = [1.0]
    for rate in rates:
        p_fails = -math.expm1(-rate * seconds)
        pairs = zip([*exactly, 0.0], [0.0, *exactly], strict=True)
        exactly = [same * (1 - p_fails) + one_fewer * p_fails for same, one_fewer in pairs]
    return sum(exactly[count:])
