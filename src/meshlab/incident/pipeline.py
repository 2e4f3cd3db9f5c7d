"""The incident pipeline: collect, parse, align clocks, store, detect, episodes, rank, advise.

Each stage reads only the results of earlier ones. The reports are rendered from the folder written here.
"""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.incident.catalogue.table import Catalogue, load_catalogue
from meshlab.incident.collect.files.store import LIST, LOGS
from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.collect.observe.samples import Samples, is_of_samples, read_samples
from meshlab.incident.detect.capture import Capture, capture_state, unreported
from meshlab.incident.detect.interface import Evidence, Finding, as_said
from meshlab.incident.detect.metrics import without_mixed_clusters
from meshlab.incident.detect.observations import facts
from meshlab.incident.detect.signatures import scan
from meshlab.incident.detect.state import heard, leaders, members, seals, silent
from meshlab.incident.detect.table import findings, in_order
from meshlab.incident.detect.timeline import timeline
from meshlab.incident.diagnosis import diagnose
from meshlab.incident.episodes.baseline import Baseline
from meshlab.incident.episodes.selection import select, with_episodes
from meshlab.incident.record import ABOUT, SAMPLES, TOPOLOGY, Incident, begin, head
from meshlab.incident.store.events import rows
from meshlab.incident.store.ingest import Ingested, Progress, ingest, insist_on_lines, told
from meshlab.incident.store.lines import original_lines
from meshlab.incident.store.rows import ALWAYS, Row, ordered
from meshlab.incident.store.snapshot import assemble
from meshlab.incident.store.spans import capture_time, log_spans
from meshlab.incident.store.templates import templates
from meshlab.incident.store.topology import derived, seen
from meshlab.model import InputError, Timeline, Topology
from meshlab.model.errors import Problem
from meshlab.model.formats import check_document
from meshlab.model.parsing import read_json
from meshlab.model.snapshot import Snapshot
from meshlab.model.spec import load

GATHERED = "gathered.json"
FORMAT = "meshlab-gathered-1"
CUT_SHORT = "logs and events: the recording was cut short before they were collected"
_NOTHING_YET = Timeline("observed", 0.0)
MOST_LINES = 20
"""The number of unparsed lines per file whose line numbers are stored."""
_PARTS = {
    **dict.fromkeys(
        ("files", "unread", "clocks", "findings", "members", "seals", "unexplained", "silent"), list
    ),
    **dict.fromkeys(("not_understood", "heard", "ranking"), dict),
}
"""The keys that a stored summary must have, and their types."""
_EPISODE_PARTS = {"episodes": list, "background": list, "other_errors": list, "capture": dict}
_AGAIN = "read the files again: meshlab incident ingest"


