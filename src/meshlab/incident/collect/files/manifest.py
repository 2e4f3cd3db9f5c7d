"""Read a collection manifest to report which evidence is missing or incomplete."""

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
"""An entry takes about 200 bytes, and a machine has about fifty entries."""
_LACKING = {"silent": "did not respond", "refused": "refused", "cut short": "was cut short"}


def lacking(name: str, parts: Iterable[bytes]) -> list[NotRead]:
    """Return the failures in a manifest, grouped by source and reason."""
    text = bytearray()
    for part in parts:
        text += part
        if len(text) > LARGEST:
            return [NotRead(name, "is too large for the manifest of a collection")]
    failures: dict[tuple[str, str, str], list[str]] = defaultdict(list)
    try:
        manifest = orjson.loads(text)
        check_document("collection", manifest, name)
        for artifact in manifest["pieces"]:
            if failure := _LACKING.get(artifact["outcome"]):
                failures[str(artifact["holder"]), failure, str(artifact["why"])].append(str(artifact["what"]))
    except (ValueError, KeyError, TypeError):
        return [NotRead(name, "is damaged, so gaps in the collection cannot be listed")]
    return [
        NotRead(source, shown(f"{failure} when asked for {descriptions[0]}{_more(descriptions)}: {reason}"))
        for (source, failure, reason), descriptions in failures.items()
    ]


def _more(what: list[str]) -> str:
    return f" and {len(what) - 1} more" if len(what) > 1 else ""
