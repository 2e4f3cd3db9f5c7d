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
"""Lines of a file that were not understood whose numbers are kept."""
_PARTS = {
    **dict.fromkeys(
        ("files", "unread", "clocks", "findings", "members", "seals", "unexplained", "silent"), list
    ),
    **dict.fromkeys(("not_understood", "heard", "ranking"), dict),
}
"""What must be there to say what is known."""
_EPISODE_PARTS = {"episodes": list, "background": list, "other_errors": list, "capture": dict}
_AGAIN = "read the files again: meshlab incident ingest"


@dataclass(frozen=True)
class Gathered:
    """An incident made of files: what was read, the facts that were found in it, and all of it as `known` for JSON."""

    incident: Incident
    read: Ingested
    findings: tuple[Finding, ...]
    known: Mapping[str, Any]
    snapshot: Snapshot = field(default_factory=Snapshot, compare=False, repr=False)

    def to_dict(self) -> dict[str, Any]:
        """Gives what was read and found, and how the cluster stood, for JSON."""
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
    watches = [
        Path(path) for path in paths if (Path(path) / SAMPLES).is_file() and (Path(path) / TOPOLOGY).is_file()
    ]
    if topology is None and watches:
        topology = load(watches[0] / TOPOLOGY)
    profile = _about(head(watches[0])).get("profile") if watches and (watches[0] / ABOUT).exists() else None
    read = ingest(paths, folder, topology=topology, given=given, zone=zone, year=year, progress=progress)
    if not read.tallies:
        why = [Problem(one.name, 0, 0, one.why) for one in read.not_read[:MOST_LINES]]
        raise InputError(why or [Problem(str(path), 0, 0, "contains nothing to read") for path in paths])
    asked = {"designed": topology is not None, "map": dict(given or {}), "zone": zone, "year": year}
    if within != ALWAYS:
        asked["within"] = [end if math.isfinite(end) else None for end in within]
    known = Incident(
        name or folder.name,
        topology or seen(read.names, name or folder.name),
        _NOTHING_YET,
        not_collected=tuple(f"{one.name} {one.why}" for one in read.not_read),
        about={"asked": asked, **({"profile": profile} if profile else {})},
    )
    gathered = _analyse(read, known, catalogue, designed=topology is not None, at=at)
    if within != ALWAYS:
        insist_on_lines(read, within)  # only now: the folder is to be of one reading, not half of the last
    return gathered


def asked_within(incident: Incident) -> tuple[float, float]:
    """Gives from when to when the lines of an incident were to be judged."""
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
    """Makes an incident of what a watch has left in its folder: ``samples.jsonl``, and whatever lies in ``logs/``.

    Raises
    ------
    InputError
        The samples are damaged; names the line.
    """
    samples = read_samples(folder / SAMPLES)
    if not (folder / ABOUT).exists():
        begin(folder, topology, name or folder.name, about or {})
    there = _left_in(folder)
    read = ingest([folder], folder, topology=topology)
    # That a machine had nothing to say is no lack, and what a collection lacks its collectors have said.
    unread = (f"{one.name} {one.why}" for one in read.not_read if there.get(one.name))
    lacking = tuple(dict.fromkeys((*not_collected, *unread)))
    known = Incident(
        name or folder.name,
        topology,
        _NOTHING_YET,
        (),
        notes,
        None,
        lacking,
        {**(about or {}), "read": there},
    )
    return _analyse(read, known, load_catalogue(), samples=samples).incident


def read_incident(folder: Path) -> Incident:
    """Gives the incident of a folder; of a watch, also where it was cut short or files were laid into it since.

    Raises
    ------
    InputError
        It is no such folder, or a part of it cannot be read; says which.
    """
    said = head(folder)
    if said.get("unfinished"):
        topology = load(folder / TOPOLOGY)
        name = str(said.get("name", folder.name))
        return of_watch(folder, topology, name, not_collected=(CUT_SHORT,), about=_about(said))
    known = Incident.load(folder)
    if not (folder / SAMPLES).is_file() or (
        "names" in known.about and known.about.get("read") == _left_in(folder)
    ):
        return known
    lacking = [one for one in known.not_collected if not one.startswith(f"{LOGS}/")]
    return of_watch(
        folder, known.topology, known.name, notes=known.notes, not_collected=lacking, about=known.about
    )


def _about(said: Mapping[str, Any]) -> dict[str, Any]:
    return said["about"] if isinstance(said.get("about"), dict) else {}


def _left_in(folder: Path) -> dict[str, int]:
    """Gives the size of each file of a watch, by its name as evidence."""
    files = [folder / SAMPLES, *sorted(one for one in (folder / LOGS).rglob("*") if one.is_file())]
    return {one.relative_to(folder).as_posix(): one.stat().st_size for one in files}


def _watch(read: Ingested, topology: Topology, designed: bool) -> tuple[Samples | None, list[str]]:
    """Gives the longest watch among the files, and says of each other why it is only read line by line."""
    found: list[Samples] = []
    left = []
    for source in (one for one in read.sources if is_of_samples(one.path)):
        try:
            samples = read_samples(source.path, source.name)
        except InputError as error:
            left.append(f"{source.name} is an incomplete recording: {error.problems[0].message}")
            continue
        asked = samples.of("machine").keys()
        if designed and asked and all(name in topology for name in asked):
            found.append(samples)
        else:
            left.append(f"{source.name} records machines that are not in the spec: pass its spec with --spec")
    found.sort(key=lambda one: -one.horizon)
    return next(iter(found), None), left + [
        f"{one.source} is a second recording: analyse it separately" for one in found[1:]
    ]


