"""`triage`, `incident ingest`, `incident events`: what people saved of an incident, on one clock."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.incidents.times import window
from meshlab.commands.output import Json, answer, ready, say, topology_of
from meshlab.model import InputError
from meshlab.model.plain_text import plain

if TYPE_CHECKING:
    from meshlab.incident.pipeline import Gathered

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
    str, typer.Option("--since", metavar="TIME", help="ignore earlier lines: 2h or 2026-11-28T03:00:00Z")
]
Until = Annotated[
    str, typer.Option("--until", metavar="TIME", help="ignore later lines; same format as --since")
]


def triage(
    paths: Paths,
    spec: Design = None,
    given: Given = None,
    zone: Zone = "",
    year: Year = None,
    since: Since = "",
    until: Until = "",
    as_json: Json = False,
) -> None:
    """Diagnose an incident from saved logs, keeping no files. Example: `meshlab triage saved`

    For an incident directory, shows the stored findings.
    """
    from meshlab.commands.incidents.screen import document, screen
    from meshlab.incident.pipeline import gathered_in

    folder = Path(paths[0])
    alone = len(paths) == 1 and folder.is_dir()
    known = gathered_in(folder) if alone and not (spec or given or zone or year or since or until) else None
    if known is None:
        read = _reading(spec, given, zone, year, since, until)
        with _passing_folder() as made:
            known = read(paths, made, name=folder.name).to_dict()
    answer(document(known), as_json, "" if as_json else screen(known))


@contextmanager
def _passing_folder() -> Iterator[Path]:
    """Gives a folder that is gone afterwards, also where the command is ended or its terminal closed."""

    def end(number: int, _: object) -> None:
        raise SystemExit(128 + number)

    # What nohup or a parent has set stays as it is.
    ending = [one for one in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(one) is signal.SIG_DFL]
    for one in ending:
        signal.signal(one, end)
    try:
        with TemporaryDirectory(prefix="meshlab-") as folder:
            yield Path(folder) / "incident"
    finally:
        for one in ending:
            signal.signal(one, signal.SIG_DFL)


def ingest(
    paths: Paths,
    output: Annotated[Path, typer.Option("--output", "-o", help="output directory")] = Path("incident"),
    spec: Design = None,
    given: Given = None,
    zone: Zone = "",
    year: Year = None,
    since: Since = "",
    until: Until = "",
    as_json: Json = False,
) -> None:
    """Import logs and support bundles into one timeline. Example: `meshlab incident ingest saved.zip`"""
    from meshlab.commands.incidents.screen import document, screen

    read = _reading(spec, given, zone, year, since, until)
    ready(output, folder=True)
    known = read(paths, output).to_dict()
    more = f"the incident is in {output}: meshlab incident {output}"
    answer(document(known), as_json, "" if as_json else f"{screen(known)}\n\n{more}")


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
    from meshlab.incident.store.events import events as said

    if (folder / SAMPLES).exists():
        read_incident(folder)
    for event in said(folder):
        if as_json:
            print(json.dumps(event, ensure_ascii=False))
            continue
        when = (event["from"] or "").replace("T", " ").rstrip("Z")[:23]
        print(
            plain(f"{when:23}  {event['component']:12}  {event['text']}  [{event['file']}:{event['line']}]")
        )


def _reading(
    spec: Path | None, given: Sequence[str] | None, zone: str, year: int | None, since: str, until: str
) -> Callable[..., Gathered]:
    """Gives `gather` with what the options say; a mistake in them is told before anything is written."""
    from meshlab.incident.pipeline import gather

    names, within, topology = _named(given or ()), window(since, until), topology_of(spec) if spec else None
    return partial(gather, topology=topology, given=names, zone=zone, year=year, within=within, progress=say)


def _named(given: Sequence[str]) -> dict[str, str]:
    """Gives what `--map` says."""
    pairs = [one.partition("=") for one in given]
    for name, sign, machine in pairs:
        if not (name and sign and machine):
            raise InputError.single("--map", f"invalid mapping {name + sign + machine!r}", "NAME=MACHINE")
    return {name: machine for name, _, machine in pairs}
