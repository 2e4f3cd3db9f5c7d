"""The manifest of a collection is no evidence, but says which is missing: who was silent, refused, or was cut short."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable

import orjson

from meshlab.incident.collect.files.names import shown
from meshlab.incident.collect.files.source import NotRead
from meshlab.model.formats import check_document

FORMAT = "meshlab-collection-1"
BEGINS = re.compile(rb'\s*\{\s*"format":\s*"meshlab-collection-\d+"')
LARGEST = 16 << 20
"""Bytes: a piece takes 200, and a machine has some fifty."""
_LACKING = {"silent": "did not respond", "refused": "refused", "cut short": "was cut short"}


def lacking(name: str, parts: Iterable[bytes]) -> list[NotRead]:
    """Gives what a collection could not have, once for each who was asked and each reason."""
    text = bytearray()
    for part in parts:
        text += part
        if len(text) > LARGEST:
            return [NotRead(name, "is too large for the manifest of a collection")]
    asked: dict[tuple[str, str, str], list[str]] = defaultdict(list)
    try:
        manifest = orjson.loads(text)
        check_document("collection", manifest, name)
        for piece in manifest["pieces"]:
            if how := _LACKING.get(piece["outcome"]):
                asked[str(piece["holder"]), how, str(piece["why"])].append(str(piece["what"]))
    except (ValueError, KeyError, TypeError):
        return [NotRead(name, "is damaged, so gaps in the collection cannot be listed")]
    return [
        NotRead(holder, shown(f"{how} when asked for {what[0]}{_more(what)}: {why}"))
        for (holder, how, why), what in asked.items()
    ]


def _more(what: list[str]) -> str:
    return f" and {len(what) - 1} more" if len(what) > 1 else ""
