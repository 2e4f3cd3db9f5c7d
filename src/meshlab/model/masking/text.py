"""Mask everything in a text that has the form of a secret."""

from __future__ import annotations

import re

from meshlab.model.masking.forms import places

MASK = "********"


def mask_text(text: str) -> str:
    """Return a text with `MASK` in place of each secret.

    Examples
    --------
    >>> mask_text("postgres://app:hunter2@db/shop")
    'postgres://app:********@db/shop'
    """
    data = text.encode(errors="replace")
    hidden = bytearray(data)
    for at, form in places(data.lower()):
        for first, last in form.spans(data, at, False):
            hidden[first:last] = bytes(last - first)
    return re.sub("\0+", MASK, hidden.decode(errors="replace"))
