"""The `incident cause` command, with which the operator confirms, rejects or writes the cause."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.commands.incidents.evidence import Episode, Folder
from meshlab.commands.output import Json, errors_as_options, print_result

if TYPE_CHECKING:
    from meshlab.api.incidents.incident import Incident

MAX_LISTED_CAUSES = 8
MAX_LISTED_LINES = 5


def cause(
    folder: Folder,
    confirm: Annotated[
        int | None, typer.Option("--confirm", metavar="RANK", min=1, help="confirm a ranked cause")
    ] = None,
    reject: Annotated[
        list[int] | None,
        typer.Option("--reject", metavar="RANK", min=1, help="reject a ranked cause (repeatable)"),
    ] = None,
    text: Annotated[str | None, typer.Option("--text", help="the cause in your own words")] = None,
    fault: Annotated[
        str | None,
        typer.Option("--fault", metavar="KIND=PART", help="confirm a fault of the catalog, or `nothing`"),
    ] = None,
    evidence: Annotated[
        list[str] | None,
        typer.Option(
            "--evidence", metavar="FILE:LINE", help="cite this line or FIRST-LAST range (repeatable)"
        ),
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
