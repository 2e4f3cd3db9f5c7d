"""Format times and ranges for the report."""

from meshlab.base.units import humanize_duration
from meshlab.incident.impact.service import BUDGET_S

BUDGET = f"The error budget is {humanize_duration(BUDGET_S)} (99.9 % over 30 days)."


def format_range(low: float, high: float) -> str:
    """Format a range of seconds."""
    return " to ".join(dict.fromkeys(map(humanize_duration, (low, high))))


def to_sentence(note: str) -> str:
    return f"{note[:1].upper()}{note[1:]}."