@dataclass(frozen=True)
class Gathered:
    """An analysed incident with its ingested files, its findings and a JSON summary."""

    incident: Incident
    read: Ingested
    findings: tuple[Finding, ...]
    known: Mapping[str, Any]
    snapshot: Snapshot = field(default_factory=Snapshot, compare=False, repr=False)

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON summary of the inputs, the findings and the cluster state."""
        return dict(self.known)


def gather(
    paths: Sequence[str | Path],
    folder: Path,
    *,
    topology: Topology | None = None,
    given: Mapping[str, str] | None = None,
    zone: str = "",
    year: int | None = None,
    within: tuple[float, float] = ALWAYS,
    name: str = "",
    progress: Progress | None = None,
    at: float | None = None,
    rules: str | Path | Sequence[str | Path] | None = None,
) -> Gathered:
    """Diagnose files, folders, archives or standard input, and store the incident in `folder`.

    See `ingest` for the parameters not listed here.

    Parameters
    ----------
    within
        Limit findings and episodes to this period (Unix seconds). Names, clocks, the state at capture and the
        baseline of normal messages still come from all lines, and lines without a timestamp always count.
    at
        Select the episode at this time (Unix seconds) instead of the ongoing or most severe one.
    rules
        Files or directories with additional fault signatures.

    Raises
    ------
    InputError
        No input is readable or within the period, a rule is invalid, or `folder` holds other data.
    """
    if (folder / SAMPLES).exists():
        message = "contains a recorded incident, which would be overwritten"
        hint = f"copy the files into {folder / LOGS}, or pass it as an input and write elsewhere: -o FOLDER"
        raise InputError.single(folder, message, hint)
    catalogue = load_catalogue(rules)
    recordings = [
        Path(path) for path in paths if (Path(path) / SAMPLES).is_file() and (Path(path) / TOPOLOGY).is_file()
    ]
    if topology is None and recordings:
        topology = load(recordings[0] / TOPOLOGY)
    profile = (
        _about(head(recordings[0])).get("profile")
        if recordings and (recordings[0] / ABOUT).exists()
        else None
    )
    ingested = ingest(paths, folder, topology=topology, given=given, zone=zone, year=year, progress=progress)
    if not ingested.tallies:
        problems = [Problem(skipped.name, 0, 0, skipped.why) for skipped in ingested.not_read[:MOST_LINES]]
        raise InputError(problems or [Problem(str(path), 0, 0, "contains nothing to read") for path in paths])
    options = {"designed": topology is not None, "map": dict(given or {}), "zone": zone, "year": year}
    if within != ALWAYS:
        options["within"] = [end if math.isfinite(end) else None for end in within]
    draft = Incident(
        name or folder.name,
        topology or seen(ingested.names, name or folder.name),
        _NOTHING_YET,
        not_collected=tuple(f"{skipped.name} {skipped.why}" for skipped in ingested.not_read),
        about={"asked": options, **({"profile": profile} if profile else {})},
    )
    result = _analyse(ingested, draft, catalogue, designed=topology is not None, at=at)
    if within != ALWAYS:
        insist_on_lines(ingested, within)  # Checked last, so that the folder never mixes two runs.
    return result


def asked_within(incident: Incident) -> tuple[float, float]:
    """Return the period that the analysis of an incident was limited to, in Unix seconds."""
    since, until = incident.about.get("asked", {}).get("within") or (None, None)
    return -math.inf if since is None else since, math.inf if until is None else until


def of_watch(
    folder: Path,
    topology: Topology,
    name: str = "",
    *,
    notes: str = "",
    not_collected: Sequence[str] = (),
    about: Mapping[str, Any] | None = None,
) -> Incident:
    """Build an incident from the ``samples.jsonl`` and ``logs/`` of a recording.

    Raises
    ------
    InputError
        The samples file is corrupt. The error names the line.
    """
    samples = read_samples(folder / SAMPLES)
    if not (folder / ABOUT).exists():
        begin(folder, topology, name or folder.name, about or {})
    file_sizes = _left_in(folder)
    ingested = ingest([folder], folder, topology=topology)
    # An empty log is not missing evidence, and the collectors have already reported their own failures.
    unread = (
        f"{skipped.name} {skipped.why}" for skipped in ingested.not_read if file_sizes.get(skipped.name)
    )
    missing = tuple(dict.fromkeys((*not_collected, *unread)))
    draft = Incident(
        name or folder.name,
        topology,
        _NOTHING_YET,
        (),
        notes,
        None,
        missing,
        {**(about or {}), "read": file_sizes},
    )
    return _analyse(ingested, draft, load_catalogue(), samples=samples).incident


def read_incident(folder: Path) -> Incident:
    """Load an incident. A recording is analysed again if it was interrupted or its files have changed.

    Raises
    ------
    InputError
        The folder is not an incident, or one of its files cannot be read.
    """
    header = head(folder)
    if header.get("unfinished"):
        topology = load(folder / TOPOLOGY)
        name = str(header.get("name", folder.name))
        return of_watch(folder, topology, name, not_collected=(CUT_SHORT,), about=_about(header))
    incident = Incident.load(folder)
    if not (folder / SAMPLES).is_file() or (
        "names" in incident.about and incident.about.get("read") == _left_in(folder)
    ):
        return incident
    missing = [note for note in incident.not_collected if not note.startswith(f"{LOGS}/")]
    return of_watch(
        folder,
        incident.topology,
        incident.name,
        notes=incident.notes,
        not_collected=missing,
        about=incident.about,
    )


def _about(said: Mapping[str, Any]) -> dict[str, Any]:
    return said["about"] if isinstance(said.get("about"), dict) else {}


def _left_in(folder: Path) -> dict[str, int]:
    """Return the size in bytes of each file of a recording, by relative path."""
    files = [folder / SAMPLES, *sorted(path for path in (folder / LOGS).rglob("*") if path.is_file())]
    return {path.relative_to(folder).as_posix(): path.stat().st_size for path in files}


def _watch(read: Ingested, topology: Topology, designed: bool) -> tuple[Samples | None, list[str]]:
    """Return the longest usable recording, and a note on why each of the others is read only as a log."""
    recordings: list[Samples] = []
    notes = []
    for source in read.sources:
        if not is_of_samples(source.path):
            continue
        try:
            samples = read_samples(source.path, source.name)
        except InputError as error:
            notes.append(f"{source.name} is an incomplete recording: {error.problems[0].message}")
            continue
        probed = samples.of("machine").keys()
        if designed and probed and all(name in topology for name in probed):
            recordings.append(samples)
        else:
            notes.append(
                f"{source.name} records machines that are not in the spec: pass its spec with --spec"
            )
    recordings.sort(key=lambda recording: -recording.horizon)
    notes += [
        f"{recording.source} is a second recording: analyse it separately" for recording in recordings[1:]
    ]
    return next(iter(recordings), None), notes


def _on_one_clock(samples: Samples, noted: Sequence[Row]) -> Samples:
    """Correct the epoch of the samples if the logs prove that the observer's clock is skewed."""
    first = min(
        (row for row in noted if row.source == samples.source), key=lambda row: row.line, default=None
    )
    if first is None or not first.dated or first.t_lo <= samples.epoch <= first.t_hi:
        return samples
    return replace(samples, epoch=first.time)


