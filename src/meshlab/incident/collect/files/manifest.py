"""Read a collection manifest to report which evidence is missing or incomplete."""

import re
from collections import defaultdict
from collections.abc import Iterable

import orjson

from meshlab.base.formats import check_document
from meshlab.base.messages.sanitize import join_truncated
from meshlab.incident.collect.files.names import make_printable
from meshlab.incident.collect.files.source import UnreadFile

FORMAT = "meshlab-collection-1"
MANIFEST_PATTERN = re.compile(rb'\s*\{\s*"format":\s*"meshlab-collection-\d+"')
MAX_MANIFEST_BYTES = 16 << 20
"""An entry takes about 200 bytes, and a machine has about fifty entries."""
_FAILURE_PHRASES = {"silent": "did not respond", "refused": "refused", "cut short": "was cut short"}


def list_missing_evidence(name: str, chunks: Iterable[bytes]) -> list[UnreadFile]:
    """Return the failures in a manifest, grouped by source and reason.

    Each entry of ``pieces`` is an artifact, with its source (``holder``), description (``what``) and failure
    reason (``why``).
    """
    text = bytearray()
    for chunk in chunks:
        text += chunk
        if len(text) > MAX_MANIFEST_BYTES:
            return [UnreadFile(name, "is too large for the manifest of a collection")]
    failures: dict[tuple[str, str, str], list[str]] = defaultdict(list)
    try:
        manifest = orjson.loads(text)
        check_document("collection", manifest, name)
        for artifact in manifest["pieces"]:
            if failure := _FAILURE_PHRASES.get(artifact["outcome"]):
                failures[str(artifact["holder"]), failure, str(artifact["why"])].append(str(artifact["what"]))
    except ValueError, KeyError, TypeError:
        return [UnreadFile(name, "is damaged, so gaps in the collection cannot be listed")]
    return [
        UnreadFile(source, make_printable(f"{failure} when asked for {join_truncated(wanted, 1)}: {reason}"))
        for (source, failure, reason), wanted in failures.items()
    ]
