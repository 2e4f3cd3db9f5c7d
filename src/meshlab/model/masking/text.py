"""Mask the secrets in a string."""

from __future__ import annotations

import re

from meshlab.model.masking.patterns import find_secret_candidates

MASK = "********"


def mask_text(text: str) -> str:
    """Return a text with `MASK` in place of each secret.

    Examples
    --------
    >>> mask_text("postgres://app:hunter2@db/shop")
    'postgres://app:********@db/shop'
    """
    data = text.encode(errors="replace")
    masked = bytearray(data)
    for offset, pattern in find_secret_candidates(data.lower()):
        for start, end in pattern.find_spans(data, offset, False):
            # NUL bytes preserve the offsets of other spans. Each run of them becomes one mask below.
            masked[start:end] = bytes(end - start)
    return re.sub("\0+", MASK, masked.decode(errors="replace"))