def _analyse(
    read: Ingested,
    known: Incident,
    catalogue: Catalogue,
    *,
    designed: bool = True,
    samples: Samples | None = None,
    at: float | None = None,
) -> Gathered:
    """Run the stages that follow the store, and save the result. `draft` holds the incident's name and options."""
    folder = read.folder
    cluster = known.topology
    within = asked_within(known)
    samples, recording_notes = (samples, []) if samples else _watch(read, cluster, designed)

    stored_rows, metrics_notes = without_mixed_clusters(ordered(rows(folder, bursts=True)))
    all_evidence = Evidence(stored_rows, cluster, read.names, scan(folder, catalogue))
    status_rows = as_said(row for row in all_evidence.rows if "capture" in row.keys)
    snapshot = assemble(read.objects, read.not_read, read.names, status_rows)
    capture = capture_state(snapshot, all_evidence, capture_time(folder) or math.nan, read.not_read)
    evidence = _limited(all_evidence, capture, within)
    log_findings = findings(evidence)
    if not samples and not within[1] < capture.at:
        log_findings = (*log_findings, *unreported(capture, log_findings, evidence))
    recording = observed(_on_one_clock(samples, evidence.rows), cluster) if samples else None
    all_findings = in_order((*log_findings, *(facts(recording, cluster) if recording else ())))

    messages = [template for template in templates(folder) if not samples or template.file != samples.source]
    baseline = Baseline(messages, log_spans(folder), catalogue.is_harmless)
    diagnosis = diagnose(
        all_findings, all_evidence, capture, baseline, partial(original_lines, folder), within
    )

    summary = select({**_summary(read, known, evidence, all_findings, samples), **diagnosis}, at=at)
    summary["silent"] = silent(summary, [machine.name for machine in cluster.machines] if designed else ())
    named_rows = _with_names(evidence, samples)
    metadata = (
        _about_watch(read, samples) if samples else {"gathered": True, "leaders": leaders(all_evidence)}
    )
    incident = replace(
        known,
        topology=cluster if designed else derived(read, snapshot, summary["members"], cluster),
        timeline=timeline(named_rows, log_findings, recording),
        rows=named_rows,
        findings=all_findings,
        not_collected=(*known.not_collected, *recording_notes, *metrics_notes),
        about={**known.about, **metadata},
    ).save(folder)
    (folder / GATHERED).write_text(json.dumps(summary, indent=2, ensure_ascii=False), encoding="utf-8")
    return Gathered(incident, read, all_findings, summary, snapshot)


