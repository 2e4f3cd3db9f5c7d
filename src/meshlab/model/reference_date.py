"""The reference date of an analysis, to which data sizes are projected."""

import re
from datetime import date, timedelta

from meshlab.base.environment.clock import today as today
from meshlab.base.errors import InputError
from meshlab.base.units import UnitError, parse_with_unit


def parse_date_option(option: str, text: str) -> date | None:
    """Parse an ISO date such as 2027-06-30; return None for an empty string.

    Raises
    ------
    InputError
        The text is not a valid date.
    """
    if not text:
        return None
    try:
        return date.fromisoformat(text)
    except ValueError:
        raise InputError.single(
            f"{option} {text}", "invalid date", f"use YYYY-MM-DD, as in {option} 2027-06-30"
        ) from None


def reject_mistyped_months(argument: str, value: object) -> None:
    """Raise `InputError` for a planning period such as ``12m``, which means minutes, or ``12``."""
    if re.fullmatch(r"[1-9]\d{0,2}(\.\d+)?", str(value)):
        raise InputError.single(argument, f"{value} has no unit", f"add one, such as {value}mo for months")
    if match := re.fullmatch(r"\s*([\d.]+)\s*[mM]\s*", str(value)):
        raise InputError.single(argument, f"{value} is not in months", f"did you mean {match[1]}mo?")


def resolve_date(value: date | timedelta | str, argument: str) -> date:
    """Convert a date, its ISO text or a duration from today, such as ``12mo``, to a date.

    Raises
    ------
    InputError
        The value is none of these.
    """
    reject_mistyped_months(argument, value)
    try:
        if isinstance(value, date):
            return date(value.year, value.month, value.day)
        if isinstance(value, timedelta):
            return today() + value
        if re.match(r"\d{4}-", str(value)):
            return date.fromisoformat(value)
        return today() + timedelta(round(parse_with_unit(str(value), "duration") / 86_400))
    except UnitError, TypeError, ValueError, OverflowError:
        hint = "use a date such as 2027-06-30, or a duration such as 12mo"
        raise InputError.single(argument, f"{value!r} is not a date or a duration", hint) from None