def _on_one_clock(samples: Samples, noted: Sequence[Row]) -> Samples:
    """Gives the samples with their zero in true time, where the logs prove that the observer's clock is off."""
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
    """Run the stages that follow the store, and save the result. `known` holds the incident's name and options."""
    folder = read.folder
    cluster = known.topology
    within = asked_within(known)
    samples, unwatched = (samples, []) if samples else _watch(read, cluster, designed)

    stored_rows, mixed = without_mixed_clusters(ordered(rows(folder, bursts=True)))
    whole = Evidence(stored_rows, cluster, read.names, scan(folder, catalogue))
    status_rows = as_said(row for row in whole.rows if "capture" in row.keys)
    snapshot = assemble(read.objects, read.not_read, read.names, status_rows)
    capture = capture_state(snapshot, whole, capture_time(folder) or math.nan, read.not_read)
    evidence = _limited(whole, capture, within)
    logged = findings(evidence)
    if not samples and not within[1] < capture.at:
        logged = (*logged, *unreported(capture, logged, evidence))
    watch = observed(_on_one_clock(samples, evidence.rows), cluster) if samples else None
    found = in_order((*logged, *(facts(watch, cluster) if watch else ())))

    messages = [one for one in templates(folder) if not samples or one.file != samples.source]
    baseline = Baseline(messages, log_spans(folder), catalogue.is_harmless)
    diagnosis = diagnose(found, whole, capture, baseline, partial(original_lines, folder), within)

    summary = select({**_summary(read, known, evidence, found, samples), **diagnosis}, at=at)
    summary["silent"] = silent(summary, [machine.name for machine in cluster.machines] if designed else ())
    named = _with_names(evidence, samples)
    about = _about_watch(read, samples) if samples else {"gathered": True, "leaders": leaders(whole)}
    incident = replace(
        known,
        topology=cluster if designed else derived(read, snapshot, summary["members"], cluster),
        timeline=timeline(named, logged, watch),
        rows=named,
        findings=found,
        not_collected=(*known.not_collected, *unwatched, *mixed),
        about={**known.about, **about},
    ).save(folder)
    (folder / GATHERED).write_text(json.dumps(summary, indent=2, ensure_ascii=False), encoding="utf-8")
    return Gathered(incident, read, found, summary, snapshot)


def _limited(evidence: Evidence, capture: Capture, within: tuple[float, float]) -> Evidence:
    """Return the evidence of a period, including status checks that failed earlier and still fail."""
    if within == ALWAYS:
        return evidence
    failing = {place for check in capture.failing for place in check.proofs}

    def selected(row: Row) -> bool:
        return row.t_lo <= within[1] and (row.t_hi + row.took >= within[0] or row.evidence in failing)

    matches = tuple(match for match in evidence.matched if selected(match.row))
    return replace(evidence, rows=tuple(filter(selected, evidence.rows)), matches=matches)


def _with_names(evidence: Evidence, samples: Samples | None) -> tuple[Row, ...]:
    """Return the log rows with member ids replaced by machine names. Samples reach the timeline separately."""
    return tuple(
        row if (text := evidence.names.told(row.text)) == row.text else replace(row, text=text)
        for row in evidence.rows
        if not samples or row.source != samples.source
    )


def _about_watch(read: Ingested, samples: Samples) -> dict[str, Any]:
    """Return the recording's file, and the other names of each machine, including its Vault pods."""
    names = {name: list(also) for name, also in read.names.machines.items()}
    for machine, own in samples.of("vault").items():
        pods = (str(one.answer["pod"]) for one in own if one.answer.get("pod"))
        names[machine] = list(dict.fromkeys((*names.get(machine, ()), *pods)))
    return {"watch": samples.source, "names": names}


def _summary(
    read: Ingested, known: Incident, evidence: Evidence, found: Sequence[Finding], samples: Samples | None
) -> dict[str, Any]:
    """Return what was read and detected, for JSON."""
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
        "findings": [one.to_dict() for one in found],
        "members": members(evidence),
        "seals": seals(evidence),
    }


def gathered_in(folder: Path) -> dict[str, Any] | None:
    """Gives what `Gathered.to_dict` gave of the incident in a folder; None where that is none that was read.

    Raises
    ------
    InputError
        It is, and what was known of it is gone, or is of another version.
    """
    if not (folder / ABOUT).exists():
        return None
    if (folder / SAMPLES).exists():
        read_incident(folder)
    if not _about(head(folder)).keys() & {"gathered", "read"} and not (folder / LIST).exists():
        return None
    found = read_json(folder / GATHERED, _AGAIN)
    check_document("gathered", found, folder / GATHERED)
    if not isinstance(found, dict) or found.get("format") != FORMAT:
        raise InputError.single(folder / GATHERED, f"its format must be {FORMAT!r}", _AGAIN)
    parts = _PARTS | (_EPISODE_PARTS if "episodes" in found else {})
    wrong = [name for name, kind in parts.items() if not isinstance(found.get(name), kind)]
    if wrong:
        raise InputError.single(folder / GATHERED, f"has missing or invalid keys: {', '.join(wrong)}", _AGAIN)
    try:
        return select(with_episodes(found), index=found.get("episode"))
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise InputError.single(folder / GATHERED, f"has an invalid diagnosis: {error!r}", _AGAIN) from None
