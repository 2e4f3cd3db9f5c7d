"""The reference date of an analysis, to which data sizes are projected."""

from __future__ import annotations

import os
from datetime import UTC, date, datetime

from meshlab.model.errors import InputError


def today() -> date:
    """Return today's date, or the date of ``SOURCE_DATE_EPOCH`` if it is set for reproducible output.

    References
    ----------
    reproducible-builds.org, SOURCE_DATE_EPOCH: seconds since 1970.
    """
    text = os.environ.get("SOURCE_DATE_EPOCH", "")
    if not text:
        return date.today()
    try:
        return datetime.fromtimestamp(int(text), UTC).date()
    except (ValueError, OverflowError, OSError):
        raise InputError.single(
            "SOURCE_DATE_EPOCH", f"{text!r} is not a Unix timestamp", "unset it"
        ) from None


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
