"""The `incident cause` and `incident edit` commands, with which the team corrects and finishes the report."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.parsing import parse_yaml
from meshlab.commands.incidents.evidence import Episode, Folder
from meshlab.commands.options import Json
from meshlab.commands.output import errors_as_options, print_result

if TYPE_CHECKING:
    from meshlab.api.incidents.incident import Incident

MAX_LISTED_CAUSES = 8
MAX_LISTED_LINES = 5
MAX_LISTED_EVENTS, MAX_WIDTH = 16, 116
_EVENT_PATTERN = re.compile(r"\s*((?:\d{4}-\d\d-\d\d[T ])?\d\d?:[\d:.Z+-]+)[ =]+(.+)", re.DOTALL)


def cause(
    folder: Folder,
    confirm: Annotated[int | None, typer.Option(metavar="RANK", min=1, help="confirm a ranked cause")] = None,
    reject: Annotated[
        list[int] | None,
        typer.Option(metavar="RANK", min=1, help="reject a ranked cause (repeatable)"),
    ] = None,
    text: Annotated[str | None, typer.Option(help="the cause in your own words")] = None,
    fault: Annotated[
        str | None,
        typer.Option(metavar="KIND=PART", help="confirm a fault of the catalog, or `nothing`"),
    ] = None,
    evidence: Annotated[
        list[str] | None,
        typer.Option(metavar="FILE:LINE", help="cite this line or FIRST-LAST range (repeatable)"),
    ] = None,
    actions: Annotated[
        list[str] | None, typer.Option("--action", help="a follow-up action of your own (repeatable)")
    ] = None,
    reset: Annotated[bool, typer.Option("--reset", help="discard all saved edits")] = False,
    episode: Episode = None,
    as_json: Json = False,
) -> None:
    """Confirm, reject or write the cause of an incident. Example: `meshlab incident cause incident --confirm 1`

    Without options, list the ranked causes. The edits are saved in the directory and apply to every later report.
    """
    from meshlab.api.incidents.loading import load_incident
    from meshlab.incident.edits.model import UNCLASSIFIED
    from meshlab.incident.edits.storage import EditsRead, save_edits

    is_stated = not (confirm is None and text is None and fault is None)
    is_unlinked = text is not None and fault == UNCLASSIFIED and not confirm
    _check_options(
        confirm,
        reject or [],
        None if is_unlinked else fault,
        has_evidence=bool(evidence),
        is_stated=is_stated,
    )
    if reset and (is_stated or reject or actions):
        raise InputError.single("--reset", "cannot be combined with other edits", "run it on its own first")
    require_incident_folder(folder)
    if reset:
        save_edits(folder, (), EditsRead(), overwrite=True)
    reference = confirm or fault
    cause_option = "--text" if text is not None else "--confirm" if confirm else "--fault"
    options = {"cause": cause_option, "fault": "--confirm" if confirm else "--fault", "rank": "--reject"}
    with errors_as_options(**options, evidence="--evidence", actions="--action", episode="--episode"):
        loaded = load_incident(folder)
        incident = loaded.select(episode) if episode else loaded
        edited = incident.without_cause(*reject) if reject else incident
        if confirm:
            # Ranks refer to the listing that the user saw, before the rejections.
            reference = confirm - sum(rank < confirm for rank in set(reject or ()))
        if text is not None:
            edited = edited.with_cause(text, fault=reference, evidence=evidence or None)
        elif reference is not None:
            edited = edited.with_cause(reference, evidence=evidence or None)
        if actions:
            edited = edited.with_actions(*actions)
    if edited is not incident:
        edited.save(folder)
    document = _build_document(edited)
    hint = f"write the report: meshlab incident {folder} --report report.html"
    print_result(document, as_json, sanitize_text("\n".join([*_format_causes(document), "", hint])))


def require_incident_folder(folder: Path) -> None:
    """Raise `InputError` unless edits can be saved in this folder."""
    from meshlab.incident.pipeline import read_incident

    if not folder.is_dir():
        hint = "store the evidence first: meshlab incident ingest PATH -o FOLDER"
        raise InputError.single(folder, "is not an incident directory", hint)
    read_incident(folder)


def _check_options(
    confirm: int | None, reject: list[int], fault: str | None, *, has_evidence: bool, is_stated: bool
) -> None:
    from meshlab.incident.edits.model import parse_known_cause

    if confirm and fault:
        raise InputError.single("--fault", "cannot be combined with --confirm", "use only one of them")
    if confirm in reject:
        raise InputError.single("--reject", f"cause {confirm} is also confirmed", "use only one of them")
    if has_evidence and not is_stated:
        raise InputError.single("--evidence", "needs a cause", "add --confirm, --fault or --text")
    if fault is not None:
        parse_known_cause(fault, "--fault")


def _build_document(incident: Incident) -> dict[str, Any]:
    causes = incident.causes()
    rows = (
        causes[["cause", "kind", "confidence", "probability", "evidence"]]
        .astype(object)
        .where(causes.notna(), None)
    )
    return {
        "causes": [{"rank": rank, **row} for rank, row in rows.to_dict("index").items()],
        "rejected": list(incident.rejected_causes),
        "actions": list(incident.written_actions),
    }


def _format_causes(document: dict[str, Any]) -> list[str]:
    from meshlab.incident.report.from_logs.summary import CONFIRMED

    causes = [row for row in document["causes"] if row["confidence"]]
    lines = []
    for row in causes[:MAX_LISTED_CAUSES]:
        confidence = row["confidence"]
        certainty = CONFIRMED if confidence == CONFIRMED else f"{confidence} confidence"
        lines.append(f"{row['rank']}. {row['cause']} ({certainty})")
        locations = row["evidence"].split(", ") if row["evidence"] else []
        lines += [
            f"     {location}" for location in locations[: MAX_LISTED_LINES if confidence == CONFIRMED else 1]
        ]
    if len(causes) > MAX_LISTED_CAUSES:
        lines.append(f"{len(causes) - MAX_LISTED_CAUSES} more: see --json")
    lines += [] if causes else ["write the cause with --text"]
    lines += [f"rejected: {name}" for name in document["rejected"]]
    return lines + [f"action: {action}" for action in document["actions"]]


def edit(
    folder: Folder,
    title: Annotated[str | None, typer.Option(help="the title of the report")] = None,
    owner: Annotated[str | None, typer.Option(help="who owns the post-mortem")] = None,
    trigger: Annotated[str | None, typer.Option(help="what set the incident off")] = None,
    resolution: Annotated[str | None, typer.Option(help="what ended it")] = None,
    impact: Annotated[str | None, typer.Option(help="the effect on customers")] = None,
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
        typer.Option(metavar="START END", help="state the period (UTC unless it has a zone)"),
    ] = None,
    faults: Annotated[
        list[str] | None,
        typer.Option(
            "--fault", metavar="YAML", help="state a fault: 'at: 09:02, fail: dc-1, for: 2h' (repeatable)"
        ),
    ] = None,
    notes: Annotated[
        Path | None, typer.Option(metavar="FILE", help="add a timeline in Markdown or plain text")
    ] = None,
    statement: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="apply a statement; see `triage --propose`"),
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
