"""What the rules find in a few files of evidence, read as a person's files are."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from meshlab.incident.detect.interface import Evidence, Finding, Rule
from meshlab.incident.detect.signatures import scan
from meshlab.incident.detect.table import findings
from meshlab.incident.store.events import rows
from meshlab.incident.store.ingest import ingest
from meshlab.incident.store.rows import ordered
from meshlab.model import Topology

NOTHING_DRAWN = Topology("", ())


def evidence(files: Mapping[str, str], topology: Topology | None = None) -> Evidence:
    """Gives files, name and text, as rules see them."""
    with tempfile.TemporaryDirectory() as folder:
        saved = Path(folder) / "saved"
        saved.mkdir()
        for name, text in files.items():
            (saved / name).write_text(text, encoding="utf-8")
        ingested = ingest(
            [saved / name for name in files], Path(folder) / "incident", topology=topology, year=2026
        )
        return Evidence(
            ordered(rows(ingested.folder)), topology or NOTHING_DRAWN, ingested.names, scan(ingested.folder)
        )


def found(
    rules: Rule | Sequence[Rule], files: Mapping[str, str], topology: Topology | None = None
) -> list[Finding]:
    """Gives what rules find in files."""
    seen = evidence(files, topology)
    return [one for rule in ([rules] if callable(rules) else rules) for one in rule(seen)]


def faults(*ids: str) -> Rule:
    """Return a rule that runs all detectors and keeps the findings with some fault ids."""
    return lambda seen: [one for one in findings(seen) if (one.fault or one.kind) in ids]


def mentions(finding: Finding | str, *values: str) -> bool:
    """Return whether a finding's text names some values, as whole words and in this order."""
    text = finding if isinstance(finding, str) else finding.text
    return bool(re.search(".*".join(rf"(?<!\w){re.escape(value)}(?!\w)" for value in values), text))
