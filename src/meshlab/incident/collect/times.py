"""Formatting of Unix times."""

import math
from datetime import UTC, datetime


def format_rfc3339(seconds: float) -> str | None:
    """Return a Unix time in RFC 3339 format with microseconds, or None if it is not finite."""
    if not math.isfinite(seconds):
        return None
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="microseconds").replace("+00:00", "Z")
