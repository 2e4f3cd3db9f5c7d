"""The one road of all evidence, an observer's samples among it: onto one clock, facts found, kept as a folder."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from meshlab.incident.collect.files.store import LIST, LOGS
from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.collect.observe.samples import Samples, is_of_samples, read_samples
from meshlab.incident.detect.interface import Evidence, Finding
from meshlab.incident.detect.observations import facts
from meshlab.incident.detect.state import heard, members, seals, silent
from meshlab.incident.detect.table import findings, in_order
from meshlab.incident.detect.timeline import timeline
from meshlab.incident.rank.ranking import document, rank
from meshlab.incident.record import ABOUT, SAMPLES, TOPOLOGY, Incident, begin, head
from meshlab.incident.store.events import rows
from meshlab.incident.store.ingest import Ingested, Progress, ingest, insist_on_lines, told
from meshlab.incident.store.rows import ALWAYS, Row, ordered
from meshlab.incident.store.topology import seen
from meshlab.incident.store.unexplained import grave, unexplained
from meshlab.model import InputError, Timeline, Topology
from meshlab.model.errors import Problem
from meshlab.model.formats import check_document
from meshlab.model.reading import read_json
from meshlab.model.spec import load

GATHERED, FORMAT = "gathered.json", "meshlab-gathered-1"
CUT_SHORT = "logs and events: the watch was cut short before they were collected"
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
_AGAIN = "read the files again: meshlab incident ingest"


@dataclass(frozen=True)
class Gathered:
    """An incident made of files: what was read, the facts that were found in it, and all of it as `known` for JSON."""

    incident: Incident
    read: Ingested
    findings: tuple[Finding, ...]
    known: Mapping[str, Any]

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
) -> Gathered:
    """Makes an incident of files, folders, archives and standard input; parameters as those of `ingest`.

    Parameters
    ----------
    within
        From when to when lines are judged (Unix seconds): logs tell of the faults before, too. Names and clocks are
        learned from all, and a line without a time always counts.

    Raises
    ------
    InputError
        Nothing that was named can be read or is of that time, or the folder is another's, or one that was watched.
    """
    if (folder / SAMPLES).exists():
        message = "holds an incident that was watched, which would be written over"
        hint = f"copy the files into {folder / LOGS}, or name it with them and write elsewhere: -o FOLDER"
        raise InputError.single(folder, message, hint)
    watches = [
        Path(path) for path in paths if (Path(path) / SAMPLES).is_file() and (Path(path) / TOPOLOGY).is_file()
    ]
    if topology is None and watches:
        topology = load(watches[0] / TOPOLOGY)
    profile = _about(head(watches[0])).get("profile") if watches and (watches[0] / ABOUT).exists() else None
    read = ingest(paths, folder, topology=topology, given=given, zone=zone, year=year, progress=progress)
    if not read.tallies:
        why = [Problem(one.name, 0, 0, one.why) for one in read.not_read[:MOST_LINES]]
        raise InputError(why or [Problem(str(path), 0, 0, "holds nothing to read") for path in paths])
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
    gathered = _gathered(read, known, designed=topology is not None)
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
    return _gathered(read, known, samples=samples).incident


def read_incident(folder: Path) -> Incident:
    """Gives the incident of a folder; of a watch, also where it was cut short or files were laid into it since.

    Raises
    ------
    InputError
        It is no such folder, or a part of it cannot be read; says which.
    """
    said = head(folder)
    if said.get("unfinished"):
        topology, name = load(folder / TOPOLOGY), str(said.get("name", folder.name))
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
            left.append(f"{source.name} is no whole watch: {error.problems[0].message}")
            continue
        asked = samples.of("machine").keys()
        if designed and asked and all(name in topology for name in asked):
            found.append(samples)
        else:
            left.append(f"{source.name} is a watch of machines that no design has: name its own with --spec")
    found.sort(key=lambda one: -one.horizon)
    return next(iter(found), None), left + [
        f"{one.source} is a second watch: read it by itself" for one in found[1:]
    ]


def _on_one_clock(samples: Samples, noted: Sequence[Row]) -> Samples:
    """Gives the samples with their zero in true time, where the logs prove that the observer's clock is off."""
    first = min(
        (row for row in noted if row.source == samples.source), key=lambda row: row.line, default=None
    )
    if first is None or not first.dated or first.t_lo <= samples.epoch <= first.t_hi:
        return samples
    return replace(samples, epoch=first.time)


def _gathered(
    read: Ingested, known: Incident, *, designed: bool = True, samples: Samples | None = None
) -> Gathered:
    """Finds the facts of what was read, and keeps all; `known` has what was known of the incident before."""
    folder, cluster = read.folder, known.topology
    since, until = within = asked_within(known)
    noted = ordered(
        row for row in rows(folder, bursts=True) if row.t_hi + row.took >= since and row.t_lo <= until
    )
    samples, unwatched = (samples, []) if samples else _watch(read, cluster, designed)
    watch = observed(_on_one_clock(samples, noted), cluster) if samples else None
    evidence = Evidence(noted, cluster, read.names)
    of_lines = findings(evidence)
    found = in_order((*of_lines, *(facts(watch, cluster) if watch else ())))
    left = unexplained(folder, (line for one in found for line in one.proof), within)
    left = [one for one in left if not samples or one["proof"][0].rpartition(":")[0] != samples.source]
    # What samples say is on the timeline by the watch. Rules go by ids, people by names.
    lines = (row for row in noted if not samples or row.source != samples.source)
    noted = tuple(
        row if (text := read.names.told(row.text)) == row.text else replace(row, text=text) for row in lines
    )
    called = {name: list(also) for name, also in read.names.machines.items()}
    for machine, own in samples.of("vault").items() if samples else ():
        pods = (str(one.answer["pod"]) for one in own if one.answer.get("pod"))
        called[machine] = list(dict.fromkeys((*called.get(machine, ()), *pods)))
    incident = replace(
        known,
        timeline=timeline(noted, of_lines, watch),
        rows=noted,
        findings=found,
        not_collected=(*known.not_collected, *unwatched),
        about={
            **known.about,
            **({"watch": samples.source, "names": called} if samples else {"gathered": True}),
        },
    )
    said = {
        "format": FORMAT,
        "name": incident.name,
        **told(read, within),
        **({"watched": samples.source} if samples else {}),
        "not_understood": {
            path: [line for line, _ in tally.listed[:MOST_LINES]]
            for path, tally in read.tallies.items()
            if tally.listed
        },
        "heard": heard(folder),
        "findings": [one.to_dict() for one in found],
        "members": members(evidence),
        "seals": seals(evidence),
        "unexplained": left,
        "ranking": document(rank(found, evidence, complaints=grave(left)), evidence),
    }
    said["silent"] = silent(said, [machine.name for machine in cluster.machines] if designed else ())
    gathered = Gathered(incident.save(folder), read, found, said)
    (folder / GATHERED).write_text(json.dumps(said, indent=2, ensure_ascii=False), encoding="utf-8")
    return gathered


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
    wrong = [name for name, kind in _PARTS.items() if not isinstance(found.get(name), kind)]
    if wrong:
        raise InputError.single(folder / GATHERED, f"is not whole: {', '.join(wrong)}", _AGAIN)
    return found
