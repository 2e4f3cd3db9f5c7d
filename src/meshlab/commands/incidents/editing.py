"""The `incident edit` command, with which the team states the incident and finishes the report."""

import re
from pathlib import Path
from typing import Annotated, Any

import typer

from meshlab.base.errors import InputError
from meshlab.base.parsing import parse_yaml
from meshlab.commands.incidents.corrections import require_incident_folder
from meshlab.commands.incidents.evidence import Episode, Folder
from meshlab.commands.output import Json, errors_as_options, print_result

MAX_LISTED_EVENTS, MAX_WIDTH = 16, 116
_EVENT_PATTERN = re.compile(r"\s*((?:\d{4}-\d\d-\d\d[T ])?\d\d?:[\d:.Z+-]+)[ =]+(.+)", re.DOTALL)


def edit(
    folder: Folder,
    title: Annotated[str | None, typer.Option("--title", help="the title of the report")] = None,
    owner: Annotated[str | None, typer.Option("--owner", help="who owns the post-mortem")] = None,
    trigger: Annotated[str | None, typer.Option("--trigger", help="what set the incident off")] = None,
    resolution: Annotated[str | None, typer.Option("--resolution", help="what ended it")] = None,
    impact: Annotated[str | None, typer.Option("--impact", help="the effect on customers")] = None,
    events: Annotated[
        list[str] | None,
        typer.Option(
            "--event", metavar="'TIME TEXT'", help="add to the timeline: '03:15 Paged' (UTC; repeatable)"
        ),
    ] = None,
    removals: Annotated[
        list[str] | None,
        typer.Option("--remove-event", metavar="ENTRY", help="remove by number, time or words (repeatable)"),
    ] = None,
    episode: Episode = None,
    as_json: Json = False,
    removed_actions: Annotated[
        list[str] | None,
        typer.Option("--remove-action", metavar="WORDS", help="remove an action by its words (repeatable)"),
    ] = None,
    first_actions: Annotated[
        list[str] | None,
        typer.Option("--first-action", metavar="WORDS", help="list these actions first (repeatable)"),
    ] = None,
    period: Annotated[
        tuple[str, str] | None,
        typer.Option("--period", metavar="START END", help="state the period (UTC unless it has a zone)"),
    ] = None,
    faults: Annotated[
        list[str] | None,
        typer.Option(
            "--fault", metavar="YAML", help="state a fault: 'at: 09:02, fail: dc-1, for: 2h' (repeatable)"
        ),
    ] = None,
    notes: Annotated[
        Path | None, typer.Option("--notes", metavar="FILE", help="add a timeline in Markdown or plain text")
    ] = None,
    statement: Annotated[
        Path | None,
        typer.Option("--statement", metavar="FILE", help="apply a statement; see `triage --propose`"),
    ] = None,
) -> None:
    """State the period and faults, and finish the report. Example: `meshlab incident edit incident --owner Platform`

    Without options, list them. An empty text removes a detail, and `incident cause --reset` discards all edits.
    """
    from meshlab.api.incidents.loading import load_incident

    require_incident_folder(folder)
    details = {"title": title, "owner": owner, "trigger": trigger, "resolution": resolution, "impact": impact}
    options = {name: f"--{name}" for name in (*details, "episode")}
    options |= dict.fromkeys(("start", "end"), "--period") | dict.fromkeys(
        ("faults", "at", "until"), "--fault"
    )
    # Numbers refer to the listing that the user saw, so the highest is removed first.
    numbers = sorted({int(entry) for entry in removals or () if entry.isdecimal()}, reverse=True)
    references: list[int | str] = [*numbers, *(entry for entry in removals or () if not entry.isdecimal())]
    with errors_as_options(**options, time="--event", text="--event", event="--remove-event"):
        loaded = load_incident(folder)
        edited = incident = loaded.select(episode) if episode else loaded
        for reference in references:
            edited = edited.without_event(reference)
        if statement:
            edited = edited.with_statement(statement)
        if period:
            edited = edited.with_period(*period)
        if faults:
            entries = (text if text.lstrip().startswith("{") else f"{{{text}}}" for text in faults)
            edited = edited.with_faults([parse_yaml(entry, "--fault") for entry in entries])
        if notes:
            edited = edited.with_notes(notes)
        if first_actions:
            edited = edited.with_action_order(*first_actions)
        if removed_actions:
            edited = edited.without_action(*removed_actions)
        for event in events or ():
            if not (match := _EVENT_PATTERN.fullmatch(event)):
                raise InputError.single(
                    "--event", "needs a time and a text", "for example '03:15 On-call paged'"
                )
            edited = edited.with_event(match[1], match[2])
        if any(text is not None for text in details.values()):
            edited = edited.with_details(**details)
    if edited is not incident:
        edited.save(folder)
    timeline = [
        {"entry": number, **row, "time": row["time"].isoformat()}
        for number, row in edited.timeline().to_dict("index").items()
    ]
    lines = _format_report(edited.details, timeline, is_saved=edited is not incident)
    hint = f"write the report: meshlab incident {folder} --report report.html"
    print_result({**edited.details, "timeline": timeline}, as_json, "\n".join([*lines, hint]))


def _format_report(details: dict[str, str], timeline: list[dict[Any, Any]], *, is_saved: bool) -> list[str]:
    from meshlab.incident.detect.formatting import join_names, shorten_text

    missing = join_names(name for name, text in details.items() if not text)
    status = f"Not written yet: {missing}." if missing else "All details are written."
    lines = [f"Saved. {status}" if is_saved else status]
    lines += [f"{name}: {text}" for name, text in details.items() if text]
    lines += [
        f"{row['entry']}. {row['time'][:19].replace('T', ' ')} {row['label']}: {row['description']}"
        for row in timeline[:MAX_LISTED_EVENTS]
    ]
    if len(timeline) > MAX_LISTED_EVENTS:
        lines.append(f"{len(timeline) - MAX_LISTED_EVENTS} more: see --json")
    return [shorten_text(line, MAX_WIDTH) for line in lines]
