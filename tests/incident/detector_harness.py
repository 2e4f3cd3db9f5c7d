"""Helpers that run detectors on inline log files, through the real parsers."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from meshlab.incident.detect.interface import Detector, Evidence, IncidentFinding
from meshlab.incident.detect.signatures import scan
from meshlab.incident.detect.table import detect_findings
from meshlab.incident.store.events import iter_evidence_rows
from meshlab.incident.store.ingest import ingest
from meshlab.incident.store.rows import sort_rows
from meshlab.model import Topology

EMPTY_TOPOLOGY = Topology("", ())


def build_evidence(files: Mapping[str, str], topology: Topology | None = None) -> Evidence:
    """Parse files, given as a map from name to content, into detector input."""
    with tempfile.TemporaryDirectory() as folder:
        input_dir = Path(folder) / "saved"
        input_dir.mkdir()
        for name, text in files.items():
            (input_dir / name).write_text(text, encoding="utf-8")
        ingested = ingest(
            [input_dir / name for name in files], Path(folder) / "incident", topology=topology, year=2026
        )
        return Evidence(
            sort_rows(iter_evidence_rows(ingested.folder)),
            topology or EMPTY_TOPOLOGY,
            ingested.names,
            scan(ingested.folder),
        )


def run_detectors(
    rules: Detector | Sequence[Detector], files: Mapping[str, str], topology: Topology | None = None
) -> list[IncidentFinding]:
    """Return the findings of one or more detectors on some files."""
    parsed = build_evidence(files, topology)
    return [finding for rule in ([rules] if callable(rules) else rules) for finding in rule(parsed)]


def make_detector(*ids: str) -> Detector:
    """Return a detector that runs all detectors and returns only the findings with these fault ids."""
    return lambda parsed: [
        finding for finding in detect_findings(parsed) if (finding.fault or finding.kind) in ids
    ]


def mentions(finding: IncidentFinding | str, *values: str) -> bool:
    """Return whether a finding's text names some values, as whole words and in this order."""
    text = finding if isinstance(finding, str) else finding.text
    return bool(re.search(".*".join(rf"(?<!\w){re.escape(value)}(?!\w)" for value in values), text))
