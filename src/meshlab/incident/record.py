"""The incident and its folder format: samples, logs, rows, timeline, topology and notes."""

import json
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from meshlab.base.folders import recover_folder, stage_folder
from meshlab.base.formats import check_document
from meshlab.base.masking.text import mask_text
from meshlab.base.parsing import read_json, read_text
from meshlab.base.version import __version__
from meshlab.incident.collect.files.store import LOGS_FOLDER
from meshlab.incident.collect.observe.samples import WatchSamples
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.store.folder import NOTES_FILE, commit_analysis
from meshlab.incident.store.folder import TOPOLOGY_FILE as TOPOLOGY_FILE
from meshlab.incident.store.rows import EvidenceRow, read_rows, write_rows
from meshlab.incident.store.topology import is_derived
from meshlab.model import InputError, Timeline, Topology
from meshlab.model.spec import dump, load_stored
from meshlab.model.spec.talos_options import without_patches

FORMAT = "meshlab-incident-1"
FINDINGS_FILE = "findings.json"
SAMPLES_FILE = "samples.jsonl"
TIMELINE_FILE = "timeline.json"
ROWS_FILE = "rows.jsonl"
HEADER_FILE = "incident.json"
INTERRUPTED_NOTE = "logs and events: the recording was cut short before they were collected"
_OMITTED_URL = "https://omitted.invalid/archive.tgz"

_FOLDER_HINT = (
    "is this an incident's folder? `meshlab incident ingest LOGS -o FOLDER` makes one from logs, and"
    " `meshlab observe` from a running cluster; `meshlab triage LOGS` diagnoses logs directly"
)


@dataclass(frozen=True)
class Incident:
    """The evidence and findings of one incident.

    `rows` are the notable log records. `findings` are detected in those rows and in the recording, if there is
    one. `not_collected` lists missing evidence with the reason.

    `about` is metadata. Its keys include ``asked`` (the analysis options), ``gathered`` (true if there are only
    logs), ``watch`` (the samples file), ``read`` (file sizes at the last analysis of a recording),
    ``ranked_by`` (set in recordings since 0.8.0), ``masked_by`` (the release that masked the evidence) and
    ``profile`` (``"live"``, or ``"embedded"`` for the
    emulated cluster).
    """

    name: str
    topology: Topology
    timeline: Timeline
    rows: tuple[EvidenceRow, ...] = ()
    notes: str = ""
    folder: Path | None = None
    not_collected: tuple[str, ...] = ()
    about: Mapping[str, Any] = field(default_factory=dict, hash=False)
    findings: tuple[IncidentFinding, ...] = ()

    @property
    def samples(self) -> str:
        """The name under which the samples file is cited, or "" if there is no recording."""
        return "" if self.about.get("gathered") else str(self.about.get("watch", SAMPLES_FILE))

    @property
    def recorded_timeline(self) -> Timeline | None:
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

    def is_sample(self, location: str) -> bool:
        """Return whether a ``file:line`` refers to the samples file."""
        return bool(self.samples) and location.rpartition(":")[0] == self.samples

    def save(self, folder: Path) -> Incident:
        """Write the incident, without samples and logs, to a scratch folder. Return a copy with `folder` set."""
        folder.mkdir(parents=True, exist_ok=True)
        header = {
            "format": FORMAT,
            "name": self.name,
            "not_collected": list(self.not_collected),
            "about": dict(self.about),
        }
        texts = {
            TIMELINE_FILE: self.timeline.to_json(),
            TOPOLOGY_FILE: _dump_shareable(self.topology),
            NOTES_FILE: self.notes,
            FINDINGS_FILE: json.dumps(
                {"findings": [finding.to_dict() for finding in self.findings]}, indent=2
            ),
            HEADER_FILE: json.dumps(header, indent=2),
        }
        for name, text in texts.items():
            (folder / name).write_text(text, encoding="utf-8")
        write_rows(self.rows, folder / ROWS_FILE)
        return replace(self, folder=folder)

    @classmethod
    def load(cls, folder: Path) -> Incident:
        """Load an incident as it was saved. Use `pipeline.read_incident` to include files added since.

        Raises
        ------
        InputError
            The folder is not an incident, or one of its files cannot be read.
        """
        header = read_incident_header(folder)
        if header.get("unfinished"):
            raise InputError.single(
                folder, "contains a recording that was cut short", f"meshlab incident {folder} reads it"
            )
        if header.get("format") != FORMAT:
            raise InputError.single(
                folder / HEADER_FILE, "this is not an incident", f"its format must be {FORMAT!r}"
            )
        metadata = header.get("about", {})
        missing = header.get("not_collected", [])
        if not isinstance(metadata, dict) or not isinstance(missing, list):
            raise InputError.single(
                folder / HEADER_FILE, "`about` must be a map and `not_collected` a list", _FOLDER_HINT
            )
        rows_path = folder / ROWS_FILE
        notes_path = folder / NOTES_FILE
        try:
            timeline = Timeline.from_dict(_read_json_object(folder / TIMELINE_FILE))
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise InputError.single(
                folder / TIMELINE_FILE, f"not a timeline: {error}", "recreate it from the samples"
            ) from error
        return cls(
            str(header.get("name", folder.name)),
            load_stored(folder / TOPOLOGY_FILE),
            timeline,
            read_rows(rows_path) if rows_path.exists() else (),
            mask_text(read_text(notes_path)) if notes_path.exists() else "",
            folder,
            tuple(str(note) for note in missing),
            metadata,
            _read_findings(folder / FINDINGS_FILE),
        )


