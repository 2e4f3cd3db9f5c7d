"""The incident and its folder format: samples, logs, rows, timeline, topology and notes."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.collect.observe.samples import Samples
from meshlab.incident.detect.interface import Finding
from meshlab.incident.detect.observations import facts
from meshlab.incident.detect.table import in_order
from meshlab.incident.store.rows import Row, read_rows, write_rows
from meshlab.model import InputError, Timeline, Topology
from meshlab.model.formats import check_document
from meshlab.model.parsing import read_json, read_text
from meshlab.model.spec import dump, load

FORMAT = "meshlab-incident-1"
FINDINGS = "findings.json"
SAMPLES = "samples.jsonl"
TIMELINE = "timeline.json"
TOPOLOGY = "topology.yaml"
NOTES = "notes.md"
ROWS = "rows.jsonl"
ABOUT = "incident.json"


_AGAIN = "is this an incident's folder? `meshlab observe` writes one"


@dataclass(frozen=True)
class Incident:
    """The evidence and findings of one incident.

    `rows` are the notable log records. `findings` are detected in those rows and in the recording, if there is
    one. `not_collected` lists missing evidence with the reason. `about` is metadata, such as the analysis
    options.
    """

    name: str
    topology: Topology
    timeline: Timeline
    rows: tuple[Row, ...] = ()
    notes: str = ""
    folder: Path | None = None
    not_collected: tuple[str, ...] = ()
    about: Mapping[str, Any] = field(default_factory=dict, hash=False)
    findings: tuple[Finding, ...] = ()

    @property
    def samples(self) -> str:
        """The name under which the samples file is cited, or "" if there is no recording."""
        return "" if self.about.get("gathered") else str(self.about.get("watch", SAMPLES))

    @property
    def watched(self) -> Timeline | None:
        """The timeline without log events, or None if there is no recording.

        Only in a recording does the absence of an event show that it did not happen.
        """
        if not self.samples:
            return None
        timeline = self.timeline.shifted(0.0)
        return replace(
            timeline,
            events=tuple(event for event in timeline.events if all(map(self.is_sample, event.evidence))),
        )

    def is_sample(self, place: str) -> bool:
        """Return whether a ``file:line`` refers to the samples file."""
        return bool(self.samples) and place.rpartition(":")[0] == self.samples

    def save(self, folder: Path) -> Incident:
        """Write the incident and return a copy with `folder` set. Samples and logs are not modified."""
        folder.mkdir(parents=True, exist_ok=True)
        header = {
            "format": FORMAT,
            "name": self.name,
            "not_collected": list(self.not_collected),
            "about": dict(self.about),
        }
        _write(folder / TIMELINE, self.timeline.to_json())
        _write(folder / TOPOLOGY, dump(self.topology))
        _write(folder / NOTES, self.notes)
        write_rows(self.rows, folder / ROWS)
        _write(
            folder / FINDINGS,
            json.dumps({"findings": [finding.to_dict() for finding in self.findings]}, indent=2),
        )
        _write(folder / ABOUT, json.dumps(header, indent=2))
        return replace(self, folder=folder)

    @classmethod
    def load(cls, folder: Path) -> Incident:
        """Load an incident as it was saved. Use `pipeline.read_incident` to include files added since.

        Raises
        ------
        InputError
            The folder is not an incident, or one of its files cannot be read.
        """
        header = head(folder)
        if header.get("unfinished"):
            raise InputError.single(
                folder, "contains a recording that was cut short", f"meshlab incident {folder} reads it"
            )
        if header.get("format") != FORMAT:
            raise InputError.single(
                folder / ABOUT, "this is not an incident", f"its format must be {FORMAT!r}"
            )
        metadata = header.get("about", {})
        missing = header.get("not_collected", [])
        if not isinstance(metadata, dict) or not isinstance(missing, list):
            raise InputError.single(
                folder / ABOUT, "`about` must be a map and `not_collected` a list", _AGAIN
            )
        rows_path = folder / ROWS
        notes_path = folder / NOTES
        try:
            timeline = Timeline.from_dict(_json(folder / TIMELINE))
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise InputError.single(
                folder / TIMELINE, f"not a timeline: {error}", "recreate it from the samples"
            ) from error
        return cls(
            str(header.get("name", folder.name)),
            load(folder / TOPOLOGY),
            timeline,
            read_rows(rows_path) if rows_path.exists() else (),
            read_text(notes_path) if notes_path.exists() else "",
            folder,
            tuple(str(part) for part in missing),
            metadata,
            _findings(folder / FINDINGS),
        )


def begin(folder: Path, topology: Topology, name: str, about: Mapping[str, Any]) -> None:
    """Write the topology and header before recording, so that an interrupted recording is still readable."""
    folder.mkdir(parents=True, exist_ok=True)
    _write(folder / TOPOLOGY, dump(topology))
    header = {"format": FORMAT, "name": name, "unfinished": True, "about": dict(about)}
    _write(folder / ABOUT, json.dumps(header, indent=2))


def head(folder: Path) -> dict[str, Any]:
    """Return the contents of ``incident.json``: format, name, metadata and the ``unfinished`` flag.

    Raises
    ------
    InputError
        The file is missing or invalid.
    """
    if not (folder / ABOUT).exists() and (folder / SAMPLES).exists():
        raise InputError.single(
            folder,
            "has samples but no topology: the recording was cut short",
            "pass the spec: meshlab incident FOLDER --spec SPEC",
        )
    header = _json(folder / ABOUT)
    check_document("incident", header, folder / ABOUT)
    return header


def from_samples(samples: Samples, topology: Topology, name: str, *, notes: str = "") -> Incident:
    """Build an in-memory incident from the samples of a recording."""
    timeline = observed(samples, topology)
    about = {"watch": samples.source}
    return Incident(
        name, topology, timeline, (), notes, about=about, findings=in_order(facts(timeline, topology))
    )


def _findings(path: Path) -> tuple[Finding, ...]:
    try:
        return tuple(map(Finding.from_dict, _json(path)["findings"])) if path.exists() else ()
    except (KeyError, TypeError, ValueError) as error:
        raise InputError.single(
            path, f"not a list of findings: {error!r}", "read the evidence again"
        ) from None


def _json(path: Path) -> dict[str, Any]:
    data = read_json(path, _AGAIN)
    return data if isinstance(data, dict) else {"items": data}


def _write(path: Path, text: str) -> None:
    temporary = path.with_name(path.name + ".part")
    temporary.write_text(text, encoding="utf-8")
    temporary.replace(path)