def _limited(evidence: Evidence, capture: Capture, within: tuple[float, float]) -> Evidence:
    """Return the evidence of a period, including status checks that failed earlier and still fail."""
    if within == ALWAYS:
        return evidence
    failing = {location for check in capture.failing for location in check.proofs}

    def is_selected(row: Row) -> bool:
        return row.t_lo <= within[1] and (row.t_hi + row.took >= within[0] or row.evidence in failing)

    matches = tuple(match for match in evidence.matched if is_selected(match.row))
    return replace(evidence, rows=tuple(filter(is_selected, evidence.rows)), matches=matches)


def _with_names(evidence: Evidence, samples: Samples | None) -> tuple[Row, ...]:
    """Return the log rows with member ids replaced by machine names. Samples reach the timeline separately."""
    return tuple(
        row if (text := evidence.names.told(row.text)) == row.text else replace(row, text=text)
        for row in evidence.rows
        if not samples or row.source != samples.source
    )


def _about_watch(read: Ingested, samples: Samples) -> dict[str, Any]:
    """Return the recording's file, and the other names of each machine, including its Vault pods."""
    names = {name: list(aliases) for name, aliases in read.names.machines.items()}
    for machine, vault_samples in samples.of("vault").items():
        pods = (str(sample.answer["pod"]) for sample in vault_samples if sample.answer.get("pod"))
        names[machine] = list(dict.fromkeys((*names.get(machine, ()), *pods)))
    return {"watch": samples.source, "names": names}


def _summary(
    read: Ingested, known: Incident, evidence: Evidence, found: Sequence[Finding], samples: Samples | None
) -> dict[str, Any]:
    """Return the JSON summary of the input files and findings."""
    return {
        "format": FORMAT,
        "name": known.name,
        **told(read, asked_within(known)),
        **({"watched": samples.source} if samples else {}),
        "not_understood": {
            path: [line for line, _ in tally.listed[:MOST_LINES]]
            for path, tally in read.tallies.items()
            if tally.listed
        },
        "heard": heard(read.folder),
        "findings": [finding.to_dict() for finding in found],
        "members": members(evidence),
        "seals": seals(evidence),
    }


def gathered_in(folder: Path) -> dict[str, Any] | None:
    """Return the stored `PipelineResult.to_dict` of a folder, or None if it holds no analysed incident.

    Raises
    ------
    InputError
        The summary is missing, invalid or in another format version.
    """
    if not (folder / ABOUT).exists():
        return None
    if (folder / SAMPLES).exists():
        read_incident(folder)
    if not _about(head(folder)).keys() & {"gathered", "read"} and not (folder / LIST).exists():
        return None
    summary = read_json(folder / GATHERED, _AGAIN)
    check_document("gathered", summary, folder / GATHERED)
    if not isinstance(summary, dict) or summary.get("format") != FORMAT:
        raise InputError.single(folder / GATHERED, f"its format must be {FORMAT!r}", _AGAIN)
    required = _PARTS | (_EPISODE_PARTS if "episodes" in summary else {})
    invalid = [
        name for name, expected_type in required.items() if not isinstance(summary.get(name), expected_type)
    ]
    if invalid:
        raise InputError.single(
            folder / GATHERED, f"has missing or invalid keys: {', '.join(invalid)}", _AGAIN
        )
    try:
        return select(with_episodes(summary), index=summary.get("episode"))
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise InputError.single(folder / GATHERED, f"has an invalid diagnosis: {error!r}", _AGAIN) from None
