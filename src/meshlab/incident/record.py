"""An incident as a folder: samples, logs, rows, timeline, topology, notes - all that a report rests on."""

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
    """Everything known of one incident.

    `rows` are the lines of note, `findings` the facts in them and in what an observer saw; `not_collected` is what
    could not be had, and why.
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
        """How evidence names the file of the watch; nothing where nobody watched."""
        return "" if self.about.get("gathered") else str(self.about.get("watch", SAMPLES))

    @property
    def watched(self) -> Timeline | None:
        """What the observer saw, and nothing else: only there is it known that what is not told did not happen."""
        if not self.samples:
            return None
        seen = self.timeline.shifted(0.0)
        return replace(
            seen, events=tuple(one for one in seen.events if all(map(self.is_sample, one.evidence)))
        )

    def is_sample(self, place: str) -> bool:
        """Says whether a place of the evidence is one of the watch."""
        return bool(self.samples) and place.rpartition(":")[0] == self.samples

    def save(self, folder: Path) -> Incident:
        """Writes the incident to a folder and gives it back with that folder; samples and logs stay as they are."""
        folder.mkdir(parents=True, exist_ok=True)
        about = {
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
            folder / FINDINGS, json.dumps({"findings": [one.to_dict() for one in self.findings]}, indent=2)
        )
        _write(folder / ABOUT, json.dumps(about, indent=2))
        return replace(self, folder=folder)

    @classmethod
    def load(cls, folder: Path) -> Incident:
        """Reads an incident's folder as it was saved; `gathered.read_incident` also reads what came into it since.

        Raises
        ------
        InputError
            It is no such folder, or a part of it cannot be read; says which.
        """
        about = head(folder)
        if about.get("unfinished"):
            raise InputError.single(
                folder, "contains a recording that was cut short", f"meshlab incident {folder} reads it"
            )
        if about.get("format") != FORMAT:
            raise InputError.single(
                folder / ABOUT, "this is not an incident", f"its format must be {FORMAT!r}"
            )
        told = about.get("about", {})
        missing = about.get("not_collected", [])
        if not isinstance(told, dict) or not isinstance(missing, list):
            raise InputError.single(
                folder / ABOUT, "`about` must be a map and `not_collected` a list", _AGAIN
            )
        rows = folder / ROWS
        notes = folder / NOTES
        try:
            timeline = Timeline.from_dict(_json(folder / TIMELINE))
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise InputError.single(
                folder / TIMELINE, f"not a timeline: {error}", "recreate it from the samples"
            ) from error
        return cls(
            str(about.get("name", folder.name)),
            load(folder / TOPOLOGY),
            timeline,
            read_rows(rows) if rows.exists() else (),
            read_text(notes) if notes.exists() else "",
            folder,
            tuple(str(part) for part in missing),
            told,
            _findings(folder / FINDINGS),
        )


def begin(folder: Path, topology: Topology, name: str, about: Mapping[str, Any]) -> None:
    """Writes down what is watched before the watch begins, so that its samples can be read whatever becomes of it."""
    folder.mkdir(parents=True, exist_ok=True)
    _write(folder / TOPOLOGY, dump(topology))
    first = {"format": FORMAT, "name": name, "unfinished": True, "about": dict(about)}
    _write(folder / ABOUT, json.dumps(first, indent=2))


def head(folder: Path) -> dict[str, Any]:
    """Gives what a folder says of itself: format, name, and whether it is `unfinished`.

    Raises
    ------
    InputError
        It says nothing.
    """
    if not (folder / ABOUT).exists() and (folder / SAMPLES).exists():
        raise InputError.single(
            folder,
            "has samples but no topology: the recording was cut short",
            "pass the spec: meshlab incident FOLDER --spec SPEC",
        )
    about = _json(folder / ABOUT)
    check_document("incident", about, folder / ABOUT)
    return about


def from_samples(samples: Samples, topology: Topology, name: str, *, notes: str = "") -> Incident:
    """Gives the incident that a watch saw, without a folder."""
    seen = observed(samples, topology)
    about = {"watch": samples.source}
    return Incident(name, topology, seen, (), notes, about=about, findings=in_order(facts(seen, topology)))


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
    part = path.with_name(path.name + ".part")
    part.write_text(text, encoding="utf-8")
    part.replace(path)
