"""Analyse the samples of a recording, in memory or through an incident folder."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import meshlab
from fakes.probe_samples import write_recording
from meshlab.incident.collect.observe.samples import WatchSamples
from meshlab.incident.detect.table import sort_findings
from meshlab.incident.pipeline import analyse_recording
from meshlab.incident.record import Incident, analyse_samples
from meshlab.incident.serialization import to_json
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


def load_recording(
    samples: WatchSamples, topology: Topology, folder: Path, logs: Mapping[str, str] | None = None
) -> meshlab.Incident:
    """Write a recording as `observe` does, and open it."""
    analyse_recording(write_recording(samples, folder, logs), topology, about={"profile": "embedded"})
    return meshlab.load_incident(folder)


def get_first_cause(incident: meshlab.Incident) -> tuple[str, list[str]]:
    """Return the catalogue id and the components of the first cause; an empty id if there is none."""
    causes = to_json(incident._summary)["ranking"]["causes"]
    return (causes[0]["fault"], causes[0]["components"]) if causes else ("", [])
