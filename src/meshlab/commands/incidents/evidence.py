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
    from meshlab.incident.gathered import Gathered

Folder = Annotated[Path, typer.Argument(metavar="FOLDER", help="an incident's folder")]
Paths = Annotated[
    list[str],
    typer.Argument(metavar="PATH…", help="files, folders, .zip and .tar archives; - is standard input"),
]
Design = Annotated[Path | None, typer.Option("--spec", help="the design of the cluster")]
Given = Annotated[
    list[str] | None,
    typer.Option("--map", metavar="NAME=MACHINE", help="who is meant: i-0a1b2c3d4e5f60718=master-2"),
]
Zone = Annotated[str, typer.Option("--zone", help="of stamps that have none: +02:00, Europe/Berlin")]
Year = Annotated[int | None, typer.Option("--year", min=1970, max=9998, help="of stamps that have none")]
Since = Annotated[str, typer.Option("--since", help="judge no older line: 2h, or 2026-11-28T03:00:00Z")]
Until = Annotated[str, typer.Option("--until", help="judge no later line")]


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
    """Says at once what files tell of an incident, and leaves nothing behind. Example: `meshlab triage saved`

    Of an incident's folder it says what is known already.
    """
    from meshlab.commands.incidents.screen import document, screen
    from meshlab.incident.gathered import gathered_in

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
    output: Annotated[Path, typer.Option("--output", "-o", help="folder of the incident")] = Path("incident"),
    spec: Design = None,
    given: Given = None,
    zone: Zone = "",
    year: Year = None,
    since: Since = "",
    until: Until = "",
    as_json: Json = False,
) -> None:
    """Reads logs, tables, bundles and exports onto one timeline. Example: `meshlab incident ingest saved.zip`"""
    from meshlab.commands.incidents.screen import document, screen

    read = _reading(spec, given, zone, year, since, until)
    ready(output, folder=True)
    known = read(paths, output).to_dict()
    more = f"the incident is in {output}: meshlab incident {output}"
    answer(document(known), as_json, "" if as_json else f"{screen(known)}\n\n{more}")


def events(
    folder: Folder,
    as_json: Annotated[bool, typer.Option("--json", help="one JSON object a line on stdout")] = False,
) -> None:
    """Says everything that was said, in the order of time. Example: `meshlab incident events incident`

    What has no time of its own stands after what was said before it in the same file.
    """
    import json

    from meshlab.incident.evidence.kept.events import events as said
    from meshlab.incident.gathered import read_incident
    from meshlab.incident.record import SAMPLES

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
    from meshlab.incident.gathered import gather

    names, within, topology = _named(given or ()), window(since, until), topology_of(spec) if spec else None
    return partial(gather, topology=topology, given=names, zone=zone, year=year, within=within, progress=say)


def _named(given: Sequence[str]) -> dict[str, str]:
    """Gives what `--map` says."""
    pairs = [one.partition("=") for one in given]
    for name, sign, machine in pairs:
        if not (name and sign and machine):
            raise InputError.single("--map", f"{name + sign + machine!r} names no two things", "NAME=MACHINE")
    return {name: machine for name, _, machine in pairs}
