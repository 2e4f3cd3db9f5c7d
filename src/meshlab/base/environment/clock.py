"""Today's date, for the results that depend on it."""

import os
from datetime import UTC, date, datetime

from meshlab.base.errors import InputError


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
    except ValueError, OverflowError, OSError:
        raise InputError.single(
            "SOURCE_DATE_EPOCH", f"{text!r} is not a Unix timestamp", "unset it"
        ) from None
