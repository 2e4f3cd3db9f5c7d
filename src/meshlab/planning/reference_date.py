"""The day of an answer: what has grown since a figure was read is added until then."""

from __future__ import annotations

import os
from datetime import UTC, date, datetime

from meshlab.model.errors import InputError


def today() -> date:
    """Gives today, or the day of ``SOURCE_DATE_EPOCH`` where somebody needs the same answer on another day.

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


def day_of(option: str, text: str) -> date | None:
    """Reads a day that somebody asks for (2027-06-30); none where nothing is given.

    Raises
    ------
    InputError
        It is no day.
    """
    if not text:
        return None
    try:
        return date.fromisoformat(text)
    except ValueError:
        raise InputError.single(
            f"{option} {text}", "invalid date", f"use YYYY-MM-DD, as in {option} 2027-06-30"
        ) from None