def has_spec(incident: Incident) -> bool:
    """Return whether the incident's topology came from a spec, instead of being derived from the evidence."""
    return bool(incident.samples or incident.about.get("asked", {}).get("designed"))


def has_topology(incident: Incident) -> bool:
    """Return whether the incident's topology can be simulated: it was given, or derived from the evidence."""
    return has_spec(incident) or is_derived(incident.topology)


def get_service_names(topology: Topology) -> dict[str, str]:
    """Return the topology's names for etcd, the API, Vault and Omni, by their names in findings and examples."""
    names = [
        ("etcd" if component.engine == "etcd" else "vault", component.name)
        for component in topology.raft_groups
    ]
    names += [
        ("kubernetes-api", component.name) for component in topology.services if component.role == "api"
    ]
    names += [("omni", component.name) for component in topology if component.kind == "orchestrator"]
    return dict(reversed(names))


def begin_recording(folder: Path, topology: Topology, name: str, about: Mapping[str, Any]) -> None:
    """Write the topology and header before recording, so that an interrupted recording is still readable."""
    header = {"format": FORMAT, "name": name, "unfinished": True, "about": dict(about)}
    with stage_folder(folder) as stage:
        stage.write(TOPOLOGY_FILE, _dump_shareable(topology))
        stage.write(HEADER_FILE, json.dumps(header, indent=2))
        commit_analysis(stage)


def read_incident_header(folder: Path) -> dict[str, Any]:
    """Return the contents of ``incident.json``: format, name, metadata and the ``unfinished`` flag.

    Raises
    ------
    InputError
        The file is missing or invalid.
    """
    recover_folder(folder)
    if not (folder / HEADER_FILE).exists() and (folder / SAMPLES_FILE).exists():
        raise InputError.single(
            folder,
            "has samples but no topology: the recording was cut short",
            "pass the spec: meshlab incident FOLDER --spec SPEC",
        )
    header = _read_json_object(folder / HEADER_FILE)
    check_document("incident", header, folder / HEADER_FILE)
    return header


@dataclass(frozen=True)
class StoredSettings:
    """The settings that describe the stored evidence, and so still apply when more is added."""

    name: str = ""
    topology: Topology | None = None
    aliases: Mapping[str, str] = field(default_factory=dict)
    zone: str = ""
    year: int | None = None
    profile: str | None = None


def read_stored_settings(folder: Path) -> StoredSettings:
    """Return the settings of the incident in a folder, if it has one."""
    if not (folder / HEADER_FILE).exists():
        return StoredSettings()
    header = read_incident_header(folder)
    metadata = get_metadata(header)
    options = metadata.get("asked", {})
    has_spec = options.get("designed") and (folder / TOPOLOGY_FILE).exists()
    return StoredSettings(
        str(header.get("name", "")),
        load_stored(folder / TOPOLOGY_FILE) if has_spec else None,
        aliases=options.get("map") or {},
        zone=options.get("zone", ""),
        year=options.get("year"),
        profile=metadata.get("profile"),
    )


