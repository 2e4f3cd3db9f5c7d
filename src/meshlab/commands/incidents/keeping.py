"""`incident keep`, `incident recheck`: an incident as a scenario, and as a case that later answers are held against."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.incidents.evidence import Folder
from meshlab.commands.output import Json, answer, say, table
from meshlab.model import CheckFailed, InputError

if TYPE_CHECKING:
    from meshlab.incident.cases import Judged


def keep(
    folder: Folder,
    causes: Annotated[
        list[str],
        typer.Option("--cause", metavar="KIND=PART", help="what it was: machine-lost=master-1; or: nothing"),
    ],
    as_json: Json = False,
) -> None:
    """Notes what its cause was. Example: `meshlab incident keep incident --cause machine-lost=master-1`"""
    from meshlab.incident import cases

    judged, scenario = cases.keep(folder, [cases.truth_of(one) for one in causes])
    played = f"; as a scenario: {scenario}" if scenario else "; no simulation of it is kept"
    said = f"kept; its rank is {_rank(judged)}, and first is: {judged.first}{played}"
    answer({**asdict(judged), "scenario": str(scenario) if scenario else None}, as_json, said)


def recheck(
    paths: Annotated[list[Path], typer.Argument(metavar="PATH…", help="kept incidents, or folders of them")],
    accept: Annotated[bool, typer.Option("--accept", help="note the new ranks")] = False,
    as_json: Json = False,
) -> None:
    """Reads and judges kept incidents again: old rank → new rank. Example: `meshlab incident recheck incident`"""
    from meshlab.incident import cases

    folders = cases.cases_in(paths)
    if not folders:
        raise InputError.single(
            paths[0],
            "has no incident that was kept",
            "name the folder that they are in, or keep one: meshlab incident keep FOLDER --cause …",
        )
    found = []
    for number, folder in enumerate(folders, 1):
        say(f"{number} of {len(folders)}: {folder}")
        found.append((folder, *cases.recheck(folder, accept=accept)))
    rows = [
        [
            str(folder),
            ", ".join(map(str, truths)),
            f"{_rank(old)} → {_rank(new)}",
            "" if new.rank == 1 else new.first,
        ]
        for folder, truths, old, new in found
    ]
    first, three = (sum(0 < (new.rank or 0) <= most for *_, new in found) for most in (1, 3))
    text = table("kept incidents", ["incident", "cause", "rank", "first instead"], rows)
    told = [
        {"incident": str(folder), "causes": list(map(str, truths)), "old": asdict(old), "new": asdict(new)}
        for folder, truths, old, new in found
    ]
    answer(
        {"incidents": told}, as_json, f"{text}\nof {len(found)}: {first} first, {three} among the first three"
    )
    if not accept and (worse := [str(folder) for folder, _, old, new in found if new.is_worse(old)]):
        raise CheckFailed(f"the cause ranks lower than it did in: {', '.join(worse)}; --accept notes that")


def _rank(judged: Judged) -> str:
    return "none" if judged.rank is None else str(judged.rank)
