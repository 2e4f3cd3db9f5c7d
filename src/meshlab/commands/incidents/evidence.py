"""The `triage`, `incident ingest` and `incident events` commands, which read saved logs into one timeline."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.incidents.times import moment, window
from meshlab.commands.output import Json, progress_bar, ready, say, topology_of
from meshlab.model import InputError
from meshlab.model.sanitize import plain

if TYPE_CHECKING:
    from meshlab.incident.report.from_logs.summary import Summary

Folder = Annotated[Path, typer.Argument(metavar="FOLDER", help="incident directory")]
Paths = Annotated[
    list[str],
    typer.Argument(metavar="PATH", help="files, folders, .zip and .tar archives; - is standard input"),
]
Design = Annotated[Path | None, typer.Option("--spec", help="the cluster's spec file")]
Given = Annotated[
    list[str] | None,
    typer.Option("--map", metavar="NAME=MACHINE", help="map a name in the logs to a machine (repeatable)"),
]
Zone = Annotated[
    str, typer.Option("--zone", help="time zone for timestamps without one: +02:00, Europe/Berlin")
]
Year = Annotated[
    int | None, typer.Option("--year", min=1970, max=9998, help="year for timestamps without one")
]
Since = Annotated[
    str, typer.Option("--since", metavar="TIME", help="ignore earlier findings: 2h or 2026-11-28T03:00:00Z")
]
Until = Annotated[
    str, typer.Option("--until", metavar="TIME", help="ignore later findings; same format as --since")
]
At = Annotated[
    str,
    typer.Option(
        "--at", metavar="TIME", help="select the episode nearest to 2h (ago) or 2026-11-28T03:00:00Z"
    ),
]
Episode = Annotated[
    int | None, typer.Option("--episode", metavar="N", min=1, help="select an episode by number")
]
Rules = Annotated[
    list[Path] | None,
    typer.Option("--rules", metavar="DIR", help="your own fault rules in YAML (repeatable)"),
]


def triage(
    paths: Paths,
    spec: Design = None,
    given: Given = None,
    zone: Zone = "",
    year: Year = None,
    since: Since = "",
    until: Until = "",
    at: At = "",
    episode: Episode = None,
    rules: Rules = None,
    as_json: Json = False,
) -> None:
    """Diagnose an incident from saved logs, keeping no files. Example: `meshlab triage saved`

    Shows the state at capture, then the ongoing or most severe episode. Also reads an incident directory or a
    saved snapshot.
    """
    from meshlab.commands.incidents.screen import show
    from meshlab.incident.loading import open_incident
    from meshlab.incident.pipeline import gathered_in

    options = _options(spec, given, zone, year, since, until, rules)
    time = selection_time(at, episode)
    first = Path(paths[0])
    summary = gathered_in(first) if len(paths) == 1 and first.is_dir() and not options else None
    if summary is None:
        with temporary_folder() as folder, _progress() as progress:
            _, summary = open_incident(
                list(map(Path, paths)), folder, reuse=False, progress=progress, **options
            )
    show(episode_at(summary, time, episode), as_json)


def selection_time(at: str, episode: int | None = None) -> float | None:
    """Return the Unix time of ``--at``, if it was given."""
    if at and episode:
        raise InputError.single("--episode", "cannot be combined with --at", "use only one of them")
    return moment("--at", at, logged=True) if at else None


def episode_at(summary: Summary, time: float | None, number: int | None = None) -> Summary:
    """Select an episode by Unix time or by number, with a notice if there is only a nearest one."""
    from meshlab.incident.episodes.selection import select
    from meshlab.incident.report.from_logs.summary import period

    if number:
        if number > (total := len(summary["episodes"])):
            raise InputError.single("--episode", f"there is no episode {number}", f"these logs have {total}")
        return select(summary, index=number - 1)
    if time is None:
        return summary
    summary = select(summary, at=time)
    start, end = period(summary, 1.0)
    if not start <= time <= end:
        say("--at: showing a nearby episode, which does not include that time")
    return summary


@contextmanager
def _progress() -> Iterator[Callable[[str], None]]:
    """Count the files on one line of the terminal. Archives are streamed, so their total is unknown."""
    files = count(1)
    with progress_bar("reading files") as update:
        yield lambda name: update(next(files), 0, plain(name[-40:], line=True))


@contextmanager
def temporary_folder() -> Iterator[Path]:
    """Yield a temporary directory that is deleted afterwards, even on SIGTERM or SIGHUP."""

    def exit_on_signal(number: int, _: object) -> None:
        raise SystemExit(128 + number)

    # Leave signals alone if nohup or a parent process has changed their handling.
    handled_signals = [
        signum for signum in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(signum) is signal.SIG_DFL
    ]
    for signum in handled_signals:
        signal.signal(signum, exit_on_signal)
    try:
        with TemporaryDirectory(prefix="meshlab-") as folder:
            yield Path(folder) / "incident"
    finally:
        for signum in handled_signals:
            signal.signal(signum, signal.SIG_DFL)


def ingest(
    paths: Paths,
    output: Annotated[Path, typer.Option("--output", "-o", help="output directory")] = Path("incident"),
    spec: Design = None,
    given: Given = None,
    zone: Zone = "",
    year: Year = None,
    since: Since = "",
    until: Until = "",
    at: At = "",
    rules: Rules = None,
    as_json: Json = False,
) -> None:
    """Import logs and support bundles into one timeline. Example: `meshlab incident ingest saved.zip`"""
    from meshlab.commands.incidents.screen import show
    from meshlab.incident.pipeline import gather

    options = _options(spec, given, zone, year, since, until, rules)
    time = selection_time(at)
    ready(output, folder=True)
    with _progress() as progress:
        summary = gather(paths, output, at=time, progress=progress, **options).to_dict()
    show(episode_at(summary, time), as_json)
    if not as_json:
        print(plain(f"\nthe incident is in {output}: meshlab incident {output}"))


def events(
    folder: Folder,
    as_json: Annotated[bool, typer.Option("--json", help="print one JSON object per line")] = False,
) -> None:
    """List an incident's events in time order. Example: `meshlab incident events incident`

    A line without a timestamp follows the preceding line of its file.
    """
    import json

    from meshlab.incident.pipeline import read_incident
    from meshlab.incident.record import SAMPLES
    from meshlab.incident.store.events import events as read_events

    if (folder / SAMPLES).exists():
        read_incident(folder)
    for event in read_events(folder):
        if as_json:
            print(json.dumps(event, ensure_ascii=False))
            continue
        when = (event["from"] or "").replace("T", " ").rstrip("Z")[:23]
        print(
            plain(f"{when:23}  {event['component']:12}  {event['text']}  [{event['file']}:{event['line']}]")
        )


def _options(
    spec: Path | None,
    given: Sequence[str] | None,
    zone: str,
    year: int | None,
    since: str,
    until: str,
    rules: Sequence[Path] | None,
) -> dict[str, Any]:
    """Validate the options before anything is written, and return those that were given as arguments of `gather`."""
    options = {
        "given": _named(given or ()),
        "within": window(since, until) if since or until else None,
        "topology": topology_of(spec) if spec else None,
        "zone": zone,
        "year": year,
        "rules": rules,
    }
    return {name: value for name, value in options.items() if value}


def _named(given: Sequence[str]) -> dict[str, str]:
    """Parse the NAME=MACHINE values of ``--map``."""
    pairs = [mapping.partition("=") for mapping in given]
    for name, separator, machine in pairs:
        if not (name and separator and machine):
            raise InputError.single(
                "--map", f"invalid mapping {name + separator + machine!r}", "NAME=MACHINE"
            )
    return {name: machine for name, _, machine in pairs}