def find_recorded_topology(inputs: Iterable[Path]) -> Topology | None:
    """Return the spec of the first recording among some inputs."""
    recording = _find_recording(inputs)
    return None if recording is None else load_stored(recording / TOPOLOGY_FILE)


def find_recorded_profile(inputs: Iterable[Path]) -> str | None:
    """Return whether the first recording among some inputs is of a ``"live"`` or an ``"embedded"`` cluster."""
    recording = _find_recording(inputs)
    if recording is None or not (recording / HEADER_FILE).exists():
        return None
    return get_metadata(read_incident_header(recording)).get("profile")


def _find_recording(inputs: Iterable[Path]) -> Path | None:
    return next(
        (path for path in inputs if (path / SAMPLES_FILE).is_file() and (path / TOPOLOGY_FILE).is_file()),
        None,
    )


def get_metadata(header: Mapping[str, Any]) -> dict[str, Any]:
    """Return `Incident.about` from a header that may be damaged."""
    return header["about"] if isinstance(header.get("about"), dict) else {}


def mark_as_masked(about: Mapping[str, Any]) -> dict[str, Any]:
    """Return `Incident.about` for evidence that this release has masked."""
    return {**about, "masked_by": __version__}


def is_masked_by_this_release(folder: Path) -> bool:
    """Return whether a folder's evidence needs no new masking. An earlier release may have masked less."""
    if not (folder / HEADER_FILE).exists():
        return False
    return get_metadata(read_incident_header(folder)).get("masked_by") == __version__


def get_requested_period(incident: Incident) -> tuple[float, float]:
    """Return the period that the analysis of an incident was limited to, in Unix seconds."""
    since, until = incident.about.get("asked", {}).get("within") or (None, None)
    return -math.inf if since is None else since, math.inf if until is None else until


def get_applied_zones(about: Mapping[str, Any]) -> dict[str, str]:
    """Return the zones of files with which an incident's evidence was read."""
    return dict(about.get("asked", {}).get("file_zones", {}))


def read_file_sizes(folder: Path) -> dict[str, int]:
    """Return the size in bytes of each file of a recording, by relative path."""
    files = [
        folder / SAMPLES_FILE,
        *sorted(path for path in (folder / LOGS_FOLDER).rglob("*") if path.is_file()),
    ]
    return {path.relative_to(folder).as_posix(): path.stat().st_size for path in files}


def analyse_samples(samples: WatchSamples, topology: Topology) -> tuple[Timeline, list[IncidentFinding]]:
    """Return the timeline and the findings of a recording."""
    # These import the simulator, which the triage of logs does not need.
    from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
    from meshlab.incident.detect.observations import detect_recorded_findings

    timeline = samples_to_timeline(samples, topology)
    return timeline, list(detect_recorded_findings(timeline, topology))


def _dump_shareable(topology: Topology) -> str:
    """Return the spec without the settings that can hold secrets. Incident folders are shared."""
    for workload in topology.workloads:
        if workload.args or workload.consensus_args or workload.initial_data:
            archive = workload.initial_data
            if archive and not archive.is_snapshot:  # A snapshot's URL has no login or query.
                archive = replace(archive, url=_OMITTED_URL)
            topology = topology.with_component(
                replace(workload, args=(), consensus_args=(), initial_data=archive)
            )
    return dump(without_patches(topology))


def _read_findings(path: Path) -> tuple[IncidentFinding, ...]:
    try:
        return (
            tuple(map(IncidentFinding.from_dict, _read_json_object(path)["findings"]))
            if path.exists()
            else ()
        )
    except (KeyError, TypeError, ValueError) as error:
        raise InputError.single(
            path, f"not a list of findings: {error!r}", "read the evidence again"
        ) from None


def _read_json_object(path: Path) -> dict[str, Any]:
    data = read_json(path, _FOLDER_HINT)
    return data if isinstance(data, dict) else {"items": data}
