"""Format quantities for a plan: few digits, then the unit, then the interval in brackets."""

import math
import re
from collections.abc import Sequence

from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.base.units import humanize_duration, humanize_size
from meshlab.capacity.cost import CostItem
from meshlab.model import Estimate

MOST_YEARS = 20.0
"""A forecast further ahead is meaningless, and is shown as "beyond 20 y"."""
YEAR = 31_557_600.0
"""Seconds per year."""
DAYS = 365.25
"""Days per year."""
_SERVICE_LABELS = {"management": "Omni (management plane)"}
_TIME_UNITS = ((1.0, 1000.0, "ms"), (300.0, 1.0, "s"), (18_000.0, 1 / 60, "min"), (math.inf, 1 / 3600, "h"))
"""For durations below a limit in seconds: the conversion factor and the unit."""


def service(name: str) -> str:
    """Return the label of a service."""
    return _SERVICE_LABELS.get(name, name)


def cost_item(name: str) -> str:
    """Return the label of a cost item; its name is a stable key."""
    return name.replace("members made anew", "member resync").replace("at rest", "keepalives")


def capitalise(text: str) -> str:
    """Capitalise the first word, unless it is a name such as ``worker-1`` or ``etcd``, or a file."""
    return text[0].upper() + text[1:] if re.match(r"(?!etcd)[a-z]+(-[a-z]+)*[ ,:] ?(?!\d+:)", text) else text


def to_sentence(text: str) -> str:
    """Return a note as a sentence that ends with a full stop."""
    return f"{capitalise(text.strip().removesuffix('.'))}."


def join_names(names: Sequence[str], limit: int = 4) -> str:
    """Join the first few names and count the rest."""
    return join_truncated(names, limit)


def minutes(value: float) -> str:
    """Format minutes with two or three digits."""
    if value >= 10:
        return f"{value:,.0f}"
    return f"{value:.2g}" if value >= 0.01 else "under 0.01"


def _with_interval(mid: str, low: str, high: str) -> str:
    """Append an interval to a formatted value, unless its ends look the same."""
    return mid if low == high else f"{mid} ({low} to {high})"


def minutes_between(low: float, mid: float, high: float) -> str:
    """Format minutes with their interval."""
    return _with_interval(f"{minutes(mid)} min", minutes(low), minutes(high))


def a_year(count: float) -> str:
    """Format a number of events per year."""
    return f"{count:.2g}" if count >= 0.001 or not count else "under 0.001"


def milliseconds(seconds: float) -> str:
    """Format a latency, which is infinite for a request that fails."""
    return "never" if math.isinf(seconds) else humanize_duration(seconds)


def years(days: float) -> str:
    """Format the time left in a forecast, up to its limit."""
    return f"beyond {MOST_YEARS:.0f} y" if days / DAYS > MOST_YEARS else humanize_duration(days * 86_400)


def years_between(low: float, mid: float, high: float) -> str:
    """Format the time left with its interval, unless its ends look the same. The arguments are days."""
    return _with_interval(years(mid), years(low), years(high))


def span(seconds: float) -> str:
    """Format a planning horizon, in months if it is a whole number of them."""
    months = seconds / (YEAR / 12)
    if months >= 1 and abs(months - round(months)) < 0.05:
        return format_count(round(months), "month")
    return years(seconds / 86_400)


def quantity(low: float, mid: float, high: float, unit: str) -> str:
    """Format an input value with its range: ``0.05 ms (0.02 to 0.2)``."""
    factor = 1.0
    if unit == "s":
        largest = max(abs(low), abs(mid), abs(high))
        factor, unit = next((factor, name) for limit, factor, name in _TIME_UNITS if largest < limit)
    low_text, mid_text, high_text = (_format_number(value * factor) for value in (low, mid, high))
    return _with_interval(f"{mid_text} {unit}", low_text, high_text)


def _format_number(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 1000 else f"{value:.3g}"


def count_others(count: int) -> str:
    """Return the end of a sentence that stands for `count` further cases; empty if there are none."""
    return f" (and {count:,} more like this)" if count > 0 else ""


def money(value: float) -> str:
    """Format an amount, with cents if it is small."""
    return f"{value:,.0f}" if value >= 10 else f"{value:.2f}"


def format_cost_change(value: float, *, is_lower_bound: bool = False) -> str:
    """Format a change of the monthly bill, with its sign."""
    amount = "+0" if abs(value) < 0.5 else f"{value:+,.0f}".replace("-", "−")
    return f"at least {amount}" if is_lower_bound else amount


def least(total: CostItem) -> str:
    """Format a bill's total with its interval. Unpriced items make it a lower bound."""
    if total.missing and not total.monthly.high:
        return "unknown"
    return f"{'at least ' if total.missing else ''}{money_between(total.monthly)}"


def money_between(monthly: Estimate) -> str:
    """Format an amount with its interval, unless its ends look the same."""
    return _with_interval(money(monthly.mid), money(monthly.low), money(monthly.high))


def used(unit: str, value: float, limit: float = 0.0) -> str:
    """Format an amount of a resource. Bytes get the kind of unit in which their `limit` was typed."""
    if unit == "B":
        return humanize_size(value, limit)
    return f"{value / 1e6:,.0f} Mbps" if unit == "bps" else f"{value:,.4g} {unit}"


def share(value: float) -> str:
    """Format a fraction as a percentage, without rounding it to 0 or 100."""
    if value in (0, 1):
        return "100 %" if value else "0 %"
    if value < 0.001:
        return "under 0.1 %"
    if value > 0.999:
        return "over 99.9 %"
    return f"{value:.1%}".replace("%", " %")


def availability(unavailability: float) -> str:
    """Format an availability as a percentage, with two digits after the leading nines."""
    digits = max(2, math.ceil(-math.log10(unavailability)) - 1) if unavailability else 2
    return f"{100 * (1 - unavailability):.{digits}f} %"
