"""Analyse a recording's samples without an incident folder."""

from __future__ import annotations

from meshlab.incident.collect.observe.samples import WatchSamples
from meshlab.incident.detect.table import sort_findings
from meshlab.incident.record import Incident, analyse_samples
from meshlab.model import Topology


def build_incident_from_samples(
    samples: WatchSamples, topology: Topology, name: str, *, notes: str = ""
) -> Incident:
    """Build an in-memory incident from the samples of a recording."""
    timeline, findings = analyse_samples(samples, topology)
    about = {"watch": samples.source}
    return Incident(
        name,
        topology,
        timeline,
        (),
        notes,
        about=about,
        findings=sort_findings(findings),
    )
